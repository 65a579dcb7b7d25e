"""Lets one process at a time write to a folder."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.files.lock import holding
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
                with holding(folder / _WHOLE, _PATIENCE_S):
                    stack.enter_context(holding(folder / _OF_SHARD.format("{}-of-{}".format(*shard))))
            else:
                stack.enter_context(holding(folder / _WHOLE))
                for file in folder.glob(_OF_SHARD.format("*")):
                    with holding(file):  # which succeeds only if that shard was killed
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
