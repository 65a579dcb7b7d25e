"""The runs of a finished study that is simulated again. They are kept apart until all are finished, so that an
interruption leaves the former result whole."""

import shutil
from collections.abc import Collection
from pathlib import Path
from typing import Final

from consensus_bench.folder.study import RESULTS, RUN_FILES, stored_keys
from consensus_bench.lab.store import Store

_PREFIX: Final = ".repeat-"


class Repeat:
    """``path`` is laid out like the study's ``folder``. Its runs will replace those with the ``outdated`` keys."""

    def __init__(self, folder: Path, shard: tuple[int, int], outdated: Collection[str]) -> None:
        self.path = folder / _name(shard)
        self._former = Store(folder / RUN_FILES)
        self._new = Store(self.path / RUN_FILES)
        self._outdated = frozenset(outdated)

    def start(self, reusable: Collection[str]) -> None:
        """Begin or resume with copies of the ``reusable`` runs, unless they are outdated."""
        for name in (RUN_FILES, RESULTS):
            (self.path / name).mkdir(parents=True, exist_ok=True)
        for key in set(reusable) - self._outdated:
            shutil.copyfile(self._former.file(key), self._new.file(key))

    def replace_former_runs(self) -> None:
        """Move the finished runs into the study's folder, and delete the outdated ones that they do not replace."""
        finished = stored_keys(self.path)
        for key in finished:
            self._new.file(key).replace(self._former.file(key))
        for key in self._outdated - finished:
            self._former.file(key).unlink(missing_ok=True)
        shutil.rmtree(self.path)


def discard_repeats(folder: Path, shard: tuple[int, int]) -> None:
    """Delete what interrupted repeats have left. A shard deletes only its own, because others may be running."""
    for path in folder.glob(_name(shard) if shard[1] > 1 else f"{_PREFIX}*"):
        shutil.rmtree(path)


def _name(shard: tuple[int, int]) -> str:
    return f"{_PREFIX}{shard[0]}-of-{shard[1]}"
