"""EPaxos with all extensions.

The replica holds one *part* per extension: an object with that extension's state and rules (``__init__.py`` lists
them). The handlers here delegate to the parts, which cite the lines of the paper that they implement.
"""

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar

from consensus_bench.contract import Ballot, Cluster, Command, Context, Message, QuorumSizes, Snapshot, TimerName, ns
from consensus_bench.contract.options import option_value
from consensus_bench.contract.state import slots
from consensus_bench.protocols.common.batching import ReadBatch
from consensus_bench.protocols.common.health import Measure, Report
from consensus_bench.protocols.common.peers import MAX_PENALTY_NS, PeerRanking, Probe, ProbeReply
from consensus_bench.protocols.common.queued_values import is_large
from consensus_bench.protocols.common.quorums import fast_quorum, majority
from consensus_bench.protocols.common.round_trips import Ping, Pong
from consensus_bench.protocols.epaxos.attributes import Dependencies, InstanceId, union
from consensus_bench.protocols.epaxos.batching import (
    AcceptBatch,
    AcceptBatchOk,
    Batching,
    CommitBatch,
    PreAcceptBatch,
    PreAcceptBatchReply,
)
from consensus_bench.protocols.epaxos.copies import Copies
from consensus_bench.protocols.epaxos.core import EPaxosCore
from consensus_bench.protocols.epaxos.delegation import Delegate, Delegation
from consensus_bench.protocols.epaxos.graph import DependencyGraph
from consensus_bench.protocols.epaxos.late_votes import LateVotes
from consensus_bench.protocols.epaxos.messages import Accept, Commit, Leading, PreAccept, Recovery, Refused
from consensus_bench.protocols.epaxos.options import EPaxosOptions
from consensus_bench.protocols.epaxos.payloads import (
    AcceptShort,
    CommitShort,
    PayloadMissing,
    on_accept_short,
    on_commit_short,
    on_payload_missing,
    split,
)
from consensus_bench.protocols.epaxos.published import PublishedRules, TryPreAccept, TryPreAcceptReply
from consensus_bench.protocols.epaxos.queueing import QueuedRules, Queueing
from consensus_bench.protocols.epaxos.quorum_reads import (
    QuorumReads,
    ReadQuery,
    ReadQueryBatch,
    ReadReply,
    ReadReplyBatch,
)
from consensus_bench.protocols.epaxos.recovery import CorrectedRules, ValidateOk
from consensus_bench.protocols.epaxos.repair.abstention import KnownCommand, LostInstances, Restored
from consensus_bench.protocols.epaxos.repair.fences import RepairQuery, RepairReply
from consensus_bench.protocols.epaxos.repair.repair import Repair
from consensus_bench.protocols.epaxos.rows import RowGraph
from consensus_bench.protocols.epaxos.snapshots import Install, RepairFetch, Snapshots, Undecided


