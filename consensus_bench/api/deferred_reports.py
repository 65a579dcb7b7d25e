"""Defers the report of a run (``--no-report``), and writes the report of any run folder.

The player's scenes are the only part of a report that needs the run's protocols and input files, which a scenario may
name by relative paths. A deferred run therefore leaves a note with its working directory. Only a folder with that note
is rerun, and only if all its code is part of this package: a folder may come from someone else.
"""

from __future__ import annotations

import json
import shutil
import sys
from collections.abc import Callable, Iterator
from contextlib import chdir, contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NamedTuple

from consensus_bench.api.kinds import kind_at
from consensus_bench.api.uncompiled import call_uncompiled
from consensus_bench.contract.errors import ConfigError
from consensus_bench.contract.output import writing
from consensus_bench.contract.phases import phase
from consensus_bench.contract.shell import quoted
from consensus_bench.experiments.config.foreign_code import foreign_code
from consensus_bench.experiments.config.resolve import prepare
from consensus_bench.experiments.config.scenario import Scenario, make_scenario
from consensus_bench.experiments.failover.scenario import Failover, prepare_failover
from consensus_bench.experiments.runs.checkpoints import MANIFEST, read_manifest
from consensus_bench.experiments.runs.provenance import code_hash
from consensus_bench.experiments.runs.typed_manifest import Manifest
from consensus_bench.inputs.notices import warn_once
from consensus_bench.report.common.pages.write import remove_report
from consensus_bench.report.failover.results import FailoverResults
from consensus_bench.report.player.stored import DEFERRED_FILE, read_scenes, remove_scenes

_KINDS_WITH_SCENES: Final = ("compare", "failover")


class _Inputs(NamedTuple):
    """The ``directory`` that has a run's input files, and whether they or this program have changed."""

    directory: Path
    have_changed: bool


def defer_report(folder: Path, is_reused: bool) -> None:
    """Remove the report of earlier results from ``folder``, and note what a later report needs."""
    if not (is_reused and _report_is_newest(folder)):
        remove_report(folder)
    if _lacks_scenes(folder):
        remove_scenes(folder)
        with writing(folder) as stage:
            (stage / DEFERRED_FILE).write_text(json.dumps({"directory": Path.cwd().as_posix()}), encoding="utf-8")


def write_folder_report(folder: Path, out: Path | None = None) -> Path:
    """Write the report of the run in ``folder``, and return the HTML's path. With ``out``, ``folder`` is only read."""
    kind = kind_at(folder)
    if not ((folder / DEFERRED_FILE).is_file() and _lacks_scenes(folder)):
        return kind.write_report(folder, out)

    kind.read(folder)  # so that an error names this folder, and precedes the reruns
    try:
        _require_shipped_code(folder)
    except ConfigError as error:
        warn_once(f"the report has no step-by-step scenes: {error}")
        return kind.write_report(folder, out)

    try:
        inputs = _find_inputs(folder)
    except ConfigError as error:
        warn_once(f"the report has no step-by-step scenes, because the run cannot be repeated: {error}")
        return kind.write_report(folder, out)

    if inputs.have_changed:
        warn_once(
            f"{folder}: the code or an input file has changed since the run, so step-by-step scenes may be missing; "
            "undo the change and write the report again"
        )
    elif out is None:
        _store_scenes(folder, inputs.directory)
        return kind.write_report(folder, None)

    with TemporaryDirectory() as copy:  # the folder keeps its note, and gets no scenes
        for file in filter(Path.is_file, folder.iterdir()):
            shutil.copyfile(file, Path(copy, file.name))
        _store_scenes(Path(copy), inputs.directory)
        return kind.write_report(Path(copy), out or folder)


def _report_is_newest(folder: Path) -> bool:
    """Whether the report was written after the manifest, which other limits change even if the runs are reused."""
    report = folder / "report.html"
    return report.exists() and report.stat().st_mtime_ns >= (folder / MANIFEST).stat().st_mtime_ns


def _recorded(folder: Path) -> Manifest:
    return Manifest.of(read_manifest(folder) or {})


def _lacks_scenes(folder: Path) -> bool:
    recorded = _recorded(folder)
    if recorded.kind not in _KINDS_WITH_SCENES or recorded.live or read_scenes(folder) is not None:
        return False
    return recorded.kind == "compare" or bool(FailoverResults(folder).faults)


def _require_shipped_code(folder: Path) -> None:
    """Raise ``ConfigError`` if the run names a protocol or process from outside this package. Imports none of them."""
    recorded = _recorded(folder)
    kind = Failover if recorded.kind == "failover" else Scenario
    foreign = foreign_code(kind.stored(recorded.settings))  # a key has several spellings
    if foreign:
        raise ConfigError(
            f"they would run {foreign[0]!r}. If you trust that code, repeat the run's command without --no-report, "
            f"or use `consensus-bench view {quoted(folder)}`"
        )


def _find_inputs(folder: Path) -> _Inputs:
    """Look in the run's working directory, and then in the current one, to which the inputs may have moved."""
    with suppress(ConfigError, OSError, ValueError, LookupError, TypeError, RecursionError):
        directory = Path(json.loads((folder / DEFERRED_FILE).read_bytes())["directory"])
        return _load_inputs(folder, directory)
    return _load_inputs(folder, Path.cwd())


def _load_inputs(folder: Path, directory: Path) -> _Inputs:
    recorded = _recorded(folder)
    is_failover = recorded.kind == "failover"
    with _working_in(directory):
        setup = prepare_failover(recorded.settings) if is_failover else prepare(make_scenario(recorded.settings))
        return _Inputs(directory, have_changed=code_hash(setup) != recorded.code.sha256)


def _store_scenes(folder: Path, directory: Path) -> None:
    from consensus_bench.reruns.crashes import store_trial_scenes
    from consensus_bench.reruns.selection import store_report_scenes

    store = store_trial_scenes if _recorded(folder).kind == "failover" else store_report_scenes
    with phase("rerunning operations for the player"):
        call_uncompiled(partial(_call_in, directory, store, folder.resolve()))


def _call_in(directory: Path, store: Callable[[Path], None], folder: Path) -> None:
    with _working_in(directory):
        store(folder)


@contextmanager
def _working_in(directory: Path) -> Iterator[None]:
    """Change the working directory, but not where modules are found.

    In a notebook, ``sys.path`` has the working directory. A folder from someone else could thus replace a library.
    """
    original = list(sys.path)
    absolute = [str(Path(entry).absolute()) for entry in original]
    sys.path[:] = absolute
    try:
        with chdir(directory):
            yield
    finally:
        sys.path[:] = original
