"""Multi-Paxos mutants. Each is a minimal subclass with one bug, which its docstring states.

test_mutants.py describes the class attributes. ``with_part`` turns a subclass of a component, such as ``Repair``, into
a protocol that uses it.
"""

import itertools
import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any, ClassVar, Final

import msgspec

from consensus_bench.checking.attacks.rules import multi_paxos as rules
from consensus_bench.checking.attacks.rules import with_part
from consensus_bench.contract import LOST, Ballot, Cluster, Command, Context, HandOver, Snapshot
from consensus_bench.protocols.common.leadership import NEVER
from consensus_bench.protocols.common.sessions import SessionsImage
from consensus_bench.protocols.common.slots import CHOSEN, FIRST_SLOT
from consensus_bench.protocols.common.succession import Ready, Succession
from consensus_bench.protocols.multi_paxos import MultiPaxos, MultiPaxosOptions
from consensus_bench.protocols.multi_paxos.core import LEADER, Accept, Accepted, Chosen, Forward, Promise
from consensus_bench.protocols.multi_paxos.elections import Elections
from consensus_bench.protocols.multi_paxos.epochs import Epochs
from consensus_bench.protocols.multi_paxos.leases import Extend, Extended, Leases
from consensus_bench.protocols.multi_paxos.quorum_reads import Fill, QuorumReads, ReadQuery, ReadReply
from consensus_bench.protocols.multi_paxos.read_index import Confirm, Confirmed, ReadIndex
from consensus_bench.protocols.multi_paxos.repair.abstention import Abstention
from consensus_bench.protocols.multi_paxos.repair.losses import KnownLosses
from consensus_bench.protocols.multi_paxos.repair.relay import RelayedQuery, RelayedReply
from consensus_bench.protocols.multi_paxos.repair.repair import Repair, RepairReply
from consensus_bench.protocols.multi_paxos.snapshots import Install, Snapshots
from consensus_bench.protocols.multi_paxos.transfer import Resigned, Transfer

SCRIPTED: Final = (
    "tests/protocols/multi_paxos/test_multi_paxos.py::test_a_schedule_breaks_the_mutant_and_not_the_protocol"
)
SNAPSHOTS: Final = (
    "tests/protocols/multi_paxos/test_multi_paxos_snapshots.py::test_a_schedule_breaks_the_mutant_and_not_the_protocol"
)
LEASES: Final = "tests/protocols/multi_paxos/test_multi_paxos_reads.py::test_a_non_exclusive_lease_causes_stale_reads"
EPOCHS: Final = "tests/protocols/multi_paxos/test_multi_paxos_epochs.py::" + (
    "test_a_request_has_no_effect_in_a_later_epoch"
)
CHECKS: Final = "tests/protocols/multi_paxos/test_multi_paxos_check_quorum.py::test_a_partitioned_leader_steps_down"
LEARNING: Final = (
    "tests/protocols/multi_paxos/test_multi_paxos_repair_learning.py::"
    "test_a_schedule_breaks_the_mutant_and_not_the_protocol"
)
REPAIRS: Final = (
    "tests/protocols/multi_paxos/test_multi_paxos_repair.py::test_a_schedule_breaks_the_mutant_and_not_the_protocol"
)
LOSSES: Final = (
    "tests/protocols/multi_paxos/test_multi_paxos_losses.py::test_a_schedule_breaks_the_mutant_and_not_the_protocol"
)
GRAY: Final = (
    "tests/protocols/multi_paxos/test_multi_paxos_check_quorum.py::"
    "test_a_schedule_breaks_the_mutant_and_not_the_protocol"
)
READ_INDEX: Final = (
    "tests/protocols/common/test_follower_reads.py::test_a_schedule_breaks_the_mutant_and_not_the_protocol"
)
ROLES: Final = "tests/protocols/common/test_roles.py::test_a_schedule_breaks_the_mutant_and_not_the_protocol"
UNREADABLE: Final = (
    "tests/protocols/common/test_unreadable_records.py::test_a_schedule_breaks_the_mutant_and_not_the_protocol"
)
FREQUENT_ELECTIONS: Final[dict[str, Any]] = {"pre_vote": False, "check_quorum": False}
"""PreVote and CheckQuorum are disabled, because they make elections rare."""


class Mutant(MultiPaxos):
    """The unmodified base class."""

    __slots__ = ()
    settings: ClassVar[dict[str, Any]] = FREQUENT_ELECTIONS
    replicas: ClassVar[int] = 3
    guards: ClassVar[str] = "safety"
    """The property that the bug violates: safety, liveness or the epoch guarantee."""

    @classmethod
    def of(cls, name: str, variant: type[MultiPaxos], bug: str, **attributes: Any) -> type[Mutant]:
        """Create a mutant from a broken variant in checking/attacks/rules, with ``bug`` as its docstring."""
        return type(name, (variant, cls), {"__module__": __name__, "__slots__": (), "__doc__": bug} | attributes)


IgnoresPromises = Mutant.of(
    "IgnoresPromises", rules.UnsafeOwnValue, "Ignores the accepted values that phase 1 reports."
)
ShiftsValuesIntoGaps = Mutant.of(
    "ShiftsValuesIntoGaps",
    rules.UnsafeGapsClosed,
    "Shifts recovered values into empty slots instead of filling those with no-ops.",
)
SkipsPhase1 = Mutant.of("SkipsPhase1", rules.UnsafeNoPhase1, "Becomes leader without waiting for promises.")
ServesDuringRecovery = Mutant.of(
    "ServesDuringRecovery", rules.UnsafeServesDuringRecovery, "Proposes client commands before phase 1 has finished."
)
ForgetsPromises = Mutant.of(
    "ForgetsPromises", rules.UnsafePromiseNotOnDisk, "Does not persist promises.", killed_by=SCRIPTED
)
ForgetsAcceptances = Mutant.of(
    "ForgetsAcceptances",
    rules.UnsafeAcceptanceNotOnDisk,
    "Does not persist accepted values.",
    fault_profile="full_outages",
)
AcceptsBelowItsPromise = Mutant.of(
    "AcceptsBelowItsPromise",
    rules.UnsafeOldLeadersServed,
    "Accepts a proposal below its promised ballot.",
    fault_profile="episodes",
)
ExecutesPastGaps = Mutant.of(
    "ExecutesPastGaps", rules.UnsafeGapsSkipped, "Skips gaps in the log during execution.", fault_profile="recoveries"
)
ServesOldEpochs = Mutant.of(
    "ServesOldEpochs",
    rules.UnsafeEpochsUnchecked,
    "Serves requests that were forwarded in an earlier epoch.",
    guards="epochs",
    killed_by=EPOCHS,
)


