"""Finds the user's files among a command's settings, and gives them names that hold on another machine."""

import json
import os
import re
from collections import Counter
from collections.abc import Callable, Mapping
from hashlib import sha256
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from consensus_bench.contract.text import forward_slashes
from consensus_bench.files.input_records import (
    given_name,
    is_outside,
    is_recorded,
    placed_name,
    relative,
    relative_name,
    with_masked_places,
    without_places,
)
from consensus_bench.files.masks import unmasked
from consensus_bench.files.reading import is_held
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
        is_on_disk = os.path.isfile(self.path) or os.path.isdir(self.path)  # noqa: PTH112, PTH113
        return bool(self.name) and (is_on_disk or is_held(self.path))

    @property
    def given(self) -> str:
        """The name of the user's own file, even if its values come from a run folder."""
        name = copied_name(given_name(self.name))
        return relative(name) if is_outside(name) and Path(name).is_absolute() else _plain(name)


def _plain(name: str) -> str:
    return placed_name(name) if Path(name).is_absolute() else forward_slashes(name)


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
    """Give each file in ``settings`` its ``placed_name``. An error quotes a wrong path as typed."""
    found = replaced(settings, lambda each: unmasked(each.name))
    names = _placed_names({each.name for each in inputs_in(found) if each.exists or is_recorded(each.name)})
    return dict(replaced(found, lambda each: names.get(each.name, each.name)))


def _placed_names(names: set[str]) -> dict[str, str]:
    """Files of the same name keep as many of their directories as tell them apart."""
    paths = {name: os.path.expanduser(name) for name in names}  # noqa: PTH111
    placed = {name: placed_name(path) for name, path in paths.items()}
    for parts in range(2, max((len(Path(path).resolve().parts) for path in paths.values()), default=0)):
        files = Counter(given for given, _ in {(given_name(each), relative(each)) for each in placed.values()})
        placed |= {name: placed_name(paths[name], parts) for name in names if files[given_name(placed[name])] > 1}
    return placed


def with_given_names(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Name each file in ``settings`` without its place, so that a repeat compares equal wherever it finds the file."""

    def name(each: Input) -> str:
        frame = _FRAME.search(each.given)
        return frame[0].lstrip("/") if frame else relative_name(each.given)

    return dict(replaced(settings, name))


def with_stored_names(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Name each file as a saved scenario does. A folder has the values of the others, but code must be found again."""

    def name(each: Input) -> str:
        path = relative_name(each.given) if _is_copy_of_absolute(each) else forward_slashes(each.name)
        return with_masked_places(path) if each.kind == "code" else without_places(path)

    return dict(replaced(settings, name))


def with_input_labels(point: Mapping[str, Any]) -> dict[str, Any]:
    """Replace each file among a study's values by what the study's tables call it."""

    def label(each: Input) -> str:
        name = each.given if _is_copy_of_absolute(each) else copied_name(given_name(each.name))
        return frame[1] if (frame := _FRAME.search(name)) else name

    return dict(replaced(point, label))


def without_directories(value: Any, settings: Mapping[str, Any]) -> Any:
    """Return ``value`` as plain data whose texts have no place, and no absolute path of a copy in ``settings``."""
    text = json.dumps(msgspec.to_builtins(value))
    for each in filter(_is_copy_of_absolute, inputs_in(settings)):
        text = text.replace(json.dumps(each.name)[1:-1], json.dumps(relative_name(each.given))[1:-1])
    return with_texts(json.loads(text), without_places)


def with_texts(data: Any, change: Callable[[str], str]) -> Any:
    """Apply ``change`` to each text in the plain ``data``, keys included."""
    if isinstance(data, dict):
        return {with_texts(key, change): with_texts(item, change) for key, item in data.items()}
    if isinstance(data, list | tuple):
        return [with_texts(item, change) for item in data]
    return change(data) if isinstance(data, str) else data


def _is_copy_of_absolute(each: Input) -> bool:
    original = copied_name(each.name)
    return original != each.name and Path(original).is_absolute()


def frame_file(label: str, content: bytes) -> Path:
    """Return the name under which a data frame is held. Each content has its own, so an edited frame is a new input."""
    return Path("tables", f"{label}-{sha256(content).hexdigest()[:12]}.csv")


def is_frame_file(name: object) -> bool:
    """Whether ``name`` comes from ``frame_file``."""
    return isinstance(name, str) and bool(_FRAME.search(name))
