"""The names of sites and deployments in the output of ``plan``."""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from consensus_bench.contract.text import joined
from consensus_bench.inputs.latency.prices import Prices
from consensus_bench.planner.results import Plan, Traffic
from consensus_bench.planner.search import Deployment, region_of
from consensus_bench.planner.systems.settings import SYSTEMS
from consensus_bench.report.formatting import display_name, seconds
from consensus_bench.report.notes import Note, condition
from consensus_bench.topology import Topology

DEPLOYMENT: Final = "replicas, leader first"
OBJECTIVES: Final = {"mean": "the mean latency", "p99": "the p99 latency", "worst": "the slowest site's mean latency"}


def city(topology: Topology, site: str) -> str:
    """Return the city of a site or zone, or the region's own name if that city is unknown or has another region."""
    region = region_of(topology, site)
    name = topology.city(region)
    return region if sum(topology.city(other) == name for other in topology.sites) > 1 else name


def family(deployment: Deployment) -> str:
    """Name the protocols, as in "Multi-Paxos or Raft"."""
    return " or ".join(map(display_name, deployment.protocols))


def leader_first(deployment: Deployment) -> list[str]:
    """Return the replicas, starting with the leader."""
    return sorted(deployment.replicas, key=lambda site: site != deployment.leader)


def role_of(deployment: Deployment, site: str) -> str:
    """Return "witness", "learner", or "" for a full voter."""
    return "witness" if site in deployment.witnesses else "learner" if site in deployment.learners else ""


def role_name(deployment: Deployment | None, site: str, system: str = "") -> str:
    """Like ``role_of``. No ``system`` has witnesses, so there the full voter in that place is a "tie-breaker"."""
    role = role_of(deployment, site) if deployment else ""
    return "tie-breaker" if system and role == "witness" else role


def cities(
    topology: Topology, sites: Iterable[str], deployment: Deployment | None = None, system: str = ""
) -> list[str]:
    """List the regions of ``sites`` with their roles in ``deployment``, as in "Ohio ×2" and "Oregon (witness)"."""
    counts = Counter((city(topology, site), role_name(deployment, site, system)) for site in sites)
    return [
        name + (f" ×{count}" if count > 1 else "") + (role and f" ({role})") for (name, role), count in counts.items()
    ]


def deployment_name(plan: Plan, each: Deployment) -> str:
    """Name a row of a table, as in "Raft: Ohio, Oregon, Montreal"."""
    places = cities(plan.topology, leader_first(each), each, plan.system)
    return f"{row_label(plan, each) or system_name(plan) or family(each)}: {', '.join(places)}"


def row_label(plan: Plan, each: Deployment) -> str:
    """Name a deployment that stands ``beside`` the ranked ones, or return nothing."""
    labels = {"today": plan.today, "best leader": plan.better_leader, "best placement": plan.best_placement}
    return next((label for label, deployment in labels.items() if deployment is each), "")


def system_name(plan: Plan) -> str:
    return SYSTEMS[plan.system].name if plan.system else ""


def outage(ms: float) -> str:
    """Format a downtime."""
    return (seconds(ms) if ms else "0") if math.isfinite(ms) else "no recovery"


def span(ends: Iterable[str]) -> str:
    """Join the two ends of a range, or give one if they read the same."""
    return " to ".join(dict.fromkeys(ends))


def missing_prices(traffic: Sequence[Traffic], prices: Prices) -> list[str]:
    """Say which flows of ``traffic`` have no price, if any."""
    missing = {_flow(prices, *flow) for each in traffic for flow in each.unpriced(prices)}
    if not missing:
        return []
    lack = f"No price for traffic {joined(sorted(missing))}"
    if has_cost(traffic, prices):
        return [Note(f"{lack}: the range of AWS' prices stands in.", "see --prices.")]
    is_partly_priced = any(each.known_cost_usd(prices) for each in traffic)
    reason = lack if is_partly_priced else "These sites have no prices"
    return [condition(f"{reason}, so no cost is given.", "see --prices.")]


def has_cost(traffic: Iterable[Traffic], prices: Prices) -> bool:
    """Whether any of ``traffic`` has a cost to print."""
    return any(each.cost_range_usd(prices) for each in traffic)


def _flow(prices: Prices, origin: str, target: str) -> str:
    """Describe an unpriced flow. All flows from a region that the price table lacks share one description."""
    if origin == target:
        return f"between zones of {origin}"
    return f"from {origin} to {target}" if any(origin == known for known, _ in prices.usd_per_gb) else f"from {origin}"


def preferred_leaders(topology: Topology, deployment: Deployment) -> str:
    """List the preferred leaders by city, with the zone if a region has several replicas."""
    return ", ".join(_city_and_zone(topology, site) for site in deployment.preferred_leaders)


def _city_and_zone(topology: Topology, site: str) -> str:
    name = city(topology, site)
    region = region_of(topology, site)
    if site == region:
        return name
    return site if name == region else f"{name} ({site})"  # a zone's name starts with its region's