class ProposesLowestBallotValue(Mutant):
    """Re-proposes the reported value with the lowest ballot instead of the highest."""

    __slots__ = ()
    fault_profile = "episodes"

    def _is_higher_ballot(self, ballot: Ballot, other: Ballot) -> bool:
        return ballot < other


class SkipsUndecidedSlots(Mutant):
    """As a new leader, does not re-propose the undecided slots below the highest chosen one."""

    __slots__ = ()
    guards = "liveness"

    def _first_unchosen(self) -> int:
        known = [slot for slot, ballot, _ in self.log.accepted_from(self.slot_out) if ballot == CHOSEN]
        return known[-1] + 1 if known else self.slot_out


class CountsOldVotes(Mutant):
    """Counts acceptances at other ballots."""

    __slots__ = ()
    killed_by = SCRIPTED

    def on_accepted(self, ctx: Context, source: int, message: Accepted) -> None:
        super().on_accepted(ctx, source, Accepted(self.promised, message.slot))


class KeepsVotesOfEarlierBallot(Mutant):
    """When it leads again and re-proposes a value, counts the acceptances that it got at its earlier ballot."""

    __slots__ = ("earlier",)
    replicas = 5
    fault_profile = "comebacks"

    def __init__(self, me: int, cluster: Cluster, options: MultiPaxosOptions) -> None:
        super().__init__(me, cluster, options)
        self.earlier: dict[tuple[int, Command], int] = {}

    def become_follower(self, ctx: Context) -> None:
        if self.role == LEADER:
            self.earlier = {(slot, self.proposed[slot].commands[0]): voters for slot, voters in self.votes.items()}
        super().become_follower(ctx)

    def _propose(self, ctx: Context, commands: tuple[Command, ...]) -> None:
        slot = self.next_slot
        super()._propose(ctx, commands)
        self.votes[slot] |= self.earlier.pop((slot, commands[0]), 0)


class CountsOldPromises(Mutant):
    """Counts promises for other ballots."""

    __slots__ = ()
    fault_profile = "episodes"

    def on_promise(self, ctx: Context, source: int, message: Promise) -> None:
        super().on_promise(ctx, source, Promise(self.promised, message.accepted))


class ReusesBallots(Mutant):
    """Does not persist its new ballot, so it can reuse the ballot after a restart."""

    __slots__ = ()
    killed_by = SCRIPTED

    def _new_ballot(self, ctx: Context) -> None:
        self.promised = (self.promised[0] + 1, self.me)


class BallotOmitsReplicaId(Mutant):
    """Omits its replica ID from its ballots, so two candidates can use the same ballot."""

    __slots__ = ()
    killed_by = SCRIPTED

    def _new_ballot(self, ctx: Context) -> None:
        self.promised = (self.promised[0] + 1, 0)
        ctx.persist("promised", self.promised)


class PromiseOmitsUnchosenValues(Mutant):
    """Reports only chosen values in a promise, instead of all accepted ones."""

    __slots__ = ()

    def _report(self, first: int) -> tuple[tuple[int, Ballot, Command], ...]:
        return tuple(report for report in super()._report(first) if report[1] == CHOSEN)


class CommitsStaleAcceptedValue(Mutant):
    """When a slot is chosen, commits the value that it holds, even if it accepted that at an earlier ballot."""

    __slots__ = ()

    def _advance(self, ctx: Context, ballot: Ballot = CHOSEN, limit: int = 0) -> None:
        for slot, accepted, command in self.log.accepted_from(self.slot_out):
            if slot < limit and accepted != CHOSEN:
                self.log.accept(slot, ballot, command)
        super()._advance(ctx, ballot, limit)


class IgnoresBallotInChosen(Mutant):
    """Remains leader after learning a value chosen at a higher ballot, so its followers commit its stale proposal."""

    __slots__ = ()
    killed_by = SCRIPTED

    def on_chosen(self, ctx: Context, source: int, message: Chosen) -> None:
        super().on_chosen(ctx, source, Chosen(self.promised, message.first, message.commands, message.committed))


class SendsAcceptedAsChosen(Mutant):
    """Sends values in a Chosen message that are only accepted."""

    __slots__ = ()
    fault_profile = "competing_leaders"

    def _send_chosen(self, ctx: Context, to: int, first: int) -> None:
        values = self.log.values(first, self.log.end) if first < self.log.end else ()
        ctx.send_unsynced(to, Chosen(self.promised, first, values, first + len(values)))


class AcceptsWithoutPromising(Mutant):
    """Accepts at a higher ballot without raising its promise."""

    __slots__ = ()
    killed_by = SCRIPTED

    def on_accept(self, ctx: Context, source: int, message: Accept) -> None:
        promised = self.promised
        super().on_accept(ctx, source, message)
        if self.promised > promised:
            self.promised = promised
            self.leader = None


class CountsOwnVoteBeforeFsync(Mutant):
    """Counts its own vote before the vote is durable."""

    __slots__ = ()
    killed_by = SCRIPTED

    def _propose(self, ctx: Context, commands: tuple[Command, ...]) -> None:
        slot = self.next_slot
        super()._propose(ctx, commands)
        self.on_accepted(ctx, self.me, Accepted(self.promised, slot))


class RestoresAcceptedAsChosen(Mutant):
    """Treats its accepted values as chosen after a restart."""

    __slots__ = ()

    def recover(self, ctx: Context, disk: Mapping[Any, Any]) -> None:
        slots = [key for key in disk if isinstance(key, int)]
        end = next(slot for slot in itertools.count(FIRST_SLOT) if slot not in slots)
        super().recover(ctx, {**disk, "committed": end})


class ExecutesRetries(Mutant):
    """Executes a command twice if it was chosen in two slots."""

    __slots__ = ()
    killed_by = SCRIPTED

    def _execute(self, ctx: Context, command: Command) -> None:
        duplicate = command.kind != "noop" and self.sessions.executed(command)
        super()._execute(ctx, command)
        if duplicate:
            ctx.execute(command)


class ExecutesNoOps(Mutant):
    """Applies no-ops to the state machine."""

    __slots__ = ()

    def _execute(self, ctx: Context, command: Command) -> None:
        if command.kind == "noop":
            ctx.execute(command)
        super()._execute(ctx, command)


