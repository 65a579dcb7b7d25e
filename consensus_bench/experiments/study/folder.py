"""The folder of a study. Unlike others, it keeps its store, may be shared by shards, and accepts a larger study."""

import time
import tomllib
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.contract.user_code import pinned
from consensus_bench.experiments.study.parts import Part
from consensus_bench.experiments.study.repeat import Repeat, discard_repeats
from consensus_bench.experiments.study.spec import Study, identity_of, more_for_precision, violation, with_seeds
from consensus_bench.experiments.study.store import table_of, write_plan, write_results
from consensus_bench.files.input_records import INDEX, relative_name
from consensus_bench.files.output import check_output, remove, writing
from consensus_bench.files.shell import quoted
from consensus_bench.files.signatures import MANIFEST
from consensus_bench.files.toml import load_toml
from consensus_bench.folder.changed_inputs import check_same_data
from consensus_bench.folder.files import STUDY_FILES, derived_files
from consensus_bench.folder.integrity import check_manifest, listing
from consensus_bench.folder.manifest_file import (
    DEFAULT_LOAD,
    SCENARIO_FILE,
    SIZING_LIMITS,
    Violation,
    read_manifest,
    write_manifest,
)
from consensus_bench.folder.other_releases import other_release
from consensus_bench.folder.study import (
    PLAN_FILE,
    POOLED_FILE,
    RESULTS,
    RUN_FILES,
    SHARD_TABLE,
    how_to_finish,
    stored_keys,
    stored_result,
)
from consensus_bench.folder.tables import write_tables
from consensus_bench.inputs.notices import warn_once
from consensus_bench.lab.claim import FOLDER, different
from consensus_bench.lab.in_memory import held_in
from consensus_bench.lab.lab import Lab
from consensus_bench.lab.lock import is_unlocked, locked
from consensus_bench.lab.manifest import RunOutcome
from consensus_bench.lab.output_folder import named_folders, new_folder
from consensus_bench.lab.patches import patches_of
from consensus_bench.lab.provenance import versions
from consensus_bench.lab.store import Store
from consensus_bench.measure.execution import NO_ERROR
from consensus_bench.measure.metrics.intervals import MAX_RUNS, more_seeds
from consensus_bench.migrations.manifests import MANIFEST_FORMAT
from consensus_bench.migrations.nested import dotted
from consensus_bench.scenario.fields import table_at
from consensus_bench.scenario.foreign_code import has_foreign_code
from consensus_bench.scenario.ignored import for_manifest
from consensus_bench.scenario.profile_tables import resolved
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.scenario_file import read_given
from consensus_bench.scenario.study import KIND, StudyOptions
from consensus_bench.simulation.profiles import DEFAULT_PROFILE


class Executed(NamedTuple):
    """A study with the seeds that its precision has added, and those runs that killed their process."""

    study: Study
    lost: Sequence[Part] = ()
    is_reused: bool = False


