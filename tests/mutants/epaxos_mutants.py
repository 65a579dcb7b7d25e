"""EPaxos mutants. Each is a minimal subclass with one bug, which its docstring states.

test_mutants.py describes the class attributes. ``with_part`` turns a subclass of a component, such as ``Repair``, into
a protocol that uses it.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from operator import gt
from pathlib import Path
from typing import Any, ClassVar, Final

from msgspec import structs

from consensus_bench.checking.attacks.rules import epaxos as rules
from consensus_bench.checking.attacks.rules import with_part
from consensus_bench.contract import Ballot, Cluster, Command, Context, Key, Message, Snapshot
from consensus_bench.protocols.epaxos.attributes import (
    Attributes,
    ConflictIndex,
    Dependencies,
    InstanceId,
    contains,
    without,
)
from consensus_bench.protocols.epaxos.batching import Batching
from consensus_bench.protocols.epaxos.core import EPaxosCore
from consensus_bench.protocols.epaxos.epaxos import EPaxos, EPaxosOptions
from consensus_bench.protocols.epaxos.graph import DependencyGraph
from consensus_bench.protocols.epaxos.messages import (
    ACCEPTED,
    INITIAL,
    Accept,
    Commit,
    Conflict,
    Executed,
    Instance,
    Leading,
    PreAccept,
    RecoverOk,
    Recovery,
    Refused,
)
from consensus_bench.protocols.epaxos.numbering import EPOCH_SIZE
from consensus_bench.protocols.epaxos.published import PublishedRules, TryPreAccept
from consensus_bench.protocols.epaxos.queueing import Queueing
from consensus_bench.protocols.epaxos.quorum_reads import QuorumReads, ReadQueryBatch
from consensus_bench.protocols.epaxos.recovery import CorrectedRules, Validate
from consensus_bench.protocols.epaxos.repair.fences import RepairReply
from consensus_bench.protocols.epaxos.repair.repair import Repair
from consensus_bench.protocols.epaxos.snapshots import IMAGE, Image, Install, RepairFetch, Snapshots

ABSTENTION: Final = "tests/protocols/epaxos/test_epaxos_abstention.py::"
CORE: Final = "tests/protocols/epaxos/test_epaxos.py::"
GRAPH: Final = "tests/protocols/epaxos/test_epaxos_graph.py::"
KEYS: Final = "tests/checking/test_several_keys_checked.py::"
NOOPS: Final = "tests/protocols/epaxos/test_epaxos_noops.py::"
NUMBERING: Final = "tests/protocols/epaxos/test_epaxos_numbering.py::"
PROGRAM: Final = "tests/protocols/epaxos/test_epaxos_repair_program.py::"
READS: Final = "tests/protocols/epaxos/test_epaxos_reads.py::"
REPAIR: Final = "tests/protocols/epaxos/test_epaxos_repair.py::"
RECOVERY: Final = "tests/protocols/epaxos/test_epaxos_recovery.py::"


class Mutant(EPaxos):
    """The unmodified protocol with the default mutant metadata."""

    __slots__ = ()
    settings: ClassVar[dict[str, Any]] = {}
    replicas: ClassVar[int] = 3
    guards: ClassVar[str] = "safety"
    """The property that the bug violates: "safety" or "liveness"."""

    @classmethod
    def of(cls, name: str, variant: type[EPaxos], bug: str, **attributes: Any) -> type[Mutant]:
        """Create a mutant from a broken variant in checking/attacks/rules, with ``bug`` as its docstring."""
        return type(name, (variant, cls), {"__module__": __name__, "__slots__": (), "__doc__": bug} | attributes)


FastPathWithDifferingVotes = Mutant.of(
    "FastPathWithDifferingVotes", rules.UnsafeFastPath, "Commits on the fast path even if the votes differ."
)
TieBrokenByArrival = Mutant.of(
    "TieBrokenByArrival",
    rules.UnsafeArrivalOrder,
    "Executes a dependency cycle in an order that depends on message arrival.",
    settings={"execution_order": "published"},
)
ExecutesInCommitOrder = Mutant.of(
    "ExecutesInCommitOrder",
    rules.UnsafeExecutedAsCommitted,
    "Executes commands as they commit, ignoring their dependencies.",
)
PreAcceptVoteNotDurable = Mutant.of(
    "PreAcceptVoteNotDurable", rules.UnsafePreAcceptanceNotOnDisk, "Does not persist its PreAccept votes."
)
IgnoresCorruptRecords = Mutant.of(
    "IgnoresCorruptRecords",
    rules.UnsafeNeverWritten,
    "Treats a corrupt record as never written.",
    killed_by=REPAIR + "test_a_lost_vote_is_not_contradicted",
)


class SingleBallot(Mutant):
    """Overwrites the ballot of its last vote when it makes a promise (Sutra, IPL 2020)."""

    __slots__ = ()
    killed_by = RECOVERY + "test_a_promise_does_not_change_the_ballot_of_the_last_vote"

    def _join(self, ctx: Context, instance_id: InstanceId, instance: Instance, ballot: Ballot) -> RecoverOk:
        report = super()._join(ctx, instance_id, instance, ballot)
        instance.accepted = ballot
        ctx.persist(instance_id, instance.record())
        return report


class RecoveryIgnoresAcceptedValues(Mutant):
    """Ignores accepted values during recovery."""

    __slots__ = ()
    killed_by = RECOVERY + "test_an_accepted_value_is_proposed_again"

    class Broken(CorrectedRules):
        __slots__ = ()

        def highest_vote(self, replies: Sequence[RecoverOk]) -> RecoverOk | None:
            return None

    corrected_type = Broken

    class BrokenPublished(PublishedRules):
        __slots__ = ()

        def highest_vote(self, replies: Sequence[RecoverOk]) -> RecoverOk | None:
            return None

    published_type = BrokenPublished


class JoinsBallotBelowItsPromise(Mutant):
    """Joins any recovery ballot, even one below its promise."""

    __slots__ = ()

    def _may_join(self, instance: Instance, ballot: Ballot) -> bool:
        return ballot[0] > 0


@with_part(Mutant)
class IgnoresPossibleFastCommit(CorrectedRules):
    """Rules out a fast-path commit unless the whole recovery quorum voted for the initial dependencies."""

    __slots__ = ()

    def may_have_committed(self, epaxos: EPaxosCore, recovery: Recovery) -> bool:
        return False


class RespondsBeforeExecution(Mutant):
    """Responds to the client at commit, even if the command has not executed."""

    __slots__ = ()

    def _learn(self, ctx: Context, commit: Commit, saved: bool = False) -> None:
        super()._learn(ctx, commit, saved)
        if commit.instance[0] == self.me and commit.command.kind != "noop":
            ctx.answer(commit.command)


class AcceptsWithoutPromising(Mutant):
    """Accepts at a higher ballot without raising its promise."""

    __slots__ = ()

    def _accept(self, ctx: Context, message: Accept, instance: Instance) -> None:
        joined = instance.ballot
        super()._accept(ctx, message, instance)
        instance.ballot = joined
        ctx.persist(message.instance, instance.record())


class PromiseNotRecorded(Mutant):
    """Replies to Recover without recording the promise, so it still accepts lower ballots."""

    __slots__ = ()
    killed_by = RECOVERY + "test_a_promise_keeps_an_older_proposal_from_being_accepted"

    def _promise(self, instance: Instance, ballot: Ballot) -> None:
        if ballot[1] == self.me:
            instance.ballot = ballot


class RefusalNotDurable(Mutant):
    """Does not persist a ballot that it joins after a Refused message."""

    __slots__ = ()
    killed_by = RECOVERY + "test_a_ballot_learned_from_a_rejection_is_durable"
    replicas = 5

    def on_refused(self, ctx: Context, source: int, message: Refused) -> None:
        super().on_refused(Context(), source, message)


class SendsPreAcceptBeforeFsync(Mutant):
    """Sends PreAccept before the new instance is durable."""

    __slots__ = ()

    def _send_pre_accept(self, ctx: Context, proposal: PreAccept) -> None:
        ctx.broadcast_unsynced(self.targets, proposal)


class RespondsBeforeFsync(Mutant):
    """Responds to its client before a fast-path decision is durable."""

    __slots__ = ()
    killed_by = "tests/protocols/common/test_quorum_responses.py::test_a_fast_decision_is_durable_before_its_response"
    executes_only_chosen = True


class SendsCommitBeforeFsync(Mutant):
    """Announces every fast-path decision before it is durable."""

    __slots__ = ()
    killed_by = RECOVERY + "test_a_fast_decision_must_be_durable_before_it_is_announced"

    def _is_recoverable_from_votes(self, leading: Leading) -> bool:
        return True


@with_part(Mutant, killed_by=RECOVERY + "test_an_unpersisted_unanimous_decision_is_recovered")
class RecoveryIgnoresUnanimousVotes(CorrectedRules):
    """Recovers a unanimous fast-path decision as a no-op if the leader crashed before persisting it."""

    __slots__ = ()

    def is_unanimous(self, recovery: Recovery) -> bool:
        return False


class _IndexWithoutNoops(ConflictIndex):
    __slots__ = ()

    def accept_noop(self, instance_id: InstanceId) -> None:
        pass

    def commit_noop(self, instance_id: InstanceId) -> None:
        pass


class NoopConflictsWithNothing(Mutant):
    """Does not add no-ops to the dependencies of later commands."""

    __slots__ = ()
    killed_by = NOOPS + "test_a_fast_commit_survives_a_voter_that_restarts_with_a_noop"

    def __init__(self, me: int, cluster: Cluster, options: EPaxosOptions) -> None:
        super().__init__(me, cluster, options)
        self.index = _IndexWithoutNoops(cluster.size, self.index.counts_sequence)


@with_part(Mutant, killed_by=NOOPS + "test_a_snapshot_keeps_the_noops_that_it_replaces", settings={"snapshot_every": 1})
class SnapshotOmitsNoops(Snapshots):
    """Does not restore the committed no-ops from a snapshot, so later commands do not depend on them."""

    __slots__ = ()

    def adopt(self, epaxos: EPaxos, ctx: Context, snapshot: Snapshot, image: Image) -> None:
        super().adopt(epaxos, ctx, snapshot, structs.replace(image, noops=()))


class ForgetsAcceptedNoop(Mutant):
    """Stops reporting an instance as a dependency once it has accepted a no-op in it."""

    __slots__ = ()
    killed_by = RECOVERY + "test_an_accepted_noop_still_interferes"
    replicas = 5

    def _accept(self, ctx: Context, message: Accept, instance: Instance) -> None:
        super()._accept(ctx, message, instance)
        self.index.withdraw_noop(message.instance)
        if instance.noop and instance.command is not None:
            writes, accesses = self.index.latest[instance.command.key]
            latest = (without(writes, message.instance), without(accesses, message.instance))
            self.index.latest[instance.command.key] = latest


@with_part(Mutant, killed_by=RECOVERY + "test_a_committed_conflict_rules_out_the_candidate")
class ValidateIgnoresConflicts(CorrectedRules):
    """Reports no conflicts in reply to Validate."""

    __slots__ = ()

    def handle_validate(self, epaxos: EPaxosCore, ctx: Context, question: Validate) -> tuple[Conflict, ...]:
        super().handle_validate(epaxos, ctx, question)
        return ()


@with_part(Mutant, killed_by=RECOVERY + "test_later_commands_depend_on_a_validated_command")
class ValidateNotRecorded(CorrectedRules):
    """Does not record a validated command, so later commands do not depend on it."""

    __slots__ = ()

    def handle_validate(self, epaxos: EPaxosCore, ctx: Context, question: Validate) -> tuple[Conflict, ...]:
        return self.conflicts(epaxos, question.instance, question.command, question.deps)


@with_part(
    Mutant,
    killed_by=RECOVERY + "test_sosp13_a_committed_conflict_restarts_phase_1",
    settings={"rules": "sosp13"},
    replicas=5,
)
class TryPreAcceptIgnoresConflicts(PublishedRules):
    """Lets TryPreAccept succeed despite known conflicts."""

    __slots__ = ()

    def conflicts(
        self, epaxos: EPaxosCore, instance_id: InstanceId, command: Command, deps: Dependencies
    ) -> tuple[Conflict, ...]:
        return ()


@with_part(
    Mutant, killed_by=RECOVERY + "test_sosp13_identical_votes_of_f_replicas_are_accepted", settings={"rules": "sosp13"}
)
class RecoveryAlwaysRestartsPhase1(PublishedRules):
    """Restarts phase 1 during recovery even if a value may have committed on the fast path."""

    __slots__ = ()

    def possibly_committed(self, epaxos: EPaxosCore, instance_id: InstanceId, recovery: Recovery) -> RecoverOk | None:
        return None


class SlowPathIgnoresReplies(Mutant):
    """Proposes the leader's initial attributes on the slow path instead of the union of the votes."""

    __slots__ = ()

    def _slow_path(self, ctx: Context, leading: Leading) -> None:
        leading.attributes = leading.proposed
        super()._slow_path(ctx, leading)


