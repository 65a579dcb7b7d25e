"""Latency weighted by site is unbounded exactly if that of all operations is."""

from __future__ import annotations

import math
from collections.abc import Callable

import numpy as np
import pytest

from consensus_bench.experiments.metrics.latency import NS_PER_MS, Window
from consensus_bench.experiments.metrics.weighted import weighted_in_run
from consensus_bench.simulation.operations import COLUMNS, NEVER


def weighted(window_ms: int, *sites: Callable[[int], float]) -> dict[str, float]:
    """Each site issues an operation every 2 ms, and maps its time to its latency in ms."""
    rows = []
    for site, latency_ms in enumerate(sites):
        for due_ms in range(0, 1000 + window_ms, 2):
            ms = latency_ms(due_ms)
            end = NEVER if math.isinf(ms) else round((due_ms + ms) * NS_PER_MS)
            cells = {"site": site, "client": len(rows), "due_ns": due_ms * NS_PER_MS, "given_up_ns": NEVER}
            cells |= dict.fromkeys(("committed_ns", "executed_ns", "answered_ns"), end)
            rows.append([cells.get(name, 0) for name in COLUMNS])
    window = Window(1000 * NS_PER_MS, (1000 + window_ms) * NS_PER_MS)
    return weighted_in_run(np.array(rows), window, "execute", [1.0] * len(sites))


def test_a_site_that_is_slower_than_a_short_run_is_not_stuck() -> None:
    found = weighted(375, lambda _: 100, lambda _: 100, lambda _: 100, lambda _: 400)
    assert (found["sites_mean_ms"], found["sites_p99_ms"]) == pytest.approx((175, 400))


def test_a_site_without_responses_makes_the_mean_unbounded() -> None:
    found = weighted(4000, lambda _: 100, lambda _: 100, lambda _: math.inf)
    assert (found["sites_mean_ms"], found["sites_p50_ms"]) == (math.inf, 100)


@pytest.mark.slow
def test_a_backlog_that_grows_only_over_all_sites_makes_the_mean_unbounded() -> None:
    assert weighted(375, *[lambda due_ms: 0.12 * due_ms] * 60)["sites_mean_ms"] == math.inf
