"""Quorum reads for Multi-Paxos: any replica serves reads without relying on clocks (option ``reads = "quorum"``).

See Charapko, Ailijiang and Demirbas, "Linearizable Quorum Reads in Paxos" (HotStorage 2019). The replica asks a phase-1
quorum for their highest accepted slots, waits until it has executed that far, and reads. If a value was chosen before
the read began, a member of that quorum has accepted it, so the read observes it.

- Query numbers start over after a restart, so an old reply could be mistaken for the reply to a new query. Replies
  therefore echo ``process``, an identifier that changes whenever the requester restarts.
- A slot accepted by a minority can lie beyond the end of a later leader's log, and would not be chosen until enough new
  requests arrive. A replica that waits for such a slot asks the leader to fill it with a no-op.
- With ``batch_size``, waiting reads share a query (``ReadBatch`` in common/batching.py).
"""

from typing import TYPE_CHECKING

from consensus_bench.contract import NOOP, Command, Context, Message, State
from consensus_bench.protocols.common.leadership import NEVER
from consensus_bench.protocols.multi_paxos.core import LEADER, MAX_COMMANDS

if TYPE_CHECKING:
    from consensus_bench.protocols.multi_paxos.extended import ExtendedMultiPaxos


class ReadQuery(Message, frozen=True, gc=False):
    """Quorum reads: requests the end of the receiver's log. ``process`` and ``round`` together identify the query."""

    process: int
    round: int


class ReadReply(Message, frozen=True, gc=False):
    """Quorum reads: the response to ReadQuery. ``end`` is one past the sender's highest accepted slot."""

    process: int
    round: int
    end: int


class Fill(Message, frozen=True, gc=False):
    """Quorum reads: asks the leader to propose no-ops in its unused slots below ``end``."""

    end: int


class QuorumReads(State):
    """A replica's pending quorum reads."""

    __slots__ = ("in_flight", "queries", "queued", "round", "waiting")

    def __init__(self) -> None:
        self.in_flight: set[Command] = set()
        """All pending reads."""
        self.queued: list[Command] = []
        """Reads that wait for the next query."""
        self.round = 0
        """Number of the latest query."""
        self.queries: dict[int, tuple[tuple[Command, ...], int, int]] = {}
        """For each query in flight: the reads, a bit mask of the responders, and the highest ``end`` reported."""
        self.waiting: list[tuple[int, Command]] = []
        """(slot, read) pairs. Each read waits until all slots below ``slot`` are executed."""

    def on_read(self, paxos: ExtendedMultiPaxos, ctx: Context, command: Command) -> None:
        """Add a read to the next query, unless it is already pending."""
        if command not in self.in_flight:
            self.in_flight.add(command)
            self.queued.append(command)
            if paxos.read_batch.add(ctx):
                self.start_round(paxos, ctx)

    def start_round(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Query all acceptors for the queued reads."""
        self.round += 1
        self.queries[self.round] = (tuple(self.queued), 0, 0)
        self.queued = []

        query = ReadQuery(paxos.repair.process, self.round)
        ctx.broadcast_unsynced(paxos.acceptors, query)
        if not paxos.roles.is_learner:
            self.on_read_query(paxos, ctx, paxos.me, query)

    def on_read_query(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: ReadQuery) -> None:
        """Report the end of the log, unless this replica has lost its state."""
        if paxos.repair.lost_state:
            return
        reply = ReadReply(message.process, message.round, self._end_of_log(paxos))
        if source == paxos.me:
            self.on_read_reply(paxos, ctx, source, reply)
        else:
            ctx.send_unsynced(source, reply)

    def _end_of_log(self, paxos: ExtendedMultiPaxos) -> int:
        """Return the slot after the last accepted one, which may be unreadable."""
        return max(paxos.repair.holes_from(paxos, paxos.log.end), default=paxos.log.end - 1) + 1

    def on_read_reply(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: ReadReply) -> None:
        """Count a reply. With a quorum, the reads wait for the highest reported slot."""
        query = self.queries.get(message.round)
        if query is None or message.process != paxos.repair.process:
            return
        reads, replied, end = query
        replied |= 1 << source
        end = max(end, message.end)
        if replied.bit_count() < paxos.phase1_quorum:
            self.queries[message.round] = (reads, replied, end)
            return
        del self.queries[message.round]
        slot = self.required_slot(end)
        self.waiting += [(slot, read) for read in reads]
        paxos.wake_at = min(paxos.wake_at, slot)
        if paxos.slot_out >= paxos.wake_at:
            paxos._wake(ctx)

    def required_slot(self, end: int) -> int:
        """Return the slot below which everything must be executed before a read, given the quorum's highest ``end``.

        This is a separate method so that tests can override it.
        """
        return end

    def awaited_slot(self) -> int:
        """Return the lowest slot that a read waits for."""
        return min((slot for slot, _ in self.waiting), default=NEVER)

    def serve_ready(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Serve the reads whose slots have been executed."""
        ready = [command for slot, command in self.waiting if slot <= paxos.slot_out]
        self.waiting = [(slot, command) for slot, command in self.waiting if slot > paxos.slot_out]
        for command in ready:
            self.in_flight.discard(command)
            ctx.read(command)
            ctx.answer(command)

    def retry(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Retransmit unanswered queries, and ask the leader to fill the slots that reads wait for."""
        if self.waiting and paxos.leader is not None:
            fill = Fill(max(slot for slot, _ in self.waiting))
            if paxos.leader == paxos.me:
                self.on_fill(paxos, ctx, fill)
            else:
                ctx.send_unsynced(paxos.leader, fill)
        for number, (_, replied, _) in self.queries.items():
            missing = tuple(r for r in paxos.acceptors if not replied >> r & 1)
            ctx.broadcast_unsynced(missing, ReadQuery(paxos.repair.process, number))

    def on_fill(self, paxos: ExtendedMultiPaxos, ctx: Context, message: Fill) -> None:
        """Propose no-ops up to the requested slot, except during a leadership transfer. This is safe because the values
        from phase 1 are already proposed."""
        if paxos.role == LEADER and paxos.window:
            for start in range(paxos.next_slot, message.end, MAX_COMMANDS):
                paxos._propose(ctx, (NOOP,) * (min(start + MAX_COMMANDS, message.end) - start))