@with_part(Mutant, killed_by=CORE + "test_compaction_keeps_conflicts_of_unfinished_commands")
class CompactsTooEarly(Snapshots):
    """Allows the compaction of instances that may conflict with its own unfinished commands."""

    __slots__ = ()

    def report(self, epaxos: EPaxos, ctx: Context) -> None:
        epaxos.reported[epaxos.me] = tuple(epaxos.graph.executed_upto)
        ctx.broadcast(epaxos.others, Executed(epaxos.reported[epaxos.me]))


class DropsCommandReplacedByNoop(Mutant):
    """Does not resubmit a command that was replaced by a no-op."""

    __slots__ = ()
    guards = "liveness"

    def _resubmit(self, ctx: Context, command: Command) -> None:
        pass


@with_part(Mutant, killed_by=REPAIR + "test_a_lost_vote_is_not_contradicted")
class RejoinsWithoutRepair(Repair):
    """Rejoins after a disk loss without querying its peers."""

    __slots__ = ()

    def is_bounded(self, epaxos: EPaxos) -> bool:
        return True

    def first_number(self, epaxos: EPaxos) -> int:
        return self.highest_seen(epaxos, epaxos.me) + 1


@with_part(Mutant, killed_by=REPAIR + "test_repaired_state_is_durable_before_rejoining")
class RejoinsBeforeFsync(Repair):
    """Rejoins before the decisions that it learned during repair are durable."""

    __slots__ = ()

    def rejoin(self, epaxos: EPaxos, ctx: Context) -> None:
        unsaved, epaxos.unsaved = epaxos.unsaved, []
        super().rejoin(epaxos, ctx)
        epaxos.unsaved[:0] = unsaved


