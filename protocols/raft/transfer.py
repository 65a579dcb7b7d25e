"""Leadership transfer and CheckQuorum for Raft (Raft thesis, sections 3.10 and 6.2).

*Leadership transfer.* On the admin command ``HandOver``, the leader queues new requests, brings the transferee's log up
to date and sends it TimeoutNow. The transferee skips PreVote, and voters consider its RequestVote even though the
leader is active. If the transfer has not completed after the minimum election timeout, the leader resumes. A transfer
to a non-member or an unresponsive server is rejected immediately.

*CheckQuorum.* Heartbeats show only that a leader can send. A leader that cannot receive, or whose disk has stalled,
would remain leader forever. It therefore steps down if a majority or its own disk has not responded for the minimum
election timeout. It checks at every heartbeat and, on stepping down, asks the most up-to-date active follower to
campaign, so that the cluster does not also have to wait for an election timeout.

While the leader's disk is stalled, the followers can commit its entries. Without ``respond_on_quorum``, its client
responses wait for the disk, so it tells its successor which may be outstanding. The old leader cannot be re-elected
during the stall, because a candidate's term must be durable before it requests votes.
"""

import math
from typing import TYPE_CHECKING

from consensus_bench.contract import Context, HandOver, Message
from consensus_bench.protocols.common.leadership import NEVER
from consensus_bench.protocols.common.roles import cannot_lead
from consensus_bench.protocols.common.succession import Ready
from consensus_bench.protocols.raft.core import LEADER
from consensus_bench.protocols.raft.health import HealthRule

if TYPE_CHECKING:
    from consensus_bench.protocols.raft.extended import ExtendedRaft


class TimeoutNow(Message, frozen=True, gc=False):
    """Leadership transfer: the leader of ``term`` asks the receiver to start an election immediately."""

    term: int


class Declined(Message, frozen=True, gc=False):
    """Leadership transfer: rejects TimeoutNow because the sender has a damaged disk or is not a member."""

    term: int


class Durable(Message, frozen=True, gc=False):
    """CheckQuorum: the leader sends this to itself to check its disk. Its arrival shows that all earlier writes are
    durable, and hence that the client responses up to ``commit_index`` have been sent."""

    term: int
    commit_index: int


class Resigned(Message, frozen=True, gc=False):
    """CheckQuorum and the health rule: the leader of ``term`` has stepped down and asks the receiver to campaign. The
    next leader must respond to the commands committed after index ``answered``."""

    term: int
    answered: int


