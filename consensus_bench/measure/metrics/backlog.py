"""Detects saturation of an open-loop run by testing whether its backlog grows.

This test is more sensitive than ``_backlog_grows`` in latency.py, whose docstring says why both stay as they are.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from consensus_bench.measure.metrics.latency import NS_PER_S, with_stalls
from consensus_bench.measure.operations import Operations, Window

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from consensus_bench.measure.operations import Integers

TOLERANCE: Final = 0.01
"""To be significant, the backlog's growth must exceed this fraction of the arrivals."""
MIN_GROWTH: Final = 10
"""The growth must also exceed this number of operations, and twice the backlog's standard deviation around its
trend."""
TRANSIENT: Final = 0.1
"""Growth below this fraction of the arrivals counts as ramp-up if it levels off in the second half of the window."""
SAMPLES: Final = 200
_STARVED: Final = 0.25
"""A key starves if the share of its load that is served is below this fraction of the other keys' share."""
_MIN_KEY_OPERATIONS: Final = 20
"""With fewer arrivals in the window, a key's share is not judged."""


class Backlog(msgspec.Struct, frozen=True):
    """Arrivals and completions per second, and whether the difference is significant."""

    arrived_ops: float
    completed_ops: float
    grows: bool
    starves_key: bool = False
    """Whether the most frequent key is hardly served while the load lasts. It may have too few operations to show in
    ``grows``, and they may all complete soon after the load has stopped."""

    @property
    def is_unbounded(self) -> bool:
        """Whether operations pile up, on all keys or on one."""
        return self.grows or self.starves_key


def backlog(operations: Operations, window: Window) -> Backlog:
    """Estimate the arrival and completion rates in ``window`` by linear regression on their cumulative counts.

    Each site's arrival times are first shifted by its median latency. Random bursts then appear in both counts at the
    same time and cancel out, so a few thousand operations are enough to detect a 1 % difference between the rates.
    """
    import numpy as np

    delay_ns = _site_medians_ns(operations, window)
    shifted_arrivals_ns = np.sort(operations.due_ns + delay_ns)
    completions_ns = np.sort(operations.answered_ns[operations.is_answered])

    # A run begins at time 0, so the slowest site has no shifted arrivals until its delay has passed.
    all_sites_arrive_ns = delay_ns.max(initial=0)
    start_ns = max(window.start_ns, int(all_sites_arrive_ns))
    times = np.linspace(start_ns, window.end_ns, SAMPLES)
    arrived = np.searchsorted(shifted_arrivals_ns, times)
    completed = np.searchsorted(completions_ns, times)
    seconds = (times - times[0]) / NS_PER_S

    inflow = _slope(seconds, arrived)
    grows = _keeps_growing(seconds, arrived - completed, inflow)
    starves_key = _starves_key(operations, window)
    if (grows or starves_key) and with_stalls(window, operations).stalled:
        grows = starves_key = False
    return Backlog(inflow, _slope(seconds, completed), grows, starves_key)


def _starves_key(operations: Operations, window: Window) -> bool:
    """Compare the responses per arrival of the most frequent key with those of the others, within ``window``."""
    import numpy as np

    key = operations.key
    arrives = window.covers(operations.due_ns)
    completes = window.covers(operations.answered_ns)
    keys, counts = np.unique(key[arrives], return_counts=True)
    if len(keys) < 2 or counts.max() < _MIN_KEY_OPERATIONS:
        return False

    is_hot = key == keys[counts.argmax()]
    hot_share = completes[is_hot].sum() / counts.max()
    other_share = completes[~is_hot].sum() / arrives[~is_hot].sum()
    return bool(hot_share < _STARVED * min(1.0, other_share))


def _site_medians_ns(operations: Operations, window: Window) -> Integers:
    """For each operation, the median latency at its site until the middle of ``window``, or 0 if there is none."""
    import numpy as np

    site = operations.site
    latency_ns = operations.latency_ns
    middle_ns = (window.start_ns + window.end_ns) // 2
    early = operations.is_answered & (operations.answered_ns < middle_ns)

    medians_ns = np.zeros_like(operations.due_ns)
    for number in np.unique(site[early]):
        at_site = site == number
        medians_ns[at_site] = np.median(latency_ns[early & at_site])
    return medians_ns


def _keeps_growing(seconds: NDArray[np.float64], queued: NDArray[np.int64], inflow: float) -> bool:
    """Whether the number of ``queued`` operations grows significantly, and not just during a ramp-up."""
    growth = _slope(seconds, queued)
    fluctuation = 2 * float((queued - growth * seconds).std())
    noise = max(MIN_GROWTH, fluctuation) / float(seconds[-1])
    significant = growth > max(TOLERANCE * inflow, noise)

    half = SAMPLES // 2
    levels_off = growth < TRANSIENT * inflow and _slope(seconds[half:], queued[half:]) < growth / 4
    return significant and not levels_off


def _slope(seconds: NDArray[np.float64], counts: Integers) -> float:
    centred = seconds - seconds.mean()
    return float((centred * (counts - counts[0])).sum() / (centred**2).sum())
