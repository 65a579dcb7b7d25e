"""Applies the scorecard's rule for the mean and the p99 to each combination of a study."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal, NamedTuple

from consensus_bench.report.common.estimates import TIE
from consensus_bench.report.frames import Frame, Series
from consensus_bench.report.study.ranking import Combination
from consensus_bench.report.study.values import AVAILABILITY, MEASURES, Measure, StudyValues
from consensus_bench.report.winners.latency import MAX_AVAILABILITY_GAP, MIN_SAMPLES, leading, outcome

MEAN: Final = MEASURES["study"][0]
TAIL: Final = MEASURES["study"][1]
_COUNT: Final = Measure("Latency", "Operations", "count")


class Claim(NamedTuple):
    """What a combination shows. ``first`` are the winners or, in a trade-off, the protocols with the lower mean.

    ``second`` have the lower p99 in a trade-off.
    """

    kind: Literal["win", "trade-off", "tie", "availability", "too few operations"]
    first: tuple[str, ...] = ()
    second: tuple[str, ...] = ()


class Verdict(NamedTuple):
    """A claim and its evidence. ``leads`` has the winners' confirmed leads, as shares of the larger value.

    A trade-off is not ``confirmed`` if noise may explain one of its two sides.
    """

    claim: Claim
    leads: Mapping[str, float] = {}
    confirmed: bool = True


class _Statistic(NamedTuple):
    """Each protocol's value over all seeds, and the protocols with a confirmed lead."""

    ms: Series
    leaders: list[str]

    def lowest(self) -> tuple[str, ...]:
        """Return the leaders or, without any, the protocols near the lowest value."""
        return tuple(self.leaders or self.ms.index[self.ms <= (1 + TIE) * self.ms.min()])


def verdicts(study: StudyValues) -> dict[Combination, Verdict]:
    """Decide each combination at which the study ranks the mean latency. Other kinds of study have no verdicts."""
    if MEAN not in study.measures or not {MEAN.column, TAIL.column, _COUNT.column} <= {*study.results}:
        return {}
    means = study.by_seed(MEAN)
    tails = study.by_seed(TAIL)
    counts = study.by_seed(_COUNT)
    availabilities = study.by_seed(AVAILABILITY) if AVAILABILITY in study.measures else {}

    found = {}
    for point, ranking in study.ranked(MEAN).items():
        rivals = [name for name in study.protocols if any(name in tier for tier in ranking.tiers)]
        available = _most_available(_frame(availabilities.get(point, {}), rivals).mean())
        if available:
            found[point] = Verdict(Claim("availability", available))
        elif _frame(counts[point], rivals).sum().min() < MIN_SAMPLES[TAIL.column]:
            found[point] = Verdict(Claim("too few operations"))
        else:
            found[point] = _by_latency(_frame(means[point], rivals), _frame(tails[point], rivals), study.centre(MEAN))
    return found


def _frame(runs: Mapping[str, Mapping[int, float]], protocols: list[str]) -> Frame:
    """Return a row per seed and a column per protocol."""
    import pandas as pd

    return pd.DataFrame({name: runs.get(name, {}) for name in protocols}, dtype=float)


def _most_available(shares: Series) -> tuple[str, ...]:
    """Return the most available protocols, or none if no other is behind them."""
    is_behind = shares < shares.max() - MAX_AVAILABILITY_GAP
    return tuple(shares.index[~is_behind]) if is_behind.any() else ()


def _by_latency(means: Frame, tails: Frame, centre: str) -> Verdict:
    mean = _statistic(means, centre)
    tail = _statistic(tails, centre)
    if len(tails) < 2:  # a tail varies too much for one seed to confirm a lead
        tail = tail._replace(leaders=[])

    found = outcome(mean.ms, mean.leaders, tail.ms, tail.leaders)
    if found.verdict == "tie":
        return Verdict(Claim("tie"))
    if found.verdict == "trade-off":
        return Verdict(Claim("trade-off", mean.lowest(), tail.lowest()), confirmed=bool(mean.leaders and tail.leaders))

    leads = {
        name: 1 - each.ms[found.winners].max() / each.ms.drop(found.winners).min()
        for name, each in (("mean", mean), ("p99", tail))
        if each.leaders == found.winners
    }
    return Verdict(Claim("win", tuple(found.winners)), leads)


def _statistic(by_seed: Frame, centre: str) -> _Statistic:
    ms = by_seed.median() if centre == "median" else by_seed.mean()
    return _Statistic(ms, leading(ms, by_seed) or [])
