"""The soak follows a protocol's declarations, and says what it did not check."""

from pathlib import Path

import msgspec
import pytest

from consensus_bench.checking.soak.campaign import Soak, run_soak
from consensus_bench.checking.soak.liveness_scenarios import KINDS, draw_liveness
from consensus_bench.checking.soak.scenarios import Fixed, draw, possible_pairs, within_fault_model
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.faults.kinds import Crash
from consensus_bench.simulation.faults.targets import parse_selector, size_of

LEADERLESS_KINDS = {
    "minority-down", "partial-partition", "bad-links", "bad-machine", "catch-up-on-slow-link", "backlog-after-outage",
    "catch-up-of-small-commands",
}  # fmt: skip
EVERY_KIND = range(3, 3 * len(KINDS) + 1, 3)


def dead(scenario: Scenario) -> int:
    crashes = [fault for fault in scenario.faults if isinstance(fault, Crash) and not fault.duration]
    return sum(size_of(parse_selector(crash.target), len(scenario.sites)) for crash in crashes)


@pytest.mark.slow
@pytest.mark.xslow
def test_f_takes_each_valid_value_and_limits_the_permanent_crashes() -> None:
    most: dict[tuple[int, int], int] = {}
    for seed in range(1, 101):
        for scenario in filter(None, (draw("atlas", seed), draw_liveness("atlas", seed))):
            case = len(scenario.sites), scenario.options["atlas"]["f"]
            most[case] = max(most.get(case, 0), dead(scenario))
    assert set(most) == {(3, 1), (5, 1), (5, 2), (7, 1), (7, 2), (7, 3)}
    assert all(down <= f for (_, f), down in most.items())
    assert most[5, 2] == 2
    assert {"f=1", "f=2", "f=3"} <= set(possible_pairs("atlas", Fixed()).settings)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_fixed_option_selects_the_sizes_that_accept_it() -> None:
    fixed = Fixed(None, {"f": "2"})
    drawn = [
        scenario
        for seed in EVERY_KIND
        for scenario in (draw("atlas", seed, fixed), draw_liveness("atlas", seed, fixed))
    ]
    setups = [prepare(scenario) for scenario in drawn if scenario]
    assert {len(setup.sites) for setup in setups} == {5, 7}


@pytest.mark.parametrize(("f", "tolerated"), [(1, False), (2, True)])
def test_minimization_keeps_to_the_tolerated_crashes(f: int, tolerated: bool) -> None:
    scenario = draw("atlas", 1, Fixed(5, {"f": f}))
    assert within_fault_model(msgspec.structs.replace(scenario, faults=(Crash(target="any 2", at="1"),))) == tolerated


@pytest.mark.slow
@pytest.mark.parametrize(("protocol", "further"), [("mencius", set()), ("atlas", {"reads-at-failover"})])
def test_a_log_and_a_graph_get_the_leaderless_scenarios(protocol: str, further: set[str]) -> None:
    drawn = {scenario.name for seed in EVERY_KIND if (scenario := draw_liveness(protocol, seed))}
    assert drawn == LEADERLESS_KINDS | further


@pytest.mark.slow
def test_the_summary_lists_what_was_not_checked(tmp_path: Path) -> None:
    result = run_soak(Soak(protocol="mencius", seed=2, runs=1, replicas=3), tmp_path / "out", jobs=1)
    gaps = result.summary["not_checked"]
    assert gaps.pop("unsupported by the protocol") == [
        "repair of damaged disks",
        "leadership transfer",
        "membership change",
    ]
    assert set(gaps.pop("liveness scenarios that no seed ran")) == LEADERLESS_KINDS
    assert gaps.pop("options that are not drawn") == ["skip_flush_ms"]
    assert gaps.pop("reads that no scenario served", ["log reads"]) == ["log reads"]
    assert gaps.pop("commands that no scenario drew") == ["several keys"]
    assert all("cannot apply" in reason for reason in gaps)
    invariants = {"elections", "restarted leaders", "reads", "conflicts", "fresh instances", "current ballots"}
    others = invariants | {"isolated-leaseholder", "fault-during-copy"}
    assert {name for names in gaps.values() for name in names} == (KINDS.keys() - LEADERLESS_KINDS) | others


@pytest.mark.slow
@pytest.mark.xslow
def test_the_summary_says_if_a_graph_shows_no_dependencies(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("consensus_bench.checking.harness.conflicts.proposal_of", lambda *_: (None, None))
    result = run_soak(Soak(protocol="atlas", seed=2, runs=1, replicas=3), tmp_path / "out", jobs=1)
    assert ["conflicts"] in result.summary["not_checked"].values()
