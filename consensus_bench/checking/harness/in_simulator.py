"""Replays a trace in the simulator and checks that it ends in the same state as in the harness.

The simulator's own machines, disks, timers and SimPy queue run the steps. The trace dictates message deliveries,
timeouts, crashes, disk stalls and clock readings. CPU, disk and network delays are zero, so every step happens at time
0 in trace order.
"""

from bisect import insort
from collections.abc import Callable, Collection
from typing import Any, Final

import msgspec

from consensus_bench.checking.harness.events import NO_EXCEPTION, OWN_INVARIANTS, damaged
from consensus_bench.checking.harness.execution import Execution, attempted, linearizability_violation
from consensus_bench.checking.harness.formatting import show
from consensus_bench.checking.harness.large_state import STATE_BYTES
from consensus_bench.checking.harness.replay import replay
from consensus_bench.checking.harness.trace import Trace, TraceStep, Violation
from consensus_bench.contract import LOST, Command, ConfigError, PropertyViolated, Replica, TimerName
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.contract.state import freeze
from consensus_bench.simulation.disk import Disk
from consensus_bench.simulation.durable_verifier import DurableVerifier
from consensus_bench.simulation.events import NORMAL, Delivery, Incarnation, Reply, Response
from consensus_bench.simulation.hardware import LocalClock, Timer
from consensus_bench.simulation.hot_path import SimulatorContext
from consensus_bench.simulation.machine import Machine
from consensus_bench.simulation.network import Geography, Link, constant_delay
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.randomness import plain_stream
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings
from consensus_bench.verification.acknowledged import check_acknowledged
from consensus_bench.verification.linearizability import LINEARIZABILITY
from consensus_bench.verification.online import VALIDITY
from consensus_bench.verification.real_time import check_real_time, has_several_keys

NEVER_NS: Final = 1 << 60


class Replayed(msgspec.Struct, frozen=True):
    """The first violation that the simulator found, and how its final state differs from the harness's."""

    violation: Violation | None
    differences: tuple[str, ...]


def replay_in_simulator(trace: Trace) -> Replayed:
    """Run ``trace`` in the harness and in the simulator.

    Raises ``ConfigError`` at the first step that is impossible or sends different messages than recorded.
    """
    protocol = find_protocol(trace.protocol)
    trace = trace.with_all_options(protocol)[0]
    execution = replay(trace, protocol, make_options(protocol, trace.options, trace.replicas))
    # Use the replayed messages, which may have gained fields since the trace was recorded.
    world = ScriptedWorld(msgspec.structs.replace(trace, messages=tuple(execution.envelopes)), execution.cut_short)
    for step in trace.steps:
        world.take(step)
    return Replayed(world.verdict(), tuple(_differences(execution, world)))


class _Envelope(msgspec.Struct, frozen=True):
    to: int
    event: Any


class _ScriptedContext(SimulatorContext):
    """A simulator context that leaves all timing to the trace, like that of the harness."""

    __slots__ = ("large_state",)
    large_state: bool

    def load(self) -> None:
        return None

    def state_bytes(self) -> int:
        return STATE_BYTES if self.large_state else 0

    def block_on_sync(self, least_ns: int) -> None:
        return

    def draw(self, count: int) -> None:
        return None


class ScriptedMachine(Machine):
    """A machine whose timers and disk stalls are controlled by the trace."""

    __slots__ = ("clock", "disk_working", "step_violated")
    world: ScriptedWorld

    def __init__(self, world: World, me: int, replica: Replica, disk: Disk, timer_stream: Any) -> None:
        self.clock = LocalClock()
        self.disk_working = True
        self.step_violated = False
        """Whether one of its steps violated a property. The harness skips that step's later effects; the simulator
        does not."""
        super().__init__(world, me, replica, disk, timer_stream)
        disk.sample = lambda: 0 if self.disk_working else NEVER_NS

    def new_context(self) -> SimulatorContext:
        context = _ScriptedContext(self, self.clock)
        context.large_state = bool(self.world.trace.large_state)
        return context

    def set_timer(self, name: Any, low_ns: int, high_ns: int, now: int) -> None:
        """Mark the timer as armed without scheduling it."""
        self.timers.setdefault(name, Timer()).armed_ns = now

    def fire(self, name: TimerName) -> None:
        self.timers[name].armed_ns = -1
        super().fire(name)

    def armed(self) -> set[TimerName]:
        """Return the names of the armed timers."""
        return {name for name, timer in self.timers.items() if timer.armed_ns >= 0}


