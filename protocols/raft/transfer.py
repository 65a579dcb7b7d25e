"""Leadership transfer and CheckQuorum for Raft (Raft thesis, sections 3.10 and 6.2).

*Leadership transfer.* On the admin command ``HandOver``, the leader queues new requests, brings the transferee's log up
to date and sends it TimeoutNow. The transferee skips PreVote, and voters consider its RequestVote even though the
leader is active. If the transfer has not completed after the minimum election timeout, the leader resumes. A transfer
to a non-member or an unresponsive server is rejected immediately.

*CheckQuorum.* Heartbeats show only that a leader can send. A leader that cannot receive, or whose disk has stalled,
would remain leader forever. It therefore steps down if a majority or its own disk has not responded for the minimum
election timeout. By default it checks at every heartbeat and, on stepping down, asks the most up-to-date active
follower to campaign, so that the cluster does not also have to wait for an election timeout.
It also steps down in favour of a follower that would do clearly better (common/health.py).

While the leader's disk is stalled, the followers can commit its entries, but its client responses wait for the disk.
The leader therefore tells its successor which responses are outstanding. The old leader cannot be re-elected during the
stall, because a candidate's term must be durable before it requests votes.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from consensus_bench.contract import Context, HandOver, Message
from consensus_bench.protocols.common.flow_control import chunk_bytes
from consensus_bench.protocols.common.health import Report
from consensus_bench.protocols.common.leadership import NEVER, Leadership, gives_way
from consensus_bench.protocols.common.quorums import majority
from consensus_bench.protocols.common.roles import cannot_lead, mask_of
from consensus_bench.protocols.common.succession import Ready
from consensus_bench.protocols.raft.core import LEADER, PAUSED, PROBE, AppendEntries

if TYPE_CHECKING:
    from consensus_bench.protocols.raft.raft import Raft


class TimeoutNow(Message, frozen=True, gc=False):
    """The leader of ``term`` asks the receiver to start an election immediately."""

    term: int


class Declined(Message, frozen=True, gc=False):
    """Rejects TimeoutNow because the sender has a damaged disk or is not a member."""

    term: int


class Durable(Message, frozen=True, gc=False):
    """A disk probe that the leader sends to itself. Its arrival shows that all earlier writes are durable, and hence
    that the client responses up to ``commit_index`` have been sent."""

    term: int
    commit_index: int


class Resigned(Message, frozen=True, gc=False):
    """The leader of ``term`` has stepped down and asks the receiver to campaign. The next leader must respond to the
    commands committed after index ``answered``."""

    term: int
    answered: int


class Transfer(Leadership):
    """Tracks follower activity and the leadership transfer in progress."""

    __slots__ = ()

    def reset_leader_state(self) -> None:
        """Reset the leader state after stepping down."""
        self.heartbeats_since_response = [0] * len(self.heartbeats_since_response)
        self.transferee = None

    # --- leadership transfer ------------------------------------------------------------------------------------------

    def on_hand_over(self, raft: Raft, ctx: Context, message: HandOver) -> None:
        """Start the requested transfer, or record why it is rejected."""
        to = self.next_leader(raft) if message.to is None else message.to
        why = cannot_lead(raft.options, to) or self.rejection_reason(raft.role == LEADER, raft.others, to)
        if not why and to is not None and not raft.membership.will_be_member(to):
            why = "the transfer target is not a member"
        if why:
            ctx.note(f"refused: {why}", message)
        elif to is not None:
            self.start(raft, ctx, to)

    def next_leader(self, raft: Raft) -> int | None:
        """Choose a successor among the full voters: active ones first, then preferred leaders that have been sent the
        whole log, then up-to-date, then nearby ones. Return None if there is none."""
        succession, log_ends = raft.succession, raft.match_index[:]
        for server in succession.preferred:
            if server in raft.replicating and not succession.is_unready(server):
                log_ends[server] = NEVER
        members = [server for server in succession.candidates() if raft.membership.will_be_member(server)]
        return self.best_transferee(members, log_ends)

    def on_ready(self, raft: Raft, ctx: Context, source: int, message: Ready) -> None:
        """Start a transfer if the sender should lead (common/succession.py). Only a witness does so during a
        membership change, which a new leader might abort."""
        if raft.role != LEADER or self.transferee is not None or not raft.membership.will_be_member(source):
            return
        is_due = raft.succession.is_due(ctx, source, message)
        is_timely = raft.health.approves(source) and not raft.membership.is_changing(raft)
        if is_due and (raft.roles.is_witness or is_timely):
            raft.succession.record_attempt(ctx, source)
            self.start(raft, ctx, source)

    def start(self, raft: Raft, ctx: Context, to: int) -> None:
        """Start a transfer. New requests are queued while replication of the log continues."""
        self.transferee = to
        ctx.cancel_timer("batch")
        ctx.set_timer("transfer", raft.election_ns[0])
        if raft.thrifty is not None:
            raft.thrifty.collect(raft, ctx)
        self.maybe_send_timeout_now(raft, ctx, to)

    def maybe_send_timeout_now(self, raft: Raft, ctx: Context, follower: int) -> None:
        """Send TimeoutNow if ``follower`` is the transferee and has the whole log. The transferee can then campaign at
        any time, so the leader's read lease is revoked for the rest of the term."""
        if follower == self.transferee and raft.match_index[follower] == raft.log.last_index:
            raft.reads.revoke_lease()
            ctx.send_unsynced(follower, TimeoutNow(raft.current_term))

    def on_timeout_now(self, raft: Raft, ctx: Context, source: int, message: TimeoutNow) -> None:
        """Start an election, or decline if this server is not eligible. Ignore a stale request."""
        if source == raft.leader and message.term == raft.current_term:
            if raft._may_campaign():
                raft._campaign(ctx, transfer=True)
            else:
                ctx.send_unsynced(source, Declined(message.term))

    def on_declined(self, raft: Raft, ctx: Context, source: int, message: Declined) -> None:
        """Abort the transfer because the transferee is not eligible."""
        if message.term == raft.current_term and source == self.transferee:
            ctx.cancel_timer("transfer")
            self.fail(raft, ctx, "the transfer target is not eligible to become leader")

    def fail(self, raft: Raft, ctx: Context, why: str) -> None:
        """Abort the transfer and resume serving requests."""
        ctx.note(f"refused: {why}", HandOver(self.transferee))
        self.transferee = None
        raft._resume(ctx)

    # --- CheckQuorum --------------------------------------------------------------------------------------------------

    def check_quorum(self, raft: Raft, ctx: Context) -> None:
        """Record that a heartbeat interval has passed, probe the disk, and check the quorum unless a separate timer
        does so."""
        self.tick()
        if raft.options.heartbeats_skip_disk:
            self.heartbeats_since_response[raft.me] = 0
        ctx.send(raft.me, Durable(raft.current_term, raft.commit_index))
        faster = [server for server in raft.health.urgent_successors(ctx) if raft.membership.will_be_member(server)]
        successor = self.best_transferee(faster, raft.match_index) if faster else None
        if successor is not None and gives_way(raft.options):
            self._step_down(raft, ctx, successor)
        elif not raft.options.periodic_quorum_check:
            self.require_quorum(raft, ctx, self.quorum_heartbeats(raft))

    def quorum_heartbeats(self, raft: Raft) -> int:
        """Return the number of heartbeats for which a leader stays without a quorum."""
        share: float = raft.options.quorum_timeout_share
        return math.ceil(share * self.election_timeout_heartbeats)

    def require_quorum(self, raft: Raft, ctx: Context, max_silence: int) -> None:
        """Step down unless a quorum and the leader's own disk have responded within ``max_silence`` heartbeats."""
        responsive = sum(
            1 << server for server, missed in enumerate(self.heartbeats_since_response) if missed <= max_silence
        )
        if not (responsive >> raft.me & 1 and raft._is_quorum(responsive)):
            self.resign(raft, ctx)

    def resign(self, raft: Raft, ctx: Context) -> None:
        """Step down, unless no other member can lead. With ``transfer_on_step_down``, ask a successor to campaign."""
        to = self.next_leader(raft)
        if to is not None:
            self._step_down(raft, ctx, to)

    def _step_down(self, raft: Raft, ctx: Context, successor: int) -> None:
        ctx.note("suspected")
        raft.become_follower(ctx)
        if raft.options.transfer_on_step_down:
            ctx.send_unsynced(successor, Resigned(raft.current_term, self.responded_upto))

    def on_durable(self, raft: Raft, message: Durable) -> None:
        """Record that the leader's own disk is responsive."""
        if message.term == raft.current_term and raft.role == LEADER:
            self.heartbeats_since_response[raft.me] = 0
            self.responded_upto = message.commit_index

    def on_resigned(self, raft: Raft, ctx: Context, source: int, message: Resigned) -> None:
        """Record the outstanding client responses, then proceed as for TimeoutNow."""
        if source == raft.leader and message.term == raft.current_term:
            self.respond_from = message.answered + 1
            self.on_timeout_now(raft, ctx, source, TimeoutNow(message.term))

    def respond_for_previous_leader(self, raft: Raft, ctx: Context) -> None:
        """Send the client responses that the previous leader reported as outstanding in Resigned."""
        first = max(self.respond_from, raft.log.base_index + 1)
        self.respond_from = NEVER
        for entry in raft.log.slice(first, raft.commit_index + 1 - first) if first <= raft.commit_index else ():
            if entry.command.kind != "noop":
                ctx.answer(entry.command)

    # --- health (common/health.py) ---------------------------------------------------------------------------------

    def check_health(self, raft: Raft, ctx: Context) -> None:
        """Time the replication of entries, and check possible successors if it is late. Called at each heartbeat."""
        if raft.roles.is_witness:
            return
        raft.health.ignored = mask_of([server for server in raft.roles.voters if not raft.membership.includes(server)])
        successors: list[int] = []
        if gives_way(raft.options):
            successors = [server for server in raft.roles.successors if raft.membership.will_be_member(server)]
            raft.health.time_commands(ctx, raft.log.last_index, raft.match_index)
            raft.health.late |= self.silent()
        raft.health.check_peers(ctx, successors, list(raft.succession.healthy))

    def on_report(self, raft: Raft, ctx: Context, source: int, message: Report) -> None:
        """Step down if the sender would do clearly better, and can be sent what it needs to win."""
        if raft.role != LEADER:
            return
        members = [server for server in raft.roles.voters if raft.membership.includes(server)]
        quorum_ns = raft.health.quorum_ns(message, members, majority(len(members)))
        is_better = raft.health.should_give_way(ctx, source, message, quorum_ns, ~mask_of(raft.options.witnesses))
        is_free = self.transferee is None and not raft.membership.is_changing(raft)
        if is_better and gives_way(raft.options) and is_free and _is_nearly_up_to_date(raft, ctx, source):
            _bring_up_to_date(raft, ctx, source)
            self._step_down(raft, ctx, source)


