"""The life cycle of an experiment's folder: claim it, run or resume the experiment, and publish its tables.

An interrupted folder with the same scenario and code is resumed. A complete one is reused only if ``out`` names it,
all its files are intact, and it runs only shipped code.
Until it is complete, ``.parts`` holds the store. The tables are written at the end, followed by the manifest, which
records whether the folder is complete. The claim, ``.parts/run.json``, says whose it is until the command has ended.
"""

import glob
import os
import shutil
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from contextvars import ContextVar
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, NamedTuple, Protocol

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.contract.phases import phase
from consensus_bench.contract.user_code import pinned, snapshots
from consensus_bench.files.known_files import result_files
from consensus_bench.files.output import check_output, publish, write_error
from consensus_bench.folder.changed_inputs import check_same_data
from consensus_bench.folder.etcd_database import warn_of_database
from consensus_bench.folder.files import PROCESS_FILES, RUNS, derived_files
from consensus_bench.folder.integrity import altered_files, check_manifest, listing
from consensus_bench.folder.manifest_file import SCENARIO_FILE, SIZING_LIMITS, Violation, read_manifest, write_manifest
from consensus_bench.folder.other_releases import this_release
from consensus_bench.folder.tables import Results, Tables, write_tables
from consensus_bench.folder.used_inputs import UsedInputs
from consensus_bench.hosted.protocol import stop_users_hosts
from consensus_bench.inputs.notices import warn_once
from consensus_bench.lab.claim import (
    CLAIM_FILE,
    FOLDER,
    STORED_RUNS,
    Claim,
    check_folder_matches,
    different,
    other_writer,
    read_claim,
    write_claim,
)
from consensus_bench.lab.cluster import ClusterFailed
from consensus_bench.lab.lab import Lab, Notify, Progress, silent
from consensus_bench.lab.lock import is_unlocked, locked
from consensus_bench.lab.manifest import RunOutcome
from consensus_bench.lab.provenance import code_state, specs_of, versions
from consensus_bench.lab.store import Simulator, Store
from consensus_bench.lab.workers import Processes, Workers
from consensus_bench.measure.limits import Limit, LimitCaveats
from consensus_bench.measure.simulate import simulate
from consensus_bench.migrations.manifests import MANIFEST_FORMAT
from consensus_bench.scenario.choices import raised_by_limits
from consensus_bench.scenario.foreign_code import has_foreign_code
from consensus_bench.scenario.ignored import ignored_settings, warn_of
from consensus_bench.scenario.input_names import with_given_names
from consensus_bench.scenario.resolve import Setup
from consensus_bench.scenario.scenario_file import saved_text

_STORE_FILES: Final = (*STORED_RUNS, "*.new")
_FILES: Final = (*_STORE_FILES, CLAIM_FILE)
_reporting: Final[ContextVar[list[OutputFolder] | None]] = ContextVar("reporting", default=None)
"""Inside ``resuming_reports``, the folders that were used."""


class Job(NamedTuple):
    """An experiment whose settings are valid and whose tasks are planned. Nothing has been written yet."""

    protocols: list[str]
    """The labels to which a limit may refer."""
    run: Callable[[Progress], RunOutcome]
    """Executes the unfinished tasks and writes the tables. Raises ``Interrupted`` after Ctrl-C."""
    check_limits: Callable[[list[Limit]], LimitCaveats | None] = lambda _limits: None
    """Raises ``ConfigError`` if these settings do not measure a limited metric."""
    is_shard: bool = False
    """Whether other processes may contribute runs to the folder."""


def planner(
    run: Callable[[Setup, Progress, Notify], RunOutcome],
    check_limits: Callable[[list[Limit], Setup], LimitCaveats | None] = lambda _limits, _setup: None,
) -> Callable[[Setup, str, Notify], Job]:
    """Return the function that plans a kind for which a ``Setup`` is plan enough."""

    def plan(setup: Setup, _where: str, notify: Notify) -> Job:
        labels = [entry.label for entry in setup.entries]
        return Job(labels, lambda progress: run(setup, progress, notify), lambda limits: check_limits(limits, setup))

    return plan


