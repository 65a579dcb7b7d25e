"""Splits a statistic of latency into distance, conflicts and other waits (docs/reference/scorecard.md).

The statistic is evaluated three times: on each operation's network minimum, on the operations without a conflict, and
on all operations. The differences are the parts, so they add up, also for a percentile.
"""

from collections.abc import Sequence
from itertools import chain
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias

from consensus_bench.measure.metrics.latency import NS_PER_MS, ROUNDING
from consensus_bench.measure.metrics.weighted import sample_weights
from consensus_bench.measure.operations import Operations, Window

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from consensus_bench.measure.operations import Integers, Mask

    _Floats: TypeAlias = NDArray[np.float64]

_PERCENTILES: Final = {"p90": 0.9, "p99": 0.99}
STATISTICS: Final = ("mean", *_PERCENTILES)
_REACH: Final = 2
"""Two operations are concurrent if they arrive within this multiple of a usual latency."""
_MIN_ALONE: Final = 10
"""This many operations without a conflict can stand for all those of their site and kind."""
_NS_PER_US: Final = 1000


class Minimum(NamedTuple):
    """The propagation delay of a lone operation, and the part of it that only leads to the leader and back."""

    ms: float
    detour_ms: float = 0.0


class SiteMinima(NamedTuple):
    """The network minimum of a client site's reads and of its writes."""

    read: Minimum
    write: Minimum


class Samples(NamedTuple):
    """The measured operations of one or more runs. Each field has one value per operation."""

    site: Integers
    is_write: Mask
    has_conflict: Mask
    is_slow: Mask
    ms: _Floats
    commit_ms: _Floats

    def where(self, selected: Mask) -> Samples:
        return Samples._make(values[selected] for values in self)


class Parts(NamedTuple):
    """A statistic in ms, and the three parts that add up to it. ``detour_ms`` is a part of ``distance_ms``."""

    total_ms: float
    distance_ms: float
    detour_ms: float
    conflicts_ms: float
    other_ms: float


type MoreKeys = tuple[Sequence[int], int]
"""The ``more_keys`` and ``only_read`` of a command."""


def samples_of(
    operations: Operations,
    window: Window,
    floor_ms: float,
    *,
    is_open_loop: bool,
    logs_reads: bool,
    more_keys: Sequence[MoreKeys] = (),
) -> Samples:
    """Return the samples of a run in which every operation was answered, and some arrived within the ``window``.

    An operation has a conflict if another client sent a concurrent one to any of its keys, and either writes it. A
    read that bypasses the log delays no write. ``floor_ms`` is the least time in which every site can reach a quorum.
    If operations have several keys, ``more_keys`` has the further ones of each.
    """
    import numpy as np

    is_measured = window.covers(operations.due_ns)
    ms = operations.latency_ns / NS_PER_MS
    reach_us = round(_REACH * max(floor_ms, float(np.median(ms[is_measured]))) * NS_PER_MS / _NS_PER_US)

    # An access is one key of one operation.
    operation_of, keys, is_write = _accesses(operations, more_keys)
    is_logged = operations.is_write[operation_of] | logs_reads
    clients = operations.client[operation_of]
    due_us = operations.due_ns[operation_of] // _NS_PER_US

    def concurrent(groups: Integers) -> Integers:
        # On this line, the groups lie so far apart that none reaches into the next.
        places = _numbered(groups) * (int(due_us.max()) + reach_us + 1) + due_us
        writes = _count_near(places, places[is_write], reach_us)
        return np.where(is_write, _count_near(places, places[is_logged], reach_us), writes)

    # In an open loop, one client stands for a whole site, so only the operation itself is discounted.
    own = is_write if is_open_loop else concurrent(keys * (int(clients.max()) + 1) + clients)
    has_conflict = np.bincount(operation_of, concurrent(keys) > own) > 0

    commit_ms = operations.commit_latency_ns / NS_PER_MS
    samples = Samples(operations.site, operations.is_write, has_conflict, operations.is_slow, ms, commit_ms)
    return samples.where(is_measured)


