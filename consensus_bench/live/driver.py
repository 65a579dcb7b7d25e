"""Runs a replica's handlers and carries out their actions with real timers, a write-ahead log and a key-value store.

As in the simulator and the model checker, sends (except the ``_unsynced`` variants), commits and responses are held
until all earlier writes of the replica are durable. The response to a read is held only if its value could still be
lost, and ``Replica.responds_on_quorum`` shortens the wait of the others. Commits and executions are appended to a
journal file when they are released, and the coordinator (the parent process) checks it for safety violations after the
run.
"""

import asyncio
from bisect import insort
from collections import deque
from collections.abc import Callable, Sequence
from itertools import batched
from operator import itemgetter
from random import Random
from typing import Any, BinaryIO, Final

from consensus_bench.contract import Command, Context, Key, Message, Replica, Snapshot, apply, image
from consensus_bench.contract import context as effects
from consensus_bench.contract.context import Effect
from consensus_bench.contract.replies import check_reply
from consensus_bench.contract.steps import Deliver, Input, Timer, awaits_disk, feed
from consensus_bench.live.codec import Codec
from consensus_bench.live.frames import FrameStream
from consensus_bench.live.timing import MAX_QUEUE_BYTES, Clock
from consensus_bench.live.wal import WriteAheadLog
from consensus_bench.live.wire import COORDINATOR, Note, Response
from consensus_bench.simulation.operations import NEVER
from consensus_bench.simulation.read_results import ReadResults
from consensus_bench.simulation.workload import DEFAULT_WORKLOAD, Workload
from consensus_bench.verification.local_reads import selects_local_reads

JOURNAL_KEY: Final = b"journal"
_JOURNAL_BATCH: Final = 1000
_MAX_HELD_EFFECTS: Final = 100_000


class _DrawingContext(Context):
    __slots__ = ("_rng",)

    def __init__(self, rng: Random) -> None:
        super().__init__()
        self._rng = rng

    def draw(self, count: int) -> int:
        return self._rng.randrange(count)


