"""Runs the protocol classes step by step and records the execution as a trace.

Each sent message is recorded in a numbered *envelope*. A disk persists writes immediately until it stalls; writes
issued after that are lost in the next crash. This code is deliberately independent of the model checker, whose
counterexamples are confirmed here before they are reported.
"""

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, TypeAlias

import msgspec

from consensus_bench.checking.harness.declarations import StateReader, typed_position, typed_struct
from consensus_bench.checking.harness.events import NO_EXCEPTION, OWN_INVARIANTS, Event, NotEnabled
from consensus_bench.checking.harness.formatting import describe_step, show, show_view
from consensus_bench.checking.harness.invariants import InvariantChecker
from consensus_bench.checking.harness.observer import Observer
from consensus_bench.checking.harness.replies import Completion, Reply, completions
from consensus_bench.checking.harness.trace import (
    AdminCommand,
    ClientReply,
    Committed,
    Dropped,
    Envelope,
    Response,
    StepKind,
    Trace,
    TraceStep,
    Violation,
    as_data,
)
from consensus_bench.checking.harness.world import CLIENT, World
from consensus_bench.contract import (
    LOST,
    OPERATOR,
    Cluster,
    Command,
    ConfigError,
    Effect,
    Message,
    Options,
    PropertyViolated,
    Replica,
)
from consensus_bench.contract.context import COMMIT, EXECUTE, FORGET, NOTE, PERSIST
from consensus_bench.contract.errors import position_of
from consensus_bench.contract.text import explain
from consensus_bench.scenario.option_defaults import storable
from consensus_bench.verification.acknowledged import Attempted, check_acknowledged
from consensus_bench.verification.linearizability import LINEARIZABILITY, History
from consensus_bench.verification.online import VALIDITY
from consensus_bench.verification.real_time import check_real_time, has_several_keys

StepEffects: TypeAlias = defaultdict[str, list[Any]]
"""The effects of the current step, keyed by ``TraceStep`` field."""


