"""Finds the replicas that fall behind the others during a run."""

from __future__ import annotations

from collections.abc import Sequence
from math import hypot, sqrt
from statistics import linear_regression
from typing import Final

import msgspec

from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.simulation.fault_free_world import Progress

_TOLERANCE: Final = 0.03
"""To be significant, the growth of a lag must exceed this fraction of the commands executed meanwhile."""
_MIN_GROWTH: Final = 10
"""It must also exceed this number of commands, and this many standard deviations of the lag:"""
_DEVIATIONS: Final = 4
_MIN_SAMPLES: Final = 8


class Lag(msgspec.Struct, frozen=True):
    """How many commands a replica is behind the most advanced one when the load ends, and whether that is growing.

    ``commands`` is None if the replica is down.
    """

    commands: int | None = None
    grows: bool = False


def lags(samples: Sequence[Progress]) -> list[Lag]:
    """Return the lag of each replica, judged by the samples since it was last down."""
    if not samples:
        return []
    return [_lag(_since_restart(samples, replica), replica) for replica in range(len(samples[-1].executed))]


def _since_restart(samples: Sequence[Progress], replica: int) -> Sequence[Progress]:
    first = len(samples)
    while first and samples[first - 1].executed[replica] is not None:
        first -= 1
        if first and samples[first - 1].incarnations[replica] != samples[first].incarnations[replica]:
            break
    return samples[first:]


def _lag(samples: Sequence[Progress], replica: int) -> Lag:
    if not samples:
        return Lag()
    seconds = [sample.at_ns / NS_PER_S for sample in samples]
    executed = _most_executed(samples[-1]) - _most_executed(samples[0])
    elapsed_s = seconds[-1] - seconds[0]
    rate = max(0, executed) / elapsed_s if elapsed_s else 0.0
    behind = [_behind(sample, replica, rate) for sample in samples]
    if len(samples) < _MIN_SAMPLES or not rate:
        return Lag(round(behind[-1]))
    slope, intercept = linear_regression(seconds, behind)
    residuals = [lag - intercept - slope * at for at, lag in zip(seconds, behind, strict=True)]
    fluctuation = hypot(*residuals) / sqrt(len(residuals))  # their standard deviation, because their mean is 0
    # Even a replica that keeps up is behind by the commands in flight, whose number is random.
    noise = max(_MIN_GROWTH, _DEVIATIONS * max(fluctuation, sqrt(min(behind))), _TOLERANCE * executed)
    still_grows = behind[-1] - behind[len(behind) // 2] > noise / 2
    return Lag(round(behind[-1]), slope * elapsed_s > noise and still_grows)


def _most_executed(sample: Progress) -> int:
    return max(count or 0 for count in sample.executed)


def _behind(sample: Progress, replica: int, rate: float) -> float:
    """Return a replica's lag in commands. It includes those that are still queued at its CPU or disk."""
    visible = [
        (count or 0) - rate * queued_ns / NS_PER_S
        for count, queued_ns in zip(sample.executed, sample.queued_ns, strict=True)
    ]
    return max(visible) - visible[replica]