class ReportsFenceAsVote(Mutant):
    """Reports the ballot of a repair fence as the ballot of a vote."""

    __slots__ = ()
    killed_by = REPAIR + "test_a_fence_does_not_count_as_a_vote"
    replicas = 5

    def _ensure_instance(self, instance_id: InstanceId) -> Instance:
        new = instance_id not in self.live
        instance = super()._ensure_instance(instance_id)
        if new:
            instance.accepted = instance.ballot
        return instance


@with_part(Mutant, killed_by=REPAIR + "test_a_lost_vote_is_not_contradicted")
class RepairsFromMajorityOnly(Repair):
    """Completes a repair with a majority instead of replies from all peers (Michael et al., DISC 2017)."""

    __slots__ = ()

    def replies_needed(self, epaxos: EPaxos) -> int:
        return epaxos.majority - 1


@with_part(Mutant, killed_by=REPAIR + "test_instance_numbers_are_not_reused")
class ReusesInstanceNumbers(Repair):
    """Numbers its instances from 0 again after a disk loss."""

    __slots__ = ()

    def first_number(self, epaxos: EPaxos) -> int:
        return 0

    def skip_used_numbers(self, epaxos: EPaxos) -> None:
        pass


@with_part(Mutant, killed_by=REPAIR + "test_a_fence_rejects_proposals_from_before_the_disk_loss")
class IgnoresRepairFences(Repair):
    """Ignores repair fences, so it votes for proposals that their leader sent before losing its disk."""

    __slots__ = ()

    def rejects(self, message: PreAccept) -> bool:
        return self.lost_state