class StudyFolder:
    """Implements ``Folder``. ``workers`` lists the package versions of Dask's workers, as they respond."""

    outcome: RunOutcome
    """That of this shard, once it has ended."""

    def __init__(self, study: Study, out: str, shard: tuple[int, int], workers: Sequence[dict[str, str]]) -> None:
        self.path = Path(out) if out else _earlier_folder(study, shard) or new_folder(study.name)
        self._study = study
        self._shard = shard
        self._is_whole = shard[1] == 1
        self._workers = workers
        self._inputs: list[str] = []
        """The files that record the input data."""
        self._keeps_scenario = False
        self._repeat: Repeat | None = None
        self._started = time.monotonic()
        self._shard_mark = self.path / RUN_FILES / ".sharded"
        """Exists from a shard that runs a user's code until a merge that finds the same values in all runs."""

    def is_complete(self) -> bool:
        """Even with all runs stored, the table may lack those of a merged shard, or further combinations."""
        return False

    @contextmanager
    def opened(self) -> Iterator[Store]:
        folder = self.path
        with locked(folder, self._shard), pinned(self._study.sources):
            check_manifest(folder)
            _check_results(self._study, folder)
            unrepeatable = _unrepeatable_runs(self._study, folder) if self._is_whole else set()
            study = self._study if unrepeatable else with_stored_seeds(self._study, folder)
            _check_folder(study, folder, unrepeatable)
            if self._is_whole and not (unrepeatable or self._shard_mark.exists()):
                _check_values(study, folder)
            self._keeps_scenario = _has_users_scenario(folder, study)

            if self._is_whole:
                _remove_half_written(folder)
            outdated = unrepeatable or _runs_to_repeat(study, folder, self._shard)
            if unrepeatable or not outdated:
                discard_repeats(folder, self._shard)
            if outdated and _has_finished(study, folder, self._shard):
                self._repeat = Repeat(folder, self._shard, outdated)
                self._repeat.start({run.key for run in study.shard(*self._shard)} & stored_keys(folder))
            else:
                for key in outdated:
                    Store(folder / RUN_FILES).file(key).unlink()
                self._prepare(study)
            yield Store(self.working_path / RUN_FILES)

    @property
    def working_path(self) -> Path:
        """The folder that gets the runs of this call."""
        return self._repeat.path if self._repeat else self.path

    def _prepare(self, study: Study) -> None:
        """Make the folder that of ``study``, and mark it as unfinished if it lacks any run."""
        folder = self.path
        for name in (RUN_FILES, RESULTS):
            (folder / name).mkdir(exist_ok=True)
        if not self._is_whole and any(run.values for run in study.runs.values()):
            self._shard_mark.touch()
        has_grown = (read_manifest(folder) or {}).get("planned_runs", len(study.runs)) != len(study.runs)
        if has_grown or {run.key for run in study.shard(*self._shard)} - stored_keys(folder):
            _drop_outdated(folder, has_grown=has_grown)
            self._write_manifest(Executed(study))
        with writing(folder) as stage:
            study.inputs.write(study.identity(), stage, folder)
            self._inputs = [file.relative_to(stage).as_posix() for file in stage.rglob("*") if file.is_file()]
            if not self._keeps_scenario:
                write_tables(stage, {SCENARIO_FILE: study.saved_text()})

    def finish(self, results: Executed, lab: Lab) -> None:
        """Write this shard's table, and the manifest of all shards. An unfinished repeat changes neither."""
        study = results.study
        if self._repeat and lab.is_closed:
            return
        if self._repeat:
            self._repeat.replace_former_runs()
            self._prepare(study)
            write_plan(study, self.path)
        remove(self.path, derived_files(self.path))
        write_results(study, self.path, self._shard)
        if names := _names_with_other_values(study, self.path):  # only now, because other shards may have run meanwhile
            study = _with_warning_of_values(study, names)
        elif self._is_whole:
            self._shard_mark.unlink(missing_ok=True)
        self.outcome = self._outcome_of(study.shard(*self._shard), results)
        tables = [table_of(self._shard), *([POOLED_FILE] if self._is_whole else [])]  # other shards may replace theirs
        written = [name for name in (*tables, *self._inputs) if (self.path / name).exists()]
        self._write_manifest(results._replace(study=study), written)

    def _outcome_of(self, runs: Iterable[Part], executed: Executed) -> RunOutcome:
        violations: list[Violation] = []
        undecided: list[str] = []
        finished = 0
        for found in filter(None, (stored_result(self.path, run.key) for run in runs)):
            finished += 1
            violations += found.violations
            undecided += (
                f"{v.protocol}, seed {v.seed}, {v.purpose}: {v.property}: {v.detail}" for v in found.undecided
            )
        cause = "its process ended abruptly, perhaps for lack of memory"
        violations += [violation(run, NO_ERROR, cause) for run in executed.lost]
        return RunOutcome(self.path, violations, undecided, finished, reused=executed.is_reused)

    def _write_manifest(self, executed: Executed, files: Sequence[str] = ()) -> None:
        study = executed.study
        before = (read_manifest(self.path) or {}).get("worker_versions", [])
        seen = [*before, *(each for each in self._workers if each not in before)]
        while True:
            result = self._outcome_of(study.runs.values(), executed)
            manifest = _manifest(study, self._started, result) | listing(self.path, files)
            write_manifest(self.path, manifest | ({"worker_versions": seen} if seen else {}))
            # Repeat if the last shard finished meanwhile, because this write may have replaced its final manifest.
            if result.runs == len(study.runs) or not all(stored_result(self.path, key) for key in study.runs):
                return


def with_stored_seeds(study: Study, folder: Path) -> Study:
    """Add the runs that the requested precision needs, as far as the finished ones in ``folder`` tell."""
    while more := more_for_precision(study, partial(stored_result, folder)):
        study = more
    return study


def _stored_identity(study: Study) -> dict[str, Any]:
    """Return the scenario as a manifest has it, with lists for tuples."""
    return msgspec.json.decode(msgspec.json.encode(study.identity()), type=dict[str, Any])


def _unrepeatable_runs(study: Study, folder: Path) -> set[str]:
    """Return an earlier call's runs of this study if no source describes its code, which may thus have changed."""
    identity = _stored_identity(study)
    earlier = (read_manifest(folder) or {}).get("scenario", {})
    is_unrepeatable = held_in((earlier, identity)) or any(patches_of(study.data.get("protocols", Scenario().protocols)))
    return stored_keys(folder) if is_unrepeatable and not different(earlier, identity) else set()


