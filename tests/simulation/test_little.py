"""Little's law holds before and after a leader crash: closed-loop throughput is clients / closed-form latency.

The runs use five AWS regions without jitter or costs. After the crash, quorum sizes are unchanged, the crashed
replica's clients use the nearest survivor, and the new leader may be better or worse placed.
"""

import numpy as np
import pytest

from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.measure.operations import operations_of
from consensus_bench.scenario.scenario import DEFAULT_SITES
from consensus_bench.simulation.network import Geography
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS, Settings
from consensus_bench.topology.closed_forms import epaxos_fast_ms, leader_based_ms

CLIENTS, CRASH_S, END_S = 2, 31, 75
BEFORE, AFTER = (1, CRASH_S), (45, END_S)


def geography() -> Geography:
    all_sites = tuple(range(len(DEFAULT_SITES)))
    return Geography(DEFAULT_SITES, load_topology("aws-2025").delays_ns(DEFAULT_SITES), all_sites, all_sites)


def rates(world: World, window: tuple[int, int]) -> list[float]:
    """Return each site's throughput during ``window``, given in seconds."""
    start, end = (second * SECOND_NS for second in window)
    answered, site = operations_of(world).answered_ns, operations_of(world).site
    inside = (answered >= start) & (answered < end)
    return [int(np.sum(inside & (site == s))) / (window[1] - window[0]) for s in range(len(DEFAULT_SITES))]


@pytest.mark.parametrize("protocol", ["multi-paxos", "raft", "epaxos"])
@pytest.mark.parametrize("dead", [0, 3])
@pytest.mark.slow
def test_throughput_is_clients_over_latency(protocol: str, dead: int) -> None:
    g = geography()
    world = World(
        Settings(
            protocol=protocol, geography=g, workload=Workload(clients=CLIENTS, conflict=0.0),
            profile=find_profile("zero"), seed=1, first_leader=dead, duration_s=END_S, client_timeout_ms=5000.0,
            crashable=True,
        )
    )  # fmt: skip

    def kill() -> object:
        yield world.env.timeout(CRASH_S * SECOND_NS)
        world.crash(dead)

    world.env.process(kill())
    world.run()
    world.close()
    survivors = tuple(r for r in range(5) if r != dead)

    def latency_ms(replicas: tuple[int, ...], client: int, leader: int) -> float:
        if protocol == "epaxos":
            return epaxos_fast_ms(g.one_way_ns, replicas, client, 3)
        return leader_based_ms(g.one_way_ns, replicas, client, leader, 3, "direct")

    leader = world.elections[-1][1] if world.elections else dead
    assert protocol == "epaxos" or leader != dead
    for window, replicas, current_leader in ((BEFORE, tuple(range(5)), dead), (AFTER, survivors, leader)):
        expected = [1000 * CLIENTS / latency_ms(replicas, client, current_leader) for client in range(5)]
        assert rates(world, window) == pytest.approx(expected, rel=0.02), f"{window}, led by {current_leader}"
