"""Says what a game has decided so far."""

from __future__ import annotations

from collections import defaultdict
from typing import Any, Final

from consensus_bench.checking.harness.execution import Execution
from consensus_bench.checking.report.labels import command_label
from consensus_bench.contract import Command
from consensus_bench.report.common.formatting import joined

_MAX_SHOWN: Final = 2


def chosen_values(execution: Execution) -> list[Command]:
    """Return what a majority has accepted at one ballot of Basic Paxos, even if no replica knows that yet."""
    voters: dict[tuple[Any, Command], set[int]] = defaultdict(set)
    for envelope, message in zip(execution.envelopes, execution.messages, strict=True):
        if envelope.kind == "Accepted":
            vote: Any = message
            voters[vote.ballot, vote.command].add(envelope.source)
    majority = len(execution.servers) // 2 + 1
    return [*dict.fromkeys(command for (_, command), each in voters.items() if len(each) >= majority)]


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
    committed, sentences = _committers(execution), []
    for command, replicas in [*committed.items()][-_MAX_SHOWN:]:
        names = [f"R{replica}" for replica in sorted(replicas)]
        sentences.append(f"{joined(names)} {'has' if len(names) == 1 else 'have'} committed {command_label(command)}.")
    if unknown := [command_label(command) for command in chosen if command not in committed]:
        sentences.append(f"A majority has chosen {joined(unknown)}, but no replica knows that yet.")
    return " ".join(sentences) or "No request is committed yet."
