"""Opens rows of a study, by simulating them again with their own command."""

import math
import re
from collections.abc import Iterator, Mapping
from functools import partial
from os import PathLike
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from consensus_bench.api.keywords import plain
from consensus_bench.api.scenarios import Source, read_scenario
from consensus_bench.contract.errors import ConfigError
from consensus_bench.experiments.study.rows import PROTOCOL, StudyRow, selected_rows
from consensus_bench.experiments.table_kinds import TABLE_KINDS
from consensus_bench.folder.integrity import check_tables
from consensus_bench.folder.manifest_file import SCENARIO_FILE, STUDY_ROW, read_manifest, write_manifest
from consensus_bench.folder.other_releases import other_release
from consensus_bench.folder.study import stored_keys
from consensus_bench.inputs.notices import warn_and_keep
from consensus_bench.lab.in_memory import held_in
from consensus_bench.report.study.folder import StudyReport
from consensus_bench.scenario.saved_inputs import warn_of_changed_inputs
from consensus_bench.scenario.scenario import MAX_NAME
from consensus_bench.scenario.study import KIND, StudyOptions
from consensus_bench.scenario.study_grid import Point, format_point

if TYPE_CHECKING:
    from pandas import DataFrame

    from consensus_bench.api.results import BenchmarkResult

_HISTOGRAM_ERROR: Final = 0.005
"""A study of latency takes its percentiles from histograms, which have this relative error."""
_ROUNDING: Final = 2e-6


def rerun_rows(
    folder: str | PathLike[str], where: Mapping[str, Any], options: Mapping[str, Any], *, only_one: bool
) -> list[BenchmarkResult]:
    """Run the rows of the study in ``folder`` that match ``where``. ``options`` are settings that change no result."""
    from consensus_bench.api.running import run_experiment

    sources = row_sources(Path(folder) / SCENARIO_FILE, plain(where), only_one=only_one)
    return [run_experiment(None, source, options) for source in sources]


def row_sources(file: Path, where: Mapping[str, Any], *, only_one: bool = True) -> list[Source]:
    """Return the scenario of each row of the study ``file`` that matches ``where``."""
    source = read_scenario(file)
    if source.kind != KIND:
        raise ConfigError(f"--where: {file} is no study, because it varies nothing")
    settings = source.settings(StudyOptions, {})
    rows = selected_rows(settings, where, source.where, only_one=only_one)
    warn_of_changed_inputs(settings.data, file.parent)

    study = _stored_study(file)
    found = []
    for row in rows:
        data = row.settings | {"name": _name(settings.data.get("name", KIND), row)}
        if study and data.get("precision") and (seeds := _stored_seeds(study, row.where)):
            data = {key: value for key, value in data.items() if key not in ("precision", "seed")} | {"seeds": seeds}
        prefix = "" if held_in(data) else source.where  # this process may still have the objects
        on_result = partial(_record_origin, file, study, row)
        found.append(Source(data, prefix, source.notes, is_saved=True, on_result=on_result))
    return found


def _stored_study(file: Path) -> StudyReport | None:
    """Open the study that saved ``file``, if it has any results."""
    folder = file.parent
    is_saved = file.name == SCENARIO_FILE and (read_manifest(folder) or {}).get("kind") == KIND
    if not (is_saved and (stored_keys(folder) or any(folder.glob("results/*.parquet")))):
        return None
    check_tables(folder)
    return StudyReport(folder)


def _name(study: str, row: StudyRow) -> str:
    return re.sub(r"[^A-Za-z0-9._]+", "-", f"{study} {format_point(row.where)}")[:MAX_NAME]


def _at(table: DataFrame, where: Point) -> DataFrame:
    """Select the rows of a study's ``table`` that have these values."""
    for key, value in where.items():
        table = table[table[key] == value]
    return table


def _stored_seeds(study: StudyReport, where: Point) -> list[int]:
    return [int(seed) for seed in _at(study.results, where)["seed"].unique()]


def _record_origin(file: Path, study: StudyReport | None, row: StudyRow, folder: Path, is_changed: bool) -> None:
    """Note in the result's manifest which row it is, and warn if it departs from the stored one."""
    if is_changed:
        return
    manifest = read_manifest(folder) or {}
    where = {key: value for key, value in row.where.items() if key != PROTOCOL}
    origin = {"study": file.resolve().parent.name, "where": where}
    if manifest.get(STUDY_ROW) != origin:
        write_manifest(folder, manifest | {STUDY_ROW: origin})

    if study and row.kind not in TABLE_KINDS and (change := next(_changes(study, row, folder), "")):
        release = other_release(study.manifest)
        cause = f"{release} ran the study" if release else "the code or an input has changed since"
        warn_and_keep(f"this does not repeat the study's row {format_point(row.where)}, because {cause}: {change}")


def _changes(study: StudyReport, row: StudyRow, folder: Path) -> Iterator[str]:
    """Describe each score that differs from the stored one. A shard lacks some runs, and so the scores of some."""
    from consensus_bench.api.loading import load

    run = load(folder)
    stored = study.scores.reset_index()
    for index, scores in run.scores.iterrows():
        labels = dict(
            zip(map(str, run.scores.index.names), index if isinstance(index, tuple) else [index], strict=True)
        )
        where: dict[str, Any] = {key: label for key, label in labels.items() if key in stored}
        where |= row.where
        if {*_stored_seeds(study, where)} != {*_seeds_of(run.manifest)}:
            continue

        former = _at(stored, where).iloc[0]
        for name in (name for name in run.scores.columns if name in study.scores):
            error = _HISTOGRAM_ERROR if row.kind == "compare" and "_ms" in name else 0
            if not _is_close(scores[name], former[name], error):
                yield f"{name} of {where[PROTOCOL]} was {former[name]:.6g}, and is now {scores[name]:.6g}"


def _seeds_of(manifest: Mapping[str, Any]) -> list[int]:
    seeds = manifest.get("seeds") or manifest["scenario"]["seed"]
    return seeds if isinstance(seeds, list) else [seeds]


def _is_close(new: float, former: float, error: float) -> bool:
    """An earlier release may lack a score."""
    return math.isnan(former) or math.isclose(new, former, rel_tol=error, abs_tol=_ROUNDING)
