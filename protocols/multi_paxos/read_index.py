"""ReadIndex for Multi-Paxos (option ``reads = "index"``; after the Raft thesis, section 6.4).

The leader serves a read, or gives another replica a read index (common/follower_reads.py), once both of these hold:

- N - Q1 + 1 acceptors have confirmed, in a round that started after the request arrived, that they have promised no
  higher ballot. They intersect every phase-1 quorum, so no later leader had been elected when the request arrived. A
  replica that has lost its promise confirms nothing until it is repaired (repair/, invariant 1).
- The leader has executed all slots recovered in phase 1. No other replica can then have executed more than the leader.

No clock is needed. With ``reads = "lease"``, a valid lease replaces the confirmation of a follower's request.
With ``batch_size``, waiting reads share a round (``ReadBatch`` in common/batching.py).
"""

from typing import TYPE_CHECKING

from consensus_bench.contract import Ballot, Command, Context, Message, State
from consensus_bench.protocols.common.follower_reads import ReadIndexReply, ReadIndexRequest, take_upto
from consensus_bench.protocols.common.leadership import NEVER
from consensus_bench.protocols.multi_paxos.core import LEADER

if TYPE_CHECKING:
    from consensus_bench.protocols.multi_paxos.extended import ExtendedMultiPaxos


class Confirm(Message, frozen=True, gc=False):
    """ReadIndex: asks the receiver to confirm that ``ballot`` is still the highest that it has promised."""

    ballot: Ballot
    round: int


class Confirmed(Message, frozen=True, gc=False):
    """ReadIndex: the response to Confirm from a replica that still follows the leader."""

    ballot: Ballot
    round: int


class ReadIndex(State):
    """The leader's confirmation rounds and the reads that wait for one."""

    __slots__ = ("confirmed", "round", "unconfirmed")

    def __init__(self, size: int) -> None:
        self.round = 0
        """Number of the latest confirmation round at this ballot."""
        self.confirmed = [0] * size
        """For each replica, the latest round that it has confirmed."""
        self.unconfirmed: list[tuple[int, Command]] = []
        """Pending reads, oldest first, each with the earliest round that can confirm it."""

    # --- the leader ---------------------------------------------------------------------------------------------------

    def serve(self, paxos: ExtendedMultiPaxos, ctx: Context, command: Command) -> None:
        """Serve a read after the next confirmation round."""
        self.unconfirmed.append((self.round + 1, command))
        if paxos.read_batch.add(ctx):
            self.start_round(paxos, ctx)

    def on_request(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: ReadIndexRequest) -> None:
        """Send a read index immediately under a valid lease, and otherwise after the next confirmation round."""
        if paxos.role != LEADER:
            return
        if ctx.clock_ns < paxos.leases.lease_end_ns and paxos.leases.has_recovered(paxos):
            ctx.send_unsynced(source, ReadIndexReply(message.process, message.number, paxos.promised, paxos.slot_out))
        else:
            paxos.follower_reads.hold(source, message, self.round + 1)
            if paxos.follower_reads.requests_have_waited() or paxos.read_batch.add(ctx):
                self.start_round(paxos, ctx)

    def is_waiting(self, paxos: ExtendedMultiPaxos) -> bool:
        """Whether a read or a request for a read index is pending."""
        return bool(self.unconfirmed or paxos.follower_reads.unconfirmed)

    def start_round(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Start a confirmation round, and confirm it locally."""
        self.round += 1
        self.confirmed[paxos.me] = self.round
        ctx.broadcast_unsynced(paxos.acceptors, Confirm(paxos.promised, self.round))
        paxos.wake_at = min(paxos.wake_at, self.awaited_slot(paxos))
        if paxos.phase1_quorum == len(paxos.everyone):
            self.serve_confirmed(paxos, ctx)  # every phase-1 quorum includes the leader

    def on_confirmed(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: Confirmed) -> None:
        """Record a confirmation. It also counts for all earlier rounds."""
        if paxos.role == LEADER and message.ballot == paxos.promised and message.round > self.confirmed[source]:
            self.confirmed[source] = message.round
            self.serve_confirmed(paxos, ctx)

    def confirmed_round(self, paxos: ExtendedMultiPaxos) -> int:
        """Return the latest round whose confirmations intersect every phase-1 quorum."""
        return sorted(self.confirmed)[-paxos.leases.quorum]

    def awaited_slot(self, paxos: ExtendedMultiPaxos) -> int:
        """Return the end of the recovered slots if requests wait for their execution, and otherwise NEVER."""
        return paxos.leases.recovered if self.is_waiting(paxos) and not paxos.leases.has_recovered(paxos) else NEVER

    def serve_confirmed(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Answer the confirmed requests, provided that the recovered slots are executed."""
        if self.is_waiting(paxos) and paxos.leases.has_recovered(paxos):
            confirmed = self.confirmed_round(paxos)
            paxos.follower_reads.release(ctx, confirmed, paxos.promised, paxos.slot_out)
            for command in take_upto(self.unconfirmed, confirmed):
                ctx.read(command)
                ctx.answer(command)

    def on_heartbeat(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Start another round while requests are pending, in case the last one was lost."""
        if self.is_waiting(paxos):
            self.start_round(paxos, ctx)

    def end(self, paxos: ExtendedMultiPaxos) -> None:
        """Keep the pending reads for the next leader after stepping down. Other replicas repeat their requests."""
        for _, command in self.unconfirmed:
            paxos.leases.forwarded.keep(command, paxos.options.queue_limit)
        paxos.follower_reads.unconfirmed.clear()
        self.round = 0
        self.confirmed = [0] * len(self.confirmed)
        self.unconfirmed = []

    # --- the followers ------------------------------------------------------------------------------------------------

    def on_confirm(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: Confirm) -> None:
        """Confirm the ballot if it is the promised one."""
        if message.ballot == paxos.promised:
            ctx.send_unsynced(source, Confirmed(message.ballot, message.round))

    def on_reply(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: ReadIndexReply) -> None:
        """Serve the reads that a read index covers. Like a heartbeat, the reply shows which slots are chosen."""
        if source == paxos.leader and message.ballot == paxos.promised and message.index > paxos.slot_out:
            paxos._learn_committed(ctx, source, message.ballot, message.index)
        paxos.follower_reads.on_reply(ctx, message)
        paxos.follower_reads.serve(ctx, paxos.leader, paxos.slot_out)
        paxos._plan_wake()
