"""The format-independent representation of a table."""

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from consensus_bench.contract import ConfigError

MAX_CELLS: Final = 10_000_000
"""The maximum number of cells to load into memory."""


class Row(msgspec.Struct, frozen=True, gc=False):
    """A non-empty row. ``origin`` (such as "rtt.csv:") and ``number`` give its location for error messages."""

    origin: str
    number: int
    cells: tuple[str, ...]
    is_comment: bool = False

    @property
    def where(self) -> str:
        return f"{self.origin}{self.number}"

    def cell(self, number: int) -> str:
        """Return the cell in column ``number``, or "" if the row is shorter."""
        return self.cells[number] if number < len(self.cells) else ""

    def with_cells(self, cells: Iterable[str]) -> Row:
        return Row(self.origin, self.number, tuple(cells), self.is_comment)


class Sheet(msgspec.Struct, frozen=True):
    """One table of a file, title rows and comments included. ``rows`` is lazy and can be consumed only once."""

    rows: Iterator[Row]
    name: str = ""
    """The name of a worksheet, a path of JSON keys, or the table's number on a page."""
    delimiter: str = ""
    """The cell delimiter; empty for formats with explicit columns."""
    notes: tuple[str, ...] = ()
    """The text around the table."""
    can_merge: bool = False
    """Whether this table may be merged with the file's other tables, as in an HTML or Markdown page."""
    caption: str = ""
    """The table's caption on a page, or else the last line of text above it."""
    unread: tuple[str, ...] = ()
    """Describes the page's other tables that no sheet holds, as in "an HTML table"."""

    def load(self) -> list[Row]:
        """Read all rows, or raise ``ConfigError`` if they exceed ``MAX_CELLS``."""
        rows = []
        cells = 0
        for row in self.rows:
            cells += len(row.cells)
            if cells > MAX_CELLS:
                raise ConfigError(f"{row.where}: more than {MAX_CELLS:,} cells: aggregate or filter the table")
            rows.append(row)
        return rows


def rows_of(values: Iterable[Iterable[object]], origin: str) -> Iterator[Row]:
    """Convert parsed values to rows of text, skipping empty rows."""
    for number, row in enumerate(values, 1):
        cells = tuple("" if value is None else str(value).strip() for value in row)
        if any(cells):
            yield Row(origin, number, cells, cells[0].startswith("#") and not any(cells[1:]))
