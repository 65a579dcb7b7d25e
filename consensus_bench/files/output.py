"""Writes output folders without overwriting or deleting the user's files.

``check_output`` reports conflicts before any work starts. ``writing`` stages the new files and checks again before
moving them into place, which protects files created in the meantime. Each folder records the checksums of its generated
files (known_files.py), so edited files are protected too. A generated file is replaced only by one of the same kind,
and only through the folder that records it, so that one command never destroys the results of another.
"""

import errno
import os
import shutil
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from tempfile import mkdtemp
from typing import Final, TypeGuard
from uuid import uuid4

from consensus_bench.contract.errors import ConfigError
from consensus_bench.files.checksums import sha256_of
from consensus_bench.files.known_files import CHECKSUMS, checksums_text, is_generated, known_files
from consensus_bench.files.lock import holding
from consensus_bench.files.reading import path_exists
from consensus_bench.files.signatures import MANIFEST, is_trace, output_kind

REPORT: Final = ("report.html", "report.md")
RESULTS_CSV: Final = "results.csv"
BENCHMARK_REPORT: Final = (*REPORT, RESULTS_CSV)
CACHED: Final = " (cached: nothing was run)"
"""Follows the printed path of an output that was reused."""
LOCK_TIMEOUT_S: Final = 30
MAX_NAMED: Final = 4
"""The maximum number of files that an error message lists."""
_MAX_DEPTH: Final = 2
"""A generated file is at most this many levels below its folder, as ``figures/load.svg`` is."""
_NO_SPACE: Final = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
_LOCK: Final = f"{CHECKSUMS}.lock"
"""Held while a folder's files or staging folders change."""
_STAGING: Final = ".consensus-bench.staging-"
_IN_USE: Final = "lock"
"""Held in a staging folder by the process that fills it."""


def images(*names: str) -> tuple[str, ...]:
    """Return the PNG and SVG file names of the given figures."""
    return tuple(f"{name}.{kind}" for name in names for kind in ("png", "svg"))


def check_output(folder: Path, *patterns: str, kind: str = "") -> None:
    """Raise ``ConfigError`` if ``folder`` is not writable, or one of the glob ``patterns`` matches a user's file or an
    output of another ``kind`` (see ``output_kind``). This function creates no files."""
    with _reporting_os_errors(folder):
        for subfolder in sorted({folder, *((folder / pattern).parent for pattern in patterns)}):
            _check_folder(subfolder)
        existing = {path.relative_to(folder).as_posix() for pattern in patterns for path in folder.glob(pattern)}
        _check_overwrite(folder, existing)
        if kind:
            for name in existing:
                _check_kind(folder / name, kind)


def check_not_input(output: Path, source: Path) -> None:
    """Raise ``ConfigError`` if ``output`` is the file ``source``, under any name."""
    with suppress(OSError):  # one of them does not exist
        if output.samefile(source):
            raise ConfigError(f"{output}: is an input of this command; choose another name for the output")


def check_trace_output(path: Path) -> None:
    """Raise ``ConfigError`` unless ``path`` is new or holds a standalone trace, which has no recorded checksum."""
    with _reporting_os_errors(path):
        _check_folder(path.parent)
        if os.path.lexists(path) and not is_trace(path):
            raise ConfigError(f"{path}: exists and is not a consensus-bench trace; move it or choose another name")
        if path_exists(path):
            trace = path.resolve()  # writing follows a link
            _check_owner(trace, trace.parents)


@contextmanager
def writing(folder: Path, obsolete: Iterable[str] = ()) -> Iterator[Path]:
    """Yield an empty staging folder, and publish it to ``folder`` if the block succeeds."""
    with _reporting_os_errors(folder):
        _check_folder(folder)
        folder.mkdir(parents=True, exist_ok=True)
        with _staging(folder) as stage:
            yield stage
            publish(stage, folder, obsolete)


@contextmanager
def _staging(folder: Path) -> Iterator[Path]:
    """Yield a temporary folder inside ``folder``, and remove those that killed processes have left."""
    with ExitStack() as in_use:
        with holding(folder / _LOCK, LOCK_TIMEOUT_S):
            _remove_unused_staging(folder)
            own = Path(mkdtemp(prefix=_STAGING, dir=folder))
            in_use.callback(shutil.rmtree, own, ignore_errors=True)
            in_use.enter_context(holding(own / _IN_USE))
        (own / "files").mkdir()
        yield own / "files"


def _remove_unused_staging(folder: Path) -> None:
    for other in folder.glob(f"{_STAGING}*"):
        with suppress(ConfigError, OSError):  # its process is still using it, or is just removing it
            with holding(other / _IN_USE):
                pass
            shutil.rmtree(other)


def remove(folder: Path, names: Iterable[str]) -> None:
    """Delete those of the files ``names`` that are generated and unchanged."""
    if existing := [name for name in names if (folder / name).exists()]:
        with writing(folder, obsolete=existing):
            pass


