"""Limits the EPaxos recoveries that a replica runs concurrently.

Recovery messages carry the command's payload, so the limit is in bytes (see common/flow_control.py).
"""

from typing import TYPE_CHECKING, Final

from consensus_bench.contract import Context, State
from consensus_bench.protocols.common.flow_control import CHUNK_BYTES, command_bytes, urgent_chunk_bytes
from consensus_bench.protocols.epaxos.attributes import InstanceId
from consensus_bench.protocols.epaxos.messages import Instance

if TYPE_CHECKING:
    from consensus_bench.protocols.epaxos.core import EPaxosCore

RECOVERY_BYTES: Final = 2 * CHUNK_BYTES
"""The byte budget: no further recovery starts once the commands in ``RecoveryQueue.in_flight`` total this size.
On a slow network it is smaller."""
_QUEUED_AGE: Final = 3
"""The most sweeps that count against an instance while it waits in its leader's backlog. They suffice to preempt a slow
leader that holds up other clients (``BLOCKING_SWEEPS`` in core.py), but not to reach the long timeout."""


class RecoveryQueue(State):
    """Queues the instances that are due for recovery until the byte budget allows them to start."""

    __slots__ = ("in_flight", "waiting")

    def __init__(self) -> None:
        self.waiting: list[tuple[InstanceId, int]] = []
        """(instance, size in bytes) pairs, with the next one to start at the end."""
        self.in_flight: dict[InstanceId, int] = {}
        """The sizes of the started recoveries. Only tracked while the queue is non-empty."""

    def start(self, epaxos: EPaxosCore, ctx: Context, due: list[InstanceId]) -> None:
        """Replace the queue with ``due``, oldest first, and start recoveries.

        Recoveries that are already running stop counting against the budget. They may be waiting for an instance in
        ``due``, so counting them could cause a deadlock. An unknown command is assumed to be as large as the largest
        recent one.
        """
        self.waiting = []
        self.in_flight = {}
        _excuse_backlogs(epaxos, ctx)
        if not due:
            return
        estimated_bytes = largest_recent_bytes(epaxos)
        for instance_id in sorted(due, key=lambda i: -epaxos._ensure_instance(i).age):
            command = epaxos.live[instance_id].command
            self.waiting.append((instance_id, estimated_bytes if command is None else command_bytes(command)))
        self.waiting.reverse()
        self.fill(epaxos, ctx)

    def on_decided(self, epaxos: EPaxosCore, ctx: Context, instance_id: InstanceId) -> None:
        """Release a finished recovery's budget and start the next ones."""
        if self.in_flight.pop(instance_id, None) is not None:
            self.fill(epaxos, ctx)

    def fill(self, epaxos: EPaxosCore, ctx: Context) -> None:
        """Start recoveries until the budget is used up."""
        used = sum(self.in_flight.values())
        budget = _budget(epaxos, ctx)
        while self.waiting and used < budget:
            instance_id, size = self.waiting.pop()
            if instance_id in epaxos.live:
                epaxos.start_recovery(ctx, instance_id)
                self.in_flight[instance_id] = size
                used += size
        if not self.waiting:
            self.in_flight.clear()


def _budget(epaxos: EPaxosCore, ctx: Context) -> int:
    return min(RECOVERY_BYTES, urgent_chunk_bytes(ctx, len(epaxos.others)))


def largest_recent_bytes(epaxos: EPaxosCore) -> int:
    """Return the size of the largest command that is uncommitted, or the last in its row."""
    recent = [log[next(reversed(log))].command for log in epaxos.log if log]
    recent += [stored.command for stored in epaxos.live.values() if stored.command is not None]
    return max([command_bytes(command) for command in recent], default=0)


def _excuse_backlogs(epaxos: EPaxosCore, ctx: Context) -> None:
    """If the backlog of a live leader exceeds the budget, let only its oldest instance reach the long timeout.

    The leader retransmits its proposals oldest first, at the speed of its network. Recovering them would send each
    payload several times more, and so delay the others until they time out too.
    """
    backlog_by_row: dict[int, list[Instance]] = {}
    for instance_id in sorted(epaxos.live):
        row, _ = instance_id
        stored = epaxos.live[instance_id]
        if isinstance(stored, Instance) and stored.age and not epaxos.suspected >> row & 1:
            backlog_by_row.setdefault(row, []).append(stored)
    if not backlog_by_row:
        return

    budget = _budget(epaxos, ctx)
    instance_bytes = max(1, largest_recent_bytes(epaxos))
    fitting = max(1, budget // instance_bytes)
    for instances in backlog_by_row.values():
        if len(instances) > fitting:
            for instance in instances[1:]:  # all but the oldest
                if not instance.attempts:
                    instance.age = min(instance.age, _QUEUED_AGE)
