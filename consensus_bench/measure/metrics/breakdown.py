"""Splits a latency percentile of one protocol at one client site into its causes (docs/reference/scorecard.md)."""

from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

NEAR: Final = 0.01
"""The breakdown averages over the operations whose latency differs from the percentile by at most this fraction."""


class Breakdown(NamedTuple):
    """The components of a latency percentile. ``queueing_ms`` includes CPU time, disk writes and jitter."""

    network_ms: float
    queueing_ms: float
    slow_path_ms: float
    dependencies_ms: float


def breakdown(
    percentile_ms: float,
    minimum_ms: float,
    commit_ms: NDArray[np.float64],
    execute_ms: NDArray[np.float64],
    slow: NDArray[np.bool_],
) -> Breakdown:
    """Attribute ``percentile_ms`` to its causes.

    ``minimum_ms`` is the propagation delay of the protocol's fastest path. The arrays hold each operation's commit
    latency, response time and whether it took the slow path.
    """
    import numpy as np

    fast_ms = minimum_ms
    if not slow.all():
        fast_ms = max(minimum_ms, float(np.median(commit_ms[~slow])))

    distance = np.abs(execute_ms - percentile_ms)
    near = distance <= max(NEAR * percentile_ms, distance.min())
    commit = commit_ms[near]

    network = min(minimum_ms, percentile_ms, float(commit.max()))  # a local read can take less than minimum_ms
    slow_path = np.where(slow[near], (commit - fast_ms).clip(0), 0)
    rest_of_commit = (commit - network - slow_path).clip(0)
    after_commit = execute_ms[near] - commit

    causes = np.array([rest_of_commit, slow_path, after_commit]).sum(axis=1)
    only_rest_of_commit = (1, 0, 0)
    shares = causes / causes.sum() if causes.any() else only_rest_of_commit
    beyond_network_ms = percentile_ms - network
    return Breakdown(network, *(float(share * beyond_network_ms) for share in shares))
