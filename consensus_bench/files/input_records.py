"""What a run folder keeps of the user's input files: the values that were simulated, and never the files.

A setting names a file by a relative path. To read it from elsewhere, the setting becomes ``PLACE/././NAME``. The place
is the directory in which that path is valid, or a folder's ``INDEX``, whose records then stand in for the file.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final, Self

import msgspec

from consensus_bench.contract.errors import ConfigError
from consensus_bench.contract.text import forward_slashes

INDEX: Final = "tables/inputs.json"
_SEPARATOR: Final = "/././"


class Reading(msgspec.Struct):
    """The ``values`` that a file gave with these ``options``."""

    options: dict[str, str]
    values: dict[str, Any]


class Record(msgspec.Struct, omit_defaults=True):
    """One file of the user's. Code has neither a checksum nor readings."""

    directory: str = ""
    """Where the file's name is a valid path, relative to the run folder. It may be unknown."""
    sha256: str = ""
    readings: list[Reading] = []


class Index(msgspec.Struct):
    """The content of ``INDEX``."""

    format: int
    files: dict[str, Record]


class NotRecorded(ConfigError):
    """The settings need more of a file than a folder has recorded."""

    @classmethod
    def of(cls, name: str, what: str) -> Self:
        return cls(f"{given_name(name)}: these settings need that file, because the run's folder has only {what}")


class Quoting(str):
    """A message that quotes parts of a file that are not simulated. A folder gets ``kept`` instead."""

    kept: str

    def __new__(cls, message: str, kept: str = "") -> Self:
        quoting = super().__new__(cls, message)
        quoting.kept = kept
        return quoting


def without_quotes(messages: Iterable[str]) -> tuple[str, ...]:
    """Return ``messages`` as a folder may store them."""
    return tuple(dict.fromkeys(each.kept if isinstance(each, Quoting) else each for each in messages))


def relative(path: str | Path, start: str | Path = ".") -> str:
    """Return ``path`` relative to ``start``, with forward slashes. Windows has no such path to another drive."""
    try:
        located = Path(os.path.realpath(Path(path).parent), Path(path).name)  # the file keeps its name if it is a link
        return Path(os.path.relpath(located, os.path.realpath(start))).as_posix()
    except ValueError:
        return Path(path).as_posix()


def relative_name(name: str) -> str:
    """Return a setting that names the same file as ``name``, but not by an absolute path."""
    if not Path(name).is_absolute():
        return forward_slashes(name)
    if given_name(name) != name:
        return at_place(place_of(name), given_name(name))
    path = relative(name)
    return path if "." in path or "/" in path else f"./{path}"  # a plain word may be a built-in name


def at_place(place: Path, name: str) -> str:
    """Return the setting that reads the file ``name`` from ``place``."""
    return f"{relative(place)}{_SEPARATOR}{name}"


def place_of(name: str) -> Path:
    """The inverse of ``at_place``. A plain name is valid in the working directory."""
    return Path(name.rpartition(_SEPARATOR)[0])


def given_name(name: str) -> str:
    """Return the name that the user gave the file, wherever it is read from."""
    return name.rpartition(_SEPARATOR)[2]


def is_recorded(name: str) -> bool:
    """Whether the setting ``name`` stands for a folder's record of a file."""
    return place_of(name).match(INDEX)


def read_records(folder: Path) -> dict[str, Record]:
    """Return the records of the run in ``folder``, by the name of their file."""
    try:
        return msgspec.json.decode((folder / INDEX).read_bytes(), type=Index).files
    except FileNotFoundError, NotADirectoryError:
        return {}
    except (OSError, ValueError, msgspec.MsgspecError) as error:
        raise ConfigError(f"{folder / INDEX}: cannot be read: {error}") from None


def record_of(name: str) -> Record:
    """Return the record that the setting ``name`` stands for."""
    records = read_records(place_of(name).parent.parent)
    if given_name(name) not in records:
        raise ConfigError(f"{place_of(name)}: has no record of {given_name(name)}")
    return records[given_name(name)]


def recorded_values(name: str, options: Mapping[str, str]) -> dict[str, Any]:
    """Return what the file behind the setting ``name`` gave with ``options``. May raise ``NotRecorded``."""
    for reading in record_of(name).readings:
        if reading.options == options:
            return reading.values
    raise NotRecorded.of(name, "what its own settings read from it")
