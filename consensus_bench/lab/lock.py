"""Lets one process at a time write to a folder. The operating system releases a lock however its process exits."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.files.output import lacks_space, write_error

_WHOLE: Final = ".consensus-bench.lock"
_OF_SHARD: Final = ".consensus-bench.shard-{}.lock"
_PATIENCE_S: Final = 2
"""A shard that starts holds the lock of the whole folder for a moment, so another one waits this long."""


@contextmanager
def locked(folder: Path, shard: tuple[int, int] = (1, 1)) -> Iterator[None]:
    """Create and lock ``folder``, or raise ``ConfigError``. The shards of a study exclude all but each other.

    A lack of space within the block also raises ``ConfigError``.
    """
    with ExitStack() as stack:
        try:
            folder.mkdir(parents=True, exist_ok=True)
            if shard[1] > 1:
                with _holding(folder / _WHOLE, _PATIENCE_S):
                    stack.enter_context(_holding(folder / _OF_SHARD.format("{}-of-{}".format(*shard))))
            else:
                stack.enter_context(_holding(folder / _WHOLE))
                for file in folder.glob(_OF_SHARD.format("*")):
                    with _holding(file):  # which succeeds only if that shard was killed
                        pass
        except OSError as error:
            raise write_error(folder, error) from error

        try:
            yield
        except OSError as error:
            if lacks_space(error):
                raise write_error(folder, error) from error
            raise


def is_unlocked(folder: Path) -> bool:
    """Whether no process holds a lock of ``folder``."""
    try:
        with locked(folder):
            return True
    except ConfigError:
        return False


@contextmanager
def _holding(file: Path, timeout_s: float = 0) -> Iterator[None]:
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
