"""Where random elections decide who responds in time, a comparison adds seeds, and a few seeds name no winner."""

import json
from types import SimpleNamespace

import pytest
from four_sites import data_with
from operation_tables import operations

from consensus_bench.api.scenarios import read_scenario
from consensus_bench.experiments.comparison.more_seeds import seeds_needed
from consensus_bench.experiments.comparison.run import run_prepared
from consensus_bench.scenario.choices import set_up
from consensus_bench.scenario.fields import Given
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import Scenario

CRASH = {"faults": ["crash:leader@2"], "duration": 11, "warmup": 1, "rate": 100, "runs": None, "seeds": None}


def setup_of(**changes):
    return set_up(Scenario, Given(data_with(**CRASH | {"protocols": ["raft", "multi-paxos"]} | changes)))


@pytest.mark.parametrize(
    ("given", "most"), [({}, 30), ({"runs": 3}, 0), ({"seed": 7}, 0), ({"runs": 3, "most_runs": 12}, 12)]
)
def test_only_a_comparison_with_a_fault_and_without_given_seeds_adds_any(given, most):
    assert read_scenario(None).settings(Scenario, {"faults": ["crash:leader@5"], **given}).most_seeds == most
    assert read_scenario(None).settings(Scenario, {}).most_seeds == 0


def needed(raft, paxos, *, elects=True, commits=1000):
    """Each argument has the percentages of the responses in time, by seed. The elections' spread is 10 % of a run."""
    setup = setup_of()
    finished = []
    for run in plan(setup, range(1, len(raft) + 1)):
        percent = (raft if run.protocol == "raft" else paxos)[run.seed - 1]
        table = operations([2000] * 100, [2100] * percent + [4000] * (100 - percent))
        numbers = SimpleNamespace(elections=[(0, 0), (3 * 10**9, 1)][: 1 + elects], group_elections=[], commits=commits)
        finished.append((run, SimpleNamespace(numbers=numbers, operations=table)))
    return seeds_needed(setup, len(raft), finished)


@pytest.mark.parametrize(
    ("raft", "paxos", "changes", "seeds"),
    [
        ([62] * 3, [60] * 3, {}, 10),
        ([72] * 3, [60] * 3, {}, 3),  # apart by more than twice 10 % / sqrt(3)
        ([71] * 3, [60] * 3, {}, 10),
        ([62] * 3, [60] * 3, {"elects": False}, 3),
        ([100] * 3, [100] * 3, {}, 3),
        ([62] * 3, [60] * 3, {"commits": 30_000}, 3),  # ten seeds would exceed the budget
        ([55, 65] * 5, [60] * 10, {}, 20),
        ([55, 65] * 5, [60] * 10, {"commits": 14_000}, 15),
        ([55, 65] * 15, [60] * 30, {}, 30),
        ([55, 65] * 5, [55, 65] * 5, {}, 10),  # the difference is known
        ([65, 75] * 5, [60] * 10, {}, 10),  # a lead of 2.7 margins of error
        ([60, 70] * 5, [60] * 10, {}, 20),  # and of 1.3
    ],
)
def test_seeds_are_added_until_the_lead_is_known(raft, paxos, changes, seeds):
    assert needed(raft, paxos, **changes) == seeds


@pytest.mark.slow
def test_a_leader_crash_gets_more_seeds_up_to_most_runs(tmp_path):
    outcome = run_prepared(setup_of(duration=7, rate=70, most_runs=10, jobs=1, out=str(tmp_path)))
    manifest = json.loads((tmp_path / "manifest.json").read_bytes())
    assert (manifest["seeds"], outcome.runs) == ([*range(1, 11)], 20)
