"""Checks that commands with several keys execute in an order that respects real time.

The linearizability check follows only a command's first key. This one takes the order in which the replicas execute
conflicting commands. No command may follow one that was submitted after its response, directly or through a chain of
conflicts. That order and real time then have no cycle, because a shortest cycle would have only one step of real time.
So the commands are strictly serializable.

A read outside the log takes its place in that order after the writes that it saw, and before the next ones.
"""

from collections.abc import Iterable, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter
from typing import Final

from consensus_bench.contract import Command, Key, Options
from consensus_bench.contract.options import option_value
from consensus_bench.contract.text import explain
from consensus_bench.verification.acknowledged import Attempted
from consensus_bench.verification.check import Check
from consensus_bench.verification.order import single_key_hint

REAL_TIME: Final = "real-time order"

type _Newest = tuple[int, Command]
"""Of some commands, the one that was submitted last, after the time of that."""


def has_several_keys(commands: Iterable[Command]) -> bool:
    """Whether the check is due. With one key per command, linearizability implies it."""
    return any(command.more_keys for command in commands)


def check_real_time(
    order: Sequence[Command],
    operations: Iterable[Attempted],
    options: Options,
    writes_seen: Mapping[Command, tuple[int, ...]] | None = None,
) -> Check:
    """Check ``order`` and ``writes_seen``, which come from a ``Verifier``, against the times of ``operations``.

    If the ``options`` let reads bypass the log, the response to a read in ``order`` may stem from another attempt than
    its execution. It then counts as unanswered.
    """
    logs_reads = option_value(options, "reads", "log") == "log"
    by_request = {(each.command.client, each.command.sequence): each for each in operations}
    outside = _answered_outside(order, by_request, writes_seen) if writes_seen else {}
    try:
        order = _with_reads(order, outside) if outside else order
    except CycleError as error:
        read = next(command for command in error.args[1] if command in outside)
        detail = explain("{} saw a write, but not another one that is ordered before it", read)
        return Check(REAL_TIME, "violated", len(order), detail)

    before_read: dict[Key, _Newest] = {}  # among the writes to each key so far, and all that precedes them
    before_write: dict[Key, _Newest] = {}  # the same for reads and writes
    for command in order:
        operation = by_request.get((command.client, command.sequence))
        if operation is None:
            continue  # a violation of non-triviality
        keys = command.keys
        written = command.write_count
        answered = operation.answered if written or logs_reads or command in outside else None

        newest = (operation.sent, command)
        for index, key in enumerate(keys):
            earlier = (before_write if index < written else before_read).get(key)
            if earlier is None or earlier[0] <= newest[0]:
                continue
            newest = earlier
            if answered is not None and answered < earlier[0]:
                return Check(REAL_TIME, "violated", len(order), _too_late(command, earlier[1], key))

        for index, key in enumerate(keys):
            if index < written:
                before_read[key] = newest
            if key not in before_write or before_write[key][0] < newest[0]:
                before_write[key] = newest
    return Check(REAL_TIME, "holds", len(order), "no command executes before one that had completed when it was sent")


def _answered_outside(
    order: Sequence[Command],
    by_request: Mapping[tuple[int, int], Attempted],
    writes_seen: Mapping[Command, tuple[int, ...]],
) -> dict[Command, tuple[int, ...]]:
    """Keep the reads whose result reached a client. A protocol may discard the result of any other."""
    answered = {request for request, operation in by_request.items() if operation.answered is not None}
    answered.difference_update([(command.client, command.sequence) for command in order])
    return {read: counts for read, counts in writes_seen.items() if (read.client, read.sequence) in answered}


def _with_reads(order: Sequence[Command], writes_seen: Mapping[Command, tuple[int, ...]]) -> list[Command]:
    """Sort the reads outside the log into ``order``. Raises ``CycleError`` if no order explains what they saw."""
    sorter: TopologicalSorter[Command] = TopologicalSorter()
    writes: dict[Key, list[Command]] = {}
    reads_since_write: dict[Key, list[Command]] = {}
    for command in order:
        sorter.add(command, *[writes[key][-1] for key in command.keys if key in writes])
        for key in command.written_keys:
            sorter.add(command, *reads_since_write.pop(key, ()))
            writes.setdefault(key, []).append(command)
        for key in command.read_keys:
            reads_since_write.setdefault(key, []).append(command)

    for read, counts in writes_seen.items():
        for key, count in zip(read.keys, counts, strict=True):
            of_key = writes.get(key, [])
            sorter.add(read, *of_key[max(0, count - 1) : count])
            if count < len(of_key):
                sorter.add(of_key[count], read)
    return list(sorter.static_order())


def _too_late(command: Command, other: Command, key: Key) -> str:
    template = "{} had completed before {} was submitted, but is ordered after it through key {}{}"
    return explain(template, command, other, key, single_key_hint(key, [command, other]))
