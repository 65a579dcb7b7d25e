"""Chooses one stored operation under each protocol, and draws its panel."""

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import groupby
from typing import Final, NamedTuple

from consensus_bench.contract import Command, ConfigError
from consensus_bench.report.formatting import plural
from consensus_bench.report.frames import Frame, Series
from consensus_bench.report.player.scene import Panel
from consensus_bench.reruns.conflicts import rival_of, slow_path_of
from consensus_bench.reruns.critical_path import Path, carries, handlers_of, operation_path
from consensus_bench.reruns.panels import PanelBuilder, Rival, name_in_scene
from consensus_bench.reruns.stored_run import Subject
from consensus_bench.simulation.calls import CLIENT, Call, RecordedWorld, Sent

_MAX_POINTS: Final = 2.0
_MAX_DEVIATION: Final = 0.1
"""An operation stands for a percentile if it is within these percentile points and this fraction of its latency."""
_SAME_LATENCY: Final = 0.01
"""It also does at any rank if its latency is within this fraction, and closer to the percentile than to the median."""
_WHOLE_FROM_MS: Final = 20
"""Latencies from this one up are shown without decimals."""


class Operation(NamedTuple):
    """The columns of ``operations.parquet`` that identify an operation."""

    protocol: str
    seed: int
    site: str
    client: int
    sequence: int
    kind: str
    due_ns: int
    answered_ns: int

    @property
    def latency_ns(self) -> int:
        """The time from the scheduled arrival to the response."""
        return self.answered_ns - self.due_ns


def _operation(row: Series) -> Operation:
    return Operation._make(value if isinstance(value, str) else int(value) for value in row[[*Operation._fields]])


def _measured(table: Frame) -> Frame:
    """Return the measured writes, or the reads if there are no writes, with their ``latency_ns``."""
    table = table[table["measured"]]
    writes = table[table["kind"] != "get"]
    table = writes if len(writes) else table
    return table.assign(latency_ns=table["answered_ns"] - table["due_ns"])


def telling_site(table: Frame) -> str:
    """Return the site at which the protocols' medians differ most or, for a single protocol, the slowest site."""
    medians = _measured(table).groupby(["site", "protocol"], observed=True)["latency_ns"].median().unstack()
    if not len(medians):
        raise ConfigError("no measured operation has completed")
    medians = medians.clip(lower=1)  # a local read can take no time
    ratios = medians.max(axis=1) / medians.min(axis=1) if len(medians.columns) > 1 else medians.max(axis=1)
    return str(ratios.idxmax())


def at_percentile(
    table: Frame, protocols: Sequence[str], site: str, percentile: float, others: Sequence[Operation] = ()
) -> list[Operation]:
    """Choose an operation from ``site`` under each protocol that has completed one.

    Of those near the percentile that take the path which is typical there, it is the one whose rerun is the
    shortest, given that the ``others`` are rerun too.
    """
    table = _measured(table[table["site"] == site])
    by_protocol = (table[table["protocol"] == protocol] for protocol in protocols)
    chosen = [_earliest(_near(rows, percentile), others) for rows in by_protocol if len(rows)]
    if not chosen:
        raise ConfigError(f"site {site}: no measured operation has completed there")
    return chosen


def _latency_at(rows: Frame, percentile: float) -> float:
    return float(rows["latency_ns"].quantile(percentile / 100, interpolation="nearest"))


def _near(rows: Frame, percentile: float) -> Frame:
    """Return the operations that can stand for a percentile. Only the extreme latency stands for 0 or 100."""
    latency_ns = rows["latency_ns"]
    wanted_ns = _latency_at(rows, percentile)
    distance_ns = (latency_ns - wanted_ns).abs()

    points = min(_MAX_POINTS, percentile / 2, (100 - percentile) / 2)
    is_neighbour = latency_ns.between(_latency_at(rows, percentile - points), _latency_at(rows, percentile + points))
    is_neighbour &= distance_ns <= _MAX_DEVIATION * wanted_ns

    tolerance_ns = _SAME_LATENCY * wanted_ns if points else 0
    is_alike = distance_ns <= tolerance_ns
    if percentile != 50:
        is_alike &= distance_ns < (latency_ns - _latency_at(rows, 50)).abs()

    paths = rows["path"].astype(str)
    typical_path = paths[is_neighbour].mode().iloc[0]
    near: Frame = rows[(is_neighbour | is_alike) & (paths == typical_path)]
    return near


