"""Episode-based runs pass the correct protocols and find planted bugs."""

from typing import Any

import msgspec
import pytest
from broken_primaries import BROKEN, EXAMPLE
from checking_helpers import slow_except

from consensus_bench.checking.random_runs import (
    EpisodeFaults,
    Episodes,
    Observer,
    ScheduleViolated,
    Transcript,
    run_seeds,
)
from consensus_bench.contract import ConfigError, Effect
from consensus_bench.contract.context import NOTE
from consensus_bench.contract.registry import find_protocol, is_hosted, make_options, protocol_names
from consensus_bench.contract.steps import Deliver, Input

VARIANTS: dict[str, list[dict[str, Any]]] = {
    "epaxos": [{}, {"rules": "sosp13"}, {"thrifty": True, "snapshot_every": 2}, {"reads": "quorum"}],
    "multi-paxos": [{}, {"snapshot_every": 2, "epochs": True}, {"reads": "quorum", "check_quorum": True}],
    "raft": [{}, {"pre_vote": False, "snapshot_every": 2}, {"reads": "index", "first_members": 3}],
}
CAMPAIGNS = [(name, settings) for name in [*VARIANTS, "basic-paxos", EXAMPLE] for settings in VARIANTS.get(name, [{}])]
COMMON_EVENTS = (
    "delivered",
    "dropped",
    "duplicated",
    "timers",
    "syncs",
    "crashes",
    "requests",
    "answers",
    "executions",
)
RARE_EVENTS = ("records_lost", "records_survived", "effects_lost", "retries")
"""Events that may need a hundred runs to occur."""


def campaign_id(campaign: tuple[str, dict[str, Any]]) -> str:
    name, settings = campaign
    return " ".join([name.rpartition("/")[2], *(f"{key}={value}" for key, value in settings.items())])


@pytest.mark.parametrize("campaign", CAMPAIGNS, ids=campaign_id)
@pytest.mark.parametrize(("size", "seeds"), [(3, range(20)), (5, range(100, 108))], ids=["3 replicas", "5 replicas"])
@pytest.mark.slow
@pytest.mark.xslow
def test_correct_protocols_pass(campaign: tuple[str, dict[str, Any]], size: int, seeds: range) -> None:
    name, settings = campaign
    summary = run_seeds(name, seeds, size=size, settings=settings, style=Episodes)
    for field in COMMON_EVENTS:
        assert getattr(summary, field) > 0, f"vacuous: no {field} in these runs"


@pytest.mark.parametrize(
    "name", slow_except([name for name in protocol_names() if not is_hosted(name)], "multi-paxos", "raft")
)
def test_every_protocol_passes_a_few_seeds(name: str) -> None:
    assert run_seeds(name, range(2), style=Episodes).executions > 0


@pytest.mark.slow
@pytest.mark.xslow
def test_stalled_disks_lose_unsynced_writes() -> None:
    summary = run_seeds("multi-paxos", range(100), style=Episodes)
    assert summary.runs == 100 and "100 runs" in str(summary)
    for field in RARE_EVENTS:
        assert getattr(summary, field) > 0, f"vacuous: no {field} in these runs"


@pytest.mark.parametrize("broken", BROKEN, ids=lambda broken: broken.name)
def test_planted_bugs_are_found_and_reproduced(broken: Any) -> None:
    with pytest.raises(ScheduleViolated) as caught:
        run_seeds(broken, range(200), style=Episodes)
    violation = caught.value
    assert "style=Episodes" in violation.reproduction
    assert violation.transcript()[-1].startswith(f"{violation.name}: step ")
    with pytest.raises(ScheduleViolated) as again:
        exec(violation.reproduction, {})
    assert str(again.value) == str(violation)


class SelfDeliveryChecker(Observer):
    """Asserts that no self-addressed message is in flight during any other step."""

    def __init__(self) -> None:
        self.run: Episodes | None = None
        self.self_deliveries = 0

    def stepped(self, replica: int, event: Input, clock_ns: int, effects: list[Effect]) -> None:
        assert self.run is not None
        own = [packet for packet in self.run.world.in_flight if packet[0] == packet[1]]
        if isinstance(event, Deliver) and event.source == replica:
            self.self_deliveries += 1
        else:
            assert not own


@pytest.mark.slow
def test_self_addressed_messages_are_delivered_first() -> None:
    protocol = find_protocol("raft")
    for seed in range(10):
        seen = SelfDeliveryChecker()
        seen.run = Episodes(protocol, make_options(protocol, {}, 3), 3, seed, observer=seen)
        seen.run.run()
        assert seen.self_deliveries


@pytest.mark.slow
@pytest.mark.xslow
def test_losing_too_many_disks_does_not_violate_safety() -> None:
    faults = EpisodeFaults(damage=1.0, damaged_at_most=3, crash=0.5)
    for name in ("raft", "multi-paxos", "epaxos"):
        run_seeds(name, range(15), style=Episodes, faults=faults)


class DamageLog(Transcript):
    """Records disk damage and repairs in order."""

    def __init__(self) -> None:
        super().__init__()
        self.seen: list[tuple[str, int]] = []

    def damaged(self, replica: int, damage: Any) -> None:
        self.seen.append(("damaged", replica))

    def stepped(self, replica: int, event: Any, clock_ns: int, effects: Any) -> None:
        if any(effect[:2] == (NOTE, "repaired") for effect in effects):
            self.seen.append(("repaired", replica))


@pytest.mark.slow
def test_disks_are_damaged_one_at_a_time() -> None:
    protocol, victims = find_protocol("multi-paxos"), []
    for seed in range(20):
        seen = DamageLog()
        faults = EpisodeFaults(damage=1.0, crash=0.8)
        Episodes(protocol, make_options(protocol, {}, 3), 3, seed, faults=faults, observer=seen).run()
        intact = {0, 1, 2}
        for what, replica in seen.seen:
            if what == "damaged":
                assert intact >= {0, 1, 2} - {replica}, "another disk is already damaged"
                intact.discard(replica)
            else:
                intact.add(replica)
        victims.append(len({replica for _, replica in seen.seen}))
    assert max(victims) == 3


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"late": 1.5}, "late = 1.5"),
        ({"damage": -1.0}, "damage = -1.0"),
        ({"timer": -2.0}, "timer = -2.0"),
        ({"episodes": -1}, "episodes = -1"),
        ({"request": 0.0, "take_over": 0.0, "timer": 0.0}, "request = 0"),
    ],
)
def test_invalid_faults_are_rejected(change: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        run_seeds(EXAMPLE, [0], style=Episodes, faults=msgspec.structs.replace(EpisodeFaults(), **change))


def test_a_failed_assertion_without_a_message_is_described():
    class Asserts(find_protocol("raft")):
        __slots__ = ()

        def check(self):
            raise AssertionError

    with pytest.raises(ScheduleViolated, match="assertion"):
        Episodes(Asserts, make_options(Asserts, {}, 3), 3, 1).run()