class Execution(Observer):
    """Runs steps, records them and keeps the first ``violation``.

    With ``own_at_once``, a replica's messages to itself are delivered right after the step that sends them. Turn
    ``record_trace`` off if only the violation matters; that is several times faster. With ``check_invariants``, an
    ``InvariantChecker`` also runs after each step.
    """

    def __init__(
        self,
        protocol: type[Replica],
        options: Options,
        cluster: Cluster,
        commands: Sequence[Command] = (),
        own_at_once: bool = True,
        record_trace: bool = True,
        check_invariants: bool = False,
        large_state: bool = False,
    ) -> None:
        self.protocol = protocol
        self._options = options
        self._own_at_once = own_at_once
        self._record_trace = record_trace
        self._reader = StateReader(protocol)
        self.steps: list[TraceStep] = []
        self.envelopes: list[Envelope] = []
        self.messages: list[Message] = []
        """Message objects; envelope ``number`` carries ``messages[number - 1]``."""
        self._by_link: defaultdict[tuple[int, int, type], list[int]] = defaultdict(list)
        """The numbers of the envelopes, by sender, receiver and type of message."""
        self.violation: Violation | None = None
        self.cut_short: set[int] = set()
        """The numbers of the steps that violated a property. Their effects after the violation were skipped."""
        self._clock_ns = 0
        """The local clock of the replica that takes the current step."""
        self.world = World(
            protocol, options, cluster, lambda low_ns, _: low_ns, self._on_response, lambda _: self._clock_ns, self,
            large_state,
        )  # fmt: skip
        self.world.replied = self._on_reply
        self._replies: dict[Reply, ClientReply] = {}
        """The replies to clients so far, each with its first occurrence in the trace."""
        self.servers = self.world.servers
        for server in self.servers:
            server.lags = False
        self._invariants = InvariantChecker(self.world) if check_invariants else None
        self._crashed: Replica | None = None
        """The pre-crash state of the last replica that crashed, if all its writes were durable."""
        self._commands = tuple(commands)
        self._has_several_keys = has_several_keys(commands)
        self._effects = StepEffects(list)
        self._delivered: set[int] = set()
        self._dropped: list[Dropped] = []
        self._self_addressed: deque[int] = deque()
        self._sent_before_crash = [0] * cluster.size
        """The last envelope number at each replica's latest crash. Self-addressed messages up to it are lost."""
        self._invoked: dict[tuple[int, int], int] = {}
        self._responses: dict[tuple[int, int], tuple[int | None, int]] = {}

    # --- driver interface ---------------------------------------------------------------------------------------------

    def start(self, clocks_ns: Sequence[int] = ()) -> None:
        """Boot the replicas in order, with the given local clock readings (default: 0)."""
        for replica in range(len(self.servers)):
            clock_ns = clocks_ns[replica] if clocks_ns else 0
            self.call("start", replica, clock_ns=clock_ns)
            self.deliver_own(replica, clock_ns)

    def take(self, event: Event) -> None:
        """Apply ``event`` and deliver the resulting self-addressed messages. Raises ``NotEnabled`` if impossible."""
        kind = event.kind
        replica = event.replica
        argument = event.argument
        if kind == "deliver":
            argument = self._find(argument[0], replica, argument[1])
        elif kind == "crash":
            self.call("crash", replica, clock_ns=event.clock_ns)
            kind = "restart"
        self.call(kind, replica, argument, own=event.is_own, durable=event.durable, clock_ns=event.clock_ns)
        self.deliver_own(event.replica, event.clock_ns)

    def deliver_own(self, replica: int, clock_ns: int = 0) -> None:
        """Deliver the replica's pending self-addressed messages, unless ``own_at_once`` is off."""
        while self._self_addressed and self._own_at_once:
            number = self._self_addressed.popleft()
            durable = not self.servers[replica].lags
            self.call("deliver", replica, number, own=True, durable=durable, clock_ns=clock_ns)

    def drop(self, number: int) -> None:
        """Record in the trace that an envelope is lost from now on."""
        self._dropped.append(Dropped(message=number, after=len(self.steps)))

    def _find(self, source: int, to: int, message: Message) -> int:
        """Return the number of the first undelivered envelope with ``message``, or of the last if all are delivered."""
        found = [
            number for number in self._by_link[source, to, type(message)]
            if self.messages[number - 1] == message and (source != to or number > self._sent_before_crash[to])
        ]  # fmt: skip
        if not found:
            raise NotEnabled(f"replica {source} has not sent {show(message)} to replica {to}")
        return next((number for number in found if number not in self._delivered), found[-1])

    def trace(self, spec: str, settings: dict[str, Any], violation: Violation | None) -> Trace:
        """Return the execution so far. ``spec`` and ``settings`` are the protocol and options as the user gave them."""
        assert self._record_trace, "record_trace was false"
        return Trace(
            protocol=spec,
            options=settings | storable(msgspec.structs.asdict(self._options)),
            decides=self.protocol.decides,
            replicas=len(self.servers),
            first_leader=self.world.cluster.first_leader,
            delay_ns=self.world.cluster.delay_ns,
            write_ns=self.world.cluster.write_ns or msgspec.UNSET,
            large_state=self.world.large_state is not None or msgspec.UNSET,
            commands=self._commands,
            violation=violation,
            length=length_of(self.steps),
            dropped=tuple(self._dropped) or msgspec.UNSET,
            messages=tuple(self.envelopes),
            steps=tuple(self.steps),
        )

    # --- handler calls ------------------------------------------------------------------------------------------------

    def call(
        self,
        kind: StepKind,
        replica: int,
        argument: Any = None,
        *,
        own: bool = False,
        durable: bool = True,
        clock_ns: int = 0,
    ) -> TraceStep:
        """Run one handler with ``argument`` (see ``TraceStep.given``) and record the step."""
        server = self.servers[replica]
        self._effects = StepEffects(list)
        if kind == "response":
            argument = self._enough_replies(replica, argument)
            durable = not server.lags
        if durable and server.lags and kind != "crash":
            raise NotEnabled(f"the disk of replica {replica} is stalled until the next crash")
        if (server.replica is None) != (kind in ("start", "restart")):
            raise NotEnabled(f"replica {replica} is {'down' if server.replica is None else 'up'}: it cannot {kind}")
        if kind == "timer" and argument not in server.timers:
            raise NotEnabled(f"the timer {show(argument)} of replica {replica} is not armed")
        if (
            kind == "deliver"
            and self.envelopes[argument - 1].source == replica
            and argument <= self._sent_before_crash[replica]
        ):
            raise NotEnabled(f"replica {replica} lost its self-addressed messages in a crash")
        server.lags = not durable
        self._clock_ns = clock_ns
        duplicate = kind == "deliver" and argument in self._delivered
        try:
            self._dispatch(kind, replica, argument)
            self._check_acknowledged()
            self._check_real_time()
        except NotEnabled, ConfigError:
            raise
        except AssertionError as error:
            self._note_violation(OWN_INVARIANTS, str(error) or "an assertion of the protocol fails", position_of(error))
        except PropertyViolated as violated:
            self._note_violation(violated.name, violated.explanation, violated.position)
        except Exception as error:  # any exception in protocol code is a violation
            self._note_violation(NO_EXCEPTION, f"{type(error).__name__}: {error}")
        self._number_packets()
        effects: dict[str, Any] = {field: tuple(found) for field, found in self._effects.items()}
        step = TraceStep(
            number=len(self.steps) + 1,
            kind=kind,
            replica=replica,
            text="",
            own=own,
            durable=durable,
            clock_ns=clock_ns,
            **(_argument_field(kind, argument) | effects),
        )
        if self._record_trace:
            step = self._with_state(step, duplicate)
        self.steps.append(step)
        return step

    def completions(self, command: Command) -> Iterator[Completion]:
        """Yield the ways in which the replies so far can complete ``command``, those with the fewest first."""
        sent = [reply for reply in self._replies if reply.command == command]
        return completions(self.protocol, sent, self.world.cluster, self._options)

    def _enough_replies(self, replica: int, response: Response) -> tuple[Reply, ...]:
        """Return a smallest set of replies with which the client accepts ``response`` from ``replica``."""
        for accepted, held in self.completions(response.command):
            if (accepted.replica, accepted.result) == (replica, response.result):
                return held
        raise NotEnabled(f"no replies give {show(response.command)} the result {show(response.result)}")

    def _with_state(self, step: TraceStep, duplicate: bool) -> TraceStep:
        """Add the description of ``step``, and the state in which it leaves its replica."""
        server = self.servers[step.replica]
        view = None if server.replica is None else server.replica.view()
        return msgspec.structs.replace(
            step,
            text=describe_step(step, self.envelopes, duplicate),
            disk={show(key): show(value) for key, value in server.disk.items()},
            timers=tuple(sorted(map(show, server.timers))),
            holds="" if view is None else show_view(view),
            state=self._reader.state(view, server.disk),
        )

    def _dispatch(self, kind: StepKind, replica: int, argument: Any) -> None:
        world = self.world
        server = self.servers[replica]
        invariants = self._invariants
        if kind == "start":
            world.boot(replica)
        elif kind == "crash":
            self._crashed = None if invariants is None else invariants.before_crash(replica)
            world.crash(replica)
            self._sent_before_crash[replica] = len(self.envelopes)
        elif kind == "restart":
            if argument is not None:
                world.damage(replica, argument)
            world.restart(replica)
            if invariants is not None:
                invariants.check_recovery(replica, self._crashed)
        elif kind == "request":
            self._invoked.setdefault((argument.client, argument.sequence), len(self.steps))
            if invariants is not None:
                invariants.on_request(replica, argument)
            world.receive((CLIENT, replica, argument))
        elif kind == "timer":
            world.fire(replica, argument)
        elif kind == "order":
            world.receive((OPERATOR, replica, argument))
        elif kind == "response":
            self._effects["received"] += [self._replies[reply] for reply in argument]
            world.accept(next(reply for reply in argument if reply.replica == replica))
        else:
            self._delivered.add(argument)
            world.receive((self.envelopes[argument - 1].source, replica, self.messages[argument - 1]))
        if server.replica is not None and not world.context.effects:  # otherwise World has called check()
            server.replica.check()
        if invariants is not None:
            invariants.check(elected="elected" in self._effects["notes"])

    def takes_place(self, replica: int, effect: Effect) -> None:
        """Record an effect, and check that a committed command is a no-op or one that clients may submit."""
        tag, a, b = effect
        if tag == NOTE:
            self._effects["notes"].append(a)
        elif tag == PERSIST and self._record_trace:
            self._effects["written"].append(f"{show(a)} = {show(b)}")
            self._effects["writes"].append(self._reader.record(a, b))
        elif tag == FORGET and self._record_trace:
            self._effects["written"].append(f"{show(a)} forgotten")
            self._effects["writes"].append(self._reader.deletion(a))
        elif tag == COMMIT:
            self._effects["committed"].append(Committed(position=as_data(a), command=b))
            if b not in self._commands and b.kind != "noop":
                template = "{} is committed at position {}, but no client submitted it"
                raise PropertyViolated(VALIDITY, explain(template, b, a), a)
        elif tag == EXECUTE:
            self._effects["executed"].append(a)

    def _on_reply(self, reply: Reply) -> None:
        recorded = ClientReply(
            step=len(self.steps) + 1,
            source=reply.replica,
            command=reply.command,
            kind=type(reply.message).__name__,
            fields=_fields(reply.message) if self._record_trace else {},
            result=reply.result,
        )
        self._replies.setdefault(reply, recorded)
        self._effects["replied"].append(recorded)

    def _check_acknowledged(self) -> None:
        """If clients count replies, check the responses to writes after a step that commits, executes or responds."""
        if not self.protocol.counts_replies or self._effects.keys().isdisjoint(("committed", "executed", "answered")):
            return
        operations = attempted(self._commands, self._invoked, self._responses)
        check = check_acknowledged(self.world.verifier.final_writes(), operations)
        if check.verdict == "violated":
            raise PropertyViolated(check.property, check.explanation)

    def _check_real_time(self) -> None:
        """If commands have several keys, check their order after a step that commits, executes or responds."""
        if not self._has_several_keys or self._effects.keys().isdisjoint(("committed", "executed", "answered")):
            return
        operations = attempted(self._commands, self._invoked, self._responses)
        verifier = self.world.verifier
        check = check_real_time(verifier.final_commands(), operations, self._options, verifier.writes_seen())
        if check.verdict == "violated":
            raise PropertyViolated(check.property, check.explanation)

    def _on_response(self, replica: int, command: Command, result: int | None) -> None:
        self._effects["answered"].append(Response(command=command, result=result))
        if command not in self._commands:
            raise PropertyViolated(VALIDITY, explain("a replica responds to {}, which no client submitted", command))
        if (command.client, command.sequence) not in self._responses and command not in self.world.read_locally:
            self._responses[command.client, command.sequence] = (result, len(self.steps))
            if reason := linearizability_violation(self._commands, self._invoked, self._responses):
                raise PropertyViolated(LINEARIZABILITY, reason)
        if self._invariants is not None:
            self._invariants.on_response(replica, command)

    def _number_packets(self) -> None:
        """Assign envelope numbers to the messages just sent. Each can be delivered any number of times from then on."""
        for source, to, message in self.world.in_flight:
            number = len(self.envelopes) + 1
            self.envelopes.append(
                Envelope(
                    number=number,
                    step=len(self.steps) + 1,
                    source=source,
                    to=to,
                    kind=type(message).__name__,
                    fields=_fields(message) if self._record_trace else {},
                    text=show(message) if self._record_trace else "",
                    typed=typed_struct(message) if self._record_trace else None,
                )
            )
            self.messages.append(message)
            self._by_link[source, to, type(message)].append(number)
            self._effects["sent"].append(number)
            if source == to:
                self._self_addressed.append(number)
        self.world.in_flight.clear()

    def _note_violation(self, name: str, detail: str, position: Any = None) -> None:
        self.cut_short.add(len(self.steps) + 1)
        if self.violation is None:
            self.violation = Violation(property=name, detail=detail, position=typed_position(position))


