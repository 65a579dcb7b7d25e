"""A finished study: its first screen, its charts, and what to run next."""

from collections.abc import Collection, Iterable
from functools import cached_property, partial
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from consensus_bench.files.shell import quoted
from consensus_bench.folder.manifest_file import read_manifest
from consensus_bench.folder.other_releases import other_release, repeating_command
from consensus_bench.folder.study import missing_shard, unfinished_runs
from consensus_bench.migrations.unmeasured import names_surviving_sites
from consensus_bench.report.common.drawing.whole_figures import WholeFigure
from consensus_bench.report.common.outcomes.checks import general_warnings, safety_line
from consensus_bench.report.common.pages.folder import Charts
from consensus_bench.report.document.blocks import Block, Table
from consensus_bench.report.document.headline import headline
from consensus_bench.report.document.table import topic_table
from consensus_bench.report.frames import Frame
from consensus_bench.report.memo import remembering, shared
from consensus_bench.report.notes import Note
from consensus_bench.report.samples import WithDowntimes, WithThroughputs, study_times
from consensus_bench.report.study.axes import Point, abridged, evenly, lines_along
from consensus_bench.report.study.charts import StudyCharts, draw_along
from consensus_bench.report.study.combinations import Trials
from consensus_bench.report.study.curves import value_text
from consensus_bench.report.study.extents import value_words
from consensus_bench.report.study.headline import study_headline, tally
from consensus_bench.report.study.notes import study_notes, verdict_notes
from consensus_bench.report.study.rows import StudyRows
from consensus_bench.report.study.setup import setup_lines
from consensus_bench.report.study.tables import Labels, verdict_table
from consensus_bench.scenario.flag_values import check_choice

MAX_ON_SCREEN: Final = 12
"""The maximum number of combinations in the first table."""
_SEEDS_FOR_MEDIANS: Final = 6
"""The smallest sample whose median has a confidence interval."""
_SEEDS_FOR_MEANS: Final = 3


class StudyReport(StudyRows, WithThroughputs, WithDowntimes):
    """A study's folder, with the tables and figures of its report."""

    @property
    def title(self) -> str:
        return f"Study: {', '.join(self.shown)}"

    def setup_lines(self) -> list[str]:
        return [*self._setup_lines]

    @cached_property
    def _setup_lines(self) -> list[str]:
        return setup_lines(self)

    def findings(self) -> list[Block]:
        """A single combination gets the whole table of its command. Many get the rows that the headline cites."""
        topics = {point: each.topic for point, each in self.combinations.items()}
        if len(topics) <= 1:
            return [block for topic in topics.values() for block in (headline(topic), topic_table(topic))]
        cited: list[Collection[Point]] = []
        said = study_headline(topics, self.grid._replace(cite=cited.append))
        shown = abridged(self.points, self.grid.axis, MAX_ON_SCREEN, cited)
        table = self.brief_table(shown)
        if len(shown) < len(topics):
            caption = f"{table.caption}, at {len(shown)} of {len(topics):,} combinations (--details has all)"
            table = replace(table, caption=caption, footnote=f"{tally(topics)} {table.footnote}".strip())
        return [said, table]

    def brief_table(self, points: Iterable[Point]) -> Table:
        """Tabulate the verdicts at ``points``, with the values on which they rest."""
        return verdict_table(self.shown, {self.labels(at): self.brief_topic(at) for at in points}, self.protocols)

    def labels(self, point: Point) -> Labels:
        """Format the settings of a combination."""
        return tuple(value_words(value, key) for key, value in self.settings_at(point).items())

    def alerts(self) -> list[str]:
        """Warn of violations and missing runs. The manifest of merged shards counts the runs of only one."""
        missing = unfinished_runs(self.folder)
        incomplete = [f"Incomplete: {missing:,} of {self.recorded.planned_runs:,} runs are missing."] if missing else []
        return [*general_warnings(replace(self.recorded, complete=True)), *incomplete]

    @cached_property
    def qualifications(self) -> list[Note]:
        """The notes on the results, each with the combinations at which it holds."""
        return study_notes(self, self.points)

    def warnings(self) -> list[str]:
        return [*self.alerts(), *self.qualifications]

    def verdict_notes(self) -> list[str]:
        """Say why protocols do not recover, or why their values are in doubt."""
        return verdict_notes(self, self.points)

    def closing_sentences(self) -> list[str]:
        if self.kind == "elections" and not self.recorded.violations:
            return ["Election trials have no client history to check."]
        return [safety_line(self.recorded)]

    def search_rows(self) -> Frame:
        return self.results.assign(options="configured") if self.kind == "throughput" else self.results[:0]

    def trial_rows(self) -> Frame:
        if self.kind != "failover" or not names_surviving_sites(self.results):
            return self.results[:0]
        trials = (each for each in self.combinations.values() if isinstance(each, Trials))
        kept = sorted(label for each in trials for label in each.with_clients.index)
        return study_times(self.results.loc[kept], [*dict.fromkeys([*self.varied, "fault", "protocol", "seed"])])

    @cached_property
    def charts(self) -> StudyCharts:
        """The figures of the report."""
        return StudyCharts(self)

    def whole_figures(self, **_options: str) -> dict[str, WholeFigure]:
        """The figures of the report, and the separate charts that it joins or omits."""
        return self.charts.by_name()

    def _charts(self, y: str = "", metric: str = "") -> Charts:
        scores = {name: each for name, each in self.scored.items() if metric in ("", each.metric)}
        if not scores:
            return {}
        check_choice("y", y := y or next(iter(scores)), scores)
        keys = sorted(self.varied, key=lambda key: (key not in self.keys, -self.results[key].nunique()))
        return {x: partial(draw_along, self, scores[y], x) for x in keys}


