"""The test for a longer tail of downtimes. A comparison adds crash trials while it is undecided."""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import permutations
from typing import Final

import msgspec

from consensus_bench.measure.metrics.intervals import CONFIDENCE, quantile

TRIALS_FOR_P95: Final = 60
"""With fewer trials, less than three lie above the 95th percentile."""
_LONGER: Final = 1.1
"""An outage is long if it exceeds the other protocol's p95 by this factor."""
_SUGGESTIVE_EXCESS: Final = 1.5


class Tail(msgspec.Struct, frozen=True):
    """The medians are similar, but ``slow`` has more outages above ``long_ms`` than ``quick``."""

    slow: str
    quick: str
    long_ms: float
    is_significant: bool


def unequal_tails(trials: Mapping[str, Collection[float]]) -> Iterator[Tail]:
    """Compare the downtimes of each pair of protocols. A single further long outage is no difference."""
    times = {name: sorted(own) for name, own in trials.items() if own}
    recovering = [name for name in times if 0 < quantile(times[name], 0.5) < math.inf]
    for slow, quick in permutations(recovering, 2):
        long_ms = _LONGER * quantile(times[quick], 0.95)
        ours = [ms > long_ms for ms in times[slow]]
        theirs = [ms > long_ms for ms in times[quick]]
        excess = sum(ours) - len(ours) * sum(theirs) / len(theirs)
        if quantile(times[slow], 0.5) < long_ms and excess >= _SUGGESTIVE_EXCESS:
            yield Tail(slow, quick, long_ms, is_more_frequent(ours, theirs))


def is_more_frequent(ours: Sequence[bool], theirs: Sequence[bool]) -> bool:
    """Fisher's exact test that ``ours`` is true more often than ``theirs``."""
    hits = sum(ours) + sum(theirs)
    ways = sum(math.comb(len(ours), k) * math.comb(len(theirs), hits - k) for k in range(sum(ours), hits + 1))
    return ways / math.comb(len(ours) + len(theirs), hits) < (1 - CONFIDENCE) / 2
