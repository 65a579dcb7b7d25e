"""Stalls the disk of an etcd member, by withholding the permission for its syncs (filter_syncs.py)."""

import asyncio
import os
import platform
import re
import select
import socket
import struct
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.live.etcd import filter_syncs
from consensus_bench.live.etcd.binary import Binary, environment

# From linux/seccomp.h. Linux 5.5 added the flag that lets a call continue.
_RECEIVE: Final = 0xC0502100
_SEND: Final = 0xC0182101
_NOTIFICATION_BYTES: Final = 80
_CONTINUE: Final = 1
_OLDEST_LINUX: Final = [5, 5]


def filtered(command: Sequence[str], channel: socket.socket) -> list[str]:
    """Return ``command`` under the filter. The process must inherit ``channel``."""
    return [sys.executable, "-I", "-S", filter_syncs.__file__, str(channel.fileno()), *command]


def check_can_stall(binary: Binary) -> None:
    """Raise ``ConfigError`` unless this host lets ``binary`` run under the filter."""
    release = [int(number) for number in re.findall(r"\d+", platform.release())[:2]]
    if platform.system() != "Linux" or platform.machine() not in filter_syncs.SYSTEM_CALLS or release < _OLDEST_LINUX:
        raise ConfigError("stalling a live disk needs Linux 5.5 or later on x86-64 or ARM64")
    ours, theirs = socket.socketpair()
    with ours, theirs:
        command = filtered([binary.path, "--version"], theirs)
        tried = subprocess.run(command, input=b"", capture_output=True, env=environment(), pass_fds=[theirs.fileno()])
    if tried.returncode:
        cause = tried.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise ConfigError(f"stalling a live disk needs a seccomp filter, which this host refuses ({cause})")


class StallableDisk:
    """The disk of one member. A stall outlasts a restart of the member, as in the simulator."""

    def __init__(self) -> None:
        self._stalls = 0
        self._is_working = asyncio.Event()
        self._is_working.set()

    def stall(self) -> None:
        self._stalls += 1
        self._is_working.clear()

    def end_stall(self) -> None:
        self._stalls -= 1
        if not self._stalls:
            self._is_working.set()

    async def serve(self, channel: socket.socket) -> None:
        """Permit the syncs of the process at the other end of ``channel`` while the disk works, until it exits."""
        with channel:
            await _readable(channel.fileno())
            listeners = socket.recv_fds(channel, 1, 1)[1]
        if not listeners:  # the process has failed, which the cluster reports
            return
        try:
            while await _readable(listeners[0]):
                await self._is_working.wait()
                notification = _receive_sync(listeners[0])
                if notification is not None:
                    self._permit(listeners[0], notification)
        finally:
            os.close(listeners[0])

    def _permit(self, listener: int, notification: bytes) -> None:
        import fcntl  # Windows lacks it, and must be able to import this module

        [number] = struct.unpack_from("Q", notification)
        with suppress(FileNotFoundError):  # the call has ended since it was received
            fcntl.ioctl(listener, _SEND, bytearray(struct.pack("QqiI", number, 0, 0, _CONTINUE)))


async def _readable(descriptor: int) -> bool:
    """Wait for input. Return False if the other end is closed instead."""
    loop = asyncio.get_running_loop()
    is_ready = asyncio.Event()
    loop.add_reader(descriptor, is_ready.set)
    try:
        await is_ready.wait()
    finally:
        loop.remove_reader(descriptor)
    return not _events(descriptor) & select.POLLHUP


def _events(descriptor: int) -> int:
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    return dict(poll.poll(0)).get(descriptor, 0)


def _receive_sync(listener: int) -> bytes | None:
    """Return the kernel's seccomp notification of a waiting sync, if there is one."""
    import fcntl

    if not _events(listener) & select.POLLIN:  # receiving would block
        return None
    with suppress(FileNotFoundError):  # the process was killed, or a signal makes it repeat the call
        notification = bytearray(_NOTIFICATION_BYTES)
        fcntl.ioctl(listener, _RECEIVE, notification)
        return bytes(notification)
    return None
