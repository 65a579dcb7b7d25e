"""Leadership transfer and CheckQuorum for Multi-Paxos (after the Raft thesis, sections 3.10 and 6.2).

*Leadership transfer.* On the admin command ``HandOver``, the leader queues new requests, waits until all its proposals
are chosen and sends TakeOver. The transferee learns those slots and campaigns immediately. If the transfer has not
completed after the minimum election timeout, the leader resumes. A transfer to an invalid or unresponsive replica is
rejected immediately.

The leader's lease (leases.py) would block promises to the transferee. TakeOver can arrive arbitrarily late, so the
leader revokes its lease for the rest of its ballot and serves reads through the log. The transferee's Prepare tells the
acceptors to ignore (waive) leases granted up to that ballot. Later leases stay valid, because the old leader may have
been re-elected in the meantime.

*CheckQuorum.* Heartbeats show only that a leader can send. A leader that cannot receive, or whose disk has stalled,
would remain leader forever. It therefore steps down if a phase-2 quorum or its own disk has not responded for the
minimum election timeout. It checks at every heartbeat and, on stepping down, asks another replica to campaign. The
cluster then does not also have to wait for an election timeout.

While the leader's disk is stalled, the other acceptors can choose its proposals. Without ``respond_on_quorum``, its
client responses wait for the disk, so it tells its successor which may be outstanding. The old leader cannot be
re-elected during the stall, because a ballot must be durable before Prepare is sent.
"""

from typing import TYPE_CHECKING

from consensus_bench.contract import Ballot, Context, HandOver, Message
from consensus_bench.protocols.common.leadership import NEVER
from consensus_bench.protocols.common.roles import cannot_lead
from consensus_bench.protocols.common.slots import FIRST_SLOT
from consensus_bench.protocols.common.succession import Ready
from consensus_bench.protocols.multi_paxos.core import LEADER
from consensus_bench.protocols.multi_paxos.health import HealthRule

if TYPE_CHECKING:
    from consensus_bench.protocols.multi_paxos.extended import ExtendedMultiPaxos


class TakeOver(Message, frozen=True, gc=False):
    """Leadership transfer: the leader of ``ballot`` asks the receiver to campaign once it has learned all slots below
    ``committed``."""

    ballot: Ballot
    committed: int


class Declined(Message, frozen=True, gc=False):
    """Leadership transfer: rejects TakeOver because the sender has lost its state (repair/) or restarted less than a
    lease period ago."""

    ballot: Ballot


class Resigned(Message, frozen=True, gc=False):
    """CheckQuorum and the health rule: the leader of ``ballot`` has stepped down and asks the receiver to campaign. The
    next leader must respond to the commands chosen from slot ``answered`` on."""

    ballot: Ballot
    answered: int


class Durable(Message, frozen=True, gc=False):
    """CheckQuorum: the leader sends this to itself to check its disk. Its arrival shows that all earlier writes are
    durable, and hence that the client responses for the slots below ``committed`` have been sent."""

    ballot: Ballot
    committed: int


class Alive(Message, frozen=True, gc=False):
    """Acknowledges a Heartbeat for CheckQuorum. It is sent after earlier writes are durable, and not at all by a
    replica that has lost its state (repair/)."""

    ballot: Ballot


