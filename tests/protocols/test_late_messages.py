"""Written schedules for pre-vote rejections that wait for the disk, repeated delegations and stale echoes."""

import pytest
from epaxos_cluster import EPaxosCluster, put
from paxos_network import Network, damage_disk
from raft_network import MS, A, B, RaftNetwork

from consensus_bench.protocols.atlas import Atlas, Echo
from consensus_bench.protocols.epaxos.delegation import Delegate
from consensus_bench.protocols.epaxos.messages import PreAccept
from consensus_bench.protocols.raft import Raft
from consensus_bench.protocols.raft.etcd import RaftEtcd
from consensus_bench.protocols.raft.hashicorp import RaftHashicorp

PRESETS = [Raft, RaftEtcd, RaftHashicorp]


def with_stalled_candidate(protocol):
    """Server 0 has led and is cut off. Server 1 has begun term 2, which its disk has not recorded."""
    network = RaftNetwork(protocol, 5, polled_timeouts=False, sticky_leader=False)
    network.elect(0)
    network.submit(0, A)
    network.exchange()
    network.stalled_disks.add(1)
    network.elect(1, among=(1, 2, 3, 4))
    assert [network.replica(me).current_term for me in range(5)] == [1, 2, 1, 1, 1]
    return network


@pytest.mark.parametrize("protocol", PRESETS)
@pytest.mark.parametrize("ending", ["resumes", "restarts", "loses its disk"])
def test_a_bare_majority_elects_without_the_rejection_of_a_stalled_candidate(protocol, ending):
    network = with_stalled_candidate(protocol)
    network.elect(2, among=(1, 2, 3, 4))
    assert (network.replica(2).role, network.replica(2).current_term) == ("leader", 2)

    if ending == "resumes":
        network.stalled_disks.clear()
    elif ending == "restarts":
        network.crash(1)
    else:
        damage_disk(network, 1)
    network.submit(2, B)
    network.exchange()
    network.run_heartbeats(2)
    assert network.leaders() == [2]
    assert (2, B) in network.responses


@pytest.mark.parametrize("protocol", PRESETS)
def test_the_only_eligible_server_learns_the_term_once_the_rejecting_disk_resumes(protocol):
    """Server 0 has the longer log, and server 1 the higher term. Server 2 is gone, so both are needed."""
    network = RaftNetwork(protocol, 3, polled_timeouts=False, sticky_leader=False)
    network.restart_with_logs([[1, 1], [1], [1]])
    network.stalled_disks.add(1)
    network.elect(1, among=(1, 2))
    network.elect(0, among=(0, 1))
    assert (network.replica(0).current_term, network.leaders()) == (1, [])

    network.stalled_disks.clear()
    for _ in range(2):
        network.elect(0, among=(0, 1))
    assert network.leaders() == [0]


@pytest.mark.parametrize("snapshot_every", [0, 1])
def test_a_request_that_is_delegated_again_executes_once(snapshot_every):
    cluster = EPaxosCluster(3, snapshot_every=snapshot_every)
    command = put(1)

    def delegate(to=1):
        cluster.messages.append((0, to, Delegate(command)))
        cluster.deliver(Delegate)

    delegate()
    delegate()
    assert len(cluster.in_flight(PreAccept, to=2)) == 1

    cluster.deliver(PreAccept)
    cluster.crash(1)
    cluster.drop()
    cluster.restart(1)
    delegate()
    delegate(to=2)
    cluster.pass_time(8)
    assert list(cluster.committed[0].values()).count(command) == 2

    cluster.crash(1)
    cluster.restart(1)
    delegate()
    cluster.pass_time(8)
    assert [executed.count(command) for executed in cluster.executed] == [1, 1, 1]
    assert cluster.stores[0] == cluster.stores[1] == cluster.stores[2]


def test_an_echo_from_before_a_restart_does_not_hide_a_silent_atlas_peer():
    network = Network(Atlas, 5, start_ns=60_000 * MS)
    network.fire(0, "tick")
    network.exchange(keep=Echo)
    network.now_ns = 1000 * MS
    network.crash(0)
    network.exchange()

    for _ in range(5):
        network.now_ns += 100 * MS
        network.fire(0, "tick")
        network.exchange(among=(0, 2, 3, 4))
    assert [number for number, peer in network.replica(0).peers.items() if peer.is_late] == [1]
