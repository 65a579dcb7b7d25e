"""Owns the processes, ports and data directory of one cluster, and releases them however the run ends."""

import os
import shutil
import signal
import socket
import sys
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen
from typing import Any, Self

from consensus_bench.contract import ConfigError
from consensus_bench.live import watchdog
from consensus_bench.live.wire import LOOPBACK


class Sandbox(ExitStack):
    """A context manager that releases a cluster's resources on exit.

    If this process is killed, a separate ``watchdog`` process cleans up instead.
    """

    def __enter__(self) -> Self:
        parent = tempfile.gettempdir()
        command = [sys.executable, "-I", "-S", watchdog.__file__, parent]
        with ExitStack() as stack:
            self._watchdog = stack.enter_context(
                Popen(command, stdin=PIPE, stdout=PIPE, stderr=DEVNULL, process_group=0)
            )
            assert self._watchdog.stdout is not None
            path = self._watchdog.stdout.readline().removesuffix(b"\n")
            if not path:
                raise ConfigError(f"cannot create a data directory in {parent}; set TMPDIR")
            self.directory = Path(os.fsdecode(path))
            self.push(stack.pop_all())
        self.callback(self._remove_directory)
        return self

    def _remove_directory(self) -> None:
        shutil.rmtree(self.directory, ignore_errors=True)
        os.killpg(self._watchdog.pid, signal.SIGKILL)

    def spawn(self, command: Sequence[str], **options: Any) -> Popen[bytes]:
        """Start a cluster member in the watchdog's process group, with its standard error on a pipe."""
        process = Popen(command, stdout=DEVNULL, stderr=PIPE, process_group=self._watchdog.pid, **options)
        self.callback(_kill, process)
        return process

    def listen(self) -> socket.socket:
        """Return a listening socket on a free loopback port."""
        listener = self._bind()
        listener.listen()
        return listener

    def reserve_port(self) -> int:
        """Return a free loopback port for a member to bind. On Linux, the port stays reserved across restarts."""
        holder = self._bind()
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        port: int = holder.getsockname()[1]
        if sys.platform != "linux":
            holder.close()
        return port

    def _bind(self) -> socket.socket:
        # asyncio disables Nagle's algorithm only on sockets created with an explicit IPPROTO_TCP.
        bound = self.enter_context(socket.socket(proto=socket.IPPROTO_TCP))
        bound.bind((LOOPBACK, 0))
        return bound


def _kill(process: Popen[bytes]) -> None:
    with process:
        process.kill()
