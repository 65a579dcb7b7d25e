"""The client impact of a fault: downtime, and latency before and after, for each site."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from consensus_bench.experiments.failover.downtime import MIN_EXTRA_GAP_MS as MIN_EXTRA_GAP_MS
from consensus_bench.experiments.failover.downtime import downtime_ms
from consensus_bench.experiments.metrics.by_kind import OPERATION_KINDS
from consensus_bench.experiments.metrics.latency import rounded
from consensus_bench.report.common.caveats import TOO_SHORT
from consensus_bench.report.common.formatting import display_name
from consensus_bench.report.common.page import MISSING, Table
from consensus_bench.report.frames import Frame, Series, split_by

DOWNTIME: Final = (
    "Downtime is a site's longest gap between responses. It is 0 if that gap is an ordinary one: less than 0.1 s above "
    "the longest gap before the fault, or above the latency after recovery."
)
OTHER_SITES: Final = "  clients at the other sites"
CRASHED_SITE: Final = "  clients at the crashed site"
COLUMNS: Final = ("site", "downtime s", "latency before ms", "latency after ms")


def impact_table(caption: str, trials: Frame, sites: Mapping[str, str]) -> Table:
    """Tabulate one fault under one protocol. ``trials`` has a row per trial and site; ``sites`` has display names."""
    rows, kinds = [], mixed_kinds(trials)
    for site, name in sites.items():
        at_site = trials[trials["site"] == site]
        rows.append([name, _downtime(at_site), _mean(at_site["before_ms"]), after_fault(at_site, "after_ms")])
        rows[-1] += [
            f"{_mean(at_site[f'{kind}_before_ms'])} → {after_fault(at_site, f'{kind}_after_ms')}" for kind in kinds
        ]
    return Table(f"{caption} (downtime: median / worst trial)", [*COLUMNS, *(f"{kind}s ms" for kind in kinds)], rows)


def mixed_kinds(trials: Frame) -> tuple[str, ...]:
    """Return both kinds of operation if ``trials`` measured both, and otherwise none."""
    columns = [f"{kind}_before_ms" for kind in OPERATION_KINDS]
    return OPERATION_KINDS if trials.reindex(columns=columns).notna().any().all() else ()


def overview(caption: str, trials: Frame, sites: Sequence[str], footnote: str = "") -> Table:
    """Summarize one fault's ``trials`` with a column per protocol. ``sites`` are those whose clients survive.

    For a crash, the column ``crashed`` marks the sites that lost their nearest replica.
    """
    kinds = mixed_kinds(trials)
    columns = {protocol: _overview_cells(rows, sites, kinds) for protocol, rows in split_by(trials, "protocol").items()}
    table = [[name, *(cells[name] for cells in columns.values())] for name in next(iter(columns.values()), ())]
    return Table(caption, ["", *map(display_name, columns)], table, footnote=footnote)


def _overview_cells(trials: Frame, sites: Sequence[str], kinds: Sequence[str]) -> dict[str, str]:
    """Return one protocol's cells by the name of their row."""
    all_sites, by_site = trials[trials["site"] == "ALL"], trials[trials["site"].isin(sites)]
    clients = {"  clients at the worst-hit site": by_site}
    if "crashed" in trials:
        clients = {OTHER_SITES: by_site[~by_site["crashed"]], CRASHED_SITE: by_site[by_site["crashed"]]}
    cells = {"Downtime, median / worst trial (s)": ""}
    for name, rows in clients.items():
        cells[name] = _downtime(_worst_per_trial(rows)) if len(rows) else MISSING
    cells["  all sites at once"] = _downtime(all_sites)
    if kinds:
        cells["  writes of all sites"] = _downtime(_of_writes(all_sites))
    cells["Mean latency before the fault (ms)"] = _mean(all_sites["before_ms"])
    for kind in kinds:
        cells[f"  {kind}s before"] = _mean(all_sites[f"{kind}_before_ms"])
    cells["Mean latency after recovery (ms)"] = after_fault(all_sites, "after_ms")
    for kind in kinds:
        cells[f"  {kind}s after"] = after_fault(all_sites, f"{kind}_after_ms")
    return cells


def _of_writes(trials: Frame) -> Frame:
    return trials.assign(
        **{name: trials[f"write_{name}"] for name in ("unavailable_ms", "usual_ms", "after_ms", "ongoing")}
    )


def _worst_per_trial(trials: Frame) -> Frame:
    return trials.loc[_down_ms(trials).groupby(trials["seed"]).idxmax()]


def downtime(ms: float) -> str:
    """Format a downtime in seconds."""
    if math.isnan(ms):
        return MISSING
    if math.isinf(ms):
        return "does not recover"
    return f"{round(ms / 1000, 2):g}" if ms < 100 else rounded(ms / 1000)


def crash_table(trials: Frame, sites: Mapping[str, str]) -> Table:
    """Tabulate the impact of a comparison's leader crash from the rows of ``crash.csv``."""
    rows = []
    for (protocol, site), at_site in split_by(trials, ["protocol", "site"]).items():
        if site in sites:
            gap = downtime(median_trial(at_site["downtime_ms"]))
            after = _mean(at_site["after_ms"]) if at_site["after_ms"].notna().mean() >= 0.5 else MISSING
            rows.append([protocol, sites[site], gap, _mean(at_site["before_ms"]), after])
    caption = (
        f"Leader crash with closed-loop clients: median gap and mean latency of {trials['seed'].nunique()} trials."
    )
    return Table(caption, ["protocol", "site", "longest gap s", *COLUMNS[2:]], rows, texts=2, grouped=True)


def after_fault(trials: Frame, column: str, write: Callable[[float], str] = rounded) -> str:
    """Format the mean of the column ``after_ms`` or ``after_ops``: latency or throughput after recovery.

    If most trials have no such value, return the reason instead, because the remaining trials would be a biased sample.
    """
    if trials[column].isna().mean() > 0.5:
        return TOO_SHORT if trials["after_ops"].isna().any() else "no response"
    return write(trials[column].mean())


def median_trial(values: Series) -> float:
    """Return the nearest-rank median, as in a failover run's ``summary.csv``: the lower of two middle values."""
    return float(values.quantile(0.5, interpolation="lower"))


def _mean(values: Series) -> str:
    return rounded(values.mean()) if values.notna().any() else "no response"


def _down_ms(trials: Frame) -> Series:
    import pandas as pd

    times = map(downtime_ms, trials["unavailable_ms"], trials["usual_ms"], trials["after_ms"])
    return pd.Series(list(times), index=trials.index, dtype=float)


def _downtime(trials: Frame) -> str:
    """Format the median (nearest rank) and maximum downtime. "≥" marks a lower bound: an outage outlasted its run."""
    down_ms = _down_ms(trials)
    ongoing = (trials["ongoing"].eq(True) | trials["after_ops"].eq(0)) & (down_ms > 0)
    cells = [
        ("≥ " if ongoing[down_ms <= ms].any() else "") + rounded(ms / 1000)
        for ms in (median_trial(down_ms), down_ms.max())
    ]
    return " / ".join(dict.fromkeys(cells))
