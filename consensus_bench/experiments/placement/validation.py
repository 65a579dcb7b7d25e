"""Gives each listed deployment a rough downtime after a leader crash and after the loss of each region."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from statistics import fmean, median
from typing import Final

from consensus_bench.experiments.failover.stopping import recovery_in
from consensus_bench.experiments.placement.trials import Loss, simulate_losses, violated_in
from consensus_bench.folder.plan.conditions import Conditions
from consensus_bench.folder.plan.results import Validation
from consensus_bench.folder.plan.timeouts import DEFAULTS, timeouts_for
from consensus_bench.lab.lab import Lab
from consensus_bench.measure.metrics.downtime import Recovery, downtime_of
from consensus_bench.measure.outcome import Finished
from consensus_bench.scenario.placement import Demand, Deployment, failure_region
from consensus_bench.scenario.shared_settings import FAILOVER_TIMEOUT_MS
from consensus_bench.topology import Topology
from consensus_bench.topology.closed_forms import majority

LEADER: Final = ""
"""The label of a leader crash. Other losses are labelled with the region that fails."""


def validate(
    lab: Lab,
    topology: Topology,
    demand: Demand,
    deployments: Sequence[Deployment],
    timeout_factor: float = 1,
    client_timeout_ms: float = FAILOVER_TIMEOUT_MS,
    conditions: Callable[[Deployment], Conditions] = lambda _deployment: Conditions(),
) -> list[Validation]:
    """Simulate each of ``deployments`` with the first of its protocols, under its ``conditions``.

    Unless these set the timeouts, they are those that ``timeouts_for`` recommends, multiplied by ``timeout_factor``.
    """
    planned = [_losses(topology, demand, each, timeout_factor, conditions(each)) for each in deployments]
    losses = [loss for own in planned for loss in own.values()]
    finished = iter(simulate_losses(lab, topology, losses, client_timeout_ms, rough=True))
    return [
        _validation(topology, demand, deployment, {label: next(finished) for label in own})
        for deployment, own in zip(deployments, planned, strict=True)
    ]


def _regions(topology: Topology, deployment: Deployment) -> dict[str, list[str]]:
    """Map each region to the sites of its replicas."""
    found: dict[str, list[str]] = {}
    for site in deployment.replicas:
        found.setdefault(failure_region(topology, site), []).append(site)
    return found


def _losses(
    topology: Topology, demand: Demand, deployment: Deployment, timeout_factor: float, conditions: Conditions
) -> dict[str, Loss]:
    """Return the loss of each region that leaves a majority, and a leader crash unless it is one of these."""
    voters = set(deployment.voters)
    survived = {
        region: lost
        for region, lost in _regions(topology, deployment).items()
        if len(voters.difference(lost)) >= majority(len(voters))
    }
    if deployment.leader not in survived:
        survived[LEADER] = []
    timeouts = timeouts_for(topology, deployment.voters).scaled(timeout_factor) if deployment.leader else DEFAULTS
    return {label: Loss(demand, deployment, conditions, lost, timeouts) for label, lost in survived.items()}


def _validation(topology: Topology, demand: Demand, deployment: Deployment, trials: dict[str, Finished]) -> Validation:
    latencies: list[float] = []
    downtimes: dict[str, list[float]] = {}
    recoveries: dict[str, list[Recovery]] = {}
    for label, finished in trials.items():
        for trial, outcome in finished:
            if (cost := outcome.impact) is not None:
                outages = [cost.outages[site] for site in demand.users]
                latencies.append(fmean([each.before_ms or 0.0 for each in outages], [*demand.users.values()]))
                downtimes.setdefault(label, []).append(max(map(downtime_of, outages)))
                recoveries.setdefault(label, []).append(recovery_in(trial, cost))

    recoveries["leader"] = recoveries.pop(LEADER, []) or recoveries.get(deployment.leader or LEADER, [])
    by_region = {region: median(downtimes.get(region, [math.inf])) for region in _regions(topology, deployment)}
    worst = max(by_region, key=lambda region: by_region[region])
    leader_ms = by_region.get(deployment.leader or LEADER, median(downtimes.get(LEADER, [math.inf])))
    violated = violated_in([pair for finished in trials.values() for pair in finished])
    others, crashed = (_medians(recoveries, name) for name in Recovery._fields)
    mean_ms = fmean(latencies or [math.inf])
    return Validation(mean_ms, leader_ms, by_region[worst], violated, worst, by_region, others, crashed)


def _medians(recoveries: dict[str, list[Recovery]], name: str) -> dict[str, float]:
    times = {
        fault: [ms for each in found if (ms := getattr(each, name)) is not None] for fault, found in recoveries.items()
    }
    return {fault: median(values) for fault, values in times.items() if values}
