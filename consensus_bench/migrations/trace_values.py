"""Infers the typed values that a trace before version 4 lacks, from the names of its messages' fields.

A typed value is a scalar, or a list that starts with its tag, such as ``["ballot", 2, 1, 0]``.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

INFINITY: Final = 1 << 62
"""The shipped protocols use this as the round of a chosen value, and as an index that is never reached."""
FENCE: Final = 1 << 32
"""After a disk repair, EPaxos continues with rounds that start at a multiple of this."""


class Hint(NamedTuple):
    """The ``meaning`` of a list of integers. Any other list has a hint for ``each`` item, or for its ``parts``."""

    meaning: str = ""
    each: Hint | None = None
    parts: tuple[Hint | None, ...] = ()


BALLOT: Final = Hint("ballot")
INSTANCE: Final = Hint("instance")
_DEPENDENCIES: Final = Hint("dependencies")

_FIELDS: Final = {
    "ballot": BALLOT,
    "accepted_ballot": BALLOT,
    "accepted": Hint("ballot", each=Hint(parts=(None, BALLOT, None))),
    "instance": INSTANCE,
    "deps": _DEPENDENCIES,
}
"""A user's protocol may inherit the messages with these fields."""
_SHIPPED_FIELDS: Final = {
    **_FIELDS,
    **dict.fromkeys(("waives", "known"), BALLOT),
    **dict.fromkeys(("start", "first"), INSTANCE),
    **dict.fromkeys(("instances", "ahead"), Hint(each=INSTANCE)),
    **dict.fromkeys(("fences", "own_fences"), Hint(each=Hint(parts=(None, BALLOT)))),
    **dict.fromkeys(("initial_deps", "upto", "heard", "writes", "collected"), _DEPENDENCIES),
}
"""In the shipped protocols, these names have one meaning."""


def typed_record(kind: str, fields: Mapping[str, Any], shipped: bool, text: str = "") -> list[Any]:
    """Convert a message or a nested struct. Only a ``shipped`` one may have sentinels."""
    hints = _SHIPPED_FIELDS if shipped else _FIELDS
    values = {name: typed_value(value, hints.get(name), shipped) for name, value in fields.items()}
    if shipped and values.get("term") == -1:
        values["term"] = "unknown"
    return ["record", kind, values, shipped, text]


def typed_value(value: Any, hint: Hint | None, shipped: bool) -> Any:
    """Convert a JSON value."""
    if isinstance(value, dict):
        return _command(value) or typed_record("", value, shipped)
    if isinstance(value, list):
        return _declared(value, hint or Hint(), shipped) or _items(value, hint or Hint(), shipped)
    return None if shipped and value == INFINITY else value


def _command(fields: Mapping[str, Any]) -> list[Any] | None:
    numbers = {name: fields.get(name, 0) for name in ("client", "sequence", "value", "size")}
    has_names = isinstance(fields.get("kind"), str) and type(fields.get("key")) in (int, str)
    if not has_names or any(type(number) is not int for number in numbers.values()):
        return None
    return ["command", {**numbers, "kind": fields["kind"], "key": fields["key"]}]


def _declared(numbers: list[Any], hint: Hint, shipped: bool) -> Any:
    if not hint.meaning or any(type(number) is not int for number in numbers):
        return None
    if hint.meaning == "dependencies":
        return ["dependencies", numbers]
    if len(numbers) != 2:
        return None
    if hint.meaning == "instance":
        return ["instance", *numbers]

    number, replica = numbers
    if number == INFINITY:
        return "chosen"
    fence, number = divmod(number, FENCE) if shipped and number >= FENCE else (0, number)
    return ["ballot", number, replica, fence]


def _items(values: list[Any], hint: Hint, shipped: bool) -> list[Any]:
    hints = hint.parts if len(hint.parts) == len(values) else [hint.each] * len(values)
    items = []
    for value, its_hint in zip(values, hints, strict=True):
        is_unset = shipped and value == -1
        items.append(None if is_unset else typed_value(value, its_hint, shipped))
    return ["items", items]
