"""Finds the levels of the conflict sweep and the load sweep at which a lead in latency ends."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final, NamedTuple

from consensus_bench.report.compare.significance import MIN_SAMPLES
from consensus_bench.report.compare.summary import by_site_weights, overall
from consensus_bench.report.frames import Frame, Series
from consensus_bench.report.load import Run

_TAIL_MARGIN: Final = 1.1
"""A p99 is the worst if it exceeds all others by this factor. A sweep usually has one seed."""
_MEAN_MARGIN: Final = 0.05
"""In a sweep, a lead is gone if it is below this fraction and below half of its size in the main runs."""


class LeadLimits(NamedTuple):
    """The conflict rates in percent, and the loads in ops/s, at which the leaders lose their lead in mean latency or
    have the worst p99. Each is the level nearest to the scenario's, or None if there is none."""

    mean_conflict: float | None
    mean_ops: float | None
    tail_conflict: float | None
    tail_ops: float | None


def lead_limits(run: Run, leaders: Sequence[str]) -> LeadLimits:
    """Compare the ``leaders`` in mean latency with the other protocols at each level of the sweeps."""
    means = overall(run)["sites_mean_ms"].dropna()
    margin = min(_MEAN_MARGIN, (1 - means[[*leaders]].max() / means.drop([*leaders]).min()) / 2)
    conflicts = by_site_weights(run.conflict)
    conflicts = conflicts[conflicts["metric"] == "execute"] if len(conflicts) else conflicts
    own_ops = overall(run)["throughput_ops"][[*leaders]].mean()
    mean_conflict, tail_conflict = _limits(
        conflicts, "conflict_percent", run.recorded.workload.conflict, leaders, margin
    )
    mean_ops, tail_ops = _limits(by_site_weights(run.load), "offered_ops", own_ops, leaders, margin)
    return LeadLimits(mean_conflict, mean_ops, tail_conflict, tail_ops)


def _limits(
    sweep: Frame, level: str, own: float, leaders: Sequence[str], margin: float
) -> tuple[float | None, float | None]:
    if not len(sweep):
        return None, None
    ours, theirs = _at_common_levels(sweep, level, "mean_ms", leaders)
    is_gone = (ours.min(axis="columns") > (1 - margin) * theirs.min(axis="columns")).astype(bool)
    sampled = sweep[sweep["count"] >= MIN_SAMPLES["p99_ms"]]
    ours, theirs = _at_common_levels(sampled, level, "p99_ms", leaders)
    is_worst = (ours.min(axis="columns") > _TAIL_MARGIN * theirs.max(axis="columns", skipna=False)).astype(bool)
    return _nearest(is_gone, own), _nearest(is_worst, own)


def _at_common_levels(sweep: Frame, level: str, name: str, leaders: Sequence[str]) -> tuple[Frame, Frame]:
    """Return the latency ``name`` of the leaders and of the others, with a row per level that a leader ran.

    Each protocol has its own loads, so latency is interpolated between the levels that it sustained. It is NaN beyond.
    """
    import numpy as np
    import pandas as pd

    levels = np.unique(sweep.loc[sweep["protocol"].isin(leaders), level])
    table = pd.DataFrame(index=levels)
    for protocol, rows in sweep.groupby("protocol"):
        measured = rows.groupby(level)[name].mean()
        known = measured[np.isfinite(measured)]
        between = np.interp(levels, known.index, known, math.nan, math.nan) if len(known) else math.nan
        table[protocol] = measured.reindex(levels).fillna(pd.Series(between, index=levels))
    is_leader = table.columns.isin(leaders)
    return table.loc[:, is_leader], table.loc[:, ~is_leader]


def _nearest(is_limit: Series, own: float) -> float | None:
    return min(map(float, is_limit.index[is_limit.to_numpy()]), key=lambda level: abs(level - own), default=None)
