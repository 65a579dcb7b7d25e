"""A distribution of times that is given by some of its percentiles, such as those of a measured disk.

Between two percentiles it follows a power law, which suits the long tails of latencies. Below the first and above the
last, it stays at their values.
"""

import math
from collections.abc import Callable
from itertools import pairwise
from typing import TYPE_CHECKING, Final, TypeAlias

from consensus_bench.simulation.randomness import sampler

if TYPE_CHECKING:
    import numpy as np

Percentiles: TypeAlias = tuple[tuple[float, float], ...]
"""Increasing pairs of a percentile from 0 to 100 and a positive time in ms."""
_SHARE_AT_MAXIMUM: Final = 0.01
"""The share of the times above the last percentile below 100 that take the maximum."""


def _tails(percentiles: Percentiles) -> list[tuple[float, float]]:
    """Return each time with the probability of a longer one, which is never 0."""
    tails = []
    above = 1.0
    for percentile, ms in percentiles:
        above = 1 - percentile / 100 or above * _SHARE_AT_MAXIMUM
        tails.append((ms, above))
    return tails


def mean_ms(percentiles: Percentiles) -> float:
    """Return the mean, which is the integral of the probability of a longer time."""
    tails = _tails(percentiles)
    total = tails[0][0]
    for (low_ms, low_tail), (high_ms, high_tail) in pairwise(tails):
        growth = math.log(high_ms * high_tail / (low_ms * low_tail))
        total += low_ms * low_tail * math.log(high_ms / low_ms) * (math.expm1(growth) / growth if growth else 1)
    return total


def percentile_ms(percentiles: Percentiles, percentile: float) -> float:
    """Return the time at a ``percentile`` below 100."""
    tails = _tails(percentiles)
    above = 1 - percentile / 100
    for (low_ms, low_tail), (high_ms, high_tail) in pairwise(tails):
        if low_tail > above >= high_tail:
            return low_ms * math.pow(high_ms / low_ms, math.log(above / low_tail) / math.log(high_tail / low_tail))
    return tails[0][0] if above >= tails[0][1] else tails[-1][0]


def percentiles_ns(percentiles: Percentiles, rng: np.random.Generator) -> Callable[[], int]:
    """Return a sampler of times in whole nanoseconds."""
    import numpy as np

    tails = _tails(percentiles)
    rarities = [-math.log(tail) for _, tail in tails]
    logs = [math.log(ms * 1e6) for ms, _ in tails]
    return sampler(lambda count: np.exp(np.interp(rng.exponential(size=count), rarities, logs)).round().astype("int64"))
