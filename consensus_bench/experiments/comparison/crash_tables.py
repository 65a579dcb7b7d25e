"""Makes the tables of the crash trials in which clients retry: each site's outage, and throughput over time."""

import math
from collections.abc import Iterator, Mapping
from typing import Final

from consensus_bench.experiments.comparison.crash_trials import timed_operations
from consensus_bench.experiments.comparison.leader_crash import BEFORE_S
from consensus_bench.folder.comparison import RECOVERIES
from consensus_bench.folder.latency_tables import ALL, Row
from consensus_bench.folder.tables import Csv, Tables
from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.measure.operations import Operations
from consensus_bench.measure.outcome import FaultImpact, Finished
from consensus_bench.measure.run import Run
from consensus_bench.scenario.resolve import Setup

CRASH: Final = ("protocol", "seed", "site", "downtime_ms", "before_ms", "after_ms", "duration_s")
CRASH_TIMELINE: Final = ("protocol", "time_s", "throughput_ops")
CRASH_FILES: Final = ("crash.csv", "crash_timeline.csv")
BIN_S: Final = 0.25
_CRASHED_SITE: Final = RECOVERIES[1]


def crash_tables(setup: Setup, finished: Finished) -> Tables:
    """Return the tables of the finished trials, except those that violated a property.

    Downtime is infinite if the outage outlasted the trial or the protocol raised an exception.
    """
    rows: list[Row] = []
    timelines: dict[str, list[list[int]]] = {}
    for run, result in finished:
        if run.row != _CRASHED_SITE:
            continue
        if result.error:  # perhaps the protocol cannot handle a crash
            rows += [(run.protocol, run.seed, site, math.inf, None, None, None) for site in (*setup.client_sites, ALL)]
        if (impact := result.impact) is None:
            continue

        rows += _crash_rows(run, impact)
        end_ns = round((impact.duration_s or run.settings.duration_s) * NS_PER_S)
        counts = _responses_per_bin(timed_operations(run, result.operations), impact.fault_ns, end_ns)
        timelines.setdefault(run.protocol, []).append(counts)

    return {"crash.csv": Csv(CRASH, rows), "crash_timeline.csv": Csv(CRASH_TIMELINE, _timeline_rows(timelines))}


def _crash_rows(run: Run, impact: FaultImpact) -> Iterator[Row]:
    for site, outage in impact.outages.items():
        cells = (outage.downtime_ms, outage.before_ms, outage.after_ms)
        if run.only_writes and outage.write_downtime_ms is not None:
            cells = (outage.write_downtime_ms, outage.write_before_ms, outage.write_after_ms)
        yield run.protocol, run.seed, site, *cells, impact.duration_s


def _responses_per_bin(operations: Operations, crash_ns: int, end_ns: int) -> list[int]:
    """Count the responses in bins of ``BIN_S``, from ``BEFORE_S`` before the crash."""
    import numpy as np

    edges_s = np.arange(-BEFORE_S, (end_ns - crash_ns) / NS_PER_S, BIN_S)
    since_crash_s = (operations.answered_ns - crash_ns) / NS_PER_S
    counts, _ = np.histogram(since_crash_s, edges_s)
    return list(counts.tolist())


def _timeline_rows(timelines: Mapping[str, list[list[int]]]) -> Iterator[Row]:
    """Yield each protocol's mean throughput in each bin, up to the end of its shortest trial."""
    for protocol, trials in timelines.items():
        for number, counts in enumerate(zip(*trials, strict=False)):
            time_s = number * BIN_S - BEFORE_S
            throughput_ops = sum(counts) / len(counts) / BIN_S
            yield protocol, time_s, throughput_ops