def _drop_outdated(folder: Path, *, has_grown: bool) -> None:
    """Delete what was made from fewer runs, because this call may end before it replaces that.

    Unless the study has grown, its tables stay: other shards may have written them.
    """
    if has_grown:
        for file in (*folder.glob(f"{RESULTS}/*.parquet"), folder / PLAN_FILE):
            file.unlink(missing_ok=True)  # another shard may have removed it already
    remove(folder, [*derived_files(folder), POOLED_FILE])


def _remove_half_written(folder: Path) -> None:
    """Delete the temporary files of killed processes."""
    for pattern in (f"{RUN_FILES}/.*.msgpack.*.new", f"{RESULTS}/.*.new"):
        for file in folder.glob(pattern):
            file.unlink()


def _runs_to_repeat(study: Study, folder: Path, shard: tuple[int, int]) -> list[str]:
    """Return the keys of the runs that execute a user's code, if this very command has finished in ``folder``.

    No hash covers all that such code loads. A precision chooses the seeds of all protocols together, so it repeats all.
    """
    runs = study.shard(*shard)
    foreign = {specs for specs in {run.specs for run in runs} if has_foreign_code(specs)}
    if not (foreign and _has_finished(study, folder, shard)):
        return []
    return sorted(stored_keys(folder)) if study.setups else [run.key for run in runs if run.specs in foreign]


def _has_finished(study: Study, folder: Path, shard: tuple[int, int]) -> bool:
    """Whether a call would only repeat the last one, rather than resume it, enlarge the study or merge shards."""
    manifest = read_manifest(folder) or {}
    if different(manifest.get("scenario", {}), _stored_identity(study)):
        return False
    if shard[1] > 1:
        return (folder / table_of(shard)).exists() and {run.key for run in study.shard(*shard)} <= stored_keys(folder)
    return bool(manifest["complete"]) and {*folder.glob(f"{RESULTS}/*.parquet")} <= {folder / table_of(shard)}


def _earlier_folder(study: Study, shard: tuple[int, int]) -> Path | None:
    """Find the newest folder under ``results/runs`` that holds this study, and can be written.

    A finished study of a user's code stays as it is, because its runs would be replaced.
    """
    identity = _stored_identity(study)
    for folder in named_folders(study.name):
        with suppress(ConfigError):  # an input file has changed, or the folder is edited or damaged
            check_manifest(folder)
            found = read_manifest(folder) or {}
            same = found.get("kind") == KIND and found["scenario"] == identity
            if same and found["code"]["sha256"] == study.code["sha256"] and is_unlocked(folder):
                _check_folder(with_stored_seeds(study, folder), folder)
                _check_values(study, folder)
                _has_users_scenario(folder, study)
                return None if _runs_to_repeat(study, folder, shard) else folder
    return None


def _check_folder(study: Study, folder: Path, outdated: Collection[str] = ()) -> None:
    """Raise ``ConfigError`` if the folder holds anything but this study, some of its runs, and ``outdated`` ones."""
    manifest = read_manifest(folder)
    check_output(folder, MANIFEST, POOLED_FILE, INDEX, *STUDY_FILES)
    if (folder / FOLDER).exists() or (manifest is not None and manifest.get("kind") != KIND):
        raise ConfigError(f"out '{folder}': holds a run of another kind; choose another folder")
    tables = folder / RESULTS
    files = {path for path in (tables, folder / RUN_FILES) if path.exists() and not path.is_dir()}
    # pandas reads every visible file in this folder as part of the results table.
    files |= {path for path in tables.glob("[!.]*") if not SHARD_TABLE.fullmatch(path.name)}
    if files:
        name = min(files).relative_to(folder)
        raise ConfigError(f"out '{folder}': contains unrelated files; choose another folder or move {name}")
    if manifest is None and not stored_keys(folder):  # otherwise, each table is made anew from the runs
        check_output(folder, f"{RESULTS}/*.parquet")
    others = len(stored_keys(folder).difference(study.runs, outdated, _of_further_seeds(study, folder)))
    if others and manifest and other_release(manifest):
        raise ConfigError(f"out '{folder}': holds runs that cannot be reused; {how_to_finish(folder)}")
    if others:
        raise ConfigError(
            f"out '{folder}': holds {others} runs with other settings or other code; choose another folder or remove "
            "this one"
        )


def _check_results(study: Study, folder: Path) -> None:
    """Raise ``ConfigError`` if the folder has results of other settings, data or code, but no longer their runs."""
    manifest = read_manifest(folder) or {}
    if manifest.get("kind") != KIND or manifest.get("runs", 0) <= len(stored_keys(folder)):
        return
    if different(manifest["scenario"], _stored_identity(study)) or manifest["code"]["sha256"] != study.code["sha256"]:
        raise ConfigError(
            f"out '{folder}': holds results with other settings or other code; choose another folder or remove this one"
        )
    with TemporaryDirectory() as stage:
        study.inputs.write(study.identity(), Path(stage), folder)
        check_same_data(folder, Path(stage))


