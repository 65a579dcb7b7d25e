"""Gives the steps of an EPaxos trace their reasons: conflicts, the choice of a path, and waits for dependencies."""

from collections.abc import Sequence
from typing import Any, Final

from consensus_bench.checking.harness.trace import Trace, TraceStep
from consensus_bench.checking.harness.trace_state import CommandValue, InstanceValue
from consensus_bench.checking.report.labels import command_label
from consensus_bench.contract import Entry
from consensus_bench.report.player.epaxos_messages import is_of_epaxos
from consensus_bench.report.player.epaxos_paths import Event, Log, Reason
from consensus_bench.report.player.epaxos_reasons import EPaxosReasons

_SNAPSHOTS: Final = ("Snapshot", "Install")


def epaxos_reasons(trace: Trace, messages: Sequence[Any]) -> dict[int, list[Reason]]:
    """Return the reasons by the number of the trace step. ``messages`` has the decoded envelopes."""
    if not any(is_of_epaxos(type(message)) for message in messages):
        return {}
    replicas = range(trace.replicas)
    reasons = EPaxosReasons([f"R{me}" for me in replicas], command_label, trace.options)
    logs: list[Log] = [{} for _ in replicas]
    compacted = [[-1] * trace.replicas for _ in replicas]
    has_gaps = False  # a snapshot or a disk repair covers instances that no log has shown

    found = {}
    for step in (step for step in trace.steps if step.kind != "response"):
        me = step.replica
        envelope = trace.messages[step.message - 1] if step.message else None
        has_gaps = has_gaps or step.damage is not None or (envelope is not None and envelope.kind in _SNAPSHOTS)

        before = logs[me]
        after = logs[me] = _log(step, trace.replicas)
        for row, number in before.keys() - after.keys():
            if step.kind != "crash":
                compacted[me][row] = max(compacted[me][row], number)

        event = Event(
            me,
            source=envelope.source if envelope else me,
            received=messages[step.message - 1] if step.message else None,
            sent=[messages[number - 1] for number in step.sent],
            notes=step.notes,
            executed=step.executed,
            before=before,
            after=after,
            known=None if has_gaps else compacted[me],
        )
        found[step.number] = reasons.explain(event)
    return found


def _log(step: TraceStep, replicas: int) -> Log:
    log = {}
    for each in step.state.log:
        if isinstance(each.position, InstanceValue) and each.position.row in range(replicas):
            command = each.command.command if isinstance(each.command, CommandValue) else None
            log[each.position.row, each.position.number] = Entry(each.status, command)
    return log
