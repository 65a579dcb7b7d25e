"""Finds the replicas that fall behind the others during a run."""

from collections.abc import Sequence
from itertools import groupby, pairwise
from math import hypot, inf, sqrt
from statistics import linear_regression
from typing import Final, NamedTuple

import msgspec

from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.simulation.fault_free_world import Progress

_TOLERANCE: Final = 0.03
"""To be significant, the growth of a lag must exceed this fraction of the commands executed meanwhile."""
_MIN_GROWTH: Final = 10
"""It must also exceed this number of commands, and this many standard deviations of the lag:"""
_DEVIATIONS: Final = 4
_MIN_SAMPLES: Final = 8
_MIN_LIVES: Final = 3


class Lag(msgspec.Struct, frozen=True):
    """How many commands a replica is behind the most advanced one when the load ends, and whether that is growing.

    ``commands`` is None if the replica is down.
    """

    commands: int | None = None
    grows: bool = False


class _Point(NamedTuple):
    """A replica's lag at one instant, and the commands that the most advanced replica has ``executed``."""

    seconds: float
    behind: float
    executed: int


def lags(samples: Sequence[Progress]) -> list[Lag]:
    """Return the lag of each replica. A *life* of a replica lasts from one start to the next crash."""
    if not samples:
        return []
    replicas = range(len(samples[-1].executed))
    lives = [_lives(samples, replica) for replica in replicas]
    speeds = [_speed(lives[replica], replica) for replica in replicas]

    found = []
    for replica in replicas:
        points = [[_point(sample, replica, speeds) for sample in life] for life in lives[replica]]
        if samples[-1].executed[replica] is None:
            found.append(Lag(None, _grows_over_lives(points)))
        else:
            found.append(Lag(round(points[-1][-1].behind), _grows_over_lives(points) or _grows_lately(points)))
    return found


def _lives(samples: Sequence[Progress], replica: int) -> list[list[Progress]]:
    def incarnation(sample: Progress) -> int | None:
        return None if sample.executed[replica] is None else sample.incarnations[replica]

    return [[*life] for number, life in groupby(samples, incarnation) if number is not None]


def _speed(lives: Sequence[Sequence[Progress]], replica: int) -> float:
    """Return the commands per ns of queued work. A replica that falls behind gets through fewer than arrive."""
    commands = 0
    work_ns = 0
    for first, last in ((life[0], life[-1]) for life in lives):
        commands += (last.executed[replica] or 0) - (first.executed[replica] or 0)
        work_ns += last.at_ns + last.queued_ns[replica] - first.at_ns - first.queued_ns[replica]
    return max(0, commands) / work_ns if work_ns > 0 else 0.0


def _point(sample: Progress, replica: int, speeds: Sequence[float]) -> _Point:
    """A lag includes the commands that are still queued at the replica's CPU or disk."""
    counts = [count or 0 for count in sample.executed]
    done = [max(0.0, count - speed * ns) for count, speed, ns in zip(counts, speeds, sample.queued_ns, strict=True)]
    return _Point(sample.at_ns / NS_PER_S, max(done) - done[replica], max(counts))


def _grows_lately(lives: Sequence[Sequence[_Point]]) -> bool:
    """Whether the lag grows in the latest life that is long enough to tell, and no later life makes up for any."""
    lowest_later = inf
    for life in reversed(lives):
        if len(life) >= _MIN_SAMPLES:
            return _grows_within(life) and lowest_later > life[-1].behind
        lowest_later = min(lowest_later, *(point.behind for point in life))
    return False


def _grows_within(life: Sequence[_Point]) -> bool:
    executed = life[-1].executed - life[0].executed
    seconds = [point.seconds for point in life]
    behind = [point.behind for point in life]
    elapsed_s = seconds[-1] - seconds[0]
    if executed <= 0 or not elapsed_s:
        return False

    slope, intercept = linear_regression(seconds, behind)
    residuals = [lag - intercept - slope * at for at, lag in zip(seconds, behind, strict=True)]
    fluctuation = hypot(*residuals) / sqrt(len(residuals))  # their standard deviation, because their mean is 0
    noise = max(_noise(min(behind), executed), _DEVIATIONS * fluctuation)
    still_grows = behind[-1] - behind[len(behind) // 2] > noise / 2
    return slope * elapsed_s > noise and still_grows


def _grows_over_lives(lives: Sequence[Sequence[_Point]]) -> bool:
    """Whether the lowest lag rises with each life. A line through all samples would depend on the crashes' phase.

    The last life may have had no time to catch up, so the growth must be significant without it.
    """
    if len(lives) < _MIN_LIVES or sum(map(len, lives)) < _MIN_SAMPLES:
        return False
    lowest = [min(life, key=lambda point: point.behind) for life in lives]
    first, last = lowest[0], lowest[-2]
    keeps_rising = all(earlier.behind < later.behind for earlier, later in pairwise(lowest))
    return keeps_rising and last.behind - first.behind > _noise(first.behind, last.executed - first.executed)


def _noise(least_behind: float, executed: int) -> float:
    """Even a replica that keeps up is behind by the commands in flight, whose number is random."""
    return max(_MIN_GROWTH, _DEVIATIONS * sqrt(least_behind), _TOLERANCE * executed)
