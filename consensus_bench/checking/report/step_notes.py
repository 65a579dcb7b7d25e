"""The annotations of a step in a space-time diagram: its event, and its effect on the replica's state."""

from collections.abc import Iterable
from typing import Final

from consensus_bench.checking.harness.trace import Committed, Trace, TraceStep
from consensus_bench.checking.harness.trace_state import DiskRecord, ReplicaState
from consensus_bench.checking.report.labels import (
    admin_command_label,
    command_label,
    full_text,
    gained,
    has_terms,
    record_label,
    timer_label,
    unreadable,
    wrapped,
)
from consensus_bench.checking.report.text_layout import Line

INK = "#222222"
"""The color of normal text."""
FAINT = "#777777"
"""The color of secondary text."""
DISK = "#6b5b00"
"""The color of durable state."""
LOST = "#c0392b"
"""The color of lost state and of violations."""
CHOSEN = "#1e8449"
"""The color of commits."""
MAX_RECORDS: Final = 4
"""The number of disk records listed per step. The rest appear as "and N more"."""


def lines_of(texts: Iterable[str], color: str) -> list[Line]:
    """Wrap ``texts`` into lines. Lines in the ``LOST`` or ``CHOSEN`` color are bold."""
    return [Line(line, color, color in (LOST, CHOSEN)) for text in texts for line in wrapped(text)]


def event_notes(trace: Trace, step: TraceStep) -> list[Line]:
    """Describe a crash, restart, timeout or admin command, and any commits."""
    lines = []
    if step.kind == "crash":
        lines = lines_of(["crash"], LOST)
    elif step.kind == "restart":
        lines = lines_of(["restart"], INK) + lines_of(unreadable(step.damage, trace.decides == "graph"), LOST)
    elif step.kind == "timer":
        lines = lines_of([f"{timer_label(step.timer)} timeout"], INK)
    elif step.order is not None:
        lines = lines_of(["admin:", *admin_command_label(step.order)], INK)
    for commit in step.committed:
        value = command_label(commit.command)
        if conflicts(trace, step, commit):
            lines += lines_of([f"{value} also committed"], LOST)
        else:
            lines += lines_of([f"{value} committed"], CHOSEN)
    return lines


def conflicts(trace: Trace, step: TraceStep, commit: Committed) -> bool:
    """Whether a different command has already been committed at the position of ``commit``."""
    earlier = (other for each in trace.steps[: step.number] for other in each.committed)
    return any(other.position == commit.position and other.command != commit.command for other in earlier)


def state_notes(trace: Trace, step: TraceStep) -> list[Line]:
    """Describe the state that a step writes to disk, keeps only in memory, loses or recovers."""
    history = [other for other in trace.steps[: step.number - 1] if other.replica == step.replica]
    before = next((other.state for other in reversed(history) if other.kind != "crash"), ReplicaState())
    terms = has_terms(trace)
    lines = []
    if step.kind == "crash":
        lines = lines_of((f"lost: {record}" for record in _records(_unsynced(history))), LOST)
    elif step.kind == "restart":
        disk = _records(step.state.disk)
        lines = lines_of(["disk:", *disk] if disk else ["disk: empty"], DISK)
        if not _unsynced(history[:-1]):
            lines += lines_of((f"lost: {text}" for text in gained(step.state, before, terms)), LOST)
    elif step.kind != "start" and not step.writes and (changes := gained(before, step.state, terms)):
        crashes = any(later.kind == "crash" and later.replica == step.replica for later in trace.steps[step.number :])
        lines = lines_of([*changes, "(in memory)"], LOST if crashes else INK)
    if written := _records(step.writes):
        lines += lines_of(written, DISK) if step.durable else lines_of([*written, "(not synced)"], LOST)
    return lines


def _records(writes: Iterable[DiskRecord]) -> list[str]:
    """Return the label of the last write and the last deletion of each key."""
    labels = list({(full_text(write.key), write.deleted): record_label(write, brief=True) for write in writes}.values())
    return labels if len(labels) <= MAX_RECORDS else [*labels[:MAX_RECORDS], f"and {len(labels) - MAX_RECORDS} more"]


def _unsynced(history: list[TraceStep]) -> list[DiskRecord]:
    """Return the writes that a replica loses if it crashes after the steps in ``history``."""
    writes: list[DiskRecord] = []
    for step in history:
        if step.kind in ("crash", "restart"):
            writes = []
        if not step.durable:
            writes += step.writes
    return writes
