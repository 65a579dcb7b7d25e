"""Writes the tables of the closed-loop crash trials of ``compare``: each site's outage, and throughput over time."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from consensus_bench.experiments.comparison.crash_measures import ObservedCrash, timed_operations
from consensus_bench.experiments.comparison.leader_crash import BEFORE_S, metric_of
from consensus_bench.experiments.config.resolve import Setup
from consensus_bench.experiments.config.run_list import Run
from consensus_bench.experiments.failover.trial import FaultImpact, cost
from consensus_bench.experiments.metrics.latency import NS_PER_S, column
from consensus_bench.experiments.runs.checkpoints import Checkpoints
from consensus_bench.experiments.runs.measure import Result, window_of
from consensus_bench.experiments.runs.tables import ALL, Row, write_csv
from consensus_bench.folder.comparison import RECOVERIES

if TYPE_CHECKING:
    from consensus_bench.experiments.metrics.latency import Table

CRASH: Final = ("protocol", "seed", "site", "downtime_ms", "before_ms", "after_ms", "duration_s")
CRASH_TIMELINE: Final = ("protocol", "time_s", "throughput_ops")
CRASH_FILES: Final = ("crash.csv", "crash_timeline.csv")
BIN_S: Final = 0.25
_CRASHED_SITE: Final = RECOVERIES[1]


def write_crashes(setup: Setup, runs: Sequence[Run], results: Mapping[str, Result], parts: Checkpoints[Result]) -> None:
    """Write the tables of the finished trials, except those that violated a property.

    Downtime is infinite if the outage outlasted the trial or the protocol raised an exception.
    """
    rows: list[Row] = []
    timelines: dict[str, list[list[int]]] = {}
    for run in runs:
        result = results.get(run.key)
        if result is None or result.violated or metric_of(run) != _CRASHED_SITE:
            continue
        if result.numbers is None:  # the protocol raised an exception, perhaps because it cannot handle a crash
            rows += [(run.protocol, run.seed, site, math.inf, None, None, None) for site in (*setup.client_sites, ALL)]
            continue

        table = timed_operations(setup, parts.table(run.key))
        observed = ObservedCrash.of(run, result.numbers)
        impact = cost(observed, table, setup.client_sites)
        if impact is None:
            continue

        rows += _crash_rows(run, impact)
        counts = _responses_per_bin(table, impact.fault_ns, window_of(observed.settings).end_ns)
        timelines.setdefault(run.protocol, []).append(counts)

    write_csv(parts.folder / "crash.csv", CRASH, rows)
    write_csv(parts.folder / "crash_timeline.csv", CRASH_TIMELINE, _timeline_rows(timelines))


def _crash_rows(run: Run, impact: FaultImpact) -> Iterator[Row]:
    for site, outage in impact.outages.items():
        downtime_ms = outage.unavailable_ms
        if outage.ongoing and downtime_ms is not None:
            downtime_ms = math.inf
        yield run.protocol, run.seed, site, downtime_ms, outage.before_ms, outage.after_ms, impact.duration_s


def _responses_per_bin(table: Table, crash_ns: int, end_ns: int) -> list[int]:
    """Count the responses in bins of ``BIN_S``, from ``BEFORE_S`` before the crash."""
    import numpy as np

    edges_s = np.arange(-BEFORE_S, (end_ns - crash_ns) / NS_PER_S, BIN_S)
    since_crash_s = (column(table, "answered_ns") - crash_ns) / NS_PER_S
    counts, _ = np.histogram(since_crash_s, edges_s)
    return list(counts.tolist())


def _timeline_rows(timelines: Mapping[str, list[list[int]]]) -> Iterator[Row]:
    """Yield each protocol's mean throughput in each bin, up to the end of its shortest trial."""
    for protocol, trials in timelines.items():
        for number, counts in enumerate(zip(*trials, strict=False)):
            time_s = number * BIN_S - BEFORE_S
            throughput_ops = sum(counts) / len(counts) / BIN_S
            yield protocol, time_s, throughput_ops