class Driver:
    """Runs one incarnation of ``replica``. ``send(targets, message)`` transmits to other processes."""

    def __init__(
        self,
        replica: Replica,
        wal: WriteAheadLog,
        journal: BinaryIO,
        clock: Clock,
        rng: Random,
        send: Callable[[Sequence[int], Message], None],
        workload: Workload = DEFAULT_WORKLOAD,
    ) -> None:
        self.replica = replica
        self.fsyncs_ns: list[int] = []
        self.oldest_pending: Sequence[int] = ()
        self._wal = wal
        self._journal = journal
        self._clock = clock
        self._rng = rng
        self._send = send
        self._workload = workload
        self._loop = asyncio.get_running_loop()
        self._context = _DrawingContext(rng)
        self._codec = Codec()
        self._journal_codec = Codec(payloads=False)
        self._journal_frames = FrameStream(JOURNAL_KEY)
        self._timers: dict[Any, asyncio.TimerHandle] = {}
        self._store: dict[Key, int] = {}
        self._visible_store: dict[Key, int] | None = {} if selects_local_reads(replica.options) else None
        """The state machine without the executions that wait for the disk, which local reads must not see."""
        self._results = ReadResults(lambda client: self.oldest_pending[client] if self.oldest_pending else 0)
        self._commit_times: dict[tuple[int, int], int] = {}
        self._unsynced: list[bytes] = []
        self._unsynced_bytes = 0
        self._has_unsynced = asyncio.Event()
        self._written = self._durable = 0  # record counts
        self._responds_on_quorum = replica.responds_on_quorum(replica.options)
        self._awaited = 0  # if so, the number of records that commits and responses wait for
        # Effects waiting for an fsync, each with the number of log records that must be durable before its release.
        self._held: deque[tuple[int, Effect]] = deque()
        self._changed: dict[Key | None, int] = {}
        """That number for the latest write of each key and, under None, for the latest snapshot."""

    def has_room(self) -> bool:
        """Return whether the backlog of unsynced writes is within bounds. If not, the server applies backpressure."""
        return self._unsynced_bytes < MAX_QUEUE_BYTES and len(self._held) < _MAX_HELD_EFFECTS

    def step(self, event: Input) -> None:
        """Run one handler. Its writes form one log record."""
        context = self._context
        context.clock_ns = self._clock.now()
        feed(self.replica, event, context)
        record: list[Effect] = []
        unsynced_read: Command | None = None
        for effect in context.effects:
            tag, a, _ = effect
            if tag in (effects.PERSIST, effects.FORGET):
                record.append(effect)
            elif tag == effects.ANSWER and unsynced_read is not None and a is unsynced_read:
                self._respond_at_once(a, self._results.of(a.client).get(a.sequence), context.clock_ns)
            elif held := self._apply(*effect):
                self._hold(self._records_before(tag, bool(record)), held)
            elif tag == effects.READ:
                unsynced_read = None if self._may_lose_value(a.key) else a
        context.effects.clear()
        if record:
            self._written += 1
            self._unsynced.append(self._codec.encode(tuple(record)))
            self._unsynced_bytes += len(self._unsynced[-1])
            self._has_unsynced.set()
        self._release()

    def _records_before(self, tag: int, wrote: bool) -> int:
        """Return the number of records that an effect waits for. ``wrote`` says whether its handler has begun one."""
        issued = self._written + wrote
        if not self._responds_on_quorum or tag not in effects.OUTCOMES:
            return issued
        if awaits_disk(type(self.replica), tag, wrote):
            self._awaited = issued
        return max(self._awaited, self._durable)

    def _hold(self, records: int, effect: Effect) -> None:
        insort(self._held, (records, effect), key=itemgetter(0))
        if not self.replica.executes_only_chosen:
            tag, a, _ = effect
            if tag == effects.INSTALL:
                self._changed[None] = records
            elif tag == effects.EXECUTE and a.kind != "get":
                self._changed[a.key] = records

    def _may_lose_value(self, key: Key) -> bool:
        return max(self._changed.get(key, 0), self._changed.get(None, 0)) > self._durable

    async def sync_forever(self) -> None:
        """Group commit: records that arrive during an fsync share the next one."""
        while await self._has_unsynced.wait():
            self._has_unsynced.clear()
            records = self._unsynced
            self._unsynced = []
            self._unsynced_bytes = 0
            start_ns = self._clock.now()
            await self._loop.run_in_executor(None, self._wal.commit, records)
            self.fsyncs_ns.append(self._clock.now() - start_ns)
            self._durable += len(records)
            self._release()

    def _apply(self, tag: int, a: Any, b: Any) -> Effect | None:
        """Apply the immediate part of an effect. Return the part that must wait for the disk, if any."""
        match tag:
            case effects.SEND:
                return effects.BROADCAST, (a,), b
            case effects.BROADCAST:
                return tag, tuple(a), b
            case effects.COMMIT | effects.DECIDE:
                return tag, a, b
            case effects.EXECUTE:
                self._keep_result(a, apply(self._store, a))
                return tag, a, None
            case effects.ANSWER:
                return tag, a, self._results.of(a.client).get(a.sequence, NEVER)
            case effects.TAKE_SNAPSHOT:
                return tag, Snapshot(a, image(self._store), self._results.found()), None
            case effects.INSTALL:
                self._store = dict(a.items)
                for result in a.results:
                    self._results.add(*result)
                return tag, a, None
            case effects.READ:
                self._keep_result(a, self._store.get(a.key))
            case effects.READ_LOCAL:
                self._read_local(a)
            case effects.REPLY:
                check_reply(type(self.replica), b[0])
            case effects.SEND_UNSYNCED:
                self._broadcast((a,), b)
            case effects.BROADCAST_UNSYNCED:
                self._broadcast(a, b)
            case effects.SET_TIMER | effects.CANCEL_TIMER:
                if timer := self._timers.pop(a, None):
                    timer.cancel()
                if tag == effects.SET_TIMER:
                    self._timers[a] = self._loop.call_later(self._rng.uniform(*b) / 1e9, self._fire, a)
            case effects.NOTE:
                command = (b.client, b.sequence) if isinstance(b, Command) else None
                self._send((COORDINATOR,), Note(self._clock.now(), a, command))
        return None

    def _read_local(self, command: Command) -> None:
        now = self._clock.now()
        result = (self._visible_store or {}).get(command.key)
        self._write_journal(now, [(effects.READ_LOCAL, command, result)])
        self._respond_at_once(command, result, now)

    def _respond_at_once(self, command: Command, result: int | None, now: int) -> None:
        self._send_response(command, NEVER if result is None else result, now, now)

    def _send_response(self, command: Command, result: int, committed_ns: int, now: int) -> None:
        workload = self._workload
        asks_for_value = command.kind == "get" or (command.kind == "swap" and not workload.has_free_swaps)
        has_value = asks_for_value and (workload.preloaded or result != NEVER)
        padding = bytes(workload.size if has_value else 0)
        self._send((COORDINATOR,), Response(command.client, command.sequence, result, committed_ns, now, padding))

    def _keep_result(self, command: Command, result: int | None) -> None:
        """Store a command's result for its response and for snapshots.

        An empty result is stored too. Otherwise two snapshots that cover different commands could compare equal, and
        the safety check would confuse them.
        """
        self._results.add(command.client, command.sequence, NEVER if result is None else result)

    def _fire(self, name: Any) -> None:
        del self._timers[name]
        self.step(Timer(name))

    def _broadcast(self, targets: Sequence[int], message: Message) -> None:
        me = self.replica.me
        if me in targets:
            self._loop.call_soon(self.step, Deliver(me, message))
        if others := [target for target in targets if target != me]:
            self._send(others, message)

    def _release(self) -> None:
        """Complete the effects whose writes are durable."""
        ready = []
        while self._held and self._held[0][0] <= self._durable:
            ready.append(self._held.popleft()[1])
        now = self._clock.now()
        self._write_journal(now, [effect for effect in ready if effect[0] not in (effects.BROADCAST, effects.ANSWER)])
        executed: dict[tuple[int, int], int] = {}
        for tag, a, b in ready:
            match tag:
                case effects.BROADCAST:
                    self._broadcast(a, b)
                case effects.TAKE_SNAPSHOT:
                    self._broadcast((self.replica.me,), a)
                case effects.COMMIT:
                    self._commit_times[b.client, b.sequence] = now
                case effects.EXECUTE:
                    executed[a.client, a.sequence] = self._commit_times.pop((a.client, a.sequence), now)
                    if self._visible_store is not None:
                        apply(self._visible_store, a)
                case effects.INSTALL if self._visible_store is not None:
                    self._visible_store = dict(a.items)
                case effects.ANSWER:
                    committed_ns = executed.get((a.client, a.sequence), now)
                    self._send_response(a, b, committed_ns, now)

    def _write_journal(self, now: int, entries: list[Effect]) -> None:
        """Append ``entries`` to the journal. No fsync is needed, because the page cache survives SIGKILL."""
        for batch in batched(entries, _JOURNAL_BATCH, strict=False):
            payload = self._journal_codec.encode((now, *batch))
            self._journal.write(self._journal_frames.encode(payload))
            self._journal.flush()
