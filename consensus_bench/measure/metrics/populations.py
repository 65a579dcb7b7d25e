"""The response times on private keys and on the hot key, in a workload that has both."""

import math
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from consensus_bench.measure.metrics.latency import LatencySamples, with_stalls
from consensus_bench.measure.metrics.weighted import WEIGHTED, response_samples, weighted_responses
from consensus_bench.measure.operations import Operations, Window
from consensus_bench.simulation.workload import HOT_KEY

if TYPE_CHECKING:
    from consensus_bench.measure.run import Run

_POPULATIONS: Final = ("private", "contended")
POPULATION_COLUMNS: Final = tuple(
    f"{keys}_{name}" for keys in _POPULATIONS for name in ("count", "p50_ms", "p90_ms", "p99_ms")
)


def has_populations(run: Run) -> bool:
    """Whether some operations of ``run`` are on the hot key, and others on private keys."""
    workload = run.settings.workload
    return bool(run.shares) and workload.keys == "conflict" and 0 < workload.conflict < 100


def populations(runs: Sequence[tuple[Operations, Window]], shares: Sequence[float]) -> Iterator[tuple[str, float]]:
    """Yield the count and the weighted response times of each population."""
    return population_cells([population_samples(*run, len(shares)) for run in runs], shares)


def population_samples(operations: Operations, given: Window, sites: int) -> dict[str, list[LatencySamples]]:
    """Return the ``response_samples`` of each population of a run."""
    window = with_stalls(given, operations)
    is_hot = operations.key == HOT_KEY
    return {
        "private": response_samples(operations[~is_hot], window, sites),
        "contended": response_samples(operations[is_hot], window, sites),
    }


def population_cells(
    runs: Sequence[Mapping[str, Sequence[LatencySamples]]], shares: Sequence[float]
) -> Iterator[tuple[str, float]]:
    """Like ``populations``, given the ``population_samples`` of each run.

    The hot key's few samples can hide a growing queue, so it is unbounded if the private keys' median is.
    """
    if not runs:
        return

    private, hot = (weighted_responses([run[keys] for run in runs], shares) for keys in _POPULATIONS)
    if private.get("sites_p50_ms") == math.inf:
        hot |= {name: math.inf for name in WEIGHTED if name in hot}

    for keys, statistics in zip(_POPULATIONS, (private, hot), strict=True):
        for name, value in statistics.items():
            yield f"{keys}_{WEIGHTED.get(name, name)}", value