@shared
def read_study(folder: Path) -> StudyReport:
    """Open a study."""
    return StudyReport(folder)


@remembering()
def results_with_scores(folder: Path) -> Frame:
    """Return a plain data frame with the members that other loaded folders have. Derived frames lack them."""
    from consensus_bench.report.study.loaded import StudyPlotter

    study = StudyReport(folder)
    vars(study.results)["plot"] = StudyPlotter(study.results, study, study.varied)
    outcome = ("winners", "notes", "limits", "ok", "exit_status")
    for name in ("folder", "manifest", "scores", "estimates", "throughputs", "downtimes", *outcome):
        vars(study.results)[name] = getattr(study, name)
    return study.results


def next_command(folder: Path) -> str:
    """Suggest the missing runs, more seeds if there are too few to tell a lead from noise, or else a figure."""
    if unfinished_runs(folder):
        manifest = read_manifest(folder) or {}
        if other_release(manifest) and (repetition := repeating_command(folder, manifest)):
            return repetition
        shard = ["--shard", missing] if (missing := missing_shard(folder)) else []
        return quoted("study", folder / "scenario.toml", "--out", folder, *shard)

    study = read_study(folder)
    charts = study.charts
    needed = _SEEDS_FOR_MEDIANS if study.outages else _SEEDS_FOR_MEANS
    seeds = study.results["seed"].nunique()
    is_unclear = {each.verdict.kind for each in study.combinations.values()} == {"uncertain"}
    if seeds < needed or is_unclear or not charts.leading:
        return quoted("study", folder / "scenario.toml", "--runs", str(max(needed, 2 * seeds)))

    first = charts.leading[0]
    others = [key for key in study.keys if key != charts.x]
    [fixed] = evenly([*lines_along(study.by_seed(first), charts.axis)], 1)
    where = [f"--where={key}={value_text(value)}" for key, value in zip(others, fixed, strict=True)]
    selection = ["--by", *others] if len(others) == 1 and charts.joint(first) else where
    y = ["--y", charts.changing.name] if charts.changing else []
    return quoted("plot", folder, "--x", charts.x, *y, *selection)
