"""Numbers in cells: units, missing values and the decimal mark."""

import math
import re
from collections.abc import Mapping
from typing import Any, Final

from consensus_bench.contract import ConfigError

_NUMBER: Final = re.compile(
    r"(?!\d+\.\d+\.\d+\.\d+$)[~<'$]?\s*([-+]?(?=[.,]?\d)[\d.,]+(?:e[-+]?\d+)?)\s*([a-zμ]*)"
    r"(?:\s*(?:±|\+/?-)\s*[\d.,]+\s*([a-zμ]*))?"
)
"""Matches a number with an optional unit and ± error, but not an IP address."""
_MISSING: Final = {"", "na", "nan", "null", "none", "nv", "x", "div0", "inf", "timeout", "unreachable"}
"""Markers of a missing value, in lower case and with punctuation removed.

For example, they match "–", "N/A", "#DIV/0!", and "#NV" from German spreadsheets.
"""
_POSSIBLY_THOUSANDS: Final = re.compile(r"[1-9]\d{0,2}[.,]\d{3}")
_ROUNDED: Final = re.compile(r"-?\d(?:[.,]\d{1,5})?E\+(?:1[1-9]|[2-9]\d)")
"""Matches what spreadsheets make of a number with twelve or more digits."""


def split_number(cell: str) -> tuple[str, str] | None:
    """The digits and the unit (or "") in ``cell``; None if it holds no number."""
    match = _NUMBER.fullmatch(cell.casefold())
    return (match[1], match[2] or match[3] or "") if match else None


def is_number(cell: str) -> bool:
    return bool(_NUMBER.fullmatch(cell.casefold()))


def rounding_error(cell: str) -> str:
    """An error message if ``cell``, which must be exact, is a long number that a spreadsheet has rounded; else ""."""
    if "E+" not in cell or not _ROUNDED.fullmatch(cell):
        return ""
    return f"{cell} has lost its last digits, as in a spreadsheet: use the original file, or import the column as text"


def is_missing(cell: str) -> bool:
    return "".join(filter(str.isalnum, cell.casefold())) in _MISSING


def decimal_mark(numbers: Mapping[str, str], delimiter: str, largest: float, remedy: str = "") -> str:
    """Infer the decimal mark of ``numbers``, which maps each number's text to its file and line.

    The conventional mark is a comma if the cell ``delimiter`` is a semicolon, and a point otherwise. Tab-separated
    files have no conventional mark. An unconventional mark could be a thousands separator, so that "1,234" means 1234.

    Raises ``ConfigError`` if every number with an unconventional mark can be read that way without exceeding
    ``largest``, or if both marks occur. ``remedy`` is appended to the message.
    """
    for number, place in numbers.items():
        if "." in number and "," in number:
            raise ConfigError(f"{place}: '{number}' has a thousands separator: save the numbers without one{remedy}")

    numbers_by_mark = {mark: [number for number in numbers if mark in number] for mark in ".,"}
    if numbers_by_mark["."] and numbers_by_mark[","]:
        number = numbers_by_mark[","][0]
        other = numbers_by_mark["."][0]
        raise ConfigError(
            f"{numbers[number]}: '{number}' here but '{other}' elsewhere: "
            f"use one decimal mark and no thousands separator{remedy}"
        )

    mark = "," if numbers_by_mark[","] else "."
    conventional_mark = {";": ",", "\t": ""}.get(delimiter, ".")
    if not numbers_by_mark[mark] or mark == conventional_mark:
        return mark

    as_integers = [
        number.replace(mark, "") for number in numbers_by_mark[mark] if _POSSIBLY_THOUSANDS.fullmatch(number)
    ]
    may_all_be_integers = len(as_integers) == len(numbers_by_mark[mark])
    if may_all_be_integers and max(map(int, as_integers)) <= largest:
        number = numbers_by_mark[mark][0]
        raise ConfigError(
            f"{numbers[number]}: '{number}' may be {as_integers[0]} or {number.replace(mark, '.')}: "
            f"write {as_integers[0]} for the integer, or append a zero ({number}0) for the decimal{remedy}"
        )
    return mark


def float_or_nan(given: Any) -> float:
    """Convert ``given`` to a float. What is no number gives NaN, which fails every check of a range."""
    try:
        return float(given)
    except TypeError, ValueError:
        return math.nan


def to_float(digits: str, mark: str, where: str) -> float:
    """Parse ``digits`` with the decimal ``mark``. The other mark may separate thousands."""
    other = "," if mark == "." else "."
    try:
        if other in digits and not re.fullmatch(rf"[1-9]\d{{0,2}}(\{other}\d{{3}})+(\{mark}\d*)?", digits):
            raise ValueError(digits)
        return float(digits.replace(other, "").replace(mark, "."))
    except ValueError:
        raise ConfigError(f"{where}: '{digits}' is not a number with the decimal mark '{mark}'") from None
