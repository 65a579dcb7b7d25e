"""What a simulated trial knows beyond its operations: the load before the fault, and the first commit after it."""

import pytest
from model_system import ROUND

from consensus_bench.experiments.failover.trial import trials
from consensus_bench.measure.trial import run_trial
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.simulation.world import World

MS = 1_000_000


def trial_of(**settings):
    [trial] = trials(prepare_failover(ROUND | {"warmup": 0.2, "at": 1.2} | settings))
    return trial


@pytest.mark.parametrize(
    ("workload", "execute_us", "overloaded"),
    [({"rate": 100}, 12_000, True), ({"rate": 100}, 8000, False), ({"clients": 4}, 12_000, False)],
)
def test_an_open_loop_that_needs_more_than_the_whole_cpu_is_an_overload(workload, execute_us, overloaded):
    profile = {"base": "zero", "execute_us": execute_us}
    trial = trial_of(workload=workload, profile=profile, faults=["crash:C"], duration=3.0)
    result = run_trial(trial)
    assert result.impact.overloaded == overloaded


def test_a_site_that_a_background_fault_cuts_off_is_no_overload():
    """The crash takes the majority, so the waiting requests never get a response."""
    times = {"warmup": 1.0, "at": 5.0, "duration": 6.5}
    trial = trial_of(workload={"rate": 100}, faults=["crash:A"], background=["pause:B@2"], **times)
    assert not run_trial(trial).impact.overloaded


def test_a_full_follower_without_clients_is_no_overload():
    settings = {"client_sites": ["A"], "background": ["slow-cpu:C,factor=500"], "seeds": [2]}
    trial = trial_of(workload={"rate": 100}, faults=["crash:C"], duration=2.5, **settings)
    result = run_trial(trial)
    assert not result.impact.overloaded


def test_a_new_leader_first_commits_one_round_trip_after_its_election():
    world = World(trial_of(workload={"clients": 1}, profile="zero", duration=6.0).settings)
    world.run()
    elected_ns = [at_ns for at_ns, _ in world.elections]
    waits_ms = [(commit_ns - at_ns) / MS for commit_ns, at_ns in zip(world.first_commits_ns, elected_ns, strict=True)]
    assert waits_ms == pytest.approx([20, 80], abs=1)  # from A to B, and then between B and C
