"""``study`` and ``plot``: run a parameter sweep and draw its results."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, Unpack

from consensus_bench.api.keywords import accepts_flag_names, expands
from consensus_bench.api.results import StudyResult as StudyResult
from consensus_bench.api.running import as_result, run_experiment
from consensus_bench.api.scenarios import ScenarioLike
from consensus_bench.api.settings import StudySettings
from consensus_bench.contract.errors import ConfigError
from consensus_bench.experiments.config.flag_values import check_choice
from consensus_bench.experiments.runs.runner import Progress
from consensus_bench.experiments.study.settings import StudyOptions
from consensus_bench.experiments.study.store import how_to_finish, unfinished_runs
from consensus_bench.experiments.upgrades.scenarios import print_note
from consensus_bench.report.common.style import svg
from consensus_bench.report.study.curves import Curves, PlotSpec
from consensus_bench.report.study.export import plotted_points, write_plot
from consensus_bench.report.study.query import curves

if TYPE_CHECKING:
    from matplotlib.figure import Figure
    from pandas import DataFrame


@expands(StudyOptions)
def study(
    vary: Mapping[str, Any] | str | Path | None = None,
    *,
    scenario: ScenarioLike = None,
    progress: Progress | None = None,
    notify: Callable[[str], None] | None = None,
    **settings: Unpack[StudySettings],
) -> StudyResult:
    """Run a benchmark at every combination of the values in ``vary``, verify every run, and write the report.

    ``vary`` maps each setting or ``PROTOCOL.OPTION`` to a list of values or to a range such as "0:50:10". It may
    instead be the path of a study file. ``notify`` receives the estimated time and disk space.

    >>> result = consensus_bench.study({"clients": [1, 2]}, protocols=["raft"], runs=1, duration=2)
    >>> result.scores["execute_mean_ms"].index.tolist()
    [(1, 'raft'), (2, 'raft')]
    """
    if scenario is None and isinstance(vary, str | os.PathLike):
        scenario = vary
        vary = None
    overrides = {**settings, "vary": vary}
    return as_result(StudyResult, run_experiment("study", scenario, overrides, progress, notify, report=True))


class Plot(Curves):
    """The result of ``plot``. A notebook shows the figure.

    ``crossings()`` returns the crossovers of its lines, and ``bracket(crossing)`` the measured values around one.
    """

    labels: Mapping[str, str] | None = None
    width = 3.3
    font_size = 8.0
    files: tuple[Path, ...] = ()
    """The PDF, SVG, PNG and LaTeX files, in this order, if ``out`` was given."""
    csv_file: Path | None = None
    """The file with ``points``, if ``out`` was given."""

    @property
    def points(self) -> DataFrame:
        """A row per line and x value, with the bounds of the confidence interval.

        If ``x`` is a metric, its column and its bounds ``x_low`` and ``x_high`` follow.
        """
        return plotted_points(self)

    def figure(
        self, width: float | None = None, font_size: float | None = None, labels: Mapping[str, str] | None = None
    ) -> Figure:
        """Draw the figure. The arguments default to those given to ``plot``."""
        return super().figure(width or self.width, font_size or self.font_size, labels or self.labels)

    def __repr__(self) -> str:
        return "\n".join([f"Plot of {self.spec.y} by {self.spec.x}", *self.findings()])

    def _repr_html_(self) -> str:
        return svg(self.figure()) + "".join(f"<p>{escape(line)}</p>" for line in self.findings())


@accepts_flag_names
def plot(
    folder: str | os.PathLike[str],
    x: str,
    *,
    y: str = "",
    by: str = "",
    where: Mapping[str, Any] | None = None,
    site: str = "",
    metric: Literal["execute", "commit"] = "execute",
    ratio_to: str = "",
    labels: Mapping[str, str] | None = None,
    width: float = 3.3,
    font_size: float = 8.0,
    out: str | Path | None = None,
) -> Plot:
    """Plot the measure ``y`` of a study against ``x``, a varied setting or another measure.

    ``y`` defaults to the mean latency, the max throughput or the downtime, by the kind of study.
    ``by`` names a second varied setting; each of its values gets a line. ``where`` selects one value for each of the
    other varied settings. If ``x`` is a measure, such as "throughput_ops", one setting remains to vary along a line.
    If ``out`` is given, the figure is written there as PDF, SVG and PNG, with a LaTeX table and a CSV file. The
    reports' percentiles are "sites_p50_ms" and "sites_p99_ms"; "p99_ms" and the like favour the fast sites.

    >>> result = consensus_bench.study({"conflict": [0, 100]}, protocols=["epaxos"], clients=1, runs=1, duration=2)
    >>> consensus_bench.plot(result, "conflict").points["mean_ms"].is_monotonic_increasing
    True
    """
    if not 1 <= width <= 40:
        raise ConfigError(f"--width {width:g}: must be between 1 and 40 inches")
    if not 4 <= font_size <= 40:
        raise ConfigError(f"--font-size {font_size:g}: must be between 4 and 40 points")
    check_choice("--metric", metric, ("execute", "commit"))
    path = Path(folder)
    result = Plot(*curves(path, PlotSpec(x, y, by, where or {}, site, metric, ratio_to)))
    y = result.spec.y
    result.labels = labels
    result.width = width
    result.font_size = font_size
    protocols = (line.partition(", ")[0] for line in result.values)
    shown = [*dict.fromkeys(filter(None, [*protocols, ratio_to, x, y]))]
    for name in labels or ():
        if name not in (*shown, *result.values, result.spec.x):  # not an error: several plots may share their labels
            print_note(f"--label {name} is not used; this plot shows {', '.join(shown)}")
    if missing := unfinished_runs(path):
        print_note(f"{missing:,} runs of the study are not finished; {how_to_finish(path)}")
    if out:
        stem = Path(out) / f"{y}-by-{x}{'-ratio' if ratio_to else ''}"
        *files, result.csv_file = write_plot(result, stem, labels or {}, width, font_size)
        result.files = tuple(files)
    return result
