"""Simulated trials in which gaps and late requests once told different stories."""

from math import inf

import pytest

from consensus_bench.experiments.failover.tables import rows_of_trial
from consensus_bench.experiments.failover.trial import timed_trials
from consensus_bench.measure.simulate import simulate
from consensus_bench.scenario.failover import prepare_failover

THREE = {"sites": ["Virginia", "Oregon", "Dublin"], "leader": "Virginia"}
STORM = {
    "sites": ["Virginia:3"],
    "profile": {"receive_us": 1040, "send_us": 1040, "execute_us": 1120},
    "faults": ["slow-cpu:all,factor=5"],
    "restart_after": 10,
    "workload": {"rate": 90},
}


def trial_rows(protocol, settings, seed=1):
    """Return the length of a trial that may end early or late, its rows by site, and that for all sites."""
    [trial] = timed_trials(prepare_failover({"protocols": [protocol], "seeds": [seed], "settle": 2, **settings}))
    impact = simulate(trial).impact
    *sites, whole = rows_of_trial(trial, impact)
    return impact.duration_s, sites, whole


@pytest.mark.slow
@pytest.mark.xslow
def test_a_trial_goes_on_until_its_backlog_has_drained_and_then_its_length_changes_nothing():
    duration_s, sites, whole = trial_rows("raft", {**STORM, "retries": 0})
    _, longer_sites, longer = trial_rows("raft", {**STORM, "retries": 0, "settle": 0, "duration": 2 * duration_s})
    assert whole.end_state == longer.end_state == "recovered" and whole.downtime_ms > 20_000
    assert [each.downtime_ms for each in sites] == [each.downtime_ms for each in longer_sites]
    assert (whole.average_downtime_ms, whole.failed) == (longer.average_downtime_ms, longer.failed)
    assert whole.latency_rise_ms == longer.latency_rise_ms
    assert {each.retry_wait_ms for each in sites} == {None}, "no client timeout explains a backlog"


@pytest.mark.slow
def test_a_trial_of_a_given_length_says_that_its_backlog_still_drains():
    duration_s, _, whole = trial_rows("raft", {**STORM, "retries": 0, "settle": 0, "duration": 25})
    assert (duration_s, whole.end_state, whole.downtime_ms) == (25, "unsettled", inf)


@pytest.mark.slow
def test_a_site_that_gets_only_late_responses_does_not_recover():
    _, sites, whole = trial_rows("raft", {**STORM, "settle": 0, "duration": 25, "retry_backoff_ms": 3000})
    assert [(each.outages, each.downtime_ms) for each in sites] == [(1, inf)] * 3
    assert whole.unavailable_ms < 1000 and whole.latency_rise_ms is None


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["crash:leader@3+2", "slow-fsync:Dublin@3+3,factor=40", "pause:Oregon@3+0.6"])
def test_doubling_a_trial_changes_no_time(fault):
    settings = {**THREE, "faults": [fault], "at": 3, "settle": 0, "workload": {"rate": 45}}
    short, long = (trial_rows("epaxos", {**settings, "duration": each})[2] for each in (14, 28))
    names = ("downtime_ms", "total_downtime_ms", "average_downtime_ms", "latency_rise_ms")
    assert [getattr(short, name) for name in names] == pytest.approx([getattr(long, name) for name in names])


@pytest.mark.slow
def test_the_site_of_a_copy_has_its_latency_during_the_copy():
    """Meanwhile Dublin's commands go through Virginia, which adds one round trip of about 65 ms."""
    settings = {**THREE, "state_size": "200MB", "faults": ["crash:Dublin,disk=lose"], "restart_after": 1}
    _, (*others, dublin), _ = trial_rows("epaxos", {**settings, "workload": {"rate": 45}})
    assert 30 < dublin.latency_rise_ms < 70 and all(abs(each.latency_rise_ms) < 10 for each in others)


@pytest.mark.slow
def test_a_path_of_three_round_trips_is_slower_and_not_down(tmp_path):
    (tmp_path / "far.csv").write_text("source,destination,rtt_ms\nelm,fir,400\nelm,oak,400\nfir,oak,400\n")
    settings = {"topology": str(tmp_path / "far.csv"), "workload": {"rate": 30}}
    for seed in (1, 2, 3):
        _, sites, whole = trial_rows("multi-paxos", settings, seed)
        assert whole.down_at_end_share == 0 and whole.end_state == "recovered"
        assert whole.average_downtime_ms == pytest.approx(sum(each.downtime_ms for each in sites) / 3, abs=300)


def test_a_slow_link_is_no_downtime():
    settings = {**THREE, "faults": ["slow-link:all,delay=400ms"], "duration": 10, "at": 2, "workload": {"rate": 21}}
    _, _, whole = trial_rows("raft", settings)
    assert (whole.end_state, whole.average_downtime_ms) == ("slower", 0)


@pytest.mark.slow
def test_an_election_counts_beside_the_requests_that_go_to_the_crashed_replica():
    settings = {"sites": ["Ohio", "Virginia", "Montreal"], "route": "any", "election_timeout_ms": [500, 1000]}
    _, sites, whole = trial_rows("raft", {**settings, "workload": {"rate": 300}})
    election_ms = sum(each.downtime_ms for each in sites) / 3
    assert whole.average_downtime_ms == pytest.approx(election_ms + (3000 - election_ms) / 3, rel=0.1)


@pytest.mark.slow
def test_a_key_stops_for_as_long_with_any_number_of_retries():
    settings = {**THREE, "client_timeout_ms": 800, "workload": {"rate": 45, "conflict": 50}}
    by_seed = [
        [trial_rows("epaxos", {**settings, "retries": retries}, seed)[2].key_stall_ms for retries in (0, "unlimited")]
        for seed in (1, 2)
    ]
    assert any(unlimited_ms > 1000 for _, unlimited_ms in by_seed)
    assert all(none_ms == pytest.approx(unlimited_ms, rel=0.2) for none_ms, unlimited_ms in by_seed)
