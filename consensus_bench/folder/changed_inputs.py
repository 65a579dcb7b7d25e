"""Finds the input files that two runs name alike, but whose content differs."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from consensus_bench.contract import ConfigError
from consensus_bench.files.checksums import matches, sha256_of
from consensus_bench.files.input_records import INDEX, Record, at_place, read_records
from consensus_bench.folder.manifest_file import read_manifest
from consensus_bench.inputs.latency.loading import topology_names
from consensus_bench.inputs.workloads.records import recorded_trace
from consensus_bench.inputs.workloads.trace_file import TraceFile
from consensus_bench.scenario.fields import table_at
from consensus_bench.scenario.input_names import Input, inputs_in
from consensus_bench.scenario.saved_inputs import saved_checksum
from consensus_bench.simulation.operations import KINDS
from consensus_bench.simulation.workload_trace import NO_SIZE

type _Difference = tuple[str, Any, Any]
"""Where two inputs differ, and their values there."""


def changed_inputs(before: Path, after: Path) -> dict[str, tuple[Any, Any]]:
    """Map each such input, as in ``workload.content (trace.csv, request 2)``, to its first differing values."""
    old, new = (read_manifest(folder) or {} for folder in (before, after))
    later = {each.given: each for each in inputs_in(table_at(new, "scenario"))}

    found = {}
    for each in inputs_in(table_at(old, "scenario")):
        if each.given not in later or each.name in topology_names():
            continue
        a = saved_checksum(each, before) or _trace_checksum(each, old)
        b = saved_checksum(later[each.given], after) or _trace_checksum(each, new)
        if a and a == b:
            continue

        differences = [*_in_manifests(each, old, new), *_in_records(each, before, after)]
        if a and b:
            differences.append(("SHA-256", a[:12], b[:12]))
        if differences:
            where, first, second = differences[0]
            found[f"{each.kind}.content ({each.given}, {where})"] = (first, second)
    return found


def check_same_data(folder: Path, stage: Path) -> None:
    """Raise ``ConfigError`` if the result in ``folder`` comes from other input data than ``stage`` records.

    A file may differ in what was not simulated.
    """
    former = read_records(folder) if read_manifest(folder) else {}
    for name, record in read_records(stage).items():
        earlier = former.get(name, record)
        if earlier.sha256 != record.sha256 and not _has_same_values(earlier, record, folder, stage):
            raise ConfigError(
                f"out '{folder}': holds a different run (the data in {name} have changed); choose another folder or "
                "remove this one"
            )


def _has_same_values(earlier: Record, record: Record, folder: Path, stage: Path) -> bool:
    """The requests of a trace are recorded in a file beside the index."""
    names = [each.values["requests"] for each in record.readings if "requests" in each.values]
    requests = [Path(INDEX).with_name(name) for name in names]
    has_same_requests = all(matches(folder / file, [sha256_of(stage / file)]) for file in requests)
    return bool(record.readings) and [*_simulated(earlier)] == [*_simulated(record)] and has_same_requests


def _simulated(record: Record) -> Iterator[tuple[dict[str, str], Any]]:
    """Of a latency table, only the times count, because its description also covers the unused sites."""
    for each in record.readings:
        times = [each.values.get(key) for key in ("sites", "columns", "ms")]
        yield each.options, times if "ms" in each.values else each.values


def _trace_checksum(each: Input, manifest: Mapping[str, Any]) -> str:
    return str(table_at(manifest, "trace").get("sha256", "")) if each.kind == "workload" else ""


def _in_records(each: Input, before: Path, after: Path) -> Iterator[_Difference]:
    """Compare what the file gave where both runs read it with the same options."""
    old, new = (read_records(folder).get(each.given) for folder in (before, after))
    pairs = [(a, b) for a in old.readings for b in new.readings if a.options == b.options] if old and new else []
    for a, b in pairs:
        if "requests" in a.values and "requests" in b.values:
            names = [at_place(folder / INDEX, each.given) for folder in (before, after)]
            yield from _in_requests(recorded_trace(names[0], a.values), recorded_trace(names[1], b.values))
        elif each.kind == "topology":
            yield from _in_values(_recorded_times(a.values), _recorded_times(b.values))
        else:
            yield from _in_values(a.values, b.values)


def _in_values(old: Mapping[str, Any], new: Mapping[str, Any]) -> Iterator[_Difference]:
    return ((key, value, new[key]) for key, value in old.items() if new.get(key, value) != value)


def _in_requests(old: TraceFile, new: TraceFile) -> Iterator[_Difference]:
    count = min(len(old.rows), len(new.rows))
    differs = old.rows[:count] != new.rows[:count]
    differs |= [_more_keys(old, number) != _more_keys(new, number) for number in range(count)]
    for missing in (old.missing, new.missing):
        differs &= True if missing is None else ~missing[:count]
    if differs.any():
        first = int(differs.argmax())
        yield f"request {first + 1}", _request(old, first), _request(new, first)
    elif len(old.rows) != len(new.rows):
        yield "requests", len(old.rows), len(new.rows)


def _more_keys(trace: TraceFile, number: int) -> str:
    """Format the further keys of a request."""
    keys = () if trace.more_keys is None else trace.more_keys[number]
    only_read = 0 if trace.only_read is None else trace.only_read[number]
    return "".join(f"+{key}" for key in keys) + (f" ({only_read} only read)" if only_read else "")


def _request(trace: TraceFile, number: int) -> str:
    time_ns, key, size, kind = trace.rows[number].tolist()
    keys = f"{key}{_more_keys(trace, number)}"
    return f"{KINDS[kind]} key {keys} at {time_ns / 1e6:.12g} ms" + ("" if size == NO_SIZE else f", {size} bytes")


def _recorded_times(values: Mapping[str, Any]) -> dict[str, float]:
    sites = values["sites"]
    return {
        f"{statistic} in ms from {source} to {sites[int(number)]}": ms
        for statistic, matrix in zip(values["columns"], values["ms"], strict=True)
        for source, row in zip(sites, matrix, strict=True)
        for number, ms in row.items()
    }


def _in_manifests(each: Input, old: Mapping[str, Any], new: Mapping[str, Any]) -> Iterator[_Difference]:
    """Compare the round trips between the sites in use, which matter most."""
    a, b = (table_at(manifest, "scenario") for manifest in (old, new))
    if each.kind == "topology" and all(a.get(key) == b.get(key) for key in ("table", "zone_rtt_ms")):
        yield from _in_values(_round_trips(old), _round_trips(new))


def _round_trips(manifest: Mapping[str, Any]) -> dict[str, float | None]:
    topology = table_at(table_at(manifest, "setup"), "matrix") or table_at(manifest, "topology")
    recorded = table_at(topology, "rtt_ms")
    sites = recorded.get("sites", ())
    rows = zip(sites, recorded.get("matrix", ()), strict=False)
    return {f"ms from {a} to {b}": ms for a, row in rows for b, ms in zip(sites, row, strict=False) if a != b}
