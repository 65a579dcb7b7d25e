"""Explains EPaxos' recorded calls, and finds the conflicting command that delayed an operation."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import asdict

from consensus_bench.contract import Command, interferes
from consensus_bench.report.player.epaxos_messages import is_of_epaxos
from consensus_bench.report.player.epaxos_paths import Event, Log, Reason
from consensus_bench.report.player.epaxos_reasons import EPaxosReasons
from consensus_bench.reruns.critical_path import Path
from consensus_bench.simulation.calls import Call, RecordedWorld, Sent


class Holdings(NamedTuple):
    """What a replica held around a call. The fields are those of ``Event``."""

    before: Log | None = None
    after: Log | None = None
    known: Sequence[int] | None = None


def is_epaxos(world: RecordedWorld) -> bool:
    """Whether the protocol is EPaxos, or extends it."""
    return any(map(is_of_epaxos, world.protocol.__mro__))


def holdings_of(world: RecordedWorld, me: int, before: Log, after: Log) -> Holdings:
    """Keep what an EPaxos replica held around a call, except the executed prefixes: logs grow while a peer is down."""
    graph = getattr(world.machines[me].replica, "graph", None)
    if graph is None:
        return Holdings()
    done = {
        (row, number)
        for (row, number), entry in before.items()
        if entry.status == "executed" and number <= graph.executed_upto[row]
    }
    has_gaps = graph.paused or graph.numbering.skipped  # from a snapshot or a disk repair
    return Holdings(
        {at: entry for at, entry in before.items() if at not in done},
        {at: entry for at, entry in after.items() if at not in done},
        None if has_gaps else tuple(graph.known_upto),
    )


def reasons_by_call(
    world: RecordedWorld,
    replicas: Sequence[str],
    name: Callable[[Command], str],
    focus: Collection[Command],
    holdings: Mapping[int, Holdings],
) -> Iterator[tuple[Call, list[Reason]]]:
    """Yield the recorded calls with their reasons. One that ``holdings`` lacks gets only those of its path."""
    if not is_epaxos(world):
        return
    reasons = EPaxosReasons(replicas, name, asdict(world.options), focus)
    for call in world.calls:
        source = call.cause.source if isinstance(call.cause, Sent) else call.replica
        sent = [each.message for each in call.sent]
        held = holdings.get(call.number, Holdings())
        yield call, reasons.explain(Event(call.replica, source, call.given, sent, call.notes, call.executed, *held))


def slow_path_of(
    world: RecordedWorld, replicas: Sequence[str], name: Callable[[Command], str], command: Command, path: Path
) -> Reason | None:
    """Return the reason for which ``command`` took the slow path before its response, if it did."""
    for call, reasons in reasons_by_call(world, replicas, name, [command], {}):
        if call.at_ns > path.parts[-1].end_ns:
            break
        for reason in reasons:
            if reason.is_slow_path:
                return reason
    return None


def rival_of(command: Command, path: Path, slow_path: Reason | None) -> Command | None:
    """Return the conflicting command whose commit ``command`` waited for, or else one that caused its slow path."""
    releases = [call for call in path.calls if command in call.executed and command not in call.committed]
    delays_ns = [part.end_ns for part in path.parts if part.is_delay]
    if command.kind == "get":  # a quorum read is neither committed nor executed
        releases += [call for call in path.calls[-1:] if call.at_ns in delays_ns]
    awaited = [other for call in releases for other in call.committed]
    candidates = [*awaited, *(slow_path.conflicts if slow_path else ())]
    return next((other for other in candidates if other != command and interferes(other, command)), None)
