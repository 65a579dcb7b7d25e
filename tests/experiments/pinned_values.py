"""Writes the values that a function returns as lines that can be read in a diff, for the ``golden`` fixture."""

from collections.abc import Mapping
from hashlib import sha256

import msgspec

WIDTH = 300


def digest(data):
    """Stands for bulk data, such as a table of operations."""
    return sha256(data.tobytes() if hasattr(data, "tobytes") else repr(data).encode()).hexdigest()[:12]


def _parts(value):
    """Return the named parts of a container, or None. A field at its default is left out, to keep pins short."""
    if isinstance(value, msgspec.Struct):
        defaults = dict(zip(reversed(value.__struct_fields__), reversed(value.__struct_defaults__), strict=False))
        fields = msgspec.structs.asdict(value).items()
        return {name: part for name, part in fields if part not in (defaults.get(name), None, [], {}, ())}
    if hasattr(value, "_asdict"):
        return value._asdict()
    return value if isinstance(value, Mapping) else None


def _inline(value):
    if (parts := _parts(value)) is not None:
        return "{" + " ".join(f"{name}={_inline(part)}" for name, part in parts.items()) + "}"
    if isinstance(value, list | tuple):
        return "[" + ", ".join(map(_inline, value)) + "]"
    return f"{value:.6g}" if isinstance(value, float) else str(value)


def _lines(name, value, indent):
    text = _inline(value)
    parts = _parts(value) or (dict(enumerate(value)) if isinstance(value, list | tuple) else {})
    is_nested = any(_parts(part) or isinstance(part, list | tuple) for part in parts.values())
    if len(text) <= WIDTH or not is_nested:
        yield f"{indent}{name}: {text}\n"
        return

    yield f"{indent}{name}:\n"
    for key, part in parts.items():
        yield from _lines(key, part, indent + "  ")


def as_lines(values):
    """Write a mapping, a struct or a named tuple. Floats have six significant digits."""
    return "".join(line for name, value in _parts(values).items() for line in _lines(name, value, ""))
