"""What a run folder keeps of the user's input files: the values that were simulated, and never the files.

A setting names a file by a relative path. To read it from elsewhere, the setting becomes ``PLACE/././NAME``. The place
is the directory in which that path is valid, or a folder's ``INDEX``, whose records then stand in for the file.
A file outside the working directory has its own directory as its place. No output spells out such a place.
"""

import os
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final, Self

import msgspec

from consensus_bench.contract.errors import ConfigError
from consensus_bench.contract.text import forward_slashes
from consensus_bench.files.masks import masked

INDEX: Final = "tables/inputs.json"
INDEX_FORMAT: Final = 2
_SEPARATOR: Final = "/././"
_OUTSIDE_PLACE: Final = re.compile(rf"((?:(?:\.\./)*\.\.|\b[A-Z]:)(?=/)(?:(?!\.\./| --).)*?){re.escape(_SEPARATOR)}")
"""Finds such a place in any text, such as a command. It starts with "..", or with another drive of Windows."""


class Reading(msgspec.Struct):
    """The ``values`` that a file gave with these ``options``."""

    options: dict[str, str]
    values: dict[str, Any]


class Record(msgspec.Struct, omit_defaults=True):
    """One file of the user's. Code has neither a checksum nor readings."""

    directory: str = ""
    """Where the file's name is a valid path, relative to the run folder and ``masked``."""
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
        return Path(os.path.relpath(_located(path), os.path.realpath(start))).as_posix()
    except ValueError:
        return Path(path).as_posix()


def _located(path: str | Path) -> Path:
    return Path(os.path.realpath(Path(path).parent), Path(path).name)  # the file keeps its name if it is a link


def is_outside(name: str) -> bool:
    """Whether the setting ``name`` has no place yet, and leads out of the working directory."""
    if given_name(name) != name or not (Path(name).is_absolute() or ".." in Path(name).parts):
        return False
    path = Path(relative(name))
    return path.is_absolute() or path.parts[:1] == ("..",)


def placed_name(name: str, parts: int = 1) -> str:
    """Return a setting that reads the same file as ``name``, but not by an absolute path.

    Outside the working directory, only the last ``parts`` of the path are the file's name, and the others its place.
    """
    if is_outside(name):
        whole = Path(os.path.realpath(name)) if Path(name).name == ".." else _located(name)
        place = whole.parents[min(parts, len(whole.parents)) - 1] if whole.parents else whole
        return at_place(place, _as_path(whole.relative_to(place).as_posix()))
    if not Path(name).is_absolute():
        return forward_slashes(name)
    return _as_path(relative(name)) if given_name(name) == name else at_place(place_of(name), given_name(name))


def _as_path(name: str) -> str:
    return name if "." in name or "/" in name else f"./{name}"  # a plain word may be a built-in name


def relative_name(name: str) -> str:
    """Return what an output calls the file ``name``: its path in the working directory, or else its name alone."""
    return without_places(placed_name(name))


def without_places(text: str) -> str:
    """Remove the places outside the working directory from the settings in ``text``."""
    return _OUTSIDE_PLACE.sub("", text) if _SEPARATOR in text else text


def with_masked_places(text: str) -> str:
    """Like ``without_places``, for a text that must still lead to its files."""
    return _OUTSIDE_PLACE.sub(lambda found: masked(found[1]) + _SEPARATOR, text) if _SEPARATOR in text else text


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