class UsesDisjointQuorums(Mutant):
    """Uses a phase-1 quorum of one, which need not intersect a phase-2 quorum."""

    __slots__ = ()

    def __init__(self, me: int, cluster: Cluster, options: MultiPaxosOptions) -> None:
        super().__init__(me, cluster, options)
        self.phase1_quorum = 1


class TreatsHalfAsQuorum(Mutant):
    """Treats half of the replicas as a quorum."""

    __slots__ = ()
    replicas = 4

    def __init__(self, me: int, cluster: Cluster, options: MultiPaxosOptions) -> None:
        super().__init__(me, cluster, options)
        self.phase1_quorum = self.phase2_quorum = cluster.size // 2


class NeverRetransmits(Mutant):
    """Never retransmits lost messages."""

    __slots__ = ()
    guards = "liveness"

    def _retry(self, ctx: Context) -> None:
        """Skip the retransmission."""


class NeverCatchesUp(Mutant):
    """Never fetches the chosen values that it missed."""

    __slots__ = ()
    guards = "liveness"

    def _fetch(self, ctx: Context, source: int) -> None:
        """Skip the request."""


@with_part(Mutant, killed_by=REPAIRS)
class IgnoresDiskLoss(Repair):
    """Restarts after a disk loss as if it had never voted."""

    __slots__ = ()

    def read_disk(self, ctx: Context, disk: Mapping[Any, Any]) -> Mapping[Any, Any]:
        return {key: disk[key] for key in disk if key is not LOST}


@with_part(Mutant, killed_by=REPAIRS)
class RepairsFromMajorityOnly(Repair):
    """Completes a repair with replies from half of its peers, which are a majority only with itself."""

    __slots__ = ()

    def repair_quorum(self, paxos: MultiPaxos) -> int:
        return len(paxos.others) // 2

    def have_all_replied(self, paxos: MultiPaxos) -> bool:
        return len(self.replies) >= self.repair_quorum(paxos)

    def is_settled(self, paxos: MultiPaxos) -> bool:
        return self.highest_promised == self.fence


@with_part(Mutant, killed_by=REPAIRS)
class ReportsCorruptSlotAsEmpty(Repair):
    """Reports a corrupt slot as empty in phase 1."""

    __slots__ = ()

    def holes_from(self, paxos: MultiPaxos, first: int) -> tuple[int, ...]:
        return ()


@with_part(Mutant, killed_by=REPAIRS)
class RejoinsWithoutFence(Repair):
    """Rejoins without fencing off a ballot that has no leader, although its Accepts may still be in flight."""

    __slots__ = ()

    def is_settled(self, paxos: MultiPaxos) -> bool:
        return True


@with_part(Mutant, killed_by=REPAIRS)
class RejoinsDespiteLowerPromises(Repair):
    """Rejoins while a peer has a lower promise and can therefore still accept a value that it did not report."""

    __slots__ = ()

    def on_repair_reply(self, paxos: MultiPaxos, ctx: Context, source: int, message: RepairReply) -> None:
        ballot = max(self.highest_promised, message.ballot)
        for number, reply in list(self.replies.items()):
            self.replies[number] = msgspec.structs.replace(reply, ballot=ballot, leads=True)
        super().on_repair_reply(paxos, ctx, source, msgspec.structs.replace(message, ballot=ballot, leads=True))


@with_part(Mutant, killed_by=REPAIRS)
class RejoinsWithoutAcceptedValues(Repair):
    """Rejoins without adopting the values that its peers have accepted."""

    __slots__ = ()

    def reported(self, paxos: MultiPaxos) -> dict[int, tuple[Ballot, Command]]:
        return {}


@with_part(Mutant, killed_by=REPAIRS)
class RepairedValuesNotDurable(Repair):
    """Does not persist the values that it adopts when it rejoins."""

    __slots__ = ()

    def rejoin(self, paxos: MultiPaxos, ctx: Context) -> None:
        learned = [slot for slot in self.reported(paxos) if paxos.log.ballot(slot) is None]
        super().rejoin(paxos, ctx)
        for slot in learned:
            ctx.forget(slot)


@with_part(
    Mutant,
    killed_by="tests/protocols/multi_paxos/test_multi_paxos_repair.py::test_replies_to_an_earlier_incarnation_are_ignored",
)
class CountsStaleRepairReplies(Repair):
    """Counts replies to repair queries that it sent before a restart."""

    __slots__ = ()

    def on_repair_reply(self, paxos: MultiPaxos, ctx: Context, source: int, message: RepairReply) -> None:
        super().on_repair_reply(paxos, ctx, source, msgspec.structs.replace(message, process=self.process))


@with_part(
    Mutant,
    guards="liveness",
    killed_by="tests/protocols/multi_paxos/test_multi_paxos_repair.py::test_a_reply_triggers_queries_at_most_once",
)
class ResendsQueriesOnEveryReply(Repair):
    """Sends new repair queries even after a stale reply, which causes a message storm."""

    __slots__ = ()

    def on_repair_reply(self, paxos: MultiPaxos, ctx: Context, source: int, message: RepairReply) -> None:
        super().on_repair_reply(paxos, ctx, source, message)
        if self.replies and self.have_all_replied(paxos):
            self.send_queries(paxos, ctx)


class CountsPromisesFromBeforeDiskLoss(Mutant):
    """Counts promises that it requested before losing its disk."""

    __slots__ = ()
    killed_by = (
        "tests/protocols/multi_paxos/test_multi_paxos_repair.py::test_a_schedule_breaks_the_mutant_and_not_the_protocol"
    )

    def on_promise(self, ctx: Context, source: int, message: Promise) -> None:
        super().on_promise(ctx, source, msgspec.structs.replace(message, incarnation=self.repair.incarnation))


@with_part(
    Mutant,
    killed_by="tests/protocols/multi_paxos/test_multi_paxos_repair_learning.py::"
    + ("test_lost_state_is_unrecoverable_with_a_quorum_of_one"),
    settings={**FREQUENT_ELECTIONS, "phase1_quorum": 3, "phase2_quorum": 1},
)
class RepairsWithAQuorumOfOne(Repair):
    """Rejoins with a phase-2 quorum of one, although it may have lost the only copy of a chosen value."""

    __slots__ = ()

    def send_queries(self, paxos: MultiPaxos, ctx: Context) -> None:
        phase2_quorum, paxos.phase2_quorum = paxos.phase2_quorum, 2
        super().send_queries(paxos, ctx)
        paxos.phase2_quorum = phase2_quorum


