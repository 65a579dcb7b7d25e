"""Detects saturation of an open-loop run: its backlog grows, or one key starves."""

from typing import Final

import msgspec

from consensus_bench.measure.metrics.latency import with_stalls
from consensus_bench.measure.metrics.queue_trend import QueueTrend
from consensus_bench.measure.operations import Operations, Window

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
    """Return the ``QueueTrend`` of ``window``. Operations that only wait for a stall to end do not pile up."""
    trend = QueueTrend(operations, window)
    grows = trend.grows
    starves_key = _starves_key(operations, window)
    if (grows or starves_key) and with_stalls(window, operations).stalled:
        grows = starves_key = False
    return Backlog(trend.arrived_ops, trend.completed_ops, grows, starves_key)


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
