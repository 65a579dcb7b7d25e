"""Tells the user how a workload file was read."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from consensus_bench.files.input_records import Quoting, given_name, without_quotes
from consensus_bench.inputs.notices import note_reading, warn_and_keep
from consensus_bench.inputs.workloads.sources import ycsb_of
from consensus_bench.inputs.workloads.trace_replay import Replay
from consensus_bench.simulation.workload import Workload

_COLLECTED: Final[ContextVar[dict[str, None]]] = ContextVar("readings")


@contextmanager
def collected_readings() -> Iterator[dict[str, None]]:
    """Collect, as keys, the distinct lines that ``announce_reading`` returns while the context is active."""
    token = _COLLECTED.set({})
    try:
        yield _COLLECTED.get()
    finally:
        _COLLECTED.reset(token)


def announce_reading(workload: Workload, replay: Replay | None, client_sites: int) -> tuple[str, ...]:
    """Log how the file of ``workload`` was read, and return the same lines for the manifest. A preset has none."""
    notes, warnings = (replay.reading, replay.warnings) if replay else _ycsb_reading(workload, client_sites)
    name = given_name(workload.name)
    if notes:
        note_reading(name, "; ".join(notes))
    for warning in warnings:
        [kept] = without_quotes([warning])
        warn_and_keep(f"{name}: {warning}", f"{name}: {kept}")

    lines = [f"{name}: {'; '.join(without_quotes(notes))}"] if notes else []
    lines += [f"Warning: {name}: {warning}" for warning in without_quotes(warnings)]
    _COLLECTED.get({}).update(dict.fromkeys(lines))
    return tuple(lines)


def _ycsb_reading(workload: Workload, sites: int) -> tuple[list[str], list[str]]:
    found = ycsb_of(workload)
    if found is None:
        return [], []
    in_file, ignored = found

    notes: list[str] = []
    warnings = []
    if not workload.rate:
        source = "threadcount" if workload.clients == in_file.clients else "--clients"
        notes.append(
            f"{workload.clients * sites:,} closed-loop clients in total, because {source} ({workload.clients:,}) "
            "applies to each client site"
        )
    elif workload.rate == in_file.rate:
        warnings.append(
            f"target={workload.rate:.15g} is replayed as an open loop at that rate, and threadcount is ignored; in "
            "YCSB it is only an upper limit, which the threads may not reach; add --rate 0 for closed-loop clients"
        )
    else:
        notes.append("--rate selects an open loop, so threadcount is ignored")

    if workload.skew != in_file.skew and workload.keys in ("scrambled", "latest"):
        notes.append(f"the scenario's Zipfian constant {workload.skew:g} replaces the file's {in_file.skew:g}")
    if ignored:
        notes.append(Quoting(f"ignored YCSB properties: {', '.join(ignored)}", "some YCSB properties are ignored"))
    return notes, warnings
