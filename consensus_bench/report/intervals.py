"""Confidence intervals over seeds, in the same columns after every command."""

import math
from collections.abc import Mapping, Sequence
from statistics import median_low
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from consensus_bench.measure.metrics.intervals import Interval, interval, median_interval, median_ratio, ratio
from consensus_bench.report.frames import Frame
from consensus_bench.scenario.flag_values import check_choice

if TYPE_CHECKING:
    from pandas import DataFrame

_UNKNOWN: Final = Interval(math.nan, -math.inf, math.inf)


class Sample(NamedTuple):
    """A ``measure`` of one protocol ``by_seed``. The estimate is its mean, unless it has a ``median``."""

    protocol: str
    measure: str
    by_seed: Mapping[Any, float]
    median: bool = False
    fault: str = ""
    floor: float = 0.0
    """No lower value is possible."""


class WithIntervals:
    """A run that has ``seed_samples``, or the result that has such a ``run``."""

    __slots__ = ()

    def intervals(self, against: str = "") -> "DataFrame":  # noqa: UP037
        """Return 95 % confidence intervals over seeds: a row per ``protocol`` and ``measure``, with its ``estimate``
        between ``low`` and ``high``, and the number of ``seeds``.

        With ``against``, these are the differences from that protocol, paired by seed. ``ratio``, ``ratio_low`` and
        ``ratio_high`` follow. A difference is significant if its interval excludes zero. For downtimes, it is the
        median of the trials' differences.

        A comparison has the mean and the percentiles of the response time, as in its report. Each
        is computed per seed, so a percentile can differ from that in ``scores``. One with too few operations has no
        row. A failover run has the median downtimes of each ``fault``. A throughput search has its maximum, without
        the uncertainty of the CPU costs that ``throughputs()`` has.

        The bounds are infinite with one seed, and for a median with fewer than six.
        """
        run: Any = getattr(self, "run", self)
        if against:
            check_choice("against", against, run.protocols)
        return interval_table(run.seed_samples(), against)


def interval_table(samples: Sequence[Sample], against: str = "") -> Frame:
    """Return the table of ``intervals``."""
    import pandas as pd

    baselines = {(each.fault, each.measure): each.by_seed for each in samples if each.protocol == against}
    rows: list[tuple[object, ...]] = []
    for sample in samples:
        names = (sample.fault, sample.protocol, sample.measure)
        baseline = baselines.get((sample.fault, sample.measure), {})
        if not against:
            rows.append((*names, *_estimate(sample), len(sample.by_seed)))
        elif sample.protocol != against and sample.by_seed.keys() & baseline.keys():
            rows.append((*names, *_paired(sample, baseline)))

    columns = ["fault", "protocol", "measure", "estimate", "low", "high", "seeds"]
    table = pd.DataFrame(rows, columns=columns + (["ratio", "ratio_low", "ratio_high"] if against else []))
    return table if any(each.fault for each in samples) else table.drop(columns="fault")


def _estimate(sample: Sample) -> Interval:
    values = [*sample.by_seed.values()]
    if sample.fault:  # the reports print the nearest-rank median of trials
        return median_interval(values)._replace(mean=median_low(values))
    return median_interval(values) if sample.median else interval(values).within(sample.floor)


def _paired(sample: Sample, baseline: Mapping[Any, float]) -> tuple[float, ...]:
    """Return the difference, the number of seeds and the ratio. Two unbounded values have no known difference."""
    values = [value for seed, value in sample.by_seed.items() if seed in baseline]
    others = [baseline[seed] for seed in sample.by_seed if seed in baseline]
    differences = [value - other for value, other in zip(values, others, strict=True)]
    if any(map(math.isnan, differences)):
        return (*_UNKNOWN, len(values), *_UNKNOWN)
    if sample.median:
        return (*median_interval(differences), len(values), *median_ratio(values, others))
    return (*interval(differences), len(values), *ratio(values, others))
