"""The trend of an open loop's backlog, which shows whether a cluster carries its rate."""

import math
from typing import TYPE_CHECKING, Final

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
SETTLED_LATENCIES: Final = 40
"""Near the capacity, batches and queues grow for many round trips before they settle. Only a window of this many times
the lowest latency tells that from an overload."""
_STEADY: Final = 0.4
"""A steady growth has at least this share of its mean pace from each quarter of the window to the next."""


class QueueTrend:
    """The cumulative counts of arrivals and completions in a window, and their rates by linear regression.

    Each site's arrival times are first shifted by its median latency. Random bursts then appear in both counts at the
    same time and cancel out, so a few thousand operations are enough to detect a 1 % difference between the rates.
    """

    def __init__(self, operations: Operations, window: Window) -> None:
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

        self._operations = operations
        self._seconds = (times - times[0]) / 1e9
        self._queued = arrived - completed
        self.arrived_ops = _slope(self._seconds, arrived)
        self.completed_ops = _slope(self._seconds, completed)

    @property
    def grows(self) -> bool:
        """Whether the backlog grows significantly, and not just during a ramp-up."""
        seconds = self._seconds
        growth = _slope(seconds, self._queued)
        fluctuation = 2 * float((self._queued - growth * seconds).std())
        noise = max(MIN_GROWTH, fluctuation) / float(seconds[-1])
        significant = growth > max(TOLERANCE * self.arrived_ops, noise)

        half = SAMPLES // 2
        levels_off = growth < TRANSIENT * self.arrived_ops and _slope(seconds[half:], self._queued[half:]) < growth / 4
        return significant and not levels_off

    @property
    def excess(self) -> float:
        """The share by which the arrivals exceed the completions, if only by chance."""
        return 1 - self.completed_ops / self.arrived_ops if self.arrived_ops else 0.0

    @property
    def shortfall(self) -> float:
        """The ``excess``, or 0 unless the backlog ``grows``, and does so throughout a window that is long enough.

        A search can afford a false alarm, as after a fault or a burst. Here one would withhold a right latency.
        """
        import numpy as np

        rises = np.diff(self._queued.reshape(4, -1).mean(axis=1))
        is_steady = rises.min() > _STEADY * rises.mean() > 0
        if not (is_steady and self.grows):
            return 0.0
        return self.excess if self._seconds[-1] >= SETTLED_LATENCIES * _lowest_latency_s(self._operations) else 0.0


def _lowest_latency_s(operations: Operations) -> float:
    """Return the mean over the sites of their quickest response to a write or, without any, to a read."""
    import numpy as np

    answered = operations[operations.is_answered]
    rows = answered[answered.is_write] if answered.is_write.any() else answered
    lowest_ns = [rows.latency_ns[rows.site == site].min() for site in np.unique(rows.site)]
    return float(np.mean(lowest_ns)) / 1e9 if lowest_ns else math.inf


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


def _slope(seconds: NDArray[np.float64], counts: Integers) -> float:
    centred = seconds - seconds.mean()
    return float((centred * (counts - counts[0])).sum() / (centred**2).sum())
