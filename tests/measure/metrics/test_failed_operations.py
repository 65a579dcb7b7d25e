"""An operation that ran out of retries never makes a statistic look better."""

import math

import numpy as np
import pytest
from operation_tables import MS, every, joined, observed, operations, outage_in, window

from consensus_bench.measure.lateness import lateness
from consensus_bench.measure.metrics.availability import SiteRun, in_time_share, silence_ms, site_metrics
from consensus_bench.measure.metrics.backlog import backlog
from consensus_bench.measure.metrics.histograms import LatencyHistograms
from consensus_bench.measure.metrics.latency import latency_samples, pooled, summarise
from consensus_bench.measure.metrics.latency_outages import longest_wait_ms, outages_ms
from consensus_bench.measure.metrics.weighted import weighted_over_runs, weighted_survival

WINDOW = window(0, 10_000, is_open_loop=True)
SEEN = observed(WINDOW, 3000 * MS, open_loop=True)


def failing(due_ms, after_ms=5, **columns):
    due = np.array(due_ms)
    return operations(due, [None] * len(due), failed=due + after_ms, **columns)


def with_failures(count):
    """Of 1,000 operations, ``count`` fail after 5 ms. The others take 100, 101, 102 ms and so on."""
    served = np.linspace(0, 8000, 1000 - count).round()
    latencies = np.random.default_rng(1).permutation(len(served)) + 100
    return joined(operations(served, served + latencies), failing(np.linspace(0, 50, count)))


def test_failures_rank_above_all_latencies():
    found = summarise(latency_samples(with_failures(20), WINDOW, "execute"))
    assert (found.count, found.p50_ms, found.p90_ms, found.p95_ms) == (980, 599, 999, 1049)
    assert found.p99_ms == found.mean_ms == found.max_ms == math.inf
    assert found.stuck_share == pytest.approx(0.02)


def test_one_failure_leaves_no_mean():
    found = summarise(latency_samples(with_failures(1), WINDOW, "execute"))
    assert (found.mean_ms, found.p99_ms) == (math.inf, 1089)


def test_a_site_whose_requests_all_time_out_is_no_growing_backlog():
    due = np.arange(0, 9900, 10)
    found = summarise(latency_samples(joined(operations(due, due + 60), failing(due[::4], 250)), WINDOW, "execute"))
    assert (found.p50_ms, found.p90_ms) == (60, math.inf)


def test_a_backlog_that_ends_in_failures_has_no_median():
    due = np.arange(0, 7000, 5)
    overloaded = joined(operations(due, due + 60 + due // 4), failing(np.arange(7000, 10_000, 5), 1810))
    assert summarise(latency_samples(overloaded, WINDOW, "execute")).p50_ms == math.inf


def test_if_all_fail_every_statistic_is_unbounded():
    runs = [(failing(range(0, 9000, 100)), WINDOW)]
    found = weighted_over_runs(runs, [1.0])
    assert found.pop("count") == 0 and {*found.values()} == {math.inf}
    assert [len(each) for each in weighted_survival(runs, [1.0])] == [0, 0]


def test_weights_and_distributions_count_failures():
    runs = [(with_failures(0), WINDOW), (with_failures(200), WINDOW)]
    found = weighted_over_runs(runs, [1.0])
    assert (found["sites_mean_ms"], found["sites_p50_ms"], found["sites_p95_ms"]) == (math.inf, 599, math.inf)
    latency_ns, above = weighted_survival(runs, [1.0])
    assert (latency_ns[-1], above[-1]) == (1099 * MS, pytest.approx(0.1))


def test_the_histograms_of_a_study_keep_failures():
    sample = latency_samples(with_failures(20), WINDOW, "execute")
    found = summarise(pooled([LatencyHistograms.of(sample).samples()] * 2))
    assert (found.count, found.mean_ms, found.p99_ms) == (1960, math.inf, math.inf)
    assert (found.p50_ms, found.stuck_share) == pytest.approx((599, 0.02), rel=0.01)


def test_a_quick_failure_is_not_in_time():
    found = site_metrics(joined(every(100, 0, 9000, 10), failing(range(0, 1000, 100))), WINDOW, open_loop=True)
    assert (found["in_time_share"], found["unanswered"], found["given_up"]) == (0.9, 10, 0)


def test_a_closed_loop_loses_the_time_of_its_failures():
    rows = joined(every(100, 0, 4000), failing(range(4000, 6000, 200), 200), every(100, 6000, 10_000))
    assert in_time_share(SiteRun(rows, WINDOW, open_loop=False)) == pytest.approx(0.8)


OUTAGE = joined(every(100, 0, 3000, 10), failing(range(3000, 6000, 100)), every(100, 6000, 10_000, 10))
"""No request is in flight for longer than 10 ms, and none is served for 3 s."""


def test_giving_up_does_not_shorten_an_outage():
    assert silence_ms(SiteRun(OUTAGE, WINDOW, open_loop=True)) == 3010
    assert outages_ms(OUTAGE, ["a"], SEEN, has_faults=True) == {"a": 3010, "ALL": 3010}
    assert longest_wait_ms(OUTAGE, WINDOW) == math.inf

    found = outage_in(OUTAGE, WINDOW, 3000 * MS)
    assert (found.unavailable_ms, found.ongoing, found.after_ms) == (3010, False, 10)
    assert (found.failed, found.waited, found.concerned, found.longest_wait_ms) == (30, 30, 70, math.inf)
    assert lateness(OUTAGE, (), SEEN, WINDOW.end_ns).late_ms == 3000


def test_failures_until_the_end_are_no_recovery():
    rows = joined(every(100, 0, 3000, 10), failing(range(3000, 10_000, 100)))
    assert outage_in(rows, WINDOW, 3000 * MS).ongoing
    assert outages_ms(rows, ["a"], SEEN, has_faults=True)["a"] == math.inf


def test_the_latency_afterwards_leaves_out_failures_which_count_as_downtime():
    rows = joined(every(100, 0, 10_000, 10), failing(range(3050, 10_000, 500)))
    found = outage_in(rows, WINDOW, 3000 * MS, open_loop=True)
    assert (found.before_ms, found.after_ms, found.failed) == (10, 10, 14)
    assert lateness(rows, (), SEEN, WINDOW.end_ns).late_ms == 14 * 50


def test_a_load_is_not_sustained_by_dropping_a_part_of_it():
    found = backlog(joined(every(10, 0, 10_000, 10), failing(range(0, 10_000, 200))), WINDOW)
    assert found.grows and (found.arrived_ops, found.completed_ops) == pytest.approx((105, 100), rel=0.01)
