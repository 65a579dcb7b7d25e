"""A TCP proxy in front of an etcd member's peer port.

etcd sends Raft messages in both HTTP requests and responses, so each direction is delayed separately. During a
partition, the proxy buffers the data and keeps the connection open, as TCP would.
"""

import asyncio
import re
from collections.abc import Mapping
from contextlib import closing, suppress
from typing import Final

from consensus_bench.live.cluster import Link
from consensus_bench.live.etcd.timestamps import TimestampedSocket
from consensus_bench.live.timing import MAX_QUEUE_BYTES, Clock, DelayLine, until
from consensus_bench.live.wal import READ_BYTES

_SENDER: Final = re.compile(rb"\r\nX-PeerURLs: (\S+)\r\n", re.IGNORECASE)
"""Matches the header that identifies the sender of a Raft request.

Health probes lack this header, and may come first on the same connection.
"""
_HEADER_BYTES: Final = 256
_REQUESTS = 0
_RESPONSES = 1


class ProxyConnection:
    """Relays one connection. ``routes`` maps a sender's peer URL to the links from and to that sender."""

    def __init__(self, clock: Clock, routes: Mapping[bytes, tuple[Link, Link]]) -> None:
        self._clock = clock
        self._routes = routes
        self._links: tuple[Link, Link] | None = None
        self._recent = b""

    async def relay(self, peer: TimestampedSocket, port: int) -> None:
        """Copy both directions between the accepted socket and ``port``, until either side closes."""
        reader, writer = await asyncio.open_connection(sock=peer)
        with closing(writer), suppress(ConnectionError):
            member = await TimestampedSocket.dial(port)
            member_reader, member_writer = await asyncio.open_connection(sock=member)
            with closing(member_writer):
                await asyncio.gather(
                    self._copy(peer, reader, member_writer, _REQUESTS),
                    self._copy(member, member_reader, writer, _RESPONSES),
                )

    async def _copy(
        self, source: TimestampedSocket, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, direction: int
    ) -> None:
        line = None
        with suppress(ConnectionError):
            while data := await reader.read(READ_BYTES):
                if self._links is None and direction == _REQUESTS:
                    self._identify(data)
                if self._links is None:
                    writer.write(data)
                    await writer.drain()
                else:
                    line = line or self._delay_line(self._links[direction], writer.transport)
                    line.put(data, source.arrived_ns - self._clock.epoch_ns, len(data))
                    await until(line.has_room)
        if line:
            await until(line.is_empty)
        writer.close()

    def _identify(self, data: bytes) -> None:
        self._recent = self._recent[-_HEADER_BYTES:] + data
        if match := _SENDER.search(self._recent):
            self._links = self._routes.get(match[1])

    def _delay_line(self, link: Link, transport: asyncio.WriteTransport) -> DelayLine:
        line = DelayLine(
            self._clock, link.delays, lambda data: None if transport.is_closing() else transport.write(data)
        )
        line.is_blocked = lambda: link.cuts > 0 or transport.get_write_buffer_size() > MAX_QUEUE_BYTES
        return line
