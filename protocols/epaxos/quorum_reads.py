"""EPaxos quorum reads, which use no instance (option ``reads = "quorum"``).

This adapts Charapko, Ailijiang, Demirbas, "Linearizable Quorum Reads in Paxos" (HotStorage 2019) from slots to
dependencies. A replica asks a majority for the latest writes to the key, waits until it has executed them or they have
become no-ops, and reads locally. This takes one round trip to the nearest majority and no disk write, and later writes
do not depend on the read. In exchange, the read may wait for a write that has only just been submitted.

The reads are linearizable. Linearizability can be shown per key, and all replicas execute a key's writes in the same
order. A write that completed, or that another read observed, before this read began was already decided, so a majority
had durably voted for it in phase 1 or 2. That majority intersects the read quorum, so the read sees this write or a
later one. No clock is needed. A delayed reply to a query sent before the reader restarted could miss newer writes, so
messages carry the reader's incarnation number in the field ``process``.

With ``batch_size``, waiting reads share a round (``ReadBatch`` in common/batching.py). Each key keeps its own query,
and a batch message is equivalent to one ordinary message per key. A read therefore waits for the execution of no other
key's writes, and retransmission is independent of batching.
"""

from typing import TYPE_CHECKING, ClassVar

from consensus_bench.contract import Command, Context, Key, Message, State
from consensus_bench.protocols.epaxos.attributes import Dependencies, union

if TYPE_CHECKING:
    from consensus_bench.protocols.epaxos.epaxos import EPaxos


class ReadQuery(Message, frozen=True):
    """Quorum reads: requests the latest known writes to ``key``. ``round`` numbers the queries of the incarnation
    ``process``."""

    process: int
    round: int
    key: Key


class ReadReply(Message, frozen=True):
    """Quorum reads: reports, for each command leader, the latest instance known to the sender that writes the key."""

    process: int
    round: int
    writes: Dependencies


class ReadQueryBatch(Message, frozen=True):
    """``ReadQuery`` for each of ``keys``, in consecutive rounds that start at ``round``."""

    drawn_with: ClassVar[str] = "ReadQuery"
    process: int
    round: int
    keys: tuple[Key, ...]


class ReadReplyBatch(Message, frozen=True):
    """``ReadReply`` for each key of a ``ReadQueryBatch``."""

    drawn_with: ClassVar[str] = "ReadReply"
    process: int
    round: int
    writes_by_key: tuple[Dependencies, ...]


