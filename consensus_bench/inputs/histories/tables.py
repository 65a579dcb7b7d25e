"""Parses CSV histories with one row per operation.

A file either has a header with the field names of records.py, or uses one of Paxi's two layouts without a header.

Paxi (github.com/ailidani/paxi, history.go) saves histories with the columns ``input,output,start,end`` and loads them
with the columns ``key,input,output,start,end``. A row with an input is a write, and a row without one is a read.
"""

import math
import re
from collections.abc import Hashable, Iterable, Iterator, Sequence
from contextlib import suppress
from decimal import Decimal
from itertools import accumulate, chain, islice
from typing import Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.histories.fields import timestamp, word
from consensus_bench.inputs.histories.recorded import KINDS, Source
from consensus_bench.inputs.histories.records import Record, field_name, is_record
from consensus_bench.inputs.tabular import Row
from consensus_bench.inputs.tabular.numbers import decimal_mark, is_number, rounding_error
from consensus_bench.inputs.tabular.text import MAX_TITLE_ROWS, text_sheet

_PAXI_COLUMNS: Final = ["key", "input", "output", "start", "end"]
_VALUE_COLUMNS: Final = ("input", "output", "value", "expected")
_EXACT_COLUMNS: Final = ("key", *_VALUE_COLUMNS, "start", "end")
_PAXI_NEVER: Final = (2**63 - 1) / 1e9  # Paxi's end time for an operation that returned an error
_PAXI_STATISTICS: Final = re.compile(r"^PerSecond .*", re.M)
_NIL: Final = ("", "<nil>", "nil", "null")
_MAY_BE_NIL: Final = ("none", "nan", "na", "n/a", "<na>", "#n/a", "(nil)", "(null)", "\\n", "undefined", "-")
"""How Python, R, spreadsheets and databases write a missing value. An operation may also write such a word."""
_INTEGER: Final = re.compile(r"(?:0|-?[1-9]\d{0,19})(?:\.0+|,00?)?|-?\d(?:[.,]\d+)?E\+(?:0\d|10)")
"""Matches what may be an integer. pandas writes 1.0 in a column with empty cells, and spreadsheets may write 1E+00."""
_EVENTS: Final = re.compile(r"^[ \t\[(]*\{|:invoke\b", re.M)


class _Table(NamedTuple):
    """The names of the ``columns``, the rows ``above`` the table, and its ``rows`` from the header on."""

    columns: list[str]
    above: list[Row]
    rows: Iterator[Row]
    delimiter: str


def csv_records(source: Source) -> list[Record]:
    """Return the rows as records, or an empty list if the text is not a CSV history."""
    table = _find_table(source)
    if table is None:
        return []
    rows = list(_named_cells(source, table))
    if any("," in row["start"] + row["end"] for _, row in rows):
        _use_decimal_points(source, rows, table.delimiter)

    appends = any(word(row.get("op")) in ("append", "2") for _, row in rows)
    strings = ("input", "value", "output") if appends else ()
    _blank_missing_values(source, rows)
    records: list[Record] = [(at, {name: _value(row[name], name in strings) for name in row}) for at, row in rows]
    if "op" not in table.columns:
        _apply_paxi_conventions(source, records)
        if "key" not in table.columns:
            source.assume("all operations are on one key: the file has no key column")
            source.ambiguity = (
                "the file has no key column: add one as the first column, or for a single key, use --model register"
            )
    return records


def _find_table(source: Source) -> _Table | None:
    if _EVENTS.search(source.text, 0, 10_000):
        return None
    text = _PAXI_STATISTICS.sub("", source.text)
    for delimiter in ("", ",", ";", "\t"):  # keys such as "user|7" mislead the inference
        with suppress(ConfigError):  # the text has another format
            sheet = text_sheet(text, source.name, delimiter)
            above: list[Row] = []
            for row in islice(sheet.rows, MAX_TITLE_ROWS):
                if columns := _columns(row):
                    return _Table(columns, above, chain([row], sheet.rows), sheet.delimiter)
                above.append(row)
    return None


def _columns(row: Row) -> list[str]:
    """The names of the columns, if ``row`` is a header or one of Paxi's rows."""
    cells = list(row.cells)
    while cells and not cells[-1]:
        cells.pop()
    names = [field_name(cell) for cell in cells]
    if is_record(cells) and "end" in names and not any(":" in cell or "{" in cell for cell in cells):
        return names
    has_times = len(cells) in (4, 5) and all(map(_is_time, cells[-2:]))
    if has_times and not row.is_comment and any(cell.lower() in (*_NIL, *_MAY_BE_NIL) for cell in cells[-4:-2]):
        return _PAXI_COLUMNS[-len(cells) :]
    return []


