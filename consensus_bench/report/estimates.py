"""Estimates from the values of seeds, and from independent trials."""

import math
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from consensus_bench.measure.metrics.intervals import Interval, interval, student_interval
from consensus_bench.report.model import Estimate
from consensus_bench.report.noisy_tails import is_wide, percentile_interval, seeds_disagree

NOT_MEASURED: Final = Estimate(math.nan)
_ONE_SEED_ERROR: Final = 0.05
_FEWEST_TRIALS: Final = 3
_ENOUGH_TRIALS: Final = 5


def exact(value: float) -> Estimate:
    """Return a recorded value without a range, such as a count or a part of a total. It cannot win or lose."""
    return Estimate(float(value))


def of_seeds(
    by_seed: Mapping[int, float],
    pooled: float | None = None,
    *,
    is_steady: bool,
    is_tail: bool = False,
    floor: float = 0.0,
    bounds: Callable[[Sequence[float]], Interval] = interval,
) -> Estimate:
    """Estimate a statistic that each seed has. The value is the ``pooled`` one of all seeds, or else their mean.

    One seed bounds only a statistic that is steady and no tail. No value below ``floor`` is possible.
    """
    by_seed = {seed: value for seed, value in by_seed.items() if not math.isnan(value)}
    values = [*by_seed.values()]
    if not values:
        return NOT_MEASURED if pooled is None else Estimate(pooled)

    found = bounds(values).within(floor)
    mean, low, high = found
    if math.isinf(mean):
        low = min(values)
    elif len(values) == 1 and is_steady and not is_tail:
        low, high = (1 - _ONE_SEED_ERROR) * mean, (1 + _ONE_SEED_ERROR) * mean
    value = mean if pooled is None else pooled
    is_rough = is_tail and seeds_disagree(values)
    return Estimate(value, min(low, value), max(high, value), by_seed, is_rough, interval=(found.low, found.high))


def mean_of_trials(by_seed: Mapping[int, float], pooled: float | None = None, floor: float = 0.0) -> Estimate:
    """Like ``of_seeds``, with Student's interval for any number of trials, as in the paired test that ranks them."""
    floor = -math.inf if any(value < 0 for value in by_seed.values()) else floor
    return of_seeds(by_seed, pooled, is_steady=False, floor=floor, bounds=student_interval)


def of_trials(by_seed: Mapping[int, float], share: float, spread: float = 0.0) -> Estimate:
    """Estimate the quantile at ``share`` of independent trials.

    Under five trials can all miss it by half the ``spread`` of the random timeouts, and under three bound nothing.
    """
    by_seed = {seed: value for seed, value in by_seed.items() if not math.isnan(value)}
    if not by_seed:
        return NOT_MEASURED

    found = percentile_interval([*by_seed.values()], share)
    slack = math.inf if len(by_seed) < _FEWEST_TRIALS else spread / 2 if len(by_seed) < _ENOUGH_TRIALS else 0
    low = found.low if math.isinf(found.low) else found.low - slack
    _, low, high = Interval(found.mean, low, found.high + slack).within()
    return Estimate(found.mean, low, high, by_seed, share < 1 and is_wide(found), interval=(low, high))
