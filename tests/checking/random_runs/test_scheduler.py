"""Stepwise random runs pass the correct protocols and find planted bugs."""

import subprocess
import sys
from random import Random
from typing import Any

import msgspec
import pytest
from broken_primaries import BROKEN, EXAMPLE
from checking_helpers import slow_except, slow_if

from consensus_bench.checking.random_runs import (
    Episodes,
    Faults,
    Load,
    Observer,
    Scheduler,
    ScheduleViolated,
    Transcript,
    run_seeds,
)
from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol, is_hosted, make_options, protocol_names

VARIANTS: dict[str, list[dict[str, Any]]] = {
    "epaxos": [{}, {"rules": "sosp13"}],
    "multi-paxos": [{}, {"batch_size": 4, "batch_ms": 5.0, "window": 6}],
    "raft": [{}, {"pre_vote": False, "check_quorum": False}, {"reads": "index", "snapshot_every": 4}],
}
"""Settings that change a protocol's behaviour substantially."""
PROTOCOLS = ("basic-paxos", *VARIANTS)
CAMPAIGNS = [(name, settings) for name in [*PROTOCOLS, EXAMPLE] for settings in VARIANTS.get(name, [{}])]
CHUNKS = [(3, range(40)), (5, range(200, 220))]
REQUIRED_NOTES = {"epaxos": {"fast_path", "slow_path"}, "multi-paxos": {"elected"}, "raft": {"elected"}}
"""The events that each protocol must report with ``ctx.note``."""
HEALTH = ("Measure", "Report", "Ping", "Pong")
"""These need a driver that measures its load; see test_health.py."""
TESTED_ELSEWHERE: dict[str, set[str]] = {
    "epaxos": {"Snapshot", "Install", "ReadQuery", "ReadReply", "Restored", "Delegate", *HEALTH},
    "multi-paxos": {
        *("RepairQuery", "RepairReply", "Snapshot", "Install"),
        *("Extend", "Extended", "ReadQuery", "ReadReply", "Fill", "HandOver", "TakeOver", "Outdated", "Alive"),
        *("Declined", "Attempted", *HEALTH),
    },
    "raft": {
        "Declined",
        "AskBarrier",
        "BarrierCommitted",
        "GapSnapshot",
        "Attempted",
        "CommitNotice",
        "Noticed",
        *HEALTH,
    },
}
"""Messages that need admin commands, options, faults or a whole probation. The protocols' own tests cover them."""
BATCHED = {"batch_size": 2, "thrifty": True}
FOLLOWER_READS = {"reads": "index", "follower_reads": True}
PREFERRED = {"preferred_leaders": (2, 1)}
OPTIMIZED = {
    "epaxos": [{**BATCHED, "inline_bytes": 0}, {**BATCHED, "reads": "quorum"}],
    "multi-paxos": [BATCHED, {"reads": "lease"}, FOLLOWER_READS, PREFERRED],
    "raft": [BATCHED, FOLLOWER_READS, PREFERRED],
}
"""Further settings that have messages of their own; they need more clients to fill batches."""
RECOVERING = Faults(timer=0.2, early=1.0, late=0.1, crash=0.01, crashed_at_most=1, sync=0.2, order=0.01, steps=600)
"""Frequent timeouts and long message delays."""
DAMAGING = msgspec.structs.replace(RECOVERING, damage=0.5)
"""Frequent timeouts, long message delays and disk damage."""
REPAIRING = tuple(name for name in PROTOCOLS if find_protocol(name).repairs_disks)


def campaign_id(campaign: tuple[str, dict[str, Any]]) -> str:
    name, settings = campaign
    return " ".join([name.rpartition("/")[2], *(f"{key}={value}" for key, value in settings.items())])


campaigns = pytest.mark.parametrize("campaign", CAMPAIGNS, ids=campaign_id)


@pytest.mark.parametrize("name", [name for name in protocol_names() if not is_hosted(name)])
def test_every_protocol_passes_a_few_seeds(name: str) -> None:
    assert run_seeds(name, range(2)).executions > 0


@campaigns
@pytest.mark.parametrize(("size", "seeds"), CHUNKS, ids=lambda value: str(value).replace("range", "seeds"))
@pytest.mark.slow
def test_correct_protocols_pass(campaign: tuple[str, dict[str, Any]], size: int, seeds: range) -> None:
    name, settings = campaign
    summary = run_seeds(name, seeds, size=size, settings=settings)
    for field in summary.__struct_fields__:
        if field not in ("notes", "messages"):
            assert getattr(summary, field) > 0, f"vacuous: no {field} in these runs"
    assert REQUIRED_NOTES.get(name, set()) <= set(summary.notes)


