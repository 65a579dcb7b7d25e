"""The program that an EPaxos replica runs instead of the protocol after it has lost its disk or its metadata.

If the disk is lost, or a fence or the snapshot is corrupt, ``Repair`` takes over all of the replica's inputs
(``__init__.py`` has the overview):

- It handles the messages that ``Repair.receive`` lists and ignores all others. It collects fences, decisions and a
  snapshot, and passes on decisions. It keeps no uncommitted instance, executes nothing and sends no heartbeat, so the
  peers treat the replica as crashed.
- It sends ``RepairQuery`` to *all* peers. Each reports the highest instance number that it has seen or allocated in
  every *row* (the instances that one replica leads). The highest reported numbers are the *bounds*.
- Once it has all decisions up to the bounds, it writes them and the fences in one record that also deletes the mark
  ``LOST``. A new replica starts from that disk through ``recover``. A crash before then starts the repair again.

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

6. A replica's behaviour depends only on its disk and on the inputs since its start. No message that arrives during the
   repair can therefore weaken steps 1 to 5 afterwards. fences.py asserts the premises of steps 4 and 5.

Compacted instances are transferred as a snapshot (snapshots.py), and so is the state that precedes them (copies.py).

The repair blocks while a peer is down or has lost its disk too, and with one or two replicas it can block indefinitely.
That is a limit of this program: to do with a quorum, every vote and every fence would have to be made crash-consistent
(multi_paxos/repair/losses.py). It reports such a wait, so that EPaxos is not ranked on that run.
Queries and replies carry the incarnation in ``process``, so that replies to an earlier incarnation are ignored.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from consensus_bench.contract import CORRUPT, LOST, Ballot, Command, Context, Message, TimerName
from consensus_bench.contract.storage import REPAIR_BLOCKED
from consensus_bench.protocols.common.quorums import majority
from consensus_bench.protocols.epaxos.attributes import InstanceId, contains
from consensus_bench.protocols.epaxos.catch_up import first_missing
from consensus_bench.protocols.epaxos.messages import Commit, Committed, Executed, Fetch, Recover
from consensus_bench.protocols.epaxos.repair.abstention import REPAIRING, Abstention, LostInstances
from consensus_bench.protocols.epaxos.repair.fences import (
    FENCE_STRIDE,
    Fence,
    RepairQuery,
    RepairReply,
    epoch_of,
    fence_key,
)
from consensus_bench.protocols.epaxos.snapshots import IMAGE, Install, RepairFetch, Undecided

if TYPE_CHECKING:
    from consensus_bench.protocols.epaxos.epaxos import EPaxos


def is_instance(key: Any) -> bool:
    """Whether a storage key belongs to an instance record."""
    return type(key) is tuple and type(key[0]) is int


class Repair(Abstention):
    """The repair program. Its base classes are what a running replica knows about damaged disks.

    It borrows the log and the catch-up state of a replica that has not started, which ``rejoin`` then discards.
    """

    __slots__ = ("bound", "deferred", "intact", "lost", "process", "replies", "start", "start_ballot")

    def __init__(self, me: int, size: int) -> None:
        super().__init__()
        self.lost = False
        """Whether the whole disk is treated as lost, so that this program runs."""
        self.intact: dict[InstanceId, Commit] = {}
        """The decisions that are still on the disk."""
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

    def read_disk(self, epaxos: EPaxos, ctx: Context, disk: Mapping[Any, Any]) -> dict[InstanceId, Any]:
        """Detect damage, restore the fences and the snapshot, and return the usable instance records."""
        corrupt = [key for key in disk if disk[key] is CORRUPT and key != REPAIRING]
        instances = {key: value for key, value in disk.items() if is_instance(key) and value is not CORRUPT}
        self.process = ctx.incarnation
        if LOST in disk or not all(map(is_instance, corrupt)):
            self.lost = self.lost_state = True
            return {key: value for key, value in instances.items() if isinstance(value, Commit)}
        for row in range(epaxos.cluster.size):
            if fence_key(row) in disk:
                self.fences[row] = disk[fence_key(row)]
        if IMAGE in disk:
            epaxos.snapshots.adopt(epaxos, ctx, *disk[IMAGE])
        for row, number in [*instances, *corrupt]:
            if row == epaxos.me:
                epaxos.next_number = max(epaxos.next_number, number + 1)
        for row, number in [i for i in instances if i[1] <= epaxos.compacted_upto[i[0]]]:
            del instances[row, number]
            ctx.forget((row, number))
        if self.fences.get(epaxos.me):
            self.skip_used_numbers(epaxos)
        self.update_filter(epaxos)
        self.abstain(epaxos, tuple(sorted(corrupt)))
        if corrupt or REPAIRING in disk:
            self.lost_state = True
            ctx.persist(REPAIRING, True)
        return instances

    # --- the inputs ---------------------------------------------------------------------------------------------------

    def begin(self, epaxos: EPaxos, ctx: Context, disk: Mapping[Any, Any], intact: dict[InstanceId, Any]) -> None:
        """Mark the disk as lost, and delete everything on it except the ``intact`` decisions."""
        ctx.persist(LOST, None)
        for key in [key for key in disk if key != LOST and key not in intact]:
            ctx.forget(key)
        self.intact = intact
        for (row, number), commit in intact.items():
            epaxos.log[row][number] = commit
        epaxos._set_tick(ctx)
        epaxos._set_sweep(ctx)

    def receive(self, epaxos: EPaxos, ctx: Context, source: int, message: Message) -> None:
        """Handle the messages that a repair needs, and those that a decision answers. Ignore all others."""
        if isinstance(message, RepairReply):
            self.on_repair_reply(epaxos, ctx, source, message)
        elif isinstance(message, Commit):
            _store(epaxos, message)
        elif isinstance(message, Committed):
            new = [commit for commit in message.commits if _store(epaxos, commit)]
            if new and message.more:
                row, last = message.commits[-1].instance
                epaxos.catch_up.fetch(epaxos, ctx, source, row, first_missing(epaxos, row, last + 1))
        elif isinstance(message, Install):
            if self.is_bounded(epaxos):
                epaxos.snapshots.keep(epaxos, message)
        elif isinstance(message, Undecided):
            epaxos.catch_up.fail(message.instance[0], message.instance[1])
        elif isinstance(message, Executed):
            epaxos.on_executed(Context(), source, message)  # only to choose the peer that transfers decisions
        elif isinstance(message, Fetch):
            epaxos.catch_up.on_fetch(epaxos, ctx, source, message)
        elif isinstance(message, RepairFetch):
            epaxos.snapshots.transfer(epaxos, ctx, source, message)
        elif isinstance(message, LostInstances):
            self.send_known(epaxos, ctx, source, message)
        elif isinstance(message, Recover):
            epaxos._reply_if_committed(ctx, source, message.instance)

    def on_timer(self, epaxos: EPaxos, ctx: Context, name: TimerName) -> None:
        """Continue the repair on "tick", and detect failed peers on "sweep"."""
        if name == "tick":
            epaxos._set_tick(ctx)
            self.tick(epaxos, ctx)
        elif name == "sweep":
            epaxos._set_sweep(ctx)
            epaxos._detect_failures()

    def may_submit(self, epaxos: EPaxos, command: Command) -> bool:
        """Return whether a client's ``command`` can be handled now. During a repair, defer it unless it is a retry."""
        if self.lost:
            pending = epaxos.requests.setdefault(command.client, set())
            if command.sequence not in pending:
                pending.add(command.sequence)
                self.deferred.append(command)
        return not self.lost

    def tick(self, epaxos: EPaxos, ctx: Context) -> None:
        """Request the missing state, or rejoin if the repair is complete."""
        epaxos.catch_up.expire(epaxos)
        if not self.is_bounded(epaxos):
            self.send_queries(epaxos, ctx)
            if self._waits_beyond_quorum(epaxos):
                ctx.note(REPAIR_BLOCKED)
            return

        awaits_copy = epaxos.copies.request_if_lacking(epaxos, ctx)
        if epaxos.copies.source is not None:
            self._pass_on_deferred(epaxos, ctx)
        if not awaits_copy and self.fetch_below_bound(epaxos, ctx):
            self.rejoin(epaxos, ctx)

    def _waits_beyond_quorum(self, epaxos: EPaxos) -> bool:
        """Whether the repair waits for a silent peer, although a majority has replied and keeps running."""
        running = [r for r in self.replies if not epaxos.suspected >> r & 1]
        awaited = [r for r in epaxos.others if epaxos.suspected >> r & 1 and not self.is_fenced(epaxos, r)]
        return bool(awaited) and len(running) >= majority(epaxos.cluster.size)

    def _pass_on_deferred(self, epaxos: EPaxos, ctx: Context) -> None:
        """Let a peer serve the deferred requests, because a copy of the state may take minutes."""
        deferred = self.deferred
        self.deferred = []
        epaxos.requests.clear()
        for command in deferred:
            epaxos.on_request(ctx, command)

    # --- querying the peers -------------------------------------------------------------------------------------------

    def send_queries(self, epaxos: EPaxos, ctx: Context) -> None:
        """Query the peers that have not confirmed the requested fence."""
        unconfirmed = tuple(r for r in epaxos.others if not self.is_fenced(epaxos, r))
        last = [reply.fences[-1][1] for reply in self.replies.values() if reply.fences]
        known = max([ballot for ballot in last if ballot < self.start_ballot], default=(0, epaxos.me))
        ctx.broadcast_unsynced(unconfirmed, RepairQuery(self.process, self.start, self.start_ballot, known))

    def on_repair_reply(self, epaxos: EPaxos, ctx: Context, source: int, message: RepairReply) -> None:
        """Choose a fence once all peers have replied, and fix the bounds once all have confirmed it."""
        if message.process != self.process or self.is_bounded(epaxos):
            return
        self.replies[source] = message
        if len(self.replies) < self.replies_needed(epaxos):
            return
        if self.is_bounded(epaxos):
            self.take_bounds(epaxos)
            return
        seen = max(reply.heard[epaxos.me] for reply in self.replies.values())
        last = [reply.fences[-1] for reply in self.replies.values() if reply.fences]
        chosen: Fence = (self.start, self.start_ballot)
        superseded = any(fence != chosen and fence[1] >= self.start_ballot for fence in last)
        if self.start_ballot[0] == 0 or seen >= self.start or superseded:
            highest = max([self.start_ballot, *[ballot for _, ballot in last]])
            self.start = seen + 1
            self.start_ballot = (FENCE_STRIDE * (epoch_of(highest) + 1), epaxos.me)
            self.send_queries(epaxos, ctx)

    def take_bounds(self, epaxos: EPaxos) -> None:
        """Adopt the bounds and fences from the replies."""
        for r, reply in self.replies.items():
            self.bound = list(map(max, self.bound, reply.heard))
            self.fences[epaxos.me] = reply.fences
            if reply.own_fences:
                self.fences[r] = reply.own_fences
        self.bound[epaxos.me] = self.start - 1
        self.update_filter(epaxos)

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

    # --- writing the disk ---------------------------------------------------------------------------------------------

    def fetch_below_bound(self, epaxos: EPaxos, ctx: Context) -> bool:
        """Request the first missing decision of each row, and return whether none is missing."""
        needed = epaxos.snapshots.with_incoming(tuple(self.bound))  # a late snapshot can exceed the bounds
        for instance_id in enumerate(needed):
            self.skip_gaps_below(epaxos, Context(), instance_id)
        return epaxos.snapshots.fetch_missing(epaxos, ctx, tuple(self.bound))

    def rejoin(self, epaxos: EPaxos, ctx: Context) -> None:
        """Write the repaired disk, start a new replica from it, and pass that replica the deferred requests."""
        compacted = epaxos.snapshots.compacted(epaxos)
        incoming = epaxos.snapshots.incoming
        records: dict[Any, Any] = {c.instance: c for c in epaxos.unsaved if not contains(compacted, c.instance)}
        for row, fences in sorted(self.fences.items()):
            records[fence_key(row)] = fences
        if incoming is not None:
            records[IMAGE] = (incoming.snapshot, incoming.image)
        for key, value in records.items():
            ctx.persist(key, value)
        ctx.forget(LOST)
        epaxos._restart(ctx, {**self.intact, **records})
        epaxos.repair.process = self.process  # it is the same incarnation
        epaxos.copies.is_exempt = ctx.state_bytes() > 0
        epaxos.next_number = epaxos.repair.first_number(epaxos)
        epaxos.repair.finish(epaxos, ctx)
        for command in self.deferred:
            epaxos.on_request(ctx, command)

    def check(self, epaxos: EPaxos) -> None:
        """Assert the premises of the safety arguments."""
        assert not (self.lost and epaxos.live), "a replica under repair has state for an uncommitted instance"
        super().check(epaxos)


def _store(epaxos: EPaxos, commit: Commit) -> bool:
    """Keep a decision for the repaired disk, and return whether it is new."""
    if epaxos._is_committed(commit.instance):
        return False
    epaxos.log[commit.instance[0]][commit.instance[1]] = commit
    epaxos.unsaved.append(commit)
    return True
