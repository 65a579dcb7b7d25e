"""Lets a Raft server that has lost its persisted term and vote rejoin without replies from removed servers.

Such a server must not vote twice in one term, so it asks the other servers for their terms (case 1 in repair.py). This
requires a reply from every server, and a majority with intact disks in every configuration. If a membership change has
removed servers, these conditions may never be met. Replies from the current members are not enough: a removed server
that does not know that its removal is committed may be a candidate that received the forgotten vote.

The damaged server v therefore has a second way to rejoin: it waits for a *barrier*, an entry that is created and
committed after its restart. After v's restart, the leader of term T reports that its log ends at index n. Once that
leader has committed entry n + 1, v treats T as a term in which it has voted. It also takes (T, n) as its *repair
goal*: an upper bound on the (term, index) of the entries that it may have lost (case 2 in repair.py).

*Safety.* Entry n + 1 was created after the restart and committed without v, which acknowledges nothing in the meantime.
By Leader Completeness (Raft paper, section 5.4.3), any leader of a term above T had that entry when it requested votes,
so it requested them after the restart. Hence no forgotten vote elects a leader in a term above T, and v acknowledged
nothing in such a term, nor any index above n in term T.

The argument does not need a reply from every member. The server still waits for all of them, as disk repair does in
Multi-Paxos and EPaxos, so that the protocols are compared under the same assumptions.
"""

from typing import TYPE_CHECKING

from consensus_bench.contract import NOOP, Context, Message, State
from consensus_bench.protocols.common.leadership import NEVER
from consensus_bench.protocols.raft.core import LEADER
from consensus_bench.protocols.raft.log import LogEntry

if TYPE_CHECKING:
    from consensus_bench.protocols.raft.extended import ExtendedRaft


class AskBarrier(Message, frozen=True, gc=False):
    """Barrier: asks the leader of ``term`` to commit an entry after ``index``."""

    term: int
    index: int


class BarrierCommitted(Message, frozen=True, gc=False):
    """Barrier: the leader of ``term`` has committed an entry after ``index``."""

    term: int
    index: int


class Barrier(State):
    """The barrier that a server waits for."""

    __slots__ = ("awaited",)

    def __init__(self) -> None:
        self.awaited: tuple[int, int] | None = None
        """The leader's term and last log index from its TermReply. The index is not updated within a term, so that a
        growing log cannot postpone the barrier forever."""

    def ask(self, raft: ExtendedRaft, ctx: Context, leader: int, term: int) -> None:
        """Request a barrier from ``leader``, once it and all members of its configuration have replied to AskTerm."""
        replies = {server: reply for (_, server), reply in sorted(raft.repair.replies.items())}
        reply = replies.get(leader)
        if reply is None or reply.term != term or reply.leader_index == NEVER:
            return
        replied = sum(1 << server for server in (raft.me, *replies))
        if any(members & ~replied for members in reply.members):
            return
        if self.awaited is None or self.awaited[0] < term:
            self.awaited = (term, reply.leader_index)
        ctx.send_unsynced(leader, AskBarrier(*self.awaited))

    def on_ask_barrier(self, raft: ExtendedRaft, ctx: Context, source: int, message: AskBarrier) -> None:
        """Reply if an entry after the requested index is committed.

        If no such entry exists yet, append a no-op to serve as the barrier, except during a leadership transfer.
        """
        if raft.role != LEADER or message.term != raft.current_term:
            return
        if raft.commit_index > message.index:
            ctx.send_unsynced(source, BarrierCommitted(message.term, message.index))
        elif raft.log.last_index == message.index and raft.transfer.transferee is None:
            raft._append(ctx, (LogEntry(raft.current_term, NOOP),))

    def on_barrier_committed(self, raft: ExtendedRaft, ctx: Context, message: BarrierCommitted) -> None:
        """Accept only the awaited barrier, because no other is known to postdate the restart."""
        if self.awaited == (message.term, message.index):
            raft.repair.restore_vote(raft, ctx, message.term, message.index)