@with_part(Mutant, killed_by=LOSSES, replicas=5)
class CountsOutdatedPromises(KnownLosses):
    """Counts a promise although another one reports that its sender has lost its disk since."""

    __slots__ = ()

    def admit_promise(self, paxos: MultiPaxos, ctx: Context, source: int, promise: Promise) -> bool:
        return True


@with_part(Mutant, killed_by=LOSSES, replicas=5)
class CountsLateOutdatedPromises(KnownLosses):
    """Discards the outdated promises that it holds, but counts one that arrives after the news of the loss."""

    __slots__ = ()

    def admit_promise(self, paxos: MultiPaxos, ctx: Context, source: int, promise: Promise) -> bool:
        super().admit_promise(paxos, ctx, source, promise)
        return True


@with_part(Mutant, killed_by=LOSSES, replicas=5)
class ConfusesLossesOfOneDisk(KnownLosses):
    """Counts a reply that lists any loss of its sender, although it precedes a later one."""

    __slots__ = ()

    def is_outdated(self, sender: int, listed: tuple[tuple[int, int], ...]) -> bool:
        return super().is_outdated(sender, listed) and all(replica != sender for replica, _ in listed)


class RelayedLossNotStored(Mutant):
    """Replies to a relayed query without noting the loss that it announces."""

    __slots__ = ()
    killed_by = LOSSES
    replicas = 5

    def on_relayed_query(self, ctx: Context, source: int, message: RelayedQuery) -> None:
        is_peer = message.peer == self.me
        super().on_relayed_query(ctx, source, msgspec.structs.replace(message, losses=()) if is_peer else message)


class RelayedReplyNotDurable(Mutant):
    """Replies to a relayed query before the loss that it announces is on its disk."""

    __slots__ = ()
    killed_by = LOSSES
    replicas = 5

    def on_relayed_query(self, ctx: Context, source: int, message: RelayedQuery) -> None:
        super().on_relayed_query(ctx, source, message)
        if message.peer == self.me and not self.repair.lost_state:
            reply = RelayedReply(message.origin, self.me, message.process, self.promised, self.losses.known)
            ctx.send_unsynced(source, reply)


@with_part(Mutant, killed_by=LOSSES, replicas=5)
class CountsStaleRelayedReplies(Repair):
    """Counts a relayed reply that answers the query of an earlier repair."""

    __slots__ = ()

    def on_relayed_reply(self, paxos: MultiPaxos, ctx: Context, message: RelayedReply) -> None:
        super().on_relayed_reply(paxos, ctx, msgspec.structs.replace(message, process=self.process))


@with_part(Mutant, killed_by=LOSSES, replicas=5)
class IgnoresBallotInRelayedReply(Repair):
    """Counts a relayed reply for the leader's ballot, although its sender has promised a higher one."""

    __slots__ = ()

    def on_relayed_reply(self, paxos: MultiPaxos, ctx: Context, message: RelayedReply) -> None:
        super().on_relayed_reply(paxos, ctx, msgspec.structs.replace(message, ballot=self.highest_promised))


@with_part(Mutant, killed_by=LOSSES, replicas=5)
class LossesNotDurable(KnownLosses):
    """Does not persist the losses of disks that it has heard of."""

    __slots__ = ()

    def save(self, ctx: Context) -> None:
        """Skip the write."""


@with_part(Mutant, killed_by=LOSSES, replicas=5)
class RejoinsWithoutOtherLosses(Repair):
    """Rejoins knowing only of its own lost disk, although its peers have reported others."""

    __slots__ = ()

    def rejoin(self, paxos: MultiPaxos, ctx: Context) -> None:
        paxos.losses.known = tuple(loss for loss in paxos.losses.known if loss[0] == paxos.me)
        super().rejoin(paxos, ctx)


@with_part(Mutant, killed_by=LOSSES, replicas=7)
class CountsOutdatedRepairReplies(Repair):
    """Counts a repair reply although another one reports that its sender has lost its disk since."""

    __slots__ = ()

    def discard_outdated_replies(self, paxos: MultiPaxos) -> None:
        """Keep all replies."""


@with_part(Mutant, killed_by=LEARNING)
class OverwritesCorruptSnapshotEarly(Snapshots):
    """Overwrites its corrupt snapshot before the repair ends, so the disk looks intact after another crash."""

    __slots__ = ()

    def drop_replaced(self, paxos: MultiPaxos, ctx: Context) -> None:
        self.save(paxos, ctx, paxos.slot_out)


@with_part(Mutant, killed_by=LEARNING)
class IgnoresBallotInRepairReply(Repair):
    """Remains leader when a RepairReply reports a value chosen at a higher ballot."""

    __slots__ = ()

    def on_repair_reply(self, paxos: MultiPaxos, ctx: Context, source: int, message: RepairReply) -> None:
        ballot = message.ballot if self.lost_state else min(message.ballot, paxos.promised)
        super().on_repair_reply(paxos, ctx, source, msgspec.structs.replace(message, ballot=ballot))


@with_part(Mutant, killed_by=LEARNING)
class RejoinsWithStalePromise(Repair):
    """Rejoins with a promise below the ballot of a value that it learned during repair."""

    __slots__ = ()

    def follow(self, paxos: MultiPaxos, ctx: Context, ballot: Ballot, leader: int | None) -> None:
        highest_promised = self.highest_promised
        super().follow(paxos, ctx, ballot, leader)
        self.highest_promised = highest_promised


class SendsChosenAfterDiskLoss(Mutant):
    """Sends chosen values after losing its promise, so the ballot in the message may be too low."""

    __slots__ = ()
    killed_by = LEARNING

    def _send_chosen(self, ctx: Context, to: int, first: int) -> None:
        lost_state, self.repair.lost_state = self.repair.lost_state, False
        super()._send_chosen(ctx, to, first)
        self.repair.lost_state = lost_state


@with_part(Mutant, killed_by=LEARNING)
class IgnoresBallotInSnapshot(Snapshots):
    """Remains leader after receiving a snapshot from a higher ballot."""

    __slots__ = ()

    def on_install(self, paxos: MultiPaxos, ctx: Context, source: int, message: Install) -> None:
        ballot = min(message.ballot, paxos.promised)
        super().on_install(paxos, ctx, source, msgspec.structs.replace(message, ballot=ballot))


@with_part(Mutant, killed_by=LEARNING)
class KeepsStaleSlotsAfterSnapshot(Snapshots):
    """Leaves stale slots on disk when it installs a snapshot during repair, so a restart treats them as chosen."""

    __slots__ = ()

    def drop_replaced(self, paxos: MultiPaxos, ctx: Context) -> None:
        paxos.log.discard(paxos.slot_out)


