"""Gray failures of a leader: a stalled disk, and one-way or partial partitions.

Failover takes about as long as after a crash, and the new leader stays in place during and after the fault.
"""

import numpy as np
import pytest
from fault_worlds import loaded

from consensus_bench.measure.execution import run_and_check
from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import SECOND_NS

FAULTS = {
    "the leader's disk stalls": "stalling-disk:leader@2+4",
    "each fsync takes longer than a timeout": "slow-fsync:leader@2+4,factor=1,delay=1.5 s",
    "the leader cannot receive": "partition:replicas>leader@2+4",
    "the leader cannot send": "partition:leader>replicas@2+4",
    "the leader reaches only one follower of four": "partition:p0|p2,p3,p4@2+4",
}


def checked_world(protocol: str, fault: str) -> World:
    world = loaded(protocol, [fault])
    result = run_and_check(world)
    assert {check.verdict for check in result.checks} == {"holds"}
    return world


def longest_outage_s(world: World) -> float:
    """Return the longest interval under load without any response."""
    answered = operations_of(world).answered_ns
    return float(np.diff(np.sort(answered[(answered > 0) & (answered < 10 * SECOND_NS)])).max()) / SECOND_NS


@pytest.mark.parametrize("fault", FAULTS.values(), ids=FAULTS)
@pytest.mark.parametrize("protocol", ["multi-paxos", "raft"])
@pytest.mark.slow
def test_failover_is_fast_and_stable(protocol: str, fault: str) -> None:
    world = checked_world(protocol, fault)
    [(_, first), (at_ns, second)] = world.elections
    assert (first, second != 0) == (0, True)
    assert at_ns < 4.2 * SECOND_NS, "the longest timeout is 2 s, and an election takes about 100 ms"
    assert longest_outage_s(world) < 2.3


@pytest.mark.parametrize("protocol", ["multi-paxos", "raft"])
@pytest.mark.parametrize(
    "fault", ["stalling-disk:p2@2+4", "partition:replicas>p2@2+4", "partition:p0|p2@2+4", "slow-fsync:p0@2+4,factor=10"]
)
@pytest.mark.slow
def test_a_working_leader_is_not_replaced(protocol: str, fault: str) -> None:
    """A faulty follower, a faulty link to one follower or a merely slow leader disk causes no election."""
    assert checked_world(protocol, fault).elections[1:] == []
