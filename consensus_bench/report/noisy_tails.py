"""Decides which percentiles are marked with ``~``, in every command."""

import math
from bisect import bisect_left
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from consensus_bench.measure.metrics.intervals import CONFIDENCE, Interval
from consensus_bench.measure.metrics.latency import ROUNDING

if TYPE_CHECKING:
    from numpy.typing import ArrayLike

NOISY_LEGEND: Final = "A value with ~ is uncertain."
_WIDE: Final = 0.25
"""A range is wide if its upper end exceeds its lower end by this share."""


def percentile_interval(
    values: ArrayLike, share: float, *, weights: ArrayLike = 1.0, batches: ArrayLike | None = None
) -> Interval:
    """Return the nearest-rank percentile at ``share``, and the order statistics that form its confidence interval.

    If there are too few ``values`` for an upper end, the largest stands in. Values with the same number in ``batches``
    may be correlated. They then count as fewer, by the variance of the batches' shares above the percentile.
    """
    import numpy as np

    samples = np.asarray(values, float)
    masses = np.broadcast_to(np.asarray(weights, float), samples.shape)
    masses = masses / masses.sum()
    order = samples.argsort()
    cumulative = masses[order].cumsum()

    def at(level: float) -> float:
        return float(samples[order[cumulative.searchsorted(min(level, 1) - ROUNDING)]])

    count = len(samples)
    if batches is not None:
        is_above = samples > at(share)
        excess = np.bincount(np.asarray(batches), masses * (is_above - masses @ is_above))
        if variance := excess @ excess:
            count = min(count, math.ceil(share * (1 - share) / variance))

    low_rank, high_rank = _ranks(count, share)
    return Interval(at(share), at(low_rank / count), at(high_rank / count))


def _ranks(count: int, share: float) -> tuple[int, int]:
    """The number of independent samples below the true percentile is binomial."""
    from scipy.special import bdtr

    def below(probability: float) -> int:
        return bisect_left(range(count), probability, key=lambda rank: float(bdtr(rank, count, share)))

    return below((1 - CONFIDENCE) / 2), below((1 + CONFIDENCE) / 2) + 1


def is_wide(found: Interval) -> bool:
    """Whether a percentile with this interval gets the mark. Zero and infinity are printed as words, which get none."""
    return 0 < found.mean < math.inf and found.high > (1 + _WIDE) * found.low


def tail_mark(trials: Iterable[float], share: float) -> str:
    """Return "~" or "" for the percentile at ``share`` of independent ``trials``. A maximum has no mark."""
    values = [*trials]
    return "~" if values and share < 1 and is_wide(percentile_interval(values, share)) else ""


def seeds_disagree(by_seed: Iterable[float]) -> bool:
    """Whether a percentile gets the mark if only each seed's value is stored, and not the samples."""
    values = [each for each in by_seed if not math.isnan(each)]
    return bool(values) and (1 + _WIDE) * min(values) < max(values) < math.inf


def legend_for(rows: Iterable[Iterable[str]]) -> list[str]:
    """Explain the mark, if one of the cells in ``rows`` has it."""
    return [NOISY_LEGEND] if any("~" in cell for row in rows for cell in row) else []