def _is_time(cell: str) -> bool:
    return is_number(cell) or timestamp(cell) is not None


def _named_cells(source: Source, table: _Table) -> Iterator[tuple[int, dict[str, str]]]:
    """Yield the offset and the cells of each operation, also of those above the header."""
    columns = table.columns
    has_duplicates = any(name and columns.count(name) > 1 for name in columns)
    offsets = [0, *accumulate(len(line) + 1 for line in source.text.split("\n"))]
    for row in chain(_operations_above(source, table, offsets), table.rows):
        at = offsets[row.number - 1]
        cells = list(row.cells)
        if row.is_comment:
            mark = re.match(r"\s*(#|//)\S", source.text[at : offsets[row.number]])
            if not mark or len(cells) < len(columns):
                continue
            cells[0] = mark[1] + cells[0]  # a key such as "#7"
        if not table.delimiter:  # aligned columns
            cells += [""] * (len(columns) - len(cells))

        if len(cells) < len(columns) or any(cells[len(columns) :]):
            source.refuse(at, f"expected {len(columns)} columns ({', '.join(columns)}), not {len(cells)}")
        if has_duplicates:
            source.refuse(at, f"a column is given twice: {', '.join(columns)}")
        named = dict(zip(columns, cells, strict=False))
        for error in filter(None, (rounding_error(named.get(name, "")) for name in _EXACT_COLUMNS)):
            source.refuse(at, error)
        if list(map(field_name, row.cells[: len(columns)])) != columns:  # not the header
            yield at, named


def _operations_above(source: Source, table: _Table, offsets: Sequence[int]) -> list[Row]:
    """The rows above the table from the first that may be an operation. A skipped title with a number is named."""
    for number, row in enumerate(table.above):
        if row.is_comment or len(row.cells) < 3 or not any(row.cells[1:]):
            continue
        has_time = any(map(_is_time, row.cells))
        operation = dict(zip(table.columns, row.cells, strict=False)).get("op")
        fits_paxi = "op" not in table.columns and len(row.cells) == len(table.columns)
        if fits_paxi and "op" in map(field_name, row.cells):
            source.refuse(offsets[row.number - 1], "the header needs the columns start and end")
        if fits_paxi or (has_time and word(operation) in KINDS):
            return table.above[number:]
        if has_time:
            source.assume("lines above the table that do not fit its columns are skipped", offsets[row.number - 1])
    return []


def _use_decimal_points(source: Source, rows: Sequence[tuple[int, dict[str, str]]], delimiter: str) -> None:
    times = [(row, name) for _, row in rows for name in ("start", "end") if is_number(row[name])]
    if decimal_mark({row[name]: source.name for row, name in times}, delimiter, math.inf) == ",":
        for row, name in times:
            row[name] = row[name].replace(",", ".")


def _blank_missing_values(source: Source, rows: Sequence[tuple[int, dict[str, str]]]) -> None:
    """Empty the cells that stand for nil, in any letter case. Keys, and words that an operation writes, stay."""
    written = set(_written(row for _, row in rows))
    for at, row in rows:
        for name, cell in row.items():
            if name == "key":
                continue
            if cell.lower() in _NIL:
                row[name] = ""
            elif cell.lower() in _MAY_BE_NIL and not (cell in written and name in _VALUE_COLUMNS):
                source.assume(f"{cell}, which no operation writes, means nil", at)
                row[name] = ""


def _written(rows: Iterable[dict[str, str]]) -> Iterator[str]:
    for row in rows:
        if word(row.get("op")) in ("write", "put", "set", "append", "cas", "1", "2"):
            yield row.get("value", row.get("input", ""))


def _value(cell: str, is_string: bool) -> Hashable:
    if cell in _NIL:
        return None
    if is_string or not _INTEGER.fullmatch(cell):
        return cell
    if cell.isdecimal():
        return int(cell)
    number = Decimal(cell.replace(",", "."))
    return int(number) if number == int(number) else cell


def _apply_paxi_conventions(source: Source, records: list[Record]) -> None:
    zero_is_written = any(record["input"] == 0 for _, record in records)
    for at, record in records:
        record["op"] = "read" if record["input"] is None else "write"
        if timestamp(record["end"]) == _PAXI_NEVER:
            record["end"] = None
        elif record.get("output") == 0 and not zero_is_written:
            source.assume("a read of 0, which no operation writes, found no value", at)
            record["output"] = None
