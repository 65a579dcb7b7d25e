"""The events that make up an execution."""

from typing import Any, Final

import msgspec

from consensus_bench.checking.harness.trace import Damage, StepKind, Trace, TraceStep
from consensus_bench.contract import CORRUPT, LOST, Replica
from consensus_bench.contract.storage import Lost

OWN_INVARIANTS: Final = "own invariants"
"""The property that is violated when an assertion in the protocol's code fails."""
NO_EXCEPTION: Final = "no exception"
"""The property that is violated when the protocol's code raises any other exception."""


class Event(msgspec.Struct, frozen=True):
    """One scheduled step of a replica.

    ``argument`` depends on ``kind``: a command for "request", (source, message) for "deliver", a name for "timer", an
    admin command for "order", a ``Response`` for "response", and the disk damage for "crash". A crash event includes
    the restart. ``durable`` is false if the step's writes never reach the disk. ``clock_ns`` is the replica's local
    time.
    """

    kind: StepKind
    replica: int
    argument: Any = None
    durable: bool = True
    clock_ns: int = 0

    @property
    def is_own(self) -> bool:
        """Whether the event delivers a self-addressed message."""
        return self.kind == "deliver" and bool(self.argument[0] == self.replica)


def event_of(trace: Trace, step: TraceStep, protocol: type[Replica]) -> Event:
    """Convert a step of ``trace`` to an event, dropping its clock reading."""
    argument = step.given(protocol)
    if step.kind == "deliver":
        envelope = trace.messages[argument - 1]
        argument = (envelope.source, envelope.decode(protocol))
    elif step.kind == "crash":
        restarts = (s for s in trace.steps[step.number :] if s.kind == "restart" and s.replica == step.replica)
        argument = next((restart.given(protocol) for restart in restarts), None)
    return Event(step.kind, step.replica, argument, step.durable)


class NotEnabled(Exception):
    """The step is impossible in this state, for example because its message was never sent."""


def damaged(disk: dict[Any, Any], damage: Damage) -> dict[Any, Any]:
    """Return a copy of ``disk`` with ``damage`` applied. Raises ``NotEnabled`` if a named record does not exist."""
    if damage is None:
        return dict(disk)
    if isinstance(damage, Lost):
        return {LOST: True}
    missing = [key for key in damage if key not in disk]
    if missing:
        raise NotEnabled(f"no record of {missing[0]} is on the disk")
    return {**disk, **dict.fromkeys(damage, CORRUPT)}
