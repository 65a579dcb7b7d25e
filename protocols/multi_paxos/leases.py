"""Lease reads for Multi-Paxos (option ``reads = "lease"``).

These are the master leases of Chandra, Griesemer and Redstone, "Paxos Made Live" (2007), section 5.2. No other replica
can become leader during a lease, so the holder can serve reads from its state machine.

- A replica that grants a lease (a grantor) sends no Promise to another candidate for ``lease_ms`` on its own clock. The
  leader counts from when it *sent* the request, and shortens the lease by ``clock_drift_bound``. Reads can be stale if
  clock rates differ by more than that, or if a clock steps: the leader's back, which prolongs its lease, or a
  grantor's forward, which ends its promise early. A constant offset is harmless.
- The grantors must intersect every phase-1 quorum. That takes N - Q1 + 1 grants, where N is the number of acceptors and
  Q1 is the size of a phase-1 quorum.
- A restarted replica has forgotten its grants, so it makes no promise for one lease period. This applies even to a
  candidate to which it has granted a lease since the restart, because a forgotten lease may belong to another leader
  with a higher ballot.
- A new leader serves no read until it has executed all slots recovered in phase 1.
- A lease that is shorter than the round trip to its grantors has expired when it is granted. The waiting reads then go
  through the log, which needs no lease. The grants cannot vouch for them: they may be older than the reads.
"""

from typing import TYPE_CHECKING, ClassVar, Final

from consensus_bench.contract import Ballot, Command, Context, Message, State
from consensus_bench.protocols.common.forwarded_reads import ForwardedReads
from consensus_bench.protocols.common.leadership import NEVER, NO_LEASE
from consensus_bench.protocols.common.slots import FIRST_SLOT
from consensus_bench.protocols.multi_paxos.core import LEADER

if TYPE_CHECKING:
    from consensus_bench.protocols.multi_paxos.extended import ExtendedMultiPaxos
    from consensus_bench.protocols.multi_paxos.options import MultiPaxosOptions

NO_HOLDER: Final = -1


class Extend(Message, frozen=True, gc=False):
    """Leases: the leader of ``ballot`` requests a lease. ``round`` numbers the requests."""

    ballot: Ballot
    round: int


class Extended(Message, frozen=True, gc=False):
    """Leases: grants the lease requested in ``round``."""

    ballot: Ballot
    round: int


