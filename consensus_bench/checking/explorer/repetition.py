"""Confirms a livelock that the liveness checker found, and records it as a trace.

The livelock is a *lasso*: a finite path (the stem) followed by a cycle, which is run twice here. The search treats
states as equal if their ballot rounds differ only by a constant shift. This run uses the real round numbers, so it also
tests that simplification.
"""

from collections import defaultdict
from typing import Any

import msgspec

from consensus_bench.checking.explorer.fairness import Lasso
from consensus_bench.checking.explorer.liveness import Edge, LivenessSearch
from consensus_bench.checking.explorer.subjects import shift_rounds
from consensus_bench.checking.harness.events import Event
from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.harness.trace import Trace
from consensus_bench.contract import Cluster, Message, Options, Replica

TURNS = 2


class Repetition(msgspec.Struct, frozen=True):
    """A ``trace`` of a stem and two iterations of a cycle.

    Steps ``begins`` to ``ends`` are the first iteration. ``changed`` says by how much an iteration increases the
    rounds; the state is otherwise the same before and after it.
    """

    trace: Trace
    begins: int
    ends: int
    changed: str
    shown: int = 1
    """The first step to show in a diagram."""


class InvalidLasso(AssertionError):
    """The supposed livelock makes progress or is impossible, which indicates a bug in the search."""


def repeat(
    search: LivenessSearch, lasso: Lasso, protocol: type[Replica], options: Options, spec: str, settings: dict[str, Any]
) -> Repetition:
    """Run ``lasso``. ``spec`` and ``settings`` are the protocol and options as the user gave them."""
    execution = Execution(protocol, options, Cluster(search.replicas), search.commands)
    execution.start()
    for proposer, command in enumerate(search.commands):
        execution.take(Event("request", proposer, command))
    offset = _follow(search, execution, lasso.stem, 0)
    begins = len(execution.steps) + 1
    ends = []
    for _ in range(TURNS):
        offset = _follow(search, execution, lasso.cycle, offset)
        ends.append(len(execution.steps))
    _check_goal_not_reached(search, execution)
    higher = sum(edge.lowered for edge in lasso.cycle)
    return Repetition(execution.trace(spec, settings, None), begins, ends[0], f"rounds increased by {higher}")


def _follow(search: LivenessSearch, execution: Execution, edges: tuple[Edge, ...], offset: int) -> int:
    """Apply graph edges to an execution. ``offset`` converts shifted rounds to real ones; return its new value."""
    for edge in edges:
        kind, source, to, name = edge.action
        if kind == "time-out":
            execution.take(Event("timer", to, name))
        else:
            message: Message = shift_rounds(search.subject, edge.message, offset)
            execution.take(Event("deliver", to, (source, message)))
        offset += edge.lowered
    return offset


def _check_goal_not_reached(search: LivenessSearch, execution: Execution) -> None:
    """Check that no leader was elected, no value was chosen and no message was duplicated."""
    voters: dict[Any, set[int]] = defaultdict(set)
    for step in execution.steps:
        if step.committed or "elected" in step.notes:
            raise InvalidLasso(f"step {step.number} reaches the goal: {step.text}")
        for number in step.sent:
            envelope = execution.envelopes[number - 1]
            if search.subject.goal == "chosen" and envelope.kind == "Accepted":
                voters[tuple(envelope.fields["ballot"])].add(envelope.source)
    if any(len(replicas) > search.replicas // 2 for replicas in voters.values()):
        raise InvalidLasso("a majority accepts one ballot")
    delivered = [step.message for step in execution.steps if step.message is not None]
    if len(delivered) != len(set(delivered)):
        raise InvalidLasso("a message is delivered twice")