@with_part(Mutant, killed_by=READS + "test_a_read_waits_for_a_write_completed_elsewhere", settings={"reads": "quorum"})
class ReadsWithoutQuorum(QuorumReads):
    """Serves a quorum read without waiting for any peer's reply."""

    __slots__ = ()

    def quorum(self, epaxos: EPaxos) -> int:
        return 1


@with_part(Mutant, killed_by=READS + "test_a_read_waits_for_a_write_completed_elsewhere", settings={"reads": "quorum"})
class ReadsBeforeExecutingWrites(QuorumReads):
    """Serves a quorum read before it has executed the reported writes."""

    __slots__ = ()

    def can_read(self, epaxos: EPaxos, read: Command, writes: Dependencies) -> bool:
        return True


class _ResumesAtTheFence(Repair):
    __slots__ = ()

    def first_number(self, epaxos: EPaxos) -> int:
        return self.fences[epaxos.me][-1][0]


@with_part(Mutant, killed_by=REPAIR + "test_a_number_that_peers_have_recovered_is_skipped")
class ReusesRecoveredInstanceNumbers(_ResumesAtTheFence):
    """After a repair, reuses instance numbers that its peers have already recovered."""

    __slots__ = ()


class _BatchingAfterSeenNumbers(Batching):
    __slots__ = ()

    def flush(self, epaxos: EPaxos, ctx: Context, minimum: int) -> None:
        if epaxos.repair.fences:
            epaxos.next_number = epaxos.repair.highest_seen(epaxos, epaxos.me) + 1
        super().flush(epaxos, ctx, minimum)


class ReusesNumbersOfDependencies(Mutant):
    """After a repair, reuses instance numbers that its peers know only as dependencies."""

    __slots__ = ()
    killed_by = NUMBERING + "test_a_write_after_a_disk_loss_is_not_ordered_before_an_acknowledged_one"
    settings: ClassVar[dict[str, Any]] = {"batch_size": 2}
    repair_type = _ResumesAtTheFence
    batching_type = _BatchingAfterSeenNumbers

    def _submit_unbatched(self, ctx: Context, command: Command) -> None:
        if self.repair.fences:
            self.next_number = self.repair.highest_seen(self, self.me) + 1
        super()._submit_unbatched(ctx, command)


@with_part(Mutant, killed_by=NUMBERING + "test_an_abandoned_fence_leaves_no_gap")
class SkipsGapsOfAbandonedFences(Repair):
    """Skips the gap of a fence without proof that all peers have confirmed it. This is not in ``MUTANTS``: random
    schedules can make it enumerate a whole epoch."""

    __slots__ = ()

    def skip_gaps(self, epaxos: EPaxos, ctx: Context) -> None:
        for row, epoch in epaxos.graph.numbering.fenced:
            self.skip_gaps_below(epaxos, ctx, (row, epoch * EPOCH_SIZE))


@with_part(Mutant)
class RepairTrustsCommandLeadersOnly(Repair):
    """During repair, takes each peer's highest instance number from that peer alone. This is not in ``MUTANTS``: the
    epochs of numbering.py make it safe, and it remains only for the traces of earlier releases."""

    __slots__ = ()

    def on_repair_reply(self, epaxos: EPaxos, ctx: Context, source: int, message: RepairReply) -> None:
        heard = tuple(last if row in (source, epaxos.me) else -1 for row, last in enumerate(message.heard))
        super().on_repair_reply(epaxos, ctx, source, structs.replace(message, heard=heard))


@with_part(Mutant, killed_by=REPAIR + "test_a_stale_snapshot_is_not_installed")
class InstallsStaleSnapshot(Snapshots):
    """Installs a snapshot that lacks an instance that it has already executed."""

    __slots__ = ()

    def can_install(self, epaxos: EPaxos, image: Image) -> bool:
        return any(map(gt, image.collected, epaxos.compacted_upto))


@with_part(
    Mutant,
    killed_by=REPAIR + "test_an_installed_snapshot_keeps_the_instances_compacted_here",
    settings={"snapshot_every": 1},
)
class ForgetsCompactedPrefix(Snapshots):
    """Stores a peer's snapshot with only the peer's compacted prefix, so it votes in deleted instances again."""

    __slots__ = ()

    def on_install(self, epaxos: EPaxos, ctx: Context, message: Install) -> None:
        if epaxos.repair.lost_state and self.can_install(epaxos, message.image):
            self.adopt(epaxos, ctx, message.snapshot, message.image)
            ctx.persist(IMAGE, (message.snapshot, message.image))
        else:
            super().on_install(epaxos, ctx, message)


class PromisesDuringRepair(Mutant):
    """Joins the ballot of a Refused message during a repair, and so overwrites the corrupt record of a vote."""

    __slots__ = ()
    killed_by = REPAIR + "test_only_a_decision_overwrites_a_corrupt_record"

    def on_refused(self, ctx: Context, source: int, message: Refused) -> None:
        EPaxosCore.on_refused(self, ctx, source, message)


