"""The random scenarios of a soak are deterministic, varied and within the fault model."""

import tomllib
from functools import cache
from typing import Any

import msgspec
import pytest

from consensus_bench.checking.random_runs.faults import survivable
from consensus_bench.checking.soak import liveness_scenarios, scenarios
from consensus_bench.checking.soak.faults import changes_members, kinds_for, turbulent
from consensus_bench.checking.soak.scenarios import AT_DEFAULT, Fixed, within_fault_model
from consensus_bench.contract import ConfigError, HandOver
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.files.toml import to_toml
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.faults.kinds import Crash, ReorderingLink
from consensus_bench.topology.matrix import split_zone

PROTOCOLS = ("multi-paxos", "raft", "epaxos")
draw = cache(scenarios.draw)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_a_scenario_is_determined_by_its_seed_and_survives_toml(protocol: str) -> None:
    drawn = [draw(protocol, seed) for seed in range(1, 21)]
    assert drawn == [scenarios.draw(protocol, seed) for seed in range(1, 21)]
    for scenario in drawn:
        scenario.validate()
        assert within_fault_model(scenario)
        assert make_scenario(tomllib.loads(to_toml(scenario.identity()))).identity() == scenario.identity()
    assert {len(scenario.sites) for scenario in drawn} == {3, 5, 7}
    assert len({scenario.topology for scenario in drawn}) > 3
    assert len({scenario.faults for scenario in drawn}) == len(drawn)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_drawn_options_cause_no_warning(protocol: str) -> None:
    """The user did not choose them."""
    for seed in range(1, 61):
        assert prepare(draw(protocol, seed)).idle_options == ()


@pytest.mark.slow
def test_some_runs_have_several_replicas_in_a_region() -> None:
    sharing = {}
    for seed in range(1, 101):
        regions = {split_zone(site)[0] for site in draw("raft", seed).sites}
        sharing[seed] = (len(regions), len(draw("raft", seed).sites))
    shared = [counts for counts in sharing.values() if counts[0] < counts[1]]
    assert 10 < len(shared) < 35
    assert {regions == 1 for regions, _ in shared} == {True, False}


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_faults_stay_within_the_fault_model(protocol: str) -> None:
    kinds = kinds_for(find_protocol(protocol))
    seen, downs = set(), set()
    for seed in range(1, 101):
        scenario = draw(protocol, seed)
        size = len(scenario.sites)
        tolerated = survivable(next(iter(scenario.options.values())), size)
        permanent = [fault for fault in scenario.faults if isinstance(fault, Crash) and not fault.duration]
        down = sum(1 if fault.target == "leader" else int(fault.target.removeprefix("any ")) for fault in permanent)
        assert down <= tolerated <= (size - 1) // 2
        assert within_fault_model(scenario)
        assert not within_fault_model(msgspec.structs.replace(scenario, faults=(Crash(target="majority", at="1 s"),)))
        kinds_here = {fault.kind for fault in scenario.faults}
        assert "change-members" not in kinds_here or down == 0, "a small configuration may not tolerate a crash"
        seen |= kinds_here
        downs.add(down)
        heal_ns = max((f.time_ns("at") + f.time_ns("duration") for f in scenario.faults), default=0)
        assert heal_ns < scenario.duration * 1e9, "operations must be issued after the faults end"
    damage = {"corrupt-record", "misdirected-write"} if find_protocol(protocol).repairs_disks else set()
    admin_commands = {"change-members"} if changes_members(find_protocol(protocol)) else set()
    assert seen == set(kinds) | damage | admin_commands
    assert max(downs) >= 2


def test_leadership_transfers_are_drawn_only_if_supported() -> None:
    class SupportsTransfer(find_protocol("raft")):  # type: ignore[misc]
        __slots__ = ()
        messages = (*find_protocol("raft").messages, HandOver)

        def on_hand_over(self, ctx: Any, source: int, message: Any) -> None: ...

    assert "hand-over" in kinds_for(SupportsTransfer)
    assert "hand-over" not in kinds_for(find_protocol("epaxos"))
    assert {"corrupt-record", "lying-fsync", "misdirected-write"}.isdisjoint(kinds_for(SupportsTransfer))


@pytest.mark.slow
def test_rates_are_drawn_per_run() -> None:
    counts = [len(draw("raft", seed).faults) for seed in range(1, 101)]
    assert min(counts) < 4
    assert max(counts) > 20
    kinds = [{fault.kind for fault in draw("raft", seed).faults} for seed in range(1, 101)]
    assert 20 < sum("pause" not in some for some in kinds) < 100, "a kind is absent in some runs"


