"""Why a measured latency or availability may be unfair. A doubt only widens the range of the protocol it concerns."""

import math
from collections.abc import Iterable, Iterator
from typing import Final

from consensus_bench.measure.metrics.by_kind import prefixed
from consensus_bench.measure.metrics.election_spread import has_few_elections, is_up_to_elections
from consensus_bench.report.common.outcomes.verdicts import sets_own_load
from consensus_bench.report.common.setup.presets import BATCHES_ALONE, unbatched_rivals
from consensus_bench.report.model import ALL_SITES, Doubt, Estimate
from consensus_bench.report.topics.copies import kept_log
from consensus_bench.report.topics.latency_runs import LatencyRuns, is_drawn
from consensus_bench.report.topics.repairs import BLOCKED

LEAST_OPERATIONS: Final = 100
"""Fewer operations can all be quick by chance."""

MISSED: Final = Doubt("a fault did not strike", high=math.inf)
RESPONDS_EARLY: Final = Doubt("responses come before a quorum has the write", high=math.inf)
STALE_READS: Final = Doubt("reads may be stale, unlike a rival's", 0.0, math.inf)
TOO_SHORT: Final = Doubt("the run was too short", 0.0, math.inf)
TOO_FEW: Final = Doubt("too few operations were measured", 0.0, math.inf)
UNANSWERED: Final = Doubt("some requests failed", high=math.inf)
OWN_OVERLOAD: Final = Doubt("the closed loop causes an overload", low=0.0)
PARTLY_GROWING: Final = Doubt("some latencies grow with the run", high=math.inf)
OTHER_USERS: Final = Doubt("the fault left other users than under a rival", 0.0, math.inf)
FEW_ELECTIONS: Final = Doubt("a few random elections decide the result")
"""It bars the test by seed. The elections of a few seeds can all favour one protocol."""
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
    if is_bounded and site == ALL_SITES and (rivals := _with_other_users(runs, protocol)):
        doubts.append(OTHER_USERS._replace(rivals=rivals))
    if is_bounded and rests_on_few_elections(runs, protocol):
        doubts.append(FEW_ELECTIONS)
    return doubts


def rests_on_few_elections(runs: LatencyRuns, protocol: str) -> bool:
    """Whether elections cost it availability in several seeds, but too few to show their spread."""
    seeds = runs.seeds(protocol)
    share = runs.value(protocol, "in_time_share")
    return seeds > 1 and has_few_elections(seeds) and is_up_to_elections(share, runs.most(protocol, "leader_changes"))


def _with_other_users(runs: LatencyRuns, protocol: str) -> set[str]:
    """Return the rivals whose means leave out other sites, because a fault took down other clients."""
    if "injected_faults" not in runs.rows:
        return set()
    measured = [name for name in runs.protocols if math.isfinite(runs.value(name, "mean_ms"))]
    seeds = set.intersection(*({*runs.by_seed(name, "count")} for name in (protocol, *measured)))

    def silent(name: str) -> set[tuple[str, int]]:
        counts = {site: runs.by_seed(name, "count", site) for site in runs.sites}
        return {(site, seed) for site in runs.sites for seed in seeds if not counts[site].get(seed)}

    own = silent(protocol)
    return {name for name in measured if silent(name) != own}


def fairness_doubts(runs: LatencyRuns, protocol: str, kind: str = "") -> Iterator[Doubt]:
    """Yield the ways in which ``protocol`` had another task than its rivals. They concern availability too."""
    if protocol in runs.too_fast:
        yield RESPONDS_EARLY
    if protocol in runs.stale and kind != "write":
        yield STALE_READS._replace(rivals={*runs.protocols} - {*runs.stale})
    if protocol in runs.blocked:
        yield BLOCKED
    if protocol in runs.spared:
        yield MISSED._replace(rivals=runs.spared[protocol])
    if rivals := unbatched_rivals(runs.manifest, protocol):
        yield Doubt(BATCHES_ALONE, high=math.inf, rivals=rivals)
    if doubt := kept_log(runs.rows, runs.manifest, protocol):
        yield doubt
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