def _of_further_seeds(study: Study, folder: Path) -> set[str]:
    """Return the keys of all runs that the precision may add, if an unreadable run hides which of them it did."""
    if not study.setups or all(stored_result(folder, key) for key in stored_keys(folder) & study.runs.keys()):
        return set()
    possible = (with_seeds(setup, more_seeds(setup.scenario.seeds, MAX_RUNS)) for setup in study.setups)
    return {part.key for parts in possible for part in parts}


def _names_with_other_values(study: Study, folder: Path) -> str:
    """Name the user's classes and processes that had other values in a finished run than they have now."""
    finished = ((run, found) for run in study.runs.values() if run.values and (found := stored_result(folder, run.key)))
    names = {name for run, found in finished for name, _ in set(run.values) - set(found.values)}
    return ", ".join(sorted(names))


def _check_values(study: Study, folder: Path) -> None:
    """Raise ``ConfigError`` if the folder holds runs in which the user's code had other values."""
    if names := _names_with_other_values(study, folder):
        raise ConfigError(
            f"out '{folder}': holds runs with other values in {names}; choose another folder or remove this one"
        )


def _with_warning_of_values(study: Study, names: str) -> Study:
    """Warn that shards had other values. They are accepted, because the difference may be only a shard's number."""
    warning = (
        f"the results include runs with other values in {names}; unless only a shard's number or the like differs, "
        "repeat the study in a new folder"
    )
    warn_once(warning)
    return msgspec.structs.replace(study, ignored=(*study.ignored, warning))


def _has_users_scenario(folder: Path, study: Study) -> bool:
    """Whether the user wrote or edited the folder's scenario file, which must then not be overwritten.

    Raises ``ConfigError`` if such a file describes a different study.
    """
    try:
        check_output(folder, SCENARIO_FILE)
    except ConfigError:
        with suppress(ConfigError):
            saved = read_given(folder / SCENARIO_FILE, lambda _text: None, lambda _data: StudyOptions)
            written = identity_of(StudyOptions.of(saved.values).data)
            stated = identity_of(study.given.values)
            file_profile, study_profile = (resolved(data.get("profile", DEFAULT_PROFILE)) for data in (written, stated))
            may_differ = {"name", "defaults", "profile", *study.given.for_limits}
            is_same = file_profile == study_profile and set(different(written, stated)) <= may_differ
            if is_same and not _has_other_defaults(folder / SCENARIO_FILE, study):
                return True
        raise
    return False


def _has_other_defaults(file: Path, study: Study) -> bool:
    """Whether the scenario ``file`` gives an option another default than ``study`` has. It may omit any."""
    own = dict(dotted(table_at(tomllib.loads(study.saved_text()), "defaults")))
    stated = dotted(table_at(load_toml(file, "a scenario in TOML"), "defaults"))
    return any(own.get(key, value) != value for key, value in stated)


def _manifest(study: Study, started: float, result: RunOutcome) -> dict[str, Any]:
    return {
        "format": MANIFEST_FORMAT,
        "kind": KIND,
        "name": study.name,
        "wall_seconds": round(time.monotonic() - started, 3),
        "command": quoted("consensus-bench", "study", relative_name(str(result.folder / SCENARIO_FILE))),
        "complete": result.runs == len(study.runs),
        "runs": result.runs,
        "planned_runs": len(study.runs),
        "violations": result.violations,
        "undecided": result.undecided,
        "shares": _shares(study),
        "leaderless": study.leaderless,
        **({"counts_replies": study.counts_replies} if study.counts_replies else {}),
        "code": study.code,
        "versions": versions(),
        "scenario": study.identity(),
        **({DEFAULT_LOAD: True} if study.has_default_load else {}),
        **({SIZING_LIMITS: study.sizing_limits} if study.sizing_limits else {}),
        **({"workload_reading": study.reading} if study.reading else {}),
        **({"setup": study.setup} if study.setup else {}),
        **({"roles": study.roles} if study.roles else {}),
        **for_manifest(study.ignored),
    }


def _shares(study: Study) -> dict[str, float] | None:
    """Return the weight of each client site, or None if the weights differ between runs."""
    scenarios = (run.scenario for run in study.runs.values() if run.latency_run)
    found = dict.fromkeys(pair for each in scenarios if isinstance(each, Scenario) for pair in each.shares.items())
    shares = dict(found.keys())
    return shares if len(shares) == len(found) else None
