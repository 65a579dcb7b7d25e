"""``elections``: measure leader election in isolation."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Literal

from consensus_bench.api.keywords import accepts_flag_names
from consensus_bench.api.results import ElectionsResult as ElectionsResult
from consensus_bench.api.running import as_result, run_experiment
from consensus_bench.contract import Replica
from consensus_bench.experiments.runs.runner import Progress


@accepts_flag_names
def elections(
    protocol: str | type[Replica] = "raft",
    *,
    replicas: int | None = None,
    down: int = 1,
    one_way: str | None = None,
    topology: str | Path | None = None,
    table: Mapping[str, str] | None = None,
    sites: Sequence[str] | None = None,
    zone_rtt: float | None = None,
    election_timeout: Sequence[float] | str = (300, 600),
    logs: Literal["equal", "staggered"] = "equal",
    vote_write: Sequence[float] | str = (0, 0),
    candidate_write: Sequence[float] | str = (0, 0),
    since: Literal["last-heartbeat", "crash"] | None = None,
    runs: int = 1000,
    seed: int = 1,
    options: Mapping[str, Any] | Sequence[str] | None = None,
    limits: Sequence[str] | Mapping[str, float] | None = None,
    jobs: int | None = None,
    out: str | Path | None = None,
    progress: Progress | None = None,
) -> ElectionsResult:
    """Measure the time from the leader's last heartbeat or crash (see ``since``) until a candidate has a majority.

    Times are in ms, and ranges are ``(low, high)``. The keywords are the flags of ``consensus-bench elections``.

    >>> result = consensus_bench.elections("raft", one_way="constant:5", election_timeout=(150, 300), runs=20)
    >>> len(result.results), 150 < result.summary["p50"] < 300
    (20, True)
    """
    settings = {name: value for name, value in locals().items() if name != "progress"}
    return as_result(ElectionsResult, run_experiment("elections", None, settings, progress))