@with_part(Mutant, killed_by=PROGRAM + "test_a_late_fetch_does_not_let_a_repaired_replica_vote_below_a_fence")
class KeepsInstancesAcrossRepair(Repair):
    """Creates state for the instance that a RepairFetch names before it has its fences back, and keeps that state."""

    __slots__ = ("created",)

    def __init__(self, me: int, size: int) -> None:
        super().__init__(me, size)
        self.created: dict[InstanceId, Instance] = {}

    def receive(self, epaxos: EPaxos, ctx: Context, source: int, message: Message) -> None:
        if isinstance(message, RepairFetch):
            ballot = self.initial_ballot(message.start)
            self.created[message.start] = Instance(INITIAL, ballot, ballot, None, False, epaxos.no_deps, 0, None, 0)
        super().receive(epaxos, ctx, source, message)

    def rejoin(self, epaxos: EPaxos, ctx: Context) -> None:
        super().rejoin(epaxos, ctx)
        epaxos.live.update({i: instance for i, instance in self.created.items() if not epaxos._is_committed(i)})


@with_part(Mutant, killed_by=ABSTENTION + "test_a_validation_waits_for_the_command_of_a_lost_record", replicas=5)
class ValidatesWithoutLostRecords(Repair):
    """Replies to a validation although a corrupt record may have held a conflict."""

    __slots__ = ()

    def can_validate(self, epaxos: EPaxos, command: Command, deps: Dependencies, instance_id: InstanceId) -> bool:
        return True


@with_part(Mutant, killed_by=ABSTENTION + "test_a_quorum_read_waits_for_a_lost_record", settings={"reads": "quorum"})
class ReadReplyOmitsLostRecords(Repair):
    """Does not tell a quorum read that a corrupt record may have held a write."""

    __slots__ = ()

    def possible_writes(self, epaxos: EPaxos, writes: Dependencies) -> Dependencies:
        return writes


@with_part(Mutant, guards="liveness", killed_by=ABSTENTION + "test_a_recovery_uses_every_intact_record", replicas=5)
class RecoversLostRecordsWithAnyMajority(Repair):
    """Recovers an instance that a peer has lost with the first majority, which may not tell two candidates apart."""

    __slots__ = ()

    def awaits_replies(self, epaxos: EPaxos, instance_id: InstanceId, recovery: Recovery) -> bool:
        return False


@with_part(
    Mutant, guards="liveness", killed_by=ABSTENTION + "test_an_intact_vote_shows_what_a_lost_one_contained", replicas=5
)
class IgnoresWhatLostVotesContained(Repair):
    """Assumes that a replica with a corrupt record may have cast any vote, so two recoveries wait for each other."""

    __slots__ = ()

    def dissenters(self, instance_id: InstanceId, deps: Dependencies) -> list[int]:
        return []


@with_part(Mutant, killed_by=REPAIR + "test_a_snapshot_preserves_client_sessions")
class ForgetsSessions(Snapshots):
    """Does not restore the client sessions from a snapshot."""

    __slots__ = ()

    def adopt(self, epaxos: EPaxos, ctx: Context, snapshot: Snapshot, image: Image) -> None:
        super().adopt(epaxos, ctx, snapshot, structs.replace(image, sessions=()))


@with_part(
    Mutant,
    killed_by=RECOVERY + "test_the_accepted_value_with_the_highest_ballot_wins",
    settings={"rules": "sosp13"},
)
class RecoversLowestBallotValue(PublishedRules):
    """Recovers the accepted value with the lowest ballot instead of the highest."""

    __slots__ = ()

    def highest_vote(self, replies: Sequence[RecoverOk]) -> RecoverOk | None:
        votes = [reply for reply in replies if reply.phase == ACCEPTED]
        return min(votes, key=lambda vote: vote.accepted, default=None)


class FastQuorumTooSmall(Mutant):
    """Uses a majority as the fast quorum, which is too small with seven replicas."""

    __slots__ = ()
    killed_by = RECOVERY + "test_a_smaller_fast_quorum_makes_recovery_ambiguous"
    replicas = 7

    def __init__(self, me: int, cluster: Cluster, options: EPaxosOptions) -> None:
        super().__init__(me, cluster, options)
        self.fast = self.majority


@with_part(Mutant, killed_by=RECOVERY + "test_an_uncommitted_conflict_does_not_rule_out_the_candidate", replicas=5)
class AnyConflictRulesOutFastCommit(CorrectedRules):
    """Rules out a fast-path commit as soon as recovery finds an uncommitted conflict."""

    __slots__ = ()

    def leader_excludes(self, epaxos: EPaxosCore, recovery: Recovery, conflicts: Sequence[Conflict]) -> bool:
        return True


@with_part(Mutant, killed_by=RECOVERY + "test_waiting_ends_when_the_conflict_waits_with_enough_votes", replicas=5)
class AnyWaitingRulesOutFastCommit(CorrectedRules):
    """Rules out a fast-path commit when a conflict's recovery is waiting, however few votes that conflict has."""

    __slots__ = ()

    def excludes(self, epaxos: EPaxosCore, votes: int) -> bool:
        return votes > 0


@with_part(Mutant, killed_by=RECOVERY + "test_waiting_ends_when_the_conflict_commits", replicas=5)
class IgnoresDependenciesOfConflicts(CorrectedRules):
    """Proposes the recovered command once its conflicts commit, even if they do not depend on it."""

    __slots__ = ()

    def try_to_finish(self, epaxos: EPaxosCore, ctx: Context, instance_id: InstanceId, recovery: Recovery) -> None:
        recovery.conflicts = tuple(other for other in recovery.conflicts if not epaxos._is_committed(other))
        super().try_to_finish(epaxos, ctx, instance_id, recovery)