class ScriptedVerifier(DurableVerifier):
    """Reports violations to the world instead of raising, so that handlers run to completion as in the harness."""

    __slots__ = ("_found",)

    def __init__(self, world: ScriptedWorld) -> None:
        super().__init__(world.cluster.size, world.protocol.checked_order(world.options), world.env, crashes=True)
        self._found = world.found

    def answered(self, replica: int, command: Command) -> None:
        try:
            super().answered(replica, command)
        except PropertyViolated as violated:
            self._found(violated.name, violated.explanation)

    def _check_deferred(self, replica: int, now: int | None) -> None:
        try:
            super()._check_deferred(replica, now)
        except PropertyViolated as violated:
            self.checking[replica] = False
            self._found(violated.name, violated.explanation)


class ScriptedWorld(World):
    """A simulation that advances only when ``take`` applies a step of the trace.

    ``cut_short`` lists the steps at which the harness found a violation. The simulator may find it later or never: it
    checks linearizability at the end, and durability not at all.
    """

    def __init__(self, trace: Trace, cut_short: Collection[int] = ()) -> None:
        self.trace = trace
        self._cut_short = cut_short
        self.sent: list[_Envelope] = []
        """All messages sent so far, in order. The trace numbers them from 1."""
        self.violation: Violation | None = None
        self._invoked: dict[tuple[int, int], int] = {}
        self._responses: dict[tuple[int, int], tuple[int | None, int]] = {}
        self._replies: list[tuple[int, Command, int | None]] = []  # the sender, command and result of each
        self._step = 0
        size = trace.replicas
        distances = trace.delay_ns or tuple((0,) * size for _ in range(size))
        replicas = tuple(range(size))
        super().__init__(
            Settings(
                protocol=trace.protocol,
                geography=Geography(tuple(f"replica {r}" for r in replicas), distances, replicas, (0,)),
                workload=Workload(clients=1),
                profile=msgspec.structs.replace(find_profile("zero"), fsync_ms=trace.cluster.write_ns / 1e6),
                seed=0,
                options=trace.options,
                first_leader=trace.first_leader,
                crashable=True,
            )
        )

    def _build(self) -> None:
        self.cluster = msgspec.structs.replace(self.cluster, clients=())
        self.verifier = ScriptedVerifier(self)
        if not self.trace.large_state:
            self.transfers.emptied.clear()
        super()._build()

    def _machine(self, me: int) -> Machine:
        return ScriptedMachine(self, me, self.new_replica(me), Disk(lambda: 0, True), plain_stream(0, "timers", me))

    def _connect(self) -> None:
        """Connect the machines with links that collect messages instead of delivering them."""
        clients = max([command.client for command in self.trace.commands], default=0) + 1
        for machine in self.machines:
            for to in range(len(self.machines)):
                machine.links.append(Link(self.env, constant_delay(0), self._collector(to)))
            machine.response_links += [Link(self.env, constant_delay(0), self._on_response)] * clients

    def _collector(self, to: int) -> Callable[[Any], None]:
        return lambda event: self.sent.append(_Envelope(to, event))

    def _on_response(self, event: Response) -> None:
        request = (event.command.client, event.command.sequence)
        if isinstance(event, Reply):
            self._replies.append((event.sender.me, event.command, event.result))
        elif event.command not in self.trace.commands:
            self.found(VALIDITY, f"a replica responds to {event.command}, which no client submitted")
        elif self.visible_stores is None or (*request, event.executed_ns) not in self.visible_stores.checker.served:
            self._responses.setdefault(request, (event.result, self._step))

    def oldest_in_flight(self, client: int) -> int:
        """Report every request as outstanding, so that replicas keep all results: a trace may retry any request."""
        return 0

    def found(self, name: str, detail: str) -> None:
        """Record a violation unless an earlier one is known."""
        if self.violation is None:
            self.violation = Violation(property=name, detail=detail)

    # --- steps --------------------------------------------------------------------------------------------------------

    def take(self, step: TraceStep) -> None:
        """Apply one step and collect the messages that it sends."""
        machine = self.machines[step.replica]
        assert isinstance(machine, ScriptedMachine)
        self._step = step.number
        machine.clock.offset_ns = step.clock_ns
        before = len(self.sent)
        known = self.violation
        machine.disk_working = machine.disk_working and step.durable  # a stalled disk never completes its next write
        try:
            self._dispatch(machine, step)
            self._drain()
            if machine.alive:
                machine.replica.check()
        except AssertionError as error:
            self.found(OWN_INVARIANTS, str(error))
        except PropertyViolated as violated:
            self.found(violated.name, violated.explanation)
        except ConfigError:
            raise
        except Exception as error:  # any exception in protocol code is a violation
            self.found(NO_EXCEPTION, f"{type(error).__name__}: {error}")
        step_violated = self.violation is not known or step.number in self._cut_short
        machine.step_violated |= step_violated
        self._compare(step, self.sent[before:], step_violated)
        del self.sent[before + len(step.sent) :]  # the trace has no numbers for messages that the harness skipped

    def _dispatch(self, machine: ScriptedMachine, step: TraceStep) -> None:
        given = step.given(self.protocol)
        if step.kind == "start":
            machine.start()
        elif step.kind == "crash":
            machine.crash()
            machine.disk_working = True
            for link in machine.links:
                link.reconnect()
        elif step.kind == "restart":
            machine.disk.stored = damaged(dict(machine.disk.contents()), given)
            if self.trace.large_state and given is LOST:
                self.transfers.emptied.add(machine.me)
            machine.restart(self.new_replica(machine.me))
        elif step.kind == "timer":
            if given not in machine.armed():
                raise ConfigError(f"step {step.number}: the timer {show(given)} of replica {machine.me} is not armed")
            machine.fire(given)
        elif step.kind == "order":
            self.send_admin_command(machine.me, given)
        elif step.kind == "response":
            if any((reply.source, reply.command, reply.result) not in self._replies for reply in step.received):
                raise ConfigError(f"step {step.number}: the simulator has not sent these replies")
            self._responses.setdefault((given.command.client, given.command.sequence), (given.result, step.number))
        elif step.kind == "request":
            is_new = self._invoked.setdefault((given.client, given.sequence), step.number) == step.number
            if self.trace.large_state and is_new and given.kind == "get":
                insort(self.transfers.reads[given.client], given.sequence)
            self.schedule(Delivery(machine.request_callback, Incarnation(-1), 0, 0, given), NORMAL, 0)
        else:
            self._deliver(machine, step.number, given)

    def _deliver(self, machine: ScriptedMachine, number: int, message: int) -> None:
        if message > len(self.sent):
            raise ConfigError(f"step {number}: message {message} was not sent")
        sent = self.sent[message - 1].event
        callback = machine.own_callback if sent.sender.me == machine.me else machine.deliver_callback
        self.schedule(Delivery(callback, sent.sender, sent.leave_ns, 0, sent.message), NORMAL, 0)

    def _drain(self) -> None:
        """Process all events that are due. Effects that wait for a stalled disk never become due."""
        while self.env.peek() <= self.env.now:
            self.env.step()

    def _compare(self, step: TraceStep, sent: list[_Envelope], step_violated: bool) -> None:
        expected = [self.trace.messages[number - 1] for number in step.sent]
        wanted = [(e.source, e.to, e.decode(self.protocol)) for e in expected]
        found = [(e.event.sender.me, e.to, e.event.message) for e in sent]
        if (found[: len(wanted)] if step_violated else found) != wanted:
            raise ConfigError(f"step {step.number} sends {show(found)} in the simulator, instead of {show(wanted)}")

    def verdict(self) -> Violation | None:
        """Return the first violation, after checking the client history."""
        if reason := linearizability_violation(self.trace.commands, self._invoked, self._responses):
            self.found(LINEARIZABILITY, reason)
        operations = list(attempted(self.trace.commands, self._invoked, self._responses))
        check = check_acknowledged(self.verifier.final_writes(), operations)
        if self.protocol.counts_replies and check.verdict == "violated":
            self.found(check.property, check.explanation)
        check = check_real_time(self.verifier.final_commands(), operations, self.options, self.verifier.writes_seen())
        if has_several_keys(self.trace.commands) and check.verdict == "violated":
            self.found(check.property, check.explanation)
        return self.violation


def _differences(execution: Execution, world: ScriptedWorld) -> list[str]:
    """List the differences in replica state, disks and timers."""
    found = []
    for me, (server, machine) in enumerate(zip(execution.servers, world.machines, strict=True)):
        assert isinstance(machine, ScriptedMachine)
        alive = machine.replica if machine.alive else None
        if (server.replica is None) != (alive is None):
            found.append(f"replica {me} is up in only one of the harness and the simulator")
            continue
        if server.replica is not None and alive is not None and server.replica.key() != alive.key():
            found.append(
                f"replica {me} is {show(freeze(server.replica))} in the harness, "
                f"but {show(freeze(alive))} in the simulator"
            )
        if machine.step_violated:
            continue
        if set(server.timers) != (machine.armed() if alive is not None else set()):
            found.append(f"replica {me}: the armed timers differ")
        machine.disk.apply_durable(world.env.now)
        if server.disk != machine.disk.contents():
            found.append(f"the disk of replica {me} holds {show(machine.disk.contents())}, not {show(server.disk)}")
    return found
