"""The fsync times of one disk, as a report gives them, and their fit to the reported mean."""

import math
from itertools import pairwise
from statistics import NormalDist
from typing import Final, NamedTuple

from consensus_bench.inputs.disks.stalls import Stalls
from consensus_bench.simulation.percentiles import Percentiles, mean_ms, percentile_ms

MIN_MS: Final = 0.001
MAX_MS: Final = 1e6
_TOLERANCE: Final = 0.05
"""Percentiles whose mean is this close to the reported one are used as they are."""
_MAX_SKEW: Final = 0.99
_OPEN_END_FACTOR: Final = 1000
"""How far a fit may move the shortest or the longest time, if the report does not bound it."""


class Disk(NamedTuple):
    """A distribution of fsync times. Without ``percentiles`` it is log-normal, with this mean and ``cv``."""

    mean_ms: float
    percentiles: Percentiles = ()
    cv: float = 0.0
    warnings: tuple[str, ...] = ()

    def at(self, percentile: float) -> float:
        """The time in ms at a percentile between 0 and 100, exclusive."""
        if self.percentiles:
            return percentile_ms(self.percentiles, percentile)
        sigma = math.sqrt(math.log1p(self.cv**2))
        return self.mean_ms * math.exp(sigma * NormalDist().inv_cdf(percentile / 100) - sigma**2 / 2)

    def summary(self) -> str:
        mean, median, p99 = (f"{float(f'{ms:.3g}'):,g}" for ms in (self.mean_ms, self.at(50), self.at(99)))
        return f"mean {mean} ms, median {median} ms, p99 {p99} ms"


class Measurement(NamedTuple):
    """What a file measures. ``reading`` says what was used. ``disks`` is keyed by member, or by "" if it has one.

    Only a histogram with counts has a ``metric``, which is its name, and ``stalls``, one entry per series.
    """

    reading: str
    disks: dict[str, Disk]
    warnings: tuple[str, ...] = ()
    metric: str = ""
    stalls: tuple[Stalls, ...] = ()


def fitted(points: Percentiles, mean: float | None, open_below: bool = False, open_above: bool = False) -> Disk:
    """The disk with these percentiles and, if it is known, this ``mean``.

    Percentiles leave open where the times between two of them lie, so these are moved until the mean is right. So is
    the first or the last time, if the report has no bound at that end.
    """
    plain = Disk(mean_ms(points), points)
    if mean is None or abs(plain.mean_ms - mean) <= _TOLERANCE * mean:
        return plain
    low, high = -_MAX_SKEW, _MAX_SKEW
    for _ in range(20):
        skew = (low + high) / 2
        skewed = _skewed(points, skew, open_below, open_above)
        low, high = (skew, high) if mean_ms(skewed) < mean else (low, skew)
    if abs(mean_ms(skewed) - mean) <= _TOLERANCE * mean:
        return Disk(mean_ms(skewed), skewed)
    warning = f"the reported mean of {mean:.3g} ms contradicts the distribution, whose mean of {plain.mean_ms:.3g} ms"
    return plain._replace(warnings=(f"{warning} is used",))


def _skewed(points: Percentiles, skew: float, open_below: bool, open_above: bool) -> Percentiles:
    """Add a point between each two. A ``skew`` of -1 puts their times at the lower one, and 1 at the upper one."""
    ends = dict(points)
    if open_below and skew < 0:
        ends[0] = max(MIN_MS, _rounded(ends[0] * _OPEN_END_FACTOR**skew))
    if open_above and skew > 0:
        ends[100] = min(MAX_MS, _rounded(ends[100] * _OPEN_END_FACTOR**skew))
    added = {}
    for (start, low_ms), (end, high_ms) in pairwise(ends.items()):
        middle = round(start + (end - start) * (1 - skew) / 2, 6)
        ms = _rounded(low_ms * (high_ms / low_ms) ** ((1 + skew) / 2))
        if start < middle < end and low_ms < ms < high_ms:
            added[middle] = ms
    return tuple(sorted((ends | added).items()))


def _rounded(ms: float) -> float:
    return float(f"{ms:.4g}")
