"""Converts a parsed latency table to the plain values that a run folder records, and back."""

from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.files.input_records import place_of, recorded_values
from consensus_bench.topology.matrix import MAX_DENSE_SITES, SparseRow, Topology, measured_columns
from consensus_bench.topology.table_format import TableFormat

_NOT_RECORDED: Final = ("values", "path", "zone_rtt_ms", "table", "kept_warnings")


def table_values(topology: Topology) -> dict[str, Any]:
    """Return the sites and the description of a table, and each statistic as rows that map a site's number to ms."""
    fields = msgspec.structs.asdict(topology.for_folder())
    matrices = [[{b: row[b] for b in sorted(measured_columns(row))} for row in matrix] for matrix in topology.values]
    return {key: value for key, value in fields.items() if key not in _NOT_RECORDED} | {"ms": matrices}


def recorded_table[T: Topology](name: str, given: TableFormat, kind: type[T]) -> T:
    """The inverse of ``table_values``, for a setting that stands for a record."""
    values = recorded_values(name, given.given())
    try:
        topology = msgspec.convert({**values, "values": ()}, kind)
        size = len(topology.sites)
        stored = msgspec.convert(values.get("ms"), list[list[dict[int, float]]], str_keys=True)
    except msgspec.ValidationError as error:
        raise ConfigError(f"{place_of(name)}: is damaged: {error}") from None

    sparse = [[SparseRow(row, size) for row in matrix] for matrix in stored]
    matrices = tuple(tuple(rows) if size > MAX_DENSE_SITES else tuple(map(tuple, rows)) for rows in sparse)
    return msgspec.structs.replace(topology, values=matrices, kept_warnings=topology.warnings)
