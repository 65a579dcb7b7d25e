"""An EPaxos replica with corrupt instance records runs normally, but abstains from those instances.

A corrupt record may have held a proposal, a vote, a promise or a decision (Alagappan et al., FAST 2018). The replica
asks its peers for the decision (``LostInstances``), and they recover the instance if there is none. Let x be a replica
that abstains from instance A. Each use that the protocol makes of the lost record is covered:

1. *Agreement.* x neither votes, promises, validates nor recovers in A, so for A it has crashed. Only the decision
   overwrites the record, which after another crash is the only evidence of the damage.
2. *Visibility.* x may have voted for A's command, whose key it does not know. It therefore reports A as a dependency of
   every command, as it does for a no-op, and as a write to every quorum read.
3. *Validation* of another instance B must report A if it is a conflict. If A is not among B's dependencies, x does not
   reply until a peer has told it A's command and initial dependencies (``KnownCommand``). These are all that a reply
   needs, and they never change. If x had known A's decision, the recovery of B now waits for it instead.

The peers recover A as if x had crashed, so a majority of intact records is necessary. It has to suffice even if the
replicas abstain from different instances, whose recoveries could wait for each other. Two rules use what is left:

4. The recovery quorum of A is every replica that neither abstains from A nor is suspected, or after ``retry_ms`` any
   majority. The recovery rules hold for every quorum that contains a majority.
5. x reports what its lost vote must have contained. If it has pre-accepted a conflicting B without A as a dependency,
   then any vote for A came later and depends on B. So x was in no fast quorum for a value of A without B.

Of two conflicting candidates that omit each other, a replica with either record intact thus rules itself out for one.
Their fast quorums intersect, so one of them is rejected unless a replica is down or has lost both records. Then either
may have been acknowledged, and the recoveries must wait (docs/internals/epaxos.md).

A decision that the peers have compacted arrives as a snapshot (snapshots.py).
"""

from typing import TYPE_CHECKING, Final

from consensus_bench.contract import Command, Context, Message, interferes
from consensus_bench.protocols.common.flow_control import chunk_bytes, command_bytes
from consensus_bench.protocols.epaxos.attributes import Dependencies, InstanceId, contains, including, union
from consensus_bench.protocols.epaxos.messages import INITIAL, PREACCEPTED, Recovery
from consensus_bench.protocols.epaxos.repair.fences import Fences
from consensus_bench.protocols.epaxos.snapshots import Undecided

if TYPE_CHECKING:
    from consensus_bench.protocols.epaxos.epaxos import EPaxos

REPAIRING: Final = "repairing"
"""The key of a mark that stays on disk until the repair of corrupt records is reported. Their decisions overwrite those
records, so after a restart nothing else may show the repair."""


class LostInstances(Message, frozen=True):
    """Abstention: lists the instances whose records are corrupt on the sender.

    Every receiver recovers the undecided ones. It sends back the decisions of the others only if ``transfer`` is set.
    ``floors`` has, for each instance, dependencies that the sender's lost vote included if it cast one. An entry is
    empty if the sender does not know the command.
    """

    instances: tuple[InstanceId, ...]
    transfer: bool = True
    floors: tuple[Dependencies, ...] = ()


class KnownCommand(Message, frozen=True):
    """Abstention: tells a replica that abstains from an undecided instance its command and initial dependencies."""

    instance: InstanceId
    command: Command
    deps: Dependencies


class Restored(Message, frozen=True):
    """Disk repair: a repaired replica sends this to itself, to learn when local reads see its restored state
    machine."""


