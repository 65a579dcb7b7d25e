"""Tells tabs that separate cells from tabs that line them up, where a short name is followed by several."""

import re
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from itertools import dropwhile, pairwise
from typing import Final
from unicodedata import east_asian_width

from consensus_bench.contract import ConfigError

_TAB_STOPS: Final = (8, 4)
_ONE_PER_CELL: Final = 1 << 20
"""With tab stops this far apart, each tab starts a column."""
_TABS: Final = re.compile(r"\t[ \t]*")


def with_one_tab_per_cell(lines: Iterable[str], sample: Sequence[str], file: str) -> Iterable[str]:
    """Remove the tabs that only pad the cells of ``lines``. ``sample`` has the first lines that are no comments."""
    widest = max(len(_cells(line)) for line in sample)
    table = dropwhile(lambda line: len(_cells(line)) < min(3, widest), sample)  # narrower lines above it are titles
    rows = [line for line in table if "\t" in line.rstrip()]
    if not any(re.search(r"\t *\t", row.rstrip()) for row in rows):
        return lines

    is_export = len({row.count("\t") for row in rows}) == 1  # programs also write the tabs of empty cells at the end
    separated = _columns(rows, _ONE_PER_CELL)
    if separated and is_export:
        return lines

    may_be_separated = separated and "" not in rows[0].rstrip().split("\t")[1:]  # each column would have a title
    for stop in _TAB_STOPS:
        if columns := _columns(rows, stop):
            differs = (_placed(row, stop, columns) != _placed(row, _ONE_PER_CELL, separated) for row in rows)
            if may_be_separated and any(differs):
                raise _unclear(file)
            return (_placed(line, stop, columns) for line in lines)
    if not separated and _is_padded(rows):
        return ("\t".join(_cells(line)) for line in lines)
    if not (separated or is_export) and "\t\t" in rows[0].rstrip():
        raise _unclear(file)
    return lines


def _unclear(file: str) -> ConfigError:
    return ConfigError(
        f"{file}: several tabs in a row may line up the cells or stand for empty ones: "
        "put one tab between cells and - in each empty one, or if each tab starts a cell, set the delimiter to tab"
    )


def _cells(line: str) -> list[str]:
    return _TABS.split(line.rstrip())


def _width(text: str) -> int:
    return len(text) if text.isascii() else sum(1 + (east_asian_width(each) in "WF") for each in text)


def _on_screen(line: str, stop: int) -> dict[int, str]:
    """Map the position at which each cell starts to its text."""
    cells = {}
    position = 0
    for cell in line.split("\t"):
        if cell.strip():
            cells[position] = cell
        position = (position + _width(cell)) // stop * stop + stop
    return cells


def _columns(rows: Sequence[str], stop: int) -> list[int]:
    """The positions of the columns, if no cell reaches the next, and some row has all of them but perhaps the first."""
    placed = [_on_screen(row, stop) for row in rows]
    columns = sorted({0}.union(*placed))
    room = {start: end - start for start, end in pairwise(columns)}
    overlaps = any(_width(cells[start]) >= room[start] for cells in placed for start in cells.keys() & room.keys())
    return columns if not overlaps and any(len({0, *cells}) == len(columns) for cells in placed) else []


def _placed(line: str, stop: int, columns: Sequence[int]) -> str:
    """Write each cell of ``line`` in the column in which it starts."""
    cells: list[str] = []
    for position, cell in _on_screen(line, stop).items():
        cells += [""] * (bisect_right(columns, position) - 1 - len(cells))
        cells.append(cell)
    return "\t".join(cells + [""] * (len(columns) - len(cells)))


def _is_padded(rows: Sequence[str]) -> bool:
    """Whether no cell is empty, and in each column only a narrower cell is followed by more tabs."""
    if len({len(_cells(row)) for row in rows}) > 1:
        return False
    padded = ([*zip(map(_width, _cells(row)), map(len, _TABS.findall(row.rstrip())), strict=False)] for row in rows)
    by_width = (pairwise(sorted(set(column))) for column in zip(*padded, strict=True))
    return all(tabs <= narrower_tabs for column in by_width for (_, narrower_tabs), (_, tabs) in column)