@with_part(Mutant, killed_by=SNAPSHOTS)
class ForgetsSessions(Snapshots):
    """Does not restore the client sessions from a snapshot."""

    __slots__ = ()

    def adopt(self, paxos: MultiPaxos, ctx: Context, snapshot: Snapshot, sessions: SessionsImage) -> None:
        super().adopt(paxos, ctx, snapshot, ())


@with_part(Mutant, settings={**FREQUENT_ELECTIONS, "snapshot_every": 3})
class SnapshotIncludesLaterSessions(Snapshots):
    """Saves client sessions that include commands executed after the snapshot's slot."""

    __slots__ = ()

    def on_snapshot(self, paxos: MultiPaxos, ctx: Context, message: Snapshot) -> None:
        if self.taking is not None:
            self.taking = (self.taking[0], paxos.sessions.image())
        super().on_snapshot(paxos, ctx, message)


class PromiseOmitsCompactedSlots(Mutant):
    """Sends a promise that omits compacted slots, instead of sending its snapshot."""

    __slots__ = ()
    killed_by = SNAPSHOTS

    def _is_far_behind(self, first: int) -> bool:
        return False


@with_part(Mutant, killed_by=SNAPSHOTS)
class IgnoresSnapshotAtRestart(Snapshots):
    """Does not restore its snapshot after a restart."""

    __slots__ = ()

    def restore(self, paxos: MultiPaxos, ctx: Context, disk: Mapping[Any, Any]) -> Mapping[Any, Any]:
        return disk


@with_part(Mutant, killed_by=SNAPSHOTS)
class InstallsStaleSnapshot(Snapshots):
    """Installs a snapshot that is not ahead of its state machine."""

    __slots__ = ()

    def is_ahead(self, paxos: MultiPaxos, snapshot: Snapshot) -> bool:
        return True


@with_part(Mutant, killed_by=LEASES, settings={**FREQUENT_ELECTIONS, "reads": "lease"})
class StartsLeaseAtReply(Leases):
    """Starts a lease when the grants arrive instead of when it requested them, and doubles its length."""

    __slots__ = ()

    def end_of_lease(self, ctx: Context, sent_ns: int) -> int:
        return ctx.clock_ns + 2 * self.lease_ns


@with_part(Mutant, killed_by=LEASES, settings={**FREQUENT_ELECTIONS, "reads": "lease"})
class PromisesDuringLeases(Leases):
    """Promises to another candidate while a lease that it granted is still valid."""

    __slots__ = ()

    def has_granted(self, ctx: Context, candidate: int, waives: Ballot) -> bool:
        return False


@with_part(Mutant, killed_by=LEASES, settings={**FREQUENT_ELECTIONS, "reads": "lease"})
class ForgetsGrantedLeases(Leases):
    """Does not wait after a restart for the leases that it may have granted to expire."""

    __slots__ = ()

    def recover(self, ctx: Context) -> None:
        """Skip the waiting period."""


@with_part(
    Mutant,
    killed_by="tests/protocols/multi_paxos/test_multi_paxos_reads.py::"
    + ("test_a_new_grant_does_not_override_a_forgotten_one"),
    settings={**FREQUENT_ELECTIONS, "reads": "lease"},
)
class NewGrantEndsRestartWait(Leases):
    """Stops waiting for the leases that it granted before a restart as soon as it grants a new one."""

    __slots__ = ()

    def grant(self, paxos: MultiPaxos, ctx: Context, holder: int) -> None:
        super().grant(paxos, ctx, holder)
        self.no_promises_until_ns = 0


@with_part(
    Mutant,
    killed_by="tests/protocols/multi_paxos/test_multi_paxos_reads.py::test_an_old_leader_is_granted_no_lease",
    settings={**FREQUENT_ELECTIONS, "reads": "lease"},
)
class GrantsLeaseToDeposedLeader(Leases):
    """Grants leases to deposed leaders."""

    __slots__ = ()

    def on_extend(self, paxos: MultiPaxos, ctx: Context, source: int, message: Extend) -> None:
        self.grant(paxos, ctx, source)
        ctx.send_unsynced(source, Extended(message.ballot, message.round))


@with_part(
    Mutant,
    killed_by="tests/protocols/multi_paxos/test_multi_paxos_reads.py::test_an_expired_grant_vouches_for_no_read",
    settings={"reads": "lease"},
)
class ReadsUnderExpiredGrant(Leases):
    """Serves the waiting reads when a lease is granted, although it has already expired."""

    __slots__ = ()

    def _submit_waiting(self, paxos: MultiPaxos, ctx: Context) -> None:
        for command in self.awaiting_lease:
            ctx.read(command)
            ctx.answer(command)
        self.awaiting_lease = []


class IgnoresClockDrift(Mutant):
    """Does not shorten its lease by the clock drift bound."""

    __slots__ = ()
    killed_by = LEASES
    settings: ClassVar[dict[str, Any]] = {**FREQUENT_ELECTIONS, "reads": "lease", "clock_drift_bound": 0.99}

    def __init__(self, me: int, cluster: Cluster, options: MultiPaxosOptions) -> None:
        super().__init__(me, cluster, options)
        self.leases.lease_ns = self.leases.promise_ns


class LeaseQuorumTooSmall(Mutant):
    """Takes a lease with 3 of 5 grants, although the other 2 replicas form a phase-1 quorum."""

    __slots__ = ()
    killed_by = LEASES
    replicas = 5
    settings: ClassVar[dict[str, Any]] = {
        **FREQUENT_ELECTIONS,
        "reads": "lease",
        "phase1_quorum": 2,
        "phase2_quorum": 4,
    }

    def __init__(self, me: int, cluster: Cluster, options: MultiPaxosOptions) -> None:
        super().__init__(me, cluster, options)
        self.leases.quorum = cluster.size // 2 + 1


@with_part(Mutant, fault_profile="reads", settings={**FREQUENT_ELECTIONS, "reads": "lease"})
class ReadsBeforeRecovery(Leases):
    """As a new leader, serves reads before it has executed the slots recovered in phase 1."""

    __slots__ = ()

    def has_recovered(self, paxos: MultiPaxos) -> bool:
        return True


@with_part(Mutant, fault_profile="reads", settings={**FREQUENT_ELECTIONS, "reads": "quorum"})
class ReadsBeforeExecutingWrites(QuorumReads):
    """Serves a quorum read before it has executed the reported slots."""

    __slots__ = ()

    def required_slot(self, end: int) -> int:
        return 0


