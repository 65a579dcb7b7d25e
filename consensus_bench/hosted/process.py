"""A running host, and the nodes in it."""

import errno
import os
import signal
import subprocess
import threading
import weakref
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.contract.errors import ConfigError, HostError, readable_error
from consensus_bench.hosted import wire
from consensus_bench.hosted.logs import LOG_VARIABLE, StandardError, Transcript, crash_cause

TIMEOUT_VARIABLE: Final = "CONSENSUS_BENCH_HOST_TIMEOUT"
_TIMEOUT_S: Final = 30.0
_POLLS: Final = 10
"""The watchdog counts its polls instead of reading a clock, so suspending the command does not cause a timeout."""
_KEPT_LOG_BYTES: Final = 1 << 16
_encode: Final = msgspec.json.Encoder().encode
_EFFECTS: Final = msgspec.json.Decoder(list[wire.Effect])


class HostFailed(Exception):
    """The implementation panicked, or its host exited. Like an exception in a protocol, this fails the run."""


def require_posix() -> None:
    """Raise ``ConfigError`` on a system that cannot run hosts."""
    if os.name != "posix":
        raise ConfigError("hosts need Linux, macOS or WSL")


@contextmanager
def guarded(command: Sequence[str], **arguments: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Start ``command``. It is killed with its children when the block ends, or when this process ends in any way.

    It shares a process group with a shell that waits for the end of a pipe from this process and then kills the group.
    """
    require_posix()
    with subprocess.Popen(["/bin/sh", "-c", "read _; kill -s KILL 0"], stdin=subprocess.PIPE, process_group=0) as guard:
        child = subprocess.Popen(command, process_group=guard.pid, **arguments)
        try:
            yield child
        finally:
            child.kill()
            child.wait()
            guard.communicate()
            for pipe in filter(None, (child.stdin, child.stdout)):
                with suppress(OSError):  # unsent input
                    pipe.close()


def excerpt(text: bytes | str) -> str:
    """Quote the start of a host's output on one line."""
    text = (text[:_KEPT_LOG_BYTES].decode(errors="replace") if isinstance(text, bytes) else text).strip()
    return repr(f"{text[:200]}..." if len(text) > 200 else text)


def _why_not_started(program: str, error: OSError) -> str:
    """Explain why ``program`` did not start. The system reports a missing interpreter as a missing script."""
    with suppress(OSError), Path(program).open("rb") as file:
        line = file.readline(_KEPT_LOG_BYTES).decode(errors="replace").removesuffix("\n")
        if isinstance(error, FileNotFoundError) and line.startswith("#!"):
            hint = "; the file has CRLF line ends, so convert them to LF" if line.endswith("\r") else ""
            return f"the interpreter in its first line, {excerpt(line[2:])}, is missing{hint}"
        if error.errno == errno.ENOEXEC:
            return "it is neither a program for this machine nor a script whose first bytes are #!"
    return str(error.strerror)


def _timeout_s() -> float:
    text = os.environ.get(TIMEOUT_VARIABLE) or _TIMEOUT_S
    with suppress(ValueError):
        if 0 < float(text) < threading.TIMEOUT_MAX:
            return float(text)
    raise ConfigError(f"{TIMEOUT_VARIABLE}={text}: expected a positive number of seconds")


class _Watchdog:
    """Kills a host that does not reply. A thread does this because a timeout on each read would slow every request."""

    def __init__(self, resources: ExitStack, timeout_s: float) -> None:
        self.timeout_s = timeout_s
        self.pending: object = None
        self.fired = False
        self._ended = threading.Event()
        resources.callback(self._ended.set)

    def watch(self, group: int) -> None:
        seen = None
        polls = 0
        while not self._ended.wait(self.timeout_s / _POLLS):
            polls = polls + 1 if self.pending is seen is not None else 0
            seen = self.pending
            if polls == _POLLS:
                self.fired = True
                with suppress(OSError):
                    os.killpg(group, signal.SIGKILL)


class Process:
    """One process of a host. It ends on ``close``, after a failure, or when nothing refers to it."""

    def __init__(self, name: str, command: Sequence[str]) -> None:
        self.name = name
        self.dropped: list[int] = []
        self.numbers = count(1)
        self._lock = threading.Lock()
        resources = ExitStack()
        self.close = weakref.finalize(self, resources.close)
        self._watchdog = _Watchdog(resources, _timeout_s())
        self._transcript = Transcript(path) if (path := os.environ.get(LOG_VARIABLE)) else None
        log_reader, log_writer = os.pipe()
        try:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log_writer}
            self._child = resources.enter_context(guarded(command, **pipes))
        except OSError as error:
            os.close(log_reader)
            raise HostError(f"host {name}: cannot be started: {_why_not_started(command[0], error)}") from error
        finally:
            os.close(log_writer)
        if self._transcript:
            self._transcript.pid = self._child.pid
        self._errors = StandardError(log_reader, self._transcript)
        assert self._child.stdin and self._child.stdout
        self._input = self._child.stdin
        self._output = self._child.stdout
        group = os.getpgid(self._child.pid)
        threading.Thread(target=self._watchdog.watch, args=(group,), daemon=True).start()
        self.description = self._hello()

    def _hello(self) -> wire.Description:
        try:
            reply = self.exchange({"op": "hello", "protocol": wire.VERSION}, msgspec.json.Decoder(dict[str, Any]))
            if reply.get("protocol", wire.VERSION) != wire.VERSION:
                raise HostError(f"host {self.name}: speaks protocol {reply['protocol']!r}; expected {wire.VERSION}")
            if reply.get("counts_replies"):
                raise HostError(f"host {self.name}: {wire.NO_COUNTING}")
            return msgspec.convert(reply, wire.Description)
        except (HostFailed, HostError, msgspec.ValidationError) as error:
            self.close()
            if isinstance(error, msgspec.ValidationError):
                raise HostError(f"host {self.name}: invalid description: {readable_error(error)}") from error
            raise HostError(str(error)) from error

    def exchange[T](self, request: dict[str, Any], decoder: msgspec.json.Decoder[T]) -> T:
        """Send ``request`` and return the reply."""
        with self._lock:
            if not self.close.alive:
                raise HostFailed(f"host {self.name}: has ended")
            line = b""
            self._watchdog.pending = request
            try:
                try:
                    line = self._ask(_encode(request) + b"\n")
                    return decoder.decode(line)
                except (BrokenPipeError, msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
                    raise self._failure(request["op"], line, error) from None
            except BaseException:  # after Ctrl-C too, the next reply would belong to this request
                self.close()
                raise
            finally:
                self._watchdog.pending = None

    def _ask(self, request: bytes) -> bytes:
        if self._transcript:
            self._transcript.write("request", request)
        self._input.write(request)
        self._input.flush()
        reply = self._output.readline(wire.MAX_BYTES)
        if self._transcript:
            self._transcript.write("reply", reply)
        return reply

    def _failure(self, op: str, line: bytes, error: Exception) -> Exception:
        if not line:
            self._child.wait()
        if self._watchdog.fired:
            return HostError(
                f"host {self.name}: no reply to '{op}' within {self._watchdog.timeout_s:g} s; "
                f"it must print and flush one line per request ({TIMEOUT_VARIABLE} sets the limit)"
            )
        if len(line) == wire.MAX_BYTES:
            return HostError(f"host {self.name}: the reply to '{op}' exceeds {wire.MAX_BYTES:,} bytes: {excerpt(line)}")
        if line:
            problem = readable_error(error) if isinstance(error, msgspec.ValidationError) else "not JSON"
            return HostError(f"host {self.name}: invalid reply to '{op}' ({problem}): {excerpt(line)}")
        self.close()  # its children share the pipe
        exited = f"host {self.name}: exited with status {self._child.returncode} during '{op}'"
        if cause := crash_cause(self._errors.end()):
            return HostFailed(f"{exited}: {excerpt(cause)} ({LOG_VARIABLE}=FILE records all its output)")
        return HostFailed(exited)


class Node:
    """One replica's instance of the implementation. The host frees it once nothing refers to it."""

    __slots__ = ("_number", "_process")

    def __init__(self, process: Process) -> None:
        self._process = process
        self._number = next(process.numbers)

    def __del__(self) -> None:
        self._process.dropped.append(self._number)

    def call(self, request: dict[str, Any]) -> list[wire.Effect]:
        """Send ``request`` to this node and return its effects."""
        process = self._process
        request["node"] = self._number
        if process.dropped:
            request["drop"] = process.dropped
            process.dropped = []
        return process.exchange(request, _EFFECTS)