type Experiment = Callable[[Setup, Lab], Results | None]
"""Asks the lab for runs and returns their tables, or None if a closed lab has too few."""


def run_scenario(
    experiment: Experiment,
    setup: Setup,
    files: Sequence[str],
    progress: Progress = silent,
    notify: Notify = None,
    elsewhere: Iterable[Setup] = (),
) -> RunOutcome:
    """Run or resume ``experiment`` in the scenario's folder, which may get the ``files``.

    ``elsewhere`` are the setups of those runs that use other sites of the user's latency table.
    """
    scenario = setup.scenario
    inputs = UsedInputs.of(setup)
    for each in elsewhere:
        inputs.add(each)
    warn_of(ignored_settings(setup).values())
    warn_of_database(setup)

    saved: Tables = {SCENARIO_FILE: saved_text(scenario)}
    folder = OutputFolder(
        scenario.name,
        scenario.identity(),
        code_state(setup),
        scenario.out,
        files,
        saved=saved,
        record_inputs=partial(inputs.write, scenario.identity()),
        specs=specs_of(setup),
        sizing_limits=scenario.limits if raised_by_limits(scenario) else (),
    )
    workers = Processes(scenario.jobs)
    return conduct(partial(experiment, setup), folder, workers, progress, notify, folder.draft).outcome


def conduct[R](
    experiment: Callable[[Lab], R],
    folder: Folder[R],
    workers: Workers,
    progress: Progress = silent,
    notify: Notify = None,
    draft: Callable[[Tables], Path] | None = None,
) -> RunFolder:
    """Run or resume ``experiment`` in ``folder``, unless that is complete.

    After Ctrl-C, the experiment is called once more with a closed lab, so that the same code makes the partial tables.
    Then ``Interrupted`` is raised.
    """
    if folder.is_complete():
        return RunFolder(folder.path, read_manifest(folder.path) or {}, reused=True)

    stop_users_hosts()
    stop: BaseException | None = None
    with folder.opened() as store, pinned(snapshots()):
        try:
            with Lab(store, workers, progress, notify, draft) as lab:
                results = experiment(lab)
        except (KeyboardInterrupt, ClusterFailed) as error:
            stop = error
            lab = Lab(store.closed())
            results = experiment(lab)
        with phase("writing the tables"):
            folder.finish(results, lab)

    if isinstance(stop, ClusterFailed):
        kept = f"{lab.finished:,} of {lab.planned:,} runs are finished and kept in {folder.path}"
        raise ClusterFailed(f"{stop}; {kept}; the same command resumes, also without --dask") from stop
    if stop:
        raise Interrupted(folder.path, lab.finished, lab.planned) from None
    return RunFolder(folder.path, read_manifest(folder.path) or {}, reused=False)


class Interrupted(KeyboardInterrupt):
    """Raised on Ctrl-C. ``folder`` holds ``finished`` of the ``planned`` runs. Repeating the command runs the rest."""

    def __init__(self, folder: Path, finished: int, planned: int) -> None:
        super().__init__(f"{finished} of {planned} runs are finished and kept in {folder}")
        self.folder = folder
        self.finished = finished
        self.planned = planned


class RunFolder(NamedTuple):
    """The folder of an experiment that has ended. ``reused`` is true if it was complete before."""

    path: Path
    manifest: dict[str, Any]
    reused: bool

    @property
    def outcome(self) -> RunOutcome:
        """The checks of a benchmark."""
        violations = msgspec.convert(self.manifest["violations"], list[Violation])
        return RunOutcome(self.path, violations, self.manifest["undecided"], self.manifest["runs"], self.reused)


class Folder[R](Protocol):
    """Where an experiment keeps its runs, and what it returns."""

    @property
    def path(self) -> Path: ...

    def is_complete(self) -> bool:
        """Whether the folder already has all results of this scenario and code."""
        ...

    def opened(self) -> AbstractContextManager[Store]:
        """Lock the folder and yield its store. Raises ``ConfigError`` if it is in use, or holds anything else."""
        ...

    def finish(self, results: R, lab: Lab) -> None:
        """Write the ``results`` and the manifest. They are partial if the lab is closed."""
        ...


