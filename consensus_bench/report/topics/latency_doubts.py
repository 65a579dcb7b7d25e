"""Why a measured latency or availability may be unfair. A doubt only widens the range of the protocol it concerns."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from typing import Final

from consensus_bench.measure.metrics.by_kind import prefixed
from consensus_bench.report.common.outcomes.verdicts import sets_own_load
from consensus_bench.report.model import ALL_SITES, Doubt, Estimate
from consensus_bench.report.topics.latency_runs import LatencyRuns, is_drawn

LEAST_OPERATIONS: Final = 100
"""Fewer operations can all be quick by chance."""

MISSED: Final = Doubt("a fault did not strike", high=math.inf)
RESPONDS_EARLY: Final = Doubt("responses come before a quorum has the write", high=math.inf)
STALE_READS: Final = Doubt("reads may be stale, unlike a rival's", 0.0, math.inf)
TOO_SHORT: Final = Doubt("the run was too short", 0.0, math.inf)
TOO_FEW: Final = Doubt("too few operations were measured", 0.0, math.inf)
UNANSWERED: Final = Doubt("some operations got no response", high=math.inf)
OWN_OVERLOAD: Final = Doubt("the closed loop causes an overload", low=0.0)
PARTLY_GROWING: Final = Doubt("some latencies grow with the run", high=math.inf)
_TIMED_OUT: Final = "waits for the client timeout can hide the protocol's own speed"


def widened(estimate: Estimate, doubts: Iterable[Doubt]) -> Estimate:
    """Apply ``doubts`` to a latency that was measured."""
    for doubt in () if math.isnan(estimate.value) else doubts:
        estimate = estimate.doubted(*doubt)
    return estimate


def latency_doubts(runs: LatencyRuns, protocol: str, kind: str = "", site: str = ALL_SITES) -> list[Doubt]:
    """Return the doubts about the latency of all operations or of one ``kind``, the gravest first."""
    doubts = [*fairness_doubts(runs, protocol, kind)]
    is_bounded = math.isfinite(runs.value(protocol, prefixed(kind, "mean_ms"), site))
    if protocol in runs.too_short and not is_bounded:
        doubts.append(TOO_SHORT)
    if is_bounded and runs.total(protocol, prefixed(kind, "count"), site) < LEAST_OPERATIONS:
        doubts.append(TOO_FEW)
    if is_bounded and runs.total(protocol, "unanswered", site) > 0:
        doubts.append(UNANSWERED)
    if is_bounded and is_partly_growing(runs, protocol):
        doubts.append(PARTLY_GROWING)
    if waits_for_timeout(runs, protocol, kind, site):  # with a shorter timeout, it could be as low as the median
        doubts.append(Doubt(_TIMED_OUT, low=runs.value(protocol, prefixed(kind, "p50_ms"), site)))
    return doubts


def fairness_doubts(runs: LatencyRuns, protocol: str, kind: str = "") -> Iterator[Doubt]:
    """Yield the ways in which ``protocol`` had another task than its rivals. They concern availability too."""
    if protocol in runs.too_fast:
        yield RESPONDS_EARLY
    if protocol in runs.stale and kind != "write":
        yield STALE_READS._replace(rivals={*runs.protocols} - {*runs.stale})
    if protocol in runs.spared:
        yield MISSED._replace(rivals=runs.spared[protocol])
    if overloads_itself(runs, protocol):
        yield OWN_OVERLOAD


def overloads_itself(runs: LatencyRuns, protocol: str) -> bool:
    """Whether it cannot keep up with its closed loop, whose fast sites may then send more than a rival's do."""
    is_disturbed = runs.most(protocol, "leader_changes") > 0 or is_drawn(runs.manifest, protocol)
    if is_disturbed or not sets_own_load(runs.manifest) or protocol in runs.too_short:
        return False
    return protocol in runs.lagging or math.inf in (runs.value(protocol, "mean_ms"), runs.value(protocol, "p99_ms"))


def is_partly_growing(runs: LatencyRuns, protocol: str) -> bool:
    """Whether it has a mean, although its tail is unbounded or conflicting operations wait for a lagging replica."""
    if not math.isfinite(runs.value(protocol, "mean_ms")) or protocol in runs.too_short:
        return False
    is_stranding = protocol in runs.lagging and runs.manifest.workload.shares_keys
    return is_stranding or runs.value(protocol, "p99_ms") == math.inf


def waits_for_timeout(runs: LatencyRuns, protocol: str, kind: str = "", site: str = ALL_SITES) -> bool:
    """Whether the client timeout sets the tail, so that it hides the protocol's own speed.

    Without a p99 over all seeds, any one seed counts, because the mean of theirs would hide the timeout.
    """
    return runs.manifest.scenario.client_timeout_ms <= runs.most(protocol, prefixed(kind, "p99_ms"), site) < math.inf
