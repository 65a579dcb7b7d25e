"""Formats protocol values for traces. The output is compact and independent of ``PYTHONHASHSEED``."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec

from consensus_bench.checking.harness.trace import Envelope, TraceStep
from consensus_bench.contract import CORRUPT, LOST, Command, View
from consensus_bench.contract.state import freeze

INFINITY: Final = 1 << 62
"""Protocols use this as the ballot round of a chosen value, and as an index that is never reached."""
FENCE: Final = 1 << 32
"""After a disk repair, EPaxos continues with ballot rounds that start at a multiple of this."""

_COMMAND: Final = re.compile(
    r"Command\(client=(-?\d+), sequence=(\d+), kind='(\w+)', key='?(\w*)'?, value=(-?\d+), size=\d+\)"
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
    """Format a command as ``swap x=1``, ``get x`` or ``noop``, followed by a no-op's payload if it has one."""
    if command.kind == "noop":
        return f"noop: {command.key}" if command.key else "noop"
    if command.kind == "get":
        return f"get {command.key}"
    return f"{command.kind} {command.key}={command.value}"


def show_detail(detail: str) -> str:
    """Shorten the ``Command(...)`` reprs in a violation message.

    If two different commands have the same short form, their client and request numbers are added.
    """

    def short(found: re.Match[str]) -> str:
        kind, key, value = found.groups()[2:]
        return {"noop": kind, "get": f"get {key}"}.get(kind, f"{kind} {key}={value}")

    def distinct(found: re.Match[str]) -> str:
        alike = {other[0] for other in _COMMAND.finditer(detail) if short(other) == short(found)}
        return short(found) + (f" (client {found[1]}, request {found[2]})" if len(alike) > 1 else "")

    return _COMMAND.sub(distinct, detail)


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
