"""Follows causes back from a response. The resulting parts cover the operation's latency without gaps or overlaps."""

from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final, NamedTuple

from consensus_bench.contract import Command
from consensus_bench.simulation.calls import CLIENT, Call, Sent
from consensus_bench.simulation.contents import commands_in

_PROCESSING: Final = "disk and CPU"


class Part(NamedTuple):
    """A part that ends at ``end_ns``: the flight of ``message``, or else a wait at ``replica`` or the ``CLIENT``.

    ``is_delay`` marks a wait that is more than ordinary processing. ``name`` is short for a long ``text``.
    """

    end_ns: int
    text: str
    replica: int = CLIENT
    message: Sent | None = None
    is_delay: bool = False
    name: str = ""


class Path(NamedTuple):
    """The calls and parts of a path from ``start_ns``, in order. ``waits`` names what else it waited for."""

    start_ns: int
    calls: list[Call]
    parts: list[Part]
    waits: Sequence[str] = ()


def name_of(command: Command) -> str:
    """Name a command by its client and sequence number, as ``view --operation`` does."""
    return "no-op" if command.kind == "noop" else f"{command.client}:{command.sequence}"


def timer_name(name: Any) -> str:
    """Name a timer, without the arguments that a tuple may add."""
    return str(name[0] if isinstance(name, tuple) and name else name)


def ancestors(call: Call, since_ns: int) -> list[Call]:
    """Return the chain of causes that ends in ``call``, back to its first call before ``since_ns``."""
    chain = [call]
    while chain[-1].at_ns >= since_ns and (parent := chain[-1].parent) is not None:
        chain.append(parent)
    return chain[::-1]


def descendants(calls: Iterable[Call], roots: Iterable[Call], ends: Collection[Call]) -> set[Call]:
    """Return ``roots`` and the ``calls`` that they cause through messages, except by way of the calls in ``ends``."""
    found = set(roots)
    for call in calls:
        if isinstance(call.cause, Sent) and call.parent in found and call.parent not in ends:
            found.add(call)
    return found


def flight(sent: Sent) -> list[Part]:
    """Return the parts from the call that sends a message to its arrival."""
    if sent.source == sent.to:
        return [Part(sent.arrive_ns, _PROCESSING, sent.source)]
    is_retry = sent.source == CLIENT
    before = Part(sent.leave_ns, "client retry" if is_retry else _PROCESSING, sent.source, is_delay=is_retry)
    return [before, Part(sent.arrive_ns, sent.kind, message=sent)]


def parts_to(call: Call) -> list[Part]:
    """Return the parts from the parent of ``call`` to ``call``."""
    if isinstance(call.cause, Sent):
        return [*flight(call.cause), Part(call.at_ns, "backpressure", call.replica, is_delay=True)]
    text = f"{timer_name(call.given)} timer" if call.kind == "timer" else "earlier events"
    return [Part(call.at_ns, text, call.replica, is_delay=call.kind == "timer")]


def path_of(start_ns: int, calls: list[Call], parts: Iterable[Part], waits: Sequence[str] = ()) -> Path:
    """Drop the parts that take no time after ``start_ns``, and merge adjacent waits of the same kind."""
    kept: list[Part] = []
    for part in parts:
        if part.end_ns > (kept[-1].end_ns if kept else start_ns):
            if kept and part.message is None and kept[-1][1:] == part[1:]:
                kept.pop()
            kept.append(part)
    return Path(start_ns, calls, kept, waits)


def carries(message: Any, command: Command) -> bool:
    """Whether ``command`` is part of ``message``."""
    return command in commands_in(message)


def handlers_of(command: Command, calls: Iterable[Call]) -> list[Call]:
    """Return the calls that receive, send, commit or execute ``command``."""
    return [
        call
        for call in calls
        if command in call.committed
        or command in call.executed
        or carries(call.given, command)
        or any(carries(sent.message, command) for sent in call.sent)
    ]


