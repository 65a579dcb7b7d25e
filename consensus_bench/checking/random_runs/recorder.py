"""Converts a failed random run into an execution that can be shrunk, stored as a trace and drawn.

Traces have a simpler disk model than random runs, where a write becomes durable some time after its step. In a trace a
write is either durable immediately or never. If a crash loses a write, that step and the replica's later steps up to
the crash have ``durable`` set to false. The converted run is one that could have happened with a faster disk. The only
visible difference is that clients may receive responses earlier. The converted run almost always shows the same
violation; if it does not, no trace is produced.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress

import msgspec

from consensus_bench.checking.harness.durability import DURABILITY
from consensus_bench.checking.harness.events import Event
from consensus_bench.checking.harness.execution import length_of
from consensus_bench.checking.harness.observer import Observer
from consensus_bench.checking.harness.shrinking import ExecutionConfig, shrink
from consensus_bench.checking.harness.trace import Damage, Response, Trace
from consensus_bench.checking.random_runs.random_run import PROGRESS, ScheduleViolated, changed
from consensus_bench.contract import OPERATOR, Command, ConfigError, Effect, ReplicaId
from consensus_bench.contract.context import ANSWER, PERSIST, SET_TIMER
from consensus_bench.contract.steps import Deliver, Input, Recover, Request, Start, Timer
from consensus_bench.verification.acknowledged import ACKNOWLEDGED
from consensus_bench.verification.linearizability import LINEARIZABILITY


class Journal(Observer):
    """Records each step as an ``Event`` and tracks which steps lost their writes."""

    def __init__(self) -> None:
        self.clocks_ns: list[int] = []
        """Each replica's clock reading at boot."""
        self.commands: dict[Command, None] = {}
        """The submitted commands, in order."""
        self._events: list[Event] = []
        self._lost: set[int] = set()
        """The indices in ``_events`` of the steps that a crash has undone."""
        self._since_start: dict[ReplicaId, list[int]] = defaultdict(list)
        """For each replica, the indices of its steps since it last started."""
        self._pending: dict[ReplicaId, list[int]] = defaultdict(list)
        """For each replica, the indices of its steps whose writes are not durable yet."""
        self._damage: dict[ReplicaId, Damage] = {}
        self._responding: dict[Command, list[int]] = defaultdict(list)
        """For each command, the indices of the steps that respond to it."""

    @property
    def events(self) -> list[Event]:
        """The events recorded so far."""
        return [
            msgspec.structs.replace(event, durable=position not in self._lost)
            for position, event in enumerate(self._events)
        ]

    def without_first_responses(self, command: Command) -> Iterator[list[Event]]:
        """Yield the events without the first step that responds to ``command``, then without the first two, and so on.

        A trace counts only the first response, so it shows a wrong later one only if the earlier ones never happen.
        """
        events = self.events
        responding = self._responding[command]
        for count in range(1, len(responding)):
            yield [event for position, event in enumerate(events) if position not in responding[:count]]

    def stepped(self, replica: ReplicaId, event: Input, clock_ns: int, effects: list[Effect]) -> None:
        """Record the step."""
        if any(PERSIST <= tag < SET_TIMER for tag, _, _ in effects):
            self._pending[replica].append(len(self._events))
        match event:
            case Start():
                self.clocks_ns.append(clock_ns)
                return
            case Recover():
                recorded = Event("crash", replica, self._damage.pop(replica, None), clock_ns=clock_ns)
            case Deliver(source, message) if source == OPERATOR:
                recorded = Event("order", replica, message, clock_ns=clock_ns)
            case Deliver(source, message):
                recorded = Event("deliver", replica, (source, message), clock_ns=clock_ns)
            case Request(command):
                self.commands[command] = None
                recorded = Event("request", replica, command, clock_ns=clock_ns)
            case Timer(name):
                recorded = Event("timer", replica, name, clock_ns=clock_ns)
        for tag, answered, _ in effects:
            if tag == ANSWER:
                self._responding[answered].append(len(self._events))
        self._since_start[replica].append(len(self._events))
        self._events.append(recorded)

    def accepted(self, replica: ReplicaId, command: Command, result: int | None) -> None:
        self._responding[command].append(len(self._events))
        self._events.append(Event("response", replica, Response(command=command, result=result)))

    def synced(self, replica: ReplicaId, records: int) -> None:
        """Mark the replica's oldest ``records`` pending writes as durable."""
        del self._pending[replica][:records]

    def crashed(self, replica: ReplicaId) -> None:
        """Mark the replica's steps from its first lost write onwards as not durable."""
        pending = self._pending.pop(replica, [])
        if pending:
            self._lost.update(position for position in self._since_start[replica] if position >= pending[0])
        self._since_start[replica].clear()

    def damaged(self, replica: ReplicaId, damage: Damage) -> None:
        """Remember the damage for the next restart."""
        self._damage[replica] = damage


