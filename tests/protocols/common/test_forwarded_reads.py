"""After a leader change, all outstanding reads are resubmitted, even if one client has several in flight."""

from typing import Any

import pytest
from raft_network import MS, RaftNetwork

from consensus_bench.contract import Command
from consensus_bench.protocols.common.forwarded_reads import ReadsAnswered
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.raft import Raft

READS = [Command(7, sequence, "get", "x") for sequence in range(1, 7)]
pytestmark = pytest.mark.parametrize(("protocol", "reads"), [(Raft, "index"), (Raft, "lease"), (MultiPaxos, "lease")])


def completed_at(network: RaftNetwork, me: int) -> list[Command]:
    return [command for replica, command in network.responses if replica == me]


@pytest.mark.parametrize("successor", [1, 2])
def test_exactly_the_outstanding_reads_go_to_the_next_leader(protocol: Any, reads: str, successor: int) -> None:
    network = RaftNetwork(protocol, reads=reads)
    network.elect(0)
    network.submit(1, *READS[:2])
    network.exchange()
    network.run_heartbeats(0)
    network.submit(1, *READS[2:])
    network.exchange(among=())
    network.elect(successor, among=(1, 2))
    assert (completed_at(network, 0), completed_at(network, successor)) == (READS[:2], READS[2:])


def test_reads_pending_at_a_deposed_leader_complete(protocol: Any, reads: str) -> None:
    network = RaftNetwork(protocol, 5, reads=reads)
    network.elect(0)
    network.now_ns += 2000 * MS
    network.submit(0, *READS[:3])
    network.submit(1, *READS[3:])
    network.exchange(among=(0, 1))
    network.fire(0, "heartbeat")
    assert not network.in_flight(ReadsAnswered)
    network.exchange(among=())
    network.elect(2)
    assert set(completed_at(network, 2)) == set(READS)
