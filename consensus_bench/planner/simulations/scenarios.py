"""Turns a deployment into a scenario, and measures its elections."""

import math
from collections.abc import Sequence
from itertools import pairwise
from typing import Any, Final

import msgspec

from consensus_bench.contract.errors import PropertyViolated
from consensus_bench.contract.phases import phase
from consensus_bench.inputs.latency.loading import named_region
from consensus_bench.lab.lab import Lab
from consensus_bench.measure.metrics.latency import NS_PER_MS, NS_PER_S
from consensus_bench.measure.outcome import Outcome
from consensus_bench.measure.run import Run
from consensus_bench.planner.results import TOLERATED_RATE, Elections
from consensus_bench.planner.search import Demand, Deployment, region_of
from consensus_bench.planner.timeouts import Timeouts, timeouts_for
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan, rate_of
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.faults.parsing import parse_faults
from consensus_bench.simulation.world_state import Settings
from consensus_bench.topology import Topology
from consensus_bench.topology.deployment import share_entry

CRASHES: Final = 50
"""Leader crashes used to measure election time."""
CRASH_PERIOD: Final = 6
"""The time between leader crashes, as a multiple of the maximum election timeout."""
MAX_DOUBLINGS: Final = 4
_MORE_SEEDS: Final = (2, 3, 4)
"""A few bad elections in ``CRASHES`` crashes do not determine their rate, so these seeds are simulated too."""


class Unfinished(Exception):
    """A closed lab lacks a simulation. Each step of a plan builds on the last, so there is no partial one."""


def outcome_of(lab: Lab, settings: Settings) -> Outcome:
    """Simulate one ordinary run."""
    run = Run("main", settings.protocol, settings.seed, None, settings, rate_of(settings) * settings.duration_s)
    finished = lab.outcomes([run])
    if not finished:
        raise Unfinished
    [(_, outcome)] = finished
    return outcome


@phase("measuring election times")
def tune_timeouts(lab: Lab, topology: Topology, demand: Demand, deployment: Deployment) -> Elections:
    """Simulate the recommended timeouts, and double them while spurious or failed elections exceed ``TOLERATED_RATE``.

    Tries at most ``MAX_DOUBLINGS`` settings, and returns the measurements for the last one tried.
    """
    timeouts = timeouts_for(topology, deployment.voters)
    for _ in range(MAX_DOUBLINGS):
        found = measure_elections(lab, topology, demand, deployment, timeouts)
        if 0 < _bad_rate(found) < 4 * TOLERATED_RATE:
            for seed in _MORE_SEEDS:
                more = measure_elections(lab, topology, demand, deployment, timeouts, seed)
                found = Elections(timeouts, found.needless + more.needless, found.leaderless_ms + more.leaderless_ms)
        if _bad_rate(found) <= TOLERATED_RATE:
            break
        timeouts = timeouts.doubled()
    return found


def _bad_rate(seen: Elections) -> float:
    """The number of spurious and failed elections per leader crash."""
    period_ms = CRASH_PERIOD * seen.timeouts.election_timeout_ms[1]
    failed = sum(ms > period_ms or math.isclose(ms, period_ms) for ms in seen.leaderless_ms)
    return (seen.needless + failed) / len(seen.leaderless_ms)


def measure_elections(
    lab: Lab, topology: Topology, demand: Demand, deployment: Deployment, timeouts: Timeouts, seed: int = 1
) -> Elections:
    """Crash the leader repeatedly under light load. Uses the topology's measured jitter if it has any.

    There are no preferred leaders, because a transfer to one would count as an election. The hardware and the load are
    not the user's: these timeouts are what the network needs, and etcd_timeout.py adds what a disk needs.
    """
    longest_s = timeouts.election_timeout_ms[1] / 1000
    period_s = CRASH_PERIOD * longest_s
    members = deployment.replicas
    matrix = topology.select(members)
    has_jitter_data = all(matrix.empirical_spread(a, b) for a in members for b in members if a != b)
    first = msgspec.structs.replace(deployment, protocols=deployment.protocols[:1], preferred_leaders=())
    scenario = merged(
        scenario_of(topology, demand, first, timeouts),
        {
            "leader": "none",
            "workload": {"clients": 1, "think_ms": 10 * timeouts.heartbeat_ms},
            "faults": [f"crash:leader@{period_s}+{longest_s},every={period_s} s,times={CRASHES}"],
            "duration": (CRASHES + 1) * period_s,
            "seeds": [seed],
            **({"jitter": "empirical"} if has_jitter_data else {}),
        },
    )
    outcome = outcome_of(lab, plan(prepare(make_scenario(scenario)))[0].settings)
    if (numbers := outcome.numbers) is None:
        check = next(check for check in outcome.checks if check.verdict == "violated")
        raise PropertyViolated(check.property, check.explanation)

    leaderless_ms = []
    spurious = 0
    elections = [at for at, replica in numbers.elections if members[replica] not in deployment.witnesses]
    for start_ns in [0, *(fault.start_ns for fault in numbers.faults)]:
        elected = [at - start_ns for at in elections if start_ns < at < start_ns + period_s * NS_PER_S]
        leaderless_ms.append((elected[0] if elected else period_s * NS_PER_S) / NS_PER_MS)
        spurious += _spurious(elected, [at - start_ns for at, _ in numbers.suspicions], timeouts)
    return Elections(timeouts, spurious, leaderless_ms[1:])


