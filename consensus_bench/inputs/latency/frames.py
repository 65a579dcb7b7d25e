"""Writes a table that a program holds as CSV, so that the readers of files apply their rules and checks to it."""

import math
from collections.abc import Sequence
from typing import Any, Final

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.headers import SOURCE_WORDS, words
from consensus_bench.inputs.tabular.files import check_size
from consensus_bench.inputs.tabular.sheet import MAX_CELLS
from consensus_bench.inputs.tabular.writing import csv_text
from consensus_bench.topology.matrix import Topology, measured_columns

_SAMPLE_CELLS: Final = 20_000


def is_table(value: object) -> bool:
    """Whether ``value`` is a data frame, a two-dimensional array, a series with a value per pair, or a ``Topology``."""
    levels = getattr(getattr(value, "index", None), "nlevels", 0)
    return len(getattr(value, "shape", ())) == 2 or levels == 2 or isinstance(value, Topology)


def csv_bytes(table: Any, sites: Sequence[str] = (), setting: str = "topology") -> bytes:
    """Return ``table`` as a CSV file. A matrix without names has a row and a column for each of any ``sites``."""
    import pandas as pd

    if isinstance(table, Topology):
        return _encoded(pd.DataFrame(_pairs(table)))
    frame = pd.DataFrame(table.to_pandas() if hasattr(table, "to_pandas") else table)
    _check_limits(frame, setting)

    if _has_numbered_sites(frame) and not _only_counts_sites(frame, sites):
        is_named = _are_numbers_names(frame, sites)
        frame = _with_rows_like_columns(frame)
        if is_named:
            return _encoded(_with_names(frame), with_index=True)

    rows, columns = frame.axes
    if not isinstance(columns, pd.RangeIndex) and (columns.name or [*columns] != [*range(len(columns))]):
        only_counts_rows = rows.dtype.kind == "i" and not rows.name and {*rows} != {*columns}
        return _encoded(_without_outer_titles(frame), with_index=not only_counts_rows)

    has_row_names = rows.dtype.kind == "O"
    if has_row_names and len(rows) == len(columns):
        sites = [*rows]
    elif has_row_names or not sites or frame.isin(sites).any(axis=None):  # only the table can name its sites
        first, *rest = _cells(frame.reset_index(drop=not has_row_names)) or [[]]
        return csv_text(first, rest).encode()

    if frame.shape != (len(sites), len(sites)):
        raise ConfigError(f"topology: an array of shape {frame.shape} does not match the {len(sites)} sites")
    return _encoded(frame.set_axis([*sites]).set_axis([*sites], axis="columns"), with_index=True)


def _has_numbered_sites(frame: Any) -> bool:
    """Whether this is a matrix whose rows and columns have the same numbers as labels, in any order."""
    import pandas as pd

    if frame.empty or len(frame) != len(frame.columns):
        return False
    rows, columns = map(_labels, frame.axes)
    if sorted(rows) != sorted({*columns}) or not all(map(str.isdecimal, rows)):
        return False
    return bool(pd.to_numeric(frame.iloc[:, 0], errors="coerce").notna().any())  # a list of pairs has names there


def _only_counts_sites(frame: Any, sites: Sequence[str]) -> bool:
    """Whether the labels are the 0, 1, 2 that pandas gives to an array, or to a file without a column of names."""
    import pandas as pd

    rows, columns = frame.axes
    counted = _labels(range(len(rows)))
    if not isinstance(rows, pd.RangeIndex) or rows.name or not _labels(rows) == _labels(columns) == counted:
        return False
    return not sites or not {*sites} <= {*columns}  # a file's header has them as text


def _are_numbers_names(frame: Any, sites: Sequence[str]) -> bool:
    """Whether the labels name the sites. pandas also gives 0, 1, 2 and so on to a frame that has none."""
    import pandas as pd

    if sites:
        return {*sites} <= {*_labels(frame.columns)}
    return not all(isinstance(axis, pd.RangeIndex) for axis in frame.axes)


def _with_rows_like_columns(frame: Any) -> Any:
    """Give the rows the order of the columns, and their type of label."""
    rows, columns = map(_labels, frame.axes)
    ordered = frame.set_axis(rows).loc[columns]
    return ordered.set_axis(frame.columns.rename(frame.index.name))


def _with_names(frame: Any) -> Any:
    """Write the numbers so that they are read as names. With an empty diagonal, they could be a row of round trips."""
    corner = frame.index.name or ("site" if frame.isna().any(axis=None) else None)
    return frame.rename(index=_label, columns=_label).rename_axis(corner)


def _labels(axis: Any) -> list[str]:
    return [*map(_label, axis)]


def _label(value: object) -> str:
    return str(value).removesuffix(".0")  # 1, 1.0 and "1" are the same site


def _check_limits(frame: Any, setting: str) -> None:
    """Apply the limits of a file before converting every cell, which takes minutes at that size."""
    if frame.size > MAX_CELLS and setting not in ("workload", "preset"):
        raise ConfigError(f"{setting}: more than {MAX_CELLS:,} cells: aggregate or filter the table")
    if frame.size > 10 * _SAMPLE_CELLS:
        sample = frame.sample(math.ceil(len(frame) * _SAMPLE_CELLS / frame.size), random_state=0)
        row_bytes = len(csv_text([], _cells(sample))) / len(sample)
        check_size(int(0.97 * row_bytes * len(frame)), setting)  # the reader of the file decides a close case


def _without_outer_titles(frame: Any) -> Any:
    """Move the titles that ``pivot`` puts above all sites, such as "rtt_us", to the corner of the matrix."""
    while frame.index.nlevels == 1 and frame.columns.nlevels > 1 and len(frame.columns.unique(0)) == 1:
        corner = f"{frame.index.name or ''} {frame.columns[0][0]}"
        frame = frame.droplevel(0, axis="columns").rename_axis(corner)
    return frame


def _encoded(frame: Any, *, with_index: bool = False) -> bytes:
    header = [*frame.columns]
    are_sources = not SOURCE_WORDS.isdisjoint(words(str(frame.columns.name)))
    footer = "# columns are sources\n" if are_sources else ""  # CSV has no cell for the title of the columns
    if with_index:
        header = [*frame.index.names, *header]
        frame = frame.reset_index(allow_duplicates=True)
    return (csv_text(header, _cells(frame)) + footer).encode()


def _cells(frame: Any) -> list[list[str]]:
    cells: list[list[str]] = frame.astype(str).where(frame.notna(), "").to_numpy().tolist()
    return cells


def _pairs(topology: Topology) -> list[dict[str, object]]:
    """Return a row per measured pair. Unlike a matrix, it has room for every statistic."""
    sites = topology.sites
    statistics = {f"{name}_ms": matrix for name, matrix in zip(topology.columns, topology.values, strict=True)}
    return [
        {"source": sites[a], "destination": sites[b], **{name: ms[a][b] for name, ms in statistics.items()}}
        for a, row in enumerate(topology.rtt_ms)
        for b in sorted(measured_columns(row))
    ]
