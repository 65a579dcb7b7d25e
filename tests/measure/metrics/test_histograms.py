"""Samples that are restored from histograms have the statistics of the original ones."""

import math

import numpy as np
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import astuple
from pytest import approx

from consensus_bench.measure.metrics.histograms import WIDTH, Histogram, LatencyHistograms
from consensus_bench.measure.metrics.latency import NS_PER_MS, NS_PER_S, LatencySamples, pooled, summarise
from consensus_bench.measure.metrics.weighted import weighted_statistics


def samples(completed_ms, censored_ms=(), late_ms=()):
    def ns(*times_ms):
        return np.rint(np.array(times_ms) * NS_PER_MS).astype(np.int64)

    elapsed_ns = ns(*completed_ms, *censored_ms)
    completed = np.arange(len(elapsed_ns)) < len(completed_ms)
    return LatencySamples(elapsed_ns, completed, ns(*completed_ms, *late_ms), 100 * NS_PER_S, False, True, None)


def restored(sample):
    return LatencyHistograms.of(sample).samples()


def over_seeds(runs, shares):
    return weighted_statistics(runs, shares, summarise(pooled([site for run in runs for site in run])))


@settings(max_examples=30, derandomize=True)
@given(st.lists(st.integers(0, 10**12) | st.integers(10**8, 102 * 10**6) | st.just(0), max_size=30))
def test_each_time_is_kept_within_a_bucket(times_ns):
    restored_ns = np.repeat(*Histogram.of(np.array(times_ns, np.int64)).buckets())
    assert restored_ns.tolist() == approx(sorted(times_ns), rel=WIDTH, abs=1)
    assert restored_ns.sum() == approx(sum(times_ns), abs=len(times_ns))


def test_the_size_does_not_grow_with_the_operations():
    assert len(Histogram.of(np.arange(100_000, 200_000) * 1000).counts) == approx(math.log(2) / WIDTH, abs=3)


def test_one_seed_with_an_outage_does_not_set_the_p99():
    """Its slow operations are 2 % of its own, but 0.67 % of all. The mean of the seeds' p99 would be 400 ms."""
    runs = [[restored(samples([100] * 980 + [1000] * 20))], *[[restored(samples([100] * 50))]] * 2]
    found = over_seeds(runs, [1])
    assert (found["sites_p99_ms"], found["sites_p999_ms"]) == approx((100, 1000), rel=1e-4)
    assert found["sites_mean_ms"] == approx(106)


def test_a_site_counts_by_its_share():
    run = [restored(samples([10] * 1000)), restored(samples([200] * 20))]
    found = over_seeds([run, run], [1, 3])
    assert (found["sites_p50_ms"], found["sites_mean_ms"]) == approx((200, 152.5))


def test_stuck_operations_make_the_tail_unbounded():
    found = summarise(pooled([restored(samples([100] * 95, [60_000] * 5)), restored(samples([100] * 100))]))
    assert (found.count, found.p95_ms, found.p99_ms, found.stuck_share) == approx((195, 100, math.inf, 0.025))


def test_an_operation_in_flight_at_the_end_counts_with_its_final_latency():
    sample = samples([10, 10, 10, 500], censored_ms=[499.5, 5], late_ms=[10, 700])
    assert astuple(summarise(restored(sample))) == approx((6, 1240 / 6, 10, 700, 700, 700, 700, 700, 0), rel=1e-4)
