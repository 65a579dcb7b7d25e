"""The soak finds forgotten conflicts and liveness bugs, and passes the correct protocol on the same input."""

from pathlib import Path

import pytest
from checking_helpers import violation_in
from msgspec.structs import replace
from short_scenario import scenario
from stored_seeds import first_hit
from text_checks import numbers

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import explore
from consensus_bench.checking.random_runs import Episodes, run_seeds
from consensus_bench.checking.soak.campaign import Soak, check, summarised, summary_sentence
from consensus_bench.checking.soak.checks import LIVENESS, REPAIR, STEADY_STATE
from consensus_bench.checking.soak.liveness_scenarios import EVERY, KINDS, draw_liveness
from consensus_bench.checking.soak.run import run_scenario
from consensus_bench.checking.soak.scenarios import Fixed, within_fault_model
from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario

SUBJECTS = Path(__file__).parents[1] / "soak_subjects.py"


def first_of(kind: str, protocol: str, replicas: int) -> Scenario:
    drawn = draw_liveness(protocol, EVERY * list(KINDS).index(kind), Fixed(replicas))
    assert drawn is not None and drawn.name == kind
    return drawn


@pytest.mark.slow
def test_a_conflict_forgotten_at_a_restart_is_found_before_agreement_fails() -> None:
    spec = f"{SUBJECTS}:ForgetsNoopsAtRestart"
    found = first_hit(
        "invariant ForgetsNoopsAtRestart", lambda seed: violation_in(spec, seed, style=Episodes), range(300)
    )
    assert found.name == "durability" and "conflict" in found.detail
    assert run_seeds("epaxos", [found.run.seed], style=Episodes).crashes > 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "correct", "broken", "violated"),
    [
        ("reads-at-failover", "raft", "DropsReadsWithoutALeader", LIVENESS),
        ("minority-down", "epaxos", "WaitsForAFastQuorum", STEADY_STATE),
    ],
)
def test_a_liveness_scenario_finds_its_kind_of_bug(kind: str, correct: str, broken: str, violated: str) -> None:
    assert run_scenario(first_of(kind, f"{SUBJECTS}:{broken}", 7)).property == violated
    assert run_scenario(first_of(kind, correct, 7)).property == ""


@pytest.mark.slow
def test_the_load_continues_until_a_repair_has_finished() -> None:
    faults = ["crash:us-west-2@1.3+0.1,disk=lose"]
    starved, repaired = (run_scenario(scenario(each, faults)) for each in (f"{SUBJECTS}:RepairsOnlyWhenIdle", "epaxos"))
    assert (starved.property, repaired.property) == (REPAIR, "")
    assert starved.simulated_s >= 1.4 + 20 * 0.3 > 2 * repaired.simulated_s
    assert starved.operations > 2 * repaired.operations


@pytest.mark.slow
def test_no_repair_is_required_while_a_member_is_down() -> None:
    assert (
        run_scenario(scenario("epaxos", ["crash:us-west-1@0.5", "crash:us-west-2@1+0.1,disk=lose"])).property != REPAIR
    )


@pytest.mark.slow
def test_a_connected_majority_must_serve_under_a_lasting_partition() -> None:
    """The leader can reach only one follower. Until it steps down, its heartbeats make that follower reject
    PreVotes."""
    faults = ["crash:us-east-2@0.5", "partition:us-east-1|us-west-1,us-west-2@0.5"]
    assert run_scenario(scenario("raft", faults)).property == ""
    stuck = run_scenario(scenario("raft", faults, check_quorum=False))
    assert (stuck.property, stuck.unanswered) == (LIVENESS, 2)
    assert stuck.longest_wait_ms > 120_000
    headline = summary_sentence(summarised("raft", [stuck]))
    assert numbers(headline) == [1, 1, stuck.operations, sum(stuck.faults.values()), 2], (
        "incomplete operations, and no latency"
    )


def test_shrinking_keeps_a_connected_majority() -> None:
    original = scenario("raft", ["partition:us-east-1|ca-central-1@1", "crash:us-east-2@1+0.1,disk=lose"])
    assert within_fault_model(original)
    assert not within_fault_model(replace(original, sites=original.sites[:3]))


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos", "epaxos"])
@pytest.mark.parametrize(
    "fixed",
    [
        Fixed(),
        Fixed(4, {"reads": "log"}),
        Fixed(9, {"snapshot_every": 7}),
        Fixed(options={"heartbeat_ms": "5"}),
        Fixed(options={"heartbeat_ms": "2000", "election_timeout_ms": "5000,9000"}),
    ],
)
def test_liveness_scenarios_are_valid_and_respect_fixed_settings(protocol: str, fixed: Fixed) -> None:
    drawn = [each for seed in range(EVERY * len(KINDS)) if (each := draw_liveness(protocol, seed, fixed))]
    assert drawn
    for each in drawn:
        prepare(each)
        assert within_fault_model(each)
        assert each.options[protocol].items() >= fixed.parsed(find_protocol(protocol)).options.items()
        assert fixed.replicas in (None, len(each.sites))


@pytest.mark.parametrize(("name", "cause"), [("ViewIsADict", "type dict"), ("EntriesAreText", "type str")])
def test_a_malformed_view_is_bad_input(name: str, cause: str) -> None:
    with pytest.raises(ConfigError, match=cause):
        check(Soak(protocol=f"{SUBJECTS}:{name}"))
    with pytest.raises(ConfigError, match=cause):
        explore(f"{SUBJECTS}:{name}", Bounds(crashes=1), {})


@pytest.mark.slow
def test_no_client_of_a_liveness_scenario_depends_on_reaching_the_leader() -> None:
    drawn = (draw_liveness("raft", seed) for seed in range(EVERY * len(KINDS)))
    assert {each.route for each in drawn if each and each.name != "leases"} == {"nearest", "direct"}
