"""The tables that an experiment returns, and how they become files. The same results always give the same bytes."""

from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, NamedTuple, TypeAlias

import msgspec

from consensus_bench.inputs.tabular.writing import write_rows


class Csv:
    """The rows of a CSV file. Floats are rounded to 6 decimals, None is empty, and unbounded values are ``inf``."""

    def __init__(self, columns: Sequence[str], rows: Iterable[Sequence[Any]]) -> None:
        self.columns = tuple(columns)
        self.rows = [tuple(row) for row in rows]

    def records(self) -> list[dict[str, Any]]:
        """Return each row by column name, with the values that the file shows."""
        return [dict(zip(self.columns, map(_rounded, row), strict=True)) for row in self.rows]


Tables: TypeAlias = dict[str, Csv | str | Callable[[Path], None]]
"""By file name: rows, text, or a function that writes a file too large to hold in memory."""


class Results(NamedTuple):
    """What an experiment returns."""

    tables: Tables
    manifest: dict[str, Any]
    """The entries that the experiment adds to ``manifest.json``."""
    runs: int
    """The number of runs behind the tables."""


def write_tables(folder: Path, tables: Tables) -> None:
    """Write each of the ``tables`` to its file in ``folder``."""
    for name, content in tables.items():
        path = folder / name
        path.parent.mkdir(exist_ok=True)
        if isinstance(content, Csv):
            write_csv(path, content.columns, content.rows)
        elif isinstance(content, str):
            path.write_text(content, encoding="utf-8", newline="")
        else:
            content(path)


def write_csv(path: Path, header: Sequence[str], rows: Iterable[Sequence[Any]]) -> None:
    """Write a ``Csv`` with Unix line ends. Text that a spreadsheet would run as a formula is escaped."""
    write_rows(path, header, (map(_rounded, row) for row in rows))


def json_text(value: object) -> str:
    """Return the content of a JSON file."""
    return msgspec.json.format(msgspec.json.encode(value), indent=1).decode() + "\n"


def _rounded(value: Any) -> Any:
    return round(value, 6) + 0.0 if isinstance(value, float) else value  # no "-0.0"
