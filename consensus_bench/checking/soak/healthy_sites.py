"""Checks that one faulty replica does not stop the others from serving their clients.

The checks apply to the liveness scenarios named in ``REQUIREMENTS``, which keep a majority healthy and far below its
capacity. Each site is judged on its own, so a response at one site cannot hide a stall at another.
"""

from typing import Final

import msgspec

from consensus_bench.checking.soak.world import SoakWorld
from consensus_bench.contract import Options, ns
from consensus_bench.contract.options import option_value
from consensus_bench.contract.replica import exemption_hint
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.measure.operations import Operations
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.faults.kinds import Crash, Partition
from consensus_bench.verification import Check

HEALTHY_SITES: Final = "healthy sites"
ONE_WAY_CUTS: Final = "one-way-cuts"
ISOLATED_LEASEHOLDER: Final = "isolated-leaseholder"
SLOW_REPLICAS: Final = "slow replicas"
_PARTS: Final = {"slow-replica": SLOW_REPLICAS, ONE_WAY_CUTS: "one-way cuts"}
"""By scenario name: the part of the check from which a protocol can be exempt on its own."""
_FAILOVER_RTTS: Final = 10
"""The round trips that an election or recovery, and then the operation itself, may add to the timeouts."""
_MAX_SPLIT_VOTES: Final = 3
"""Each election without a winner extends the limit by one timeout, but only this often."""
_PATIENCE_TIMEOUTS: Final = 20
_CATCH_UP_RTTS: Final = 4
"""The round trips in which a replica must fetch a backlog that fits into one chunk, once the backlog is noticed."""


class _Requirement(msgspec.Struct, frozen=True):
    """What a scenario requires besides a failover within the limit.

    - ``undisturbed``: afterwards, operations take less than half of the minimum election timeout, unless a slow replica
      leads or has a fixed place in the fast quorum.
    - ``no_election``: the leader stays in office.
    - ``backlog``: requests have piled up, so the limit applies to the gaps between responses instead of their latency.
    - ``catches_up``: the replica that returns is up to date within a few round trips.
    """

    undisturbed: bool = False
    no_election: bool = False
    backlog: bool = False
    catches_up: bool = False


REQUIREMENTS: Final = {
    "deaf-replica": _Requirement(undisturbed=True),
    "slow-replica": _Requirement(undisturbed=True),
    "catch-up-on-slow-link": _Requirement(undisturbed=True, no_election=True),
    "large-snapshot": _Requirement(no_election=True),
    "backlog-after-outage": _Requirement(backlog=True),
    "catch-up-of-small-commands": _Requirement(catches_up=True, no_election=True),
    ONE_WAY_CUTS: _Requirement(),
}
"""By scenario name. The first two are not drawn, but saved scenarios can name them."""


def patience_ns(scenario: Scenario, options: Options) -> int:
    """Return the time to add to the general liveness deadlines, which are too short for these scenarios' timeouts."""
    has_long_timeouts = scenario.name in REQUIREMENTS or scenario.name == ISOLATED_LEASEHOLDER
    return _PATIENCE_TIMEOUTS * ns(options.election_timeout_ms[0]) if has_long_timeouts else 0


def check_healthy_sites(scenario: Scenario, world: SoakWorld, operations: Operations) -> Check:
    """Check the requirements of the scenario, if its name has any. All operations must have completed."""
    required = REQUIREMENTS.get(scenario.name)
    invariant = _PARTS.get(scenario.name, HEALTHY_SITES)
    if required is None or not scenario.faults or world.protocol.exempt_from.keys() & {HEALTHY_SITES, invariant}:
        return Check(HEALTHY_SITES, "holds", 0, "not required")
    detail = (
        (required.no_election and _election(world))
        or (required.catches_up and _slow_catch_up(world))
        or _slow_site(scenario, required, world, operations)
    )
    if detail:
        return Check(HEALTHY_SITES, "violated", len(operations), detail + exemption_hint(invariant))
    return Check(HEALTHY_SITES, "holds", len(operations), "every healthy site was served in time")


def _election(world: SoakWorld) -> str:
    start = min((fault.end_ns for fault in world.fault_log), default=world.env.now)
    times = [at for at, _ in world.elections if at > start]
    return f"a follower's return causes an election at {rounded(times[0] / 1e9)} s" if times else ""


def _slow_catch_up(world: SoakWorld) -> str:
    limit = 2 * ns(world.options.retry_ms) + _CATCH_UP_RTTS * world.rtt_ns() + world.resolution_ns
    took = (world.converged_ns or 0) - max(world.heal_ns(), world.stop_ns)
    return f"catch-up takes {rounded(took / 1e6)} ms (limit: {rounded(limit / 1e6)} ms)" if took > limit else ""


def _slow_site(scenario: Scenario, required: _Requirement, world: SoakWorld, operations: Operations) -> str:
    """Describe a healthy site whose clients waited too long, or return ""."""
    import numpy as np

    fault = scenario.faults[0]
    options = world.options
    faulty = [] if scenario.name == ONE_WAY_CUTS else fault.target.rpartition(">")[2].split(",")
    low, high = map(ns, options.election_timeout_ms)
    batching = 2 * ns(option_value(options, "batch_ms", 0.0))
    failover = (2 + _split_votes(world)) * high + _FAILOVER_RTTS * world.rtt_ns() + batching
    limits = [(0, failover)]
    leads = scenario.leader in faulty and world.protocol.has_leader
    is_needed = leads or getattr(options, "rules", "") == "sosp13"  # these rules fix the fast quorum in advance
    if required.undisturbed and (isinstance(fault, Crash | Partition) or not is_needed):
        settled = fault.time_ns("at") + (fault.time_ns("duration") if isinstance(fault, Crash) else failover)
        limits.append((settled, low // 2 + batching))
    for site, rows in operations.by_site(scenario.client_sites).items():
        due = rows.due_ns
        answered = rows.answered_ns
        if required.backlog:
            in_order = np.argsort(answered, kind="stable")
            due = due[in_order]
            answered = answered[in_order]
            due = np.maximum(np.maximum(due, world.heal_ns()), np.concatenate(([0], answered[:-1])))
        if site in faulty:
            continue
        for since, limit in limits:
            longest = int((answered - due)[due >= since].max(initial=0))
            if longest > limit:
                waited = f"clients at the healthy site {site} wait {rounded(longest / 1e6)} ms for a response"
                return f"{waited}{' in the steady state' if since else ''} (limit: {rounded(limit / 1e6)} ms)"
    return ""


def _split_votes(world: SoakWorld) -> int:
    """Return the number of ballots that have had no leader, up to ``_MAX_SPLIT_VOTES``."""
    if not world.protocol.has_leader:
        return 0
    ballots = max(world.machines[me].replica.view().ballot[0] for me in world.live())
    return min(_MAX_SPLIT_VOTES, max(0, ballots - len(world.elections)))