def _earliest(near: Frame, others: Sequence[Operation]) -> Operation:
    """Return the operation of ``near`` that adds the least to the reruns of ``others``, which it shares by seed."""
    protocol = near["protocol"].iloc[0]
    shared_ns = {other.seed: other.answered_ns for other in others if other.protocol == protocol}
    added_ns = near["due_ns"] - near["seed"].map(lambda seed: shared_ns.get(seed, 0))
    return _operation(near.iloc[added_ns.argmin()])


def deviation_from(table: Frame, chosen: Sequence[Operation], percentile: float) -> float:
    """Return the largest fraction by which the result of ``at_percentile`` differs from the percentile's latency."""
    table = _measured(table[table["site"] == chosen[0].site])
    wanted = (_latency_at(table[table["protocol"] == each.protocol], percentile) for each in chosen)
    return max(abs(each.latency_ns - ns) / max(ns, 1) for each, ns in zip(chosen, wanted, strict=True))


def first_between(
    table: Frame, protocol: str, low_ns: float, high_ns: float, others: Sequence[Operation]
) -> Operation | None:
    """Like ``at_percentile``, for one protocol, any site and a range of latencies."""
    rows = _measured(table[table["protocol"] == protocol])
    near = rows[rows["latency_ns"].between(low_ns, high_ns)]
    return _earliest(near, others) if len(near) else None


def by_number(table: Frame, protocols: Sequence[str], client: int, sequence: int) -> list[Operation]:
    """Find an operation under each protocol that has completed it."""
    table = table[(table["client"] == client) & (table["sequence"] == sequence) & table["answered_ns"].notna()]
    found = [table[table["protocol"] == protocol] for protocol in protocols]
    if not any(map(len, found)):
        raise ConfigError(f"--operation {client}:{sequence}: operations.parquet has no such completed operation")
    return [_operation(rows.iloc[0]) for rows in found if len(rows)]


class OperationPanel:
    """An operation of the recorded ``world``, and the conflicting command that delayed it, if there is one.

    Pass its ``builder`` to ``read_states``, and then call ``draw``.
    """

    def __init__(self, subject: Subject, world: RecordedWorld, operation: Operation, until_ns: int) -> None:
        response = next((sent for sent in world.messages if _is_response_to(sent, operation)), None)
        if response is None:
            raise subject.differs("two reruns differ from each other")
        command = response.message

        calls = [call for call in world.calls if operation.due_ns <= call.at_ns <= until_ns]
        handlers = handlers_of(command, calls)
        path = operation_path(response, operation.due_ns, handlers, subject.replicas)
        messages = [sent for sent in _related(command, handlers, path) if sent.leave_ns >= operation.due_ns]
        receivers = [sent.handled for sent in messages if sent.handled and sent.handled.at_ns <= until_ns]

        slow_path = slow_path_of(world, subject.replicas, partial(name_in_scene, focus=command), command, path)
        rival = _rival(rival_of(command, path, slow_path), world, operation.answered_ns)
        self.builder = PanelBuilder(subject, world, operation.due_ns, path, command, rival=rival)
        self.builder.choose({*handlers, *receivers})

        self._response = response
        self._path = path
        self._messages = messages
        self._slow_path = slow_path
        self._may_be_stale = command.kind == "get" and getattr(world.options, "reads", "") == "local"

    def draw(self) -> Panel:
        """Return the panel, with a summary of the path."""
        builder = self.builder
        parts = self._path.parts
        panel = builder.draw(self._messages, [self._response])

        stops = [panel.lanes[lane] for part in parts if part.message for lane in builder.ends(part.message)]
        panel.summary = _route_summary(stops, self._response.message, self._messages)
        if self._may_be_stale:
            panel.summary += " The value may be stale."
        if self._slow_path is not None:
            panel.summary += f" {self._slow_path.text}"
        for leg, part in zip(panel.path, parts, strict=True):
            if part.is_delay:
                panel.summary += f" Waits {leg.t1 - leg.t0:,.1f} ms ({leg.text})."

        latency_ms = builder.ms(self._response.arrive_ns)
        decimals = 0 if latency_ms >= _WHOLE_FROM_MS else 2
        panel.result = f"{latency_ms:,.{decimals}f} ms"
        return panel


