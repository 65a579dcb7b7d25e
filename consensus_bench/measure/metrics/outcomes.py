"""Finds trials that fall into two groups, as when only some lose a request. Chance then decides their median."""

import math
from collections.abc import Iterable, Sequence
from typing import Final

from consensus_bench.measure.metrics.intervals import quantile

_LEAST_SHARE: Final = 0.3
"""A smaller group is a tail: from 20 trials on, it lies outside the median's confidence interval."""
_FEWEST_TRIALS: Final = 4
_LEAST_GAP_MS: Final = 100
_LEAST_STEP: Final = 0.25
_LEAST_SPREADS: Final = 1.5
"""The gap exceeds that time, that share of the longest quick trial, and this many of their interquartile ranges."""
_LEAST_EDGES: Final = 8
"""Sparse trials leave wide gaps by chance. So on one side, the nearest trials must span this many times less."""


def two_outcomes(times_ms: Iterable[float]) -> tuple[list[float], ...]:
    """Return the sorted times of the quick trials and of the slow ones, or nothing if no clear gap divides them."""
    times = sorted(times_ms)
    fewest = max(_FEWEST_TRIALS, math.ceil(_LEAST_SHARE * len(times)))
    splits = [(times[:count], times[count:]) for count in range(fewest, len(times) - fewest + 1)]
    return next((groups for groups in splits if _lie_apart(*groups)), ())


def _lie_apart(quick: Sequence[float], slow: Sequence[float]) -> bool:
    spread_ms = quantile(quick, 0.75) - quantile(quick, 0.25)
    edge_ms = min(quick[-1] - quick[-_FEWEST_TRIALS], slow[_FEWEST_TRIALS - 1] - slow[0])
    least_ms = max(_LEAST_GAP_MS, _LEAST_STEP * quick[-1], _LEAST_SPREADS * spread_ms, _LEAST_EDGES * edge_ms)
    return slow[0] > quick[-1] + least_ms