@with_part(
    Mutant,
    guards="liveness",
    killed_by=RECOVERY + "test_mutually_waiting_recoveries_both_propose_noops",
    replicas=9,
)
class IgnoresWaitingMessages(CorrectedRules):
    """Ignores Waiting messages, so two recoveries that wait for each other deadlock."""

    __slots__ = ()

    def excludes(self, epaxos: EPaxosCore, votes: int) -> bool:
        return False


@with_part(
    Mutant,
    killed_by=RECOVERY + "test_sosp13_a_committed_conflict_restarts_phase_1",
    settings={"rules": "sosp13"},
    replicas=5,
)
class SkipsTryPreAcceptWithoutMajority(PublishedRules):
    """Skips TryPreAccept when the matching voters and the leader are one short of a majority."""

    __slots__ = ()

    def matching_votes_needed(self, epaxos: EPaxosCore) -> int:
        return super().matching_votes_needed(epaxos) - 1


@with_part(
    Mutant,
    killed_by=RECOVERY + "test_sosp13_try_pre_accept_keeps_ballot_zero",
    settings={"rules": "sosp13"},
    replicas=5,
)
class TryPreAcceptRaisesVoteBallot(PublishedRules):
    """Records a TryPreAccept vote at the recovery ballot, so later recoveries rule out a fast-path commit."""

    __slots__ = ()

    def handle_validate(self, epaxos: EPaxosCore, ctx: Context, question: TryPreAccept) -> tuple[Conflict, ...]:
        conflicts = super().handle_validate(epaxos, ctx, question)
        if not conflicts:
            instance = epaxos._ensure_instance(question.instance)
            instance.accepted = question.ballot
            ctx.persist(question.instance, instance.record())
        return conflicts


class TryPreAcceptOverwritesAccept(Mutant):
    """Lets a late TryPreAccept overwrite the Accept of the same ballot."""

    __slots__ = ()
    killed_by = RECOVERY + "test_sosp13_a_late_try_pre_accept_does_not_undo_an_accept"
    settings: ClassVar[dict[str, Any]] = {"rules": "sosp13"}
    replicas = 5

    def _is_at_ballot(self, ctx: Context, source: int, instance_id: InstanceId, ballot: Ballot) -> bool:
        return instance_id in self.live and self._ensure_instance(instance_id).ballot == ballot


class CountsStaleRecoverOk(Mutant):
    """Counts RecoverOk replies for other ballots."""

    __slots__ = ()
    killed_by = RECOVERY + "test_recover_ok_of_an_older_ballot_is_ignored"

    def on_recover_ok(self, ctx: Context, source: int, message: RecoverOk) -> None:
        recovery = self.recovering.get(message.instance)
        if recovery is not None:
            super().on_recover_ok(ctx, source, structs.replace(message, ballot=recovery.ballot))


class ExecutesTwice(Mutant):
    """Executes a command twice if it committed in two instances."""

    __slots__ = ()

    def _execute(self, ctx: Context, commands: Iterable[Command]) -> None:
        for command in commands:
            self.sessions.next.pop(command.client, None)
            self.sessions.ahead.pop(command.client, None)
            super()._execute(ctx, (command,))


class _GraphIgnoringUnknown(DependencyGraph):
    __slots__ = ()

    def _awaits_unknown(self, root: InstanceId) -> bool:
        return False


class IgnoresUnknownDependencies(Mutant):
    """Executes a command without waiting for dependencies whose commands it has not received."""

    __slots__ = ()
    graph_type = _GraphIgnoringUnknown


class _GraphDroppingOneWayEdges(DependencyGraph):
    __slots__ = ()

    def _precedes(self, source: InstanceId, target: InstanceId) -> bool:
        return target in self.nodes and (self.nodes[target].seq, target) > (self.nodes[source].seq, source)


class IgnoresHigherSeqDependencies(Mutant):
    """Ignores a dependency with a higher sequence number even if the dependency is not mutual."""

    __slots__ = ()
    graph_type = _GraphDroppingOneWayEdges


class _GraphOrderingRowsBySequence(DependencyGraph):
    """The dependency graph of ``OrdersSameLeaderBySeq``."""

    __slots__ = ()

    def _precedes(self, source: InstanceId, target: InstanceId) -> bool:
        other = self.nodes.get(target)
        if other is None:
            return False
        return contains(other.deps, source) and (other.seq, target) > (self.nodes[source].seq, source)


class OrdersSameLeaderBySeq(Mutant):
    """Orders mutually dependent instances of one leader by sequence number instead of instance number."""

    __slots__ = ()
    killed_by = GRAPH + "test_instance_numbers_decide_the_order_within_a_row"
    graph_type = _GraphOrderingRowsBySequence


class _GraphIgnoringUncommitted(DependencyGraph):
    __slots__ = ()

    def _precedes(self, source: InstanceId, target: InstanceId) -> bool:
        return target not in self.nodes or super()._precedes(source, target)


class IgnoresUncommittedDependencies(Mutant):
    """Executes a command without waiting for its uncommitted dependencies."""

    __slots__ = ()
    graph_type = _GraphIgnoringUncommitted


