"""Holds the classes and processes that no file reproduces, so that this process can simulate the objects themselves.

Such an object has a spec like any other, but its file only fetches it from here. Each call gets a new file, and so a
new code hash, because the object may have changed.
"""

from __future__ import annotations

import re
from typing import Final
from uuid import uuid4

from consensus_bench.contract import ConfigError

IN_MEMORY: Final = "in-memory"
"""The name of the folder for these files."""
NOT_SAVED: Final = "was not saved, so only the call that passed it can run it; pass it again, or define it in a file"
_FILE: Final = re.compile(rf"{IN_MEMORY}[/\\]+([\w.-]+)-[0-9a-f]{{8}}\.py")
_LOCATION: Final = re.compile(r"[^'\"=]*:")
_objects: dict[str, object] = {}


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
    return _FILE.findall(repr(settings))


def is_same_setting(a: object, b: object) -> bool:
    """Whether two values are equal. A held object counts as an edit of any class or process with its name."""
    return _LOCATION.sub("", repr(a)) == _LOCATION.sub("", repr(b)) if held_in((a, b)) else a == b
