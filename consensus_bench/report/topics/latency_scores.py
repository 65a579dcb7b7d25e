"""The columns of ``scores`` on latency and availability. They are the same for every workload and command."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Final, TypeAlias

from consensus_bench.measure.metrics.by_kind import prefixed
from consensus_bench.report.topics.latency import MIN_SAMPLES
from consensus_bench.report.topics.latency_runs import LatencyRuns

Scores: TypeAlias = dict[str, dict[str, float]]
"""By column and protocol."""

STATISTICS: Final = ("p50_ms", "mean_ms", "p90_ms", "p99_ms")
_LATENCIES: Final = {
    "commit": ("commit", ""),
    "execute": ("execute", ""),
    "read": ("execute", "read"),
    "write": ("execute", "write"),
}
"""By the prefix of their columns, the metric and the kind of operation."""
LATENCY_SCORES: Final = {
    f"{prefix}_{statistic}": (metric, prefixed(kind, statistic))
    for prefix, (metric, kind) in _LATENCIES.items()
    for statistic in STATISTICS
}
"""Each column, with the metric and the column of ``summary.csv`` that it has."""


def latency_scores(runs: LatencyRuns) -> Scores:
    """A value is NaN if there are too few operations for it, or none of its kind."""
    scores = dict(_latencies(runs))
    scores["staleness_p99_ms"] = {name: runs.value(name, "staleness_p99_ms") for name in runs.protocols}
    scores["in_time_share"] = {name: runs.value(name, "in_time_share") for name in runs.protocols}
    return scores


def if_supported(statistic: str, value: float, count: float) -> float:
    """Return ``value`` if ``count`` operations are enough for the ``statistic``, and otherwise NaN."""
    return value if statistic not in MIN_SAMPLES or count >= MIN_SAMPLES[statistic] else math.nan


def _latencies(runs: LatencyRuns) -> Iterator[tuple[str, dict[str, float]]]:
    for prefix, (metric, kind) in _LATENCIES.items():
        counts = {name: runs.total(name, prefixed(kind, "count")) for name in runs.protocols}
        for statistic in STATISTICS:
            values = {name: runs.value(name, prefixed(kind, statistic), metric=metric) for name in runs.protocols}
            yield (
                f"{prefix}_{statistic}",
                {name: if_supported(statistic, values[name], counts[name]) for name in values},
            )
