"""The lock of this program. The operating system releases it however its process exits."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from consensus_bench.contract.errors import ConfigError


@contextmanager
def holding(file: Path, timeout_s: float = 0) -> Iterator[None]:
    """Lock ``file``, which exists only meanwhile. Raises ``ConfigError`` if another process or thread holds it."""
    from filelock import FileLock, Timeout

    lock = FileLock(file, timeout=timeout_s)
    try:
        lock.acquire()
    except Timeout as error:
        advice = "wait for it or choose another folder"
        raise ConfigError(f"out '{file.parent}': is locked by another process; {advice}") from error
    try:
        yield
    finally:
        with suppress(OSError):  # on Windows, filelock deletes it
            file.unlink()
        lock.release()
