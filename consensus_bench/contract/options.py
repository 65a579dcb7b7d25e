"""Reads the options of any protocol. A user's protocol may give the name of a shipped option another type."""

from collections.abc import Mapping
from typing import Any

import msgspec


def option_value(options: Any, name: str, default: Any) -> Any:
    """Return the option ``name`` if its value is of the same kind as ``default``, and otherwise ``default``.

    ``options`` is a struct or a mapping. A float stands for any number, and a tuple for any sequence of numbers.
    """
    value = options.get(name) if isinstance(options, Mapping) else getattr(options, name, None)
    if isinstance(default, tuple):
        is_alike = isinstance(value, list | tuple) and all(type(item) in (int, float) for item in value)
    elif isinstance(default, float):
        is_alike = type(value) in (int, float)
    else:
        is_alike = type(value) is type(default)
    return value if is_alike else default


def accepts_option(options_type: type[msgspec.Struct], name: str, value: object) -> bool:
    """Whether there is an option ``name`` whose type admits ``value``."""
    if name not in options_type.__struct_fields__:
        return False
    try:
        msgspec.convert({name: value}, options_type, strict=False)
    except msgspec.ValidationError:
        return False
    return True


def accepted_options(options_type: type[msgspec.Struct], values: Mapping[str, Any]) -> dict[str, Any]:
    """Return those of ``values`` that ``accepts_option``."""
    return {name: value for name, value in values.items() if accepts_option(options_type, name, value)}
