"""The life cycle of every experiment's folder."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any, NamedTuple, Protocol, TypeVar

from consensus_bench.contract.phases import phase
from consensus_bench.contract.user_code import pinned, snapshots
from consensus_bench.folder.manifest_file import read_manifest
from consensus_bench.folder.tables import Tables
from consensus_bench.lab.cluster import ClusterFailed
from consensus_bench.lab.lab import Lab, Notify, Progress, silent
from consensus_bench.lab.store import Store
from consensus_bench.lab.workers import Workers

R = TypeVar("R")
R_contra = TypeVar("R_contra", contravariant=True)


class Interrupted(KeyboardInterrupt):
    """Raised on Ctrl-C. ``folder`` holds ``finished`` of the ``planned`` runs. Repeating the command runs the rest."""

    def __init__(self, folder: Path, finished: int, planned: int) -> None:
        super().__init__(f"{finished} of {planned} runs are finished and kept in {folder}")
        self.folder = folder
        self.finished = finished
        self.planned = planned


class RunFolder(NamedTuple):
    """The folder of an experiment that has ended. ``reused`` is true if it was complete before."""

    path: Path
    manifest: dict[str, Any]
    reused: bool


class Folder(Protocol[R_contra]):
    """Where an experiment keeps its runs, and what it returns."""

    @property
    def path(self) -> Path: ...

    def is_complete(self) -> bool:
        """Whether the folder already has all results of this scenario and code."""
        ...

    def opened(self) -> AbstractContextManager[Store]:
        """Lock the folder and yield its store. Raises ``ConfigError`` if it is in use, or holds anything else."""
        ...

    def finish(self, results: R_contra, lab: Lab) -> None:
        """Write the ``results`` and the manifest. They are partial if the lab is closed."""
        ...


def conduct(
    experiment: Callable[[Lab], R],
    folder: Folder[R],
    workers: Workers,
    progress: Progress = silent,
    notify: Notify = None,
    draft: Callable[[Tables], Path] | None = None,
) -> RunFolder:
    """Run or resume ``experiment`` in ``folder``, unless that is complete.

    After Ctrl-C, the experiment is called once more with a closed lab, so that the same code makes the partial tables.
    Then ``Interrupted`` is raised.
    """
    if folder.is_complete():
        return RunFolder(folder.path, read_manifest(folder.path) or {}, reused=True)

    stop: BaseException | None = None
    with folder.opened() as store, pinned(snapshots()):
        try:
            with Lab(store, workers, progress, notify, draft) as lab:
                results = experiment(lab)
        except (KeyboardInterrupt, ClusterFailed) as error:
            stop = error
            lab = Lab(store.closed())
            results = experiment(lab)
        with phase("writing the tables"):
            folder.finish(results, lab)

    if isinstance(stop, ClusterFailed):
        kept = f"{lab.finished:,} of {lab.planned:,} runs are finished and kept in {folder.path}"
        raise ClusterFailed(f"{stop}; {kept}; the same command resumes, also without --dask") from stop
    if stop:
        raise Interrupted(folder.path, lab.finished, lab.planned) from None
    return RunFolder(folder.path, read_manifest(folder.path) or {}, reused=False)
