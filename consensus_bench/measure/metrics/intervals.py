"""95 % confidence intervals over runs, for means, medians, differences and ratios."""

import math
from collections.abc import Callable, Iterable, Sequence
from statistics import median
from typing import Final, NamedTuple

CONFIDENCE: Final = 0.95
MIN_BOOTSTRAP_RUNS: Final = 50
"""The minimum number of runs for the bootstrap, whose measured coverage is only 75 % with 3 runs and 90 % with 10."""
MIN_RUNS: Final = 10
"""The minimum number of runs with ``--precision``, which adds runs until the interval is narrow enough.

That stopping rule lowers the interval's coverage. The measured coverage is 90 % if the minimum is 3 runs, and 94 % if
it is 10.
"""
MAX_RUNS: Final = 1000
"""The maximum number of runs with ``--precision``, per protocol and combination of settings."""
_BATCH: Final = 500
"""The bootstrap holds this many resamples in memory."""


class Interval(NamedTuple):
    """An estimate (a mean or a median) and its confidence interval, which is infinite if there are too few runs."""

    mean: float
    low: float
    high: float

    def holds(self, value: float) -> bool:
        """Whether the interval contains ``value``."""
        return self.low <= value <= self.high

    def within(self, floor: float = 0.0, ceiling: float = math.inf) -> Interval:
        """Cut off the impossible values. The estimate stays inside, and an open end stays open."""
        low = min(self.mean, max(self.low, floor)) if math.isfinite(self.low) else self.low
        high = max(self.mean, min(self.high, ceiling)) if math.isfinite(self.high) else self.high
        return Interval(self.mean, low, high)

    @property
    def half(self) -> float:
        """The larger distance from the estimate to an end of the interval."""
        return max(self.mean - self.low, self.high - self.mean)


def interval(values: Sequence[float]) -> Interval:
    """The confidence interval of the mean of ``values``, one per run.

    Uses Student's t interval (1908), or, with at least ``MIN_BOOTSTRAP_RUNS`` runs, the BCa bootstrap (Efron 1987),
    which does not assume normality.
    """
    found = student_interval(values)
    if len(values) < MIN_BOOTSTRAP_RUNS or not 0 < found.half < math.inf:
        return found
    import numpy as np

    return _bootstrap(found.mean, (values,), np.mean)


def student_interval(values: Sequence[float]) -> Interval:
    """Student's t interval of the mean. It suits thousands of trials, for which the bootstrap takes quadratic time."""
    count = len(values)
    mean = math.fsum(values) / count
    if not math.isfinite(mean) or count == 1:
        return Interval(mean, -math.inf, math.inf)
    if min(values) == max(values):
        return Interval(mean, mean, mean)
    deviation = math.sqrt(math.fsum((value - mean) ** 2 for value in values) / (count - 1))
    half = _student(count) * deviation / math.sqrt(count)
    return Interval(mean, mean - half, mean + half)


def median_interval(values: Sequence[float]) -> Interval:
    """The median and its sign-test interval. The interval is infinite with fewer than six values.

    Its coverage is at least 95 % for any distribution, so it is used for downtime. An interval for the mean would be
    too narrow there, because a small sample often lacks the rare trial that needs a second election.
    """
    from scipy.special import bdtr  # much quicker to import than scipy.stats

    ordered = sorted(values)
    rank = int((bdtr(range(len(ordered)), len(ordered), 0.5) < (1 - CONFIDENCE) / 2).sum())
    low, high = (ordered[rank - 1], ordered[-rank]) if rank else (-math.inf, math.inf)
    return Interval(median(ordered), low, high)


def median_ratio(values: Sequence[float], others: Sequence[float]) -> Interval:
    """The median of the ratios of paired, non-negative values."""
    return median_interval([a / b if b else math.inf if a else 1.0 for a, b in zip(values, others, strict=True)])


def runs_for(precision: float, samples: Iterable[Sequence[float]]) -> int:
    """Estimate the runs needed for a relative margin of error of ``precision`` percent in each sample's mean.

    The result lies between ``MIN_RUNS`` and ``MAX_RUNS``. Within that range, it is at most twice the current number of
    runs, because the variance of a small sample is itself uncertain.
    """
    needed = MIN_RUNS
    for values in samples:
        count = len(values)
        found = interval(values)
        if math.isfinite(found.half) and found.half > found.mean * precision / 100:
            deviation = found.half / _student(count) * math.sqrt(count)
            more = count + 1
            while more < 2 * count and _student(more) * deviation / math.sqrt(more) > found.mean * precision / 100:
                more += 1
            needed = max(needed, more)
        else:
            needed = max(needed, count)
    return min(needed, MAX_RUNS)


def more_seeds(seeds: Sequence[int], count: int) -> tuple[int, ...]:
    """Extend ``seeds`` to ``count`` seeds, continuing from the highest."""
    return (*seeds, *range(max(seeds) + 1, max(seeds) + 1 + count - len(seeds)))


