"""Formats protocol values for traces. The output is compact and independent of ``PYTHONHASHSEED``."""

import re
from ast import literal_eval
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec

from consensus_bench.checking.harness.trace import Envelope, TraceStep
from consensus_bench.contract import CORRUPT, LOST, Command, Key, View
from consensus_bench.contract.state import freeze
from consensus_bench.contract.text import CommandPart, Part, ReplicaPart, parts_of

INFINITY: Final = 1 << 62
"""Protocols use this as the ballot round of a chosen value, and as an index that is never reached."""
FENCE: Final = 1 << 32
"""After a disk repair, EPaxos continues with ballot rounds that start at a multiple of this."""

_COMMAND: Final = re.compile(
    r"Command\(client=(-?\d{1,30}), sequence=(\d{1,30}), kind='(\w+)', "
    r"""key=(-?\d{1,30}|'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"), value=(-?\d{1,30}), size=(\d{1,30})"""
    r"(?:, more_keys=(\([^()]{1,1000}\)))?(?:, only_read=(\d{1,30}))?\)"
)


def show(value: Any) -> str:
    """Format a value: a command as ``swap x=1``, a struct as ``Type(field=value)``, None as ``none``."""
    if isinstance(value, Command):
        return show_command(value)
    if value == LOST or value is CORRUPT:
        return "lost" if value == LOST else "unreadable"
    if isinstance(value, msgspec.Struct):
        fields = ", ".join(f"{name}={show(getattr(value, name))}" for name in value.__struct_fields__)
        return f"{type(value).__name__}({fields})"
    if isinstance(value, tuple | list):
        return f"({', '.join(map(show, value))})"
    if isinstance(value, set | frozenset):
        return f"{{{', '.join(sorted(map(show, value)))}}}"
    if isinstance(value, Mapping):
        return f"{{{', '.join(f'{show(k)}: {show(v)}' for k, v in value.items())}}}"
    if hasattr(value, "key") and callable(value.key):
        return repr(freeze(value))
    return "none" if value is None else str(value)


def show_command(command: Command) -> str:
    """Format a command as ``swap x=1``, ``get x`` or ``noop``, followed by a no-op's payload if it has one.

    Several keys are separated by commas, and those that a write only reads come last: ``swap x,y=1 (reads z)``.
    """
    if command.kind == "noop":
        return f"noop: {command.key}" if command.key else "noop"
    if command.kind == "get":
        return f"get {show_keys(command.keys)}"
    return f"{command.kind} {show_write(command)}"


def show_write(command: Command) -> str:
    """Format what a put or swap does, as ``x=1`` or ``x,y=1 (reads z)``."""
    reads = f" (reads {show_keys(command.read_keys)})" if command.only_read else ""
    return f"{show_keys(command.written_keys)}={command.value}{reads}"


def show_keys(keys: Iterable[Key]) -> str:
    """Format keys as ``x`` or ``x,y``."""
    return ",".join(map(str, keys))


def show_detail(
    detail: str, command_name: Callable[[Command], str] = show_command, replicas: Sequence[str] = ()
) -> str:
    """Format the explanation of a violation with short names for its commands, and the names ``replicas`` if given.

    If two different commands have the same name, their client and request numbers are added.
    """
    parts = parts_of(detail) or _find_commands(detail)
    names = {part: command_name(part.command) for part in parts if isinstance(part, CommandPart)}
    uses = Counter(names.values())

    def shown(part: Part) -> str:
        if isinstance(part, ReplicaPart) and part.number in range(len(replicas)):
            return replicas[part.number]
        if not isinstance(part, CommandPart):
            return str(part)
        name = names[part]
        return f"{name} (client {part.client}, request {part.sequence})" if uses[name] > 1 else name

    return "".join(map(shown, parts))


def _find_commands(text: str) -> list[Part]:
    """Find each ``Command(...)`` in a text without parts, such as a protocol's own message."""
    parts: list[Part] = []
    end = 0
    for found in _COMMAND.finditer(text):
        client, sequence, kind, key, value, size, more, only_read = found.groups()
        with suppress(SyntaxError, TypeError, ValueError):  # a key is no literal
            first, others = literal_eval(key), tuple(literal_eval(more or "()"))
            command = CommandPart(
                int(client), int(sequence), kind, first, int(value), int(size), others, int(only_read or 0)
            )
            parts += [text[end : found.start()], command]
            end = found.end()
    return [*parts, text[end:]]


def show_round(fence: int, number: int) -> str:
    """Format the round of a ballot, which counts from ``fence``."""
    return f"fence{fence}+{number}" if fence else str(number)


def show_instances(last: Iterable[int]) -> str:
    """List the instances in an EPaxos vector, which holds the last instance number of each replica or -1."""
    return ", ".join(f"{row}.{number}" for row, number in enumerate(last) if number >= 0)


def show_view(view: View) -> str:
    """Format a replica's observable state (ballot, leader and log entries) on one line."""
    parts = [f"ballot {show(view.ballot)}"]
    if view.leader is not None:
        parts.append(f"follows {view.leader}")
    for position, entry in view.entries.items():
        at = "" if entry.ballot is None else f" at {show(entry.ballot)}"
        parts.append(f"{show(position)}: {entry.status} {show(entry.command)}{at}")
    return "; ".join(parts)


def describe_step(step: TraceStep, envelopes: Sequence[Envelope], duplicate: bool, message: str = "") -> str:
    """Describe a step's input in one sentence.

    ``duplicate`` marks a message that has been delivered before, and ``message`` replaces its recorded text.
    """
    replica = f"replica {step.replica}"
    if step.kind == "request" and step.command is not None:
        return f"{replica} receives request {show_command(step.command)} from client {step.command.client}"
    if step.kind == "response":
        command = step.answered[0].command
        senders = ", ".join(str(reply.source) for reply in step.received)
        accepts = f"client {command.client} accepts the result of {replica} for {show_command(command)}"
        return f"{accepts}, with the replies of {senders}"
    if step.kind == "timer":
        return f"the {show(step.timer)} timer of {replica} fires"
    if step.kind == "order" and step.order is not None:
        fields = ", ".join(f"{name}={show(value)}" for name, value in step.order.fields.items())
        return f"{replica} receives admin command {step.order.kind}({fields})"
    if step.message is not None:
        envelope = envelopes[step.message - 1]
        sender = "itself" if envelope.source == step.replica else f"replica {envelope.source}"
        return f"{replica} receives {'a duplicate of ' if duplicate else ''}{message or envelope.text} from {sender}"
    if step.kind != "restart":
        return f"{replica} {'starts' if step.kind == 'start' else 'crashes'}"
    if step.damage == "lost":
        return f"{replica} restarts after losing its disk"
    if step.damage:
        return f"{replica} restarts with corrupt disk records: {', '.join(map(show, step.damage))}"
    return f"{replica} restarts"
