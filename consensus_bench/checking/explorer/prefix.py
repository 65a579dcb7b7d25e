"""Lets the model checker start after the first steps of a recorded trace, the *prefix*.

This reaches states that are too deep for a search from the initial state. The prefix does not count against the search
bounds, and its messages can still be delivered, except those that it drops.
"""

from pathlib import Path

import msgspec

from consensus_bench.checking.explorer.bounds import round_of
from consensus_bench.checking.harness.events import Event, event_of
from consensus_bench.checking.harness.replay import own_at_once
from consensus_bench.checking.harness.trace import Trace, read_trace
from consensus_bench.contract import Cluster, Command, ConfigError, Message, Replica


class Prefix(msgspec.Struct, frozen=True):
    """The ``events`` to replay before a search.

    ``commands`` lists everything that clients may submit, during or after the prefix. ``last_round`` is the highest
    ballot round or Raft term in the messages sent during the prefix. ``where`` names the prefix in error messages.
    ``gone`` holds the (source, receiver, message) that cannot be delivered afterwards, unless they are sent again.
    ``clocks_run`` tells whether the trace has clock readings, which the model checker ignores.
    """

    cluster: Cluster
    commands: tuple[Command, ...]
    events: tuple[Event, ...]
    last_round: int
    where: str = "the prefix"
    gone: frozenset[tuple[int, int, Message]] = frozenset()
    clocks_run: bool = False


def split_prefix(where: str) -> tuple[Path, int | None]:
    """Split ``FILE`` or ``FILE:N`` into the file and any number of steps."""
    file, colon, number = where.rpartition(":")
    return (Path(file), int(number)) if colon and number.isdecimal() else (Path(where), None)


def read_prefix(where: str) -> tuple[Trace, int]:
    """Parse ``FILE`` or ``FILE:N`` into a trace and a number of steps. Raises ``ConfigError`` for bad input."""
    path, steps = split_prefix(where)
    trace = read_trace(path)
    if steps is None:
        return trace, trace.length
    if not 1 <= steps <= trace.length:
        raise ConfigError(f"--after {where}: choose 1 to {trace.length}, the number of steps in {path}")
    return trace, steps


def prefix_of(
    trace: Trace,
    protocol: type[Replica],
    steps: int | None = None,
    where: str = "the prefix",
    own_messages: bool = False,
) -> Prefix:
    """Return the first ``steps`` steps of ``trace`` (default: all).

    With ``own_messages``, self-addressed messages become separate events, which do not count towards ``steps``.
    Otherwise they are delivered immediately, and a trace that delays them raises ``ConfigError``.
    """
    if not own_messages and not own_at_once(trace):
        raise ConfigError(f"{where}: the trace delays a self-addressed message: add --own-messages network")
    events = []
    last = 0
    left = trace.length if steps is None else steps
    for step in trace.steps:
        counts = step.kind not in ("start", "restart") and not step.own
        if counts and not left:
            break
        left -= counts
        last = step.number
        if counts or (step.own and own_messages):
            events.append(event_of(trace, step, protocol))
    sent = {e.number: (e.source, e.to, e.decode(protocol)) for e in trace.messages if e.step <= last}
    last_round = max((round_of(message) for _, _, message in sent.values()), default=0)
    dropped = {each.message for each in trace.dropped or () if each.after <= last}
    gone = set(sent.values()) - {content for number, content in sent.items() if number not in dropped}
    clocks_run = any(step.clock_ns for step in trace.steps[:last])
    return Prefix(trace.cluster, trace.commands, tuple(events), last_round, where, frozenset(gone), clocks_run)