@with_part(
    Mutant,
    fault_profile="reads",
    replicas=5,
    settings={**FREQUENT_ELECTIONS, "reads": "quorum", "phase1_quorum": 4, "phase2_quorum": 2},
)
class ReadQuorumTooSmall(QuorumReads):
    """Uses a phase-2 quorum for a read, which need not intersect the quorum of a write."""

    __slots__ = ()

    def on_read_reply(self, paxos: MultiPaxos, ctx: Context, source: int, message: ReadReply) -> None:
        phase1_quorum, paxos.phase1_quorum = paxos.phase1_quorum, paxos.phase2_quorum
        super().on_read_reply(paxos, ctx, source, message)
        paxos.phase1_quorum = phase1_quorum


@with_part(
    Mutant,
    killed_by="tests/protocols/multi_paxos/test_multi_paxos_reads.py::test_a_reply_to_an_earlier_incarnation_is_ignored",
    settings={**FREQUENT_ELECTIONS, "reads": "quorum"},
)
class CountsStaleReadReplies(QuorumReads):
    """Counts replies to read queries that it sent before a restart."""

    __slots__ = ()

    def on_read_reply(self, paxos: MultiPaxos, ctx: Context, source: int, message: ReadReply) -> None:
        super().on_read_reply(paxos, ctx, source, msgspec.structs.replace(message, process=paxos.repair.process))


@with_part(
    Mutant,
    killed_by="tests/protocols/multi_paxos/test_multi_paxos_reads.py::"
    + ("test_a_replica_with_a_lost_disk_does_not_reply_to_read_queries"),
    settings={**FREQUENT_ELECTIONS, "reads": "quorum"},
)
class RepliesToReadsAfterDiskLoss(QuorumReads):
    """Replies to read queries after losing its disk, before it is repaired."""

    __slots__ = ()

    def on_read_query(self, paxos: MultiPaxos, ctx: Context, source: int, message: ReadQuery) -> None:
        if paxos.repair.lost_state:
            ctx.send_unsynced(source, ReadReply(message.process, message.round, paxos.log.end))
        else:
            super().on_read_query(paxos, ctx, source, message)


@with_part(
    Mutant,
    guards="liveness",
    killed_by="tests/protocols/multi_paxos/test_multi_paxos_reads.py::test_the_leader_fills_a_slot_that_a_read_waits_for",
    settings={**FREQUENT_ELECTIONS, "reads": "quorum"},
)
class IgnoresFillRequests(QuorumReads):
    """As leader, does not fill the empty slots that a quorum read waits for."""

    __slots__ = ()

    def on_fill(self, paxos: MultiPaxos, ctx: Context, message: Fill) -> None:
        """Ignore the request."""


@with_part(
    Mutant,
    killed_by="tests/protocols/multi_paxos/test_multi_paxos_transfer.py::"
    + ("test_the_old_leader_does_not_read_when_its_successor_may_lead"),
    settings={**FREQUENT_ELECTIONS, "reads": "lease"},
)
class KeepsLeaseDuringTransfer(Leases):
    """Keeps its lease after sending TakeOver."""

    __slots__ = ()

    def revoke(self, paxos: MultiPaxos, ctx: Context) -> None:
        """Keep the lease."""


@with_part(
    Mutant,
    killed_by="tests/protocols/multi_paxos/test_multi_paxos_transfer.py::test_no_lease_is_held_when_a_late_take_over_arrives",
    settings={**FREQUENT_ELECTIONS, "reads": "lease"},
)
class RenewsLeaseAfterFailedTransfer(Transfer):
    """Renews its lease after a failed leadership transfer, although TakeOver may still arrive."""

    __slots__ = ()

    def end(self, paxos: MultiPaxos) -> None:
        super().end(paxos)
        paxos.leases.may_lease = True


@with_part(
    Mutant,
    killed_by="tests/protocols/multi_paxos/test_multi_paxos_transfer.py::"
    + ("test_a_transfer_overrides_leases_only_up_to_its_ballot"),
    settings={**FREQUENT_ELECTIONS, "reads": "lease"},
)
class TransferOverridesLaterLeases(Leases):
    """Lets a leadership transfer override leases that were granted at later ballots."""

    __slots__ = ()

    def has_granted(self, ctx: Context, candidate: int, waives: Ballot) -> bool:
        return super().has_granted(ctx, candidate, (NEVER, 0) if waives > (0, 0) else waives)


@with_part(
    Mutant,
    guards="liveness",
    killed_by="tests/protocols/multi_paxos/test_multi_paxos_transfer.py::"
    + ("test_proposing_during_a_transfer_starves_it"),
)
class ProposesDuringTransfer(Transfer):
    """Keeps proposing during a leadership transfer, so the target cannot catch up."""

    __slots__ = ()

    def on_hand_over(self, paxos: MultiPaxos, ctx: Context, message: HandOver) -> None:
        super().on_hand_over(paxos, ctx, message)
        paxos.window = paxos.options.window


@with_part(Mutant, guards="epochs", killed_by=EPOCHS)
class ServesOwnOldEpochs(Epochs):
    """Serves requests from an earlier epoch if it was also the leader of that epoch."""

    __slots__ = ()

    def is_current(self, paxos: MultiPaxos, message: Forward) -> bool:
        return paxos.role == LEADER and message.ballot[1] == paxos.me


@with_part(Mutant, guards="epochs", killed_by=EPOCHS)
class ForwardsAcrossEpochs(Epochs):
    """Forwards a request again in the next epoch."""

    __slots__ = ()

    def forget_forwarded(self, paxos: MultiPaxos) -> None:
        """Keep the forwarded requests."""


@with_part(Mutant, guards="epochs", killed_by=EPOCHS)
class KeepsQueueAcrossEpochs(Epochs):
    """Passes its queued requests to the next epoch when it steps down."""

    __slots__ = ()

    def forget_queue(self, paxos: MultiPaxos) -> None:
        """Keep the queue for the next leader."""


@with_part(Mutant, guards="liveness", killed_by=CHECKS, settings={})
class LeadsWithoutAQuorum(Transfer):
    """Remains leader when no quorum responds."""

    __slots__ = ()

    def resign(self, paxos: MultiPaxos, ctx: Context) -> None:
        """Remain leader."""


@with_part(Mutant, guards="liveness", killed_by=CHECKS, settings={})
class CheckQuorumCountsStaleResponses(Transfer):
    """Counts every replica as active for CheckQuorum, however old its last response is."""

    __slots__ = ()

    def check_quorum(self, paxos: MultiPaxos, ctx: Context) -> None:
        self.heartbeats_since_response = [0 for _ in self.heartbeats_since_response]
        super().check_quorum(paxos, ctx)


