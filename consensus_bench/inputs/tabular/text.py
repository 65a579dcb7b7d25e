"""Tables in plain text: cells between delimiters, or columns aligned with spaces."""

import csv
import re
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, islice
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.tabular.numbers import is_number
from consensus_bench.inputs.tabular.sheet import Row, Sheet
from consensus_bench.inputs.tabular.tabs import with_one_tab_per_cell

DELIMITERS: Final = {"tab": "\t", "semicolon": ";", "bar": "|", "comma": ",", "space": " "}
MAX_TITLE_ROWS: Final = 50
SAMPLE_LINES: Final = 10_000
"""The delimiter is inferred from this many lines. Space-aligned columns are detected only in shorter files."""

_LINE: Final = re.compile(r".*\n|.+")
_RULE: Final = re.compile(r"[\s|:+=-]*|```\w*\s*")
_COMMENT: Final = re.compile(r"\s*(?:#|//)\s*")
_QUOTED: Final = re.compile(r'"[^"]*"|&#?\w+;')
_SPACE_BEFORE_UNIT: Final = re.compile(r"(?<=\d) (?=[mμµun]s(?!\S)|s$)")
_WIDE_GAP: Final = re.compile(r":\s+|\s{2,}")
_GUTTER: Final = re.compile(r"[^,\s] {2,}[^,\s]")
_SEPARATORS: Final = (r"\t+", ";", r"\|", ",", r" {2,}", r" +")
_TITLES: Final = re.compile(r"\w_\w|\b(?:from +to|to +from|src|source|op|key)\b", re.I)
"""Tells a header that is separated by single spaces from a caption."""
_ALIGNED_CELLS: Final = (
    re.compile(r"\S+(?:(?!(?<=\d) [\d-]) \S+)*"),
    re.compile(r"\S+(?: \(\S+\)|(?<=\d) [mμµun]?s(?!\S))?"),
)
"""Patterns for a cell in space-aligned text, tried in order.

The first allows single spaces within a cell ("New York"), except between two numbers. The second matches one word with
an optional unit ("68 ms").
"""


def text_sheet(text: str, file: str, delimiter: str = "", first_line: int = 1) -> Sheet:
    """The table in ``text``; ``delimiter`` is inferred if it is empty."""
    rest = _lines(text)
    sample = list(islice(rest, SAMPLE_LINES))
    is_inferred = not delimiter
    if is_inferred:
        delimiter = _delimiter([*filter(_is_data, sample)])
        sample = _with_one_delimiter(sample, delimiter)
    data = [*filter(_is_data, sample)]

    lines: Iterable[str] = chain(sample, rest)
    if delimiter == "\t" and is_inferred:
        lines = with_one_tab_per_cell(lines, data, file)
    elif delimiter == "|":
        lines = (line.strip().removeprefix("|").removesuffix("|") for line in lines)
    elif delimiter == " ":
        wide = [_WIDE_GAP.split(line.rstrip()) for line in data]
        # Split lines like "New York  London  70" only at ": " or several spaces, because names may contain a space.
        if {len(cells) for cells in wide} in ({2}, {3}) and is_number(wide[-1][-1]):
            lines = (_WIDE_GAP.sub("\t", line.rstrip()) for line in lines)
            delimiter = "\t"
        elif len(sample) < SAMPLE_LINES and any("  " in line for line in data) and (aligned := _aligned(sample)):
            return Sheet(_rows(aligned, "\t", file, first_line))
        else:
            lines = (_SPACE_BEFORE_UNIT.sub("", line.strip()) for line in lines)
    return Sheet(_rows(lines, delimiter, file, first_line), delimiter=delimiter)


def _lines(text: str) -> Iterator[str]:
    """Yield the lines of ``text``, replacing horizontal rules and code fences with empty lines."""
    return ("" if _RULE.fullmatch(line[0]) else line[0].removesuffix("\n") for line in _LINE.finditer(text))


def _is_data(line: str) -> bool:
    return bool(line) and not _COMMENT.match(line)


