"""Values from few operations are neither raised by one stray timeout, nor finite under overload."""

import math

import pytest

from consensus_bench.experiments.comparison.leader_crash import crash_runs
from consensus_bench.measure.execution import measure
from consensus_bench.measure.metrics.populations import populations
from consensus_bench.measure.operations import window_of
from consensus_bench.measure.trial import run_trial
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario


@pytest.mark.slow
def test_the_latency_after_a_crash_omits_a_last_attempt_at_the_crashed_replica():
    setup = prepare(make_scenario({"sites": ["eu-west-1:3"], "protocols": ["raft"]}))
    run = next(each for each in crash_runs(setup) if each.seed == 8)
    result = run_trial(run)
    table = result.operations
    impact = result.impact

    is_late = table.due_ns > impact.fault_ns + 1.5e9
    assert table[is_late].attempts.max() == 2
    assert 3 < impact.outages["eu-west-1a"].after_ms < 5  # two or three round trips and an fsync, each of 1 ms


@pytest.mark.parametrize(("rate", "is_overloaded"), [(80, False), (170, True), (200, True)])
def test_the_hot_key_waits_in_the_same_queue(rate, is_overloaded):
    scenario = {
        "sites": ["eu-west-1:3"], "protocols": ["raft"], "seeds": 1, "duration": 4,
        "profile": {"receive_us": 12.5, "send_us": 0.5, "execute_us": 7000},
        "workload": {"rate": rate, "conflict": 1}, "load_rates": [], "conflict_levels": [],
    }  # fmt: skip
    setup = prepare(make_scenario(scenario))
    [run] = plan(setup)
    found = dict(populations([(measure(run).operations, window_of(run.settings))], setup.shares))
    assert 0 < found["contended_count"] < 40
    assert math.isinf(found["private_p50_ms"]) == math.isinf(found["contended_p50_ms"]) == is_overloaded