@with_part(Mutant, guards="liveness", killed_by=GRAY, settings={})
class LeadsWithStalledDisk(Transfer):
    """Remains leader while its disk is stalled."""

    __slots__ = ()

    def check_quorum(self, paxos: MultiPaxos, ctx: Context) -> None:
        self.heartbeats_since_response[paxos.me] = 0
        super().check_quorum(paxos, ctx)


@with_part(Mutant, guards="liveness", killed_by=GRAY, settings={})
class OmitsPredecessorResponses(Transfer):
    """As a new leader, does not send the client responses that the old leader's stalled disk blocked."""

    __slots__ = ()

    def on_resigned(self, paxos: MultiPaxos, ctx: Context, source: int, message: Resigned) -> None:
        super().on_resigned(paxos, ctx, source, message)
        self.respond_from = NEVER


@with_part(Mutant, guards="liveness", killed_by=GRAY, settings={})
class GrantsPreVoteDespiteLeader(Elections):
    """Grants pre-votes although it has an active leader (Raft thesis section 9.6)."""

    __slots__ = ()

    def has_active_leader(self, paxos: MultiPaxos, ctx: Context) -> bool:
        return False


class KeepsFirstAcceptedValue(Mutant):
    """Keeps the first value that it accepted in a slot, even when it acknowledges one at a higher ballot."""

    __slots__ = ()

    def _accept(self, ctx: Context, accept: Accept) -> None:
        if self.log.ballot(accept.slot) is None:
            super()._accept(ctx, accept)


class CountsAVoteTwice(Mutant):
    """Counts a duplicated vote twice."""

    __slots__ = ()
    killed_by = SCRIPTED

    def _count_vote(self, ctx: Context, source: int, slot: int) -> None:
        voters = self.votes.get(slot, 0)
        if voters >> source & 1:
            source = next(replica for replica in self.everyone if not voters >> replica & 1)
        super()._count_vote(ctx, source, slot)


class PromiseOmitsLastSlot(Mutant):
    """Omits the last accepted slot from its promises."""

    __slots__ = ()

    def _report(self, first: int) -> Any:
        return super()._report(first)[:-1]


class _IndexReader(Mutant):
    """Base of the ReadIndex mutants."""

    __slots__ = ()
    settings: ClassVar[dict[str, Any]] = {**FREQUENT_ELECTIONS, "reads": "index", "follower_reads": True}


@with_part(_IndexReader, killed_by=READ_INDEX)
class ConfirmsDeposedLeader(ReadIndex):
    """Confirms a ballot for a read although it has promised a higher one."""

    __slots__ = ()

    def on_confirm(self, paxos: MultiPaxos, ctx: Context, source: int, message: Confirm) -> None:
        ctx.send_unsynced(source, Confirmed(message.ballot, message.round))


@with_part(_IndexReader, killed_by=READ_INDEX)
class NeedsOneConfirmationLess(ReadIndex):
    """Serves a read after N - Q1 confirmations, which need not intersect the quorums of a later leader."""

    __slots__ = ()

    def confirmed_round(self, paxos: MultiPaxos) -> int:
        return sorted(self.confirmed)[paxos.phase1_quorum]


@with_part(_IndexReader, killed_by=READ_INDEX)
class CountsOldConfirmations(ReadIndex):
    """Counts confirmations of its earlier ballots for a read."""

    __slots__ = ()

    def on_confirmed(self, paxos: MultiPaxos, ctx: Context, source: int, message: Confirmed) -> None:
        super().on_confirmed(paxos, ctx, source, Confirmed(paxos.promised, message.round))


@with_part(_IndexReader, killed_by=READ_INDEX)
class SendsReadIndexBeforeRecovery(Leases):
    """Sends a read index before it has executed the slots recovered in phase 1."""

    __slots__ = ()

    def has_recovered(self, paxos: MultiPaxos) -> bool:
        return True


class ReadsLocallyWithoutLeader(_IndexReader):
    """Falls back to a local read while it knows no leader, although linearizable reads were selected."""

    __slots__ = ()

    def on_request(self, ctx: Context, command: Command) -> None:
        if command.kind == "get" and self.leader is None:
            ctx.read_local(command)
        else:
            super().on_request(ctx, command)


class LearnerAccepts(Mutant):
    """Sends Accept to learners too, and counts their votes."""

    __slots__ = ()
    settings: ClassVar[dict[str, Any]] = {**FREQUENT_ELECTIONS, "learners": (3,)}
    replicas = 4

    def _send_accept(self, ctx: Context, accept: Accept) -> None:
        ctx.broadcast_unsynced(self.others, accept)


class WitnessReportsNoValues(Mutant):
    """As a witness, promises without reporting the values that it has accepted."""

    __slots__ = ()
    settings: ClassVar[dict[str, Any]] = {**FREQUENT_ELECTIONS, "witnesses": (2,)}

    def _report(self, first: int) -> tuple[tuple[int, Ballot, Command], ...]:
        return () if self.roles.is_witness else super()._report(first)


class PreferredLeaderIgnoresPromises(Mutant):
    """As a preferred leader, assumes that it is up to date and ignores the values reported in phase 1."""

    __slots__ = ()
    settings: ClassVar[dict[str, Any]] = {**FREQUENT_ELECTIONS, "preferred_leaders": (1,)}

    def _highest_accepted(self) -> dict[int, tuple[Ballot, Command]]:
        if self.me in self.options.preferred_leaders:
            return self._highest([self._report(self.slot_out)])
        return super()._highest_accepted()


@with_part(Mutant, guards="liveness", settings={"preferred_leaders": (2,)}, killed_by=ROLES)
class IgnoresPreferredLeader(Succession):
    """Never transfers leadership to a preferred leader."""

    __slots__ = ()

    def is_due(self, ctx: Context, source: int, message: Ready) -> bool:
        return self.roles.is_witness


@with_part(Mutant, killed_by=UNREADABLE)
class CountsAbstentions(Abstention):
    """Counts a promise for a slot that its sender cannot read."""

    __slots__ = ()

    def suffice(self, paxos: MultiPaxos, readers: int) -> bool:
        return super().suffice(paxos, readers + 1)


@with_part(Mutant, killed_by=UNREADABLE)
class AddsVotesOfDifferentBallots(Abstention):
    """Takes an unreadable slot to be chosen if a phase-2 quorum reports values, whatever their ballots."""

    __slots__ = ()

    def is_chosen(self, paxos: MultiPaxos, ballots: list[Ballot]) -> bool:
        return CHOSEN in ballots or len(ballots) >= paxos.phase2_quorum


