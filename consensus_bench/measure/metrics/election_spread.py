"""How far chance alone moves a downtime: the width of the range from which election timeouts are drawn."""

import math
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from consensus_bench.contract.options import option_value
from consensus_bench.measure.metrics.intervals import MIN_RUNS, Interval, student_interval

SPREAD_COLUMN: Final = "election_spread_ms"
USUAL_SPREAD_MS: Final = 1000.0
"""That of the default timeouts, for folders that record none."""
SHARE_RESOLUTION: Final = 0.01
"""The smallest difference that matters in the share of responses in time."""


def election_spread_ms(options: Iterable[Mapping[str, Any]]) -> float:
    """Return the width of the widest range in the ``options`` of some protocols."""
    widths: list[float] = []
    for own in options:
        limits = option_value(own, "replica_timeouts_ms", ()) or own.get("election_timeout_ms", ())
        widths += [high - low for low, high in zip(limits[::2], limits[1::2], strict=False)]
    return max(widths, default=USUAL_SPREAD_MS)


def is_up_to_elections(share: float, leader_changes: float) -> bool:
    """Whether a protocol has missed enough responses to matter, and random elections may have decided how many."""
    return share < 1 - SHARE_RESOLUTION and leader_changes > 0


def has_few_elections(seeds: int) -> bool:
    """Whether the elections of so few runs can all be quick, or all slow, so that their own spread proves nothing."""
    return seeds < MIN_RUNS


def share_after_elections(shares: Sequence[float], spread_ms: float, measured_s: float) -> Interval:
    """Return the range of the mean of a few runs' ``shares`` of responses in time, if each run has an election.

    Another timer would move the outage of one run by up to ``spread_ms``.
    """
    mean, low, high = student_interval(shares)
    luck = spread_ms / 1000 / measured_s / math.sqrt(len(shares))
    return Interval(mean, min(low, mean - luck), max(high, mean + luck))
