"""Under overload the leader's queue grows, and it drains when the load ends."""

import msgspec
import numpy as np
import pytest
from worlds import geography, uniform

from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS, Settings

SLOW = msgspec.structs.replace(find_profile("zero"), name="slow", receive_us=1000.0)
"""At 1 ms per message and up to six messages per command, a leader of five replicas commits about 170 per second."""
CAPACITY, RATE, SECONDS = 170, 320, 12


@pytest.mark.parametrize("protocol", ["multi-paxos", "raft"])
@pytest.mark.slow
def test_a_leader_keeps_its_throughput_at_twice_its_capacity(protocol: str) -> None:
    """Replies that are delayed in the leader's CPU queue must not trigger retransmissions."""
    world = World(
        Settings(
            protocol=protocol, geography=uniform(5, 20.0), workload=Workload(rate=RATE, conflict=0.0), profile=SLOW,
            seed=1, first_leader=0, duration_s=SECONDS, client_timeout_ms=60_000.0,
        )
    )  # fmt: skip
    world.run()
    answered = operations_of(world).answered_ns
    assert np.all(answered >= 0), "every operation eventually gets a response"
    per_second = np.bincount(answered // SECOND_NS)[2:SECONDS]
    assert np.all(per_second >= CAPACITY), per_second


SLOW_STATE_MACHINE = {"execute_us": 3000.0, "receive_us": 125.0, "send_us": 5.0}
"""The leader of three replicas executes for 3 ms and handles messages for 0.4 ms, so it sustains 295 writes/s."""


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["raft", "multi-paxos"])
@pytest.mark.parametrize(("size", "costs"), [(1000, {}), (16, {"link_mbps": 1000.0})], ids=["disk", "link"])
def test_the_queue_of_the_cpu_is_no_backlog_of_the_disk_or_a_link(protocol, size, costs):
    """Otherwise the leader admits nothing after each burst of executions, and takes turns with its follower."""
    profile = msgspec.structs.replace(find_profile("m5-large"), **SLOW_STATE_MACHINE, **costs)
    world = World(
        Settings(
            protocol=protocol, geography=geography([[0, 12, 16], [12, 0, 24], [16, 24, 0]], (0, 1)), profile=profile,
            workload=Workload(rate=400, size=size, conflict=0.0), seed=1, first_leader=0, duration_s=7, drain_s=0,
            client_timeout_ms=60_000.0,
        )
    )  # fmt: skip
    world.run()
    answered = operations_of(world).answered_ns
    assert (answered > SECOND_NS).sum() / 6 == pytest.approx(295, rel=0.07)
