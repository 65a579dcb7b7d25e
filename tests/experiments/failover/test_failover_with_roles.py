"""Failover with a witness or preferred leaders, and a rolling upgrade."""

from itertools import pairwise

import pytest
from checking_helpers import slow_except, slow_if

from consensus_bench.experiments.comparison.leader_crash import crash_runs
from consensus_bench.experiments.failover.trial import trials
from consensus_bench.measure.execution import measure, run_and_check
from consensus_bench.measure.impact import ALL, cost
from consensus_bench.measure.trial import run_trial
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.world import World

LEADER_BASED = ("raft", "multi-paxos")
EXACT = {"profile": "zero", "jitter": "none", "seeds": 1, "clients": 1}
THREE = {"sites": "Virginia,Dublin,Tokyo", **EXACT}


def impact_of(**data):
    setup = prepare_failover(data)
    result = run_trial(trials(setup)[0])
    assert {check.verdict for check in result.checks} == {"holds"}
    return setup, result.impact


def rtt_ms(setup, a, b):
    delay = setup.geography.one_way_ns
    return (delay[a][b] + delay[b][a]) / 1e6


@pytest.mark.parametrize("protocol", LEADER_BASED)
@pytest.mark.parametrize(("lost", "left"), [("Virginia", (2, 3)), slow_if(True, "Ohio", (0, 1))])
def test_the_other_data_centre_leads_and_commits_with_the_witness(protocol, lost, left):
    centres = {"sites": "Virginia:2,Ohio:2,Oregon", "witnesses": "Oregon", "leader": lost, **EXACT}
    setup, impact = impact_of(**centres, protocols=protocol, faults=[f"crash-site:{lost}"], at=1.1, duration=8)
    assert impact.new_leader in left
    outage = impact.outages[setup.sites[impact.new_leader]]
    assert outage.after_ms == pytest.approx(rtt_ms(setup, impact.new_leader, 4))
    assert 900 < outage.unavailable_ms < 2200


@pytest.mark.slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_latency_afterwards_is_that_under_the_preferred_leader_that_returned(protocol):
    """It returns in the second half of the time after the crash."""
    timing = {"at": 2, "restart_after": 4, "duration": 13, "client_timeout": 500}
    setup, impact = impact_of(**THREE, **timing, protocols=protocol, preferred_leaders="Virginia")
    assert impact.new_leader == 0
    _, without = impact_of(**THREE, **timing, protocols=protocol, leader="Virginia")
    assert (impact.detect_ms, impact.elect_ms) == (without.detect_ms, without.elect_ms)
    assert impact.outages[setup.sites[0]].after_ms == pytest.approx(rtt_ms(setup, 0, 1), rel=0.01)


@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_the_move_to_a_preferred_leader_is_no_false_election(protocol):
    moving = {"leader": "Dublin", "preferred_leaders": "Virginia", "faults": ["crash:Virginia"], "duration": 9}
    _, impact = impact_of(**THREE, **moving, protocols=protocol)
    assert (impact.false_elections, impact.false_alarms) == (0, 0)
    assert impact.elect_ms > 900  # Virginia was the leader


@pytest.mark.slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_the_leader_crash_of_a_comparison_lasts_until_the_next_preferred_leader_has_served(protocol):
    data = {"leader": "Dublin", "preferred_leaders": "Virginia,Tokyo", "protocols": protocol}
    setup = prepare(make_scenario(THREE | data))
    for run in (run for run in crash_runs(setup) if not run.settings.workload.rate):
        world = World(run.settings)
        impact = cost(world, run_and_check(world).operations, setup.client_sites)
        assert (world.fault_log[0].target, impact.new_leader) == (setup.sites[0], 2)
        assert impact.outages[setup.sites[2]].after_ms == pytest.approx(rtt_ms(setup, 1, 2), rel=0.01)
        assert not impact.outages[ALL].ongoing