@with_part(Mutant, killed_by=UNREADABLE)
class AdoptsValuesBelowTheLeader(Abstention):
    """With small phase-2 quorums, adopts a value of an earlier ballot that the leader has not proposed."""

    __slots__ = ()

    def may_adopt(self, paxos: MultiPaxos, ballot: Ballot, leaders_ballot: Ballot) -> bool:
        return True


@with_part(Mutant, killed_by=UNREADABLE)
class RepairsFromDeposedLeader(Repair):
    """Repairs unreadable slots from a leader whose ballot is below its own promise."""

    __slots__ = ()

    def _leaders_reply(self, paxos: MultiPaxos) -> RepairReply | None:
        return next((reply for reply in self.replies.values() if reply.leads), None)


@with_part(Mutant, killed_by=UNREADABLE)
class ReadReplyOmitsUnreadableSlots(QuorumReads):
    """Tells a quorum read that its log ends at the last readable slot."""

    __slots__ = ()

    def _end_of_log(self, paxos: MultiPaxos) -> int:
        return paxos.log.end


READ_BATCHES = "tests/protocols/common/test_read_batches.py::test_a_mutant_returns_a_stale_value"


@with_part(Mutant, killed_by=READ_BATCHES, settings={"reads": "index", "batch_size": 4})
class JoinsRoundInFlight(ReadIndex):
    """Lets a read share a confirmation round that began before the read arrived."""

    __slots__ = ()

    def serve(self, paxos: MultiPaxos, ctx: Context, command: Command) -> None:
        if not self.unconfirmed:
            super().serve(paxos, ctx, command)
        elif all(read != command for _, read in self.unconfirmed):  # duplicates would make the state space infinite
            self.unconfirmed.append((self.unconfirmed[-1][0], command))


@with_part(Mutant, killed_by=READ_BATCHES, settings={"reads": "quorum", "batch_size": 4})
class JoinsQueryInFlight(QuorumReads):
    """Lets a read share a query that began before the read arrived."""

    __slots__ = ()

    def on_read(self, paxos: MultiPaxos, ctx: Context, command: Command) -> None:
        if self.round in self.queries:
            reads, replied, end = self.queries[self.round]
            self.queries[self.round] = ((*reads, command), replied, end)
        else:
            super().on_read(paxos, ctx, command)


MUTANTS = (
    ReadsLocallyWithoutLeader, JoinsRoundInFlight, JoinsQueryInFlight,
    KeepsFirstAcceptedValue, PromiseOmitsLastSlot, IgnoresPromises, ProposesLowestBallotValue, SkipsUndecidedSlots,
    ShiftsValuesIntoGaps, SkipsPhase1, ServesDuringRecovery, CountsOldVotes, KeepsVotesOfEarlierBallot,
    CountsOldPromises, ReusesBallots,
    BallotOmitsReplicaId, ForgetsPromises, ForgetsAcceptances, AcceptsBelowItsPromise, PromiseOmitsUnchosenValues,
    CommitsStaleAcceptedValue, IgnoresBallotInChosen, SendsAcceptedAsChosen, AcceptsWithoutPromising,
    CountsOwnVoteBeforeFsync, RestoresAcceptedAsChosen, ExecutesPastGaps, ExecutesRetries, ExecutesNoOps,
    UsesDisjointQuorums, TreatsHalfAsQuorum, NeverRetransmits, NeverCatchesUp, IgnoresDiskLoss, RepairsFromMajorityOnly,
    ReportsCorruptSlotAsEmpty, RejoinsWithoutFence, RejoinsDespiteLowerPromises, RejoinsWithoutAcceptedValues,
    CountsStaleRepairReplies, ResendsQueriesOnEveryReply, CountsPromisesFromBeforeDiskLoss, RepairsWithAQuorumOfOne,
    OverwritesCorruptSnapshotEarly, IgnoresBallotInRepairReply, RejoinsWithStalePromise, KeepsStaleSlotsAfterSnapshot,
    ForgetsSessions, SnapshotIncludesLaterSessions, PromiseOmitsCompactedSlots, IgnoresSnapshotAtRestart,
    InstallsStaleSnapshot, StartsLeaseAtReply, PromisesDuringLeases, ForgetsGrantedLeases, NewGrantEndsRestartWait,
    GrantsLeaseToDeposedLeader, IgnoresClockDrift, LeaseQuorumTooSmall, ReadsBeforeRecovery, ReadsBeforeExecutingWrites,
    ReadQuorumTooSmall, CountsStaleReadReplies, RepliesToReadsAfterDiskLoss, IgnoresFillRequests,
    KeepsLeaseDuringTransfer, RenewsLeaseAfterFailedTransfer, TransferOverridesLaterLeases, ProposesDuringTransfer,
    ServesOldEpochs, ServesOwnOldEpochs, ForwardsAcrossEpochs, KeepsQueueAcrossEpochs, LeadsWithoutAQuorum,
    CheckQuorumCountsStaleResponses, LeadsWithStalledDisk, OmitsPredecessorResponses, GrantsPreVoteDespiteLeader,
    CountsAVoteTwice, RepairedValuesNotDurable, SendsChosenAfterDiskLoss, IgnoresBallotInSnapshot,
    ConfirmsDeposedLeader, SendsReadIndexBeforeRecovery, NeedsOneConfirmationLess, CountsOldConfirmations,
    LearnerAccepts, WitnessReportsNoValues, PreferredLeaderIgnoresPromises, IgnoresPreferredLeader,
    CountsAbstentions, AddsVotesOfDifferentBallots, AdoptsValuesBelowTheLeader, RepairsFromDeposedLeader,
    ReadReplyOmitsUnreadableSlots, ReadsUnderExpiredGrant,
    CountsOutdatedPromises, LossesNotDurable, RejoinsWithoutOtherLosses, CountsOutdatedRepairReplies,
    CountsLateOutdatedPromises, ConfusesLossesOfOneDisk, RelayedLossNotStored,
    RelayedReplyNotDurable, CountsStaleRelayedReplies, IgnoresBallotInRelayedReply,
)  # fmt: skip

# Traces and results of earlier releases refer to some mutants by a former name.
FORMER_NAMES = json.loads(Path(__file__).with_name("former_names.json").read_bytes())["multi-paxos"]
globals().update({former: globals()[current] for former, current in FORMER_NAMES.items()})
