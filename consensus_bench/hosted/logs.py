"""A host's standard error, the cause of a crash in it, and the optional log of the whole conversation."""

import os
import re
import threading
from pathlib import Path
from typing import Final

from consensus_bench.contract.errors import ConfigError

LOG_VARIABLE: Final = "CONSENSUS_BENCH_HOST_LOG"
_KEPT_BYTES: Final = 1 << 20
"""Enough for the longest stack trace of a JVM, which follows its message."""
_GO_PANIC: Final = (b"panic:", b"fatal error:")
_RUST_PANIC: Final = re.compile(rb"thread .* panicked at .*:\d+:")
_CPP_EXCEPTION: Final = b"  what():"
_AFTER_THE_CAUSE: Final = re.compile(
    rb"\s|[}\]]$|note: |stack backtrace:|Node\.js v|\(Use `node |exit status \d|Aborted|fatal runtime error: failed to"
)
"""The start of a stack frame, which is indented, or of a line that a runtime adds to every crash."""


def crash_cause(standard_error: bytes) -> bytes:
    """Return the line of a host's standard error that best explains why it ended."""
    lines = [line.rstrip() for line in standard_error.splitlines() if line.strip()]
    announced = [
        line
        for before, line in zip([b"", *lines], lines, strict=False)
        if line.startswith((*_GO_PANIC, _CPP_EXCEPTION)) or _RUST_PANIC.fullmatch(before)
    ]
    messages = [line for line in lines if not _AFTER_THE_CAUSE.match(line)]
    return (announced or messages or lines or [b""])[-1]


class Transcript:
    """Appends the lines that one process of a host reads and writes to the file named by ``LOG_VARIABLE``."""

    def __init__(self, path: str) -> None:
        self._path = Path(path).absolute()
        self.pid = 0
        self._append(b"")

    def write(self, stream: str, text: bytes) -> None:
        """Add each line of ``text``, after the process ID and the name of its stream."""
        prefix = f"{self.pid} {stream} ".encode()
        self._append(b"".join(prefix + line + b"\n" for line in text.splitlines()))

    def _append(self, lines: bytes) -> None:
        try:
            with self._path.open("ab", buffering=0) as file:  # one write, so that workers do not mix their lines
                file.write(lines)
        except OSError as error:
            raise ConfigError(f"{LOG_VARIABLE}={self._path}: cannot be written: {error.strerror}") from error


class StandardError:
    """Reads a host's standard error from the pipe ``descriptor`` until it is closed, and keeps only its end."""

    def __init__(self, descriptor: int, transcript: Transcript | None) -> None:
        self._end = bytearray()
        self._transcript = transcript
        self._reader = threading.Thread(target=self._read, args=(descriptor,), daemon=True)
        self._reader.start()

    def _read(self, descriptor: int) -> None:
        with os.fdopen(descriptor, "rb") as pipe:
            read = pipe.readline if self._transcript else pipe.read1
            while chunk := read(_KEPT_BYTES):
                self._end += chunk
                del self._end[:-_KEPT_BYTES]
                if self._transcript:
                    self._transcript.write("stderr", chunk)

    def end(self) -> bytes:
        """Return the end of the output. Call this once the host has ended."""
        self._reader.join(timeout=5)  # a child that left the process group may hold the pipe open
        return bytes(self._end)
