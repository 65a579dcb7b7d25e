"""PreVote for Multi-Paxos (option ``pre_vote``; Raft thesis section 9.6).

A replica that cannot hear a healthy leader would depose it with a higher ballot. After an election timeout it therefore
requests pre-votes, and campaigns only if a phase-1 quorum, including itself, has lost contact with the leader. Safety
does not depend on this, because starting an election is always safe.
"""

from typing import TYPE_CHECKING

from consensus_bench.contract import Ballot, Context, Message, State
from consensus_bench.protocols.multi_paxos.core import LEADER

if TYPE_CHECKING:
    from consensus_bench.protocols.multi_paxos.extended import ExtendedMultiPaxos


class PreVote(Message, frozen=True, gc=False):
    """Asks whether the receiver has also lost contact with the leader."""


class PreVoteReply(Message, frozen=True, gc=False):
    """Grants a pre-vote. The candidate must pick a ballot above the sender's promised ``ballot``."""

    ballot: Ballot


class Elections(State):
    """Tracks contact with the leader and runs pre-votes."""

    __slots__ = ("heard_ns", "pre_votes")

    def __init__(self) -> None:
        self.heard_ns = 0
        """Local time of the last contact with the leader."""
        self.pre_votes = 0
        """Bit mask of the granted pre-votes, or 0 if no pre-vote is in progress."""

    def request_pre_votes(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Step down and request pre-votes from the other acceptors."""
        paxos.become_follower(ctx)
        paxos.leader = None
        self.pre_votes = 1 << paxos.me
        ctx.set_timer("election", *paxos.election_ns)
        ctx.broadcast_unsynced(paxos.acceptors, PreVote())

    def on_pre_vote(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int) -> None:
        """Grant the pre-vote if no leader is active, or if the request comes from the leader itself, which must have
        stepped down. Otherwise, or if this replica has lost its state (repair/), do not reply."""
        if paxos._may_vote() and (source == paxos.leader or not self.has_active_leader(paxos, ctx)):
            ctx.send_unsynced(source, PreVoteReply(paxos.promised))

    def has_active_leader(self, paxos: ExtendedMultiPaxos, ctx: Context) -> bool:
        """Return whether this replica is the leader or has heard from the leader within the minimum election
        timeout."""
        if paxos.leader is None:
            return False
        return paxos.role == LEADER or ctx.clock_ns - self.heard_ns < paxos.election_ns[0]

    def on_pre_vote_reply(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: PreVoteReply) -> None:
        """Campaign once a quorum has granted pre-votes, with a ballot above every ballot in the replies."""
        if not self.pre_votes:
            return
        if message.ballot > paxos.promised:
            paxos.promised = message.ballot
            paxos._save_promise(ctx)
        self.pre_votes |= 1 << source
        if self.pre_votes.bit_count() >= paxos.phase1_quorum:
            paxos._campaign(ctx)