@with_part(Mutant, fault_profile="episodes", settings={"rules": "sosp13", "toq": True})
class OmitsQueuedDependencies(Queueing):
    """With timestamp-ordered queueing, omits its own queued commands from a new command's dependencies."""

    __slots__ = ()

    def settled_deps(self, epaxos: EPaxos, command: Command) -> Dependencies:
        queue, self.queue = self.queue, []
        deps = super().settled_deps(epaxos, command)
        self.queue = queue
        return deps


@with_part(Mutant, killed_by=CORE + "test_reported_progress_is_durable")
class ReportsProgressBeforeFsync(Snapshots):
    """Reports its execution progress before it is durable, so peers compact decisions that it may still need."""

    __slots__ = ()

    def report(self, epaxos: EPaxos, ctx: Context) -> None:
        super().report(epaxos, Context())
        ctx.broadcast_unsynced(epaxos.others, Executed(epaxos.reported[epaxos.me]))


class CountsStaleReadReplies(Mutant):
    """Counts replies to read queries that it sent before a restart."""

    __slots__ = ()
    killed_by = READS + "test_queries_are_retransmitted_and_stale_replies_ignored"
    settings: ClassVar[dict[str, Any]] = {"reads": "quorum"}

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        super().recover(ctx, disk)
        self.repair.process = 0


class QueuedCommandNotIndexed(Mutant):
    """Does not add its own queued command to the conflict index when it votes in that command's recovery."""

    __slots__ = ()
    killed_by = CORE + "test_toq_indexes_a_queued_command_that_its_leader_votes_on"
    settings: ClassVar[dict[str, Any]] = {"rules": "sosp13", "toq": True}

    def _vote(
        self, ctx: Context, phase: int, message: PreAccept | Accept, instance: Instance, attributes: Attributes
    ) -> None:
        counts, self.index.counts_sequence = self.index.counts_sequence, instance.command is None
        super()._vote(ctx, phase, message, instance, attributes)
        self.index.counts_sequence = counts


class FastPathWithoutLeaderVote(Mutant):
    """With timestamp-ordered queueing, commits on the fast path without waiting for the leader's own vote."""

    __slots__ = ()
    killed_by = CORE + "test_toq_fast_path_requires_the_leaders_vote"
    settings: ClassVar[dict[str, Any]] = {"rules": "sosp13", "toq": True}

    def _has_fast_quorum(self, leading: Leading) -> bool:
        leading.voters |= 1 << self.me
        return super()._has_fast_quorum(leading)


class AcceptsBelowItsPromise(Mutant):
    """Compares an Accept with the ballot of its last vote instead of its promised ballot."""

    __slots__ = ()

    def on_accept(self, ctx: Context, source: int, message: Accept) -> None:
        if not self._reply_if_committed(ctx, source, message.instance):
            instance = self._ensure_instance(message.instance)
            if instance.accepted <= message.ballot < instance.ballot:
                instance.ballot = message.ballot
        super().on_accept(ctx, source, message)


class ServesSwapsLocally(Mutant):
    """Takes a swap for a local read because it returns a value, and so loses its write."""

    __slots__ = ()
    settings: ClassVar[dict[str, Any]] = {"reads": "local"}

    def on_request(self, ctx: Context, command: Command) -> None:
        if command.kind == "put":
            super().on_request(ctx, command)
        else:
            ctx.read_local(command)


READ_BATCHES = "tests/protocols/common/test_read_batches.py::test_a_mutant_returns_a_stale_value"


@with_part(Mutant, killed_by=READ_BATCHES, settings={"reads": "quorum", "batch_size": 4})
class JoinsQueryInFlight(QuorumReads):
    """Lets a read share a query of its key that began before the read arrived."""

    __slots__ = ()

    def on_read(self, epaxos: EPaxos, ctx: Context, command: Command) -> None:
        for number, (reads, voters, known) in self.queries.items():
            if reads[0].key == command.key:
                self.queries[number] = ((*reads, command), voters, known)
        super().on_read(epaxos, ctx, command)


@with_part(Mutant, killed_by=READ_BATCHES, settings={"reads": "quorum", "batch_size": 4})
class RepliesForFirstKeyOnly(QuorumReads):
    """Reports the writes of a batch's first key for all its keys."""

    __slots__ = ()

    def on_query_batch(self, epaxos: EPaxos, ctx: Context, source: int, message: ReadQueryBatch) -> None:
        keys = message.keys[:1] * len(message.keys)
        super().on_query_batch(epaxos, ctx, source, ReadQueryBatch(message.process, message.round, keys))


def first_key_only(command: Command) -> Command:
    return structs.replace(command, more_keys=(), only_read=0)


class IndexOfFirstKeys(ConflictIndex):
    __slots__ = ()

    def conflicts(self, command: Command) -> Dependencies:
        return super().conflicts(first_key_only(command))

    def add(self, instance_id: InstanceId, command: Command, seq: int) -> None:
        super().add(instance_id, first_key_only(command), seq)


class ConflictsOnFirstKeyOnly(Mutant):
    """Finds the dependencies of a command by its first key alone."""

    __slots__ = ()
    killed_by = KEYS + "test_schedules_catch_a_protocol_that_orders_by_the_first_key"

    def __init__(self, me: int, cluster: Cluster, options: EPaxosOptions) -> None:
        super().__init__(me, cluster, options)
        self.index = IndexOfFirstKeys(cluster.size, self.index.counts_sequence)


