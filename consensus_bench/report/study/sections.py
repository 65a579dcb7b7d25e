"""The report of a study (a parameter sweep): its main metrics against each varied setting."""

from __future__ import annotations

import json
import math
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

from consensus_bench.experiments.runs.checkpoints import read_manifest
from consensus_bench.experiments.study.store import read_results, unfinished_runs
from consensus_bench.report.common.caveats import (
    FULL_AVAILABILITY,
    NOT_SATURATED,
    TOO_SHORT,
    coordinated_omission,
    has_outage,
)
from consensus_bench.report.common.estimates import mean_by_share
from consensus_bench.report.common.folder import Folder
from consensus_bench.report.common.formatting import display_name, percent, plural
from consensus_bench.report.common.page import MISSING, Section, Table, number, print_lines, print_section
from consensus_bench.report.common.settings import preamble
from consensus_bench.report.common.style import PANEL, drawing, save
from consensus_bench.report.common.write import write_run_report
from consensus_bench.report.load import Frame
from consensus_bench.report.study.curves import Curves, Lines, PlotSpec
from consensus_bench.report.study.query import mean_latencies, short_runs

if TYPE_CHECKING:
    from matplotlib.figure import Figure
    from rich.console import Console

MAX_HEADLINE: Final = 12
"""The maximum number of rows in the summary table. A row is one combination of the varied settings."""
MAX_PRINTED: Final = 24
"""The maximum number of rows printed to the terminal."""
MAX_ROWS: Final = 1000
"""The maximum number of rows in any other table."""
MAX_CHARTS: Final = 6


class Measure(NamedTuple):
    """A reported metric. ``sites`` is "ALL" for the pooled row, or "mean" or "max" to aggregate the client sites."""

    section: str
    title: str
    column: str
    digits: int = 1
    sites: str = "ALL"
    metric: str = "execute"


AVAILABILITY: Final = Measure("Failover", "Availability (responses within 1 s)", "in_time_share")
MEASURES: Final = {
    "study": (
        Measure("Latency", "Mean latency over sites (ms)", "mean_ms", sites="mean"),
        Measure("Latency", "Execution latency, p99 (ms)", "p99_ms"),
        Measure("Latency", "Execution latency, p50 (ms)", "p50_ms"),
        Measure("Latency", "Commit latency, p50 (ms)", "p50_ms", metric="commit"),
        Measure("Latency", "Commit latency, p99 (ms)", "p99_ms", metric="commit"),
        Measure("Throughput", "Achieved throughput, not the maximum (ops/s)", "throughput_ops", 0),
    ),
    "throughput": (
        Measure("Throughput", "Max throughput (ops/s)", "max_throughput_ops", 0),
        Measure("Resource use", "CPU per operation, all replicas (µs)", "cpu_us_per_op"),
        Measure("Throughput", "Bottleneck", "bottleneck"),
    ),
    "failover": (
        Measure("Failover", "Downtime at the worst-hit site (ms)", "unavailable_ms", 0, "max"),
        Measure("Failover", "Downtime of all sites at once (ms)", "unavailable_ms", 0),
        Measure("Failover", "Time to detect the fault (ms)", "detect_ms", 0),
        Measure("Failover", "Operations without a response", "failed"),
    ),
    "elections": (
        Measure("Failover", "Election time, p50 (ms)", "p50_ms"),
        Measure("Failover", "Election time, p99 (ms)", "p99_ms"),
        Measure("Failover", "Trials without a leader", "without_leader"),
    ),
}
"""The metrics for each kind of study. The first is the headline, and the first two are plotted. ``AVAILABILITY`` is
inserted before them if any result is below ``FULL_AVAILABILITY``."""


