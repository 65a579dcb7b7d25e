"""The main module of a replica process: connects a ``Driver`` to its peers and to the coordinator.

The coordinator is the parent process, which runs the clients and injects the faults.
"""

import asyncio
import gc
import os
import socket
import sys
from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path
from random import Random
from time import thread_time_ns
from typing import Any, BinaryIO, Final

import msgspec

from consensus_bench.contract import Command, Message, Replica
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.contract.steps import Deliver, Input, Recover, Request, Start, write
from consensus_bench.contract.user_code import pinned
from consensus_bench.live import wire
from consensus_bench.live.codec import Codec
from consensus_bench.live.driver import Driver
from consensus_bench.live.frames import FormatError
from consensus_bench.live.timing import POLL_S, Clock, DelayLine, Tasks, until
from consensus_bench.live.wal import WriteAheadLog
from consensus_bench.live.wire import COORDINATOR, LOOPBACK, Connection, Counters, Note, ServerConfig

HOST_ERROR: Final = 2
"""Exit status for a failure that is not a protocol error, such as a full disk or a value that cannot be encoded."""
_REJOIN_TIMEOUT_S: Final = 0.1
"""A restarted replica waits only this long for its peers, because some may be down."""
_MAX_HANDSHAKES: Final = 128


class Server:
    """The network layer of a replica. It dials each peer for sending, and adds the WAN delay to incoming messages."""

    def __init__(self, config: ServerConfig, replica: Replica, journal: BinaryIO, tasks: Tasks) -> None:
        self._config = config
        self._tasks = tasks
        self._clock = Clock()
        self._codec = Codec()
        self._counters = Counters()
        self._wal = WriteAheadLog(Path(config.wal), config.secret + config.me.to_bytes(2))
        rng = Random(f"{config.seed}/{config.me}/{config.incarnation}")
        self._driver = Driver(replica, self._wal, journal, self._clock, rng, self._send, config.workload)
        self._outgoing: dict[int, Connection] = {}
        self._blocked: frozenset[int] = frozenset()
        self._held: dict[int, list[Message]] = {}
        """The forwarded requests on each peer's open connection that wait for a partition to heal."""
        self._started = asyncio.Event()
        self._handshakes = self._polled_cpu_ns = 0

    async def serve(self) -> None:
        """Serve until the process is killed."""
        self._first_input = self._read_log() if self._config.incarnation else Start()
        listener = socket.socket(fileno=self._config.listener_fd)
        await asyncio.start_server(self._on_connection, sock=listener)
        for peer in self._driver.replica.others:
            self._tasks.spawn(self._dial(peer))
        await self._driver.sync_forever()

    def _read_log(self) -> Input:
        disk: dict[Any, Any] = {}
        for record in self._wal.recovered:
            write(disk, self._codec.decode(record))
        self._wal.recovered.clear()
        return Recover(disk, self._config.incarnation)

    async def _dial(self, peer: int) -> None:
        """Keep a connection to ``peer``. While the peer is down, the handshake waits in its listen backlog."""
        config = self._config
        while True:
            with suppress(ConnectionError, TimeoutError):
                streams = await asyncio.open_connection(LOOPBACK, config.ports[peer])
                with closing(Connection(*streams, config.secret)) as connection:
                    if await connection.introduce(config.me):
                        self._outgoing[peer] = connection
                        await anext(aiter(connection), None)  # the peer sends nothing, so this waits for EOF
            await asyncio.sleep(POLL_S)

    def _send(self, targets: Sequence[int], message: Message) -> None:
        start_ns = thread_time_ns()
        payload = self._codec.encode((self._clock.now(), message))
        for target in targets:
            if connection := self._outgoing.get(target):
                connection.send(payload)
        if not isinstance(message, Note):
            self._counters.sent += len(targets)
            self._counters.sent_bytes += len(targets) * len(payload)
            self._counters.send_cpu_ns += thread_time_ns() - start_ns

    def _report(self, message: msgspec.Struct) -> None:
        self._outgoing[COORDINATOR].send(self._codec.encode((self._clock.now(), message)))

    def _on_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._tasks.spawn(self._accept(Connection(reader, writer, self._config.secret)))

    async def _accept(self, connection: Connection) -> None:
        with closing(connection):
            if self._handshakes >= _MAX_HANDSHAKES:
                return
            self._handshakes += 1
            source = await connection.authenticate()
            self._handshakes -= 1
            if source == COORDINATOR:
                await self._serve_coordinator(connection)
            elif source is not None:
                await self._serve_peer(source, connection)

    async def _serve_peer(self, source: int, connection: Connection) -> None:
        def deliver(message: Message) -> None:
            if source not in self._blocked:
                self._deliver(source, message)
            elif getattr(message, "is_request", False):
                held.append(message)

        await self._started.wait()
        held: list[Message] = []
        self._held[source] = held
        line = DelayLine(self._clock, self._config.incoming_delays[source], deliver)
        async for payload in connection:
            sent_ns, message = self._codec.decode(payload)
            line.put(message, sent_ns, len(payload))
            await until(lambda: line.has_room() and self._driver.has_room())
        if self._held.get(source) is held:  # the peer has crashed, and has not connected again
            del self._held[source]

    def _deliver(self, source: int, message: Message) -> None:
        self._counters.received += 1
        self._driver.step(Deliver(source, message))

    def _block(self, sources: frozenset[int]) -> None:
        """Cut the links from exactly these peers, and deliver what the other links have held."""
        self._blocked = sources
        for source, held in self._held.items():
            if source not in sources:
                for message in held:
                    self._deliver(source, message)
                held.clear()

    async def _serve_coordinator(self, connection: Connection) -> None:
        self._outgoing[COORDINATOR] = connection
        with suppress(TimeoutError):
            async with asyncio.timeout(_REJOIN_TIMEOUT_S if self._config.incarnation else None):
                await until(lambda: len(self._outgoing) == self._config.cluster.size)
        self._report(wire.Ready())
        async for payload in connection:
            match self._codec.decode(payload):
                case Command() as command:
                    self._counters.received += 1
                    self._driver.step(Request(command))
                case wire.Begin(epoch_ns):
                    self._begin(epoch_ns)
                case wire.Block(sources):
                    self._block(sources)
                case wire.Poll() as poll:
                    self._poll(poll)
            await until(self._driver.has_room)

    def _begin(self, epoch_ns: int) -> None:
        self._clock.epoch_ns = epoch_ns
        self._driver.step(self._first_input)
        self._started.set()
        replica = self._driver.replica
        if not self._config.incarnation and replica.has_leader and replica.view().leader == replica.me:
            self._report(wire.FixedLeader())

    def _poll(self, poll: wire.Poll) -> None:
        counters = self._counters
        self._counters = Counters()
        counters.cpu_ns = thread_time_ns() - self._polled_cpu_ns
        self._polled_cpu_ns += counters.cpu_ns
        counters.fsyncs_ns = tuple(self._driver.fsyncs_ns)
        self._driver.fsyncs_ns.clear()
        self._driver.oldest_pending = poll.oldest_pending
        if poll.measured:
            self._report(counters)


def main() -> None:
    """Read a ``ServerConfig`` from standard input and run that replica."""
    config = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=ServerConfig)
    sys.argv = [*map(os.fsdecode, config.arguments)] or sys.argv
    sys.setswitchinterval(0.0002)  # by default, the fsync thread may wait 5 ms for the GIL
    tasks = Tasks()

    async def serve() -> None:
        protocol = find_protocol(config.protocol)
        options = make_options(protocol, config.options, config.cluster.size)
        replica = protocol(config.me, config.cluster, options.for_replica())
        gc.freeze()  # shortens collector pauses
        with Path(config.journal).open("wb") as journal:
            await Server(config, replica, journal, tasks).serve()

    try:
        with pinned(config.code):
            tasks.run(serve)
    except (FormatError, OSError) as error:
        print(error, file=sys.stderr)
        sys.exit(HOST_ERROR)


if __name__ == "__main__":
    main()
