"""Mencius in the simulator: its closed form, the latency of concurrent commands, and the faults that it survives."""

from random import Random

import msgspec
import numpy as np
import pytest
from fault_worlds import STAR, latencies_ms
from group_runs import run
from worlds import geography_of, quorum_ms

from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.protocols.mencius import Mencius
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings


def lone_client(topology: str, sites: list[str], site: int, out_of_order: bool = True) -> World:
    where = msgspec.structs.replace(geography_of(load_topology(topology), sites), clients=(site,))
    keys = {"geography": where, "workload": Workload(clients=1), "profile": find_profile("zero")}
    world = World(Settings(protocol="mencius", seed=1, duration_s=1.5, options={"out_of_order": out_of_order}, **keys))
    world.run()
    world.close()
    return world


def test_latency_at_the_sites_of_the_epaxos_paper() -> None:
    """The round trip to the farthest replica."""
    worlds = [lone_client("epaxos-sosp13", ["VA", "CA", "OR", "JP", "EU"], site) for site in range(5)]
    assert [set(latencies_ms(world, 0)[1:]) for world in worlds] == [{188}, {156}, {174}, {278}, {278}]


@pytest.mark.parametrize(
    "topology", ["aws-2025", *(pytest.param(t, marks=pytest.mark.slow) for t in ("aws-2020", "gcp-2019"))]
)
@pytest.mark.parametrize("size", [2, 3, 4, 5, 7])
def test_every_latency_equals_the_closed_form(topology: str, size: int) -> None:
    """The first command is left out: it does not wait for the owners of later slots."""
    sites = Random(size).sample(sorted(load_topology(topology).sites), size)
    for site in range(size):
        world = lone_client(topology, sites, site, out_of_order=site % 2 == 0)
        expected_ms = quorum_ms(world.settings.geography, site, size)
        assert Mencius.closed_form_ns(site, world.cluster, world.options) / 1e6 == pytest.approx(expected_ms)
        assert np.unique(latencies_ms(world, 0)[1:]) == pytest.approx([expected_ms])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("faults", "healthy"),
    [
        (["crash:us-east-1@1.5"], [1, 2, 3, 4]),
        (["crash:us-east-1@1.5", "crash:us-west-2@1.6"], [2, 3, 4]),
        (["crash:us-east-1@1.5+3", "crash:us-west-2@1.6+3", "crash:eu-west-1@3+1"], [0, 1, 2, 3, 4]),
        (["partition:us-east-1>replicas@1.5"], [1, 2, 3, 4]),
        (["partition:replicas>us-east-1@1.5"], [1, 2, 3, 4]),
        (["partition:us-east-1>us-west-2@1.5"], [0, 1, 2, 3, 4]),
    ],
)
def test_the_healthy_sites_resume(faults: list[str], healthy: list[int]) -> None:
    outcome = run("mencius", clients=1, conflict=50, duration=14, client_timeout_ms=2000, faults=faults)
    assert outcome.problems == []
    for site in healthy:
        late_ms = latencies_ms(outcome.world, site, since_s=9)
        assert len(late_ms) >= 8 and max(late_ms) < 1000


@pytest.mark.slow
def test_a_replica_that_falls_ever_further_behind_is_revoked() -> None:
    outcome = run("mencius", rate=40, duration=14, faults=["slow-cpu:us-east-1@1.5+12.5,delay=30ms"])
    assert outcome.problems == []
    for site in range(1, 5):
        late_ms = latencies_ms(outcome.world, site, since_s=9)
        assert len(late_ms) >= 20 and np.median(late_ms) < 300


@pytest.mark.slow
def test_replicas_without_a_majority_forward_to_the_peer_that_has_one() -> None:
    outcome = run("mencius", clients=1, duration=10, client_timeout_ms=30_000, faults=[STAR])
    assert outcome.problems == []
    for site in range(5):
        late_ms = latencies_ms(outcome.world, site, since_s=7)
        assert len(late_ms) >= 8 and max(late_ms) < 500