def publish(stage: Path, folder: Path, obsolete: Iterable[str] = ()) -> list[str]:
    """Move the files in ``stage`` to ``folder``, and return their names.

    Raises ``ConfigError`` before moving anything if a user's file would be replaced. A file listed in ``obsolete`` is
    deleted if ``stage`` has no replacement for it and it still matches its recorded checksum.
    """
    staged = (path for path in stage.rglob("*") if path.is_file() and path.name != CHECKSUMS)
    new_digests = {path.relative_to(stage).as_posix(): sha256_of(path) for path in staged}
    with _reporting_os_errors(folder), holding(folder / _LOCK, LOCK_TIMEOUT_S):
        for subfolder in {(folder / name).parent for name in new_digests}:
            _check_folder(subfolder)

        existing = [name for name in new_digests if os.path.lexists(folder / name)]
        old_digests = {name: sha256_of(folder / name) for name in existing if (folder / name).is_file()}
        replaced = [name for name in existing if old_digests.get(name) != new_digests[name]]
        _check_overwrite(folder, replaced)
        for name in replaced:
            _check_kind(folder / name, output_kind(stage / name))

        recorded_digests = known_files(folder)
        unreplaced = [name for name in dict.fromkeys(obsolete) if name not in new_digests]
        deleted = [
            name for name in unreplaced if name in recorded_digests and is_generated(folder, name, recorded_digests)
        ]

        # Record both checksums first, so that either version of a file counts as generated after an interruption.
        both_versions = {name: [digest, old_digests.get(name, digest)] for name, digest in new_digests.items()}
        _record(folder, recorded_digests | both_versions)
        for name in new_digests:
            if not (folder / name).is_symlink():
                (folder / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.move(stage / name, folder / name)
        for name in deleted:
            (folder / name).unlink()
            recorded_digests.pop(name, None)
        for subfolder in {(folder / name).parent for name in deleted} - {folder}:
            with suppress(OSError):  # it holds other files
                subfolder.rmdir()

        new_versions = {name: [digest] for name, digest in new_digests.items()}
        _record(folder, recorded_digests | new_versions)
    return sorted(new_digests)


@contextmanager
def atomic(path: Path) -> Iterator[Path]:
    """Yield a temporary path that is renamed to ``path`` on success.

    The name is unique because several processes may write the same file concurrently. It starts with a dot so that
    readers of the folder skip it.
    """
    new = path.with_name(f".{path.name}.{uuid4().hex}.new")
    try:
        yield new
        new.replace(path)
    finally:
        new.unlink(missing_ok=True)


def write_atomically(path: Path, data: bytes) -> None:
    """Write a file atomically."""
    with atomic(path) as new:
        new.write_bytes(data)


def _check_overwrite(folder: Path, names: Collection[str]) -> None:
    known = known_files(folder)
    if not (folder / MANIFEST).exists():  # a run inside another one owns its files
        for name in (name for name in names if name not in known):
            _check_owner(folder.resolve() / name, folder.resolve().parents)
    if foreign := sorted(name for name in names if not is_generated(folder, name, known)):
        more = f" and {len(foreign) - MAX_NAMED} more" if len(foreign) > MAX_NAMED else ""
        cause = "edited, damaged or not written by consensus-bench"
        if not (folder / CHECKSUMS).exists():
            cause += f", or {CHECKSUMS} was lost"
        raise ConfigError(
            f"out '{folder}': contains unrelated files; choose another folder or move {', '.join(foreign[:MAX_NAMED])}"
            f"{more} ({cause})"
        )


def _check_kind(path: Path, kind: str) -> None:
    if (found := output_kind(path)) != kind:
        raise ConfigError(f"{path}: is {found}, and would be replaced by {kind}; move it or write elsewhere")


def _check_owner(path: Path, folders: Sequence[Path]) -> None:
    """Raise ``ConfigError`` if one of ``folders``, the nearest first, records ``path`` among its generated files."""
    for folder in folders[:_MAX_DEPTH]:
        if path.relative_to(folder).as_posix() in known_files(folder):
            raise ConfigError(f"{path}: belongs to the results in {folder}; write elsewhere")


def _check_folder(folder: Path) -> None:
    nearest = next(path for path in (folder, *folder.parents) if path.is_symlink() or path_exists(path))
    if not nearest.is_dir():
        problem = "is a file" if nearest == folder else f"cannot be written: {nearest} is a file"
        raise ConfigError(f"out '{folder}': {problem}; expected a folder")
    if not os.access(nearest, os.W_OK):
        raise ConfigError(f"out '{folder}': cannot be written: Permission denied")


def _record(folder: Path, digests: dict[str, list[str]]) -> None:
    write_atomically(folder / CHECKSUMS, checksums_text(digests))


@contextmanager
def _reporting_os_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise write_error(path, error) from error
    except Exception as error:
        if lacks_space(error.__context__):  # Matplotlib fails again as it closes a PDF file
            raise write_error(path, error.__context__) from error
        raise


def lacks_space(error: BaseException | None) -> TypeGuard[OSError]:
    """Whether ``error`` comes from a full disk, an exceeded quota or a limit on the size of files."""
    return isinstance(error, OSError) and error.errno in _NO_SPACE


def write_error(path: Path | None, error: OSError, advice: str = "") -> ConfigError:
    """Describe a failure to write to ``path``. ``advice`` applies unless the cause is a lack of space."""
    where = "the output" if path is None else f"out '{path}':"
    cause = os.strerror(error.errno) if error.errno else str(error)
    if lacks_space(error):
        advice = "make room and repeat the command, which resumes from any saved runs"
    return ConfigError("; ".join(filter(None, (f"{where} cannot be written: {cause}", advice))))
