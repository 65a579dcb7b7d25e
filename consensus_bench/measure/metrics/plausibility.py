"""Whether measured writes are faster than a quorum can be reached. A protocol with such writes is not ranked."""

import math
from itertools import permutations
from typing import Final

from consensus_bench.contract.replica import NS_PER_MS
from consensus_bench.simulation.network import PERSISTENCE_S, Geography, Jitter

BELOW_BOUND_COLUMN: Final = "below_lower_bound"
RESPONDS_EARLY: Final = "responds before a quorum can have stored a write"

_SHARE_OF_BOUND: Final = 0.75
_MAX_JITTER_CV: Final = 0.3
_MAX_BIAS: Final = 0.05
"""The bound assumes the matrix's delays, so the mean of the drawn delays may be only this much lower."""

# Jitter makes a correct protocol lucky. These allowances are in standard deviations of a round trip.
_LUCK_OF_MAJORITY: Final = 0.55  # the median of the faster of two round trips, which is the extreme for a majority
_LUCK_OF_SMALL_QUORUM: Final = 2.2  # the median of the fastest of 50
_LUCK_OF_ONE_SAMPLE: Final = 4.0


def jitter_cv(jitter: Jitter, geography: Geography) -> float | None:
    """Return the largest coefficient of variation of a one-way delay.

    It is None if some link's delays are drawn from below the matrix's value, as they are if that is a high percentile.
    """
    if jitter.kind != "empirical":
        return jitter.cv

    largest = 0.0
    for a, b in permutations(range(len(geography.spread)), 2):
        spread = geography.spread[a][b]
        rtt_ms = 2 * geography.one_way_ns[a][b] / NS_PER_MS
        if spread is None or not rtt_ms:
            continue
        least_ms, excess_ms, deviation_ms, _ = spread
        if least_ms + excess_ms < (1 - _MAX_BIAS) * rtt_ms:
            return None
        largest_drop = max(0.0, 1 - least_ms / rtt_ms)  # a long tail alone makes no message faster
        largest = max(largest, min(math.sqrt(2) * deviation_ms / rtt_ms, largest_drop))
    return largest


def independent_samples(writes: float, measured_s: float, runs: int = 1) -> float:
    """Return how many independent delays a site's ``writes`` met. A link keeps its delay for a while."""
    per_run = max(1.0, measured_s / (2 * PERSISTENCE_S))
    return min(writes, runs * per_run)


def beats_bound(median_ms: float, samples: float, floor_ms: float, cv: float | None, *, needs_majority: bool) -> bool:
    """Whether the median of a site's writes is clearly below the lower bound ``floor_ms``.

    That is under three quarters of it, or less where the jitter ``cv`` could explain as much: with few independent
    ``samples``, or with a quorum that is smaller than a majority and so consists of the luckiest replicas.
    """
    if cv is None or cv > _MAX_JITTER_CV or not samples > 0:
        return False
    deviation = cv / math.sqrt(2)  # of the sum of two delays
    luck = _LUCK_OF_MAJORITY if needs_majority else _LUCK_OF_SMALL_QUORUM
    luck += _LUCK_OF_ONE_SAMPLE / math.sqrt(samples)
    bias = 1.5 * deviation**2  # the median is below the mean, and a closed loop writes more while a link is fast
    lucky_share = math.exp(-deviation * luck - bias)
    return median_ms < min(_SHARE_OF_BOUND, lucky_share) * floor_ms
