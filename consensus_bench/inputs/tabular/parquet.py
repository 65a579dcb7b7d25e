"""Tables in Parquet files, read one batch of rows at a time."""

from collections.abc import Iterator
from typing import Any, Final

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.tabular.sheet import Row, Sheet

MAGIC: Final = b"PAR1"
BATCH_ROWS: Final = 1 << 14
MAX_ROWS: Final = 10_000_000
"""Parquet can hold millions of rows in a few kilobytes, so the limit on a file's size does not bound the work."""
_MAX_CELLS: Final = 200_000_000


def parquet_sheet(data: bytes, file: str) -> Sheet:
    """The table in ``data``. Row 0 holds the column names."""
    return Sheet(_rows(data, file))


def _rows(data: bytes, file: str) -> Iterator[Row]:
    import pyarrow as pa
    import pyarrow.parquet as pq

    origin = f"{file}: row "
    try:
        table = pq.ParquetFile(pa.BufferReader(data))
        count = table.metadata.num_rows
        limit = min(MAX_ROWS, _MAX_CELLS // max(1, table.metadata.num_columns))
        if count > limit:
            raise ConfigError(f"{file}: has {count:,} rows, but the limit is {limit:,}: aggregate or filter the table")
        yield Row(origin, 0, tuple(table.schema_arrow.names))
        batches = table.iter_batches(BATCH_ROWS, use_threads=False)
        rows = (row for batch in batches for row in zip(*map(_cells, batch.columns), strict=True))
        yield from (Row(origin, number, cells) for number, cells in enumerate(rows, 1) if any(cells))
    except (pa.ArrowException, OSError) as error:
        raise ConfigError(f"{file}: is a damaged Parquet file ({' '.join(str(error).split())})") from error


def _cells(column: Any) -> list[str]:
    """A column as text. Timestamps are in UTC, and durations carry their unit."""
    import pyarrow as pa

    unit = ""
    if pa.types.is_timestamp(column.type):
        column = column.cast(pa.timestamp(column.type.unit)).cast(pa.string())
    elif pa.types.is_time(column.type):
        column = column.cast(pa.string())
    elif pa.types.is_duration(column.type):
        unit = column.type.unit
        column = column.cast(pa.int64())
    values = (v.decode(errors="backslashreplace") if isinstance(v, bytes) else v for v in column.to_pylist())
    return ["" if value is None else f"{value}{unit}" for value in values]
