"""Repair of an EPaxos replica whose disk is corrupt or lost.

A replica must not act as if it had never cast the votes that it has lost (Alagappan et al., FAST 2018). Until it is
repaired, it therefore only learns, executes and serves decisions. It does not vote, promise, validate, lead, recover or
send heartbeats. Its peers treat it as crashed and recover its instances without it. Only a decision may overwrite
a corrupt instance record, because after another crash that record is the only evidence of the damage.

- If only instance records are corrupt, the replica rejoins once it has learned the decisions of those instances.
- If the disk is lost or any other record is corrupt, it sends ``RepairQuery`` to *all* peers. Each reports the highest
  instance number that it has seen or allocated in every *row* (the instances that one replica leads). The highest
  reported numbers are the *bounds*. The replica rejoins once it has learned all decisions up to them.

Safety argument. Let p be the damaged replica, b(r) the bound of row r, and h = b(p).

1. p took no part in any (r, k) with k > b(r), because a peer that had asked p to vote on it would have reported it.
   (That peer need not be r: any replica may recover an instance, even one that it knows only as a dependency or that r
   has lost with its disk.) A majority of replies is not enough, because a missing peer may have led an instance that
   only p pre-accepted (Michael et al., "Recovering Shared Objects Without Stable Storage", DISC 2017).
2. When p rejoins, it knows the decision of every instance within the bounds and replies only with that decision. Until
   then it behaves as a crashed replica, whose earlier messages remain valid. It also sends no RecoverOk for its own
   instances, from which a recoverer would wrongly infer that p had not committed them.
3. A replica that pre-accepted A must report A when it votes on a conflicting B. The bounds cover every A that p voted
   for, and every A that it led and a peer received. When it rejoins, p holds A's decision: the command, or a no-op,
   which conflicts with every command.
4. Proposals that p sent for its instances above h before the disk loss may still be in flight. Before p rejoins, each
   peer that has seen nothing above h persists a *fence*. The fence raises the row's initial ballot above (0, p) from
   h + 1 onwards, which makes those messages stale. A replica that loses a row's fences gets them back from the row's
   leader. If a peer has seen a higher number in the meantime, p requests a new fence. Some peers then hold a fence
   that p has abandoned, so a fence is only a promise and never counts as a vote.
5. p may have reported instances above h as dependencies, and executed commands that depend on them because it knew
   that they do not conflict. A new command in such an instance could be ordered before those commands. p therefore
   resumes above every number that it can have used, in the epoch of its fence (numbering.py).

Compacted instances are transferred as a snapshot (snapshots.py).

A repair that queries all peers blocks while one of them is down or has lost its disk. With one or two replicas, either
kind of repair can block indefinitely. Queries and replies carry the incarnation in ``process``, so that replies to an
earlier incarnation are ignored.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from consensus_bench.contract import CORRUPT, LOST, NOOP, Ballot, Command, Context, Message, State
from consensus_bench.protocols.epaxos.attributes import Dependencies, InstanceId
from consensus_bench.protocols.epaxos.catch_up import first_missing
from consensus_bench.protocols.epaxos.messages import Commit, PreAccept
from consensus_bench.protocols.epaxos.numbering import EPOCH_SIZE
from consensus_bench.protocols.epaxos.snapshots import IMAGE, RepairFetch, Undecided
from consensus_bench.protocols.flow_control import chunk_bytes, command_bytes

if TYPE_CHECKING:
    from consensus_bench.protocols.epaxos.epaxos import EPaxos

FENCE_STRIDE: Final = 1 << 32
"""The gap in ballot rounds between successive fences. It exceeds any realistic number of recoveries of one instance."""

Fence: TypeAlias = tuple[int, Ballot]
"""(start, ballot): the initial ballot of a row's instances from number ``start`` onwards."""


class LostInstances(Message, frozen=True):
    """Lists the instances whose records are corrupt on the sender.

    Every receiver recovers the undecided ones. It sends back the decisions of the others only if ``transfer`` is set.
    """

    instances: tuple[InstanceId, ...]
    transfer: bool = True