@pytest.mark.slow
def test_turbulence_lasts_for_the_whole_fault_phase() -> None:
    turbulent_seeds = [seed for seed in range(1, 101) if turbulent(seed)]
    assert 25 < len(turbulent_seeds) < 55
    for seed in turbulent_seeds[:20]:
        scenario = draw("raft", seed)
        late = [f for f in scenario.faults if isinstance(f, ReorderingLink) and f.target == "all" and f.at == "200 ms"]
        _, high_ms = scenario.options["raft"]["election_timeout_ms"]
        assert max(f.time_ns("duration") for f in late) > min(15e6 * high_ms, 7.9e9)
        assert all(f.time_ns("at") + f.time_ns("duration") < scenario.duration * 1e9 for f in late)


def test_fixing_an_option_does_not_change_the_faults() -> None:
    free, fixed = draw("raft", 5), scenarios.draw("raft", 5, Fixed(options={"pre_vote": True, "window": 4}))
    assert (fixed.options["raft"]["pre_vote"], fixed.options["raft"]["window"]) == (True, 4)
    assert fixed.faults == free.faults
    assert len(scenarios.draw("raft", 5, Fixed(replicas=4)).sites) == 4


@pytest.mark.slow
def test_no_unsafe_option_is_drawn() -> None:
    names = {name for p in PROTOCOLS for s in range(1, 41) for name in next(iter(draw(p, s).options.values()))}
    assert not [name for name in names if name.startswith("unsafe_")]


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_every_option_is_drawn_or_listed_as_an_exception(protocol: str) -> None:
    known = set(find_protocol(protocol).options_type.__struct_fields__)
    drawn = set(next(iter(draw(protocol, 1).options.values())))
    assert {name for name in known - drawn if not name.startswith("unsafe_")} == known & AT_DEFAULT.keys()


def test_larger_quorums_tolerate_fewer_failures() -> None:
    assert survivable({}, 7) == 3
    assert survivable({"phase1_quorum": 6, "phase2_quorum": 2}, 7) == 1
    assert survivable({"phase1_quorum": 5, "phase2_quorum": 1}, 5) == 0


@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
@pytest.mark.slow
def test_drawn_options_are_compatible_with_fixed_ones(protocol: str) -> None:
    """Lease reads require CheckQuorum."""
    for seed in range(1, 41):
        prepare(scenarios.draw(protocol, seed, Fixed(options={"reads": "lease"})))


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_drawn_options_are_valid_with_any_one_of_them_fixed(protocol):
    found = find_protocol(protocol)
    drawn = [next(iter(scenarios.draw(protocol, seed, Fixed(5)).options.values())) for seed in range(1, 25)]
    timing = ("heartbeat_ms", "election_timeout_ms", "replica_timeouts_ms", "retry_ms")
    for name, value in {pair for options in drawn for pair in options.items() if pair[0] not in timing}:
        for seed in range(1, 13):
            (options,) = scenarios.draw(protocol, seed, Fixed(5, {name: value})).options.values()
            assert getattr(make_options(found, options, 5), name) == value


def test_fixed_options_that_conflict_are_not_overridden():
    (options,) = scenarios.draw("epaxos", 1, Fixed(5, {"toq": True, "batch_size": 4})).options.values()
    with pytest.raises(ConfigError, match="toq"):
        make_options(find_protocol("epaxos"), options, 5)


@pytest.mark.parametrize(
    ("protocol", "text", "value"),
    [
        ("epaxos", {"batch_size": "8"}, {"batch_size": 8}),
        ("epaxos", {"toq": "false"}, {"toq": False}),
        ("multi-paxos", {"phase1_quorum": "3"}, {"phase1_quorum": 3}),
        ("raft", {"election_timeout_ms": "5000,9000"}, {"election_timeout_ms": (5000.0, 9000.0)}),
    ],
)
def test_fixed_options_may_be_text(protocol: str, text: dict[str, Any], value: dict[str, Any]) -> None:
    for seed in range(1, 4):
        assert scenarios.draw(protocol, seed, Fixed(3, text)) == scenarios.draw(protocol, seed, Fixed(3, value))


@pytest.mark.slow
@pytest.mark.xslow
def test_a_learner_that_a_scenario_adds_gets_a_timeout_too():
    scenario = liveness_scenarios.draw_liveness("raft", 174)
    options = scenario.options["raft"]
    assert options["learners"] and len(options["replica_timeouts_ms"]) == 2 * len(scenario.sites)
