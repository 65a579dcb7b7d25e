"""Authenticated TCP connections, and the messages between a replica and the coordinator (its parent process)."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress
from hmac import compare_digest
from typing import Any, Final

import msgspec

from consensus_bench.contract import Cluster, Message, user_code
from consensus_bench.live.frames import FrameStream
from consensus_bench.live.timing import MAX_QUEUE_BYTES, Delays
from consensus_bench.live.wal import READ_BYTES
from consensus_bench.simulation.workload import Workload

LOOPBACK: Final = "127.0.0.1"
COORDINATOR: Final = 0xFFFF
"""The coordinator's ID in the handshake. A replica's ID is its index."""
HANDSHAKE_TIMEOUT_S: Final = 10


class Connection:
    """A stream of frames in each direction. The dialing side first sends the run's secret and its own ID."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, secret: bytes) -> None:
        self._reader = reader
        self._writer = writer
        self._secret = secret
        self._incoming = FrameStream(secret)
        self._outgoing = FrameStream(secret)

    async def introduce(self, me: int) -> bool:
        """Perform the dialing side of the handshake. Return whether the peer accepted it."""
        self._writer.write(self._secret + me.to_bytes(2))
        with suppress(ConnectionError):
            return bool(await self._reader.read(1))
        return False

    async def authenticate(self) -> int | None:
        """Return the dialing side's ID, or None if it does not present the secret in time."""
        with suppress(ConnectionError, EOFError, TimeoutError):
            async with asyncio.timeout(HANDSHAKE_TIMEOUT_S):
                hello = await self._reader.readexactly(len(self._secret) + 2)
            if compare_digest(hello[:-2], self._secret):
                self._writer.write(b"\1")
                return int.from_bytes(hello[-2:])
        return None

    def send(self, payload: bytes) -> None:
        """Send a frame. Drop it if the connection is closed or its send queue is full."""
        transport = self._writer.transport
        if not transport.is_closing() and transport.get_write_buffer_size() < MAX_QUEUE_BYTES:
            transport.write(self._outgoing.encode(payload))

    async def __aiter__(self) -> AsyncIterator[bytes]:
        with suppress(ConnectionError):
            while data := await self._reader.read(READ_BYTES):
                for payload in self._incoming.decode(data):
                    yield payload

    def close(self) -> None:
        self._writer.transport.abort()


class ServerConfig(msgspec.Struct, frozen=True):
    """A replica's configuration. It is passed on standard input, which keeps the secret out of the process list."""

    me: int
    incarnation: int
    protocol: str
    code: dict[str, user_code.Snapshot]
    options: dict[str, Any]
    cluster: Cluster
    seed: int
    secret: bytes
    listener_fd: int
    ports: list[int]
    incoming_delays: list[Delays]
    wal: str
    journal: str
    workload: Workload = Workload()
    arguments: list[bytes] = []
    """The coordinator's ``sys.argv``, which a user's class may read."""


class Ready(Message, frozen=True):
    """The replica has read its log and connected to its peers."""


class Begin(Message, frozen=True):
    """Tells the replica to start or recover its protocol."""

    epoch_ns: int


class Block(Message, frozen=True):
    """Tells the replica to drop messages from exactly these peers, and to hold their forwarded requests."""

    sources: frozenset[int]


class Poll(Message, frozen=True):
    """Tells the replica to reset its ``Counters``, and to report them first if ``measured`` is true.

    ``oldest_pending`` has each client's lowest sequence number in flight. Earlier commands will not be retried, so the
    replica can discard their cached results.
    """

    measured: bool
    oldest_pending: tuple[int, ...]


class Counters(msgspec.Struct):
    """A replica's resource usage since the previous poll."""

    sent: int = 0
    received: int = 0
    sent_bytes: int = 0
    cpu_ns: int = 0
    send_cpu_ns: int = 0
    fsyncs_ns: tuple[int, ...] = ()


class Response(Message, frozen=True):
    """The result of a client's command: the value read, or -1 if there is none."""

    client: int
    sequence: int
    result: int
    committed_ns: int
    executed_ns: int
    padding: bytes = b""
    """Stands for the bytes of the returned value."""


class Note(Message, frozen=True):
    """A protocol event from ``Context.note``, with the client and sequence number if it concerns a command."""

    time_ns: int
    fact: str
    command: tuple[int, int] | None = None


class FixedLeader(Message, frozen=True):
    """The replica leads from the start, without an election."""
