"""Chooses the protocol whose value the scorecard marks as the best of a row. A tie has none."""

from __future__ import annotations

import math
from collections.abc import Collection

from consensus_bench.experiments.metrics.intervals import difference
from consensus_bench.report.compare.significance import MAX_AVAILABILITY_GAP, MIN_SAMPLES
from consensus_bench.report.compare.summary import TIE_TOLERANCE, overall
from consensus_bench.report.frames import Frame, Series
from consensus_bench.report.load import Run


def lowest(values: Series, tolerance: float = 0.0, resolution: float = 0.0) -> str | None:
    """Return the protocol with the lowest of ``values``, which are indexed by protocol.

    Its lead must exceed both the fraction ``tolerance`` and the amount ``resolution``.
    """
    ranked = values.dropna().sort_values()
    if len(ranked) < 2 or not math.isfinite(first := ranked.iloc[0]):
        return None
    return str(ranked.index[0]) if ranked.iloc[1] - first > max(tolerance * abs(first), resolution) else None


def highest(values: Series, tolerance: float, at_least: Collection[str] = ()) -> str | None:
    """Like ``lowest``. The values of the protocols ``at_least`` are lower bounds, which no other value beats."""
    ranked = values.dropna().sort_values(ascending=False)
    if len(ranked) < 2 or any(name in at_least for name in ranked.index[1:]):
        return None
    return str(ranked.index[0]) if ranked.iloc[0] > (1 + tolerance) * ranked.iloc[1] else None


def fastest(run: Run, values: Series, metric: str, name: str) -> str | None:
    """Return the protocol with the lowest of ``values``, which are the percentile ``name`` of the latency ``metric``.

    The percentile needs enough samples, the protocol must not be less available than another, and with several seeds
    its lead over each other protocol must be significant.
    """
    table = overall(run, metric)
    best = lowest(values, TIE_TOLERANCE, resolution=0.1)
    if best is None or (table["count"] < MIN_SAMPLES.get(name, 0)).any():
        return None
    if table["in_time_share"][best] < table["in_time_share"].max() - MAX_AVAILABILITY_GAP:
        return None
    by_seed = _by_seed(run, metric, name)
    for other in by_seed.columns.drop(best):
        pairs = by_seed[[best, other]].replace(math.inf, math.nan).dropna()
        if len(pairs) > 1 and difference(pairs[other].tolist(), pairs[best].tolist()).low <= 0:
            return None
    return best


def _by_seed(run: Run, metric: str, name: str) -> Frame:
    """Return the percentile with a row per seed and a column per protocol."""
    rows, column = run.scorecard_samples, "value"
    if len(rows):
        rows = rows[rows["metric"] == f"{metric}_{name}"]
    if not len(rows):
        rows, column = run.summary[(run.summary["metric"] == metric) & (run.summary["site"] == "ALL")], name
    return rows[rows["seed"] != "ALL"].pivot(index="seed", columns="protocol", values=column)
