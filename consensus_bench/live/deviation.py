"""Compares the median latencies and failover times of a simulated run with those of a live run."""

import math
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from consensus_bench.folder.latency_tables import ALL, Row, read_csv
from consensus_bench.measure.metrics.intervals import median_interval

_KEY: Final = ("protocol", "fault", "site", "metric")
COLUMNS: Final = (
    *_KEY, "simulated_ms", "measured_ms", "deviation_ms", "deviation",
    "simulated_low_ms", "simulated_high_ms", "measured_low_ms", "measured_high_ms",
)  # fmt: skip
_FAILOVER_METRICS: Final = ("detect", "elect", "unavailable")

type _Key = tuple[str, ...]


def deviations(simulated: Path, measured: Path) -> Iterator[Row]:
    """Yield a row of ``COLUMNS`` for each per-site median response time and each median failover time."""
    predictions = _medians(simulated)
    intervals = (_intervals(simulated), _intervals(measured))
    for key, actual in _medians(measured).items():
        predicted = predictions.get(key)
        bounds = [bound for by_key in intervals for bound in by_key.get(key, (None, None))]
        if predicted is not None and actual and math.isfinite(predicted + actual):
            yield (*key, predicted, actual, predicted - actual, predicted / actual - 1, *bounds)
        elif (predicted, actual) != (None, None):
            yield (*key, predicted, actual, None, None, *bounds)


def _medians(folder: Path) -> dict[_Key, float | None]:
    medians = {}
    for row in read_csv(folder / "summary.csv"):
        # Skip the latency over all sites: its distribution has one mode per site, so its median is unstable.
        is_site_latency = row["metric"] == "execute" and row["site"] != ALL
        if row["seed"] == ALL and (is_site_latency or row["metric"] in _FAILOVER_METRICS):
            median = row.get("median_ms") or row.get("p50_ms")
            medians[tuple(row.get(name, "") for name in _KEY)] = float(median) if median else None
    return medians


def _intervals(folder: Path) -> dict[_Key, tuple[float, float]]:
    """Return the finite confidence intervals of the medians over failover trials."""
    path = folder / "failover.csv"
    times = defaultdict(list)
    if path.exists():
        for row in read_csv(path):
            for metric in _FAILOVER_METRICS:
                times[row["protocol"], row["fault"], row["site"], metric].append(float(row[f"{metric}_ms"] or "inf"))
    intervals = {key: median_interval(values) for key, values in times.items()}
    return {key: (low, high) for key, (_, low, high) in intervals.items() if math.isfinite(high)}
