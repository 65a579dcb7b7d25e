"""Simulates a leader crash under each system's own preset, with the timeouts that its settings give it."""

from __future__ import annotations

import math
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from consensus_bench.contract.phases import phase
from consensus_bench.experiments.config.scenario import merged
from consensus_bench.experiments.failover.downtime import downtime_of
from consensus_bench.experiments.failover.scenario import prepare_failover
from consensus_bench.experiments.failover.trial import Trial, TrialResult, do_trial, trials
from consensus_bench.experiments.metrics.intervals import quantile
from consensus_bench.experiments.placement.simulate import scenario_of
from consensus_bench.experiments.placement.system_settings import SystemDowntime, SystemSettings
from consensus_bench.experiments.placement.timeouts import Timeouts
from consensus_bench.experiments.runs.checkpoints import Checkpoints
from consensus_bench.experiments.runs.runner import Progress, execute, load_results
from consensus_bench.topology import Topology
from consensus_bench.topology.placement import Demand, Deployment

_TRIALS: Final = 100
_WRITES_PER_TIMEOUT: Final = 8
"""The load at each site. It is an open loop, so that the client timeout does not determine the downtime."""
_FAULT_AT: Final = 2
_DURATION: Final = 10
"""The time of the crash and the longest trial, in minimum election timeouts."""


@phase("measuring each system's downtime")
def system_downtimes(
    topology: Topology, deployment: Deployment, systems: Sequence[SystemSettings], progress: Progress, jobs: int
) -> dict[str, SystemDowntime]:
    """Return the downtime of each system that has a preset, by the system's name."""
    planned = {each.system: _trials(topology, deployment, each) for each in systems if each.protocol}
    all_trials = [trial for group in planned.values() for trial in group]
    with (
        tempfile.TemporaryDirectory() as folder,
        Checkpoints(Path(folder) / "systems", {}, "", TrialResult) as parts,
    ):
        execute(all_trials, parts, do_trial, jobs, progress)
        results = load_results(all_trials, parts)
    return {system: _downtime([results[trial.key] for trial in group]) for system, group in planned.items()}


def _trials(topology: Topology, deployment: Deployment, system: SystemSettings) -> list[Trial]:
    """Put clients beside each surviving voter. No system has witnesses or preferred leaders."""
    voters = msgspec.structs.replace(
        deployment,
        protocols=(system.protocol,),
        replicas=tuple(deployment.voters),
        witnesses=(),
        learners=(),
        preferred_leaders=(),
    )
    survivors = Demand(users={site: 1 for site in voters.replicas if site != voters.leader})
    timeout_ms = system.election_timeout_ms
    timeout_s = timeout_ms / 1000
    scenario = scenario_of(topology, survivors, voters, Timeouts(system.heartbeat_ms, (timeout_ms, 2 * timeout_ms)))
    changes = {
        "seeds": _TRIALS,
        "warmup": timeout_s,
        "at": _FAULT_AT * timeout_s,
        "duration": _DURATION * timeout_s,
        "settle": timeout_s / 2,
        "workload": {"rate": _WRITES_PER_TIMEOUT * len(survivors.users) / timeout_s},
    }
    return trials(prepare_failover(merged(scenario, changes)))


def _downtime(results: Sequence[TrialResult]) -> SystemDowntime:
    samples_ms = [max(map(downtime_of, each.cost.outages.values())) if each.cost else math.inf for each in results]
    samples_ms.sort()
    violated = {check.property for each in results for check in each.verdict.checks if check.verdict == "violated"}
    return SystemDowntime(quantile(samples_ms, 0.5), quantile(samples_ms, 0.9), len(results), tuple(sorted(violated)))