def difference(values: Sequence[float], others: Sequence[float]) -> Interval:
    """The confidence interval of the mean difference ``values - others``. The samples are paired by seed."""
    return interval([value - other for value, other in zip(values, others, strict=True)])


def ratio(values: Sequence[float], others: Sequence[float]) -> Interval:
    """The confidence interval of the ratio of the means of two paired, non-negative samples.

    Fieller's interval (1954) contains every r for which the mean of ``values - r * others`` is not significantly
    different from 0. A bounded interval therefore contains 1 exactly when the interval from ``difference`` contains 0.
    With at least ``MIN_BOOTSTRAP_RUNS`` runs, the bootstrap is used instead.
    """
    count = len(values)
    mean = math.fsum(values) / len(values)
    other_mean = math.fsum(others) / len(others)
    if other_mean:
        estimate = mean / other_mean
    elif mean:
        estimate = math.inf
    else:
        estimate = 1.0
    if count == 1 or not 0 < estimate < math.inf:
        return Interval(estimate, 0.0, math.inf)

    residuals = [value - estimate * other for value, other in zip(values, others, strict=True)]
    if max(map(abs, residuals)) <= 1e-12 * mean:  # always the same ratio
        return Interval(estimate, estimate, estimate)
    if count >= MIN_BOOTSTRAP_RUNS:
        return _bootstrap(estimate, (values, others), _mean_ratio)
    return _fieller(estimate, residuals, others, other_mean)


def _fieller(estimate: float, residuals: Sequence[float], others: Sequence[float], other_mean: float) -> Interval:
    """Solve Fieller's quadratic equation for the ends of the interval around ``estimate``."""
    count = len(residuals)
    deviations = [other - other_mean for other in others]
    products = [residual * deviation for residual, deviation in zip(residuals, deviations, strict=True)]

    scale = _student(count) ** 2 / count / (count - 1)
    variance_term = scale * math.fsum(residual**2 for residual in residuals)
    covariance_term = scale * math.fsum(products)
    denominator = other_mean**2 - scale * math.fsum(deviation**2 for deviation in deviations)
    if denominator <= 0:  # the mean of ``others`` is not significantly different from 0
        return Interval(estimate, 0.0, math.inf)

    half = math.sqrt(covariance_term**2 + denominator * variance_term)
    low = estimate - (covariance_term + half) / denominator
    high = estimate + (half - covariance_term) / denominator
    return Interval(estimate, max(0.0, low), high)


def crossing(places: Sequence[float], runs: Sequence[Sequence[float]]) -> Interval | None:
    """Find the x at which the mean of several curves crosses 0. Returns None unless it crosses exactly once.

    ``places`` are the sorted x values. Each run is a curve with one y value per x, interpolated linearly. The
    confidence interval covers every x at which the mean is not significantly different from 0. It is unbounded on a
    side where it reaches the first or last x.
    """
    import numpy as np

    means = np.mean(runs, axis=0)
    sign_changes = np.flatnonzero(np.diff(np.signbit(means)))
    if len(sign_changes) != 1:
        return None

    index = int(sign_changes[0])
    before = places[index]
    after = places[index + 1]
    root = float(before + (after - before) * means[index] / (means[index] - means[index + 1]))
    if len(runs) == 1:
        return Interval(root, -math.inf, math.inf)
    grid = np.linspace(places[0], places[-1], 10_001)
    lines = np.array([np.interp(grid, places, run) for run in runs])
    margins = _student(len(runs)) * lines.std(axis=0, ddof=1) / math.sqrt(len(runs))
    plausible = grid[np.abs(lines.mean(axis=0)) <= margins]
    low, high = (float(plausible[0]), float(plausible[-1])) if len(plausible) else (root, root)
    return Interval(root, -math.inf if low == places[0] else low, math.inf if high == places[-1] else high)


def _student(count: int) -> float:
    """The two-sided critical value of Student's t distribution for ``count`` runs."""
    from scipy.special import stdtrit

    return float(stdtrit(count - 1, (1 + CONFIDENCE) / 2))


def _bootstrap(found: float, samples: Sequence[Sequence[float]], statistic: Callable[..., object]) -> Interval:
    """The bootstrap interval of ``statistic`` over paired ``samples``, with the point estimate ``found``."""
    from scipy.stats import bootstrap

    result = bootstrap(samples, statistic, paired=True, confidence_level=CONFIDENCE, random_state=1, batch=_BATCH)
    ends = result.confidence_interval
    return Interval(found, float(ends.low), float(ends.high))


def _mean_ratio(values: Sequence[float], others: Sequence[float], axis: int) -> object:
    import numpy as np

    return np.mean(values, axis=axis) / np.mean(others, axis=axis)


def quantile(ordered: Sequence[float], share: float) -> float:
    """Return the nearest-rank quantile of the sorted values."""
    return ordered[max(0, math.ceil(share * len(ordered) - 1e-9) - 1)]