def _rival(command: Command | None, world: RecordedWorld, until_ns: int) -> Rival | None:
    """Return the recorded calls and messages of a conflicting command, up to the operation's response."""
    if command is None:
        return None
    handlers = handlers_of(command, (call for call in world.calls if call.at_ns <= until_ns))
    if not handlers:
        return None
    related = [*_related(command, handlers, Path(0, [], []))]
    for call in handlers:
        if command in call.committed:  # a short or batched round does not carry the command
            related += _round_before(call, handlers)

    messages = [sent for sent in related if CLIENT not in (sent.source, sent.to) and sent.leave_ns <= until_ns]
    ends = (call for sent in messages for call in (sent.by, sent.handled) if call and call.at_ns <= until_ns)
    return Rival(command, {handlers[0], *ends}, messages)


def _round_before(call: Call, handlers: Sequence[Call]) -> Iterator[Sent]:
    """Yield the broadcast whose reply ``call`` handles, and all its replies, if it is younger than the command."""
    request = call.parent.cause if call.parent and isinstance(call.cause, Sent) else None
    if not isinstance(request, Sent) or request.by is None or request.source != call.replica:
        return
    if request.by.number >= handlers[0].number:
        for sent in request.by.sent:
            if type(sent.message) is type(request.message):
                yield sent
                yield from (reply for reply in (sent.handled.sent if sent.handled else ()) if reply.to == sent.source)


def _is_response_to(sent: Sent, operation: Operation) -> bool:
    if not sent.is_response or sent.arrive_ns != operation.answered_ns:
        return False
    command: Command = sent.message
    return command.client == operation.client and command.sequence == operation.sequence


def _route_summary(stops: Sequence[str], command: Command, messages: Sequence[Sent]) -> str:
    """Describe the hops of the critical path. ``stops`` has the sender and the receiver of each of its messages."""
    route = [name for name, _ in groupby(stops)]
    if len(route) > 1:
        return f"{plural(len(route) - 1, 'hop')}: {' → '.join(route)}."

    between_replicas = [sent for sent in messages if CLIENT not in (sent.source, sent.to)]
    if any(carries(sent.message, command) for sent in between_replicas):
        return "Its own messages are not on the critical path."
    return "Served locally."


def _related(command: Command, handlers: list[Call], path: Path) -> Iterator[Sent]:
    """Yield the messages that carry or commit ``command``, the other copies of the path's broadcasts, and replies."""
    for call in handlers:
        if isinstance(call.cause, Sent) and (carries(call.given, command) or command in call.committed + call.executed):
            yield call.cause
    on_path = [part.message for part in path.parts if part.message]
    for call in dict.fromkeys([*handlers, *path.calls]):
        kinds_on_path = {sent.kind for sent in on_path if sent.by is call}
        for sent in call.sent:
            if sent.to != CLIENT and (sent.kind in kinds_on_path or carries(sent.message, command)):
                yield sent
                if sent.handled:
                    yield from (reply for reply in sent.handled.sent if reply.to == sent.source)
            elif sent.is_reply and sent.message == command:
                yield sent