def operation_path(response: Sent, due_ns: int, handlers: Sequence[Call], sites: Sequence[str]) -> Path:
    """Return the path of the operation that ``response`` completes. ``handlers`` is the result of ``handlers_of``.

    A call's cause is followed if it goes back to a call that handled the operation. Otherwise something else set the
    operation going again, such as the timer of a batch or the commit of a dependency. The path then names that event,
    and continues from the previous call that handled the operation at the same replica. If a shared timer commits the
    operation, the path continues from the last vote, which need not carry the command.
    """
    involved = set(handlers)
    call = response.by
    calls: list[Call] = []
    parts = flight(response)
    waits = []

    # Walk backwards in time, from the response to the request.
    while call is not None and call.at_ns >= due_ns:
        calls.append(call)
        earlier = [each for each in handlers if each.replica == call.replica and each.number < call.number]
        previous = earlier[-1] if earlier else None
        if previous is None or _is_own_cause(call, previous, response.message, due_ns, involved):
            parts = [*parts_to(call), *parts]
            call = call.parent
        else:
            name, reason = _wait(call, response.message, sites)
            text = f"{name}: {reason}" if reason else name
            short_name = name if reason else ""
            waits.append(text)
            is_vote_timer = call.kind == "timer" and response.message in call.committed
            parts.insert(0, Part(call.at_ns, text, call.replica, is_delay=True, name=short_name))
            call = _last_reply(previous, call) if is_vote_timer else previous

    path = path_of(due_ns, calls[::-1], parts, waits[::-1])
    return path._replace(parts=path.parts or [Part(due_ns, "no wait")])  # a local read can take no time


def _last_reply(start: Call, end: Call) -> Call:
    """Return the last call at the replica of ``start`` that its messages cause before ``end``, or else ``start``."""
    reached = [start]
    for call in reached:
        reached += (sent.handled for sent in call.sent if sent.handled and sent.handled.number < end.number)
    return max((call for call in reached if call.replica == start.replica), key=lambda call: call.number)


def _is_own_cause(call: Call, previous: Call, command: Command, due_ns: int, involved: set[Call]) -> bool:
    """Whether the operation itself caused ``call``. ``previous`` last handled it at the same replica."""
    if carries(call.given, command):
        return True
    if command in previous.committed and command in call.executed:  # its execution was blocked
        return False
    if command in call.committed and (sender := call.parent) and sender.replica != call.replica:
        sender_calls = (each for each in involved if each.replica == sender.replica and each.number <= sender.number)
        if any(command in each.committed for each in sender_calls):  # the message brings the news of its commit
            return True
    chain = ancestors(call, due_ns)[:-1]  # without the call itself
    if call.kind == "timer":
        chain = [each for each in chain if each.number >= previous.number]
    return not involved.isdisjoint(chain)


def _wait(call: Call, command: Command, sites: Sequence[str]) -> tuple[str, str]:
    """Return a short name for what ``command`` waited for until ``call``, and any details."""
    if call.kind == "timer":
        event = f"{timer_name(call.given)} timer"
    elif isinstance(call.cause, Sent) and call.cause.source == call.replica:
        event = "a disk write"
    elif isinstance(call.cause, Sent) and call.cause.source != CLIENT:
        event = f"{call.cause.kind} from {sites[call.cause.source]}"
    else:
        event = "another request" if call.kind == "request" else f"a {call.kind}"
    if command in call.executed and command not in call.committed:
        return "dependency", f"{name_of(call.committed[0])}, committed by {event}" if call.committed else event
    batches = [commands_in(sent.message) for sent in call.sent if sent.to != CLIENT]
    size = max((len(set(batch)) for batch in batches if command in batch), default=0)
    if call.kind == "timer":
        return event, f"fills a batch of {size}" if size > 1 else ""
    return "waiting", f"{event}, then a batch of {size}" if size > 1 else event
