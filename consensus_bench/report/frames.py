"""The types of pandas' tables, and access to their rows. pandas is imported only when a table is read."""

import math
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, TypeAlias, cast

if TYPE_CHECKING:
    import pandas as pd

    Frame: TypeAlias = pd.DataFrame
    Series: TypeAlias = pd.Series[Any]
    Row: TypeAlias = Series | Mapping[str, Any]
else:
    Frame = Series = Row = Any


def records(frame: Frame) -> list[dict[str, Any]]:
    """Return each row as its cells by column."""
    return cast("list[dict[str, Any]]", frame.to_dict("records"))


def lazy_records(frame: Frame) -> list[Mapping[str, Any]]:
    """Like ``records``, but convert only the columns that are read. A whole study's cells would fill the memory."""
    columns = _Columns(frame)
    return [_LazyRecord(columns, number) for number in range(len(frame))]


class _Columns(dict[str, list[Any]]):
    """The columns of ``frame`` that have been read."""

    def __init__(self, frame: Frame) -> None:
        self.frame = frame
        self.names = dict.fromkeys(frame.columns)

    def __missing__(self, name: str) -> list[Any]:
        if name not in self.names:
            raise KeyError(name)
        self[name] = self.frame[name].tolist()
        return self[name]


class _LazyRecord(Mapping[str, Any]):
    __slots__ = ("_columns", "_number")

    def __init__(self, columns: _Columns, number: int) -> None:
        self._columns = columns
        self._number = number

    def __getitem__(self, name: str) -> Any:
        return self._columns[name][self._number]

    def __iter__(self) -> Iterator[str]:
        return iter(self._columns.names)

    def __len__(self) -> int:
        return len(self._columns.names)


def json_rows(frame: Frame) -> list[dict[str, Any]]:
    """Return each row with its index, for JSON. That has neither NaN nor infinity: they become None and "unbounded"."""
    repeated = [name for name in frame.index.names if name in frame]  # a varied setting can be a score, like "trials"
    rows = records(frame.drop(columns=repeated).reset_index(allow_duplicates=True))
    return [{name: _json_cell(cell) for name, cell in row.items()} for row in rows]


def _json_cell(cell: Any) -> Any:
    if not isinstance(cell, float) or math.isfinite(cell):
        return cell
    return None if math.isnan(cell) else "unbounded"


def indexed_rows(frame: Frame) -> dict[Any, dict[str, Any]]:
    """Return the rows by their index, which must be unique."""
    return dict(zip(frame.index, records(frame), strict=True))


def protocol_table(columns: Mapping[str, Mapping[str, float]], protocols: list[str]) -> Frame:
    """Build a table with a row per protocol from each column's values by protocol."""
    import pandas as pd

    return pd.DataFrame(dict(columns), index=pd.Index(protocols, name="protocol"), dtype=float)


def split_by(frame: Frame, by: str | list[str]) -> dict[Any, Frame]:
    """Split the rows by their value or tuple of values in ``by``, in order of appearance."""
    return dict(iter(frame.groupby(by, sort=False, observed=True)))
