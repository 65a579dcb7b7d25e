"""The terminal output of ``compare``: the summary table and a bar chart, laid out for 100 columns."""

from __future__ import annotations

import math
from pathlib import Path
from typing import TYPE_CHECKING, Final

from consensus_bench.report.common.caveats import FULL_AVAILABILITY, coordinated_omission, infinite_labels
from consensus_bench.report.common.checks import tally
from consensus_bench.report.common.faults import effects
from consensus_bench.report.common.formatting import Places, percent
from consensus_bench.report.common.page import WIDTH, Table, number, print_lines, print_section, print_table
from consensus_bench.report.compare.capacity import has_estimates
from consensus_bench.report.compare.scorecard import summary
from consensus_bench.report.compare.significance import milliseconds, speedup_summaries
from consensus_bench.report.compare.stale_reads import labelled
from consensus_bench.report.compare.summary import (
    by_site_and_protocol,
    kinds_of,
    latency_name,
    lower_bounds,
    overall,
    sites_of,
)
from consensus_bench.report.compare.warmup import warm_up
from consensus_bench.report.frames import indexed_rows
from consensus_bench.report.live import live_sections
from consensus_bench.report.load import Run, load

if TYPE_CHECKING:
    from rich.console import Console

BAR: Final = 44
MIN_BAR: Final = 20
EIGHTHS: Final = " ▏▎▍▌▋▊▉█"


def print_summary(folder: str | Path, console: Console) -> None:
    """Print the summary table of the run in ``folder``, and a bar per site and protocol."""
    run = load(folder)
    print_section(summary(run), console)
    if not len(run.summary):
        return
    for part in kinds_of(run) or [run]:
        console.print(bar_chart(part), markup=False, highlight=False)
        console.print()
    if not has_estimates(run) or run.recorded.workload.rate:
        print_table(_at_offered_load(run), console)
    print_lines(
        [f"verification: {tally(run)}", *coordinated_omission(run.recorded.settings, injected=len(run.faults) > 0)],
        console,
    )
    for line in (*effects(run), *filter(None, [warm_up(run)])):
        console.print(line, markup=False)
    for section in live_sections(run.folder, run.recorded):
        print_section(section, console)


def _at_offered_load(run: Run) -> Table:
    labels = infinite_labels(run)
    rows = [
        [p, number(r["sites_mean_ms"], infinite=labels[p]), number(r["throughput_ops"], 0), fast_share(run, p)]
        for p, r in indexed_rows(overall(run)).items()
    ]
    columns = ["protocol", "mean over sites ms", "ops/s (not the maximum)", "fast path"]
    return Table("", columns, rows, footnote=". ".join(speedup_summaries(run)))


def fast_share(run: Run, protocol: str) -> str:
    """Format the share of measured operations on the fast path, or return "" if the protocol has no fast path."""
    operations = run.operations
    if not len(operations):
        return ""
    paths = operations[(operations["protocol"] == protocol) & operations["measured"]]["path"].astype(str)
    known = paths[paths != ""]
    return f"{(known == 'fast').mean():.1%}" if len(known) else ""


def bar_chart(run: Run) -> str:
    """Render median execution latency by site and protocol as text bars; ``|`` marks the lower bound."""
    s = sites_of(run)
    found = by_site_and_protocol(s)
    floors, names = lower_bounds(run), {protocol: labelled(run, protocol) for protocol in run.protocols}
    max_ms = s["p50_ms"][s["p50_ms"].map(math.isfinite)].max() or 1
    places = {site: Places(run.recorded).both(site) for site in run.client_sites}
    site_width = max(map(len, places.values()))
    protocol_width = max(map(len, names.values()))
    note = ", within 1 s 99.9%" if (s["in_time_share"] < FULL_AVAILABILITY).any() else ""
    bar_width = max(MIN_BAR, min(BAR, WIDTH - site_width - protocol_width - len(f"    291.7{note}")))
    title = f"{latency_name(run)} by site, p50 (ms)"
    lines = [f"{title}; | marks the lower bound" if floors else title]
    for site in run.client_sites:
        for i, protocol in enumerate(run.protocols):
            if (site, protocol) not in found:
                continue
            row = found[site, protocol]
            value = float(row["p50_ms"])
            label = f"{places[site] if i == 0 else '':{site_width}} {names[protocol]:{protocol_width}}"
            if math.isnan(value):
                lines.append(f"{label} no measured operation")
                continue
            availability = (
                f", within 1 s {percent(row['in_time_share'])}" if row["in_time_share"] < FULL_AVAILABILITY else ""
            )
            if math.isinf(value):
                lines.append(f"{label} {infinite_labels(run)[protocol]:{bar_width}}       {availability}")
                continue
            bar = _bar(value / max_ms, floors[site] / max_ms if site in floors else None, bar_width)
            lines.append(f"{label} {bar} {milliseconds(value).replace(',', ''):>6}{availability}")
    return "\n".join(lines)


def _bar(length: float, mark: float | None, width: int) -> str:
    """Render one bar. ``length`` and ``mark`` are fractions of ``width``."""
    whole, rest = divmod(round(length * width * 8), 8)
    cells = list(("█" * whole + (EIGHTHS[rest] if rest else "")).ljust(width))
    if mark is not None:
        cells[min(width - 1, int(mark * width))] = "|"
    return "".join(cells)
