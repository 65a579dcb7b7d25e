"""PreVote and leader stickiness for Raft (Raft thesis, sections 9.6 and 4.2.3).

A partitioned server increments its term with each failed election, and would depose a healthy leader when it returns.
Two rules together prevent this:

- Before incrementing its term, a server checks that a majority would vote for it. A pre-vote changes no state and can
  only start an election, which is always safe, so responses do not wait for the disk.
- A server that has recently heard from a leader rejects PreVote. With ``check_quorum``, it also ignores RequestVote,
  except in a leadership transfer.

Under the second rule, a leader that reaches only a minority could prevent the election of a successor. CheckQuorum
(transfer.py) makes such a leader step down.

With ``polled_timeouts``, the election timer only marks the leader as silent, and a second timer, which no message
resets, acts on that mark. With ``sticky_leader``, a follower rejects every other candidate until it suspects the leader
itself. Both only delay elections, so safety is unaffected. Each follower suspects a silent leader in bounded time.

A witness campaigns last, but it must campaign: if its log is the longest among a bare majority, the election
restriction lets no other server win.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from consensus_bench.contract import Context, Message, State
from consensus_bench.protocols.common.peers import Probe
from consensus_bench.protocols.raft.core import LEADER

if TYPE_CHECKING:
    from consensus_bench.protocols.raft.raft import Raft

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


class Elections(State):
    """Tracks contact with the leader and runs pre-votes."""

    __slots__ = ("dialled", "has_deferred", "heard_ns", "is_silent")

    def __init__(self) -> None:
        self.heard_ns = 0
        """Local time of the last message from a leader."""
        self.has_deferred = False
        """On a witness: whether the other servers have had their chance since the last leader or campaign."""
        self.is_silent = False
        """With ``polled_timeouts``: whether the leader has been silent for the minimum election timeout."""
        self.dialled = 0
        """With ``dial_peers``: the bit mask of the servers to which this one has opened a connection."""

    def start_polling(self, raft: Raft, ctx: Context) -> None:
        """Poll a new leader from a random point of the mean period. The time of a fault then does not matter."""
        low, high = raft.election_ns
        ctx.set_timer("poll", 1, (low + high) // 2)

    def end_silence(self, raft: Raft, ctx: Context) -> None:
        """Record a message from a polled leader."""
        self.is_silent = False
        ctx.set_timer("election", raft.election_ns[0])

    def awaits_poll(self, raft: Raft, ctx: Context) -> bool:
        """Return whether the expired election timer only marks the leader as silent. It is set again to expire after
        the next poll, because polling ends if a higher term clears the leader."""
        if raft.leader is None or self.is_silent:
            return False
        self.is_silent = True
        ctx.set_timer("election", raft.election_ns[1])
        return True

    def poll(self, raft: Raft, ctx: Context) -> None:
        """Suspect the leader if it is marked as silent."""
        if raft.leader is None or raft.role == LEADER:
            return
        if self.is_silent:
            raft._on_election_timeout(ctx)
        else:
            ctx.set_timer("poll", *raft.election_ns)

    def defer(self, raft: Raft, ctx: Context) -> bool:
        """Postpone a witness's campaign until every other server has timed out and had time to win. Return False if it
        has been postponed already. After a failed campaign, the others get a whole further timeout."""
        self.has_deferred = not self.has_deferred
        if self.has_deferred:
            low, high = raft.election_ns
            waited = 0 if raft.leader is None else min(max(ctx.clock_ns - self.heard_ns, low), high)
            raft.leader = None
            ctx.set_timer("election", high - waited + low // 4, high - waited + low // 2)
        return self.has_deferred

    def has_active_leader(self, raft: Raft, ctx: Context) -> bool:
        """Return whether this server is the leader or has heard from one within the minimum election timeout. Safety
        does not depend on this."""
        if raft.leader is None:
            return False
        return raft.role == LEADER or ctx.clock_ns - self.heard_ns < raft.election_ns[0]

    def become_pre_candidate(self, raft: Raft, ctx: Context) -> None:
        """Become a pre-candidate and request pre-votes for the next term."""
        raft._stop_campaigning(ctx)
        raft.role = PRE_CANDIDATE
        raft.votes = 1 << raft.me
        ctx.set_timer("election", *raft.election_ns)
        if raft._is_quorum(raft.votes):
            raft._campaign(ctx)
        elif raft.options.dial_peers:
            for server in raft.roles.other_voters:
                is_open = self.dialled >> server & 1
                ctx.send_unsynced(server, self._pre_vote(raft) if is_open else Probe(ctx.clock_ns))
        else:
            ctx.broadcast_unsynced(raft.roles.other_voters, self._pre_vote(raft))

    def _pre_vote(self, raft: Raft) -> PreVote:
        return PreVote(raft.current_term + 1, raft.log.last_index, raft.log.last_term)

    def on_dialled(self, raft: Raft, ctx: Context, source: int) -> None:
        """Send the pre-vote that has waited for a connection to ``source``."""
        if not self.dialled >> source & 1:
            self.dialled |= 1 << source
            if raft.role == PRE_CANDIDATE:
                ctx.send_unsynced(source, self._pre_vote(raft))

    def on_pre_vote(self, raft: Raft, ctx: Context, source: int, message: PreVote) -> None:
        """Grant the pre-vote if no leader is active and this server could vote for the sender in that term."""
        if message.term > raft.current_term and not raft._keeps_leader(ctx, source) and raft._is_up_to_date(message):
            ctx.send_unsynced(source, PreVoteReply(message.term, True))
        else:
            ctx.send_unsynced(source, PreVoteReply(raft.current_term, False))

    def on_pre_vote_reply(self, raft: Raft, ctx: Context, source: int, message: PreVoteReply) -> None:
        """Start the election once a majority has granted pre-votes. Adopt a higher term from a rejection."""
        if message.granted:
            if raft.role == PRE_CANDIDATE and message.term == raft.current_term + 1:
                raft.votes |= 1 << source
                if raft._is_quorum(raft.votes):
                    raft._campaign(ctx)
        elif message.term > raft.current_term:
            raft._update_term(ctx, message.term)
