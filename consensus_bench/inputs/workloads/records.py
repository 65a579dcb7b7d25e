"""Stores the replayed requests of a trace in a run folder, with numbered keys, and reads them back."""

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.files.input_records import given_name, place_of, record_of, without_quotes
from consensus_bench.inputs.workloads.trace_file import TraceFile
from consensus_bench.simulation.workload_trace import ROW_FIELDS

if TYPE_CHECKING:
    from numpy.typing import NDArray

_COLUMNS: Final = tuple(name for name, _ in ROW_FIELDS)
_MORE_KEYS: Final = "more_keys"
_ONLY_READ: Final = "only_read"


class _Summary(msgspec.Struct):
    """What a replay needs besides the table ``requests``."""

    requests: str
    sites: list[str]
    mean_size: int | None
    notes: tuple[str, ...]
    warnings: tuple[str, ...]
    loose: list[str]
    next_ns: int
    """The arrival time of the first request that was not replayed."""
    last_ns: int
    key_count: int = 1
    written_count: int | None = None


def write_trace(trace: TraceFile, replayed: NDArray[Any], file: Path) -> dict[str, Any]:
    """Write the ``replayed`` rows of ``trace`` to ``file``, and return the values for its record.

    Any other row keeps only its site, because the number of rows of each site gives the shares of the load.
    """
    import pyarrow as pa
    import pyarrow.parquet as pq

    columns = {name: pa.array(trace.rows[name].copy(), mask=~replayed) for name in _COLUMNS}
    if trace.more_keys is not None:
        columns[_MORE_KEYS] = pa.array(trace.more_keys, pa.list_(pa.uint32()), mask=~replayed)
    if trace.only_read is not None:
        columns[_ONLY_READ] = pa.array(trace.only_read, mask=~replayed)
    pq.write_table(pa.table({**columns, "site": trace.site_of_row}), file, compression="zstd")

    times = trace.rows["time_ns"]
    summary = _Summary(
        requests=file.name,
        sites=[*trace.sites],
        mean_size=trace.mean_size,
        notes=without_quotes(trace.assumptions),
        warnings=without_quotes(trace.warnings),
        loose=[*trace.loose],
        next_ns=int(times[~replayed].min(initial=times[-1])),
        last_ns=int(times[-1]),
        key_count=trace.key_count,
        written_count=trace.written_count,
    )
    return msgspec.structs.asdict(summary)


def recorded_trace(name: str, values: Mapping[str, Any]) -> TraceFile:
    """The inverse of ``write_trace``, for a setting that stands for a record with these ``values``."""
    import numpy as np
    import pyarrow as pa

    try:
        summary = msgspec.convert(values, _Summary)
        table = _read_table(place_of(name).with_name(summary.requests))
        rows = np.empty(len(table), ROW_FIELDS)
        for column in _COLUMNS:
            rows[column] = table[column].fill_null(summary.next_ns if column == "time_ns" else 0).to_numpy()
        rows["time_ns"][-1] = summary.last_ns
        site_of_row = table["site"].to_numpy()
        more_keys = None
        if summary.key_count > 1:
            more_keys = np.fromiter((tuple(keys or ()) for keys in table[_MORE_KEYS].to_pylist()), object, len(table))
        only_read = table[_ONLY_READ].fill_null(0).to_numpy() if summary.written_count else None
    except (OSError, ValueError, LookupError, pa.ArrowException, msgspec.ValidationError) as error:
        raise ConfigError(f"{place_of(name)}: the requests of {given_name(name)} cannot be read: {error}") from None

    return TraceFile(
        rows,
        site_of_row,
        dict.fromkeys(summary.sites, given_name(name)),
        summary.mean_size,
        record_of(name).sha256,
        summary.notes,
        summary.warnings,
        dict.fromkeys(summary.loose, ""),
        missing=table["key"].is_null().to_numpy(),
        more_keys=more_keys,
        key_count=summary.key_count,
        only_read=only_read,
        written_count=summary.written_count,
    )


def _read_table(file: Path) -> Any:
    import pyarrow.parquet as pq

    with pq.ParquetFile(file) as parquet:
        return parquet.read(use_threads=False)
