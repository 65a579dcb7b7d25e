"""Normalizes the field values that all history formats share: names, timestamps and errors.

JSON values are converted to the types of the EDN parser, so that both formats compare values in the same way.
"""

import json
from collections.abc import Hashable
from contextlib import suppress
from datetime import UTC
from functools import lru_cache
from types import NoneType
from typing import Any, Final

from consensus_bench.inputs.histories.edn import BigDecimal, EdnError, Map, Symbol
from consensus_bench.inputs.tabular.dates import parse_date
from consensus_bench.inputs.tabular.nested import json_value

MAX_DEPTH: Final = 100
"""The deepest nesting of collections in one event or record."""
TRUE: Final = Symbol("true")
FALSE: Final = Symbol("false")

_JSON: Final = json.JSONDecoder(parse_constant=Symbol)
_PLAIN: Final = (int, str, NoneType)  # the same in JSON and in EDN
_NO_ERROR: Final = frozenset({"nil", "null", "<nil>", '"<nil>"', "false", '""', "[]"})


@lru_cache(maxsize=1000)
def word(value: Hashable) -> str:
    """Normalize a keyword or its JSON string form to lower case without a colon."""
    return str(value).strip().removeprefix(":").lower()


def error_text(text: str | None) -> str:
    """The EDN text of an error field, or "" if it means that there was no error."""
    return "" if not text or text.strip() in _NO_ERROR else text.strip()


def timestamp(time: Any) -> float | None:
    """Return a number or numeric string as a number, a date as Unix time, and None for anything else."""
    if time is None:
        return None
    if isinstance(time, str):
        for parse in (int, float, _seconds):
            with suppress(ValueError):
                return timestamp(parse(time))
    if isinstance(time, float | BigDecimal):
        time = float(time)
    return time if type(time) in (int, float) and abs(time) < 1e300 else None


def _seconds(text: str) -> float:
    date = parse_date(text)
    return date.replace(tzinfo=date.tzinfo or UTC).timestamp()


def read_json(text: str, at: int) -> tuple[Any, int]:
    """The JSON value at offset ``at``, and the offset where it ends. Raises ``EdnError``."""
    try:
        return json_value(text, at, _JSON)
    except json.JSONDecodeError as error:
        raise EdnError(error.pos, f"invalid JSON: {error.msg}") from None


def from_json(value: Any, at: int, depth: int = 1) -> Any:
    """Convert a JSON value to a hashable EDN value in which true differs from 1. Raises ``EdnError``."""
    if type(value) not in (list, dict):
        return (TRUE if value else FALSE) if isinstance(value, bool) else value
    if depth > MAX_DEPTH:
        raise EdnError(at, f"nested more than {MAX_DEPTH} levels deep")
    if isinstance(value, list):
        return tuple([each if type(each) in _PLAIN else from_json(each, at, depth + 1) for each in value])
    return Map({name: each if type(each) in _PLAIN else from_json(each, at, depth + 1) for name, each in value.items()})