class _GraphOfFirstKeys(DependencyGraph):
    __slots__ = ()

    def _latest(self, source: InstanceId, key: Key, row: int, last: int) -> int:
        return super()._latest(source, key, row, last) if key == self.nodes[source].command.key else -1


class WaitsOnFirstKeyOnly(Mutant):
    """Has the right dependencies, but waits only for those that conflict on a command's first key."""

    __slots__ = ()
    killed_by = KEYS + "test_schedules_catch_a_protocol_that_orders_by_the_first_key"
    graph_type = _GraphOfFirstKeys


class _IndexOfWrittenKeys(ConflictIndex):
    __slots__ = ()

    def conflicts(self, command: Command) -> Dependencies:
        return super().conflicts(without_read_keys(command))

    def add(self, instance_id: InstanceId, command: Command, seq: int) -> None:
        super().add(instance_id, without_read_keys(command), seq)


def without_read_keys(command: Command) -> Command:
    more_keys = command.more_keys[: len(command.more_keys) - command.only_read]
    return structs.replace(command, more_keys=more_keys, only_read=0)


class IgnoresReadKeys(Mutant):
    """Finds the dependencies of a write without the keys that it only reads."""

    __slots__ = ()
    killed_by = KEYS + "test_schedules_catch_a_protocol_that_mistakes_the_kind_of_a_key"

    def __init__(self, me: int, cluster: Cluster, options: EPaxosOptions) -> None:
        super().__init__(me, cluster, options)
        self.index = _IndexOfWrittenKeys(cluster.size, self.index.counts_sequence)


class _IndexOfOneWrittenKey(ConflictIndex):
    __slots__ = ()

    def conflicts(self, command: Command) -> Dependencies:
        return super().conflicts(writing_one_key(command))

    def add(self, instance_id: InstanceId, command: Command, seq: int) -> None:
        super().add(instance_id, writing_one_key(command), seq)


def writing_one_key(command: Command) -> Command:
    return structs.replace(command, only_read=len(command.more_keys)) if command.only_read else command


class TakesWrittenKeysForRead(Mutant):
    """If a write reads any key, finds its dependencies as if it only read all its further keys."""

    __slots__ = ()
    killed_by = KEYS + "test_schedules_catch_a_protocol_that_mistakes_the_kind_of_a_key"

    def __init__(self, me: int, cluster: Cluster, options: EPaxosOptions) -> None:
        super().__init__(me, cluster, options)
        self.index = _IndexOfOneWrittenKey(cluster.size, self.index.counts_sequence)


MUTANTS: tuple[type[Mutant], ...] = (
    ServesSwapsLocally, JoinsQueryInFlight, RepliesForFirstKeyOnly,
    AcceptsBelowItsPromise, SingleBallot, RecoveryIgnoresAcceptedValues, JoinsBallotBelowItsPromise,
    IgnoresPossibleFastCommit, FastPathWithDifferingVotes, TieBrokenByArrival, ExecutesInCommitOrder,
    RespondsBeforeExecution, AcceptsWithoutPromising, PromiseNotRecorded, RefusalNotDurable, PreAcceptVoteNotDurable,
    SendsPreAcceptBeforeFsync, SendsCommitBeforeFsync, RespondsBeforeFsync, RecoveryIgnoresUnanimousVotes,
    NoopConflictsWithNothing,
    SnapshotOmitsNoops, ForgetsAcceptedNoop, ValidateIgnoresConflicts, ValidateNotRecorded,
    TryPreAcceptIgnoresConflicts, RecoveryAlwaysRestartsPhase1, SlowPathIgnoresReplies, CompactsTooEarly,
    DropsCommandReplacedByNoop, RejoinsWithoutRepair, RepairsFromMajorityOnly, ReusesInstanceNumbers,
    IgnoresRepairFences, IgnoresCorruptRecords, ReadsWithoutQuorum, ReadsBeforeExecutingWrites, CountsStaleReadReplies,
    QueuedCommandNotIndexed, FastPathWithoutLeaderVote, ReusesRecoveredInstanceNumbers, ReusesNumbersOfDependencies,
    ForgetsSessions, RecoversLowestBallotValue, FastQuorumTooSmall, AnyConflictRulesOutFastCommit,
    AnyWaitingRulesOutFastCommit, IgnoresWaitingMessages, SkipsTryPreAcceptWithoutMajority,
    TryPreAcceptRaisesVoteBallot, TryPreAcceptOverwritesAccept, CountsStaleRecoverOk, ExecutesTwice,
    IgnoresUnknownDependencies, IgnoresHigherSeqDependencies, OrdersSameLeaderBySeq, IgnoresUncommittedDependencies,
    OmitsQueuedDependencies, ReportsProgressBeforeFsync, ReportsFenceAsVote, RejoinsBeforeFsync, InstallsStaleSnapshot,
    IgnoresDependenciesOfConflicts, ForgetsCompactedPrefix, PromisesDuringRepair, ConflictsOnFirstKeyOnly,
    WaitsOnFirstKeyOnly, IgnoresReadKeys, TakesWrittenKeysForRead,
)  # fmt: skip

# Traces and results of earlier releases refer to some mutants by a former name.
FORMER_NAMES = json.loads(Path(__file__).with_name("former_names.json").read_bytes())["epaxos"]
globals().update({former: globals()[current] for former, current in FORMER_NAMES.items()})
AsksLeadersAlone = RepairTrustsCommandLeadersOnly
