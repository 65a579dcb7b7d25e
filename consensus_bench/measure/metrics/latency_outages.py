"""The outages in a run that measures latency, for a comparison and for its studies."""

import math
from collections.abc import Iterable, Sequence

from consensus_bench.measure.metrics.availability import SLO_NS
from consensus_bench.measure.metrics.deadline import Observation
from consensus_bench.measure.metrics.latency import NS_PER_MS
from consensus_bench.measure.metrics.periods import outages_of
from consensus_bench.measure.operations import Operations, Window


def first_fault_ns(starts_ns: Iterable[int], window: Window) -> int:
    """Return when the undisturbed part of ``window`` ends. Without faults, a stall may come at any time."""
    return max(min(starts_ns, default=0), window.start_ns)


def outages_ms(
    operations: Operations, sites: Sequence[str], seen: Observation, *, has_faults: bool
) -> dict[str, float]:
    """Return the downtime at each site, and at "ALL". A run without faults has none unless a request was slow."""
    by_site = operations.by_site(sites) | {"ALL": operations}
    if not (has_faults or operations.due_in(seen.window).outlasts(SLO_NS).any()):
        return dict.fromkeys(by_site, 0.0)
    return {site: outages_of(own, seen).downtime_ms for site, own in by_site.items()}


def longest_wait_ms(operations: Operations, window: Window) -> float | None:
    """Return the longest latency among the measured operations. It is infinite if one has failed."""
    if operations.due_in(window).has_failed.any():
        return math.inf
    measured = operations.measured(window)
    return int(measured.latency_ns.max()) / NS_PER_MS if len(measured) else None
