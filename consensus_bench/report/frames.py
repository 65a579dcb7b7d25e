"""The types of pandas' tables, and access to their rows. pandas is imported only when a table is read."""

from __future__ import annotations

import math
from collections.abc import Mapping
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


def json_rows(frame: Frame) -> list[dict[str, Any]]:
    """Return each row with its index, for JSON. That has neither NaN nor infinity: they become None and "unbounded"."""
    rows = records(frame.reset_index(allow_duplicates=True))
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