@contextmanager
def resuming_reports() -> Iterator[None]:
    """Let complete folders keep their claims until the block succeeds.

    A command that is interrupted while it prints or writes its report then finds its folder again without ``out``.
    """
    if _reporting.get() is not None:
        yield
        return

    folders: list[OutputFolder] = []
    token = _reporting.set(folders)
    try:
        yield
    finally:
        _reporting.reset(token)
    for folder in folders:
        folder.release()


class OutputFolder:
    """Implements ``Folder`` for an experiment that returns ``Results``, or None if too few runs are finished.

    ``scenario`` and ``code["sha256"]`` identify the experiment. ``out`` overrides the default folder, which is named
    after the time and ``name``. ``files`` lists all possible outputs. ``saved`` are the files that describe the
    scenario, and ``record_inputs`` stages its input data. ``specs`` are the protocols and processes.
    ``sizing_limits`` have made the runs longer or more.
    """

    def __init__(
        self,
        name: str,
        scenario: dict[str, Any],
        code: dict[str, Any],
        out: Path | str | None = None,
        files: Sequence[str] = (),
        *,
        saved: Tables | None = None,
        record_inputs: Callable[[Path, Path], None] = lambda _stage, _folder: None,
        specs: Iterable[str] = (),
        sizing_limits: Sequence[str] = (),
        simulator: Simulator = simulate,
    ) -> None:
        self._name = name
        self._code = code
        self._files = files
        self._saved = saved or {}
        self._record_inputs = record_inputs
        self._simulator = simulator
        self._has_foreign_code = has_foreign_code(specs)
        """No hash covers all that such code loads, so its complete results are never reused."""
        created = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        self._claim = Claim(scenario, code["sha256"], created, this_release(), tuple(sizing_limits))
        self._started = time.monotonic()
        self._written: Tables = {}
        self._published: set[str] = set()

        self.path = Path(out) if out else self._unfinished() or new_folder(name)
        self._parts = self.path / FOLDER
        self.stage = self._parts / "staging"
        """Holds the new files until they are published."""

        reporting = _reporting.get()
        keeps_claim = reporting is not None and not (out or self._has_foreign_code)
        self._obsolete_parts = _STORE_FILES if keeps_claim else _FILES
        if reporting is not None:
            reporting.append(self)

    def _unfinished(self) -> Path | None:
        """Find the newest unlocked folder in ``results/runs`` with an interrupted run of this scenario and code."""
        return next(
            (each for each in named_folders(self._name) if self._owns(read_claim(each)) and is_unlocked(each)), None
        )

    def _owns(self, claim: Claim | None) -> bool:
        own = self._claim
        return claim is not None and claim.code == own.code and not different(claim.scenario, own.scenario)

    def is_complete(self) -> bool:
        if self._has_foreign_code or not self._has_all_results():
            return False
        with TemporaryDirectory() as stage:  # the hash of the code lacks the sites that a search has chosen
            self._record_inputs(Path(stage), self.path)
            check_same_data(self.path, Path(stage))
        return True

    def _has_all_results(self) -> bool:
        check_manifest(self.path)
        manifest = read_manifest(self.path) or {}
        code = manifest.get("code")
        if not (isinstance(code, dict) and code.get("sha256") == self._claim.code and manifest["complete"]):
            return False
        is_same = with_given_names(manifest["scenario"]) == with_given_names(self._claim.scenario)
        return is_same and not altered_files(self.path)

    @contextmanager
    def opened(self) -> Iterator[Store]:
        scenario = self._claim.scenario
        check_folder_matches(self.path, scenario)
        check_output(self.path, *self._outputs(), *map(glob.escape, altered_files(self.path)))

        with locked(self.path):
            check_folder_matches(self.path, scenario)  # the folder may have changed before the lock was acquired
            try:
                self._stage_settings()
                self._take_over()
                yield Store(self._parts, self._claim.code, self._simulator)
            finally:
                self._tidy()

    def _outputs(self) -> list[str]:
        return [*self._files, *(PROCESS_FILES if self._claim.scenario.get("processes") else ())]

    def _stage_settings(self) -> None:
        """Stage the scenario and its input data. Raises ``ConfigError`` if the folder has a result of other data."""
        shutil.rmtree(self.stage, ignore_errors=True)  # left over from a killed process
        try:
            self.stage.mkdir(parents=True)
        except OSError as error:
            raise write_error(self.path, error) from error
        self._record_inputs(self.stage, self.path)
        check_same_data(self.path, self.stage)
        write_tables(self.stage, self._saved)

    def release(self) -> None:
        """Remove the claim of a complete folder, and whatever a killed process left of its store."""
        if not self._parts.exists():
            return
        with suppress(ConfigError), locked(self.path):  # unless another process has taken the folder since
            if self._owns(read_claim(self.path) or self._claim) and self._has_all_results():
                self._clear(_FILES)
                self._tidy()

    def _tidy(self) -> None:
        shutil.rmtree(self.stage, ignore_errors=True)
        with suppress(OSError):  # it holds runs, or a file of the user's
            self._parts.rmdir()

    def _take_over(self) -> None:
        """Continue this experiment's store. One that other code wrote is discarded."""
        known = read_claim(self.path)
        if known and self._owns(known):
            self._claim = known
        else:
            if known and (release := other_writer(self.path)):
                warn_once(f"{self.path}: {release} began this run, so it starts again")
            self._clear(_FILES)
        write_claim(self.path, self._claim)

    def _clear(self, patterns: Iterable[str]) -> None:
        for pattern in patterns:
            for part in sorted(self._parts.glob(pattern)):
                part.unlink()

    def draft(self, tables: Tables) -> Path:
        """Write those ``tables`` that are new to ``stage``, and return that."""
        new = {name: table for name, table in tables.items() if self._written.get(name) is not table}
        write_tables(self.stage, new)
        self._written |= new
        return self.stage

    def publish(self, *beside: str) -> None:
        """Move the staged files into the folder at once. They and the files ``beside`` them belong to the result."""
        self._published.update(publish(self.stage, self.path), beside)

    def finish(self, results: Results | None, lab: Lab) -> None:
        """Publish the tables and then the manifest. A complete folder needs its store no longer.

        Former complete results stay whole until the new ones are complete too. Then nothing remains of them.
        """
        is_complete = not lab.is_closed
        if not is_complete and (read_manifest(self.path) or {}).get("complete"):
            return
        if results is None:
            self.publish()
            return

        self._published.update(publish(self.draft(results.tables), self.path, self._former_files()))
        manifest = {
            "format": MANIFEST_FORMAT,
            "name": self._name,
            "created": self._claim.created,
            "wall_seconds": round(time.monotonic() - self._started, 3),
            "complete": is_complete,
            "runs": results.runs if is_complete else lab.finished,
            "planned_runs": results.runs if is_complete else lab.planned,
            "code": {"version": this_release(), **self._code},
            "versions": versions(),
            "scenario": self._claim.scenario,
            **({SIZING_LIMITS: self._claim.sizing_limits} if self._claim.sizing_limits else {}),
        }
        write_manifest(self.path, manifest | results.manifest | listing(self.path, self._published))
        if is_complete:
            self._clear(self._obsolete_parts)

    def _former_files(self) -> set[str]:
        """Name the files that a former result, or its report, may have left."""
        outputs = (file for pattern in self._outputs() for file in self.path.glob(pattern))
        names = {file.relative_to(self.path).as_posix() for file in outputs}
        return {*names, *result_files(read_manifest(self.path) or {}), *derived_files(self.path)} - self._published


def named_folders(name: str) -> list[Path]:
    """Return the folders that ``new_folder`` has created for ``name``, the newest first."""
    return sorted(RUNS.glob(f"*-{name}"), reverse=True)


def new_folder(name: str) -> Path:
    """Create a unique folder ``results/runs/<time>-<name>``."""
    stamp = datetime.now().strftime("%Y%m%d-%H%M%S")
    folder = RUNS / f"{stamp}-{name}"
    number = 2
    while True:
        try:
            folder.mkdir(parents=True)
        except OSError as error:
            if not os.path.lexists(folder):  # on Windows, a file in place of a parent also raises FileExistsError
                raise write_error(folder, error, "give --out DIR") from error
            folder = RUNS / f"{stamp}-{number}-{name}"
            number += 1
        else:
            return folder
