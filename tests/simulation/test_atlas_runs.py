"""Atlas in the simulator: its closed form, its fast path, and the faults that it survives."""

from random import Random
from typing import Any

import numpy as np
import pytest
from fault_worlds import STAR, latencies_ms
from group_runs import run
from worlds import geography_of, quorum_ms

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import make_options
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.protocols.atlas import Atlas
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings

SIZES = [(3, 1), (4, 1), (5, 1), (5, 2), (6, 2), (7, 1), (7, 2), (7, 3), (9, 4)]


def idle_world(topology: str, sites: list[str], f: int) -> World:
    where, load = geography_of(load_topology(topology), sites), Workload(clients=1, conflict=0.0)
    keys = {"geography": where, "workload": load, "profile": find_profile("zero"), "options": {"f": f}}
    world = World(Settings(protocol="atlas", seed=1, duration_s=1.2, **keys))
    world.run()
    world.close()
    return world


@pytest.mark.parametrize(("f", "expected_ms"), [(1, [85, 85, 80, 127, 156]), (2, [90, 118, 127, 188, 174])])
def test_latency_at_the_sites_of_the_epaxos_paper(f: int, expected_ms: list[int]) -> None:
    """The round trip to the second nearest peer with f = 1, and to the third nearest with f = 2."""
    world = idle_world("epaxos-sosp13", ["VA", "CA", "OR", "JP", "EU"], f)
    assert [set(latencies_ms(world, site)) for site in range(5)] == [{ms} for ms in expected_ms]


@pytest.mark.parametrize(
    "topology", ["aws-2025", *(pytest.param(t, marks=pytest.mark.slow) for t in ("aws-2020", "gcp-2019"))]
)
@pytest.mark.parametrize(("size", "f"), SIZES)
def test_every_latency_equals_the_closed_form(topology: str, size: int, f: int) -> None:
    world = idle_world(topology, Random(10 * size + f).sample(sorted(load_topology(topology).sites), size), f)
    options = make_options(Atlas, {"f": f}, size)
    for site in range(size):
        expected_ms = quorum_ms(world.settings.geography, site, size // 2 + f)
        assert Atlas.closed_form_ns(site, world.cluster, options) / 1e6 == pytest.approx(expected_ms)
        assert np.unique(latencies_ms(world, site)) == pytest.approx([expected_ms])


def checked(f: int, **keys: Any) -> Any:
    outcome = run("atlas", {"f": f}, clients=1, conflict=50, **keys)
    assert outcome.problems == []
    return outcome.world


@pytest.mark.parametrize("f", [1, 2])
def test_conflicts_force_the_slow_path_only_if_f_exceeds_one(f: int) -> None:
    facts = checked(f, duration=3).facts
    assert facts["fast_path"] > 0 and (facts.get("slow_path", 0) > 0) == (f > 1)


@pytest.mark.slow
def test_two_survivors_that_cannot_talk_leave_recovery_to_the_third() -> None:
    faults = ["crash:eu-west-1,ap-northeast-1@1.5", "partition:us-east-1>us-west-2@2"]
    world = checked(2, duration=24, client_timeout_ms=2000, faults=faults)
    late_ms = latencies_ms(world, 4, since_s=18)
    assert len(late_ms) >= 8 and max(late_ms) < 1500


@pytest.mark.slow
@pytest.mark.parametrize(
    ("f", "faults", "healthy"),
    [
        (1, ["crash:us-east-1@1.5"], [1, 2, 3, 4]),
        (2, ["crash:us-east-1@1.5", "crash:us-west-2@1.6"], [2, 3, 4]),
        (1, ["crash:us-east-1@1.5+2", "crash:us-west-2@1.6+2"], [0, 1, 2, 3, 4]),
        (1, ["partition:us-east-1>replicas@1.5"], [1, 2, 3, 4]),
        (2, ["partition:replicas>us-east-1@1.5"], [1, 2, 3, 4]),
    ],
)
def test_the_healthy_sites_resume(f: int, faults: list[str], healthy: list[int]) -> None:
    world = checked(f, duration=14, client_timeout_ms=2000, faults=faults)
    for site in healthy:
        late_ms = latencies_ms(world, site, since_s=9)
        assert len(late_ms) >= 8 and max(late_ms) < 1000


def test_the_best_reads_take_one_round_trip_to_a_majority() -> None:
    keys = {"read_by": "best", "read_percent": 100, "profile": "zero", "jitter": "none", "local_rtt_ms": 0.0}
    world = run("atlas", {"f": 2}, clients=1, duration=1, warmup=0, **keys).world
    for site in range(5):
        assert np.unique(latencies_ms(world, site)) == pytest.approx([quorum_ms(world.settings.geography, site, 3)])


@pytest.mark.parametrize("mode", ["lease", "index", "local"])
def test_a_read_mode_that_atlas_lacks_applies_only_to_the_others(mode: str) -> None:
    setup = prepare(make_scenario({"protocols": ["raft", "atlas"], "read_by": mode}))
    assert [entry.all_options(5).reads for entry in setup.entries] == [mode, "log"]
    with pytest.raises(ConfigError, match="does not apply"):
        prepare(make_scenario({"protocols": ["atlas"], "read_by": mode}))


@pytest.mark.slow
def test_a_replica_without_a_majority_passes_its_reads_to_a_peer() -> None:
    world = checked(2, read_by="quorum", read_percent=80, duration=10, client_timeout_ms=30_000, faults=[STAR])
    for site in range(5):
        late_ms = latencies_ms(world, site, since_s=6)
        assert len(late_ms) >= 4 and max(late_ms) < 1500


@pytest.mark.slow
@pytest.mark.parametrize(("protocol", "since_s"), [("atlas", 11), ("mencius", 14)])
def test_catch_up_keeps_a_slow_network_busy(protocol: str, since_s: int) -> None:
    keys = {"rate": 110, "size": 4000, "profile": {"bandwidth_mbps": 5}, "conflict": 10, "client_timeout_ms": 30_000}
    outcome = run(protocol, duration=since_s + 1, warmup=1, faults=["crash:ap-southeast-1@2+3"], **keys)
    assert outcome.problems == []
    assert max(latencies_ms(outcome.world, 4, since_s)) < 1000
