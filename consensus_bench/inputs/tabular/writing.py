"""The one writer of CSV files, and its inverse. Text that a spreadsheet would run as a formula gets an apostrophe.

Other files may have names that start with an apostrophe and an equals sign. So a file with added apostrophes says so
itself: its first title alone is quoted without need, which no CSV parser notices.
"""

import csv
import io
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from consensus_bench.migrations.fault_units import text_with_units

_FORMULA: Final = re.compile(r"'*(?:[\t\r]|\s*[=+\-@\uff1d\uff0b\uff0d\uff20])")
"""Matches the start of a formula, also in full width, and after apostrophes so that escaping can be undone."""
_NUMBER: Final = re.compile(r"[-+](?:(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?|inf)?")
_CELL: Final = re.compile(r'"(?:[^"]|"")*+"|[^,\r\n]+')
_MARK: Final = re.compile(r'"[^",\r\n]*"(?:,(?:"(?=[^",\r\n]*(?:[,\r\n]|""))(?:[^"]|"")*+"|[^",\r\n]*))+\r?\n')
"""Matches a header in which the first title, and no other, is quoted without need."""


def write_rows(path: Path, header: Sequence[object], rows: Iterable[Iterable[object]], line_end: str = "\n") -> None:
    """Write a CSV file of two or more columns in UTF-8. None is an empty cell."""
    path.write_text(csv_text(header, rows, line_end), encoding="utf-8", newline="")


def csv_text(header: Sequence[object], rows: Iterable[Iterable[object]], line_end: str = "\n") -> str:
    """Return the content of the file that ``write_rows`` writes."""
    texts = [["" if cell is None else str(cell) for cell in row] for row in (header, *rows)]
    escaped = [[f"'{text}" if _needs_escape(text) else text for text in row] for row in texts]
    file = io.StringIO()
    csv.writer(file, lineterminator=line_end).writerows(escaped)
    content = file.getvalue()

    if escaped == texts or not escaped[0] or content.startswith('"'):
        return content
    first_title = escaped[0][0]
    return f'"{first_title}"{content.removeprefix(first_title)}'


def _needs_escape(text: str) -> bool:
    return bool(_FORMULA.match(text)) and not _NUMBER.fullmatch(text)


def open_csv(path: Path) -> io.StringIO:
    """Open a result file for a CSV parser, with the original names, and with faults as they are typed today."""
    return io.StringIO(text_with_units(unescaped(path.read_bytes().decode("utf-8-sig"))), newline="")


def unescaped(text: str) -> str:
    """Remove the apostrophes that ``write_rows`` added to ``text``. Any other text is returned as it is."""
    return _CELL.sub(_original, text) if _MARK.match(text) else text


def _original(cell: re.Match[str]) -> str:
    before, apostrophe, rest = cell[0].partition("'")
    return before + rest if apostrophe and before in ("", '"') and _FORMULA.match(rest) else cell[0]