def _spurious(elected_ns: Sequence[int], suspected_ns: Sequence[int], timeouts: Timeouts) -> int:
    """Count the elections that depose an established leader.

    A replica that has heard from a new leader waits at least the minimum election timeout. One that suspects it sooner
    is a rival candidate from the same crash. That contest may take another timeout, so longer ones would not help.
    """
    shortest_ns, longest_ns = (ms * NS_PER_MS for ms in timeouts.election_timeout_ms)
    count = 0
    for earlier, later in pairwise(elected_ns):
        has_rival = any(earlier < at < earlier + shortest_ns for at in suspected_ns)
        count += later - earlier > shortest_ns + (longest_ns if has_rival else 0)
    return count


def scenario_of(
    topology: Topology, demand: Demand, deployment: Deployment, timeouts: Timeouts | None = None
) -> dict[str, Any]:
    """Return the deployment and its load as scenario data, by default with the recommended timeouts."""
    has_leader = deployment.leader is not None
    options: dict[str, Any] = {}
    if has_leader:
        options = (timeouts or timeouts_for(topology, deployment.voters)).options()
    if demand.reads and demand.read_mode(has_leader) in ("quorum", "local"):
        options["reads"] = demand.read_mode(has_leader)
    elif has_leader and demand.read_by in ("index", "lease"):
        options |= {"reads": demand.read_by, **({"follower_reads": True} if demand.follower_reads else {})}
    roles = {role: list(getattr(deployment, role)) for role in ("witnesses", "learners", "preferred_leaders")}
    if deployment.leader not in deployment.preferred_leaders[:1]:  # they would depose today's leader
        del roles["preferred_leaders"]
    client_sites = [
        share_entry(topology, _client_site(topology, site, deployment), None if share == 1 else share, digits=6)
        for site, share in demand.users.items()
    ]
    return {
        "topology": topology.path,
        **({"table": topology.table.given()} if topology.table.given() else {}),
        "zone_rtt_ms": topology.zone_rtt_ms,
        "sites": list(deployment.replicas),
        "client_sites": client_sites,
        "leader": deployment.leader or "best",
        **{role: sites for role, sites in roles.items() if sites},
        "route": demand.route,
        "protocols": list(deployment.protocols),
        "workload": {"conflict": 100 * demand.conflict, "reads": demand.reads},
        "options": {protocol: options for protocol in deployment.protocols if options},
    }


def _client_site(topology: Topology, site: str, deployment: Deployment) -> str:
    """Put users beside the first replica at their site. A scenario does so by itself if that is a region's lowest."""
    there = [each for each in deployment.replicas if region_of(topology, each) == site]
    is_implied = not there or (named_region(site) == site and there[0] == min(there))
    return site if is_implied else there[0]


def bypassing_learners(settings: Settings) -> Settings:
    """Return a run whose clients skip the learners, as they skip witnesses. The protocol's roles do not change."""
    return _bypassing(settings, settings.geography.learners)


def _bypassing(settings: Settings, replicas: Sequence[int]) -> Settings:
    geography = settings.geography
    skipped = (*geography.witnesses, *replicas)
    return msgspec.structs.replace(settings, geography=msgspec.structs.replace(geography, witnesses=skipped))


def after_loss(settings: Settings, replicas: Sequence[int], avoided: Sequence[int] = ()) -> Settings:
    """Return a run in which ``replicas`` are down from the start. Clients use neither them nor the ``avoided`` ones."""
    crashed = msgspec.structs.replace(settings, faults=parse_faults(["crash:leader@0"]))
    return _bypassing(retargeted(crashed, replicas), [*replicas, *avoided])


def retargeted(settings: Settings, replicas: Sequence[int]) -> Settings:
    """Aim the run's one fault at ``replicas``.

    The sites are renamed to numbers, also in the profile, because a fault target is a comma-separated list and a site
    name may contain a comma ("Portland, OR").
    """
    replace = msgspec.structs.replace
    geography = settings.geography
    numbered = replace(geography, places=tuple(map(str, range(len(geography.places)))))
    crash = replace(settings.faults[0], target=",".join(str(geography.replicas[each]) for each in replicas))

    profile = settings.profile
    if profile.sites:
        rows = tuple((str(geography.places.index(site)), key, value) for site, key, value in profile.sites)
        profile = replace(profile, sites=rows)
    return replace(settings, geography=numbered, profile=profile, faults=(crash,))