class Transfer(HealthRule):
    """Tracks follower activity and both sides of a leadership transfer. The health rule shares this state."""

    __slots__ = ("heartbeats_as_leader", "offer", "offered", "waives")

    def __init__(self, size: int, election_timeout_ns: int, heartbeat_ns: int) -> None:
        super().__init__(size, election_timeout_ns, heartbeat_ns)
        self.responded_upto = FIRST_SLOT
        self.heartbeats_as_leader = 0
        """Heartbeats since this leader's election. This caps each follower's count of missed heartbeats, so that a new
        leader does not step down immediately."""
        self.offered = False
        """Whether TakeOver has been sent."""
        self.offer: TakeOver | None = None
        """The current leader's TakeOver, held until this replica has caught up."""
        self.waives: Ballot = (0, 0)
        """Sent in this candidate's Prepare: acceptors ignore the leases that they granted up to this ballot."""

    # --- leadership transfer: the leader ------------------------------------------------------------------------------

    def on_hand_over(self, paxos: ExtendedMultiPaxos, ctx: Context, message: HandOver) -> None:
        """Start the requested transfer, or record why it is rejected."""
        to = self.best_transferee(paxos.succession.candidates()) if message.to is None else message.to
        reason = cannot_lead(paxos.options, to) or self.rejection_reason(paxos.role == LEADER, paxos.others, to)
        if reason:
            ctx.note(f"refused: {reason}", message)
        elif to is not None:
            self.start(paxos, ctx, to)

    def on_ready(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: Ready) -> None:
        """Start a transfer if the sender should lead (common/succession.py)."""
        if paxos.role != LEADER or self.transferee is not None:
            return
        if paxos.succession.is_due(ctx, source, message) and paxos.health.approves(source):
            paxos.succession.record_attempt(ctx, source)
            self.start(paxos, ctx, source)

    def start(self, paxos: ExtendedMultiPaxos, ctx: Context, to: int) -> None:
        """Start a transfer. TakeOver is sent once the proposals in flight are chosen."""
        self.transferee = to
        paxos.window = 0  # queue new requests instead of proposing them
        ctx.set_timer("transfer", paxos.election_ns[0])
        paxos._plan_wake()
        self.offer_if_ready(paxos, ctx)

    def awaited_slot(self, paxos: ExtendedMultiPaxos) -> int:
        """Return the ``slot_out`` at which all proposals are chosen and TakeOver can be sent."""
        return paxos.next_slot if self.transferee is not None and not self.offered else NEVER

    def offer_if_ready(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Send TakeOver if all proposals are chosen."""
        if paxos.slot_out >= self.awaited_slot(paxos):
            self.send_offer(paxos, ctx)

    def send_offer(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Revoke the lease and send TakeOver. The transferee can then be elected at any time."""
        assert self.transferee is not None
        self.offered = True
        paxos.leases.revoke(paxos, ctx)
        ctx.send_unsynced(self.transferee, TakeOver(paxos.promised, paxos.slot_out))

    def on_declined(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: Declined) -> None:
        """Abort the transfer because the transferee is not eligible."""
        if source == self.transferee and message.ballot == paxos.promised:
            ctx.cancel_timer("transfer")
            self.fail(paxos, ctx, "the transfer target is not eligible to become leader")

    def fail(self, paxos: ExtendedMultiPaxos, ctx: Context, why: str) -> None:
        """Abort the transfer and resume serving requests."""
        ctx.note(f"refused: {why}", HandOver(self.transferee))
        self.end(paxos)
        paxos._propose_queued(ctx, partial=True)

    def end(self, paxos: ExtendedMultiPaxos) -> None:
        """Clear the transfer and allow new proposals again."""
        self.transferee = None
        self.offered = False
        paxos.window = paxos.options.window
        paxos._plan_wake()

    # --- leadership transfer: the transferee --------------------------------------------------------------------------

    def on_take_over(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: TakeOver) -> None:
        """Catch up and campaign, or decline if this replica is not eligible. Ignore a stale request."""
        if source != paxos.leader:
            return
        if not self.may_take_over(paxos, ctx):
            ctx.send_unsynced(source, Declined(message.ballot))
        elif message.ballot == paxos.promised:
            self.offer = message
            paxos._learn_committed(ctx, source, message.ballot, message.committed)
            self.accept_if_ready(paxos, ctx)

    def may_take_over(self, paxos: ExtendedMultiPaxos, ctx: Context) -> bool:
        """Return whether this replica may campaign now. A lease that it granted before a restart cannot be waived."""
        return paxos._may_campaign() and ctx.clock_ns >= paxos.leases.no_promises_until_ns

    def accept_if_ready(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Campaign once all slots that TakeOver requires are executed."""
        offer = self.offer
        if offer is not None and offer.ballot == paxos.promised and paxos.slot_out >= offer.committed:
            paxos._campaign(ctx)

    def use_offer(self, paxos: ExtendedMultiPaxos) -> None:
        """Consume the pending TakeOver at the start of a campaign, and record which leases it waives."""
        offer = self.offer
        self.offer = None
        self.waives = offer.ballot if offer is not None and offer.ballot == paxos.promised else (0, 0)

    # --- CheckQuorum --------------------------------------------------------------------------------------------------

    def on_elected(self, paxos: ExtendedMultiPaxos) -> None:
        """Reset activity tracking after an election."""
        self.begin(paxos.promises, paxos.slot_out)
        self.heartbeats_as_leader = 0

    def check_quorum(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Record that a heartbeat interval has passed, and check the leader's disk and its quorum."""
        self.heartbeats_as_leader += 1
        self.tick()
        ctx.send(paxos.me, Durable(paxos.promised, paxos.slot_out))
        successor = self._urgent_successor(paxos, ctx)
        if successor is None:
            paxos._check_quorum_at_heartbeat(ctx)
        else:
            self._step_down(paxos, ctx, successor)

    def require_quorum(self, paxos: ExtendedMultiPaxos, ctx: Context, max_silence: int) -> None:
        """Step down unless a quorum and the leader's own disk have responded within ``max_silence`` heartbeats."""
        responsive = [
            min(missed, self.heartbeats_as_leader) <= max_silence for missed in self.heartbeats_since_response
        ]
        if not responsive[paxos.me] or sum([responsive[r] for r in paxos.everyone]) < paxos.phase2_quorum:
            self.resign(paxos, ctx)

    def on_alive(self, paxos: ExtendedMultiPaxos, source: int, message: Alive) -> None:
        """Mark the sender as active."""
        if paxos.role == LEADER and message.ballot == paxos.promised:
            self.heartbeats_since_response[source] = 0

    def on_durable(self, paxos: ExtendedMultiPaxos, message: Durable) -> None:
        """Record that the leader's own disk is responsive."""
        if paxos.role == LEADER and message.ballot == paxos.promised:
            self.heartbeats_since_response[paxos.me] = 0
            self.responded_upto = message.committed

    def resign(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Step down and ask a successor to campaign, unless no other replica can lead."""
        to = self.best_transferee(paxos.succession.candidates())
        if to is not None:
            self._step_down(paxos, ctx, to)

    def _step_down(self, paxos: ExtendedMultiPaxos, ctx: Context, successor: int) -> None:
        ctx.note("suspected")
        paxos._follow(ctx, paxos.promised, None)
        paxos._ask_to_campaign(ctx, successor)

    def on_resigned(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: Resigned) -> None:
        """Campaign without catching up from the failed leader, and record its outstanding client responses."""
        if source == paxos.leader and message.ballot == paxos.promised:
            self.on_take_over(paxos, ctx, source, TakeOver(message.ballot, FIRST_SLOT))
            self.respond_from = message.answered

    def respond_for_previous_leader(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Send the client responses that the previous leader reported as outstanding in Resigned."""
        first = max(self.respond_from, paxos.log.first)
        self.respond_from = NEVER
        if first >= paxos.slot_out:
            return
        for command in paxos.log.values(first, paxos.slot_out):
            if command.kind != "noop":
                ctx.answer(command)
