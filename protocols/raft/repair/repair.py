"""The two cases of Raft's disk repair, and their safety argument. ``__init__.py`` has the overview.

*Case 1: the persisted term and vote are lost.* The server requests the term of every other server, and neither votes
nor acknowledges entries meanwhile. A leader can end this wait (barrier.py). Otherwise it ends when all have replied,
and the server treats the highest term as one in which it has voted. This preserves an invariant: once a leader is
elected in term t, each of its voters with an intact vote record is in term t or later. Suppose that the damaged server
v voted for candidate c in term t.

- If c has not lost its own vote record since it requested the vote, it reports at least t, because a candidate persists
  its term first. The terms of a majority alone are not enough, since it may not include c.
- If c has since lost its own vote and been repaired, it has a new *incarnation*, a number that changes at each such
  loss. RequestVote and Vote carry the incarnation, so v's vote can no longer elect c. If c was elected earlier, the
  invariant puts it in term t or later.
- If c has lost its vote and is not yet repaired, it cannot report t. It may have been elected before its own reply but
  after the other servers replied, so their replies may not show t either. Therefore v queries all servers a second
  time, and those with intact disks must form a majority. If c was elected, one of them voted for c and reports at least
  t. If half of the voters' disks or more are damaged, no server rejoins automatically; entries may be lost.

A learner (common/roles.py) is never a candidate, so it is not asked. It casts no votes either. For its own repair
it only needs the term of the latest leader, which may remember its lost entries, and an intact majority reports that.

*Case 2: entries are lost.* The server records a *goal*: a (term, index) at least as up-to-date (Raft paper, section
5.4.1) as every lost entry that a leader may have counted. If the last entry on disk is readable, it is the goal.
Otherwise the goal is (current term, highest index on disk). After case 1, the disk gives no bound, so the goal is
(adopted term, infinity). If the leader of the goal's term reports that its own log ends earlier, the goal's index is
lowered to match. Without a leader, a survey of the other servers' logs can lower the goal too (survey.py).

The server votes only for a candidate whose log is at least as up-to-date as both its own log and the goal. The proof of
Leader Completeness (section 5.4.3) requires no more of a voter. The repair completes when either condition holds:

- The log is as up-to-date as the goal, whether the entries came from a leader or from a peer (salvage.py).
- The log matches that of the leader of the goal's term up to the goal's index. That leader has every entry committed in
  earlier terms, so any lost entry that the leader lacks was not committed.

By case 1, two incarnations of a server never lead the same term. Only votes therefore need to carry an incarnation; the
term is enough for Appended (which acknowledges entries) and Confirmed (which confirms leadership for reads). A server
may safely forget that it sent those two: case 2 covers Appended, and a restarted server honours any lease that it may
have granted (reads.py). PreVoteReply can only start an election, which is always safe.

AskTerm also tells the leader that entries were lost. Otherwise the leader would keep its old match index and discard
the server's Conflict responses as stale.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from consensus_bench.contract import CORRUPT, LOST, Context, Message, State
from consensus_bench.protocols.common.flow_control import PROBE_BYTES
from consensus_bench.protocols.common.leadership import NEVER
from consensus_bench.protocols.common.quorums import majority
from consensus_bench.protocols.raft.core import LEADER

if TYPE_CHECKING:
    from consensus_bench.protocols.raft.extended import ExtendedRaft

UNKNOWN: Final = -1
"""The term reported by a server that has lost its own vote."""


class AskTerm(Message, frozen=True, gc=False):
    """Disk repair: requests the receiver's term, and reports that the sender's damaged log ends at ``last_index``. The
    reply echoes ``process`` and ``round``, so that stale replies can be recognized."""

    process: int
    last_index: int
    round: int = 0


class TermReply(Message, frozen=True, gc=False):
    """Disk repair: the response to AskTerm.

    ``term`` is UNKNOWN if the sender has lost it. ``leader_index`` is the last log index of a leader, and NEVER
    (infinity) for other servers. ``members`` is the sender's configuration, as bit masks of servers, or empty if the
    sender's disk is damaged.
    """

    process: int
    term: int
    leader_index: int
    members: tuple[int, ...]
    round: int = 0


class Repair(State):
    """The state of a server's disk repair."""

    __slots__ = ("goal", "incarnation", "process", "replies", "round", "vote_lost")

    def __init__(self) -> None:
        self.incarnation = 0
        """The value of ``process`` when this server last found its vote lost; ordinary restarts do not change it. Votes
        for earlier incarnations are ignored."""
        self.goal: tuple[int, int] | None = None
        """The (term, index) that the log must reach (case 2), or None if the log is intact."""
        self.vote_lost = False
        """Whether the vote is lost and the server is still collecting terms (case 1)."""
        self.process = 0
        """Identifies this run of the server; it changes at every restart (``ctx.incarnation``)."""
        self.round = 0
        """The round of AskTerm. A second round is needed if another server has also lost its vote."""
        self.replies: dict[tuple[int, int], TermReply] = {}
        """The replies by (round, server)."""

    def is_damaged(self) -> bool:
        """Whether this server may have forgotten a vote or an entry."""
        return self.vote_lost or self.goal is not None

    def allows_vote(self, last_term: int, last_index: int) -> bool:
        """Return whether a log with this last entry is at least as up-to-date as every lost entry."""
        return not self.is_damaged() or (self.goal is not None and (last_term, last_index) >= self.goal)

    def read_disk(self, raft: ExtendedRaft, ctx: Context, disk: Mapping[Any, Any]) -> None:
        """Load the readable records, and start a repair if any are unreadable."""
        self.process = ctx.incarnation
        log = raft.log
        indexes = sorted(key for key in disk if isinstance(key, int))
        for index in indexes:
            if disk[index] is CORRUPT:
                break
            assert index == log.last_index + 1, f"entry {index} on disk follows {log.last_index}"
            log.entries.append(disk[index])
        raft.membership.learn(raft, log.base_index + 1, log.entries)
        end = indexes[-1] if indexes else 0
        for index in range(log.last_index + 1, end + 1):
            ctx.forget(index)
        raft.salvage.read_disk(ctx, disk, indexes[len(log.entries) :])
        vote = disk.get("vote", (0, None))
        goal = disk.get("repair")
        incarnation = disk.get("incarnation", 0)
        if LOST in disk or CORRUPT in (vote, goal, incarnation):
            self.incarnation = ctx.incarnation
            self.vote_lost = True
            self.send_queries(raft, ctx)
            return
        raft.current_term, raft.voted_for = vote
        self.incarnation = incarnation
        self.goal = goal
        if end > log.last_index:
            term = raft.current_term if disk[end] is CORRUPT else disk[end].term
            if goal is None:
                self.begin(ctx, term, end)
            elif term > goal[0] or end > goal[1]:  # otherwise the goal of the unfinished repair covers this loss too
                self.begin(ctx, raft.current_term, max(end, goal[1]))
        if self.goal is not None:
            self.send_queries(raft, ctx)

    def begin(self, ctx: Context, term: int, index: int) -> None:
        """Record and persist the repair goal."""
        self.goal = (term, index)
        ctx.persist("repair", self.goal)

    def send_queries(self, raft: ExtendedRaft, ctx: Context) -> None:
        """Request terms, report the loss to the leader and fetch unreadable entries. Repeats until the repair
        completes."""
        ctx.broadcast_unsynced(raft.roles.other_voters, self.query(raft))
        ctx.set_timer("ask", raft.election_ns[0])
        if self.goal is not None and raft.salvage.entries:
            raft.salvage.restore(raft, ctx)

    def query(self, raft: ExtendedRaft) -> AskTerm:
        return AskTerm(self.process, raft.log.last_index, self.round)

    def latest_reply(self, server: int) -> TermReply | None:
        """Return the reply of ``server`` in the latest round in which it has replied."""
        return self.replies.get((self.round, server), self.replies.get((0, server)))

    def on_ask_term(self, raft: ExtendedRaft, ctx: Context, source: int, message: AskTerm) -> None:
        """Reply with the current term once it is durable."""
        term = UNKNOWN if self.vote_lost else raft.current_term
        is_leader = raft.role == LEADER
        last_index = raft.log.last_index if is_leader else NEVER
        members = () if self.is_damaged() else raft.membership.members
        ctx.send(source, TermReply(message.process, term, last_index, members, message.round))
        if is_leader:
            self.reset_follower_progress(raft, ctx, source, message.last_index)

    def reset_follower_progress(self, raft: ExtendedRaft, ctx: Context, follower: int, last_index: int) -> None:
        """Reset the leader's progress for a follower that has lost the entries after ``last_index``."""
        if raft.progress[follower].chunk_end and raft.match_index[follower] <= last_index:
            return  # the follower is catching up, and a probe would duplicate the chunk in flight
        raft.match_index[follower] = raft.match_at_retry[follower] = 0
        raft.snapshots.invite(ctx, follower)
        raft._probe(ctx, follower, min(last_index, raft.log.last_index) + 1, PROBE_BYTES)

    def on_term_reply(self, raft: ExtendedRaft, ctx: Context, source: int, message: TermReply) -> None:
        """Collect terms if the vote is lost (case 1). Otherwise, if the sender leads the goal's term, lower the goal to
        the sender's last index (case 2)."""
        if message.process != self.process:
            return
        if self.vote_lost:
            self.replies[message.round, source] = message
            if self.has_enough_replies(raft):
                self.adopt_highest_term(raft, ctx)
        elif self.goal is not None and message.term == self.goal[0] and message.leader_index < self.goal[1]:
            self.begin(ctx, message.term, message.leader_index)

    def has_enough_replies(self, raft: ExtendedRaft) -> bool:
        """Return whether all servers have replied and the intact ones are a majority of every known configuration.

        This server may have lost the current configuration, so it also checks each one reported in a reply. That is
        enough, because a new configuration is stored on a majority of the previous one: either an intact server reports
        the new configuration, or the check already fails for the previous one.
        """
        replies = {
            server: reply for (round_number, server), reply in self.replies.items() if round_number == self.round
        }
        intact = sum(1 << server for server, reply in replies.items() if reply.members)
        known = {*raft.membership.members, *(mask for reply in replies.values() for mask in reply.members)}
        enough = all((intact & mask).bit_count() >= majority(mask.bit_count()) for mask in known)
        return enough and (raft.roles.is_learner or len(replies) == len(raft.roles.other_voters))

    def adopt_highest_term(self, raft: ExtendedRaft, ctx: Context) -> None:
        """Treat the highest reported term as one in which this server has voted, or start a second round."""
        replies = self.replies.values()
        if self.round == 0 and any(reply.term == UNKNOWN for reply in replies):
            self.round = 1
            self.send_queries(raft, ctx)
            return
        term = max(raft.log.last_term, *(reply.term for reply in replies))
        index = min((reply.leader_index for reply in replies if reply.term == term), default=NEVER)
        self.restore_vote(raft, ctx, term, index)

    def restore_vote(self, raft: ExtendedRaft, ctx: Context, term: int, index: int) -> None:
        """Finish case 1 by persisting ``term`` as a term in which this server has voted, and start case 2.

        The caller guarantees that no lost vote elects a leader above ``term``, and that this server acknowledged no
        entry after ``index`` in ``term``.
        """
        raft.barrier.awaited = None
        self.vote_lost = False
        self.replies = {}
        raft.leader = None  # it may lead an earlier term
        raft.current_term = term
        raft.voted_for = raft.me  # prevents another vote in this term
        raft._save_vote(ctx)
        ctx.persist("incarnation", self.incarnation)
        self.begin(ctx, term, index)
        ctx.forget(LOST)
        ctx.set_timer("ask", raft.heartbeat_ns)  # retry soon, because the leader's probes have been ignored so far
        raft.snapshots.install_early(raft, ctx)

    def finish_if_matched(self, raft: ExtendedRaft, ctx: Context, index: int) -> None:
        """Finish the repair if matching the leader's log up to ``index`` meets the goal."""
        assert self.goal is not None
        term, goal = self.goal
        if (raft.current_term == term and index >= goal) or (
            raft.current_term > term and raft.log.term(index) == raft.current_term
        ):
            self.finish(raft, ctx)

    def finish_if_restored(self, raft: ExtendedRaft, ctx: Context) -> None:
        """Finish the repair if salvaged entries have brought the log up to the goal."""
        if self.goal is not None and (raft.log.last_term, raft.log.last_index) >= self.goal:
            self.finish(raft, ctx)

    def finish(self, raft: ExtendedRaft, ctx: Context) -> None:
        """Mark the server as repaired."""
        self.goal = None
        ctx.forget("repair")
        raft.salvage.discard(ctx)
        raft.survey.discard(ctx)
        ctx.cancel_timer("ask")
        ctx.note("repaired")
