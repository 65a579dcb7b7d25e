"""Reruns a simulation and records each handler call with its cause.

The recorder wraps the replicas, the links and the event queue of its own world, so ordinary runs pay nothing for it.
Compiled classes cannot be wrapped: it needs the SimPy engine, which gives the same results.
"""

from collections.abc import Callable, Collection, Iterator
from functools import partial
from typing import Any, Final

import msgspec

from consensus_bench.contract import Command, Replica
from consensus_bench.simulation.events import Arrival, Incarnation, Reply, Response
from consensus_bench.simulation.network import Link
from consensus_bench.simulation.routes import Relayed
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings

CLIENT: Final = -1
_HANDLERS: Final = {"on_start": "start", "recover": "restart", "on_request": "request", "on_timer": "timer"}


class Sent(msgspec.Struct, eq=False):
    """A message, request or response, sent ``by`` a call unless it comes from a client or a snapshot transfer.

    If it is lost, ``arrive_ns`` is when it was due.
    """

    by: Call | None
    sender: Incarnation
    to: int
    message: Any
    leave_ns: int
    arrive_ns: int
    kind: str
    """The type of the message, "request", "response", or "refusal" for a connection that a host closes."""
    handled: Call | None = None
    is_reply: bool = False
    """Whether it is a ``ctx.reply``. Its ``message`` is then the command, as for a response."""
    completes: bool = False
    """Whether it is the reply with which its client has enough."""

    @property
    def is_response(self) -> bool:
        """Whether this is a response that reaches its client, unless the network loses it."""
        return self.completes or (self.kind == "response" and self.has_left)

    @property
    def source(self) -> int:
        """The sending replica, or ``CLIENT``."""
        return self.sender.me

    @property
    def has_left(self) -> bool:
        """Whether the sender lived until the departure."""
        return self.leave_ns <= self.sender.died_ns


class Call(msgspec.Struct, eq=False):
    """A "start", "restart", "request", "timer" or "deliver" handler call, or a "crash".

    ``given`` is the input. ``cause`` is the message, or the call that last set the timer. ``done_ns`` is when the CPU
    has finished the work.
    """

    number: int
    at_ns: int
    replica: int
    kind: str
    given: Any
    cause: Sent | Call | None
    done_ns: int
    sent: list[Sent] = []
    committed: list[Command] = []
    executed: list[Command] = []
    notes: list[str] = []

    @property
    def parent(self) -> Call | None:
        """The call that sent the message or set the timer."""
        return self.cause.by if isinstance(self.cause, Sent) else self.cause


class _NotingContext:
    """Passes a handler's effects on to the real context, and notes some of them."""

    def __init__(self, context: Any, call: Call, armed: dict[tuple[int, Any], Call]) -> None:
        self._context = context
        self._call = call
        self._armed = armed

    def __getattr__(self, name: str) -> Any:
        return getattr(self._context, name)

    def commit(self, position: Any, command: Command, decision: Any = None) -> None:
        self._call.committed.append(command)
        self._context.commit(position, command, decision)

    def execute(self, command: Command) -> None:
        self._call.executed.append(command)
        self._context.execute(command)

    def note(self, fact: str, about: Any = None) -> None:
        self._call.notes.append(fact)
        self._context.note(fact, about)

    def set_timer(self, name: Any, low_ns: int, high_ns: int | None = None) -> None:
        self._armed[self._call.replica, name] = self._call
        self._context.set_timer(name, low_ns, high_ns)


class _Tap:
    """Stands in for a replica, and routes the calls of its handlers through ``handle``."""

    def __init__(self, replica: Replica, handle: Callable[..., None]) -> None:
        self._replica = replica
        names = [*replica.handlers.values(), *replica.direct_handlers.values()]
        for name, kind in (dict.fromkeys(names, "deliver") | _HANDLERS).items():
            setattr(self, name, partial(handle, replica.me, kind, getattr(replica, name)))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._replica, name)


