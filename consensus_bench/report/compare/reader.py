"""The folder of a comparison as the terminal, a notebook and a program see it."""

from collections.abc import Sequence
from pathlib import Path

from consensus_bench.report.common.drawing.whole_figures import WholeFigure
from consensus_bench.report.compare import summary
from consensus_bench.report.compare.confidence import latency_samples
from consensus_bench.report.compare.crashes import headline_crashes, recovery_notes, trials_with_retries
from consensus_bench.report.compare.details import detail_topics
from consensus_bench.report.compare.deviations import sweep_deviation_lines
from consensus_bench.report.compare.page.step_by_step import critical_path_figure
from consensus_bench.report.compare.plots.figures import RunWithFigures
from consensus_bench.report.compare.plots.metrics import metric_figures
from consensus_bench.report.compare.scores import comparison_scores
from consensus_bench.report.comparison_folder import load
from consensus_bench.report.document.blocks import Block
from consensus_bench.report.document.screens import topic_blocks
from consensus_bench.report.frames import Frame
from consensus_bench.report.intervals import Sample, WithIntervals
from consensus_bench.report.latencies import WithLatencies
from consensus_bench.report.memo import shared
from consensus_bench.report.model import Topic
from consensus_bench.report.notes import Note, as_notes
from consensus_bench.report.samples import (
    WithDowntimes,
    WithThroughputs,
    crash_times,
    printed_searches,
    with_average_user,
    with_milestones,
)


class ComparisonRun(RunWithFigures, WithLatencies, WithThroughputs, WithDowntimes, WithIntervals):
    """The folder of a comparison. Each table is a data frame that is read on first use."""

    @property
    def topics(self) -> Sequence[Topic]:
        return summary.comparison_topics(self)

    @property
    def other_topics(self) -> Sequence[Topic]:
        return [*summary.other_topics(self), *detail_topics(self)]

    def findings(self) -> list[Block]:
        return [block for topic in summary.screen_topics(self) for block in topic_blocks(topic)]

    def setup_lines(self) -> list[str]:
        return summary.setup_lines(self)

    def warnings(self) -> list[str]:
        return summary.warnings(self)

    def closing_sentences(self) -> list[str]:
        return summary.closing_sentences(self)

    def _metric_notes(self) -> list[Note]:
        """Return the notes that stand beside a sweep, or beside the crash trials' details."""
        sweeps = ("load", "conflict")
        notes = [note for sweep in sweeps for note in as_notes(sweep_deviation_lines(self, sweep), metric=sweep)]
        if timeouts := ", ".join(recovery_notes(self)).capitalize():
            notes += as_notes([f"{timeouts}."], "condition", "crash trials")
        return notes

    def seed_samples(self) -> list[Sample]:
        return latency_samples(self)

    def search_rows(self) -> Frame:
        return printed_searches(self.capacity)

    def trial_rows(self) -> Frame:
        times = crash_times(self.scorecard_samples, is_complete=self.recorded.complete)
        times = with_average_user(times, trials_with_retries(self), ["protocol", "seed"])
        if times["downtime_ms"].isna().all():  # the phases belong to that column's trials
            return times
        return with_milestones(times, headline_crashes(self), ["protocol", "seed"])

    def _scores(self) -> Frame:
        return comparison_scores(self)

    def whole_figures(self, **options: str) -> dict[str, WholeFigure]:
        return {} if options else super().whole_figures() | metric_figures(self) | critical_path_figure(self)


@shared
def read_comparison(folder: Path) -> ComparisonRun:
    """Open the folder of a comparison."""
    return ComparisonRun(folder, load(folder).manifest)
