"""``study`` and ``plot``: run a parameter sweep and draw its results."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from contextlib import closing, nullcontext
from functools import cached_property
from html import escape
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, Unpack

import msgspec

from consensus_bench.api.keywords import accepts_flag_names, expands, plain
from consensus_bench.api.progress import progress_or_default
from consensus_bench.api.results import BenchmarkResult
from consensus_bench.api.scenarios import ScenarioLike, read_scenario
from consensus_bench.api.settings import StudySettings
from consensus_bench.contract.errors import ConfigError
from consensus_bench.experiments.config.flag_values import check_choice
from consensus_bench.experiments.failover.scenario import is_failover
from consensus_bench.experiments.runs.runner import Progress
from consensus_bench.experiments.study.dask_executor import Cluster
from consensus_bench.experiments.study.run import run_study
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.experiments.study.store import unfinished_runs
from consensus_bench.experiments.upgrades.scenarios import print_note
from consensus_bench.report.common.style import svg
from consensus_bench.report.study.curves import Curves, PlotSpec
from consensus_bench.report.study.export import write
from consensus_bench.report.study.query import curves
from consensus_bench.report.study.sections import StudyReport, write_study_report

if TYPE_CHECKING:
    from matplotlib.figure import Figure
    from pandas import DataFrame


class StudyResult(BenchmarkResult, frozen=True):
    """The result of ``study``. A notebook shows its main table."""

    report: Path | None = None
    """The HTML report, or None while other shards are unfinished."""

    @cached_property
    def run(self) -> StudyReport:
        return StudyReport(self.folder)

    @property
    def results(self) -> DataFrame:
        """A row per combination, protocol, seed, site and metric. Runs with a violation have no rows."""
        frame: DataFrame = self.run.results
        return frame

    def figure(self) -> Figure:
        """Draw the first figure of the report. Use ``plot`` for any other."""
        for figure, _ in self.run.charts():
            return figure
        raise ConfigError(f"{self.folder}: the report of this study has no figure")

    def write_report(self) -> Path:
        return write_study_report(self.folder)


@expands(StudySettings)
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
    >>> result.results["clients"].unique().tolist()
    [1, 2]
    """
    if scenario is None and isinstance(vary, str | os.PathLike):
        scenario, vary = vary, None
    source = read_scenario(scenario)
    if "dask" in source.data:  # an untrusted file could otherwise send the user's code and data to any host
        raise ConfigError(f"{source.where}: dask cannot be set in a file; use --dask")
    data = source.overridden(settings)
    shard, address = _shard(data.pop("shard", None), data.get("out")), data.pop("dask", None)
    if address and settings.get("jobs") is not None:
        raise ConfigError("--jobs and --dask cannot be combined: the cluster determines the number of workers")
    if data.pop("limits", None):
        raise ConfigError("--limit: a study does not check limits; query its results instead")
    if vary:
        stored = data.get("vary", {})
        if not (isinstance(stored, Mapping) and isinstance(vary, Mapping)):
            raise ConfigError("vary: expected a table of settings and their values, such as clients = [1, 10]")
        data["vary"] = {**stored, **plain(vary)}
    if data.get("kind") == "compare":
        del data["kind"]
    if data.get("kind") in (None, "study") and is_failover(data):
        raise ConfigError('a study with failover settings requires kind = "failover"')
    if data.get("kind") == "elections" and "election_timeout_ms" in data:
        data["election_timeout"] = data.pop("election_timeout_ms")
    prepared = prepare_study(data, source.where, notify)
    with (
        closing(Cluster(address, notify or print_note)) if address else nullcontext() as cluster,
        progress_or_default(progress) as on_progress,
    ):
        result = run_study(prepared, data.get("out", ""), data.get("jobs", 0), shard, on_progress, notify, cluster)
    source.print_notes()
    is_partial = shard[1] > 1 and unfinished_runs(result.folder)
    report = None if is_partial else write_study_report(result.folder)
    return StudyResult(**msgspec.structs.asdict(result), report=report)


def _shard(text: str | None, out: str | None) -> tuple[int, int]:
    if text is None:
        return 1, 1
    match = re.fullmatch(r"(\d+)/(\d+)", str(text))
    if match is None or not 1 <= int(match[1]) <= int(match[2]):
        raise ConfigError(f"--shard {text}: expected I/N with I between 1 and N, such as 2/3")
    if not out:
        raise ConfigError(f"--shard {text}: requires --out DIR; the shards may share one folder")
    return int(match[1]), int(match[2])


class Plot(Curves):
    """The result of ``plot``. A notebook shows the figure.

    ``crossings()`` returns the crossovers of its lines, and ``bracket(crossing)`` the measured values around one.
    """

    labels: Mapping[str, str] | None = None
    width = 3.3
    font_size = 8.0
    files: tuple[Path, ...] = ()
    """The files that were written, if ``out`` was given."""

    @property
    def points(self) -> DataFrame:
        """A row per line and x value, with the bounds of the confidence interval."""
        import pandas as pd

        rows = [(line, x, *value) for line, points in self.intervals().items() for x, value in points.items()]
        return pd.DataFrame(rows, columns=["line", self.spec.x, self.spec.y, "low", "high"])

    def figure(
        self, width: float | None = None, font_size: float | None = None, labels: Mapping[str, str] | None = None
    ) -> Figure:
        """Draw the figure. The arguments default to those given to ``plot``."""
        return super().figure(width or self.width, font_size or self.font_size, labels or self.labels)

    def _repr_html_(self) -> str:
        return svg(self.figure()) + "".join(f"<p>{escape(line)}</p>" for line in self.findings())


@accepts_flag_names
def plot(
    folder: str | Path | StudyResult,
    x: str,
    *,
    y: str = "mean_ms",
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
    """Plot the measure ``y`` of a study against the varied setting ``x``.

    ``by`` names a second varied setting; each of its values gets a line. ``where`` selects one value for each of the
    other varied settings. If ``out`` is given, the figure is written there as PDF, SVG and PNG, with a LaTeX table.

    >>> result = consensus_bench.study({"conflict": [0, 100]}, protocols=["epaxos"], clients=1, runs=1, duration=2)
    >>> consensus_bench.plot(result, "conflict").points["mean_ms"].is_monotonic_increasing
    True
    """
    if not 1 <= width <= 40:
        raise ConfigError(f"--width {width:g}: must be between 1 and 40 inches")
    if not 4 <= font_size <= 40:
        raise ConfigError(f"--font-size {font_size:g}: must be between 4 and 40 points")
    check_choice("--metric", metric, ("execute", "commit"))
    path = folder.folder if isinstance(folder, StudyResult) else Path(folder)
    result = Plot(*curves(path, PlotSpec(x, y, by, where or {}, site, metric, ratio_to)))
    result.labels, result.width, result.font_size = labels, width, font_size
    if missing := unfinished_runs(path):
        print_note(f"{missing:,} runs of the study are not finished; repeat `study` with --out {path} to resume")
    if out:
        stem = Path(out) / f"{y}-by-{x}{'-ratio' if ratio_to else ''}"
        result.files = tuple(write(result, stem, labels or {}, width, font_size))
    return result
