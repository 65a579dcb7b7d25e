"""The Causes section of a comparison's report: the parts of each latency of the scorecard, as charts and tables."""

from __future__ import annotations

from itertools import product
from typing import Any, Final, NamedTuple

from consensus_bench.experiments.comparison.causes import Split
from consensus_bench.experiments.metrics.latency import rounded
from consensus_bench.report.common.formatting import display_name
from consensus_bench.report.common.page import Card, Section, Table, number
from consensus_bench.report.common.style import mark_omitted
from consensus_bench.report.compare.causes import PARTS, Part, split_of, write_rate
from consensus_bench.report.compare.workloads import by_workload
from consensus_bench.report.load import ComparisonFolder
from consensus_bench.report.memo import remembered

PART_COLOURS: Final[dict[Part, str]] = {
    "distance_ms": "#c9d1d8",
    "conflicts_ms": "#333333",
    "own_conflicts_ms": "#CC79A7",
    "other_ms": "#E9C98A",
}
_NOTE: Final = (
    "Each statistic is evaluated three times. Distance: on each operation's network minimum. Other waits: what the "
    "operations without a conflict take beyond that, such as CPU time, disk writes, timers and queues. Conflicts: what "
    "all operations take beyond those; a small negative value is noise. An operation has a conflict if another client "
    "uses its key at about the same time, and either writes."
)


class _Bar(NamedTuple):
    """The parts of one value of the scorecard, and the label of its row."""

    workload: str
    split: Split


@remembered
def _bars(run: ComparisonFolder, tail: bool) -> list[_Bar]:
    """Return the known parts of the means or the tails, in the scorecard's order."""
    found = []
    for row in by_workload(run) if len(run.causes) and len(run.summary) else []:
        splits = (split_of(run, row, row.tail if tail else row.mean, protocol) for protocol in run.protocols)
        found += [_Bar(row.label.strip(), split) for split in splits if split]
    return found


def has_causes(run: ComparisonFolder, tail: bool = False) -> bool:
    return bool(_bars(run, tail))


def chart_lines(run: ComparisonFolder) -> int:
    """Return the number of bars and headings in a chart."""
    return len({bar.workload for bar in _bars(run, False)}) * (1 + len(run.protocols))


def _shown_parts(bars: list[_Bar]) -> list[Part]:
    has_own_conflicts = any(bar.split.own_conflicts_ms for bar in bars)
    return [part for part in PARTS if part != "own_conflicts_ms" or has_own_conflicts]


def draw_causes(axes: Any, run: ComparisonFolder, tail: bool = False) -> None:
    """Draw a stacked bar for each protocol, under a heading for each workload."""
    bars = _bars(run, tail)
    statistics = dict.fromkeys(bar.split.statistic for bar in bars)
    workloads = {bar.workload: bar.split.statistic for bar in bars}
    lines = [*product(workloads, [None, *run.protocols])]  # None stands for the heading
    ys = [lines.index((bar.workload, bar.split.protocol)) for bar in bars]

    left = [0.0] * len(bars)
    for part in _shown_parts(bars):
        right = [start + max(0, getattr(bar.split, part)) for start, bar in zip(left, bars, strict=True)]
        axes.hlines(ys, left, right, color=PART_COLOURS[part], lw=9, capstyle="butt", label=PARTS[part])
        left = right

    beside = {"textcoords": "offset points", "va": "center", "fontsize": "small"}
    for bar, end, y in zip(bars, left, ys, strict=True):
        axes.annotate(rounded(bar.split.total_ms), (end, y), (4, 0), **beside)
    for y, (workload, protocol) in enumerate(lines):
        if protocol is None:
            heading = workload if len(statistics) == 1 else f"{workload}, {workloads[workload]}"
            axes.annotate(heading, (0, y + 0.1), (3, 0), fontweight="bold", **beside).set_in_layout(False)
        elif y not in ys:
            mark_omitted(axes, y, "parts unknown")

    names = {y: display_name(protocol) for y, (_, protocol) in enumerate(lines) if protocol}
    axes.set_yticks([*names], [*names.values()])
    axes.tick_params(axis="y", length=0)
    axes.set(xlim=(0, 1.15 * max(left) or 1), ylim=(len(lines) - 0.3, -0.6))
    axes.set_xlabel(f"{' or '.join(statistics)} latency, ms")
    axes.grid(visible=False)


def _figures(run: ComparisonFolder) -> list[tuple[str, str]]:
    """Return the name and the caption of each chart that has data."""
    means = [("causes", "Mean latency by cause.")] if has_causes(run) else []
    tails = [("causes_tail", "Tail latency by cause.")] if has_causes(run, tail=True) else []
    return means + tails


def cause_cards(run: ComparisonFolder) -> list[Card]:
    """Retired: use ``causes_section``.

    Return the charts as cards.
    """
    titles = {"causes": "Causes of the mean", "causes_tail": "Causes of the tail"}
    return [Card(titles[name], Table("", [], []), name, caption, "causes") for name, caption in _figures(run)]


def causes_section(run: ComparisonFolder) -> Section:
    """Build the section. The run must have causes."""
    tables = [_table(bars) for bars in (_bars(run, False), _bars(run, True)) if bars]
    return Section("causes", "Causes", tables=tables, figures=_figures(run), notes=[_NOTE])


def _table(bars: list[_Bar]) -> Table:
    parts = _shown_parts(bars)
    statistics = " or ".join(dict.fromkeys(bar.split.statistic for bar in bars))
    rows = []
    for workload, split in bars:
        # Adding 0.0 turns a rounded -0.0 into 0.0.
        cells = [number(round(getattr(split, name), 1) + 0.0) for name in ("total_ms", *parts)]
        rows.append([workload, split.protocol, *cells, write_rate(split)])
    columns = ["workload", "protocol", statistics, *(PARTS[part] for part in parts), "writes/s to the hottest key"]
    caption = f"Parts of the {statistics} latency, ms."
    return Table(caption, columns, rows, texts=2, grouped=True, collapsed="Parts by workload", data_file="causes.csv")