class RecordedWorld(World):
    """A world that records its ``calls`` and ``messages`` from ``since_ns`` on.

    Calls are numbered from the start of the run. ``watch`` is called before and after each of the ``watched`` calls,
    with the world and the call's number.
    """

    def __init__(
        self,
        settings: Settings,
        since_ns: int,
        watched: Collection[int] = (),
        watch: Callable[[RecordedWorld, int], None] = lambda _world, _number: None,
    ) -> None:
        self.calls: list[Call] = []
        self.messages: list[Sent] = []
        self._since_ns = since_ns
        self._watched = watched
        self._watch = watch
        self._call_count = 0

        self._on_link: dict[tuple[int, ...], Sent] = {}  # by sender, receiver, id of the message and departure time
        self._arrived: dict[tuple[int, int], Sent] = {}  # by receiver and id of the message
        self._armed: dict[tuple[int, Any], Call] = {}  # by replica and timer name, the call that set the timer

        super().__init__(settings)
        self._receivers = {link.callback: to for to, link in self._links()}  # faults have wrapped the callbacks by now
        vars(self.env)["push"] = partial(self._push, self.env.push)
        for machine in self.machines:
            self._tap_driver(machine.me)

    def run_until(self, at_ns: int) -> None:
        """Stop early. A shorter ``duration_s`` would change the run, because clients stop at that time."""
        self.start_processes()
        self.env.run(until=self.env.before(at_ns))

    def close(self) -> None:
        """Also discard the links' delays, which take most of the memory of a large cluster. The records stay."""
        super().close()
        for _, link in self._links():
            link.delays = []

    def site_of(self, command: Command) -> int:
        """Return the client site that issued ``command``."""
        return self.population.clients[command.client].site.index

    def crash(self, replica: int) -> None:
        self._handle(replica, "crash", lambda _: World.crash(self, replica), self.machines[replica].context)

    def restart(self, replica: int) -> None:
        super().restart(replica)
        self._tap_driver(replica)

    def _tap_driver(self, me: int) -> None:
        """Also record the messages that the driver handles for a replica."""
        handlers = self.machines[me].handlers
        for kind in handlers.keys() - self.protocol.handlers.keys():
            handlers[kind] = partial(self._handle, me, "deliver", handlers[kind])

    def new_replica(self, me: int) -> Any:
        return _Tap(super().new_replica(me), self._handle)

    def _links(self) -> Iterator[tuple[int, Link]]:
        """Yield each link once, with its receiver."""
        for site in self.sites:
            yield from enumerate(site.links)
        for machine in self.machines:
            yield from enumerate(machine.links)
            yield from ((CLIENT, link) for link in dict.fromkeys(machine.response_links))

    def _connect(self) -> None:
        super()._connect()
        for to, link in self._links():
            link.callback = partial(self._arrive, to, link.callback)

    def _push(self, push: Callable[[int, Any], None], at_ns: int, event: Any) -> None:
        is_recorded = self.env.now >= self._since_ns and isinstance(event, Arrival)
        if is_recorded and (to := self._receivers.get(event.callback)) is not None:  # else a fault is delaying it
            # The driver may send on a handler's behalf just after it has returned.
            message = _payload(event)
            last = self.calls[-1] if self.calls else None
            by = last if last and (last.replica, last.at_ns) == (event.sender.me, self.env.now) else None
            sent = Sent(by, event.sender, to, message, event.leave_ns, at_ns, _kind(event))
            sent.is_reply = isinstance(event, Reply)
            self._on_link[event.sender.me, to, id(message), event.leave_ns] = sent
            self.messages.append(sent)
            if by is not None:
                by.sent.append(sent)
        push(at_ns, event)

    def _arrive(self, to: int, deliver: Callable[[Any], None], event: Any) -> None:
        sent = self._on_link.get((event.sender.me, to, id(_payload(event)), event.leave_ns)) if self._on_link else None
        if sent is not None:
            if self._arrived.get((to, id(sent.message))) is not sent:  # else it is a duplicate
                sent.arrive_ns = self.env.now
            self._arrived[to, id(sent.message)] = sent
        completed = len(self.operations) if sent is not None and sent.is_reply else None
        deliver(event)
        if sent is not None and completed is not None and len(self.operations) > completed:
            sent.completes = True

    def _handle(self, me: int, kind: str, handler: Callable[..., None], context: Any, *arguments: Any) -> None:
        self._call_count += 1
        number = self._call_count
        if number in self._watched:
            self._watch(self, number)
        try:
            if self.env.now < self._since_ns:
                handler(context, *arguments)
            else:
                call = self._new_call(number, me, kind, arguments)
                handler(_NotingContext(context, call, self._armed), *arguments)
                call.done_ns = max(call.at_ns, context.cpu_free)
        finally:  # a violation ends the run in the middle of a handler
            if number in self._watched:
                self._watch(self, number)

    def _new_call(self, number: int, me: int, kind: str, arguments: tuple[Any, ...]) -> Call:
        given = arguments[-1] if arguments and kind != "restart" else None
        cause = self._armed.get((me, given)) if kind == "timer" else self._arrived.get((me, id(given)))
        call = Call(number, self.env.now, me, kind, given, cause, self.env.now)
        if isinstance(cause, Sent) and cause.handled is None:
            cause.handled = call
        self.calls.append(call)
        return call


def _kind(event: Any) -> str:
    if isinstance(event, Reply):
        return type(event.message).__name__
    if isinstance(event, Response):
        return "refusal" if event.refused else "response"
    if isinstance(event.message, Relayed):
        return "result"
    return "request" if isinstance(event.message, Command) else type(event.message).__name__


def _payload(event: Any) -> Any:
    return event.command if isinstance(event, Response) else event.message