def _with_one_delimiter(lines: Sequence[str], delimiter: str) -> list[str]:
    """Rewrite the header, or a row that was typed in later, if it has another separator but the right number of cells.

    Such a row must start with a cell that other rows have too, and the header must be right above the first number.
    Text with quotes stays as it is, because a quoted cell may span lines.
    """

    def cells_of(line: str, separator: str) -> list[str]:
        return [cell.strip() for cell in re.split(separator, line.rstrip())]

    own = {" ": " +", "\t": r"\t+"}.get(delimiter, re.escape(delimiter))
    data = [number for number, line in enumerate(lines) if _is_data(line)]
    strays = [number for number in data if delimiter not in lines[number]]
    rows = {number: cells_of(lines[number], own) for number in data if strays and delimiter in lines[number]}
    first = next((number for number, cells in rows.items() if any(map(is_number, cells))), None)
    if first is None or any('"' in lines[number] for number in data):
        return list(lines)

    header = max((number for number in data if number < first), default=-1)
    known = {cell for cells in rows.values() for cell in cells if cell}
    rewritten = list(lines)
    for number in strays:
        separators = _SEPARATORS if number != header or _TITLES.search(lines[number]) else _SEPARATORS[:-1]
        splits = (cells_of(lines[number], separator) for separator in separators)
        cells = next((cells for cells in splits if len(cells) == len(rows[first])), None)
        if cells and (number == header or (cells[0] in known and any(map(is_number, cells)))):
            rewritten[number] = delimiter.join(cells)
    return rewritten


def _delimiter(lines: Sequence[str]) -> str:
    """Return the first of tab, semicolon, bar and comma that occurs in more than half of the lines.

    If none does, try again on the second half of the lines, because a short table may follow a long caption. Return a
    space if that fails too, or if the commas occur within the cells of space-aligned columns.
    """
    unquoted = _QUOTED.sub("", "\n".join(lines)).split("\n")
    for sample in (unquoted, unquoted[len(unquoted) // 2 :]):
        for delimiter in "\t;|,":
            if 2 * sum(delimiter in line for line in sample) > len(sample):
                commas_in_names = (
                    delimiter == "," and all(map(_GUTTER.search, unquoted[len(unquoted) // 2 :])) and _aligned(lines)
                )
                return " " if commas_in_names else delimiter
    return " "


def _rows(lines: Iterable[str], delimiter: str, file: str, first_line: int) -> Iterator[Row]:
    is_comment = False

    def uncommented() -> Iterator[str]:
        nonlocal is_comment
        for line in lines:
            mark = _COMMENT.match(line)
            is_comment = mark is not None
            yield (_without_stray_quotes(line[mark.end() :], delimiter) if mark else line.rstrip(" ")) + "\n"

    origin = f"{file}:"
    reader = csv.reader(uncommented(), delimiter=delimiter, skipinitialspace=True, strict=True)
    try:
        for row in reader:
            cells = tuple(map(str.strip, row))
            if any(cells):
                yield Row(origin, first_line - 1 + reader.line_num, cells, is_comment)
    except csv.Error as error:
        raise ConfigError(f"{origin}{first_line - 1 + reader.line_num}: invalid CSV ({error})") from error


def _without_stray_quotes(comment: str, delimiter: str) -> str:
    """Keep a comment's quotes only if it is valid CSV. It may be a row of data that starts with "#N/A"."""
    try:
        next(csv.reader([comment.rstrip()], delimiter=delimiter, skipinitialspace=True, strict=True))
    except csv.Error:
        return comment.replace('"', "")
    return comment.rstrip()


def _aligned(lines: Sequence[str]) -> list[str] | None:
    """Convert aligned columns to tab-separated lines, preserving blank cells. Return None if they are not aligned."""
    data = [number for number, line in enumerate(lines) if _is_data(line)]
    with_numbers = [number for number in data if any(map(is_number, lines[number].split()))]
    if not with_numbers:
        return None
    for start in data[:MAX_TITLE_ROWS]:
        block = [number for number in data if start <= number <= with_numbers[-1]]
        if len(block) <= 1:
            continue
        for pattern in _ALIGNED_CELLS:
            titles = pattern.findall(lines[start])
            if any(map(is_number, titles)) and not (start == data[0] and lines[start].startswith(" ")):
                continue
            if rows := _by_position([list(pattern.finditer(lines[number])) for number in block]):
                changed = dict(zip(block, rows, strict=True))
                return [changed.get(number, line) for number, line in enumerate(lines)]
    return None


def _by_position(rows: Sequence[Sequence[re.Match[str]]]) -> list[str] | None:
    """Group horizontally overlapping cells into columns.

    Returns None if there are fewer than three columns, if a row has two cells in one column, or if a column other than
    the first has no title.
    """
    starts = []
    end = 0
    for left, right in sorted({cell.span() for row in rows for cell in row}):
        if left >= end:
            starts.append(left)
        end = max(end, right)
    placed = [{bisect_right(starts, cell.start()) - 1: cell[0] for cell in row} for row in rows]
    if len(starts) < 3 or len({0, *placed[0]}) < len(starts) or sum(map(len, placed)) < sum(map(len, rows)):
        return None
    return ["\t".join(row.get(column, "") for column in range(max(row) + 1)) for row in placed]
