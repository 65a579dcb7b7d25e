"""Checks the responses to writes against the order in which the replicas execute them.

Linearizability asks only for some order, and constrains it only through later reads. A protocol that responds before
it commits could therefore lose a write, or recover it too late, unnoticed. In the actual order, each acknowledged write
must:

- appear;
- have the result that its client received;
- precede the writes to its key that were submitted after its response.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from consensus_bench.contract import Command, Key, apply
from consensus_bench.contract.text import explain
from consensus_bench.verification.check import Check, Verdict

ACKNOWLEDGED: Final = "acknowledged writes"


class Attempted(NamedTuple):
    """A client's operation, with the times of its first request and of its response, if it has one."""

    command: Command
    sent: int
    answered: int | None = None
    result: int | None = None


def check_acknowledged(order: Iterable[Command], operations: Iterable[Attempted], is_final: bool = False) -> Check:
    """Check the writes among ``operations``. Unless ``order`` is final, one that it lacks may yet be appended."""
    unordered = {_id(each.command): each for each in operations if each.command.kind != "get"}
    acknowledged = sum(write.answered is not None for write in unordered.values())

    def check(verdict: Verdict, template: str, *values: object) -> Check:
        return Check(ACKNOWLEDGED, verdict, acknowledged, explain(template, *values))

    store: dict[Key, int] = {}
    newest: dict[Key, Attempted] = {}  # of the writes to each key so far, the one that was submitted last
    too_late = "{} was acknowledged before {} was submitted, but is not executed before it"
    for command in order:
        actual = apply(store, command)
        write = unordered.pop(_id(command), None)
        if write is None:
            continue  # a violation of non-triviality
        other = newest.setdefault(command.key, write)
        if write.answered is not None and write.answered < other.sent:
            return check("violated", too_late, command, other.command)
        if write.answered is not None and write.result != actual:
            template = "the client of {} received {}, but its execution returns {}"
            return check("violated", template, command, write.result, actual)
        if write.sent > other.sent:
            newest[command.key] = write
    missing = [write for write in unordered.values() if write.answered is not None]
    for write in missing:
        other = newest.get(write.command.key, write)
        if write.answered is not None and write.answered < other.sent:
            return check("violated", too_late, write.command, other.command)
    if missing:
        template = "{} of {} acknowledged writes are not committed, such as {}"
        verdict: Verdict = "violated" if is_final else "not decided"
        return check(verdict, template, len(missing), acknowledged, missing[0].command)
    return check("holds", "the order of execution explains every response to a write")


def _id(command: Command) -> tuple[object, ...]:
    return command.client, command.sequence, command.kind, command.key, command.value