class Leases(State):
    """The leases that a replica has granted or holds, and the reads that wait for one."""

    __slots__ = (
        "awaiting_lease",
        "awaiting_recovery",
        "confirmed",
        "forwarded",
        "granted_ballot",
        "granted_until_ns",
        "holder",
        "lease_end_ns",
        "lease_ns",
        "may_lease",
        "no_promises_until_ns",
        "promise_ns",
        "quorum",
        "recovered",
        "round",
        "round_sent_ns",
    )  # fmt: skip
    constants: ClassVar[tuple[str, ...]] = ("lease_ns", "promise_ns", "quorum")

    def __init__(self, size: int, phase1_quorum: int, options: MultiPaxosOptions) -> None:
        self.promise_ns = options.lease_duration_ns() if options.reads == "lease" else 0
        """Lease duration for the grantor, or 0 if leases are disabled."""
        self.lease_ns = int(self.promise_ns / (1 + options.clock_drift_bound))
        """Lease duration for the leader, shortened to allow for clock drift."""
        self.quorum = size - len(options.learners) - phase1_quorum + 1
        """The fewest grantors that intersect every phase-1 quorum."""

        # Grantor state.
        self.holder = NO_HOLDER
        """The holder of the latest lease granted. The lease expires at the local time ``granted_until_ns``."""
        self.granted_until_ns = NO_LEASE
        self.granted_ballot: Ballot = (0, 0)
        self.no_promises_until_ns = NO_LEASE
        """Local time at which all leases granted before the last restart have expired."""
        self.forwarded = ForwardedReads()
        """Reads that have been forwarded or that wait for a leader."""

        # Leader state.
        self.recovered = FIRST_SLOT
        """All slots chosen under earlier leaders are below this one."""
        self.round = 0
        """Number of the latest lease request."""
        self.awaiting_recovery: list[Command] = []
        """Reads that wait until everything below ``recovered`` is executed."""
        self.reset_leader_state(size)

    def reset_leader_state(self, size: int) -> None:
        """Reset the state that a leader keeps for one ballot."""
        self.lease_end_ns = NO_LEASE
        self.may_lease = self.promise_ns > 0
        self.confirmed = [0] * size
        """For each replica, the latest request that it has granted."""
        self.round_sent_ns: dict[int, int] = {}
        """Send times of the requests that a quorum has not yet granted."""
        self.awaiting_lease: list[Command] = []
        """Reads that wait for a lease."""
        self.forwarded.received.clear()

    # --- reads --------------------------------------------------------------------------------------------------------

    def on_read(self, paxos: ExtendedMultiPaxos, ctx: Context, command: Command) -> None:
        """Serve the read on the leader. Other replicas forward it and keep a copy in case the leader fails."""
        if paxos.leader == paxos.me:
            self.serve(paxos, ctx, command)
        else:
            self.forwarded.keep(command, paxos.options.queue_limit)
            if paxos.leader is not None:
                paxos._forward(ctx, paxos.leader, command)

    def serve(self, paxos: ExtendedMultiPaxos, ctx: Context, command: Command) -> None:
        """Serve a read once the lease is valid and the recovered slots are executed. After the lease has been revoked,
        reads go through the log. With ``reads = "index"``, a confirmation round replaces the lease."""
        if not self.promise_ns:
            paxos.read_index.serve(paxos, ctx, command)
        elif not self.may_lease:
            paxos._submit(ctx, command)
        elif ctx.clock_ns >= self.lease_end_ns:
            self.awaiting_lease.append(command)
        elif not self.has_recovered(paxos):
            self.awaiting_recovery.append(command)
            paxos.wake_at = min(paxos.wake_at, self.recovered)
        else:
            ctx.read(command)
            ctx.answer(command)

    def has_recovered(self, paxos: ExtendedMultiPaxos) -> bool:
        """Return whether all slots chosen under earlier leaders are executed."""
        return paxos.slot_out >= self.recovered

    def awaited_slot(self) -> int:
        """Return the value that ``slot_out`` (the next slot to execute) must reach before the reads in
        ``awaiting_recovery`` can be served, or NEVER if there are no such reads."""
        return self.recovered if self.awaiting_recovery else NEVER

    def serve_recovered(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Serve the waiting reads once the recovered slots are executed."""
        if self.awaiting_recovery and paxos.slot_out >= self.recovered:
            reads = self.awaiting_recovery
            self.awaiting_recovery = []
            for command in reads:
                self.on_read(paxos, ctx, command)

    def report_answered(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Tell the followers at each heartbeat which of their forwarded reads are answered."""
        if self.forwarded.received:
            reads = [*self.awaiting_lease, *self.awaiting_recovery, *[read for _, read in paxos.read_index.unconfirmed]]
            waiting = {(read.client, read.sequence) for read in reads}
            self.forwarded.report(ctx, waiting | paxos.pending)

    # --- the leader ---------------------------------------------------------------------------------------------------

    def begin(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Request the first lease, after the new leader has re-proposed the values from phase 1."""
        self.recovered = paxos.next_slot
        self.extend(paxos, ctx)

    def extend(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Grant the lease locally and request it from the other acceptors."""
        if self.may_lease:
            self.round += 1
            self.round_sent_ns[self.round] = ctx.clock_ns
            self.grant(paxos, ctx, paxos.me)
            ctx.broadcast_unsynced(paxos.acceptors, Extend(paxos.promised, self.round))
            self.count_grants(paxos, ctx)

    def on_extended(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: Extended) -> None:
        """Record a grant. It also counts for all earlier rounds."""
        current = self.may_lease and paxos.role == LEADER and message.ballot == paxos.promised
        if current and message.round > self.confirmed[source]:
            self.confirmed[source] = message.round
            self.count_grants(paxos, ctx)

    def count_grants(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Extend the lease from the send time of the latest request that a quorum has granted."""
        self.confirmed[paxos.me] = self.round
        granted_round = sorted(self.confirmed)[-self.quorum]
        sent_ns = self.round_sent_ns.get(granted_round)
        if sent_ns is None:
            return  # no new round has a quorum
        self.round_sent_ns = {number: at for number, at in self.round_sent_ns.items() if number > granted_round}
        self.lease_end_ns = max(self.lease_end_ns, self.end_of_lease(ctx, sent_ns))
        if ctx.clock_ns < self.lease_end_ns:
            self.serve_waiting(paxos, ctx)
        else:
            self._submit_waiting(paxos, ctx)

    def _submit_waiting(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Send the reads that wait for a lease through the log."""
        reads = self.awaiting_lease
        self.awaiting_lease = []
        for command in reads:
            paxos._submit(ctx, command)

    def end_of_lease(self, ctx: Context, sent_ns: int) -> int:
        """Return the expiry time of a lease requested at ``sent_ns``."""
        return sent_ns + self.lease_ns

    def serve_waiting(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Retry the reads that wait for a lease."""
        reads = self.awaiting_lease
        self.awaiting_lease = []
        for command in reads:
            self.serve(paxos, ctx, command)

    def revoke(self, paxos: ExtendedMultiPaxos, ctx: Context) -> None:
        """Revoke the lease for the rest of this ballot."""
        self.may_lease = False
        self.lease_end_ns = NO_LEASE
        self.serve_waiting(paxos, ctx)

    def end(self, paxos: ExtendedMultiPaxos) -> None:
        """Keep the pending reads for the next leader after stepping down."""
        for command in (*self.awaiting_lease, *self.awaiting_recovery):
            self.forwarded.keep(command, paxos.options.queue_limit)
        self.awaiting_recovery = []
        self.reset_leader_state(paxos.cluster.size)

    # --- the grantor --------------------------------------------------------------------------------------------------

    def on_extend(self, paxos: ExtendedMultiPaxos, ctx: Context, source: int, message: Extend) -> None:
        """Grant a lease to the current leader."""
        if source == paxos.leader and message.ballot == paxos.promised:
            self.grant(paxos, ctx, source)
            ctx.send_unsynced(source, Extended(message.ballot, message.round))

    def grant(self, paxos: ExtendedMultiPaxos, ctx: Context, holder: int) -> None:
        """Block promises to replicas other than ``holder`` for ``promise_ns``."""
        self.holder = holder
        self.granted_ballot = paxos.promised
        self.granted_until_ns = max(self.granted_until_ns, ctx.clock_ns + self.promise_ns)

    def has_granted(self, ctx: Context, candidate: int, waives: Ballot) -> bool:
        """Return whether a lease forbids a promise to ``candidate``. Leases granted at a ballot <= ``waives`` are
        ignored, because a leadership transfer has revoked them (transfer.py)."""
        if ctx.clock_ns < self.no_promises_until_ns:
            return True
        return candidate != self.holder and ctx.clock_ns < self.granted_until_ns and self.granted_ballot > waives

    def recover(self, ctx: Context) -> None:
        """Block promises after a restart, because a lease granted just before the crash may still be valid."""
        if self.promise_ns:
            self.no_promises_until_ns = ctx.clock_ns + self.promise_ns
