"""The client impact of a fault: downtime, and latency before and after, for each site."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from consensus_bench.experiments.metrics.latency import rounded
from consensus_bench.report.common.caveats import TOO_SHORT
from consensus_bench.report.common.formatting import display_name
from consensus_bench.report.common.page import MISSING, Table
from consensus_bench.report.load import Frame

MIN_EXTRA_GAP_MS: Final = 100
"""A gap between responses is downtime if it exceeds the longest gap before the fault by this much."""
COLUMNS: Final = ("site", "downtime s", "latency before ms", "latency after ms")


def impact_table(caption: str, trials: Frame, sites: Mapping[str, str]) -> Table:
    """Tabulate one fault under one protocol. ``trials`` has a row per trial and site; ``sites`` has display names."""
    rows = []
    for site, name in sites.items():
        at_site = trials[trials["site"] == site]
        rows.append([name, _downtime(at_site), _mean(at_site["before_ms"]), after_fault(at_site, "after_ms")])
    return Table(f"{caption} (downtime: median / worst trial)", list(COLUMNS), rows)


def overview(caption: str, trials: Frame, sites: Sequence[str]) -> Table:
    """Summarize one fault's ``trials`` with a column per protocol. ``sites`` are those whose clients survive."""
    columns = {}
    for protocol, rows in trials.groupby("protocol", sort=False):
        all_sites, by_site = rows[rows["site"] == "ALL"], [rows[rows["site"] == site] for site in sites]
        worst = max(
            by_site, key=lambda at_site: (median_trial(_down_ms(at_site)), _down_ms(at_site).max()), default=all_sites
        )
        cells = (
            _downtime(all_sites),
            _downtime(worst),
            _mean(all_sites["before_ms"]),
            after_fault(all_sites, "after_ms"),
        )
        columns[protocol] = cells
    names = (
        "Downtime, median / worst trial (s)", "  at the worst-hit client site (s)",
        "Mean latency before the fault (ms)", "Mean latency after recovery (ms)",
    )  # fmt: skip
    return Table(
        caption, ["", *map(display_name, columns)], [[*row] for row in zip(names, *columns.values(), strict=True)]
    )


def downtime(ms: float) -> str:
    """Format a downtime in seconds."""
    if math.isnan(ms):
        return MISSING
    if math.isinf(ms):
        return "does not recover"
    return f"{round(ms / 1000, 2):g}" if ms < 100 else rounded(ms / 1000)


def crash_table(trials: Frame, sites: Mapping[str, str]) -> Table:
    """Tabulate the impact of a comparison's leader crash from the rows of ``crash.csv``."""
    rows = [
        [protocol, sites[site], downtime(median_trial(at_site["downtime_ms"])), _mean(at_site["before_ms"])]
        + [_mean(at_site["after_ms"]) if at_site["after_ms"].notna().mean() >= 0.5 else MISSING]
        for (protocol, site), at_site in trials.groupby(["protocol", "site"], sort=False)
        if site in sites
    ]
    caption = f"Leader crash: median downtime and mean latency of {trials['seed'].nunique()} trials."
    return Table(caption, ["protocol", *COLUMNS], rows, texts=2, grouped=True)


def after_fault(trials: Frame, column: str, write: Callable[[float], str] = rounded) -> str:
    """Format the mean of the column ``after_ms`` or ``after_ops``: latency or throughput after recovery.

    If most trials have no such value, return the reason instead, because the remaining trials would be a biased sample.
    """
    if trials[column].isna().mean() > 0.5:
        return TOO_SHORT if trials["after_ops"].isna().any() else "no response"
    return write(trials[column].mean())


def median_trial(values: Frame) -> float:
    """Return the nearest-rank median, as in a failover run's ``summary.csv``: the lower of two middle values."""
    return float(values.quantile(0.5, interpolation="lower"))


def _mean(values: Frame) -> str:
    return rounded(values.mean()) if values.notna().any() else "no response"


def _down_ms(trials: Frame) -> Frame:
    gap_ms = trials["unavailable_ms"]
    return gap_ms.where(gap_ms - trials["usual_ms"] >= MIN_EXTRA_GAP_MS, 0.0)


def _downtime(trials: Frame) -> str:
    """Format the median (nearest rank) and maximum downtime. "≥" marks a lower bound: an outage outlasted its run."""
    down_ms = _down_ms(trials)
    ongoing = (trials["ongoing"].eq(True) | trials["after_ops"].eq(0)) & (down_ms > 0)
    cells = [
        ("≥ " if ongoing[down_ms <= ms].any() else "") + rounded(ms / 1000)
        for ms in (median_trial(down_ms), down_ms.max())
    ]
    return " / ".join(dict.fromkeys(cells))