@pytest.mark.parametrize("size", [3, 5])
@pytest.mark.parametrize("name", REPAIRING)
@pytest.mark.slow
@pytest.mark.xslow
def test_one_damaged_disk_at_a_time_is_tolerated(name: str, size: int) -> None:
    protocol = find_protocol(name)
    for seed in range(40):
        drawn = Faults.drawn(Random(seed), size)
        faults = msgspec.structs.replace(drawn, damage=0.6, crash=0.02, restart=0.03, crashed_at_most=(size - 1) // 2)
        Scheduler(protocol, make_options(protocol, {}, size), size, seed, faults=faults).run()


@pytest.mark.parametrize("name", REPAIRING)
@pytest.mark.parametrize(("size", "damaged"), [(3, 3), (5, 2)])
@pytest.mark.slow
def test_losing_too_many_disks_does_not_violate_safety(name: str, size: int, damaged: int) -> None:
    """Only the fault phase runs, because progress may be impossible afterwards."""
    protocol = find_protocol(name)
    for seed in range(30):
        drawn = Faults.drawn(Random(seed), size)
        faults = msgspec.structs.replace(
            drawn, damage=0.5, damaged_at_most=damaged, crash=0.02, restart=0.04, crashed_at_most=size
        )
        scheduler = Scheduler(protocol, make_options(protocol, {}, size), size, seed, faults=faults)
        scheduler.world.start()
        scheduler.disturb(faults.steps)


@pytest.mark.parametrize("name", [*PROTOCOLS, EXAMPLE], ids=lambda name: name.rpartition("/")[2])
@pytest.mark.slow
@pytest.mark.xslow
def test_every_message_type_is_delivered(name: str) -> None:
    missing = {kind.__name__ for kind in find_protocol(name).messages} - TESTED_ELSEWHERE.get(name, set())
    for first in range(0, 600, 25):
        for settings in VARIANTS.get(name, [{}]):
            size = 3 + 2 * (first // 25 % 2)
            seeds = range(first, first + 25)
            faults = DAMAGING if name in REPAIRING and first % 50 else RECOVERING
            missing -= set(run_seeds(name, seeds, size=size, settings=settings, faults=faults).messages)
        for settings in OPTIMIZED.get(name, []):
            calm, load = Faults(request=0.3, crash=0.0, early=0.0), Load(commands=60, clients=12)
            missing -= set(run_seeds(name, seeds[:5], settings=settings, faults=calm, load=load).messages)
        if not missing:
            return
    raise AssertionError(f"never delivered: {sorted(missing)}")


def transcript_of(seed: int, style: Any = Scheduler) -> list[str]:
    protocol = find_protocol(EXAMPLE)
    transcript = Transcript()
    style(protocol, make_options(protocol, {}, 3), 3, seed, observer=transcript).run()
    return transcript.lines


@pytest.mark.parametrize("style", slow_except([Scheduler, Episodes], Episodes))
def test_a_run_is_determined_by_its_seed(style: Any) -> None:
    assert transcript_of(7, style) == transcript_of(7, style)
    assert transcript_of(7, style) != transcript_of(8, style)


@pytest.mark.parametrize(
    "broken", [slow_if(each.expected == "progress", each) for each in BROKEN], ids=lambda broken: broken.name
)
def test_planted_bugs_are_found_and_reproduced(broken: Any) -> None:
    with pytest.raises(ScheduleViolated) as caught:
        run_seeds(broken, range(60))
    violation = caught.value
    assert violation.name == broken.expected
    assert f"{broken.name}, 3 replicas, seed " in str(violation)

    lines = violation.transcript()
    assert lines[0] == "start 0"
    assert lines[-1].startswith(f"{broken.expected}: step ")
    assert lines == violation.transcript()

    with pytest.raises(ScheduleViolated) as again:
        exec(violation.reproduction, {})
    assert str(again.value) == str(violation)


@pytest.mark.slow
def test_a_reproduction_runs_in_a_new_process() -> None:
    with pytest.raises(ScheduleViolated) as caught:
        run_seeds(BROKEN[0], range(60))
    again = subprocess.run(
        [sys.executable, "-c", caught.value.reproduction], capture_output=True, text=True, check=False
    )
    assert again.returncode == 1
    assert str(caught.value).splitlines()[0] in again.stderr


def test_given_faults_and_settings_are_in_the_reproduction() -> None:
    faults, load = Faults(drop=0.2), Load(keys=1)
    with pytest.raises(ScheduleViolated) as caught:
        run_seeds(BROKEN[0], range(60), size=5, settings={"heartbeat_ms": 50}, faults=faults, load=load)
    reproduction = caught.value.reproduction
    for part in ("size=5", "settings={'heartbeat_ms': 50.0}", repr(faults), repr(load)):
        assert part in reproduction


class DownCounter(Observer):
    """Tracks the peak number of replicas that are down."""

    def __init__(self) -> None:
        self.down: set[int] = set()
        self.peak = 0

    def crashed(self, replica: int) -> None:
        self.down.add(replica)
        self.peak = max(self.peak, len(self.down))

    def stepped(self, replica: int, *step: Any) -> None:
        self.down.discard(replica)


@pytest.mark.parametrize("at_most", slow_except([0, 1, 2, 5], 0, 2))
def test_no_more_replicas_are_down_than_allowed(at_most: int) -> None:
    protocol = find_protocol(EXAMPLE)
    options = make_options(protocol, {}, 5)
    counter = DownCounter()
    for seed in range(6):
        Scheduler(
            protocol, options, 5, seed, faults=Faults(crash=0.05, crashed_at_most=at_most), observer=counter
        ).run()
    assert counter.peak == at_most


@pytest.mark.parametrize(
    ("faults", "message"),
    [
        (Faults(drop=1.5), "drop = 1.5"),
        (Faults(lost_answers=-0.1), "lost_answers = -0.1"),
        (Faults(drop=0.5, timer=0.5), "no message would be delivered"),
        (Faults(steps=-1), "steps = -1"),
        (Faults(crashed_at_most=4), "crashed_at_most = 4"),
    ],
)
def test_invalid_faults_are_rejected(faults: Faults, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        run_seeds(EXAMPLE, [0], faults=faults)


@pytest.mark.parametrize("change", [{"commands": 0}, {"clients": 0}, {"outstanding": 0}, {"keys": 0}, {"reads": 2.0}])
def test_an_invalid_load_is_rejected(change: dict[str, Any]) -> None:
    name = next(iter(change))
    with pytest.raises(ConfigError, match=f"load: {name} = "):
        run_seeds(EXAMPLE, [0], load=msgspec.structs.replace(Load(), **change))


def test_unknown_settings_are_rejected() -> None:
    with pytest.raises(ConfigError, match="unknown"):
        run_seeds(EXAMPLE, [0], settings={"colour": "blue"})
