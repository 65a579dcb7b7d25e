"""PreVote for Raft, and the rule that protects an active leader (Raft thesis, sections 9.6 and 4.2.3).

A partitioned server increments its term with each failed election, and would depose a healthy leader when it returns.
Two rules together prevent this:

- Before incrementing its term, a server checks that a majority would vote for it. A pre-vote changes no state and can
  only start an election, which is always safe, so requests and grants do not wait for the disk. A rejection does,
  because its receiver adopts the term in it and abandons its own pre-vote. Otherwise a candidate with a slow disk,
  whose vote requests cannot leave yet, would stop every other server's campaign.
- A server that has recently heard from a leader rejects PreVote. With ``check_quorum``, it also ignores RequestVote,
  except in a leadership transfer.

Under the second rule, a leader that reaches only a minority could prevent the election of a successor. CheckQuorum
(transfer.py) makes such a leader step down.

A witness campaigns last, but it must campaign: if its log is the longest among a bare majority, the election
restriction lets no other server win.
"""

from typing import TYPE_CHECKING, Final

from consensus_bench.contract import Context, Message, State
from consensus_bench.protocols.raft.core import LEADER

if TYPE_CHECKING:
    from consensus_bench.protocols.raft.extended import ExtendedRaft

PRE_CANDIDATE: Final = "pre-candidate"


class PreVote(Message, frozen=True, gc=False):
    """Asks whether the receiver would vote for the sender in ``term``."""

    term: int
    last_log_index: int
    last_log_term: int


class PreVoteReply(Message, frozen=True, gc=False):
    """The response to PreVote. ``term`` is the requested term if granted, and otherwise the sender's current term."""

    term: int
    granted: bool


class PreVoting(State):
    """Tracks contact with the leader and runs pre-votes."""

    __slots__ = ("has_deferred", "heard_ns")

    def __init__(self) -> None:
        self.heard_ns = 0
        """Local time of the last message from a leader."""
        self.has_deferred = False
        """On a witness: whether the other servers have had their chance since the last leader or campaign."""

    def defer(self, raft: ExtendedRaft, ctx: Context) -> bool:
        """Postpone a witness's campaign until every other server has timed out and had time to win. Return False if it
        has been postponed already. After a failed campaign, the others get a whole further timeout."""
        self.has_deferred = not self.has_deferred
        if self.has_deferred:
            low, high = raft.election_ns
            waited = 0 if raft.leader is None else min(max(ctx.clock_ns - self.heard_ns, low), high)
            raft.leader = None
            ctx.set_timer("election", high - waited + low // 4, high - waited + low // 2)
        return self.has_deferred

    def has_active_leader(self, raft: ExtendedRaft, ctx: Context) -> bool:
        """Return whether this server is the leader or has heard from one within the minimum election timeout. Safety
        does not depend on this."""
        if raft.leader is None:
            return False
        return raft.role == LEADER or ctx.clock_ns - self.heard_ns < raft.election_ns[0]

    def become_pre_candidate(self, raft: ExtendedRaft, ctx: Context) -> None:
        """Become a pre-candidate and request pre-votes for the next term."""
        raft._stop_campaigning(ctx)
        raft.role = PRE_CANDIDATE
        raft.votes = 1 << raft.me
        ctx.set_timer("election", *raft.election_ns)
        if raft._is_quorum(raft.votes):
            raft._campaign(ctx)
        else:
            self._request_pre_votes(raft, ctx)

    def _request_pre_votes(self, raft: ExtendedRaft, ctx: Context) -> None:
        ctx.broadcast_unsynced(raft.roles.other_voters, self._pre_vote(raft))

    def _pre_vote(self, raft: ExtendedRaft) -> PreVote:
        return PreVote(raft.current_term + 1, raft.log.last_index, raft.log.last_term)

    def on_pre_vote(self, raft: ExtendedRaft, ctx: Context, source: int, message: PreVote) -> None:
        """Grant the pre-vote if no leader is active and this server could vote for the sender in that term."""
        if message.term > raft.current_term and not raft._keeps_leader(ctx, source) and raft._is_up_to_date(message):
            ctx.send_unsynced(source, PreVoteReply(message.term, True))
        else:
            ctx.send(source, PreVoteReply(raft.current_term, False))

    def on_pre_vote_reply(self, raft: ExtendedRaft, ctx: Context, source: int, message: PreVoteReply) -> None:
        """Start the election once a majority has granted pre-votes. Adopt a higher term from a rejection."""
        if message.granted:
            if raft.role == PRE_CANDIDATE and message.term == raft.current_term + 1:
                raft.votes |= 1 << source
                if raft._is_quorum(raft.votes):
                    raft._campaign(ctx)
        elif message.term > raft.current_term:
            raft._update_term(ctx, message.term)