type _Invoked = Mapping[tuple[int, int], int]
"""The time of each invocation, by (client, sequence)."""
type _Responses = Mapping[tuple[int, int], tuple[int | None, int]]
"""The result and time of each response, by (client, sequence)."""


def attempted(commands: Iterable[Command], invoked: _Invoked, responses: _Responses) -> Iterator[Attempted]:
    for command in commands:
        key = (command.client, command.sequence)
        if key in invoked:
            result, answered = responses.get(key, (None, None))
            yield Attempted(command, invoked[key], answered, result)


def linearizability_violation(commands: Iterable[Command], invoked: _Invoked, responses: _Responses) -> str:
    """Explain why the client history is not linearizable, or return ""."""
    history = History()
    for command, sent, answered, result in attempted(commands, invoked, responses):
        history.append(command.client, command.key, command.kind, command.value, result, sent, answered)
    check = history.check()
    return "; ".join([check.reason, *map(str, check.operations)]) if check.verdict == "violated" else ""


def _argument_field(kind: StepKind, argument: Any) -> dict[str, Any]:
    """Map a step's argument to its ``TraceStep`` field."""
    match kind:
        case "request":
            return {"command": argument}
        case "deliver":
            return {"message": argument}
        case "timer":
            return {"timer": as_data(argument)}
        case "order":
            return {"order": AdminCommand(kind=type(argument).__name__, fields=_fields(argument))}
        case "restart":
            return {"damage": "lost" if argument is LOST else as_data(argument)}
    return {}


def _fields(message: Message) -> dict[str, Any]:
    return {name: as_data(getattr(message, name)) for name in message.__struct_fields__}


def length_of(steps: Iterable[TraceStep]) -> int:
    """Count the steps that the scheduler chose, which excludes starts, restarts and self-addressed messages."""
    return sum(1 for step in steps if step.kind not in ("start", "restart") and not step.own)