def _last_sent(raft: Raft, follower: int) -> int:
    """Return the last index that ``follower`` is known to have been sent."""
    if follower in raft.replicating:
        return raft.log.last_index
    progress, match = raft.progress[follower], raft.match_index[follower]
    return max(progress.next_index - 1, match) if progress.state == PAUSED else match


def _end_of_next_chunk(raft: Raft, ctx: Context, follower: int) -> int:
    """Return the last index that ``follower`` has if it is sent one more chunk. A longer burst would delay Resigned."""
    sent = _last_sent(raft, follower)
    return sent + raft.log.count_fitting(sent + 1, raft.log.last_index - sent, chunk_bytes(ctx))


def _is_nearly_up_to_date(raft: Raft, ctx: Context, follower: int) -> bool:
    """Return whether one more chunk gives ``follower`` all that is committed or was sent to a voter, so it can win.

    The rest of the log does not count: flow control can hold back ever more of it for as long as a slow server leads.
    """
    needs_snapshot = _last_sent(raft, follower) < raft.log.base_index or ctx.snapshot_in_flight(follower)
    if needs_snapshot or raft.progress[follower].state == PROBE:
        return False
    voters = [server for server in raft.others if raft.membership.includes(server)]
    sent = [_last_sent(raft, voter) for voter in voters]
    return _end_of_next_chunk(raft, ctx, follower) >= max([raft.commit_index, *sent])


def _bring_up_to_date(raft: Raft, ctx: Context, successor: int) -> None:
    """Send ``successor`` its unacknowledged entries and one more chunk, which is usually the rest of the log.

    The entries bypass flow control and the disk, because Resigned must not overtake them. Those beyond the chunk are
    lost, as in any leader change.
    """
    if successor in raft.replicating and not raft.writes_first:
        return
    log, end = raft.log, _end_of_next_chunk(raft, ctx, successor)
    for previous in range(max(raft.match_index[successor], log.base_index), end, raft.max_entries):
        entries = log.slice(previous + 1, min(raft.max_entries, end - previous))
        message = AppendEntries(raft.current_term, previous, log.term(previous), entries, raft.commit_index)
        ctx.send_unsynced(successor, message)