class QuorumReads(State):
    """Tracks a replica's pending quorum reads."""

    __slots__ = ("in_flight", "queries", "query_ticks", "queued", "round", "swept_round", "waiting")

    def __init__(self) -> None:
        self.in_flight: set[tuple[int, int]] = set()
        """The (client, sequence) of every pending read."""
        self.queued: list[Command] = []
        """Reads that wait for their batch to fill."""
        self.round = 0
        """The round number of the latest query."""
        self.swept_round = 0
        """The latest round that was open at the last sweep, or 0."""
        self.queries: dict[int, tuple[tuple[Command, ...], int, Dependencies]] = {}
        """Open queries by round: the reads, a bit mask of the replicas that replied, and the union of their replies."""
        self.query_ticks = 0
        """Heartbeat intervals with pending reads since the last retry."""
        self.waiting: dict[Key, dict[Command, Dependencies]] = {}
        """The writes that each read waits for, by key."""

    def on_read(self, epaxos: EPaxos, ctx: Context, command: Command) -> None:
        """Start a read, unless it is a retry of one in flight."""
        request = (command.client, command.sequence)
        if request in self.in_flight:
            return
        self.in_flight.add(request)
        self.queued.append(command)
        if epaxos.read_batch.add(ctx):
            self.query_queued(epaxos, ctx)

    def query_queued(self, epaxos: EPaxos, ctx: Context) -> None:
        """Start a query for each key of the queued reads, and send them in one message."""
        by_key: dict[Key, list[Command]] = {}
        for read in self.queued:
            by_key.setdefault(read.key, []).append(read)

        if len(by_key) == 1:
            self.query(epaxos, ctx, tuple(self.queued))
        elif by_key:
            batch = ReadQueryBatch(epaxos.repair.process, self.round + 1, tuple(by_key))
            for reads in by_key.values():
                self._open_query(epaxos, ctx, tuple(reads))
            ctx.broadcast_unsynced(epaxos.others, batch)
        self.queued = []

    def query(self, epaxos: EPaxos, ctx: Context, reads: tuple[Command, ...]) -> None:
        """Query the replicas for the writes that ``reads`` must observe. All reads must have the same key."""
        self._open_query(epaxos, ctx, reads)
        ctx.broadcast_unsynced(epaxos.others, ReadQuery(epaxos.repair.process, self.round, reads[0].key))

    def _open_query(self, epaxos: EPaxos, ctx: Context, reads: tuple[Command, ...]) -> None:
        self.round += 1
        self.queries[self.round] = (reads, 0, epaxos.no_deps)
        self.count_reply(epaxos, ctx, self.round, epaxos.me, self.latest_writes(epaxos, reads[0].key))

    def latest_writes(self, epaxos: EPaxos, key: Key) -> Dependencies:
        """Return, for each command leader, the latest known instance that writes ``key`` or has a corrupt record."""
        latest = epaxos.index.latest.get(key)
        writes = epaxos.no_deps if latest is None else latest[0]
        return epaxos.repair.possible_writes(epaxos, writes) if epaxos.repair.damaged else writes

    def on_read_query(self, epaxos: EPaxos, ctx: Context, source: int, message: ReadQuery) -> None:
        """Reply with the latest writes.

        A reply that names an uncommitted write of this replica waits for the disk, like that write's PreAccept.
        Otherwise, a slow disk would make the reader wait for an instance that no other replica can recover.
        """
        writes = self.latest_writes(epaxos, message.key)
        send = ctx.send if (epaxos.me, writes[epaxos.me]) in epaxos.live else ctx.send_unsynced
        send(source, ReadReply(message.process, message.round, writes))

    def on_read_reply(self, epaxos: EPaxos, ctx: Context, source: int, message: ReadReply) -> None:
        """Count a reply to an open query of this incarnation."""
        if message.process == epaxos.repair.process and message.round in self.queries:
            self.count_reply(epaxos, ctx, message.round, source, message.writes)

    def on_query_batch(self, epaxos: EPaxos, ctx: Context, source: int, message: ReadQueryBatch) -> None:
        """Reply for all keys at once. The reply waits for the disk if that for any of its keys would."""
        by_key = tuple([self.latest_writes(epaxos, key) for key in message.keys])
        names_own_proposal = any((epaxos.me, writes[epaxos.me]) in epaxos.live for writes in by_key)
        send = ctx.send if names_own_proposal else ctx.send_unsynced
        send(source, ReadReplyBatch(message.process, message.round, by_key))

    def on_reply_batch(self, epaxos: EPaxos, ctx: Context, source: int, message: ReadReplyBatch) -> None:
        """Count the reply for each key."""
        for offset, writes in enumerate(message.writes_by_key):
            self.on_read_reply(epaxos, ctx, source, ReadReply(message.process, message.round + offset, writes))

    def count_reply(self, epaxos: EPaxos, ctx: Context, number: int, source: int, writes: Dependencies) -> None:
        """Merge a reply into query ``number``, and advance its reads once a quorum has replied."""
        reads, voters, known = self.queries[number]
        voters |= 1 << source
        known = union(known, writes)
        if voters.bit_count() < self.quorum(epaxos):
            self.queries[number] = (reads, voters, known)
            return
        del self.queries[number]
        for read in reads:
            if (read.client, read.sequence) in self.in_flight:  # an earlier query may have completed it
                self.read_or_wait(epaxos, ctx, read, known)

    def quorum(self, epaxos: EPaxos) -> int:
        """Return the size of a read quorum, including this replica."""
        return epaxos.majority

    def read_or_wait(self, epaxos: EPaxos, ctx: Context, read: Command, writes: Dependencies) -> None:
        """Serve the read, or make it wait for ``writes``.

        Every majority reports all writes that the read must observe. After a repeated query, the read therefore waits
        only for the writes that both queries reported.
        """
        waiting = self.waiting.get(read.key, {})
        writes = tuple(map(min, writes, waiting.pop(read, writes)))
        if self.can_read(epaxos, read, writes):
            self.respond(ctx, read)
        else:
            self.waiting.setdefault(read.key, {})[read] = writes

    def can_read(self, epaxos: EPaxos, read: Command, writes: Dependencies) -> bool:
        """Whether the state machine reflects all of ``writes``."""
        return epaxos.graph.all_executed(read, writes)

    def respond(self, ctx: Context, read: Command) -> None:
        """Read the state machine and respond to the client."""
        self.in_flight.discard((read.client, read.sequence))
        ctx.read(read)
        ctx.answer(read)

    def serve(self, epaxos: EPaxos, ctx: Context, key: Key) -> None:
        """Serve the waiting reads of ``key`` whose writes are executed."""
        waiting = self.waiting.pop(key, None)
        if waiting is not None:
            blocked = {read: writes for read, writes in waiting.items() if not self.can_read(epaxos, read, writes)}
            if blocked:
                self.waiting[key] = blocked
            for read in waiting:
                if read not in blocked:
                    self.respond(ctx, read)

    def is_lagging(self) -> bool:
        """Whether a query was already open at the last sweep. Called once per sweep."""
        earlier = self.swept_round
        self.swept_round = max(self.queries, default=0)
        return any(number <= earlier for number in self.queries)

    def tick(self, epaxos: EPaxos, ctx: Context) -> None:
        """Recheck the waiting reads, and retry after ``retry_ms``. Called once per heartbeat interval.

        The recheck is needed because a read can become ready without a commit, when it waits for an instance whose
        command this replica had not seen, and that command turns out to access another key. A retry retransmits open
        queries and starts new ones for waiting reads: crashes may have erased all copies of the awaited write, and a
        new query will not report it.
        """
        for key in list(self.waiting):
            self.serve(epaxos, ctx, key)

        self.query_ticks = self.query_ticks + 1 if self.in_flight else 0
        if self.query_ticks < epaxos.retry_ticks:
            return
        self.query_ticks = 0

        queried: set[Command] = set()
        for number, (reads, voters, _) in self.queries.items():
            queried.update(reads)
            pending = tuple(peer for peer in epaxos.others if not voters >> peer & 1)
            key = reads[0].key  # the reads of a query share their key
            ctx.broadcast_unsynced(pending, ReadQuery(epaxos.repair.process, number, key))

        for waiting in list(self.waiting.values()):
            to_retry = tuple(read for read in waiting if read not in queried)
            if to_retry:
                self.query(epaxos, ctx, to_retry)