def _accesses(operations: Operations, more_keys: Sequence[MoreKeys]) -> tuple[Integers, Integers, Mask]:
    """Return the operation and the numbered key of each access, and whether it is a write."""
    import numpy as np

    further = np.arange(len(more_keys)).repeat([len(keys) for keys, _ in more_keys])
    operation_of = np.concatenate([np.arange(len(operations)), further])
    further_keys = np.fromiter(chain.from_iterable(keys for keys, _ in more_keys), np.int64)
    is_write = operations.is_write[operation_of]
    is_write[len(operations) :] &= np.fromiter(
        (index < len(keys) - only_read for keys, only_read in more_keys for index in range(len(keys))), bool
    )
    return operation_of, _numbered(np.concatenate([operations.key, further_keys])), is_write


def _numbered(values: Integers) -> Integers:
    """Replace each value by its rank among the distinct ones."""
    import numpy as np

    _, ranks = np.unique(values, return_inverse=True)
    return ranks.astype(np.int64)


def _count_near(places: Integers, others: Integers, reach: int) -> Integers:
    """Count, for each of ``places``, the ``others`` that are at most ``reach`` away."""
    import numpy as np

    ordered = np.sort(others)
    counts = np.searchsorted(ordered, places + reach, "right") - np.searchsorted(ordered, places - reach)
    return counts.astype(np.int64)


def pooled_samples(runs: Sequence[Samples]) -> Samples:
    import numpy as np

    return Samples._make(np.concatenate(values) for values in zip(*runs, strict=True))


def split(
    samples: Samples,
    minima: Sequence[SiteMinima],
    shares: Sequence[float],
    statistic: str,
    *,
    runs: Integers | None = None,
) -> Parts:
    """Split one of the weighted ``STATISTICS``. If there are several runs, ``runs`` numbers that of each sample."""
    import numpy as np

    weights = sample_weights(np.zeros_like(samples.site) if runs is None else runs, samples.site, shares)
    classes = 2 * samples.site + samples.is_write
    minimum_ms, detour_ms = np.array(minima).reshape(-1, 2)[classes].T

    calm_ms, calm_weights = _without_conflicts(samples, classes, minimum_ms, weights)
    network_ms = np.minimum(minimum_ms, calm_ms)  # jitter can beat the closed form, as can Mencius under load

    total = _evaluated(statistic, samples.ms, weights)
    calm = _evaluated(statistic, calm_ms, calm_weights)
    distance = _evaluated(statistic, network_ms, calm_weights)
    direct = _evaluated(statistic, np.minimum(minimum_ms - detour_ms, network_ms), calm_weights)
    return Parts(total, distance, distance - direct, total - calm, calm - distance)


def _without_conflicts(
    samples: Samples, classes: Integers, minimum_ms: _Floats, weights: _Floats
) -> tuple[_Floats, _Floats]:
    """Return latencies and weights that stand for the same mix of sites and kinds, which ``classes`` numbers.

    The operations without a conflict take over the weight of their class. In a class that has too few of them, the
    others lose their slow path and their wait for execution instead.
    """
    import numpy as np

    is_alone = ~samples.has_conflict
    size = np.bincount(classes)[classes]
    alone = np.bincount(classes, is_alone)[classes]
    has_enough = alone >= np.minimum(_MIN_ALONE, size / 2)

    overheads_ms = (samples.commit_ms - minimum_ms)[samples.is_write & ~samples.is_slow]
    fast_ms = minimum_ms + (np.median(overheads_ms) if len(overheads_ms) else 0)
    unhindered_ms = np.where(samples.is_slow, np.minimum(samples.commit_ms, fast_ms), samples.commit_ms)
    ms = np.where(is_alone, samples.ms, unhindered_ms)

    kept = weights * (is_alone | ~has_enough)
    return ms, kept * np.bincount(classes, weights)[classes] / np.bincount(classes, kept)[classes]


def _evaluated(statistic: str, ms: _Floats, weights: _Floats) -> float:
    """Return the weighted mean, or the weighted percentile by nearest rank."""
    import numpy as np

    if statistic == "mean":
        return float(np.average(ms, weights=weights))
    order = np.argsort(ms)
    cumulative = weights[order].cumsum()
    rank = np.searchsorted(cumulative, cumulative[-1] * (_PERCENTILES[statistic] - ROUNDING))
    return float(ms[order[rank]])
