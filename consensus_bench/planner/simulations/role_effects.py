"""Compares a deployment with itself after removing a witness or learner, and after making it a full voter."""

from collections.abc import Iterator

from msgspec.structs import replace

from consensus_bench.lab.lab import Lab
from consensus_bench.planner.results import RoleEffect, Traffic
from consensus_bench.planner.search import Deployment, Placement, region_of
from consensus_bench.planner.simulations.traffic import traffic_per_operation


def role_effects(lab: Lab, placement: Placement, deployment: Deployment, size: int | None) -> Iterator[RoleEffect]:
    """Yield ``deployment`` and then its variants, which keep its leader.

    Traffic is simulated for values of ``size`` bytes, unless that is None.
    """
    topology = placement.topology
    demand = placement.demand
    regions = {site: region_of(topology, site) for site in deployment.replicas}
    full = [site for site in deployment.voters if site not in deployment.witnesses]
    leader = None if deployment.leader is None else full.index(deployment.leader)

    def changed(sites: list[str], promoted: bool) -> Deployment:
        witnesses, learners = (
            [s for s in role if s not in sites] for role in (deployment.witnesses, deployment.learners)
        )
        replicas = [regions[site] for site in (*full, *(sites if promoted else ()), *witnesses, *learners)]
        return placement.evaluate(deployment.protocols, replicas, leader, len(witnesses), len(learners))

    def traffic(simulated: Deployment, ignored: list[str]) -> Traffic | None:
        load = replace(demand, witnesses_serve=False) if ignored else demand
        return None if size is None else traffic_per_operation(lab, topology, load, simulated, size, ignored)

    yield RoleEffect("none", "", "", deployment, traffic(deployment, []))
    for role, members in (("witness", deployment.witnesses), ("learner", deployment.learners)):
        for region in dict.fromkeys(regions[site] for site in members):
            sites = [site for site in members if regions[site] == region]
            removed = changed(sites, promoted=False)
            promoted = changed(sites, promoted=True)
            # Too few voters may remain for a scenario. A witness has no clients, so ignoring its links is the same.
            without = traffic(deployment, sites) if role == "witness" else traffic(removed, [])
            yield RoleEffect("removed", role, region, removed, without)
            yield RoleEffect("full voter", role, region, promoted, traffic(promoted, []))