class Transfer(HealthRule):
    """Tracks follower activity and the leadership transfer in progress. The health rule shares this state."""

    __slots__ = ()

    def reset_leader_state(self) -> None:
        """Reset the leader state after stepping down."""
        self.heartbeats_since_response = [0] * len(self.heartbeats_since_response)
        self.transferee = None

    # --- leadership transfer ------------------------------------------------------------------------------------------

    def on_hand_over(self, raft: ExtendedRaft, ctx: Context, message: HandOver) -> None:
        """Start the requested transfer, or record why it is rejected."""
        to = self.next_leader(raft) if message.to is None else message.to
        why = cannot_lead(raft.options, to) or self.rejection_reason(raft.role == LEADER, raft.others, to)
        if not why and to is not None and not raft.membership.will_be_member(to):
            why = "the transfer target is not a member"
        if why:
            ctx.note(f"refused: {why}", message)
        elif to is not None:
            self.start(raft, ctx, to)

    def next_leader(self, raft: ExtendedRaft) -> int | None:
        """Choose a successor among the full voters: active ones first, then preferred leaders that have been sent the
        whole log, then up-to-date, then nearby ones. Return None if there is none."""
        succession = raft.succession
        log_ends = raft.match_index[:]
        for server in succession.preferred:
            if server in raft.replicating and not succession.is_unready(server):
                log_ends[server] = NEVER
        members = [server for server in succession.candidates() if raft.membership.will_be_member(server)]
        return self.best_transferee(members, log_ends)

    def on_ready(self, raft: ExtendedRaft, ctx: Context, source: int, message: Ready) -> None:
        """Start a transfer if the sender should lead (common/succession.py). Only a witness does so during a
        membership change, which a new leader might abort."""
        if raft.role != LEADER or self.transferee is not None or not raft.membership.will_be_member(source):
            return
        is_due = raft.succession.is_due(ctx, source, message)
        is_timely = raft.health.approves(source) and not raft.membership.is_changing(raft)
        if is_due and (raft.roles.is_witness or is_timely):
            raft.succession.record_attempt(ctx, source)
            self.start(raft, ctx, source)

    def start(self, raft: ExtendedRaft, ctx: Context, to: int) -> None:
        """Start a transfer. New requests are queued while replication of the log continues."""
        self.transferee = to
        ctx.cancel_timer("batch")
        ctx.set_timer("transfer", raft.election_ns[0])
        if raft.thrifty is not None:
            raft.thrifty.collect(raft, ctx)
        self.maybe_send_timeout_now(raft, ctx, to)

    def maybe_send_timeout_now(self, raft: ExtendedRaft, ctx: Context, follower: int) -> None:
        """Send TimeoutNow if ``follower`` is the transferee and has the whole log. The transferee can then campaign at
        any time, so the leader's read lease is revoked for the rest of the term."""
        if follower == self.transferee and raft.match_index[follower] == raft.log.last_index:
            raft.reads.revoke_lease()
            ctx.send_unsynced(follower, TimeoutNow(raft.current_term))

    def on_timeout_now(self, raft: ExtendedRaft, ctx: Context, source: int, message: TimeoutNow) -> None:
        """Start an election, or decline if this server is not eligible. Ignore a stale request."""
        if source == raft.leader and message.term == raft.current_term:
            if raft._may_campaign():
                raft._campaign(ctx, transfer=True)
            else:
                ctx.send_unsynced(source, Declined(message.term))

    def on_declined(self, raft: ExtendedRaft, ctx: Context, source: int, message: Declined) -> None:
        """Abort the transfer because the transferee is not eligible."""
        if message.term == raft.current_term and source == self.transferee:
            ctx.cancel_timer("transfer")
            self.fail(raft, ctx, "the transfer target is not eligible to become leader")

    def fail(self, raft: ExtendedRaft, ctx: Context, why: str) -> None:
        """Abort the transfer and resume serving requests."""
        ctx.note(f"refused: {why}", HandOver(self.transferee))
        self.transferee = None
        raft._resume(ctx)

    # --- CheckQuorum --------------------------------------------------------------------------------------------------

    def check_quorum(self, raft: ExtendedRaft, ctx: Context) -> None:
        """Record that a heartbeat interval has passed, and check the leader's disk and its quorum."""
        self.tick()
        raft._check_own_disk(ctx)
        successor = self._urgent_successor(raft, ctx)
        if successor is None:
            raft._check_quorum_at_heartbeat(ctx)
        else:
            self._step_down(raft, ctx, successor)

    def quorum_heartbeats(self, raft: ExtendedRaft) -> int:
        """Return the number of heartbeats for which a leader stays without a quorum."""
        return math.ceil(raft._quorum_timeout_share() * self.election_timeout_heartbeats)

    def require_quorum(self, raft: ExtendedRaft, ctx: Context, max_silence: int) -> None:
        """Step down unless a quorum and the leader's own disk have responded within ``max_silence`` heartbeats."""
        responsive = sum(
            1 << server for server, missed in enumerate(self.heartbeats_since_response) if missed <= max_silence
        )
        if not (responsive >> raft.me & 1 and raft._is_quorum(responsive)):
            self.resign(raft, ctx)

    def resign(self, raft: ExtendedRaft, ctx: Context) -> None:
        """Step down and ask a successor to campaign, unless no other member can lead."""
        to = self.next_leader(raft)
        if to is not None:
            self._step_down(raft, ctx, to)

    def _step_down(self, raft: ExtendedRaft, ctx: Context, successor: int) -> None:
        ctx.note("suspected")
        raft.become_follower(ctx)
        raft._ask_to_campaign(ctx, successor)

    def on_durable(self, raft: ExtendedRaft, message: Durable) -> None:
        """Record that the leader's own disk is responsive."""
        if message.term == raft.current_term and raft.role == LEADER:
            self.heartbeats_since_response[raft.me] = 0
            self.responded_upto = message.commit_index

    def on_resigned(self, raft: ExtendedRaft, ctx: Context, source: int, message: Resigned) -> None:
        """Record the outstanding client responses, then proceed as for TimeoutNow."""
        if source == raft.leader and message.term == raft.current_term:
            self.respond_from = message.answered + 1
            self.on_timeout_now(raft, ctx, source, TimeoutNow(message.term))

    def respond_for_previous_leader(self, raft: ExtendedRaft, ctx: Context) -> None:
        """Send the client responses that the previous leader reported as outstanding in Resigned."""
        first = max(self.respond_from, raft.log.base_index + 1)
        self.respond_from = NEVER
        if first > raft.commit_index:
            return
        for entry in raft.log.slice(first, raft.commit_index + 1 - first):
            if entry.command.kind != "noop":
                ctx.answer(entry.command)
