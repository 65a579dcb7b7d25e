"""Simulates a leader crash or a region's loss under a system's own preset, with the timeouts of its settings."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from consensus_bench.contract.phases import phase
from consensus_bench.experiments.config.failover import prepare_failover
from consensus_bench.experiments.config.scenario import merged
from consensus_bench.experiments.config.shared_settings import FAILOVER_TIMEOUT_MS
from consensus_bench.experiments.failover.trial import Trial, TrialResult, trials
from consensus_bench.experiments.metrics.downtime import downtime_of
from consensus_bench.experiments.metrics.intervals import quantile
from consensus_bench.experiments.placement.simulate import crashing, results_of, scenario_of
from consensus_bench.experiments.runs.runner import Progress
from consensus_bench.folder.plan.conditions import Conditions
from consensus_bench.folder.plan.results import TRIALS
from consensus_bench.folder.plan.system_settings import SystemDowntime, SystemSettings
from consensus_bench.simulation.profiles import DEFAULT_PROFILE, Profile
from consensus_bench.topology import Topology
from consensus_bench.topology.closed_forms import DEFAULT_ROUTE, Route, majority
from consensus_bench.topology.placement import Demand, Deployment, failure_region

_TRIALS: Final = 100
_FEWER_TRIALS: Final = 30
"""Enough for a plan for one system. Only its JSON has these downtimes; its screen has those of failure_trials.py."""
_WRITES_PER_TIMEOUT: Final = 8
"""The load at each site. It is an open loop, so that only clients of a crashed replica wait for their timeout."""
_FAULT_AT: Final = 2
_DURATION: Final = 10
"""The time of the crash and the longest trial, in minimum election timeouts."""


class Clients(NamedTuple):
    """Where the clients send their requests, and how long they wait for a response."""

    route: Route = DEFAULT_ROUTE
    timeout_ms: float = FAILOVER_TIMEOUT_MS


_DEFAULT_CLIENTS: Final = Clients()


@phase("measuring each system's downtime")
def system_downtimes(
    topology: Topology,
    deployment: Deployment,
    systems: Sequence[SystemSettings],
    progress: Progress,
    jobs: int,
    profile: str | Profile = DEFAULT_PROFILE,
    *,
    fewer_trials: bool = False,
    clients: Clients = _DEFAULT_CLIENTS,
) -> dict[str, SystemDowntime]:
    """Return the downtime of each system that has a preset, by the system's name."""
    lost = [site for site in deployment.voters if site == deployment.leader]
    presets = {each.protocol: each for each in systems if each.protocol}  # Vault's is Consul's, with equal timeouts
    count = min(_TRIALS, _FEWER_TRIALS) if fewer_trials else _TRIALS
    planned = {
        name: _trials(topology, deployment, Conditions(profile, each), lost, count, clients)
        for name, each in presets.items()
    }
    found = _executed(planned, progress, jobs)
    return {each.system: found[each.protocol] for each in systems if each.protocol}


@phase("measuring the loss of each region")
def worst_region_loss(
    topology: Topology,
    deployment: Deployment,
    conditions: Conditions,
    crash: SystemDowntime,
    progress: Progress,
    jobs: int,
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
    planned = {
        region: _trials(topology, deployment, conditions, voters[region], crash.trials, clients)
        for region in voters
        if region not in known
    }
    found = known | _executed(planned, progress, jobs)
    worst = max(found, key=lambda region: found[region].median_ms)
    violated = sorted({name for each in found.values() for name in each.violated})
    return worst, msgspec.structs.replace(found[worst], violated=tuple(violated))


def _executed(planned: Mapping[str, list[Trial]], progress: Progress, jobs: int) -> dict[str, SystemDowntime]:
    results = results_of(planned.values(), progress, jobs)
    return {name: _downtime([results[trial.key] for trial in group]) for name, group in planned.items()}


def _trials(
    topology: Topology,
    deployment: Deployment,
    conditions: Conditions,
    lost: Sequence[str],
    count: int,
    clients: Clients,
) -> list[Trial]:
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
    timeout_s = conditions.system.election_timeout_ms / 1000
    retries_s = len(voters.replicas) * clients.timeout_ms / 1000 if clients.route == "leader" else 0
    changes = {
        "seeds": count if voters.leader in lost else TRIALS,
        "warmup": timeout_s,
        "at": _FAULT_AT * timeout_s,
        "duration": _DURATION * timeout_s + retries_s,
        "client_timeout_ms": clients.timeout_ms,
        "settle": timeout_s / 2,
        "workload": {"rate": _WRITES_PER_TIMEOUT * len(survivors.users) / timeout_s},
        **conditions.changes(topology, voters),
    }
    found = trials(prepare_failover(merged(scenario_of(topology, survivors, voters), changes)))
    if list(lost) == [voters.leader]:
        return found
    ids = [voters.replicas.index(site) for site in lost]
    return [msgspec.structs.replace(crashing(each, lost[0], ids), key=f"{ids[0]}-{each.key}") for each in found]


def _downtime(results: Sequence[TrialResult]) -> SystemDowntime:
    samples_ms = [max(map(downtime_of, each.cost.outages.values())) if each.cost else math.inf for each in results]
    samples_ms.sort()
    violated = {check.property for each in results for check in each.verdict.checks if check.verdict == "violated"}
    return SystemDowntime(quantile(samples_ms, 0.5), quantile(samples_ms, 0.9), len(results), tuple(sorted(violated)))
