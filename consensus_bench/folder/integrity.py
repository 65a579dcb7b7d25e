"""Checks the files of a run folder against the checksums in its manifest, before anything is taken from them."""

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.files.checksums import SEAL, is_intact, matches, sha256_of
from consensus_bench.files.known_files import RESULT_FILES, result_files
from consensus_bench.files.output import RESULTS_CSV
from consensus_bench.files.signatures import MANIFEST

OPERATIONS_FILE: Final = "operations.parquet"
_TABLES: Final = ("*.csv", "*.parquet", "*.json")


def listing(folder: Path, names: Iterable[str]) -> dict[str, dict[str, str]]:
    """Return the entry of a manifest that lists these files of ``folder`` as its result."""
    return {RESULT_FILES: {name: sha256_of(folder / name) for name in sorted(names)}}


def check_manifest(folder: Path) -> None:
    """Raise ``ConfigError`` if the manifest no longer has the values with which it was written."""
    stored = _stored_manifest(folder)
    if stored.keys() & {SEAL, RESULT_FILES} and not is_intact(stored):
        raise ConfigError(f"{folder / MANIFEST}: is damaged or edited; restore it, or repeat the run in a new folder")


def altered_files(folder: Path) -> list[str]:
    """Name the files of the result that are missing or have changed."""
    listed = result_files(_stored_manifest(folder))
    return [name for name, checksum in listed.items() if not matches(folder / name, [checksum])]


def check_tables(folder: Path) -> None:
    """Raise ``ConfigError`` if a file from which reports take their numbers is missing or has changed.

    A copy of a folder may omit the operations, which are by far the largest.
    """
    check_manifest(folder)
    for name in filter(_is_read_by_reports, altered_files(folder)):
        if (folder / name).exists():
            raise ConfigError(f"{folder / name}: is damaged or edited; restore it, or delete it and repeat the command")
        if name != OPERATIONS_FILE:
            raise ConfigError(f"{folder / name}: is missing; restore it, or repeat the command that made the run")


def _is_read_by_reports(name: str) -> bool:
    return any(map(Path(name).match, _TABLES)) and name != RESULTS_CSV and not name.startswith("failures/")


def _stored_manifest(folder: Path) -> Mapping[str, Any]:
    try:
        return msgspec.json.decode((folder / MANIFEST).read_bytes(), type=dict[str, Any])
    except OSError, ValueError, msgspec.MsgspecError:
        return {}
