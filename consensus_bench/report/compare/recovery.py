"""The scorecard's rows on a leader crash, with their notes and ties."""

from __future__ import annotations

import math
from typing import Final

from consensus_bench.experiments.comparison.leader_crash import RECOVERIES
from consensus_bench.experiments.metrics.intervals import median_interval
from consensus_bench.report.common.formatting import display_name, joined
from consensus_bench.report.common.impact import CRASHED_SITE, OTHER_SITES, downtime
from consensus_bench.report.compare.best import lowest
from consensus_bench.report.compare.capacity import has_estimates
from consensus_bench.report.compare.stale_reads import is_comparable
from consensus_bench.report.frames import Series
from consensus_bench.report.load import Run

HEADING: Final = "Recovery after a leader crash, median (s)"
_ROWS: Final = dict(zip(RECOVERIES, (OTHER_SITES, CRASHED_SITE, "  writes to a contended key"), strict=True))
_SHORT_NAMES: Final = dict(zip(RECOVERIES, ("other sites", "crashed site", "contended key"), strict=True))
_RESOLUTION_MS: Final = 100
"""The mean time between a site's requests in a probe trial."""


def has_recoveries(run: Run) -> bool:
    """Whether the run measured the three recovery times. Earlier releases measured two others."""
    return bool(run.scorecard.reindex(columns=list(RECOVERIES)).notna().to_numpy().any())


def recovery_rows(run: Run) -> dict[str, list[str]]:
    """Return the rows by name, or none if the run had no crash trials."""
    if not len(run.scorecard) or not (run.recorded.crash or has_estimates(run)):
        return {}
    card = run.by_protocol(run.scorecard)
    if not has_recoveries(run):
        return {
            "Downtime after a leader crash, median (s)": [*map(downtime, card["failover_ms"])],
            "  at the worst-hit client site (s)": [*map(downtime, card["failover_worst_site_ms"])],
        }
    rows = {name: [downtime(ms) if ms else "no outage" for ms in card[column]] for column, name in _ROWS.items()}
    return {HEADING: [""] * len(card), **rows}


def recovery_winners(run: Run) -> dict[str, str | None]:
    """Return the protocol that recovers first by the name of the row, or None for a tie."""
    if not has_recoveries(run):
        return {}
    first = {column: lowest(run.by_protocol(run.scorecard)[column]) for column in _ROWS}
    if not is_comparable(run):
        first[RECOVERIES[1]] = None  # the crashed site's clients also read
    return {
        name: None if any(first[column] in group for group in _ties(run, column)) else first[column]
        for column, name in _ROWS.items()
    }


def recovery_notes(run: Run) -> list[str]:
    """Name the settings that the rows follow, and the protocols that tie."""
    crash = run.recorded.crash
    if crash is None or not has_recoveries(run):
        return []
    ranges = {tuple(options["election_timeout_ms"]) for options in run.recorded.options.values()}
    timeouts = joined(f"{low / 1000:g} to {high / 1000:g} s" for low, high in sorted(ranges))
    notes = [
        f"recovery follows the election timeout ({timeouts}), and at the crashed site also the client timeout "
        f"({crash.client_timeout_ms / 1000:g} s) and the route"
    ]
    rows_by_tie: dict[str, list[str]] = {}
    for column, row in _SHORT_NAMES.items():
        for group in _ties(run, column):
            names = "all" if len(group) == len(run.protocols) else joined(map(display_name, group))
            rows_by_tie.setdefault(names, []).append(row)
    ties = ", ".join(f"{names} ({', '.join(rows)})" for names, rows in rows_by_tie.items())
    return [*notes, f"a tie in recovery: {ties}"] if ties else notes


def _ties(run: Run, column: str) -> list[list[str]]:
    """Group the protocols whose times do not differ significantly from those of their group's fastest."""
    samples = run.scorecard_samples
    times = samples[samples["metric"] == column].pivot(index="seed", columns="protocol", values="value").dropna()
    medians = run.by_protocol(run.scorecard)[column].to_dict()
    groups: list[list[str]] = []
    for protocol in sorted(
        (name for name in times.columns if math.isfinite(medians[name])), key=lambda name: medians[name]
    ):
        first = groups[-1][0] if groups else None
        if first and (medians[protocol] - medians[first] < _RESOLUTION_MS or _overlap(times[protocol], times[first])):
            groups[-1].append(protocol)
        else:
            groups.append([protocol])
    return [[name for name in run.protocols if name in group] for group in groups if len(group) > 1]


def _overlap(slower: Series, faster: Series) -> bool:
    """Whether the confidence intervals of two medians overlap or, with too few trials for those, their ranges."""
    low = max(median_interval(slower.tolist()).low, slower.min())
    return bool(low <= min(median_interval(faster.tolist()).high, faster.max()))
