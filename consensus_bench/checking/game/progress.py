"""Says what a game has decided so far."""

from typing import Any, Final

from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.report.labels import command_label
from consensus_bench.checking.report.reasons import majorities
from consensus_bench.contract import Command
from consensus_bench.contract.text import joined

_MAX_SHOWN: Final = 2


def chosen_at(execution: Execution) -> dict[int, list[Any]]:
    """Return the ``majorities`` of an execution."""
    return majorities(execution.envelopes, execution.messages, len(execution.servers))


def chosen_values(execution: Execution) -> list[Command]:
    """Return the requests that a majority has accepted at one ballot, even if no replica knows that yet."""
    commands = (command for each in chosen_at(execution).values() for _, _, command, _ in each)
    return [command for command in dict.fromkeys(commands) if command.kind != "noop"]


def _committers(execution: Execution) -> dict[Command, set[int]]:
    """Return the replicas that have committed each request, in the order of the first commits."""
    found: dict[Command, set[int]] = {}
    for step in execution.steps:
        for commit in step.committed:
            if commit.command.kind != "noop":
                found.setdefault(commit.command, set()).add(step.replica)
    return found


def progress_text(execution: Execution, chosen: list[Command]) -> str:
    """Name the latest commits, and those of the ``chosen`` values that no replica has committed."""
    committed = _committers(execution)
    sentences = []
    for command, replicas in [*committed.items()][-_MAX_SHOWN:]:
        names = [f"R{replica}" for replica in sorted(replicas)]
        sentences.append(f"{joined(names)} {'has' if len(names) == 1 else 'have'} committed {command_label(command)}.")
    if unknown := [command_label(command) for command in chosen if command not in committed]:
        sentences.append(f"A majority has chosen {joined(unknown)}, but no replica knows that yet.")
    return " ".join(sentences) or "No request is committed yet."


def overwrite_text(execution: Execution) -> str:
    """Name the committed entry of Raft that the violation is about, if there is one."""
    index = execution.violation and execution.violation.position
    lost = [each.command for step in execution.steps for each in step.committed if each.position == index]
    return f"{command_label(lost[0])} was committed at index {index}, and is now overwritten." if lost else ""
