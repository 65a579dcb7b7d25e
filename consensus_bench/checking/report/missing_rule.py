"""Finds the step at which a broken variant first departs from the intact protocol under the same schedule."""

from __future__ import annotations

import msgspec

from consensus_bench.checking.harness.execution import length_of
from consensus_bench.checking.harness.older_traces import upgraded
from consensus_bench.checking.harness.trace import Trace
from consensus_bench.checking.report.labels import command_label, label_of
from consensus_bench.report.common.formatting import joined


class _Departure(msgspec.Struct, frozen=True):
    """What the replica does in ``step`` without the rule and with it, each as a sentence."""

    step: int
    broken: str
    intact: str


class _Effects(msgspec.Struct):
    """What a step makes visible outside its replica. ``cause`` identifies the step's input."""

    replica: int
    cause: tuple[object, ...]
    committed: list[str] = []
    sent: list[str] = []
    responds: bool = False

    def phrases(self) -> list[str]:
        commits = f"commits {joined(self.committed or ['nothing'])}"
        sends = [f"sends {label}" for label in dict.fromkeys(self.sent)]
        return [commits, *sends, *(["responds to the client"] if self.responds else [])]


def first_departure(broken: Trace, intact: Trace) -> _Departure | None:
    """Compare two traces step by step. ``intact`` may lack steps that are impossible for its protocol."""
    others = iter(_effects(intact))
    for step, mine in enumerate(_effects(broken), 1):
        other = next(others, None)
        if other is None or (other.replica, other.cause) != (mine.replica, mine.cause):
            return _Departure(step, f"R{mine.replica} takes this step.", f"R{mine.replica} cannot take it.")
        if set(mine.phrases()) != set(other.phrases()):
            return _Departure(step, _difference(mine, other), _difference(other, mine))
    return None


def _difference(mine: _Effects, other: _Effects) -> str:
    phrases = [phrase for phrase in mine.phrases() if phrase not in other.phrases()]
    return f"R{mine.replica} {joined(phrases or ['does not'])}."


def _effects(trace: Trace) -> list[_Effects]:
    """Return an entry per numbered step, which includes the self-addressed messages that follow it."""
    trace = upgraded(trace)
    found: list[_Effects] = []
    for step in trace.steps:
        if length_of([step]):
            received = trace.messages[step.message - 1].kind if step.message else ""
            found.append(_Effects(step.replica, (step.kind, step.timer, received)))
        if found:
            sent = (trace.messages[number - 1] for number in step.sent)
            found[-1].sent += [label_of(envelope) for envelope in sent if envelope.to != envelope.source]
            found[-1].committed += [command_label(commit.command) for commit in step.committed]
            found[-1].responds |= bool(step.answered)
    return found
