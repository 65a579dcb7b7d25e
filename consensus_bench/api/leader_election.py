"""``elections``: measure leader election in isolation."""

from typing import Unpack

from consensus_bench.api.keywords import expands
from consensus_bench.api.results import ElectionsResult
from consensus_bench.api.running import as_result, run_experiment
from consensus_bench.api.scenarios import ScenarioLike
from consensus_bench.api.settings import ElectionsSettings
from consensus_bench.contract import Replica
from consensus_bench.lab.lab import Progress
from consensus_bench.scenario.elections import Elections


@expands(Elections)
def elections(
    protocol: str | type[Replica] | None = None,
    *,
    scenario: ScenarioLike = None,
    progress: Progress | None = None,
    **settings: Unpack[ElectionsSettings],
) -> ElectionsResult:
    """Measure the time from the leader's last heartbeat or crash (see ``since``) until a candidate has a majority.

    ``protocol`` is Raft by default. Times are in ms, and ranges are ``(low, high)``. The settings override the file
    ``scenario``.

    >>> result = consensus_bench.elections("raft", one_way="constant:5", election_timeout=(150, 300), runs=20)
    >>> len(result.results), 150 < result.summary["p50"] < 300
    (20, True)
    """
    return as_result(
        ElectionsResult, run_experiment("elections", scenario, {"protocol": protocol, **settings}, progress)
    )
