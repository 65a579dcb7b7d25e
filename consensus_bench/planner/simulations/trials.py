"""The crash trials of a plan. They are those of ``failover``, under a light load that is equal at all sites."""

from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from consensus_bench.experiments.failover.stopping import Precision, by_sites, plan_trials
from consensus_bench.experiments.failover.trial import probed_trials
from consensus_bench.lab.lab import Lab
from consensus_bench.measure.metrics.intervals import MIN_RUNS
from consensus_bench.measure.outcome import Finished
from consensus_bench.measure.run import Run
from consensus_bench.planner.conditions import Conditions
from consensus_bench.planner.search import Demand, Deployment
from consensus_bench.planner.simulations.scenarios import Unfinished, retargeted, scenario_of
from consensus_bench.planner.timeouts import DEFAULTS, Timeouts
from consensus_bench.scenario.failover import DEFAULT_PRECISION, DEFAULT_TRIALS, prepare_failover
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.resolve import Setup
from consensus_bench.topology import Topology

TRIALS: Final = MIN_RUNS
ELECTION_TRIALS: Final = 40
"""The first trials of a loss, and of one that includes the leader if more than the median is shown."""
_PRECISION: Final = Precision(DEFAULT_PRECISION, DEFAULT_TRIALS, growth=3)
_PER_TIMEOUT: Final = 32
_LEAST_PER_SITE: Final = 6
"""The operations of the open loop in a minimum election timeout, in all and at each site."""
_LONGEST_ELECTION: Final = 10
"""How long a trial waits for a new leader, in minimum election timeouts."""
_SETTLE_S: Final = 1.5
"""A trial ends this long after its recovery."""


class Loss(NamedTuple):
    """The crash of the replicas at the sites ``lost``.

    ``timeouts`` apply unless the ``conditions`` set them. Losses with another ``stream`` have other seeds, so that
    their elections are independent. ``only_median`` says that neither their tail nor their winners are shown.
    """

    demand: Demand
    deployment: Deployment
    conditions: Conditions
    lost: Sequence[str]
    timeouts: Timeouts = DEFAULTS
    stream: int = 0
    only_median: bool = False

    @property
    def includes_leader(self) -> bool:
        return self.deployment.leader in self.lost


def simulate_losses(lab: Lab, topology: Topology, losses: Sequence[Loss], client_timeout_ms: float) -> list[Finished]:
    """Return the trials of each loss, as many as precise medians need."""
    setups = [_setup(topology, loss, client_timeout_ms) for loss in losses]

    def planned(count: int) -> list[Run]:
        found = []
        for number, (loss, setup) in enumerate(zip(losses, setups, strict=True)):
            first = ELECTION_TRIALS if loss.includes_leader else TRIALS
            if loss.only_median:
                first = min(first, TRIALS)
            seeds = [1 + loss.stream * _PRECISION.most + each for each in range(max(first, count))]
            found += [_aimed(trial, loss, str(number)) for trial in probed_trials(setup, seeds)]
        return found

    precision = _PRECISION
    if any(loss.includes_leader and loss.only_median for loss in losses):  # it starts with fewer, but may get as many
        precision = precision._replace(growth=precision.growth * max(1, ELECTION_TRIALS / TRIALS))
    finished = plan_trials(lab, planned, precision, by_sites)()
    if lab.has_gaps:
        raise Unfinished
    return [[pair for pair in finished if pair[0].fault == str(number)] for number in range(len(losses))]


def violated_in(finished: Finished) -> tuple[str, ...]:
    """Name the properties that any trial violated."""
    checks = (check for _, outcome in finished for check in outcome.checks)
    return tuple(sorted({check.property for check in checks if check.verdict == "violated"}))


def _setup(topology: Topology, loss: Loss, client_timeout_ms: float) -> Setup:
    """Every site gets the same load, so that a small one's downtime is as exact as a large one's."""
    deployment = msgspec.structs.replace(loss.deployment, protocols=loss.deployment.protocols[:1])
    demand = msgspec.structs.replace(loss.demand, users=dict.fromkeys(loss.demand.users, 1.0))

    timeouts = loss.conditions.timeouts or loss.timeouts
    timeout_s = timeouts.election_timeout_ms[0] / 1000
    warmup_s = max(timeout_s, 1.0)
    retries = len(loss.lost) + 1  # a request may time out during the election, and then at each lost replica
    retries_s = retries * client_timeout_ms / 1000
    changes = {
        "warmup": warmup_s,
        "at": 2 * warmup_s,
        "duration": 2 * warmup_s + _LONGEST_ELECTION * timeout_s + retries_s + _SETTLE_S,
        "settle": _SETTLE_S,
        "client_timeout_ms": client_timeout_ms,
        "workload": {"rate": max(_PER_TIMEOUT, _LEAST_PER_SITE * len(demand.users)) / timeout_s},
        **loss.conditions.changes(topology, deployment),
    }
    return prepare_failover(merged(scenario_of(topology, demand, deployment, timeouts), changes))


def _aimed(trial: Run, loss: Loss, name: str) -> Run:
    """Crash the lost replicas instead of the leader. The sites are named by region, although clients are in a zone."""
    settings = retargeted(trial.settings, [loss.deployment.replicas.index(site) for site in loss.lost])
    return msgspec.structs.replace(trial, fault=name, settings=settings, sites=tuple(loss.demand.users))
