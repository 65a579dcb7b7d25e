"""Extracts tables of site pairs from JSON and YAML structures."""

from itertools import chain
from typing import Any

from consensus_bench.inputs.latency.headers import ENDPOINT_WORDS, OTHER_QUANTITIES, SOURCE_WORDS, statistic, words
from consensus_bench.inputs.tabular.nested import Tables, records
from consensus_bench.inputs.tabular.numbers import is_number
from consensus_bench.topology.matrix import MAX_DENSE_SITES


def pair_tables(data: Any) -> Tables:
    """Return the top-level tables in ``data``: records, nested maps, or matrices with a list of names."""
    if isinstance(data, list) and all(isinstance(row, dict) for row in data):
        return records([record for row in data for record in _flatten(row)])
    if not isinstance(data, dict):
        return records(data)
    if len(data) > 1 and all(isinstance(value, str) and is_number(value) for value in data.values()):
        return {"": [("pair", "value"), *data.items()]}  # {"Paris -> Oslo": 30.2, ...}
    return _tables_from_lists(data) or _tables_from_maps(
        {key: value for key, value in data.items() if isinstance(value, dict)}
    )


def _tables_from_maps(maps: dict[str, dict[str, Any]]) -> Tables:
    """Convert nested maps, such as {source: {destination: RTT}}, to a table."""
    cells = [(a, b, cell) for a, row in maps.items() for b, cell in row.items()]
    if cells and all(isinstance(cell, dict) and any(map(statistic, cell)) for _, _, cell in cells):
        return pair_tables([{"source": a, "destination": b, **cell} for a, b, cell in cells])
    if not cells or any(isinstance(cell, dict | list) for _, _, cell in cells):
        return {}
    keys = dict.fromkeys(b for _, b, _ in cells)
    # pandas writes JSON as {column: {row number: value}} by default.
    if len(maps) > 2 and any(map(statistic, maps)) and all(map(str.isdecimal, keys)):
        return {"": chain([list(maps)], ([column.get(key) for column in maps.values()] for key in keys))}
    if len(maps) == 1 and (statistic(min(maps)) or not all(is_number(str(cell)) for _, _, cell in cells)):
        return {}  # the only key is a label, not a source site
    if len(keys) > MAX_DENSE_SITES or len(keys) == 1:
        return {"": [("source", "destination", "value"), *cells]}
    return {"": [["", *keys], *([source, *map(row.get, keys)] for source, row in maps.items())]}


def _tables_from_lists(data: dict[str, Any]) -> Tables:
    """Convert a map of lists to tables. The lists may be records per source, columns, or site names and matrices."""
    lists = {key: value for key, value in data.items() if isinstance(value, list) and value}
    rows = [row for rows in lists.values() for row in rows]
    keys = {key for row in rows if isinstance(row, dict) for key in row}
    has_sources = any(SOURCE_WORDS.intersection(words(key)) for key in keys)
    if len(lists) == len(data) > 1 and not has_sources and all(isinstance(row, dict) for row in rows):
        return pair_tables([{"source": source, "to": rows} for source, rows in lists.items()])
    if (
        any(map(statistic, lists))
        and len({*map(len, lists.values())}) == 1
        and not any(isinstance(row, dict | list) for row in rows)
    ):
        return {"": [list(lists), *zip(*lists.values(), strict=True)]}  # one list per column
    for sites in (value for value in lists.values() if all(isinstance(site, str) for site in value)):
        sources = lists.get("sources") or lists.get("index") or sites
        destinations = lists.get("destinations") or lists.get("columns") or sites
        matrices: Tables = {
            key: [["", *destinations], *([site, *row] for site, row in zip(sources, matrix, strict=True))]
            for key, matrix in lists.items()
            if len(matrix) == len(sources)
            and all(isinstance(row, list) and len(row) == len(destinations) for row in matrix)
        }
        if matrices:
            return matrices
    return {}


def _flatten(record: dict[str, Any]) -> list[dict[str, Any]]:
    """Flatten a record: merge its nested maps, and return one row per record in its nested lists."""
    fields = {key: value for key, value in record.items() if not isinstance(value, dict | list)}
    for key, value in record.items():
        if isinstance(value, dict):  # "source": {"name": ...}, "rtt_us": {"avg": ...}
            needs_prefix = statistic(key) or (ENDPOINT_WORDS | OTHER_QUANTITIES).intersection(words(key))
            fields |= {f"{key} {inner}": cell for inner, cell in value.items()} if needs_prefix else value
    nested = [row for rows in record.values() if isinstance(rows, list) for row in rows if isinstance(row, dict)]
    # Prometheus: "value" is [time, number], "values" is a list of those, and the metric name contains the unit.
    samples = [record["value"]] if isinstance(record.get("value"), list) else record.get("values")
    if isinstance(samples, list) and all(isinstance(sample, list) and len(sample) == 2 for sample in samples):
        name = fields.pop("__name__", "value")
        nested += [{"time": time, name: value} for time, value in samples]
    return [{**fields, **inner} for row in nested for inner in _flatten(row)] or [fields]
