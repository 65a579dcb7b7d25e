"""Holds the classes and processes that no file reproduces, so that this process can simulate the objects themselves.

Such an object has a spec like any other, but its file only fetches it from here. Each call gets a new file, and so a
new code hash, because the object may have changed.
"""

from collections.abc import Mapping
from pathlib import PureWindowsPath
from typing import Final, NamedTuple, Self
from uuid import uuid4

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import GROUPED

IN_MEMORY: Final = "in-memory"
"""The name of the folder for these files."""
NOT_SAVED: Final = "was not saved, so only the call that passed it can run it; pass it again, or define it in a file"
_objects: dict[str, object] = {}


class Definition(NamedTuple):
    """The parts of ``LABEL=FILE:NAME``, by which a scenario names a class or a process."""

    label: str
    file: PureWindowsPath
    """This type reads the paths of every system."""
    name: str

    @classmethod
    def of(cls, entry: str) -> Self:
        """Split ``entry``. Any part but the name may be empty."""
        label, _, spec = entry.rpartition("=")
        file, _, name = spec.rpartition(":")
        return cls(label, PureWindowsPath(file), name)

    def is_saved_in(self, folder: str) -> bool:
        """Whether the file was generated in this subfolder of the runs."""
        return self.file.match(f"runs/{folder}/*.py")


def hold(name: str, value: object) -> str:
    """Return the text of a file that defines ``name`` as ``value``, but only in this process."""
    token = uuid4().hex
    _objects[token] = value
    return f"from {__name__} import fetch\n\n__getattr__ = lambda wanted: fetch(wanted, {name!r}, {token!r})\n"


def fetch(wanted: str, name: str, token: str) -> object:
    """Look up the attribute ``wanted`` of a file from ``hold``."""
    if wanted != name:
        raise AttributeError(wanted)
    if token not in _objects:
        raise ConfigError(f"{name} {NOT_SAVED}")
    return _objects[token]


def held_in(settings: object) -> list[str]:
    """The name of each held object that ``settings`` refer to, at any depth."""
    if isinstance(settings, str):
        found = Definition.of(settings)
        return [found.name.removesuffix(GROUPED)] if found.is_saved_in(IN_MEMORY) else []

    if isinstance(settings, msgspec.Struct):
        settings = msgspec.structs.astuple(settings)
    elif isinstance(settings, Mapping):
        settings = [*settings.values()]
    return [name for each in settings for name in held_in(each)] if isinstance(settings, list | tuple) else []


def is_same_setting(a: object, b: object) -> bool:
    """Whether two values are equal. A held object counts as an edit of any class or process with its name."""
    return _without_files(a) == _without_files(b) if held_in((a, b)) else a == b


def _without_files(value: object) -> object:
    if isinstance(value, list | tuple):
        return [*map(_without_files, value)]
    return Definition.of(value)._replace(file=PureWindowsPath()) if isinstance(value, str) else value
