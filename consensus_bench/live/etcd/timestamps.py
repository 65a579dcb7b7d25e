"""A socket that records when the kernel received its data.

The proxy measures a link's delay from that moment, so that its own scheduling delay does not add to the latency.
"""

import asyncio
import socket
import struct
import sys
from contextlib import suppress
from time import monotonic_ns, time_ns
from typing import Final, Self

from consensus_bench.live.wal import READ_BYTES
from consensus_bench.live.wire import LOOPBACK

_SO_TIMESTAMPNS: Final = 35
"""A Linux socket option that the socket module does not export."""
_TIMESPEC: Final = struct.Struct("ll")


class TimestampedSocket(socket.socket):
    """A TCP socket. ``arrived_ns`` is the monotonic time at which the kernel received the last byte read.

    Where the kernel gives no timestamp, it is the time of the read.
    """

    def __init__(self, fileno: int | None = None) -> None:
        super().__init__(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, fileno)
        self.setblocking(False)
        self.arrived_ns = monotonic_ns()
        if sys.platform == "linux":
            with suppress(OSError):
                self.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)

    @classmethod
    async def dial(cls, port: int) -> Self:
        """Connect to a loopback port."""
        dialed = cls()
        try:
            await asyncio.get_running_loop().sock_connect(dialed, (LOOPBACK, port))
        except BaseException:
            dialed.close()
            raise
        return dialed

    def recv(self, size: int, flags: int = 0, /) -> bytes:
        data, ancillary, _, _ = self.recvmsg(min(size, READ_BYTES), socket.CMSG_SPACE(_TIMESPEC.size), flags)
        age_ns = 0
        if ancillary:
            seconds, nanoseconds = _TIMESPEC.unpack(ancillary[0][2])
            age_ns = max(0, time_ns() - seconds * 10**9 - nanoseconds)  # the timestamp is wall-clock time
        self.arrived_ns = monotonic_ns() - age_ns
        return data