class EPaxos(EPaxosCore):
    """An EPaxos replica with all extensions."""

    __slots__ = (
        "batching",
        "compacted_upto",
        "copies",
        "delegation",
        "filters_pre_accepts",
        "late_votes",
        "peers",
        "queueing",
        "quorum_reads",
        "read_batch",
        "repair",
        "snapshots",
        "uses_quorum_reads",
    )  # fmt: skip
    constants: ClassVar[tuple[str, ...]] = ("uses_quorum_reads",)
    name = "epaxos"
    options_type = EPaxosOptions
    messages: ClassVar[tuple[type[Message], ...]] = (
        *EPaxosCore.messages[:12], TryPreAccept, TryPreAcceptReply, *EPaxosCore.messages[12:], LostInstances,
        RepairQuery, RepairReply, RepairFetch, Snapshot, Install, ReadQuery, ReadReply, AcceptShort, CommitShort,
        PayloadMissing, Undecided, PreAcceptBatch, PreAcceptBatchReply, AcceptBatch, AcceptBatchOk, CommitBatch, Probe,
        ProbeReply, KnownCommand, Restored, Measure, Report, Ping, Pong, Delegate, ReadQueryBatch, ReadReplyBatch,
    )  # fmt: skip
    """Keep this order: seeded random runs depend on it."""
    repairs_disks = True
    copies_state = True
    dispatcher = "_dispatch"

    published_type: ClassVar[type[PublishedRules]] = PublishedRules
    batching_type: ClassVar[type[Batching]] = Batching
    late_votes_type: ClassVar[type[LateVotes]] = LateVotes
    queueing_type: ClassVar[type[Queueing]] = Queueing
    quorum_reads_type: ClassVar[type[QuorumReads]] = QuorumReads
    repair_type: ClassVar[type[Repair]] = Repair
    snapshots_type: ClassVar[type[Snapshots]] = Snapshots

    @classmethod
    def quorum_sizes(cls, size: int, options: Any) -> QuorumSizes:
        """Majorities, and the fast quorum. Timestamp-ordered queueing needs that of an odd size (queueing.py)."""
        return QuorumSizes(majority(size), majority(size), fast_quorum(size | 1 if options.toq else size))

    @classmethod
    def closed_form_ns(cls, me: int, cluster: Cluster, options: Any) -> int | None:
        """One round trip to a fast quorum. Timestamp-ordered queueing adds a deliberate delay, and has no formula."""
        return None if options.toq else cluster.round_trip_ns(me, fast_quorum(cluster.size))

    @classmethod
    def responds_on_quorum(cls, options: Any) -> bool:
        return bool(option_value(options, "respond_on_quorum", False))

    def __init__(self, me: int, cluster: Cluster, options: EPaxosOptions) -> None:
        self.peers = PeerRanking(me, cluster)
        self.delegation = Delegation(me, cluster, options)
        super().__init__(me, cluster, options)
        self.batching = self.batching_type()
        self.late_votes = self.late_votes_type(me, cluster, options)
        self.queueing = self.queueing_type()
        self.quorum_reads = self.quorum_reads_type()
        self.read_batch = ReadBatch("round", options.batch_size, ns(options.batch_ms))
        self.uses_quorum_reads = options.reads == "quorum"
        self.sessions.reads_bypass_log = options.reads != "log"
        self.copies = Copies()
        self.repair = self.repair_type(me, cluster.size)
        self.snapshots = self.snapshots_type(self.no_deps)
        self.compacted_upto = [-1] * cluster.size
        """For each row (the instances of one command leader), the number of the last compacted instance. All replicas
        have executed the row up to that instance."""
        self.filters_pre_accepts = options.toq
        """Whether timestamp-ordered queueing may delay a PreAccept, or a fence may reject one."""
        self._update_timing()

    def _new_rules(self) -> CorrectedRules:
        if self.options.rules == "star":
            return super()._new_rules()
        return (QueuedRules if self.options.toq else self.published_type)(self.options.unsafe_any_quorum)

    def _new_graph(self) -> DependencyGraph:
        if self.options.waits_for == "conflicts":
            return super()._new_graph()
        return RowGraph(self.cluster.size, self.options.execution_order == "pairwise")

    def _nearest(self) -> Sequence[int]:
        if not self.options.thrifty:
            return sorted(super()._nearest(), key=lambda r: (self.suspected | self.delegation.laggards) >> r & 1)
        # A suspected peer that only stands aside still votes, so it must not rank below one that does not reply.
        doubts = {r: (self.suspected >> r & 1) + (self.peers.penalty_ns[r] == MAX_PENALTY_NS) for r in self.others}
        return [self.me, *sorted(self.peers.ranked(), key=lambda r: doubts[r])]

    def _update_timing(self) -> None:
        """Recompute the timing of the extensions after the set of nearest live replicas has changed."""
        self.late_votes.update_timing(self)
        self.queueing.update_timing(self)

    # --- startup and timers -------------------------------------------------------------------------------------------

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        instances = self.repair.read_disk(self, ctx, disk)
        if self.repair.lost:
            self.repair.begin(self, ctx, disk, instances)
        else:
            super().recover(ctx, instances)
            self.repair.maintain(self, ctx)

    def _restart(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        """Become a newly constructed replica, and recover from the ``disk`` that a repair has written."""
        new = type(self)(self.me, self.cluster, self.options)
        variables, _ = slots(type(self))
        for name in variables:
            setattr(self, name, getattr(new, name))
        self.recover(ctx, disk)

    def _dispatch(self, ctx: Context, source: int, message: Message) -> None:
        """Pass a message to its handler or, after a disk loss, to the repair. Timers and requests do the same."""
        if self.repair.lost:
            self.repair.receive(self, ctx, source, message)
        else:
            getattr(self, self.direct_handlers[type(message)])(ctx, source, message)

    def on_timer(self, ctx: Context, name: TimerName) -> None:
        """Dispatch a timer."""
        if self.repair.lost:
            self.repair.on_timer(self, ctx, name)
        elif name == "tick":
            self.repair.maintain(self, ctx)
            super().on_timer(ctx, name)
            self.copies.tick(self, ctx)
        elif name in ("votes", "common"):
            self.batching.merging = self.options.batch_size > 1
            if name == "votes":
                self.late_votes.stop_waiting(self, ctx)
            else:
                self.late_votes.stop_waiting_for_common(self, ctx)
            self.batching.send_merged(self, ctx)
        elif name == "batch":
            self.batching.on_timer(self, ctx)
        elif name == "round":
            self.read_batch.close(ctx)
            self.quorum_reads.query_queued(self, ctx)
        elif name == "open":
            self.queueing.process_due(self, ctx, at_least_one=True)
        else:
            super().on_timer(ctx, name)

    def _detect_failures(self) -> None:
        super()._detect_failures()
        self._update_timing()

    def _sweep(self, ctx: Context) -> None:
        if not self.isolation.stands_aside:
            super()._sweep(ctx)

    def _is_lagging(self) -> bool:
        return self.quorum_reads.is_lagging() or super()._is_lagging()

    def _awaited(self) -> Dependencies:
        awaited = super()._awaited()
        for reads in self.quorum_reads.waiting.values():
            for writes in reads.values():
                awaited = union(awaited, writes)
        return awaited

    def _send_heartbeat(self, ctx: Context) -> None:
        self.snapshots.report(self, ctx)
        self.snapshots.compact(self)
        self.repair.drop_skipped(self)
        self.snapshots.maybe_snapshot(self, ctx)

    def _retry(self, ctx: Context) -> None:
        super()._retry(ctx)
        self.quorum_reads.tick(self, ctx)
        self.delegation.tick(self, ctx)
        self.batching.arm(self, ctx)
        if self.options.thrifty:
            self.peers.probe(ctx)
            self._choose_quorum()
            self._update_timing()

    # --- phase 1 ------------------------------------------------------------------------------------------------------

    def on_request(self, ctx: Context, command: Command) -> None:
        """Serve a quorum or local read (not in the paper), or submit the command (Figure 3, lines 8-10).

        Until its repair is durable, a replica may lack the oldest keys, so it replicates a local read like a write.
        """
        if self.copies.source is not None:
            ctx.send_unsynced(self.copies.source, Delegate(command))
            return
        if not self.repair.may_submit(self, command):
            return
        if self.uses_quorum_reads and command.kind == "get":
            self.quorum_reads.on_read(self, ctx, command)
        elif command.kind == "get" and self.options.reads == "local" and self.repair.is_restored():
            ctx.read_local(command)
        elif self.delegation.delegate is not None:
            self.delegation.pass_on(ctx, command)
        else:
            EPaxosCore.on_request(self, ctx, command)

    def on_delegate(self, ctx: Context, source: int, message: Delegate) -> None:
        """Handle a peer's request like a client's. To prevent loops, it is not delegated again."""
        if self.delegation.delegate is None and self.copies.source is None:
            self.on_request(ctx, message.command)

    def delegates_requests(self) -> bool:
        """A slow replica never delegates quorum reads, which wait until it has executed the key's latest writes."""
        return self.copies.source is not None or (self.delegation.delegate is not None and not self.uses_quorum_reads)

    def _resubmit(self, ctx: Context, command: Command) -> None:
        if self.delegation.delegate is None:
            super()._resubmit(ctx, command)
        else:
            self.delegation.pass_on(ctx, command)

    def _submit(self, ctx: Context, command: Command) -> None:
        if self.options.batch_size > 1 or self.batching.queue.items or len(self.leading) >= self.options.window:
            self.batching.enqueue(self, ctx, command)
        else:
            self._submit_unbatched(ctx, command)

    def _submit_unbatched(self, ctx: Context, command: Command) -> None:
        if self.options.toq:
            self.queueing.submit(self, ctx, command)
        else:
            EPaxosCore._submit(self, ctx, command)

    def _initial_ballot(self, instance_id: InstanceId) -> Ballot:
        return self.repair.initial_ballot(instance_id) if self.repair.fences else (0, instance_id[0])

    def _initial_seq(self, ctx: Context) -> int:
        return EPaxosCore._initial_seq(self, ctx) + self.late_votes.common_delay_ns

    def _thrifty_voters(self, commands: Sequence[Command], deps: Dependencies) -> tuple[int, ...]:
        return self.late_votes.with_common(self, commands, deps)

    def on_pre_accept(self, ctx: Context, source: int, message: PreAccept) -> None:
        """Vote (Figure 3, lines 11-18), unless queueing delays the message or a fence rejects it."""
        if not (self.filters_pre_accepts and self._filter_pre_accept(ctx, source, message)):
            EPaxosCore.on_pre_accept(self, ctx, source, message)

    def _filter_pre_accept(self, ctx: Context, source: int, message: PreAccept) -> bool:
        """Queue or reject the PreAccept if necessary, and return whether that happened."""
        self.repair.skip_gaps_below(self, ctx, message.instance)
        if self.queueing.defer(self, ctx, source, message):
            return True
        rejected = self.repair.rejects(message)
        if rejected:
            self._on_known_pre_accept(ctx, source, message)
        return rejected

    def _commit_fast(self, ctx: Context, leading: Leading) -> None:
        if not self.late_votes.await_last(self, ctx, leading):
            EPaxosCore._commit_fast(self, ctx, leading)

    def _leave_fast_path(self, ctx: Context, leading: Leading, late: bool = False) -> None:
        if not late and leading.proposal.instance in self.late_votes.awaiting_last_votes:  # has a fast quorum
            EPaxosCore._commit_fast(self, ctx, leading)
        elif not late and self.options.wait_for_fast_quorum and self._expects_fast_quorum(leading):
            return
        elif self.late_votes.await_common(self, leading, late):
            self.late_votes.limit_wait(self, ctx, leading)
        else:
            self._slow_path(ctx, leading)

    def _expects_fast_quorum(self, leading: Leading) -> bool:
        """Whether a fast quorum has yet to vote, and can do so without suspected or overdue replicas."""
        expected = leading.voters | ~(self.suspected | self.overdue)
        return (leading.voters & leading.quorum).bit_count() < self.fast <= (expected & leading.quorum).bit_count()

    # --- commit and recovery ------------------------------------------------------------------------------------------

    def _omits_payload(self, instance_id: InstanceId, command: Command) -> bool:
        return command.size > self.options.inline_bytes and instance_id[0] == self.me

    def _send_accept(self, ctx: Context, proposal: Accept) -> None:
        if self.batching.merging:
            self.batching.accepts.append(proposal)
            return
        targets = self._acceptors()
        if self._omits_payload(proposal.instance, proposal.command):
            have_payload, targets = split(self, targets, proposal.instance)
            if targets:
                self._add_recipients(proposal.instance, 1, targets)
            short = AcceptShort(proposal.instance, proposal.ballot, proposal.deps, proposal.seq)
            ctx.broadcast(ctx.keeping_up(have_payload, short), short)
        ctx.broadcast(ctx.keeping_up(targets, proposal), proposal)

    def _send_commit(self, ctx: Context, decision: Commit, synced: bool) -> None:
        batching = self.batching
        if batching.queue.items:
            batching.arm(self, ctx)
        if batching.merging:
            batching.commits.append(decision)
            batching.synced = batching.synced or synced
        elif self._omits_payload(decision.instance, decision.command):
            broadcast = ctx.broadcast if synced else ctx.broadcast_unsynced
            have_payload, others = split(self, self.others, decision.instance)
            short = CommitShort(decision.instance, decision.deps, decision.seq)
            recipients = ctx.keeping_up(have_payload, short)
            if is_large(ctx, decision.command):  # a lagging peer that has the value would otherwise fetch it again
                holders = self._sent_to.get(decision.instance, 0)
                recipients = tuple([r for r in have_payload if r in recipients or holders >> r & 1])
            broadcast(recipients, short)
            broadcast(ctx.keeping_up(others, decision), decision)
        else:
            EPaxosCore._send_commit(self, ctx, decision, synced)

    def _on_decided(self, ctx: Context, instance_id: InstanceId, command: Command) -> None:
        EPaxosCore._on_decided(self, ctx, instance_id, command)
        if self.quorum_reads.waiting:
            releases_other_keys = self.options.waits_for == "rows"
            for key in list(self.quorum_reads.waiting) if releases_other_keys else [command.key]:
                self.quorum_reads.serve(self, ctx, key)

    def _log_start(self, row: int) -> int:
        return self.compacted_upto[row] + 1

    def on_try_pre_accept(self, ctx: Context, source: int, message: TryPreAccept) -> None:
        """Pre-accept the attributes that a recovery proposes, or report conflicts (SOSP'13 TLA+: ReplyTryPreaccept)."""
        is_current = self._is_at_ballot(ctx, source, message.instance, message.ballot)
        if is_current and self._can_validate(message.instance, message.command, message.deps):
            conflicts = self.rules.handle_validate(self, ctx, message)
            ctx.send(source, TryPreAcceptReply(message.instance, message.ballot, conflicts))

    def on_try_pre_accept_reply(self, ctx: Context, source: int, message: TryPreAcceptReply) -> None:
        """Handle the reply in the same way as a ValidateOk (SOSP'13 TLA+: FinalizeTryPreAccept)."""
        self.on_validate_ok(ctx, source, ValidateOk(message.instance, message.ballot, message.conflicts))

    # --- corrupt records (not in the papers; repair/abstention.py) ----------------------------------------------------

    def _abstains(self, replica: int, instance_id: InstanceId) -> bool:
        if replica == self.me:
            return instance_id in self.repair.damaged
        return replica in self.repair.abstainers.get(instance_id, ())

    def _reply_if_committed(self, ctx: Context, source: int, instance_id: InstanceId) -> bool:
        """Reply as the core does if the instance is committed, and return whether the calling handler must stop.

        The result is also True if this replica abstains from the instance, so that it neither votes nor promises.
        """
        return EPaxosCore._reply_if_committed(self, ctx, source, instance_id) or self._abstains(self.me, instance_id)

    def start_recovery(self, ctx: Context, instance_id: InstanceId) -> None:
        if not self._abstains(self.me, instance_id):
            super().start_recovery(ctx, instance_id)

    def on_refused(self, ctx: Context, source: int, message: Refused) -> None:
        if not self._abstains(self.me, message.instance):
            super().on_refused(ctx, source, message)

    def _has_recovery_quorum(self, instance_id: InstanceId, recovery: Recovery) -> bool:
        has_majority = super()._has_recovery_quorum(instance_id, recovery)
        return has_majority and not self.repair.awaits_replies(self, instance_id, recovery)

    def _can_validate(self, instance_id: InstanceId, command: Command, deps: Dependencies) -> bool:
        return self.repair.can_validate(self, command, deps, instance_id)

    def _dissenters(self, instance_id: InstanceId, deps: Dependencies) -> list[int]:
        return self.repair.dissenters(instance_id, deps)

    # --- messages of the extensions (not in the papers) ---------------------------------------------------------------

    def on_accept_short(self, ctx: Context, source: int, message: AcceptShort) -> None:
        on_accept_short(self, ctx, source, message)

    def on_commit_short(self, ctx: Context, source: int, message: CommitShort) -> None:
        on_commit_short(self, ctx, source, message)

    def on_payload_missing(self, ctx: Context, source: int, message: PayloadMissing) -> None:
        on_payload_missing(self, ctx, source, message)

    def on_pre_accept_batch(self, ctx: Context, source: int, message: PreAcceptBatch) -> None:
        self.batching.on_pre_accept(self, ctx, source, message)

    def on_pre_accept_batch_reply(self, ctx: Context, source: int, message: PreAcceptBatchReply) -> None:
        self.batching.on_reply(self, ctx, source, message)

    def on_accept_batch(self, ctx: Context, source: int, message: AcceptBatch) -> None:
        self.batching.on_accept(self, ctx, source, message)

    def on_accept_batch_ok(self, ctx: Context, source: int, message: AcceptBatchOk) -> None:
        self.batching.on_accept_ok(self, ctx, source, message)

    def on_commit_batch(self, ctx: Context, source: int, message: CommitBatch) -> None:
        self.batching.on_commit(self, ctx, source, message)

    def on_probe(self, ctx: Context, source: int, message: Probe) -> None:
        ctx.send(source, ProbeReply(message.sent_ns))

    def on_probe_reply(self, ctx: Context, source: int, message: ProbeReply) -> None:
        self.peers.on_reply(ctx, source, message)

    def on_measure(self, ctx: Context, source: int, message: Measure) -> None:
        self.delegation.is_asked = True

    def on_report(self, ctx: Context, source: int, message: Report) -> None:
        self.delegation.on_report(self, ctx, source, message)

    def on_ping(self, ctx: Context, source: int, message: Ping) -> None:
        self.delegation.round_trips.on_ping(ctx, source, message)

    def on_pong(self, ctx: Context, source: int, message: Pong) -> None:
        self.delegation.round_trips.on_pong(ctx, source, message)

    def on_read_query(self, ctx: Context, source: int, message: ReadQuery) -> None:
        self.quorum_reads.on_read_query(self, ctx, source, message)

    def on_read_reply(self, ctx: Context, source: int, message: ReadReply) -> None:
        self.quorum_reads.on_read_reply(self, ctx, source, message)

    def on_read_query_batch(self, ctx: Context, source: int, message: ReadQueryBatch) -> None:
        self.quorum_reads.on_query_batch(self, ctx, source, message)

    def on_read_reply_batch(self, ctx: Context, source: int, message: ReadReplyBatch) -> None:
        self.quorum_reads.on_reply_batch(self, ctx, source, message)

    def on_lost_instances(self, ctx: Context, source: int, message: LostInstances) -> None:
        self.repair.on_lost_instances(self, ctx, source, message)

    def on_known_command(self, ctx: Context, source: int, message: KnownCommand) -> None:
        self.repair.on_known_command(self, ctx, message)

    def on_restored(self, ctx: Context, source: int, message: Restored) -> None:
        self.repair.restoring = False

    def on_repair_query(self, ctx: Context, source: int, message: RepairQuery) -> None:
        self.repair.on_repair_query(self, ctx, source, message)

    def on_repair_reply(self, ctx: Context, source: int, message: RepairReply) -> None:
        """Ignore a reply that arrives after the repair."""

    def on_repair_fetch(self, ctx: Context, source: int, message: RepairFetch) -> None:
        self.snapshots.on_repair_fetch(self, ctx, source, message)

    def on_undecided(self, ctx: Context, source: int, message: Undecided) -> None:
        self.catch_up.fail(message.instance[0], message.instance[1])

    def on_snapshot(self, ctx: Context, source: int, message: Snapshot) -> None:
        self.snapshots.on_snapshot(self, ctx, message)

    def on_install(self, ctx: Context, source: int, message: Install) -> None:
        self.snapshots.on_install(self, ctx, message)

    def check(self) -> None:
        super().check()
        for row, upto in enumerate(self.compacted_upto):
            assert upto <= self.graph.executed_upto[row], f"row {row}: compacted before it was executed"
        self.repair.check(self)
