"""A trial that ends after its recovery is the same trial with a shorter duration."""

import math
from typing import Any

import pytest
from checking_helpers import slow_except
from msgspec.structs import replace

from consensus_bench.experiments.failover.trial import trials
from consensus_bench.measure.execution import run_and_check
from consensus_bench.measure.impact import ALL, cost
from consensus_bench.measure.metrics.downtime import downtime_of
from consensus_bench.measure.outcome import FaultImpact
from consensus_bench.measure.trial import run_trial
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.simulation.early_end import end_after_recovery
from consensus_bench.simulation.world import World

SITES = ["us-east-1", "us-east-2", "us-west-2"]
DURATION_S = 12.0


def impact(settle_s: float | None, duration_s: float | None = None, **more: Any) -> FaultImpact:
    data = {"sites": SITES, "leader": SITES[0], "protocols": ["raft"], "seeds": 1, "at": 1.5, "duration": DURATION_S}
    [trial] = trials(prepare_failover(data | {"workload": {"rate": 30}, "client_timeout_ms": 1500} | more))
    world = World(replace(trial.settings, duration_s=duration_s or DURATION_S))
    end_after_recovery(world, settle_s)
    found = cost(world, run_and_check(world).operations, trial.sites)
    assert found is not None
    return found


@pytest.mark.parametrize("fault", slow_except(["crash-leader", "disk-stall-leader", "crash:follower"], "crash-leader"))
@pytest.mark.parametrize("protocol", slow_except(["raft", "epaxos"], "raft"))
def test_every_measurement_is_that_of_a_shorter_run_and_the_downtime_that_of_a_full_one(protocol, fault) -> None:
    given = {"protocols": [protocol], "faults": [fault]}
    early, full = impact(2.0, **given), impact(None, **given)
    assert early == impact(None, early.duration_s, **given)
    assert early.duration_s < 10 or (protocol, fault) == ("epaxos", "disk-stall-leader")
    for site in SITES:
        assert downtime_of(early.outages[site]) == downtime_of(full.outages[site])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "ends_early"), [("disk-stall-leader", True), ("deaf-leader", True), ("slow-link:leader,factor=8", False)]
)
def test_a_leaderless_trial_waits_only_for_a_slowdown_to_be_noticed(fault, ends_early) -> None:
    data = {"sites": SITES, "protocols": ["epaxos"], "seeds": 1, "at": 1.5, "duration": DURATION_S, "settle": 2}
    [trial] = trials(prepare_failover(data | {"faults": [fault], "workload": {"rate": 30}}))
    early, full = (run_trial(each).impact for each in (trial, replace(trial, settle_s=None)))
    assert (early.duration_s < DURATION_S) == ends_early
    assert (early.detect_ms, early.ending) == (full.detect_ms, full.ending)
    for site in SITES:
        assert downtime_of(early.outages[site]) == downtime_of(full.outages[site])
        assert early.outages[site].after_ms == pytest.approx(full.outages[site].after_ms, rel=0.1)


@pytest.mark.slow
@pytest.mark.parametrize(
    "more",
    [
        {"faults": ["crash:majority"]},
        {"faults": ["crash:leader@2+7"]},
        {"faults": ["slow-link:all,factor=1.1"]},
        {"background": ["slow-link:all,factor=1.1"]},
        {"preferred_leaders": SITES[:2]},
    ],
)
def test_a_run_that_is_down_or_may_be_disturbed_again_has_its_full_length(more) -> None:
    assert impact(2.0, **more).duration_s == DURATION_S


def test_an_outage_of_one_group_delays_every_operation() -> None:
    found = impact(2.0, workload={"rate": 100})
    site = found.outages[SITES[1]]
    assert (found.leader_changes, found.outages[ALL].delayed_share) == (1, 1.0)
    assert site.longest_wait_ms == pytest.approx(site.unavailable_ms, abs=250)


def test_without_a_majority_the_wait_never_ends() -> None:
    found = impact(2.0, faults=["crash:majority"], workload={"clients": 1}).outages[ALL]
    assert (downtime_of(found), found.longest_wait_ms, found.delayed_share) == (math.inf, math.inf, None)