class Abstention(Fences):
    """The instances that this replica and its peers abstain from."""

    __slots__ = ("abstainers", "damaged", "lost_state", "restoring")

    def __init__(self) -> None:
        super().__init__()
        self.lost_state = False
        """Whether the disk has damage of any kind that is not repaired yet."""
        self.damaged: tuple[InstanceId, ...] = ()
        """The instances whose records are corrupt. Until it is committed, each has an entry without a vote in
        ``live``, which is never persisted."""
        self.restoring = False
        """Whether local reads could still miss the oldest keys, because the repair's writes may not be durable."""
        self.abstainers: dict[InstanceId, dict[int, Dependencies]] = {}
        """By undecided instance: the peers that abstain from it, each with its entry of ``LostInstances.floors``."""

    def abstain(self, epaxos: EPaxos, damaged: tuple[InstanceId, ...]) -> None:
        """Start to abstain from the instances, after a restart."""
        self.damaged = damaged
        for instance_id in self._undecided(epaxos):
            epaxos._ensure_instance(instance_id)
            epaxos.index.accept_noop(instance_id)

    def _undecided(self, epaxos: EPaxos) -> list[InstanceId]:
        return [instance_id for instance_id in self.damaged if not epaxos._is_committed(instance_id)]

    def possible_writes(self, epaxos: EPaxos, writes: Dependencies) -> Dependencies:
        """Add to ``writes`` the instances that may write any key, because this replica has lost them."""
        for row, number in self._undecided(epaxos):
            writes = including(writes, row, number)
        return writes

    def can_validate(self, epaxos: EPaxos, command: Command, deps: Dependencies, instance_id: InstanceId) -> bool:
        """Whether this replica knows, for each instance that it abstains from, if it is a conflict of the candidate.

        Under the SOSP'13 rules, the initial dependencies that a peer knows may be those of a recovery, which can exceed
        the lost vote. They can then show a conflict, but not its absence.
        """
        for other in self._undecided(epaxos):
            if contains(deps, other):
                continue
            lost = epaxos._ensure_instance(other)
            if lost.command is None or lost.initial_deps is None:
                return False
            may_be_extended = epaxos.options.rules == "sosp13" and contains(lost.initial_deps, instance_id)
            if may_be_extended and interferes(lost.command, command):
                return False
        return True

    def check(self, epaxos: EPaxos) -> None:
        """Also assert that this replica takes no part in the instances that it abstains from."""
        super().check(epaxos)
        for instance_id in self._undecided(epaxos):
            assert instance_id in epaxos.index.accepted_noops, f"{instance_id} is lost, but not a dependency"
            lost = epaxos._ensure_instance(instance_id)
            is_blank = lost.phase == INITIAL and lost.ballot == self.initial_ballot(instance_id)
            assert is_blank, f"{instance_id}: a vote or promise replaces a corrupt record"

    # --- asking for the decisions -------------------------------------------------------------------------------------

    def maintain(self, epaxos: EPaxos, ctx: Context) -> None:
        """Do a running replica's share of all repairs. Called at the restart and on every tick."""
        self.skip_gaps(epaxos, ctx)
        self._await_disk(epaxos, ctx)
        if self.lost_state:
            self._repair_records(epaxos, ctx)
        self._resume_recoveries(epaxos, ctx)

    def _repair_records(self, epaxos: EPaxos, ctx: Context) -> None:
        """Persist the decisions that have arrived, and ask for the others."""
        epaxos.snapshots.pause_for_transfer(epaxos, ctx)
        epaxos.snapshots.install_incoming(epaxos, ctx)
        epaxos._save_decisions(ctx)
        for row, number in self.damaged:
            if number <= epaxos.snapshots.saved[row]:
                ctx.forget((row, number))  # the snapshot on disk replaces it
        self.damaged = tuple(self._undecided(epaxos))
        if self.damaged:
            self._ask(epaxos, ctx)
        else:
            self.lost_state = False
            ctx.forget(REPAIRING)
            epaxos.snapshots.resume(epaxos, ctx)
            self.finish(epaxos, ctx)

    def finish(self, epaxos: EPaxos, ctx: Context) -> None:
        """Report the end of a repair of either kind."""
        ctx.note("repaired")
        self.restoring = epaxos.options.reads == "local"
        self._await_disk(epaxos, ctx)

    def is_restored(self) -> bool:
        """Whether a local read would see every key that this replica had before its disk was damaged."""
        return not (self.damaged or self.restoring)

    def _await_disk(self, epaxos: EPaxos, ctx: Context) -> None:
        if self.restoring:
            ctx.send(epaxos.me, Restored())

    def _ask(self, epaxos: EPaxos, ctx: Context) -> None:
        """Ask for what an incoming snapshot lacks, and for the lost instances that it does not replace."""
        epaxos.snapshots.fetch_missing(epaxos, ctx, epaxos.no_deps)
        compacted = epaxos.snapshots.compacted(epaxos)
        wanted = tuple(instance_id for instance_id in self.damaged if not contains(compacted, instance_id))
        if wanted:
            floors = tuple(_floor(epaxos, instance_id) for instance_id in wanted)
            source = self.next_source(epaxos, wanted[0])
            for r in epaxos.others:
                ctx.send_unsynced(r, LostInstances(wanted, r == source, floors))

    def next_source(self, epaxos: EPaxos, start: InstanceId) -> int | None:
        """Choose the peer to transfer the decisions from ``start`` onwards. Return None if a transfer is in flight."""
        row, number = start
        if row in epaxos.catch_up.in_flight or not epaxos.others:
            return None
        epaxos.catch_up.in_flight[row] = (number, 0)
        return epaxos.catch_up.source(epaxos, row, number)

    def on_known_command(self, epaxos: EPaxos, ctx: Context, message: KnownCommand) -> None:
        """Note the command of a lost instance, in memory only. Each peer's dependencies include the leader's."""
        if message.instance in self._undecided(epaxos):
            lost = epaxos._ensure_instance(message.instance)
            lost.initial_deps = tuple(map(min, message.deps, lost.initial_deps or message.deps))
            if lost.command is None:
                lost.command = message.command
                epaxos._record_command(ctx, message.instance, message.command, 0)

    def drop_settled(self, epaxos: EPaxos) -> None:
        """Drop the pending client requests that an installed snapshot has executed. Their clients will retry."""
        for client, pending in list(epaxos.requests.items()):
            pending -= {n for n in pending if epaxos.sessions.executed(Command(client, n, "put", ""))}
            if not pending:
                del epaxos.requests[client]

    # --- the peers ----------------------------------------------------------------------------------------------------

    def on_lost_instances(self, epaxos: EPaxos, ctx: Context, source: int, message: LostInstances) -> None:
        """Send what is known of the instances, and schedule the undecided ones for recovery.

        Every vote of ``source`` depends on them. If it was their leader, the recovery therefore starts at once.
        """
        self.send_known(epaxos, ctx, source, message)
        for instance_id, floor in _with_floors(message):
            if epaxos._is_committed(instance_id):
                continue
            floors = self.abstainers.setdefault(instance_id, {})
            floors[source] = union(floors.get(source, epaxos.no_deps), floor or epaxos.no_deps)
            is_new = epaxos._ensure_instance(instance_id).attempts == 0
            if message.transfer and is_new and instance_id[0] == source:
                epaxos.start_recovery(ctx, instance_id)

    def send_known(self, epaxos: EPaxos, ctx: Context, to: int, message: LostInstances) -> None:
        """Send one chunk of the commands that ``to`` lacks and, if ``transfer`` is set, of the decisions. A snapshot
        replaces the decisions that are compacted."""
        if message.transfer and not epaxos._is_committed(message.instances[0]):
            ctx.send_unsynced(to, Undecided(message.instances[0]))
        budget = chunk_bytes(ctx, to)
        for instance_id, floor in _with_floors(message):
            row, number = instance_id
            if budget <= 0:
                return
            if instance_id in epaxos.live:
                instance = epaxos._ensure_instance(instance_id)
                if not floor and instance.command is not None and instance.initial_deps is not None:
                    budget -= command_bytes(instance.command)
                    known = KnownCommand(instance_id, instance.command, instance.initial_deps)
                    ctx.send_catch_up(to, known, synced=True)
            elif message.transfer and number <= epaxos.compacted_upto[row]:
                epaxos.snapshots.take(epaxos, ctx, to)
            elif message.transfer and number in epaxos.log[row]:
                budget -= command_bytes(epaxos.log[row][number].command)
                ctx.send_catch_up(to, epaxos.log[row][number], synced=True)

    def awaits_replies(self, epaxos: EPaxos, instance_id: InstanceId, recovery: Recovery) -> bool:
        """Whether a recovery that has a majority waits for more replies (rule 4)."""
        abstainers = self.abstainers.get(instance_id)
        if abstainers is None or recovery.age + 1 >= epaxos.retry_ticks:
            return False
        return any(not (r in recovery.replies or r in abstainers or epaxos.suspected >> r & 1) for r in epaxos.others)

    def dissenters(self, instance_id: InstanceId, deps: Dependencies) -> list[int]:
        """Return the peers that abstain from the instance and cannot have pre-accepted it with ``deps`` (rule 5)."""
        floors = self.abstainers.get(instance_id, {})
        return [r for r, floor in floors.items() if union(deps, floor) != deps]

    def _resume_recoveries(self, epaxos: EPaxos, ctx: Context) -> None:
        """Continue the recoveries that waited for more replies or for a lost command."""
        for instance_id in [i for i in self.abstainers if epaxos._is_committed(i)]:
            del self.abstainers[instance_id]
        collecting = [i for i, recovery in epaxos.recovering.items() if recovery.stage == Recovery.COLLECTING]
        for instance_id in sorted(collecting):
            recovery = epaxos.recovering[instance_id]
            if epaxos._has_recovery_quorum(instance_id, recovery):
                epaxos.rules.choose(epaxos, ctx, instance_id, recovery)


def _with_floors(message: LostInstances) -> list[tuple[InstanceId, Dependencies]]:
    floors = message.floors or ((),) * len(message.instances)
    return list(zip(message.instances, floors, strict=True))


def _floor(epaxos: EPaxos, instance_id: InstanceId) -> Dependencies:
    """Return the entry of ``LostInstances.floors`` for an instance that this replica abstains from (rule 5)."""
    command = epaxos.live[instance_id].command
    if command is None:
        return ()
    floor = epaxos.no_deps
    for other, stored in list(epaxos.live.items()):
        if stored.command is not None and interferes(stored.command, command):
            vote = epaxos._ensure_instance(other)
            if vote.phase == PREACCEPTED and not contains(vote.attributes.deps, instance_id):
                floor = including(floor, other[0], other[1])
    return floor
