"""Turns the rows of throughput searches into the samples by which protocols are ranked."""

from __future__ import annotations

import math
from collections.abc import Collection, Sequence

from consensus_bench.report.common.caveats import NOT_SATURATED
from consensus_bench.report.common.page import MISSING
from consensus_bench.report.frames import Frame, indexed_rows
from consensus_bench.report.winners.decision import Reason
from consensus_bench.report.winners.throughput import Capacity


def searched_rate(ops: float) -> str:
    """Format a rate to three digits, which is the resolution of a search."""
    return MISSING if math.isnan(ops) else f"{float(f'{ops:.3g}'):,.9g}/s"


def capacities(searches: Frame, protocols: Sequence[str], rough: Collection[str] = ()) -> dict[str, Capacity]:
    """Return each protocol's highest throughput among its variants. Without a stored range, the seeds give one."""
    rows = searches.reindex(columns=["protocol", "max_throughput_ops", "low_ops", "high_ops", "bottleneck"])
    ops = rows["max_throughput_ops"]
    rows = rows.assign(
        variant=searches.get("variant", ""),
        low_ops=rows["low_ops"].fillna(ops),
        high_ops=rows["high_ops"].fillna(ops).mask(rows["bottleneck"].eq(NOT_SATURATED), math.inf),
    )
    by_variant = rows.groupby(["protocol", "variant"]).agg(
        ops=("max_throughput_ops", "mean"), low=("low_ops", "min"), high=("high_ops", "max"), seeds=("low_ops", "size")
    )
    best = indexed_rows(by_variant.groupby("protocol").max().dropna())
    return {
        name: Capacity(**best[name], is_rough=name in rough, successors=_successors(searches, name))
        for name in protocols
        if name in best
    }


def _successors(searches: Frame, protocol: str) -> frozenset[str]:
    if "successor" not in searches:
        return frozenset()
    return frozenset(filter(None, searches.loc[searches["protocol"] == protocol, "successor"].dropna()))


def unlike(protocols: Collection[str], stale: Collection[str], libraries: Collection[str] = ()) -> dict[str, Reason]:
    """Return the protocols that have stale reads or are libraries, unless that holds for all."""
    groups: dict[Reason, Collection[str]] = {"library": libraries, "stale reads": stale}
    partial = {reason: names for reason, names in groups.items() if not {*protocols} <= {*names}}
    return {name: reason for reason, names in partial.items() for name in protocols if name in names}
