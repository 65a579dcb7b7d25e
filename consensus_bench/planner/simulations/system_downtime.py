"""Simulates a leader crash or a region's loss under a system's own preset, with the timeouts of its settings."""

import math
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from consensus_bench.contract.phases import phase
from consensus_bench.lab.lab import Lab
from consensus_bench.measure.metrics.downtime import downtime_of
from consensus_bench.measure.metrics.intervals import quantile
from consensus_bench.measure.outcome import Finished
from consensus_bench.planner.conditions import Conditions
from consensus_bench.planner.search import Demand, Deployment, failure_region
from consensus_bench.planner.simulations.trials import Loss, simulate_losses, violated_in
from consensus_bench.planner.systems.settings import SystemDowntime, SystemSettings
from consensus_bench.scenario.shared_settings import FAILOVER_TIMEOUT_MS
from consensus_bench.simulation.profiles import DEFAULT_PROFILE, Profile
from consensus_bench.topology import Topology
from consensus_bench.topology.closed_forms import DEFAULT_ROUTE, Route, majority


class Clients(NamedTuple):
    """Where the clients send their requests, and how long they wait for a response."""

    route: Route = DEFAULT_ROUTE
    timeout_ms: float = FAILOVER_TIMEOUT_MS


_DEFAULT_CLIENTS: Final = Clients()


@phase("measuring each system's downtime")
def system_downtimes(
    lab: Lab,
    topology: Topology,
    deployment: Deployment,
    systems: Sequence[SystemSettings],
    profile: str | Profile = DEFAULT_PROFILE,
    *,
    clients: Clients = _DEFAULT_CLIENTS,
) -> dict[str, SystemDowntime]:
    """Return the downtime of each system that has a preset, by the system's name."""
    lost = [site for site in deployment.voters if site == deployment.leader]
    presets = {each.protocol: each for each in systems if each.protocol}  # Vault's is Consul's, with equal timeouts
    losses = {name: _loss(deployment, Conditions(profile, each), lost, clients) for name, each in presets.items()}
    found = _downtimes(lab, topology, losses, clients)
    return {each.system: found[each.protocol] for each in systems if each.protocol}


@phase("measuring the loss of each region")
def worst_region_loss(
    lab: Lab,
    topology: Topology,
    deployment: Deployment,
    conditions: Conditions,
    crash: SystemDowntime,
    clients: Clients = _DEFAULT_CLIENTS,
) -> tuple[str, SystemDowntime | None]:
    """Return the region whose loss causes the longest downtime, and that, or None if the loss leaves no majority.

    ``crash`` is the downtime after a crash of the leader alone.
    """
    voters: dict[str, list[str]] = {}
    for site in deployment.voters:
        voters.setdefault(failure_region(topology, site), []).append(site)
    largest = max(voters, key=lambda region: len(voters[region]))
    if len(deployment.voters) - len(voters[largest]) < majority(len(deployment.voters)):
        return largest, None
    known = {region: crash for region, lost in voters.items() if lost == [deployment.leader]}
    losses = {
        region: _loss(deployment, conditions, voters[region], clients) for region in voters if region not in known
    }
    found = known | _downtimes(lab, topology, losses, clients)
    worst = max(found, key=lambda region: found[region].median_ms)
    violated = sorted({name for each in found.values() for name in each.violated})
    return worst, msgspec.structs.replace(found[worst], violated=tuple(violated))


def _downtimes(lab: Lab, topology: Topology, losses: Mapping[str, Loss], clients: Clients) -> dict[str, SystemDowntime]:
    finished = simulate_losses(lab, topology, list(losses.values()), clients.timeout_ms)
    return dict(zip(losses, map(_downtime, finished), strict=True))


def _loss(deployment: Deployment, conditions: Conditions, lost: Sequence[str], clients: Clients) -> Loss:
    """Crash the voters ``lost``, with clients beside each other one. No system has witnesses or preferred leaders."""
    assert conditions.system is not None
    voters = msgspec.structs.replace(
        deployment,
        protocols=(conditions.system.protocol,),
        replicas=tuple(deployment.voters),
        witnesses=(),
        learners=(),
        preferred_leaders=(),
    )
    survivors = Demand(users={site: 1 for site in voters.replicas if site not in lost}, route=clients.route)
    return Loss(survivors, voters, conditions, lost)


def _downtime(finished: Finished) -> SystemDowntime:
    impacts = (outcome.impact for _, outcome in finished)
    samples_ms = sorted(max(map(downtime_of, each.outages.values())) if each else math.inf for each in impacts)
    median_ms, p90_ms = (quantile(samples_ms, share) for share in (0.5, 0.9))
    return SystemDowntime(median_ms, p90_ms, len(finished), violated_in(finished), trials_ms=tuple(samples_ms))
