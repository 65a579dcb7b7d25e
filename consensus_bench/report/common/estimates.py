"""Weighted means and the formatting of confidence intervals."""

from __future__ import annotations

import math
from collections.abc import Iterable
from typing import Final

from consensus_bench.experiments.metrics.intervals import Interval
from consensus_bench.report.frames import Frame, Series
from consensus_bench.report.winners.decision import ESTIMATE_ERROR as ESTIMATE_ERROR
from consensus_bench.report.winners.decision import TIE as TIE

NOT_SIGNIFICANT: Final = "not significantly different"


def plus_minus(found: Interval, digits: int = 1) -> str:
    """Format an interval as "1.48 ± 0.01", or only its estimate if the error is unknown."""
    if not math.isfinite(found.half):
        return f"{found.mean:,.{digits}f}"
    unit = 10.0**-digits
    return f"{found.mean:,.{digits}f} ± {max(1, math.ceil(found.half / unit - 1e-9)) * unit:,.{digits}f}"


def error_bars(values: Iterable[Interval]) -> list[list[float]] | None:
    """Return the lengths of the bars below and above ``values``, for Matplotlib, or None if there are none."""
    ends = [(v.mean - v.low, v.high - v.mean) if math.isfinite(v.half) else (0, 0) for v in values]
    return [list(side) for side in zip(*ends, strict=True)] if any(map(any, ends)) else None


def mean_by_share(rows: Frame, measure: str, share: Series | float, by: list[str], sort: bool = False) -> Series:
    """Return each group's mean of ``measure``, weighted by ``share``, or NaN if a value is missing.

    A row for all sites has no weight, but makes the mean unbounded if it is. One site may have too few samples to tell.
    """
    rows = rows.assign(share=share, weighted=rows[measure] * share)
    if "site" in rows and not (together := rows["site"] == "ALL").all():
        rows.loc[together, "share"] = 0
        rows.loc[together, "weighted"] = rows[measure].where(rows[measure] == math.inf, 0.0)
    groups = rows.groupby(by, sort=sort)
    return (groups["weighted"].sum() / groups["share"].sum()).where(groups["weighted"].count() == groups.size())
