"""Up to 0.19.0, a fault's ``delay``, ``offset`` and ``period`` were seconds unless they had a unit.

Scenarios, manifests and tables all named faults in that way. Nothing written since has such a bare number, so these
steps change no later file.
"""

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from pandas import DataFrame

_KEYS: Final = ("delay", "offset", "period")
_NUMBER: Final = r"\s*[+-]?(?=[0.]*[1-9])(?>[\d.]+(?:e-\d+)?)"
"""Any number but 0, which needs no unit."""
_UNIT: Final = r"\w| +(?:[nuμm]?s|[num]?secs?|(?:nano|micro|milli)\w*|seconds|min|minutes|h|hours|days)\b(?!=)"
_BARE: Final = re.compile(rf",(?:{'|'.join(_KEYS)})={_NUMBER}(?!(?i:{_UNIT}))")
_COLUMNS: Final = ("fault", "faults", "background")


def text_with_units(text: str) -> str:
    """Convert each fault line within ``text``."""
    return _BARE.sub(r"\g<0>s", text)


def data_with_units(value: Any) -> Any:
    """Convert each fault within plain data, whether it is a line or a table."""
    if isinstance(value, str):
        return text_with_units(value)
    if isinstance(value, list):
        return [*map(data_with_units, value)]
    if not isinstance(value, Mapping):
        return value

    found = {data_with_units(key): data_with_units(inner) for key, inner in value.items()}
    if "kind" in found:
        found |= {key: f"{found[key]} s" for key in _KEYS if re.fullmatch(_NUMBER, str(found.get(key)).strip())}
    return found


def table_with_units(rows: DataFrame) -> DataFrame:
    """Convert the columns that name faults."""
    for column in (name for name in _COLUMNS if name in rows):
        names = {name: data_with_units(name) for name in rows[column].unique()}
        if any(isinstance(name, str) and name != converted for name, converted in names.items()):
            rows = rows.assign(**{column: rows[column].map(names)})
    return rows
