"""Draws the faults of one bad replica, and checks that the other sites do about as well as if it were dead.

The bad replica is the scenario's first site. Its faults begin together and last as long as the load. The load is an
open loop, so the bound on latency is also one on throughput. docs/guide/soak.md states the bound and its exceptions.
"""

from collections.abc import Sequence
from math import exp, log
from random import Random
from typing import Any, Final

import msgspec

from consensus_bench.checking.soak.healthy_sites import HEALTHY_SITES, SLOW_REPLICAS
from consensus_bench.checking.soak.world import SoakWorld
from consensus_bench.contract import Options, ns
from consensus_bench.contract.quorums import replicas_in
from consensus_bench.contract.replica import exemption_hint
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.measure.operations import Operations
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.faults import AnyFault
from consensus_bench.simulation.faults.kinds import Crash, Partition, SlowCpu, SlowFsync, SlowLink
from consensus_bench.verification import Check

BAD_LINKS: Final = "bad-links"
BAD_MACHINE: Final = "bad-machine"
SETTLING_TIMEOUTS: Final = 5
"""The time after the fault that is not judged, in maximum election timeouts. The bad replica may win an election
before the health rule replaces it."""
_EXTRA_RTTS: Final = 2
"""The longest round trips by which the latency may exceed that with a dead replica. They allow for another leader, and
for a slowdown that would not pay for the detour to it."""
_EXTRA_NS: Final = ns(200)
"""A further allowance for slowdowns that the health rule takes for noise."""
_PERCENTILE: Final = 90


def draw_bad_links(random: Random, sites: Sequence[str], when: dict[str, Any]) -> list[AnyFault]:
    """Cut or slow down any non-empty subset of the directed links of the first site."""
    bad, *peers = sites
    receivers: list[str] = []
    senders: list[str] = []
    while not (receivers or senders):
        receivers = _any_subset(random, peers)
        senders = _any_subset(random, peers)
    targets = []
    if receivers:
        targets.append(f"{bad}>{','.join(receivers)}")
    if senders:
        targets.append(f"{','.join(senders)}>{bad}")
    if random.random() < 0.7:
        return [Partition(target=target, **when) for target in targets]
    delay = f"{_log_uniform(random, 50, 900)} ms"
    return [SlowLink(target=target, delay=delay, **when) for target in targets]


def draw_bad_machine(random: Random, sites: Sequence[str], when: dict[str, Any]) -> list[AnyFault]:
    """Slow down the CPU or the disk of the first site."""
    if random.random() < 0.5:
        return [SlowCpu(target=sites[0], factor=1.0, delay=f"{_log_uniform(random, 2, 100)} ms", **when)]
    return [SlowFsync(target=sites[0], factor=1.0, delay=f"{_log_uniform(random, 30, 1500)} ms", **when)]


def _any_subset(random: Random, peers: Sequence[str]) -> list[str]:
    """Draw a random subset. It is empty half of the time, and otherwise every size is equally likely."""
    size = random.choice((0, random.randint(0, len(peers))))
    chosen = random.sample(peers, size)
    return [peer for peer in peers if peer in chosen]


def _log_uniform(random: Random, low: float, high: float) -> int:
    return round(exp(random.uniform(log(low), log(high))))


def with_dead_replica(scenario: Scenario, world: SoakWorld) -> Scenario | None:
    """Return the scenario in which the bad replica crashes instead, or None if ``scenario`` needs no such check."""
    if scenario.name not in (BAD_LINKS, BAD_MACHINE) or not scenario.faults:
        return None
    if HEALTHY_SITES in world.protocol.exempt_from:
        return None
    first = scenario.faults[0]
    if SLOW_REPLICAS in world.protocol.exempt_from and not isinstance(first, Partition):
        return None
    crash = Crash(target=scenario.sites[0], at=first.at, duration=first.duration)
    return msgspec.structs.replace(scenario, faults=(crash,))


def check_bad_replica(scenario: Scenario, world: SoakWorld, operations: Operations, dead: Operations) -> Check:
    """Compare each healthy site with the slowest one in ``dead``, the operations of ``with_dead_replica``.

    A read that waits for the previous batch takes two exchanges with the leader, and each may be slowed down. Such
    reads are judged apart from the other operations.
    """
    for is_batched, exchanges in ((False, 1), (True, 2)):
        reference_ns = max(_tail_by_site(scenario, world, dead, is_batched).values(), default=0)
        limit_ns = reference_ns + exchanges * (_EXTRA_RTTS * world.rtt_ns() + _EXTRA_NS)
        for site, tail_ns in _tail_by_site(scenario, world, operations, is_batched).items():
            if tail_ns > limit_ns:
                detail = (
                    f"the p{_PERCENTILE} {'read latency' if is_batched else 'latency'} at the healthy site {site} "
                    f"stays at {rounded(tail_ns / 1e6)} ms (at most {rounded(reference_ns / 1e6)} ms if "
                    f"{scenario.sites[0]} is dead; limit: {rounded(limit_ns / 1e6)} ms)"
                )
                invariant = HEALTHY_SITES if isinstance(scenario.faults[0], Partition) else SLOW_REPLICAS
                return Check(HEALTHY_SITES, "violated", len(operations), detail + exemption_hint(invariant))
    return Check(
        HEALTHY_SITES, "holds", len(operations), "the healthy sites do about as well as without the bad replica"
    )


def _batching_sites(scenario: Scenario, options: Options) -> Sequence[str]:
    """Return the sites whose reads wait for the previous batch."""
    if not getattr(options, "one_read_batch", False) or getattr(options, "reads", "log") not in ("index", "lease"):
        return ()
    if getattr(options, "follower_reads", False):
        return scenario.client_sites
    return [scenario.sites[learner] for learner in replicas_in(options, "learners")]


def _tail_by_site(scenario: Scenario, world: SoakWorld, operations: Operations, is_batched: bool) -> dict[str, int]:
    """Return the tail latency of each healthy site's batched reads, or of its other operations, after settling."""
    import numpy as np

    since_ns = scenario.faults[0].time_ns("at") + SETTLING_TIMEOUTS * ns(world.options.longest_timeout_ms())
    settled = operations[(operations.due_ns >= since_ns) & operations.is_answered]
    batching = _batching_sites(scenario, world.options)
    tails = {}
    for site, rows in settled.by_site(scenario.client_sites).items():
        is_chosen = (rows.is_read & (site in batching)) == is_batched
        latencies = rows.latency_ns[is_chosen]
        if site != scenario.sites[0] and len(latencies):
            tails[site] = int(np.percentile(latencies, _PERCENTILE))
    return tails
