"""The weights of seeds and sites, and when a weighted latency is unbounded."""

import math
from collections.abc import Callable

import numpy as np
import pytest
from operation_tables import every, from_rows, joined, operations

from consensus_bench.measure.metrics.latency import NS_PER_MS
from consensus_bench.measure.metrics.weighted import sample_weights, weighted_in_run, weighted_over_runs
from consensus_bench.measure.operations import Window
from consensus_bench.simulation.operations import NEVER


def weighted(window_ms: int, *sites: Callable[[int], float]) -> dict[str, float]:
    """Each site issues an operation every 2 ms, and maps its time to its latency in ms."""
    rows = []
    for site, latency_ms in enumerate(sites):
        for due_ms in range(0, 1000 + window_ms, 2):
            ms = latency_ms(due_ms)
            end = NEVER if math.isinf(ms) else round((due_ms + ms) * NS_PER_MS)
            cells = {"site": site, "client": len(rows), "due_ns": due_ms * NS_PER_MS}
            cells |= dict.fromkeys(("committed_ns", "executed_ns", "answered_ns"), end)
            rows.append(cells)
    window = Window(1000 * NS_PER_MS, (1000 + window_ms) * NS_PER_MS)
    return weighted_in_run(from_rows(rows), window, "execute", [1.0] * len(sites))


def test_a_site_that_is_slower_than_a_short_run_is_not_stuck() -> None:
    found = weighted(375, lambda _: 100, lambda _: 100, lambda _: 100, lambda _: 400)
    assert (found["sites_mean_ms"], found["sites_p99_ms"]) == pytest.approx((175, 400))


def test_a_site_without_responses_makes_the_mean_unbounded() -> None:
    found = weighted(4000, lambda _: 100, lambda _: 100, lambda _: math.inf)
    assert (found["sites_mean_ms"], found["sites_p50_ms"]) == (math.inf, 100)


@pytest.mark.slow
def test_a_backlog_that_grows_only_over_all_sites_makes_the_mean_unbounded() -> None:
    assert weighted(375, *[lambda due_ms: 0.12 * due_ms] * 60)["sites_mean_ms"] == math.inf


TEN_SECONDS = Window(0, 10**10)


def over_runs(*tables, shares=(1,)):
    return weighted_over_runs([(table, TEN_SECONDS) for table in tables], shares)


def test_a_fast_seed_counts_no_more_than_a_slow_one():
    found = over_runs(*(every(ms, 0, 9000) for ms in (10, 100, 190)))
    assert [found[f"sites_{name}_ms"] for name in ("mean", "p50", "p90")] == pytest.approx([100, 100, 190])


@pytest.mark.parametrize(("count", "share", "mean_ms"), [(3, 1 / 2, 30), (90, 1 / 4, 20)], ids=["by chance", "down"])
def test_a_site_without_samples_in_one_of_two_runs(count, share, mean_ms):
    near, far = every(100, 0, 9000, 10), every(100, 0, 100 * count, 50, site=1)
    assert over_runs(near, joined(near, far), shares=(1, 1)).get("sites_mean_ms") == pytest.approx(mean_ms)

    runs, sites = np.repeat([[0, 1, 1], [0, 0, 1]], [90, 90, count], axis=1)
    assert np.average(sites, weights=sample_weights(runs, sites, (1, 1))) == pytest.approx(share)


def test_many_healthy_seeds_do_not_hide_an_unbounded_one():
    stuck = joined(every(100, 0, 5000), operations([5000], [None]))
    found = over_runs(stuck, *[every(100, 0, 9000)] * 20)
    assert (found["sites_mean_ms"], found["sites_p50_ms"]) == (math.inf, 100)


def test_a_seed_whose_only_operation_is_in_flight_at_the_end_is_bounded():
    assert over_runs(every(100, 0, 9000), operations([9950], [10_050]))["sites_mean_ms"] == pytest.approx(100)
