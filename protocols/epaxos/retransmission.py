"""Retransmits unacknowledged EPaxos proposals and recovery messages.

Retransmission runs once per tick (heartbeat interval), within a byte budget (see common/flow_control.py).
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from consensus_bench.contract import NOOP, Command, Context, State, ns
from consensus_bench.protocols.common.flow_control import CHUNK_BYTES, PROBE_BYTES, command_bytes, resend_bytes
from consensus_bench.protocols.common.queued_values import resend_delay_ms
from consensus_bench.protocols.epaxos.attributes import InstanceId
from consensus_bench.protocols.epaxos.messages import Leading, Recovery

if TYPE_CHECKING:
    from consensus_bench.protocols.epaxos.core import EPaxosCore

MAX_REPEATED: Final = 64
"""The maximum number of retransmissions per tick of this replica's own instances that are newer than the last one that
it committed. Other proposals are limited only by the byte budget.

Replicas reply in order, so the newer proposals are more likely queued than lost, and more copies would only slow a busy
replica further.
"""
_CONGESTED_NS: Final = 100_000_000
"""A shorter network queue never postpones retransmission, because backpressure allows it to persist."""


class Retransmission(State):
    """Tracks the retransmission budget.

    Small commands (up to ``PROBE_BYTES``) and large commands each get ``CHUNK_BYTES`` per tick, so that large commands
    cannot starve small ones. On a slow network, each gets what it carries in a tick.
    """

    __slots__ = ("spent",)

    def __init__(self) -> None:
        self.spent = [0, 0]
        """The bytes charged to this tick, for small and large commands. Any excess carries over to the next tick."""

    def tick(self, epaxos: EPaxosCore, ctx: Context) -> None:
        """Retransmit timed-out messages. A proposal with a majority but no fast quorum takes the slow path instead.

        A tick does not count while the network has more than a tick of work queued. The unanswered messages may not
        have left yet, and more copies would delay them further.
        """
        if ctx.send_delay_ns() > max(_CONGESTED_NS, ns(epaxos.options.heartbeat_ms)):
            return

        last_committed = next(reversed(epaxos.log[epaxos.me]), -1)
        queued = 0
        for instance_id in _timed_out(epaxos):
            leading = epaxos.leading.get(instance_id)
            if leading is None:
                self.retry_recovery(epaxos, ctx, instance_id)
                continue

            if not leading.accepting:
                epaxos._leave_fast_path(ctx, leading, late=True)
                if leading.voters.bit_count() >= epaxos.majority:
                    epaxos.overdue |= epaxos._recipients(instance_id) & ~leading.voters
            if epaxos.leading.get(instance_id) is not leading:  # it has just moved on to phase 2 or committed
                continue

            row, number = instance_id
            probably_queued = row == epaxos.me and number > last_committed
            if probably_queued and queued >= MAX_REPEATED:
                continue

            targets = tuple(peer for peer in epaxos.others if not leading.voters >> peer & 1)
            overdue_ms = (leading.age - epaxos.retry_ticks) * epaxos.options.heartbeat_ms
            if overdue_ms < resend_delay_ms(ctx, leading.proposal.command, targets):
                continue
            if self.charge(leading.proposal.command, len(targets), _budget(epaxos, ctx)):
                if probably_queued:
                    queued += 1
                leading.age = 0
                ctx.broadcast(targets, leading.proposal)

        self.spent = [max(0, spent - CHUNK_BYTES) for spent in self.spent]

    def retry_recovery(self, epaxos: EPaxosCore, ctx: Context, instance_id: InstanceId) -> None:
        """Resend the requests of a recovery's current stage. Only validation requests include the command's payload."""
        recovery = epaxos.recovering[instance_id]
        command = epaxos.live[instance_id].command if recovery.stage == Recovery.VALIDATING else None
        copies = len(recovery.members) - len(recovery.reported_conflicts)
        if self.charge(command or NOOP, copies, _budget(epaxos, ctx)):
            recovery.age = 0
            epaxos.rules.send_requests(epaxos, ctx, instance_id, recovery)

    def charge(self, command: Command, copies: int, budget: int = CHUNK_BYTES) -> bool:
        """Charge ``copies`` copies of ``command`` to the budget and return True, or return False if it is used up."""
        large = int(command.size > PROBE_BYTES)
        if self.spent[large] >= budget:
            return False
        self.spent[large] += copies * command_bytes(command)
        return True


def _budget(epaxos: EPaxosCore, ctx: Context) -> int:
    return resend_bytes(ctx, len(epaxos.others), epaxos.options.heartbeat_ms)


def _timed_out(epaxos: EPaxosCore) -> list[InstanceId]:
    """Age all proposals and recoveries by one tick, and return those that have timed out."""
    timed_out: list[InstanceId] = []
    activities: tuple[Mapping[InstanceId, Leading | Recovery], ...] = (epaxos.leading, epaxos.recovering)
    for activity in activities:
        for instance_id, progress in activity.items():
            progress.age += 1
            if progress.age >= epaxos.retry_ticks:
                timed_out.append(instance_id)
    return sorted(timed_out)
