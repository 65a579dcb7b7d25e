"""Who recovers first from a fault, and who has more long outages. A trial without recovery has an infinite time."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping, Sequence
from itertools import permutations
from typing import Final

from consensus_bench.experiments.metrics.intervals import CONFIDENCE, median_interval, quantile
from consensus_bench.report.winners.decision import (
    TIE,
    Decision,
    Kind,
    Reason,
    gap,
    leaders_in,
    margin,
    rivals_among,
    unbeaten_tiers,
)

_RESOLUTION_MS: Final = 100
"""The mean time between a site's requests in a probe trial."""
_FEW_TRIALS: Final = 4
"""With no more trials than this, two samples of one protocol often lie apart by chance."""
_ALIKE: Final = 0.1
"""Medians that are not significantly different are called a tie only within this relative difference."""
_LONGER: Final = 1.1
"""An outage is long if it exceeds the other protocol's p95 by this factor."""


def decide_downtime(
    trials: Mapping[str, Collection[float]], *, spread_ms: float, left_out: Mapping[str, Reason] = {}
) -> Decision:
    """Rank by the nearest-rank "median". ``spread_ms`` is the width of the widest range of election timeouts."""
    times = {name: sorted(own) for name, own in trials.items() if own}
    medians = {name: quantile(own, 0.5) for name, own in times.items()}
    rivals = rivals_among(times, left_out)
    if all(math.isinf(medians[name]) for name in rivals):
        return Decision(kind="not ranked", values={"median": medians}, left_out={**left_out})

    tiers = unbeaten_tiers(rivals, lambda one, other: _recovers_sooner(times[one], times[other], spread_ms))
    winners = leaders_in(tiers)
    without_winner: Kind = "tie" if are_alike([medians[name] for name in rivals]) else "uncertain"
    return Decision(
        kind="win" if winners else without_winner,
        tiers=tiers,
        values={"median": medians},
        leaders={"median": winners},
        margins={"median": margin(medians, tiers)} if winners else {},
        left_out={**left_out},
        samples=min(len(times[name]) for name in rivals),
    )


def are_alike(medians: Collection[float]) -> bool:
    """Whether the medians of one tier are close. Otherwise, more trials might separate them."""
    return max(medians) - min(medians) <= _RESOLUTION_MS or gap(min(medians), max(medians)) <= _ALIKE


def _recovers_sooner(ours: Sequence[float], theirs: Sequence[float], spread_ms: float) -> bool:
    """Compare two sorted samples."""
    our_median = quantile(ours, 0.5)
    their_median = quantile(theirs, 0.5)
    if their_median < our_median + _RESOLUTION_MS or gap(our_median, their_median) < TIE:
        return False

    if our_median == 0 and _sets_apart([ms == 0 for ms in ours], [ms == 0 for ms in theirs]):
        return True
    if math.isinf(their_median) and _sets_apart([*map(math.isfinite, ours)], [*map(math.isfinite, theirs)]):
        return True

    count = min(len(ours), len(theirs))
    if count <= _FEW_TRIALS:
        return count > 1 and ours[-1] + spread_ms < theirs[0]
    # Five trials have no confidence interval, so their range stands in.
    return min(median_interval(ours).high, ours[-1]) < max(median_interval(theirs).low, theirs[0])


def _sets_apart(ours: Sequence[bool], theirs: Sequence[bool]) -> bool:
    """Whether an outcome is that of all our trials and none of theirs, or is significantly more frequent in ours."""
    return (all(ours) and not any(theirs)) or _is_more_frequent(ours, theirs)


def more_long_outages(trials: Mapping[str, Collection[float]]) -> list[tuple[str, str]]:
    """Return the pairs with similar medians in which the first has significantly more long outages."""
    times = {name: sorted(own) for name, own in trials.items() if own}
    recovering = [name for name in times if _RESOLUTION_MS <= quantile(times[name], 0.5) < math.inf]
    pairs = []
    for slow, quick in permutations(recovering, 2):
        long_ms = _LONGER * quantile(times[quick], 0.95)
        ours = [ms > long_ms for ms in times[slow]]
        theirs = [ms > long_ms for ms in times[quick]]
        if quantile(times[slow], 0.5) < long_ms and _is_more_frequent(ours, theirs):
            pairs.append((slow, quick))
    return pairs


def _is_more_frequent(ours: Sequence[bool], theirs: Sequence[bool]) -> bool:
    """Fisher's exact test that ``ours`` is true more often than ``theirs``."""
    hits = sum(ours) + sum(theirs)
    ways = sum(math.comb(len(ours), k) * math.comb(len(theirs), hits - k) for k in range(sum(ours), hits + 1))
    return ways / math.comb(len(ours) + len(theirs), hits) < (1 - CONFIDENCE) / 2
