"""The example docs/examples/swift_raft.py in the simulator: its closed form, its fast quorum and its failovers."""

from itertools import combinations
from random import Random
from typing import Any

import msgspec
import pytest
from checking_helpers import slow_except
from fault_worlds import latencies_ms
from group_runs import run
from swift_raft_mutants import SPEC, SwiftRaft
from worlds import MS

from consensus_bench.contract import Cluster
from consensus_bench.contract.registry import make_options
from consensus_bench.scenario.client_forms import cluster_at
from consensus_bench.simulation.network import NO_JITTER, Geography
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings


def asymmetric(size: int, seed: int) -> Geography:
    """Clients at each replica and at three further sites. The delays need not obey the triangle inequality."""
    random, sites = Random(seed), range(size + 3)
    delays = tuple(tuple(random.randint(5, 60) * MS * (a != b) for b in sites) for a in sites)
    return Geography(tuple(map(str, sites)), delays, tuple(range(size)), tuple(sites))


def closed_forms_ms(cluster: Cluster, **settings: Any) -> list[float]:
    options = make_options(SwiftRaft, settings, cluster.size)
    return [SwiftRaft.client_closed_form_ns(client, cluster, options) / MS for client in cluster.clients]


@pytest.mark.parametrize("seed", slow_except(range(6), 0))
@pytest.mark.parametrize(
    ("size", "options"),
    [(1, {}), (3, {}), (4, {}), (5, {}), (5, {"fast_path": False}), (5, {"fast_quorum": (2, 3, 4)})],
)
def test_every_latency_equals_the_closed_form(size: int, options: dict[str, Any], seed: int) -> None:
    """A client thinks until its previous write has reached every replica."""
    settings = Settings(
        protocol=SPEC, options=options, geography=asymmetric(size, seed), first_leader=seed % size, seed=1,
        workload=Workload(clients=1, conflict=0, think_ms=200), profile=find_profile("zero"), jitter=NO_JITTER,
        duration_s=2.5,
    )  # fmt: skip
    world = World(settings)
    world.run()
    world.close()
    measured = [set(latencies_ms(world, site, since_s=0.5)) for site in range(size + 3)]
    assert measured == [{ms} for ms in closed_forms_ms(world.cluster, **options)]


@pytest.mark.parametrize("size", [3, 5, 7])
def test_no_fast_quorum_has_a_lower_mean_than_the_chosen_one(size: int) -> None:
    for seed in range(size):
        where = asymmetric(size, seed)
        cluster = cluster_at(where.one_way_ns, where.replicas, where.clients, seed)
        quorums = [quorum for quorum in combinations(range(size), size // 2 + 1) if seed in quorum]
        totals = [sum(closed_forms_ms(cluster, fast_quorum=quorum)) for quorum in quorums]
        assert sum(closed_forms_ms(cluster)) == min(totals)


def leader_of(world: Any) -> Any:
    return next(each.replica for each in world.machines if each.alive and each.replica.leader == each.me)


def run_with(*faults: str, **options: Any) -> Any:
    """A client's timeout would outlast the run."""
    keys = {"clients": 1, "conflict": 25, "leader": "us-west-2", "duration": 9, "client_timeout_ms": 60_000}
    outcome = run(SPEC, options, faults=list(faults), **keys)
    assert outcome.problems == []
    return outcome.world


@pytest.mark.slow
def test_the_fast_quorum_follows_a_crash_and_a_return_without_an_election() -> None:
    world = run_with("crash:us-east-1@1+3")
    leader = leader_of(world)
    first, during, last = (leader.log[index].fast_quorum for index in leader.epochs[1:])
    assert 0 in first and 0 not in during and last == first
    assert len(world.elections) == 1
    assert max(max(latencies_ms(world, site, since_s=1)) for site in range(1, 5)) < 400


@pytest.mark.slow
@pytest.mark.parametrize(
    "fault", ["crash:us-west-2@2", "partition:replicas>us-west-2@2", "crash:us-east-1,us-west-2,eu-west-1@2+1"]
)
@pytest.mark.parametrize("batch_size", [1, 8])
def test_no_request_waits_for_a_retry_after_a_failover(fault: str, batch_size: int) -> None:
    world = run_with(fault, batch_size=batch_size)
    assert len(world.elections) == 2
    for site in (0, 2, 3, 4):
        assert max(latencies_ms(world, site)) < 5000
        assert len(latencies_ms(world, site, since_s=7)) > 4


@pytest.mark.slow
def test_a_new_leader_chooses_the_best_fast_quorum_among_the_survivors() -> None:
    world = run_with("crash:us-west-2@2")
    leader = leader_of(world)
    cluster = msgspec.structs.replace(world.cluster, first_leader=leader.me)
    quorums = [quorum for quorum in combinations((0, 2, 3, 4), 3) if leader.me in quorum]
    totals = {quorum: sum(closed_forms_ms(cluster, fast_quorum=quorum)) for quorum in quorums}
    assert totals[leader.fast_quorum()] == min(totals.values())


@pytest.mark.slow
def test_a_site_that_cannot_hear_the_leader_is_served_after_a_retry() -> None:
    keys = {"clients": 1, "leader": "us-west-2", "duration": 6, "client_timeout_ms": 1000}
    outcome = run(SPEC, faults=["partition:us-west-2>eu-west-1@1"], **keys)
    assert outcome.problems == [] and len(outcome.world.elections) == 1
    assert len(latencies_ms(outcome.world, 2, since_s=2)) >= 2
