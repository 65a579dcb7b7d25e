"""The report of a study (a parameter sweep): where the ranking changes, then each metric at every combination."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from consensus_bench.experiments.metrics.by_kind import OPERATION_KINDS
from consensus_bench.experiments.study.grid import has_local_reads
from consensus_bench.experiments.study.store import unfinished_runs
from consensus_bench.report.common.caveats import (
    TOO_SHORT,
    coordinated_omission,
)
from consensus_bench.report.common.formatting import display_name, percent, plural
from consensus_bench.report.common.page import MISSING, Section, Table, number, print_lines, print_section
from consensus_bench.report.common.roles import role_lines
from consensus_bench.report.common.settings import preamble
from consensus_bench.report.common.style import drawing, save
from consensus_bench.report.common.write import write_run_report
from consensus_bench.report.study.charts import MAX_CHARTS, charted, charts_of
from consensus_bench.report.study.configuration import configuration
from consensus_bench.report.study.query import mean_latencies
from consensus_bench.report.study.ranking import (
    TIES,
    conditions,
    value_words,
)
from consensus_bench.report.study.values import AVAILABILITY, Measure, StudyValues
from consensus_bench.report.study.winner_map import winner_map

if TYPE_CHECKING:
    from matplotlib.figure import Figure
    from rich.console import Console

MAX_HEADLINE: Final = 12
"""The maximum number of rows in the summary table. A row is one combination of the varied settings."""
MAX_PRINTED: Final = 24
"""The maximum number of rows printed to the terminal."""
MAX_ROWS: Final = 1000
"""The maximum number of rows in any other table. A larger study has tables only for its first metric."""
_SEEDS_FOR_MEDIANS: Final = 6
"""The smallest sample whose median has a confidence interval."""
_MAX_TABLES: Final = 5
_SECTION_KEYS: Final = {
    "Latency": "latency",
    "Throughput": "throughput",
    "Resource use": "resource",
    "Failover": "failover",
}
_ALL_VALUES: Final = "combinations.csv"
"""The file with every metric of a study that has more than ``MAX_ROWS`` combinations."""


class StudyReport(StudyValues):
    """A study's folder, with the tables and figures of its report."""

    @cached_property
    def is_large(self) -> bool:
        """Whether there are too many combinations to tabulate every metric."""
        return len(self.results[self.keys].drop_duplicates()) > MAX_ROWS

    def table(self, measure: Measure, max_rows: int = MAX_ROWS) -> Table:
        """Tabulate ``measure`` with a row per combination and a column per protocol."""
        return self._tables(measure, max_rows, 1)[0]

    def _tables(self, measure: Measure, max_rows: int, most: int) -> list[Table]:
        """Split the rows into at most ``most`` tables."""
        caption, cells = self._cells(measure)
        points, tables = list(dict.fromkeys(key[:-1] for key in cells)), []
        for first in range(0, max(1, len(points)), max_rows)[:most]:
            rows = [
                [*map(value_words, point), *(cells.get((*point, name)) or MISSING for name in self.protocols)]
                for point in points[first : first + max_rows]
            ]
            which = f"{first + 1:,} to {first + len(rows):,}" if first else f"the first {len(rows):,}"
            part = f"; {which} of {len(points):,} combinations" if len(points) > max_rows else ""
            columns = [*self.keys, *map(display_name, self.protocols)]
            tables.append(Table(caption + part, columns, rows, texts=len(self.keys)))
        return tables

    def _cells(self, measure: Measure) -> tuple[str, dict[Any, str]]:
        if measure.column == "bottleneck":
            runs = self.by_run(measure).groupby([*self.keys, "protocol"], sort=False)
            return measure.title, runs.agg(lambda texts: ", ".join(texts.dropna().unique())).to_dict()
        centre, short = self.centre(measure), self.too_short(measure)
        cells = {}
        for key, value in self.by_combination(measure).items():
            if measure is AVAILABILITY:
                cells[key] = percent(value)
            else:
                cells[key] = number(value, measure.digits, TOO_SHORT if key in short else "unbounded")
        for key in self.lower_bounds(measure) & cells.keys():
            cells[key] = f"≥ {cells[key]}"
        return f"{measure.title}, {centre} over seeds", cells

    def answer(self) -> list[str]:
        """Return a paragraph for each ranked metric. Without a rival, it gives the range of the values."""
        paragraphs = []
        for measure, found in self.rankings.items():
            if not found.at:
                paragraphs.append(self._range(measure))
                continue
            sentences = found.findings()
            if left := len(self.runs[measure]) - len(found.at):
                sentences.append(f"Not ranked (no rival, or runs too short): {plural(left, 'combination')}.")
            paragraphs.append(" ".join(sentences))
        if any(found.at for found in self.rankings.values()):
            seeds, needed = self.results["seed"].nunique(), _SEEDS_FOR_MEDIANS if self.outages else 2
            if seeds < needed:
                paragraphs.append(f"With {plural(seeds, 'seed')}, a lead may be noise; use --runs {needed} or more.")
        return paragraphs

    def _range(self, measure: Measure) -> str:
        _, cells = self._cells(measure)
        values = self.by_combination(measure)
        extremes: dict[Any, None] = dict.fromkeys((values.idxmin(), values.idxmax()))
        ends = [f"{cells[key]} ({display_name(key[-1])}{conditions(self.keys, key[:-1])})" for key in extremes]
        return f"{measure.title}: {' to '.join(ends)}."

    def charts(self) -> Iterator[tuple[Figure, str]]:
        """Yield the figures and captions of the first two metrics, one for each combination of the other settings."""
        for measure in self.rankings:
            yield from charts_of(self, measure)

    def figures(self) -> Iterator[tuple[str, str, Figure, str]]:
        """Yield the section's key, the name, the figure and the caption of every figure in the report."""
        has_maps, count = False, 0
        for index, found in enumerate(self.rankings.values(), 1):
            if found.at and (figure := winner_map(found, self.protocols)):
                has_maps = True
                caption = (
                    f"The protocol with the {found.best}. A number is the gap to the next, in % of the larger value."
                )
                yield "answer", f"winner-{index}", figure, caption
        for measure in self.rankings:
            leads = not has_maps and charted(self, measure)[1] <= MAX_CHARTS
            for figure, caption in charts_of(self, measure):
                count += 1
                yield "answer" if leads else _SECTION_KEYS[measure.section], f"study-{count}", figure, caption

    def summary_section(self, max_rows: int = MAX_HEADLINE) -> Section:
        """Build the summary: the table of the first metric, the answer, and the result of the safety checks."""
        text = [self._verdict(), *self.answer()] if self.recorded.violations else [*self.answer(), self._verdict()]
        text += self.cluster_notes()
        if missing := unfinished_runs(self.folder):
            text.append(f"Incomplete: {missing:,} of {self.recorded.planned_runs:,} runs are missing.")
        if self.kind == "study":
            text += coordinated_omission(self.recorded.settings)
            if self.recorded.shares is None:
                text.append("This study varies the client sites' weights, so means weigh all sites equally.")
        return Section("answer", "Scorecard", text, headline=[self.table(each, max_rows) for each in self.measures[:1]])

    def cluster_notes(self) -> list[str]:
        """State the replica roles, and whether reads may be stale."""
        notes = role_lines(self.recorded)
        if has_local_reads(self.recorded.settings):
            notes.append("Local reads (reads=local) may be stale; their latency is not that of linearizable reads.")
            workload = self.recorded.settings.get("workload")
            if isinstance(workload, dict) and workload.get("think_ms") and not workload.get("rate"):
                notes.append(f"Closed-loop clients have a think time of {float(workload['think_ms']):g} ms.")
        return notes

    def _verdict(self) -> str:
        if violated := len(self.recorded.violations):
            return f"VIOLATED: {plural(violated, 'check')} failed; the affected runs are excluded."
        if self.kind == "elections":
            return "Election trials have no client history to check."
        undecided = len(self.recorded.undecided)
        return "No safety violation found" + (f"; {undecided} checks were inconclusive." if undecided else ".")

    def sections(self) -> list[Section]:
        """Build the report's sections, without figures."""
        parts: dict[str, Section] = {}
        for measure in self.measures:
            part = parts.setdefault(measure.section, Section(_SECTION_KEYS[measure.section], measure.section))
            if not self.is_large or measure is self.measures[0]:
                for table in self._tables(measure, MAX_ROWS, _MAX_TABLES):
                    label = table.caption if self.is_large else measure.title
                    collapsed = label if part.tables or len(table.rows) > MAX_PRINTED else ""
                    part.tables.append(msgspec.structs.replace(table, collapsed=collapsed))
            if measure in self.rankings:
                drawn, lines = charted(self, measure)
                if len(drawn) < lines:
                    count = f"{len(drawn)} of {lines:,}"
                    part.text.append(f"{measure.title}: {count} charts are shown; 'plot' draws any other.")
        if self.is_large:
            parts[self.measures[0].section].text.append(f"{_ALL_VALUES} has every metric at every combination.")
        manifest = self.recorded
        failed = [
            f"{display_name(each.protocol)}, seed {each.seed}: {each.property}: {each.detail}"
            for each in manifest.violations
        ]
        return [
            self._opening(),
            *(part for part in parts.values() if part.tables or part.text),
            Section("checks", "Verification", [self._verdict(), *[*failed, *manifest.undecided][:MAX_PRINTED]]),
            Section(
                "settings", "Configuration", preamble(manifest), [configuration(manifest, self.results)],
                notes=["By default, EPaxos is EPaxos* (OPODIS 2025), with the deviations listed in docs/epaxos.md."],
            ),
        ]  # fmt: skip

    def _opening(self) -> Section:
        """Build the report's first section: the answer and the rankings."""
        tables: list[Table] = []
        for found in self.rankings.values():
            if not found.at:
                continue
            table = found.table()
            is_open = not tables and len(table.rows) <= MAX_HEADLINE
            tables.append(table if is_open else msgspec.structs.replace(table, collapsed=f"Ranking by {found.best}"))
        title = "Ranking" if tables else "Summary"
        return Section("answer", title, self.summary_section().text, tables, notes=[TIES] if tables else [])


def write_study_report(folder: Path) -> Path:
    """Write ``report.html``, ``report.md`` and ``figures/``, and return the HTML's path."""
    study = StudyReport(folder)
    parts = study.sections()

    @drawing()
    def draw(stage: Path) -> dict[str, str]:
        drawn, by_key = {}, {part.key: part for part in parts}
        for key, name, figure, caption in study.figures():
            drawn[name] = save(figure, stage / "figures", name)
            by_key[key].figures.append((name, caption))
        if study.is_large:
            study.all_values().to_csv(stage / _ALL_VALUES, index=False, lineterminator="\n")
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
    by_kind = {f"mean {kind} latency, ms": mean_latencies(folder, kind) for kind in OPERATION_KINDS}
    for title, table in {"mean latency, ms": means, **by_kind}.items():
        if table is not None:
            console.out(title, table.head(MAX_PRINTED).to_string(index=False, na_rep="-"), sep="\n", highlight=False)
            if len(table) > MAX_PRINTED:
                print_lines([f"and {len(table) - MAX_PRINTED} more"], console)
    study = StudyReport(folder)
    if notes := study.cluster_notes():
        print_lines(notes, console)
    for line in coordinated_omission(study.recorded.settings):
        print(line, file=sys.stderr)