@pytest.mark.parametrize("protocol", slow_except(LEADER_BASED, "raft"))
@pytest.mark.parametrize(
    "changes",
    [
        {},
        pytest.param({"preferred_leaders": "Virginia,Ohio"}, marks=pytest.mark.slow),
        pytest.param({"preferred_leaders": "Virginia,Ohio", "route": "leader"}, marks=pytest.mark.slow),
        pytest.param({"preferred_leaders": "Ohio", "leader": "Virginia", "route": "direct"}, marks=pytest.mark.slow),
        pytest.param({"witnesses": "Oregon", "read_percent": 50, "read_by": "lease"}, marks=pytest.mark.slow),
    ],
)
def test_no_client_waits_for_its_timeout_during_a_rolling_upgrade(protocol, changes):
    upgrade = {"processes": ["consensus_bench.examples:rolling_upgrade"], "rate": 100, "duration": 11, "seeds": 1}
    setup = prepare(make_scenario({"sites": "Virginia,Ohio,Oregon", "protocols": protocol, **upgrade, **changes}))
    result = measure(plan(setup)[0])
    table = result.operations
    assert {check.verdict for check in result.checks} == {"holds"}
    crashes = [fault for fault in result.numbers.faults if fault.kind == "crash"]
    assert sorted(fault.target for fault in crashes) == sorted(setup.sites)
    assert all(first.end_ns < second.start_ns for first, second in pairwise(crashes))
    assert not result.numbers.suspicions
    assert table.latency_ns.max() < 500e6  # the timeout is 10 s
    if setup.preferred_leaders:
        assert result.numbers.elections[-1][1] == setup.preferred_leaders[0]


@pytest.mark.slow
@pytest.mark.parametrize("protocol", LEADER_BASED)
def test_the_latency_afterwards_is_that_under_a_leader_that_took_over_late(protocol):
    """Paris has slow links, and hands over once London has repaired its disk."""
    cluster = {"sites": "Frankfurt,London,Paris", "leader": "Paris", **EXACT, "workload": {"think_ms": 80}}
    faults = {"faults": ["crash:London@3+8,disk=lose"], "background": ["slow-link:Paris,delay=30ms"]}
    setup, impact = impact_of(**cluster, **faults, protocols=protocol, client_timeout_ms=500)
    assert impact.new_leader in (0, 1)
    assert impact.outages[setup.sites[impact.new_leader]].after_ms == pytest.approx(rtt_ms(setup, 0, 1))


@pytest.mark.slow
def test_requests_in_flight_at_the_end_of_a_probe_trial_are_no_outage():
    """With this seed, three requests of Virginia follow a lull, within a round trip of the end."""
    cluster = {"sites": "Virginia,Dublin,Tokyo", "protocols": "raft-etcd", "preferred_leaders": "Dublin,Virginia"}
    runs = crash_runs(prepare(make_scenario(cluster | {"seeds": 1})))
    [trial] = [run for run in runs if run.seed == 11 and run.row == "failover_other_sites_ms"]
    [(start_ns, end_ns)] = run_trial(trial).impact.down_ns["us-east-1"]
    assert 1e9 < end_ns - start_ns < 2.5e9


@pytest.mark.slow
def test_a_probe_trial_goes_on_after_a_late_response_and_a_lull():
    """With this seed, Dublin sends nothing between 6.1 s and the recovery of all sites at 7.4 s."""
    cluster = {"sites": "Virginia,Oregon,Dublin,Frankfurt,Tokyo,Mumbai,Sydney", "protocols": "raft", "seeds": 1}
    slow = {"profile": {"receive_us": 1000, "execute_us": 2000, "fsync_ms": 10}, "workload": {"rate": 30}}
    timers = {"options": {"*": {"election_timeout_ms": [3000, 6000], "heartbeat_ms": 300}}}
    runs = crash_runs(prepare(make_scenario(cluster | slow | timers)))
    [trial] = [run for run in runs if run.seed == 14 and run.row == "failover_other_sites_ms"]
    assert 4400 < run_trial(trial).impact.outages["eu-west-1"].downtime_ms < 6000
