"""Looks up the unit and the statistic of a study's columns in the metrics' declarations."""

from __future__ import annotations

from typing import Final

from consensus_bench.folder.failover import MEASUREMENTS as FAILOVER
from consensus_bench.folder.study import FAULT_LATENCIES, MEASUREMENTS
from consensus_bench.measure.metrics.definition import RATE, TIME

_DECLARED: Final = {
    "throughput_ops": RATE,
    "downtime_ms": TIME,
    "longest_wait_ms": TIME,
    **dict.fromkeys(FAULT_LATENCIES, TIME),
    **MEASUREMENTS.metrics,
}


def unit_of(column: str) -> str:
    """Return the unit, or "" for a count, a share or a column that is no metric."""
    declared = _DECLARED.get(column.removeprefix("contended_").removeprefix("private_"))
    return declared.unit if declared else ""


def uses_medians(column: str, outages: bool) -> bool:
    """Whether the median combines the runs, as it does in trials of ``outages``.

    Counts, such as failed operations, always use the mean, because a median would hide rare failures. So do
    the latencies around a fault, as in ``failover``.
    """
    return outages and column.endswith(("_ms", "_ops", "_share")) and column not in FAULT_LATENCIES


def is_trial_time(column: str) -> bool:
    """Whether ``column`` is a time of a failover trial. Its median is nearest-rank, as in ``failover``."""
    return column in FAILOVER.metrics and unit_of(column) == "ms"
