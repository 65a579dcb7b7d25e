"""Names the replicas that fall behind their quorum."""

import math

from consensus_bench.contract.text import joined
from consensus_bench.report.common.places import Places
from consensus_bench.report.comparison_folder import ComparisonFolder
from consensus_bench.report.formatting import display_name, under_each
from consensus_bench.report.frames import Frame, records
from consensus_bench.report.notes import as_notes
from consensus_bench.report.topics.maxima import configured, maxima
from consensus_bench.report.topics.throughput import three_digits


def falling_behind(run: ComparisonFolder) -> list[str]:
    """Return one line on the replicas that fall behind in a comparison, or else at its maximum throughput."""
    flagged = _flagged(run.resources)
    if line := _line(run, flagged):
        varies = run.resources.groupby(["protocol", "site"])["falls_behind"].nunique().gt(1).any()
        ending = "depending on the seed" if varies else "so only a quorum is up to date"
        return [f"{line}, {ending}.{_risk(run, flagged)}"]
    return [*as_notes(_behind_at_maximum(run), metric="throughput")]


def _behind_at_maximum(run: ComparisonFolder) -> list[str]:
    flagged = _flagged(run.lag)
    if flagged and len(run.throughput) and "keep_up_ops" in run.capacity:
        return _with_safe_loads(run, flagged)
    if not flagged:
        return []
    return [f"At the maximum throughput, {_line(run, flagged)}, but a quorum keeps up.{_risk(run, flagged)}"]


def _with_safe_loads(run: ComparisonFolder, flagged: list[tuple[str, str]]) -> list[str]:
    """Add the load at which all keep up. A search has none if only replicas that a fault has stopped are behind."""
    found = maxima(configured(run.capacity), run.protocols)
    loads = {name: each.keep_up_ops for name, each in found.items() if not math.isnan(each.keep_up_ops)}
    if not loads:
        return []
    flagged = [(protocol, site) for protocol, site in flagged if protocol in loads]
    rates = {name: f"{three_digits(ops)} ops/s" if ops else "no load" for name, ops in loads.items()}
    safe = f"All replicas keep up at {under_each(rates, run.protocols)}."
    return [f"At the maximum throughput, {_line(run, flagged)}.{_risk(run, flagged)} {safe}"]


def _risk(run: ComparisonFolder, flagged: list[tuple[str, str]]) -> str:
    """Return a further sentence if the flagged replicas cannot vote until they have caught up, as Raft's cannot."""
    lagging = dict.fromkeys(protocol for protocol, _ in flagged)
    rafts = [name for name in lagging if "max_inflight" in run.recorded.options_of(name)]
    if not rafts:
        return ""
    pause = f"{joined(map(display_name, rafts))} {'pause' if len(rafts) > 1 else 'pauses'}"
    return f" If a crash then makes the quorum need a lagging replica, {pause} until it has caught up."


def _flagged(table: Frame) -> list[tuple[str, str]]:
    """Return the protocol and site of each replica that falls behind."""
    return [(row["protocol"], row["site"]) for row in records(table) if row.get("falls_behind") == 1]


def _line(run: ComparisonFolder, flagged: list[tuple[str, str]]) -> str:
    """Name the sites, grouped by the protocols under which they fall behind."""
    groups: dict[tuple[str, ...], list[str]] = {}
    for site in run.recorded.sites:
        if protocols := tuple(protocol for protocol in run.protocols if (protocol, site) in flagged):
            groups.setdefault(protocols, []).append(site)
    city = Places(run.recorded).city
    return "; ".join(
        f"{joined(map(city, dict.fromkeys(sites)))} {'fall' if len(sites) > 1 else 'falls'} behind under "
        f"{joined(map(display_name, protocols))}"
        for protocols, sites in groups.items()
    )
