"""Backpressure ignores catch-up, still bounds the queues of links, and paces the requests queued during an outage."""

from typing import Any

import msgspec
import numpy as np
import pytest
from checking_helpers import slow_except
from fault_worlds import MATRIX, PROTOCOLS, loaded
from worlds import MS, geography

from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.clock import ProcessGenerator
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS

SLOW_LINKS = msgspec.structs.replace(find_profile("m5-large"), link_mbps=10.0)


def on_slow_links(protocol: str, faults: list[str], rate: int, **settings: Any) -> tuple[World, float]:
    """Write 10 kB values at p0. Return the world and the longest queue of any link, in ms."""
    workload = Workload(rate=rate, size=10_000, conflict=0)
    world = loaded(
        protocol, faults, geography=geography(MATRIX, (0,)), workload=workload, profile=SLOW_LINKS, **settings
    )
    queues = []

    def watch() -> ProcessGenerator:
        while True:
            queues.append(max(link.free_ns for machine in world.machines for link in machine.links) - world.env.now)
            yield world.env.timeout(50 * MS)

    world.env.spawn(watch())
    world.run()
    return world, max(queues) / MS


@pytest.mark.parametrize("protocol", slow_except(PROTOCOLS, "raft"))
@pytest.mark.parametrize(
    "link", slow_except([[], ["dropping-link:p4|*@7+8"], ["reordering-link:p4|*@7+8"]], []), ids=str
)
def test_catch_up_that_no_quorum_needs_does_not_delay_clients(protocol: str, link: list[str]) -> None:
    world, queue_ms = on_slow_links(protocol, ["crash:p4@1+6", *link], 30, duration_s=20.0)
    latency_ns = operations_of(world).latency_ns
    assert 0 < latency_ns.min() <= latency_ns.max() < 100 * MS
    assert 150 < queue_ms < 800
    assert len(world.machines[4].context._store) > len(latency_ns) - 10


@pytest.mark.slow
@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize(
    ("faults", "limit_ms"),
    [([], 60), (["crash:p1,p2@1"], 60), (["crash:p4@1+2", "slow-link:p4|*@1,delay=2 s"], 800)],
    ids=["healthy", "two down", "one slow"],
)
def test_saturated_links_hold_back_clients(protocol: str, faults: list[str], limit_ms: int) -> None:
    """The links carry about 120 writes per second."""
    world, queue_ms = on_slow_links(protocol, faults, 250, duration_s=8.0, drain_s=0.0, client_timeout_ms=60_000.0)
    assert queue_ms < limit_ms
    assert (operations_of(world).answered_ns > 4 * SECOND_NS).sum() > 4 * 55


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
@pytest.mark.parametrize("clients", [(0,), (0, 1)])
def test_a_long_queue_does_not_delay_the_first_response_of_a_new_leader(
    protocol: str, clients: tuple[int, ...]
) -> None:
    """The requests of 40 s wait at two replicas, which then propose or forward them."""
    world = loaded(
        protocol, ["crash:p2,p3,p4@1+40"], geography=geography(MATRIX, clients), duration_s=45.0,
        workload=Workload(rate=10, size=1_000_000, conflict=0), client_timeout_ms=60_000.0,
    )  # fmt: skip
    world.run()
    answered_ns = operations_of(world).answered_ns
    _, (elected_ns, _) = world.elections
    assert answered_ns.min() > 0
    assert np.min(answered_ns[answered_ns > elected_ns]) - elected_ns < 600 * MS
