"""``load`` and ``write_report``: open and report a run folder of any kind."""

from os import PathLike
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, overload

from consensus_bench.api.kinds import kind_at
from consensus_bench.api.tables import AnyRun
from consensus_bench.contract.errors import ConfigError
from consensus_bench.report.readers import kind_of

if TYPE_CHECKING:
    from pandas import DataFrame


@overload
def load(folder: str | PathLike[str], kind: Literal["study"]) -> DataFrame: ...  # type: ignore[overload-overlap]
@overload
def load(folder: str | PathLike[str], kind: str | None = None) -> AnyRun: ...
def load(folder: str | PathLike[str], kind: str | None = None) -> Any:
    """Open the folder of a finished run. Like a result, it has ``scores``, ``latencies()`` and ``plot``, if they apply.

    It also has the ``notes``, ``limits``, ``ok`` and ``exit_status`` of the last call that wrote it.

    The type depends on the command that wrote the folder: ``ComparisonRun``, ``Throughput``, ``FailoverRun``,
    ``ElectionTimes``, ``Soak``, ``Reproduction``, ``PlanFolder``, or the data frame of a study. That frame's
    ``plot`` draws the study's chart, unless the call selects its columns or has a keyword of pandas. If ``kind`` names
    a command, other folders are rejected. Type checkers need ``kind="study"`` to see a data frame.

    >>> _ = consensus_bench.compare(protocols=["raft"], runs=1, clients=1, duration=2, no_sweeps=True, out="raft")
    >>> run = consensus_bench.load("raft")
    >>> run.protocols, "execute_p99_ms" in run.scores
    (['raft'], True)
    """
    path = Path(folder)
    run = kind_at(path).read(path)
    if kind not in (None, found := kind_of(path)):
        raise ConfigError(f"{path}: expected a run of `consensus-bench {kind}`, found one of `{found}`")
    return run


def write_report(folder: str | PathLike[str]) -> Path:
    """Write ``report.html``, ``report.md`` and ``figures/`` for the run in ``folder``, and return the HTML's path.

    Given a result, this is its ``write_report()``. Given a path, it runs no protocol, so the player shows only the
    scenes that the folder has; the exception is a run of shipped protocols with ``--no-report``, whose scenes it makes.
    The output is deterministic. Raises ``ConfigError`` if the folder contains no run.
    """
    from consensus_bench.api.deferred_reports import write_folder_report
    from consensus_bench.api.results import BenchmarkResult

    if isinstance(folder, BenchmarkResult):
        return folder.write_report()
    return write_folder_report(Path(folder))