class StudyReport(Folder):
    """A study's folder. ``results`` is its table, and ``keys`` lists the varied settings."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, read_manifest(folder) or {})
        self.results: Frame = read_results(folder)
        rows, self.kind = self.results, self.manifest["scenario"].get("kind") or "study"
        self.keys: list[str] = list(rows.columns[: rows.columns.get_loc("protocol")])
        if "fault" in rows and "fault" not in self.keys and rows["fault"].nunique() > 1:
            self.keys.append("fault")
        self.protocols: list[str] = list(rows["protocol"].unique())
        self.outages = has_outage(rows)
        self.measures = list(MEASURES[self.kind]) if len(rows) else []
        if "in_time_share" in rows and (rows["in_time_share"] < FULL_AVAILABILITY).any():
            self.measures.insert(0, AVAILABILITY)

    def _rows(self, measure: Measure) -> Frame:
        rows = self.results
        rows = rows[rows["metric"] == measure.metric] if "metric" in rows else rows
        return rows[rows["site"].eq("ALL") == (measure.sites == "ALL")] if "site" in rows else rows

    def by_run(self, measure: Measure) -> Frame:
        """Return one value per combination, protocol and seed."""
        rows, by = self._rows(measure), [*self.keys, "protocol", "seed"]
        if measure.sites == "mean":
            return mean_by_share(
                rows, measure.column, rows["site"].map(self.manifest.get("shares") or {}).fillna(1), by
            )
        if measure.sites == "max":
            rows = rows[rows["given_up"] == 0]  # clients that crashed with their site have no downtime
        groups = rows.groupby(by, sort=False)[measure.column]
        return groups.max() if measure.sites == "max" else groups.first()

    def table(self, measure: Measure, max_rows: int = MAX_ROWS) -> Table:
        """Tabulate ``measure`` with a row per combination and a column per protocol."""
        caption, cells = self._cells(measure)
        points = list(dict.fromkeys(key[:-1] for key in cells))
        rows = [
            [*map(_text, point), *(cells.get((*point, name)) or MISSING for name in self.protocols)]
            for point in points[:max_rows]
        ]
        caption += f"; the first {max_rows} of {len(points):,} combinations" if len(points) > max_rows else ""
        return Table(caption, [*self.keys, *map(display_name, self.protocols)], rows, texts=len(self.keys))

    def _cells(self, measure: Measure) -> tuple[str, dict[Any, str]]:
        by, rows = [*self.keys, "protocol"], self._rows(measure)
        runs = self.by_run(measure).groupby(by, sort=False)
        if measure.column == "bottleneck":
            return measure.title, runs.agg(lambda texts: ", ".join(texts.dropna().unique())).to_dict()
        centre = "median" if Curves(PlotSpec("", measure.column), {}, {}, self.outages).medians else "mean"
        unbounded = rows.assign(short=short_runs(rows, self.manifest))[rows[measure.column].eq(math.inf)]
        short = unbounded.groupby(by)["short"].all()
        cells = {
            key: percent(value)
            if measure is AVAILABILITY
            else number(value, measure.digits, TOO_SHORT if short.get(key) else "unbounded")
            for key, value in runs.agg(centre).items()
        }
        for key in {*rows.loc[_censored(rows, measure), by].itertuples(index=False, name=None)} & cells.keys():
            cells[key] = f"≥ {cells[key]}"
        return f"{measure.title}, {centre} over seeds", cells

    def charts(self) -> Iterator[tuple[Figure, str]]:
        """Yield a figure and caption for each of the first two metrics and each varied setting, up to ``MAX_CHARTS``.

        The other settings are fixed at the values that give the most points.
        """
        varied = [key for key in self.keys if self.results[key].nunique() > 1] or self.keys[:1]
        for measure, x in [(measure, x) for measure in self.measures[:2] for x in varied][:MAX_CHARTS]:
            rows, others = self.by_run(measure).dropna().reset_index(name="_value"), [k for k in self.keys if k != x]
            if not len(rows):
                continue
            if others:
                rows = max((part for _, part in rows.groupby(others, sort=False)), key=lambda part: part[x].nunique())
            if not isinstance(rows[x].iloc[0], str):
                rows = rows.sort_values(x, kind="stable")
            lines: Lines = {display_name(name): {} for name in self.protocols}
            for name, at, seed, value in rows[["protocol", x, "seed", "_value"]].itertuples(index=False):
                lines[display_name(name)].setdefault(str(at) if isinstance(at, bool) else at, {})[seed] = value
            found = Curves(PlotSpec(x, measure.column), lines, {}, self.outages)
            figure = found.figure(PANEL["figure.figsize"][0], 8.5, {measure.column: measure.title})
            _format_x_axis(figure.axes[0], rows[x])
            fixed = "".join(f", {key} = {_text(rows[key].iloc[0])}" for key in others)
            estimate = found.estimate if rows["seed"].nunique() > 1 else "one seed"
            yield figure, f"{measure.title} by {x}{fixed}; {estimate}."

    def summary_section(self, max_rows: int = MAX_HEADLINE) -> Section:
        """Build the summary: the table of the first metric, and the result of the safety checks."""
        text = [self._verdict()]
        if missing := unfinished_runs(self.folder):
            text.append(f"Incomplete: {missing:,} of {self.manifest['planned_runs']:,} runs are missing.")
        if self.kind == "study":
            text += coordinated_omission(self.manifest["scenario"])
            if self.manifest.get("shares", {}) is None:
                text.append("This study varies the client sites' weights, so means weigh all sites equally.")
        return Section("answer", "Scorecard", text, headline=[self.table(each, max_rows) for each in self.measures[:1]])

    def _verdict(self) -> str:
        if violated := len(self.manifest["violations"]):
            return f"VIOLATED: {plural(violated, 'check')} failed; the affected runs are excluded."
        if self.kind == "elections":
            return "Election trials have no client history to check."
        undecided = len(self.manifest["undecided"])
        return "No safety violation found" + (f"; {undecided} checks were inconclusive." if undecided else ".")

    def sections(self) -> list[Section]:
        """Build the report's sections, without figures."""
        parts: dict[str, Section] = {}
        for index, measure in enumerate(self.measures):
            table = self.table(measure)
            part = parts.setdefault(measure.section, Section(measure.section.split()[0].lower(), measure.section))
            if index or len(table.rows) > MAX_HEADLINE:
                collapsed = measure.title if part.tables or len(table.rows) > MAX_PRINTED else ""
                part.tables.append(msgspec.structs.replace(table, collapsed=collapsed))
        manifest = self.manifest
        failed = [f"{v['protocol']}, seed {v['seed']}: {v['property']}: {v['detail']}" for v in manifest["violations"]]
        settings = {"command": manifest["command"], **manifest["scenario"], "version": manifest["code"]["version"]}
        rows = [[key, v if isinstance(v, str) else json.dumps(v, ensure_ascii=False)] for key, v in settings.items()]
        return [
            self.summary_section(),
            *(part for part in parts.values() if part.tables),
            Section("checks", "Verification", [self._verdict(), *[*failed, *manifest["undecided"]][:MAX_PRINTED]]),
            Section(
                "settings", "Configuration", preamble(manifest),
                tables=[Table("", ["setting", "value"], rows, 2)],
                notes=["By default, epaxos is EPaxos* (OPODIS 2025), with the deviations listed in docs/epaxos.md."],
            ),
        ]  # fmt: skip