class Counterexample(msgspec.Struct, frozen=True):
    """A minimized counterexample. ``taken`` is the number of steps before minimization."""

    stage: ExecutionConfig
    events: list[Event]
    taken: int

    def trace(self, spec: str) -> Trace:
        """Return the counterexample as a trace. ``spec`` is the protocol name that the user gave."""
        execution, _ = self.stage.execute(self.events, record_trace=True)
        return execution.trace(spec, changed(self.stage.options), execution.violation)


def execution_of(violated: ScheduleViolated) -> Counterexample | None:
    """Minimize a failed run.

    Returns None for a progress violation, which no finite trace shows, or if the violation does not reproduce.
    """
    if violated.name == PROGRESS:
        return None
    found = _record_and_minimize(violated, compares_results=True)
    if found is None and violated.run.clients.with_several_results():
        # A trace shows which of two speculative results is wrong only once the command is executed, so run on.
        return _record_and_minimize(violated, compares_results=False)
    return found


def _record_and_minimize(violated: ScheduleViolated, compares_results: bool) -> Counterexample | None:
    """Repeat the failed run, and minimize its events."""
    journal = Journal()
    run = violated.run.copy_with(observer=journal)
    run.clients.compares_results = compares_results
    with suppress(ScheduleViolated):
        run.run()
    if violated.name == DURABILITY:  # durability is defined by what survives a crash
        for replica in range(run.size):
            journal.crashed(replica)
    stage = ExecutionConfig(
        protocol=run.protocol,
        options=run.options,
        cluster=run.world.cluster,
        commands=tuple(journal.commands),
        clocks_ns=tuple(journal.clocks_ns),
        check_invariants=violated.name == DURABILITY,
        large_state=run.large_state,
    )
    # A trace checks linearizability at each response, so it may show the stale read that an invariant anticipated.
    wanted = {violated.name, LINEARIZABILITY} if violated.name == DURABILITY else {violated.name}
    if run.protocol.counts_replies:  # it also checks acknowledged writes at each step, which may fail earlier
        wanted |= {LINEARIZABILITY, ACKNOWLEDGED}
    found = _minimize(stage, journal.events, wanted)
    for command in run.clients.with_several_results():
        for events in journal.without_first_responses(command):
            found = found or _minimize(stage, events, wanted)
    return found


def _minimize(stage: ExecutionConfig, events: list[Event], wanted: set[str]) -> Counterexample | None:
    """Shrink ``events`` if they violate one of the ``wanted`` properties."""
    for own_at_once in (True, False):
        candidates = [event for event in events if not (own_at_once and event.is_own)]
        attempt = msgspec.structs.replace(stage, own_at_once=own_at_once)
        execution, _ = attempt.execute(candidates)
        if execution.violation is not None and execution.violation.property in wanted:
            return Counterexample(*_simplify(attempt, shrink(attempt.execute, candidates)), length_of(execution.steps))
    return None


def _simplify(stage: ExecutionConfig, events: list[Event]) -> tuple[ExecutionConfig, list[Event]]:
    """Drop unused commands, and reset the options, large state and clock readings that the violation does not need."""
    submitted = {event.argument for event in events if event.kind == "request"}
    stage = msgspec.structs.replace(
        stage, commands=tuple(command for command in stage.commands if command in submitted)
    )
    defaults = stage.protocol.options_type()
    for name in 2 * list(changed(stage.options)):  # two passes, because one option may constrain another
        options = msgspec.structs.replace(stage.options, **{name: getattr(defaults, name)})
        try:
            options.validate(stage.cluster.size)
        except ConfigError:
            continue
        simpler = msgspec.structs.replace(stage, options=options)
        stage = simpler if _same_violation(stage, simpler, events, events) else stage
    stateless = msgspec.structs.replace(stage, large_state=False)
    if stage.large_state and _same_violation(stage, stateless, events, events):
        stage = stateless
    frozen_clocks = msgspec.structs.replace(stage, clocks_ns=())
    frozen_events = [msgspec.structs.replace(event, clock_ns=0) for event in events]
    if _same_violation(stage, frozen_clocks, events, frozen_events):
        stage = frozen_clocks
        events = frozen_events
    return stage, shrink(stage.execute, events)


def _same_violation(
    stage: ExecutionConfig, other: ExecutionConfig, events: Sequence[Event], others: Sequence[Event]
) -> bool:
    wanted = stage.execute(events)[0].violation
    found = other.execute(others)[0].violation
    return wanted is not None and found is not None and wanted.property == found.property
