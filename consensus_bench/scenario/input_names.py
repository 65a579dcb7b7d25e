"""Finds the user's files among a command's settings, and gives them names that hold on another machine."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Mapping
from hashlib import sha256
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from consensus_bench.contract.text import forward_slashes
from consensus_bench.files.input_records import given_name, is_recorded, relative_name
from consensus_bench.migrations.input_copies import copied_name

_KINDS: Final = {
    "topology": re.compile("topology"),
    "workload": re.compile(r"preset|workload(\.preset|\.name)?"),
    "profile": re.compile(r"profile(\.base|\.sites\..+)?"),
    "prices": re.compile("prices"),
    "code": re.compile("protocols?|process(es)?"),
}
"""The keys of the settings that can name each kind of file."""
_CODE: Final = re.compile(r"(?:[^=]*=)?\s*(?:(?:exec:|lib-[\w-]+@)(.+?)(?:\+groups)?|(.+\.py|.*[/\\].*):[^:]+)")
"""Its group is the path in a protocol or process: a program, a library's folder or a Python file."""
_FRAME: Final = re.compile(r"(?:^|[/\\])tables[/\\]([^/\\]+)-[0-9a-f]{12}\.csv$")


class Input(NamedTuple):
    """The value of a setting that may name a file. It may also be a built-in name."""

    kind: str
    name: str
    key: str

    @property
    def path(self) -> Path:
        """The file or folder. The name of a profile may end in ``#MEMBER``."""
        name = os.path.expanduser(self.name)  # noqa: PTH111 (Path raises an error for an unknown user)
        has_member = self.kind == "profile" and "#" in name and not os.path.exists(name)  # noqa: PTH110
        return Path(name.rpartition("#")[0] if has_member else name)

    @property
    def exists(self) -> bool:
        """Whether the path can be read again, unlike a pipe. ``os.path`` raises no error for an invalid name."""
        return bool(self.name) and (os.path.isfile(self.path) or os.path.isdir(self.path))  # noqa: PTH112, PTH113

    @property
    def given(self) -> str:
        """The name of the user's own file, even if its values come from a run folder."""
        return relative_name(copied_name(given_name(self.name)))


def replaced(value: Any, replace: Callable[[Input], str], key: str = "") -> Any:
    """Apply ``replace`` to each input in ``value``, which is all settings or the one with this dotted ``key``."""
    if isinstance(value, Mapping):
        prefix = "" if key in ("", "vary", "points") else f"{key}."
        return {name: replaced(item, replace, f"{prefix}{name}") for name, item in value.items()}
    if type(value) in (list, tuple):
        return type(value)(replaced(item, replace, key) for item in value)

    kind = next((kind for kind, keys in _KINDS.items() if keys.fullmatch(key)), "")
    if kind and isinstance(value, Path):
        value = str(value)
    if not kind or not isinstance(value, str):
        return value
    if kind != "code":
        return replace(Input(kind, value, key))
    if not (code := _CODE.fullmatch(value)):
        return value
    start, end = code.span(code.lastindex or 0)
    return value[:start] + replace(Input(kind, value[start:end], key)) + value[end:]


def inputs_in(settings: Mapping[str, Any]) -> list[Input]:
    """Return the inputs that ``settings`` name, including the values of a study."""
    found: list[Input] = []

    def note(each: Input) -> str:
        found.append(each)
        return each.name

    replaced(settings, note)
    return found


def with_forward_slashes(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Write the paths in ``settings`` so that what Windows saves also runs elsewhere."""
    return dict(replaced(settings, lambda each: forward_slashes(each.name)))


def with_relative_paths(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Make the paths in ``settings`` relative, before any reaches an output. An error quotes a wrong one as typed."""

    def name(each: Input) -> str:
        return relative_name(each.name) if each.exists or is_recorded(each.name) else each.name

    return dict(replaced(settings, name))


def with_given_names(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Name each file in ``settings`` as the user did, so that a repeat compares equal wherever it finds the file."""
    return dict(replaced(settings, lambda each: each.given))


def with_input_labels(point: Mapping[str, Any]) -> dict[str, Any]:
    """Replace each file among a study's values by what the study's tables call it."""

    def label(each: Input) -> str:
        name = each.given if _is_copy_of_absolute(each) else copied_name(given_name(each.name))
        return frame[1] if (frame := _FRAME.search(name)) else name

    return dict(replaced(point, label))


def without_copied_paths(value: Any, settings: Mapping[str, Any]) -> Any:
    """Name each file in the texts of ``value`` as given, if ``settings`` read a copy that spells its absolute path."""
    copies = {each.name: each.given for each in inputs_in(settings) if _is_copy_of_absolute(each)}
    if not copies:
        return value
    text = json.dumps(msgspec.to_builtins(value))
    for copy, given in copies.items():
        text = text.replace(json.dumps(copy)[1:-1], json.dumps(given)[1:-1])
    return json.loads(text)


def _is_copy_of_absolute(each: Input) -> bool:
    original = copied_name(each.name)
    return original != each.name and Path(original).is_absolute()


def frame_file(folder: Path, label: str, content: bytes) -> Path:
    """Return the file of a data frame below ``folder``. Each content has its own, so an edited frame is a new input."""
    return folder / "tables" / f"{label}-{sha256(content).hexdigest()[:12]}.csv"


def is_frame_file(name: object) -> bool:
    """Whether ``name`` comes from ``frame_file``."""
    return isinstance(name, str) and bool(_FRAME.search(name))