def _censored(rows: Frame, measure: Measure) -> Frame:
    """Select rows that are only lower bounds, because the protocol never saturated or an outage outlasted the run."""
    if measure.column == "max_throughput_ops":
        return rows["bottleneck"].eq(NOT_SATURATED)
    return rows["failed"] > 0 if measure.column == "unavailable_ms" else []


def _text(value: object) -> str:
    return f"{value:.9g}" if isinstance(value, float) else str(value).replace(",", ", ")


def _format_x_axis(axes: Any, values: Frame) -> None:
    """Use a log scale if the values span orders of magnitude, and a tick per value if there are few."""
    if values.dtype.kind in "if":
        if 0 < 50 * values.min() <= values.max():
            axes.set_xscale("log")
            axes.minorticks_off()
        axes.xaxis.set_major_formatter("{x:,.9g}")
        if values.nunique() <= 5:
            axes.set_xticks(values.unique())


def write_study_report(folder: Path) -> Path:
    """Write ``report.html``, ``report.md`` and ``figures/``, and return the HTML's path."""
    study = StudyReport(folder)
    parts = study.sections()

    @drawing()
    def draw(stage: Path) -> dict[str, str]:
        drawn = {}
        for index, (figure, caption) in enumerate(study.charts(), 1):
            name = f"study-{index}"
            drawn[name] = save(figure, stage / "figures", name)
            parts[0].figures.append((name, caption))
        return drawn

    return write_run_report(study, f"Study: {', '.join(study.keys)}", parts, draw)


def print_study(folder: Path, console: Console) -> None:
    """Print the headline metric and, for a throughput study, the bottlenecks."""
    study = StudyReport(folder)
    section = study.summary_section(MAX_PRINTED)
    section.tables = [study.table(each, MAX_PRINTED) for each in study.measures if each.column == "bottleneck"]
    print_section(section, console)


def print_results(folder: Path, console: Console) -> None:
    """Print the mean latencies of a study of comparisons, with any loss of availability, or else ``print_study``."""
    means = mean_latencies(folder)
    if means is None:
        print_study(folder, console)
        return
    console.out(
        "mean latency, ms", means.head(MAX_PRINTED).to_string(index=False, na_rep="-"), sep="\n", highlight=False
    )
    if len(means) > MAX_PRINTED:
        print_lines([f"and {len(means) - MAX_PRINTED} more"], console)
    for line in coordinated_omission((read_manifest(folder) or {}).get("scenario", {})):
        print(line, file=sys.stderr)
