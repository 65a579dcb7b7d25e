"""Who recovers first from a fault, and who has more long outages. A trial without recovery has an infinite time."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from consensus_bench.experiments.metrics.intervals import median_interval, quantile
from consensus_bench.experiments.metrics.tails import Tail, is_more_frequent, unequal_tails
from consensus_bench.report.winners.decision import (
    TIE,
    Decision,
    Kind,
    Reason,
    Tiers,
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
_LEAST_WITHOUT_DOWNTIME: Final = 3
"""Fewer trials easily miss an outage that only some crashes cause, such as that of a hot key."""
_ALIKE: Final = 0.1
"""Medians that are not significantly different are called a tie only within this relative difference."""


def decide_downtime(
    trials: Mapping[str, Collection[float]], *, spread_ms: float, left_out: Mapping[str, Reason] = {}
) -> Decision:
    """Rank by the nearest-rank "median". ``spread_ms`` is the width of the widest range of election timeouts.

    A protocol with a longer tail than another of its tier gets the share of its "long outages" as a value.
    """
    times = {name: sorted(own) for name, own in trials.items() if own}
    medians = {name: quantile(own, 0.5) for name, own in times.items()}
    left_out = _still_left_out(medians, left_out)
    rivals = rivals_among(times, left_out)
    if all(math.isinf(medians[name]) for name in rivals):
        return Decision(kind="not ranked", values={"median": medians}, left_out={**left_out})

    tiers = unbeaten_tiers(rivals, lambda one, other: _recovers_sooner(times[one], times[other], spread_ms))
    winners = leaders_in(tiers)
    without_winner: Kind = "tie" if are_alike([medians[name] for name in rivals]) else "uncertain"
    return Decision(
        kind="win" if winners else without_winner,
        tiers=tiers,
        values={"median": medians, "long outages": _long_shares(times, tiers)},
        leaders={"median": winners},
        margins={"median": margin(medians, tiers)} if winners else {},
        left_out={**left_out},
        samples=min(len(times[name]) for name in rivals),
    )


def _still_left_out(medians: Mapping[str, float], left_out: Mapping[str, Reason]) -> dict[str, Reason]:
    """A client timeout only lengthens a downtime, so a protocol that is ahead in spite of it is ranked."""
    quickest_ms = min((ms for name, ms in medians.items() if name not in left_out), default=0)
    ahead = [name for name, ms in medians.items() if ms < quickest_ms and left_out.get(name) == "client timeout"]
    return {name: reason for name, reason in left_out.items() if name not in ahead}


def are_alike(medians: Collection[float]) -> bool:
    """Whether the medians of one tier are close. Otherwise, more trials might separate them."""
    return max(medians) - min(medians) <= _RESOLUTION_MS or gap(min(medians), max(medians)) <= _ALIKE


def _recovers_sooner(ours: Sequence[float], theirs: Sequence[float], spread_ms: float) -> bool:
    """Compare two sorted samples."""
    our_median = quantile(ours, 0.5)
    their_median = quantile(theirs, 0.5)
    if their_median < our_median + _RESOLUTION_MS or gap(our_median, their_median) < TIE:
        return False

    if our_median == 0 and len(ours) < _LEAST_WITHOUT_DOWNTIME and math.isfinite(their_median):
        return False
    if our_median == 0 and _sets_apart([ms == 0 for ms in ours], [ms == 0 for ms in theirs]):
        return True
    if math.isinf(their_median) and _sets_apart([*map(math.isfinite, ours)], [*map(math.isfinite, theirs)]):
        return True

    count = min(len(ours), len(theirs))
    if count <= _FEW_TRIALS:
        return count > 1 and ours[-1] + spread_ms < theirs[0]
    if _is_mostly_far_longer(theirs, ours, spread_ms):
        return True
    # Five trials have no confidence interval, so their range stands in.
    return min(median_interval(ours).high, ours[-1]) < max(median_interval(theirs).low, theirs[0])


def _is_mostly_far_longer(theirs: Sequence[float], ours: Sequence[float], spread_ms: float) -> bool:
    """Whether most of their trials are far longer than all of ours, and none is far shorter.

    If their other trials are like ours, their median's confidence interval spans both kinds and decides nothing.
    """
    far_ms = ours[-1] + spread_ms
    if quantile(theirs, 0.5) <= far_ms or theirs[0] < ours[0] - spread_ms:
        return False
    return is_more_frequent([ms > far_ms for ms in theirs], [False] * len(ours))


def _sets_apart(ours: Sequence[bool], theirs: Sequence[bool]) -> bool:
    """Whether an outcome is that of all our trials and none of theirs, or is significantly more frequent in ours."""
    return (all(ours) and not any(theirs)) or is_more_frequent(ours, theirs)


def longer_tails(trials: Mapping[str, Collection[float]]) -> dict[str, Tail]:
    """Return the protocols that have significantly more long outages than another with a similar median.

    Each is compared with the shortest such tail.
    """
    tails = [tail for tail in unequal_tails(trials) if tail.is_significant]
    return {tail.slow: tail for tail in sorted(tails, key=lambda tail: -tail.long_ms)}


def _long_shares(times: Mapping[str, Sequence[float]], tiers: Tiers) -> dict[str, float]:
    shares = {}
    for tier in tiers:
        for name, tail in longer_tails({name: times[name] for name in tier}).items():
            shares[name] = sum(ms > tail.long_ms for ms in times[name]) / len(times[name])
    return shares