class RepairQuery(Message, frozen=True):
    """Requests the repair bounds and a fence at (``start``, ``ballot``) in the sender's row.

    The receiver sets the fence only if it has seen no instance of that row from ``start`` onwards and has no fence
    above ``known``, the highest earlier fence ballot that the sender knows of. The second condition rejects queries
    from earlier incarnations. The reply echoes ``process``.
    """

    process: int
    start: int
    ballot: Ballot
    known: Ballot


class RepairReply(Message, frozen=True):
    """Reports the highest instance number that the sender has seen or allocated in each row (``heard``), and the fences
    of the receiver's row (``fences``) and of the sender's row (``own_fences``)."""

    process: int
    heard: Dependencies
    fences: tuple[Fence, ...]
    own_fences: tuple[Fence, ...]


def fence_key(row: int) -> tuple[str, int]:
    """Return the storage key of a row's fences."""
    return ("fences", row)


def _epoch(ballot: Ballot) -> int:
    """Return the epoch of instance numbers that the fence with this ballot opens."""
    return ballot[0] // FENCE_STRIDE


def is_instance(key: Any) -> bool:
    """Whether a storage key belongs to an instance record."""
    return type(key) is tuple and type(key[0]) is int


class Repair(State):
    """The progress of this replica's repair, and the fences of all rows."""

    __slots__ = (
        "bound", "damaged", "deferred", "fences", "lost", "lost_state", "process", "replies", "start", "start_ballot",
    )  # fmt: skip

    def __init__(self, me: int, size: int) -> None:
        self.lost_state = False
        """Whether this replica is under repair, because its disk was lost or has a corrupt record."""
        self.lost = False
        """Whether the whole disk is treated as lost."""
        self.fences: dict[int, tuple[Fence, ...]] = {}
        """The fences of each row, in ascending order."""
        self.damaged: tuple[InstanceId, ...] = ()
        """The instances whose records are corrupt."""
        self.bound = [-1] * size
        """The instance number up to which each row must be committed here before this replica rejoins."""
        self.process = 0
        """This replica's incarnation."""
        self.start = 0
        """The first number of its row that no peer has seen. With ``start_ballot``, it forms the requested fence."""
        self.start_ballot: Ballot = (0, me)
        self.replies: dict[int, RepairReply] = {}
        """The latest reply from each peer."""
        self.deferred: list[Command] = []
        """Client requests that are deferred until the repair ends."""

    def initial_ballot(self, instance_id: InstanceId) -> Ballot:
        """Return the ballot of the last fence that covers the instance, or (0, leader) if there is none."""
        row, number = instance_id
        for start, ballot in reversed(self.fences.get(row, ())):
            if number >= start:
                return ballot
        return (0, row)

    def update_filter(self, epaxos: EPaxos) -> None:
        """Recompute what depends on the fences and ``lost_state``: the possible gaps in the rows, and whether requests
        and PreAccepts need extra checks."""
        epaxos.graph.numbering.fenced = {
            (row, _epoch(ballot)): start for row, fences in self.fences.items() for start, ballot in fences
        }
        epaxos.filters_pre_accepts = self.lost_state or bool(self.fences) or epaxos.options.toq

    def rejects(self, message: PreAccept) -> bool:
        """Whether this replica is under repair or the PreAccept is below a fence."""
        return self.lost_state or message.ballot < self.initial_ballot(message.instance)

    # --- the gaps that repairs leave in the rows (numbering.py) -------------------------------------------------------

    def skip_gaps(self, epaxos: EPaxos, ctx: Context) -> None:
        """Skip the gaps below the highest number that this replica knows in each row. Called on every tick."""
        for row in sorted(self.fences):
            own = epaxos.next_number - 1 if row == epaxos.me else -1
            highest = max(own, epaxos.graph.highest(row), epaxos._highest_reported(row), self.bound[row])
            self.skip_gaps_below(epaxos, ctx, (row, highest))

    def skip_gaps_below(self, epaxos: EPaxos, ctx: Context, instance_id: InstanceId) -> None:
        """Skip the gaps that the existence of an instance proves. Like any no-op, they conflict with every command."""
        row, number = instance_id
        numbering = epaxos.graph.numbering
        gaps, skipped = numbering.gaps(row, number), numbering.skipped.get(row)
        if gaps and (skipped is None or skipped[-1][1] < gaps[-1][1]):
            numbering.skipped[row] = gaps
            last = (row, gaps[-1][1])
            epaxos.index.commit_noop(last)
            ctx.note("skipped", Commit(last, NOOP, epaxos.no_deps, 0))
            epaxos._execute(ctx, epaxos.graph.skip_gaps(row))

    def drop_skipped(self, epaxos: EPaxos) -> None:
        """Drop the compacted instances of the gaps. Their recoveries may be unfinished, and would get no reply."""
        for row in epaxos.graph.numbering.skipped:
            upto, log = epaxos.compacted_upto[row], epaxos.log[row]
            for instance_id in [i for i in epaxos.live if i[0] == row and i[1] <= upto]:
                del epaxos.live[instance_id]
                epaxos.leading.pop(instance_id, None)
                epaxos.recovering.pop(instance_id, None)
                epaxos.index.withdraw_noop(instance_id)
            for number in [number for number in log if number <= upto]:
                del log[number]

    # --- starting with a damaged disk ---------------------------------------------------------------------------------

    def read_disk(self, epaxos: EPaxos, ctx: Context, disk: Mapping[Any, Any]) -> dict[InstanceId, Any]:
        """Detect damage, restore the fences and the snapshot, and return the usable instance records."""
        corrupt = [key for key in disk if disk[key] is CORRUPT]
        self.damaged = tuple(sorted(key for key in corrupt if is_instance(key)))
        self.lost = LOST in disk or len(self.damaged) < len(corrupt)
        self.lost_state = bool(corrupt) or self.lost
        self.process = ctx.incarnation
        instances = {key: value for key, value in disk.items() if is_instance(key) and value is not CORRUPT}
        if self.lost:
            ctx.persist(LOST, None)  # records the damage, because the corrupt keys are deleted below
            self.damaged = ()
            instances = {key: value for key, value in instances.items() if isinstance(value, Commit)}
            for key in [key for key in disk if key != LOST and key not in instances]:
                ctx.forget(key)
        else:
            for row in range(epaxos.cluster.size):
                if fence_key(row) in disk:
                    self.fences[row] = disk[fence_key(row)]
            if IMAGE in disk:
                epaxos.snapshots.adopt(epaxos, ctx, *disk[IMAGE])
        for row, number in [*instances, *self.damaged]:
            if row == epaxos.me:
                epaxos.next_number = max(epaxos.next_number, number + 1)
        for row, number in [i for i in instances if i[1] <= epaxos.compacted_upto[i[0]]]:
            del instances[row, number]
            ctx.forget((row, number))  # corrupt records stay, so that the repair resumes after another crash
        if self.fences.get(epaxos.me):
            self.skip_used_numbers(epaxos)
        self.update_filter(epaxos)
        return instances

    # --- querying the peers -------------------------------------------------------------------------------------------

    def tick(self, epaxos: EPaxos, ctx: Context) -> None:
        """Request the missing state, or rejoin if the repair is complete. Called on every tick during a repair."""
        damaged = tuple(instance_id for instance_id in self.damaged if not epaxos._is_committed(instance_id))
        epaxos.catch_up.expire(epaxos)
        epaxos.snapshots.pause_for_transfer(epaxos, ctx)
        if damaged:
            source = self.next_source(epaxos, damaged[0])
            for r in epaxos.others:
                ctx.send_unsynced(r, LostInstances(damaged, r == source))
        if self.lost and not self.is_bounded(epaxos):
            self.send_queries(epaxos, ctx)
        elif self.fetch_below_bound(epaxos, ctx) and not damaged:
            self.rejoin(epaxos, ctx)

    def next_source(self, epaxos: EPaxos, start: InstanceId) -> int | None:
        """Choose the peer to transfer the decisions from ``start`` onwards. Return None if a transfer is in flight."""
        row, number = start
        if row in epaxos.catch_up.in_flight or not epaxos.others:
            return None
        epaxos.catch_up.in_flight[row] = (number, 0)
        return epaxos.catch_up.source(epaxos, row, number)

    def on_lost_instances(self, epaxos: EPaxos, ctx: Context, source: int, message: LostInstances) -> None:
        """Schedule the undecided instances for recovery. If ``transfer`` is set, also send one chunk of the decisions,
        or a snapshot for those that are compacted."""
        budget = chunk_bytes(ctx) if message.transfer else 0
        if message.transfer and not epaxos._is_committed(message.instances[0]):
            ctx.send_unsynced(source, Undecided(message.instances[0]))
        for instance_id in message.instances:
            row, number = instance_id
            if not epaxos._is_committed(instance_id):
                if not self.lost_state:
                    epaxos._ensure_instance(instance_id)
            elif budget > 0 and number <= epaxos.compacted_upto[row]:
                epaxos.snapshots.take(epaxos, ctx, source)
            elif budget > 0:
                budget -= command_bytes(epaxos.log[row][number].command)
                ctx.send_catch_up(source, epaxos.log[row][number], synced=True)

    def send_queries(self, epaxos: EPaxos, ctx: Context) -> None:
        """Query the peers that have not confirmed the requested fence."""
        unconfirmed = tuple(r for r in epaxos.others if not self.is_fenced(epaxos, r))
        last = [reply.fences[-1][1] for reply in self.replies.values() if reply.fences]
        known = max([ballot for ballot in last if ballot < self.start_ballot], default=(0, epaxos.me))
        ctx.broadcast_unsynced(unconfirmed, RepairQuery(self.process, self.start, self.start_ballot, known))

    def on_repair_query(self, epaxos: EPaxos, ctx: Context, source: int, message: RepairQuery) -> None:
        """Set the requested fence if it is allowed (see ``RepairQuery``), and reply. A replica whose own disk is
        lost does neither."""
        if self.lost:
            return
        seen = tuple(self.highest_seen(epaxos, row) for row in range(epaxos.cluster.size))
        fences = self.fences.get(source, ())
        last = fences[-1][1] if fences else (0, source)
        if seen[source] < message.start and last <= message.known < message.ballot:
            self.fences[source] = (*fences, (message.start, message.ballot))
            self.update_filter(epaxos)
            ctx.persist(fence_key(source), self.fences[source])
        own = self.fences.get(epaxos.me, ())
        ctx.send(source, RepairReply(message.process, seen, self.fences.get(source, ()), own))

    def highest_seen(self, epaxos: EPaxos, row: int) -> int:
        """Return the highest instance number of ``row`` for which this replica has any state."""
        graph = epaxos.graph
        known = [epaxos.compacted_upto[row], graph.known_upto[row], *graph.known_ahead[row], *epaxos.log[row]]
        if row == epaxos.me:
            known.append(epaxos.next_number - 1)
        queued = [instance_id for _, instance_id, _, _ in epaxos.queueing.queue]
        return max([*known, *[number for r, number in (*epaxos.live, *queued, *self.damaged) if r == row]])

    def on_repair_reply(self, epaxos: EPaxos, ctx: Context, source: int, message: RepairReply) -> None:
        """Choose a fence once all peers have replied, and fix the bounds once all have confirmed it."""
        if message.process != self.process or not self.lost or self.is_bounded(epaxos):
            return
        self.replies[source] = message
        if len(self.replies) < self.replies_needed(epaxos):
            return
        if self.is_bounded(epaxos):
            self.take_bounds(epaxos)
            self.update_filter(epaxos)
            return
        seen = max(reply.heard[epaxos.me] for reply in self.replies.values())
        last = [reply.fences[-1] for reply in self.replies.values() if reply.fences]
        chosen = (self.start, self.start_ballot)
        superseded = any(fence != chosen and fence[1] >= self.start_ballot for fence in last)
        if self.start_ballot[0] == 0 or seen >= self.start or superseded:
            highest = max([self.start_ballot, *[ballot for _, ballot in last]])
            self.start = seen + 1
            self.start_ballot = (FENCE_STRIDE * (_epoch(highest) + 1), epaxos.me)
            self.send_queries(epaxos, ctx)

    def take_bounds(self, epaxos: EPaxos) -> None:
        """Adopt the bounds and fences from the replies."""
        for r, reply in self.replies.items():
            self.bound = list(map(max, self.bound, reply.heard))
            self.fences[epaxos.me] = reply.fences
            if reply.own_fences:
                self.fences[r] = reply.own_fences
        self.bound[epaxos.me] = self.start - 1

    def replies_needed(self, epaxos: EPaxos) -> int:
        """Return the number of replies that a repair needs: one from every peer."""
        return len(epaxos.others)

    def is_fenced(self, epaxos: EPaxos, r: int) -> bool:
        """Whether peer ``r`` has confirmed the requested fence and has seen no instance that the fence covers."""
        reply = self.replies.get(r)
        return (
            reply is not None
            and reply.heard[epaxos.me] < self.start
            and reply.fences[-1:] == ((self.start, self.start_ballot),)
        )

    def is_bounded(self, epaxos: EPaxos) -> bool:
        """Whether all peers have confirmed the fence, which makes the bounds final."""
        fenced = sum(self.is_fenced(epaxos, r) for r in epaxos.others)
        return fenced >= max(1, self.replies_needed(epaxos))

    # --- catching up --------------------------------------------------------------------------------------------------

    def fetch_below_bound(self, epaxos: EPaxos, ctx: Context) -> bool:
        """Request the first missing decision of each row, and return whether none is missing.

        The replica needs every uncompacted decision that is within the bounds or covered by an installed snapshot.
        """
        complete = True
        image = epaxos.snapshots.image
        for row, last in enumerate(self.bound):
            if image is not None:
                last = max(last, image.upto[row], *[number for r, number in image.ahead if r == row])
            number = first_missing(epaxos, row, epaxos.compacted_upto[row] + 1)
            if number <= last:
                complete = False
                source = self.next_source(epaxos, (row, number))
                for r in epaxos.others:
                    ctx.send_unsynced(r, RepairFetch((row, number), r == source))
        return complete

    def rejoin(self, epaxos: EPaxos, ctx: Context) -> None:
        """Persist the repaired state and resume normal operation."""
        epaxos._save_decisions(ctx)
        epaxos.snapshots.resume(epaxos, ctx)
        self.lost_state = False
        for row, number in self.damaged:
            if number <= epaxos.compacted_upto[row]:
                ctx.forget((row, number))  # a snapshot covers it
        self.damaged = ()
        if self.lost:
            self.lost = False
            epaxos.next_number = self.first_number(epaxos)
            for row, fences in sorted(self.fences.items()):
                ctx.persist(fence_key(row), fences)
            ctx.forget(LOST)
        self.replies.clear()
        self.update_filter(epaxos)
        self.skip_gaps(epaxos, ctx)
        ctx.note("repaired")
        epaxos.recovery_queue.start(epaxos, ctx, [i for i in sorted(epaxos.live) if i[0] == epaxos.me])
        self.drop_settled(epaxos)
        deferred, self.deferred = self.deferred, []
        for command in deferred:
            epaxos._resume(ctx, command)

    def first_number(self, epaxos: EPaxos) -> int:
        """Return the instance number at which this replica's row resumes: the first in the epoch of its last fence."""
        return _epoch(self.fences[epaxos.me][-1][1]) * EPOCH_SIZE + 1

    def drop_settled(self, epaxos: EPaxos) -> None:
        """Drop the pending client requests that are not in flight any more. Their clients will retry.

        An installed snapshot may cover a request's instance, in which case this replica never executes the request or
        responds to it.
        """
        own = [stored.command for (row, _), stored in epaxos.live.items() if row == epaxos.me]
        in_flight = {(c.client, c.sequence) for c in (*own, *self.deferred) if c is not None} | epaxos.graph.requests
        for client, pending in list(epaxos.requests.items()):
            executed = {n for n in pending if epaxos.sessions.executed(Command(client, n, "get", ""))}
            pending &= {n for n in pending - executed if (client, n) in in_flight}
            if not pending:
                del epaxos.requests[client]

    # --- submitting commands ------------------------------------------------------------------------------------------

    def may_submit(self, epaxos: EPaxos, command: Command) -> bool:
        """Return whether ``command`` can be submitted now. During a repair, defer it instead."""
        if self.lost_state:
            self.deferred.append(command)
        return not self.lost_state

    def skip_used_numbers(self, epaxos: EPaxos) -> None:
        """Advance ``next_number`` past the epochs that this replica used before its last disk loss."""
        epaxos.next_number = max(epaxos.next_number, self.first_number(epaxos))
