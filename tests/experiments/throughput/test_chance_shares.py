"""Without a leader, a maximum does not depend on how chance divides a short probe's arrivals among the sites."""

from collections import Counter

import pytest
from model_system import probe
from msgspec.structs import replace
from searching import planned, searched

from consensus_bench.experiments.config.run_list import LeadIn, Run
from consensus_bench.experiments.metrics.latency import column, due_within
from consensus_bench.experiments.runs.measure import measure, window_of
from consensus_bench.experiments.throughput.causes import cost
from consensus_bench.experiments.throughput.search import at_drawn_shares, find_capacity

FAR = ["Virginia", "Dublin", "Tokyo"]


def with_factor(found, factor):
    return replace(found, numbers=replace(found.numbers, share_factors={0: factor}))


@pytest.mark.parametrize("factor", [0.93, 1.0, 1.08])
@pytest.mark.parametrize("resource", ["network_card", "link", "tcp_window"])
def test_a_replica_that_sends_a_third_of_the_values_is_full_at_three_times_its_rate(resource, factor):
    def probe_at(rate):
        own = rate / 3 * factor
        if resource == "network_card":  # which also delays the replies to the other replicas
            return with_factor(probe(rate, min(rate, rate * 300 / own), network_card=own / 300), factor)
        return with_factor(probe(rate, rate - max(0, own - 300), **{resource: min(1, own / 300)}), factor)

    found = find_capacity(probe_at, 850, 1e6)
    assert found.ops == pytest.approx(900)
    assert at_drawn_shares(found) == pytest.approx(900 / factor)


def test_a_link_is_the_limit_although_the_backlog_of_its_site_shows_late():
    def probe_at(rate):
        return with_factor(probe(rate, min(rate, 1000), tcp_window=min(1, rate / 900)), 1.0)

    assert find_capacity(probe_at, 850, 1e6).ops == pytest.approx(900)


@pytest.mark.parametrize("cpu_ops", [1000, 1e6], ids=["CPU", "window"])
def test_other_bottlenecks_do_not_follow_the_share(cpu_ops):
    def probe_at(rate):
        served = min(rate, 1000)
        return with_factor(probe(rate, served, served / cpu_ops, tcp_window=served / 2000), 1.08)

    assert find_capacity(probe_at, 850, 1e6).ops == pytest.approx(1000)


def measured(lead_in=None, **settings):
    """Return the share factors of about 450 arrivals, and the shares of the sites."""
    given = {"protocols": ["mencius"], "sites": FAR, "leader": "Virginia", "profile": "m5-large"}
    run_settings = replace(planned(**given | settings).settings(1500), warmup_s=0.02, duration_s=0.32, drain_s=0)
    result, table = measure(Run("run", "capacity", "run", 1, 1500, run_settings, 0, lead_in=lead_in))
    counts = Counter(column(table, "site")[due_within(table, window_of(run_settings))].tolist())
    return result.numbers.share_factors, {site: count / counts.total() for site, count in counts.items()}


def test_sites_count_for_the_replica_that_they_use_unless_it_gets_few_arrivals():
    factors, shares = measured(client_sites=["Virginia=4", "Ohio=2", "Dublin=3", "Tokyo=1"])
    assert factors == pytest.approx({0: (shares[0] + shares[1]) / 0.6, 1: shares[2] / 0.3})


def test_a_silent_site_leaves_its_share_to_the_others():
    factors, shares = measured(LeadIn(10, 0.015, (1,)))
    assert factors == pytest.approx({0: shares[0] / 0.5, 2: shares[2] / 0.5})


def test_a_leader_sends_the_values_of_all_sites():
    factors, _ = measured(protocols=["raft"])
    assert factors == {}


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(
    ("size_kb", "conflict", "seed", "rtt_ms"),
    [(50, 2, 1, 199), (50, 2, 5, 199), (100, 0, 2, 146), (100, 0, 5, 146)],
)
def test_tokyo_sends_its_third_at_one_window_per_round_trip(size_kb, conflict, seed, rtt_ms):
    """With a shared key, its values must reach Dublin. Without one, Virginia completes its quorum."""
    workload = {"size": 1024 * size_kb, "conflict": conflict}
    search = planned(protocols=["epaxos"], sites=FAR, leader="Virginia", profile="m5-large", workload=workload)
    found = searched(search, seed=seed).capacity
    assert found.ops == pytest.approx(3 * search.setup.profile.tcp_window_kb / size_kb * 1000 / rtt_ms, rel=0.025)
    assert cost(search, found).link_bytes_per_op == pytest.approx(1024 * size_kb / 3, rel=0.025)
