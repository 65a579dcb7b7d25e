"""Builds text for messages and captions.

The explanation of a violation keeps its commands and replicas as values, because each view has its own names for them.
"""

import sys
from collections.abc import Iterable, Iterator
from string import Formatter
from typing import Any, Self, TypeAlias

import msgspec

from consensus_bench.contract.values import Command


def joined(names: Iterable[str], word: str = "and") -> str:
    """Join names as in "a, b and c"."""
    *first, last = names
    return f"{', '.join(first)} {word} {last}" if first else last


def forward_slashes(path: str) -> str:
    """Write ``path`` with the separator that all systems read. Outside Windows, a backslash is part of a name."""
    return path.replace("\\", "/") if sys.platform == "win32" else path


class ReplicaPart(msgspec.Struct, frozen=True, array_like=True, tag="replica"):
    """A replica in an explanation."""

    number: int

    def __str__(self) -> str:
        return f"replica {self.number}"


class CommandPart(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True, tag="command"):
    """A command in an explanation. Unlike the compiled engine's ``Command``, it can be saved."""

    client: int
    sequence: int
    kind: str
    key: int | str
    value: int
    size: int
    more_keys: tuple[int | str, ...] = ()
    only_read: int = 0

    @property
    def command(self) -> Command:
        return Command(*msgspec.structs.astuple(self))

    def __str__(self) -> str:
        return str(self.command)


Part: TypeAlias = str | ReplicaPart | CommandPart


class Explanation(str):
    """A text that consists of ``parts``. Adding text to it with ``+`` keeps them, except in compiled code."""

    parts: tuple[Part, ...] = ()

    def __add__(self, other: str) -> str:
        return explain("{}{}", self, other)

    def __radd__(self, other: str) -> str:
        return explain("{}{}", other, self)


def parts_of(text: str) -> tuple[Part, ...]:
    """Return the parts of an ``Explanation``. Any other text has none."""
    return text.parts if isinstance(text, Explanation) else ()


def from_parts(parts: Iterable[Part]) -> Explanation:
    """Return the explanation that consists of ``parts``."""
    merged: list[Part] = []
    for part in parts:
        if isinstance(part, str) and merged and isinstance(merged[-1], str):
            merged[-1] += part
        elif part:
            merged.append(part)
    text = Explanation("".join(map(str, merged)))
    text.parts = tuple(merged)
    return text


def explain(template: str, *values: Any) -> str:
    """Fill each ``{}`` or ``{!r}`` of ``template`` like ``str.format``. ``{:replica}`` gives "replica 1"."""
    parts: list[Part] = []
    remaining = iter(values)
    for literal, field, spec, conversion in Formatter().parse(template):
        parts.append(literal)
        if spec == "replica":
            parts.append(ReplicaPart(int(next(remaining))))
        elif field is not None:
            value = next(remaining)
            parts += _split(value, repr(value) if conversion else str(value))
    return from_parts(parts)


def _split(value: Any, text: str) -> Iterable[Part]:
    """Return the parts of ``text``, which shows ``value``. A value that has a format of its own stays text."""
    parts = parts_of(value) or tuple(_repr_parts(value))
    return parts if "".join(map(str, parts)) == text else [text]


def _repr_parts(value: Any) -> Iterator[Part]:
    """Yield the ``repr`` of a value in parts, with the commands in its fields and items."""
    fields = getattr(type(value), "__struct_fields__", None) or getattr(type(value), "_fields", None)
    if isinstance(value, Command):
        try:
            yield msgspec.convert(["command", *(getattr(value, name) for name in fields or ())], CommandPart)
        except msgspec.ValidationError:  # a faulty protocol has made it up
            yield repr(value)
    elif fields:
        yield from _listed(f"{type(value).__name__}(", [(f"{name}=", getattr(value, name)) for name in fields], ")")
    elif type(value) is dict:
        yield from _listed("{", [(f"{key!r}: ", item) for key, item in value.items()], "}")
    elif type(value) is list:
        yield from _listed("[", [("", item) for item in value], "]")
    elif type(value) is tuple:
        yield from _listed("(", [("", item) for item in value], ",)" if len(value) == 1 else ")")
    else:
        yield repr(value)


def _listed(opening: str, items: list[tuple[str, Any]], closing: str) -> Iterator[Part]:
    yield opening
    for index, (label, item) in enumerate(items):
        yield f", {label}" if index else label
        yield from _repr_parts(item)
    yield closing


class Explained(msgspec.Struct, frozen=True, kw_only=True):
    """Base of the structs with a field ``detail``. An ``Explanation`` given for it is stored as text and ``parts``."""

    parts: tuple[Part, ...] = ()
    """``detail`` as a sequence of text, commands and replicas, or empty if it is only text."""

    def __post_init__(self) -> None:
        if isinstance(detail := getattr(self, "detail"), Explanation):  # noqa: B009
            msgspec.structs.force_setattr(self, "detail", str(detail))
            msgspec.structs.force_setattr(self, "parts", detail.parts)
        elif self.parts:  # a copy with another detail drops them
            msgspec.structs.force_setattr(self, "parts", parts_of(self.explanation))

    @property
    def explanation(self) -> str:
        """``detail`` with its parts, unless it has been edited since."""
        detail: str = getattr(self, "detail")  # noqa: B009
        text = from_parts(self.parts)
        return text if text == detail else detail

    def with_detail(self, detail: str, **changes: Any) -> Self:
        """Return a copy with another ``detail``, and with ``changes`` to other fields."""
        return msgspec.structs.replace(self, detail=str(detail), parts=parts_of(detail), **changes)
