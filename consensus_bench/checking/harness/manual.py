"""A network with explicit message delivery, for scripted schedules, lessons and the game."""

import warnings
from collections.abc import Callable, Collection, Hashable, Sequence
from typing import Any, Final

import consensus_bench
from consensus_bench.checking.harness.events import Event, NotEnabled
from consensus_bench.checking.harness.execution import Execution, length_of
from consensus_bench.checking.harness.formatting import show, show_command
from consensus_bench.checking.harness.trace import Envelope, Response, Trace
from consensus_bench.contract import LOST, Cluster, Command, ConfigError, Replica, TimerName
from consensus_bench.contract.registry import find_protocol, make_options

NOTHING: frozenset[str] = frozenset()
_TWO_WRITES: Final = (Command(0, 1, "swap", "x", 1), Command(1, 1, "swap", "x", 2))
_MAX_LISTED: Final = 12


class ViolationFound(Exception):
    """Ends a scripted schedule at its first violation."""


class ManualNetwork:
    """A cluster of ``size`` replicas in which you deliver or drop each message. A notebook shows it in the player.

    ``spec`` is the protocol's name or FILE.py:CLASS, and ``settings`` are its options. ``commands`` are what clients
    may submit, by default the writes x=1 and x=2. Writes are durable at once, self-addressed messages arrive
    immediately, and a timer fires only when you say so. With ``large_state``, an empty replica needs a snapshot.

    A move that violates a safety property raises ``ViolationFound``. An impossible move raises ``ConfigError`` if
    ``strict``. Otherwise it is skipped, with a warning unless ``warn`` is false. Use ``strict`` in tests, which could
    otherwise pass without making their moves.
    """

    def __init__(
        self,
        spec: str,
        settings: dict[str, Any] | None = None,
        size: int = 3,
        commands: Sequence[Command] = _TWO_WRITES,
        *,
        strict: bool = False,
        warn: bool = True,
        large_state: bool = False,
    ) -> None:
        protocol = find_protocol(spec)
        self.spec = spec
        self.settings = settings or {}
        self.commands = tuple(commands)
        options = make_options(protocol, self.settings, size)
        self.execution = Execution(protocol, options, Cluster(size), commands, large_state=large_state)
        self.execution.start()
        self._strict = strict
        self._warn = warn
        self._removed: set[int] = set()
        self.skipped_steps = 0
        """The number of steps that were skipped because they were impossible, such as delivering an unsent message."""

    # --- the position -------------------------------------------------------------------------------------------------

    def replica(self, number: int) -> Replica:
        """Return a running replica."""
        replica = self.execution.servers[number].replica
        assert replica is not None
        return replica

    def in_flight(self) -> list[Envelope]:
        """Return the messages in flight, oldest first. Each has a ``source``, ``to``, ``kind`` and ``fields``."""
        return [e for e in self.execution.envelopes if e.number not in self._removed and e.source != e.to]

    def nth(self, envelope: Envelope) -> int | None:
        """Return the ``nth`` that selects a message in flight, or None if it is the oldest of its type on its link."""
        alike = self._sent(envelope.source, envelope.to, envelope.kind)
        earlier = [each for each in alike if each.number < envelope.number]
        return None if all(each.number in self._removed for each in earlier) else len(earlier) + 1

    def trace(self) -> Trace:
        """Return the execution so far."""
        return self.execution.trace(self.spec, self.settings, self.execution.violation)

    def __repr__(self) -> str:
        steps = length_of(self.execution.steps)
        return f"<ManualNetwork {self.spec} after step {steps}; in flight: {self._listed(self.in_flight())}>"

    def _repr_html_(self) -> str | None:
        return consensus_bench.view(self)._repr_html_()

    # --- single moves -------------------------------------------------------------------------------------------------

    def submit(self, replica: int, command: Command) -> None:
        """Deliver a client request."""
        if self._strict and command not in self.commands:
            self._refuse(f"{command!r} is not one of the commands: {', '.join(map(show_command, self.commands))}")
        self._take(Event("request", replica, command))

    def respond(self, command: Command) -> None:
        """If clients count replies, deliver the fewest of those sent so far that complete ``command``, and check its
        result. The move is impossible if they do not suffice. Other clients get their responses without a move."""
        for accepted, _ in self.execution.completions(command):
            self._take(Event("response", accepted.replica, Response(command=command, result=accepted.result)))
            return
        self._refuse(f"the replies so far do not complete {show_command(command)}")

    def fire(self, replica: int, timer: TimerName) -> None:
        """Fire a timer that the replica has set."""
        self._take(Event("timer", replica, timer))

    def crash(self, replica: int) -> None:
        """Crash a replica and restart it from its disk."""
        self._take(Event("crash", replica))

    def lose_disk(self, replica: int) -> None:
        """Crash a replica and restart it with an empty disk."""
        self._take(Event("crash", replica, LOST))

    def deliver(self, source: int, to: int, kind: str, nth: int | None = None) -> None:
        """Deliver the oldest message of type ``kind`` in flight from ``source`` to ``to``, or the ``nth`` one sent."""
        if envelope := self._find(source, to, kind, nth):
            self._deliver_envelope(envelope)

    def duplicate(self, source: int, to: int, kind: str, nth: int | None = None) -> None:
        """Deliver a message, and keep a copy in flight."""
        if envelope := self._find(source, to, kind, nth):
            self._receive(envelope)

    def drop(self, source: int, to: int, kind: str, nth: int | None = None) -> None:
        """Lose a message."""
        if envelope := self._find(source, to, kind, nth):
            self._drop_envelope(envelope)

    # --- several messages ---------------------------------------------------------------------------------------------

    def deliver_all(self, source: int, to: int) -> None:
        """Deliver, in order, the messages that are currently in flight from ``source`` to ``to``."""
        self._check_names((source, to))
        for envelope in self.in_flight():
            if (envelope.source, envelope.to) == (source, to):
                self._deliver_envelope(envelope)

    def cut(self, one: int, other: int) -> None:
        """Drop the messages in flight between two replicas."""
        self._check_names((one, other))
        for envelope in self.in_flight():
            if {envelope.source, envelope.to} == {one, other}:
                self._drop_envelope(envelope)

    def exchange(self, among: Collection[int], keep: Collection[str] = NOTHING) -> None:
        """Deliver messages between the replicas in ``among``, including new ones, but leave those whose type is in
        ``keep`` in flight. Drop all messages to or from other replicas."""
        self._check_names(among, keep)
        self.settle(lambda e: e.kind not in keep and {e.source, e.to} <= set(among))
        self.lose(among, keep)

    def settle(self, wanted: Callable[[Envelope], bool]) -> None:
        """Deliver ``wanted`` messages in send order, including new ones, until none is left."""
        while chosen := next(filter(wanted, self.in_flight()), None):
            self._deliver_envelope(chosen)

    def lose(self, among: Collection[int] = (), keep: Collection[str] = NOTHING) -> None:
        """Drop all messages in flight, except those between replicas in ``among`` whose type is in ``keep``."""
        self._check_names(among, keep)
        for envelope in self.in_flight():
            if not (envelope.kind in keep and {envelope.source, envelope.to} <= set(among)):
                self._drop_envelope(envelope)

    def find_cycle(
        self, turn: Callable[[int], None], abstract_state: Callable[[ManualNetwork], Hashable], turns: int
    ) -> tuple[int, int] | None:
        """Call ``turn``, which runs one iteration of a schedule, until the value of ``abstract_state`` repeats.

        The state is sampled before each of at most ``turns`` calls. Returns the step counts at the two equal samples,
        or None if all samples differ.
        """
        seen: dict[Hashable, int] = {}
        for number in range(turns):
            now = length_of(self.execution.steps)
            before = seen.setdefault(abstract_state(self), now)
            if before < now:
                return before, now
            turn(number)
        return None

    # --- steps --------------------------------------------------------------------------------------------------------

    def _sent(self, source: int, to: int, kind: str) -> list[Envelope]:
        return [e for e in self.execution.envelopes if e.kind == kind and (e.source, e.to) == (source, to)]

    def _find(self, source: int, to: int, kind: str, nth: int | None) -> Envelope | None:
        for number, envelope in enumerate(self._sent(source, to, kind), 1):
            if source != to and envelope.number not in self._removed and nth in (None, number):
                return envelope
        wanted = _address(source, to, kind, nth)
        self._refuse(f"the message '{wanted}' is not in flight; these are: {self._listed(self.in_flight())}")
        return None

    def _listed(self, envelopes: list[Envelope]) -> str:
        names = [_address(e.source, e.to, e.kind, self.nth(e)) for e in envelopes[-_MAX_LISTED:]]
        if len(envelopes) > _MAX_LISTED:
            names.append(f"{len(envelopes) - _MAX_LISTED} older ones")
        return ", ".join(names) or "none"

    def _drop_envelope(self, envelope: Envelope) -> None:
        self._removed.add(envelope.number)
        self.execution.drop(envelope.number)

    def _deliver_envelope(self, envelope: Envelope) -> None:
        self._removed.add(envelope.number)
        self._receive(envelope)

    def _receive(self, envelope: Envelope) -> None:
        """Deliver by number, because an equal message may have been dropped."""
        self.execution.call("deliver", envelope.to, envelope.number)
        self.execution.deliver_own(envelope.to)
        self._stop_at_violation()

    def _take(self, event: Event) -> None:
        if event.replica not in range(len(self.execution.servers)):
            self._refuse(self._no_such_replica(event.replica))
            return
        try:
            self.execution.take(event)
        except NotEnabled as reason:
            armed = sorted(map(show, self.execution.servers[event.replica].timers))
            self._refuse(f"{reason}; its armed timers are: {', '.join(armed) or 'none'}")
        self._stop_at_violation()

    def _stop_at_violation(self) -> None:
        if violation := self.execution.violation:
            raise ViolationFound(f"{violation.property}: {violation.detail}")

    def _no_such_replica(self, replica: int) -> str:
        return f"there is no replica {replica!r}; they are numbered 0 to {len(self.execution.servers) - 1}"

    def _check_names(self, replicas: Collection[int], kinds: Collection[str] = NOTHING) -> None:
        """In a strict network, reject replicas and message types that do not exist."""
        if not self._strict:
            return
        for replica in replicas:
            if replica not in range(len(self.execution.servers)):
                self._refuse(self._no_such_replica(replica))
        known = [message.__name__ for message in self.execution.protocol.messages]
        for kind in kinds:
            if kind not in known:
                self._refuse(f"there is no message type {kind!r}; the types are: {', '.join(known)}")

    def _refuse(self, reason: str) -> None:
        if self._strict:
            raise ConfigError(reason) from None
        self.skipped_steps += 1
        if self._warn:
            warnings.warn(f"a move was skipped: {reason}", stacklevel=4)


def _address(source: int, to: int, kind: str, nth: int | None) -> str:
    return f"{source} {to} {kind}" + ("" if nth is None else f" {nth}")
