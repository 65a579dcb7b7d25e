"""Thrifty quorums in Raft and Multi-Paxos."""

from collections import Counter

import pytest
from checking_helpers import slow_except
from fault_worlds import MATRIX, loaded
from loaded_runs import latencies_ms
from paxos_network import Network, put
from worlds import geography

from consensus_bench.checking.random_runs import run_seeds
from consensus_bench.protocols.multi_paxos import MultiPaxos
from consensus_bench.protocols.raft import Raft
from consensus_bench.simulation.workload import Workload

both_protocols = pytest.mark.parametrize("protocol", [Raft, MultiPaxos])


def heartbeat(network):
    network.fire(0, "heartbeat")
    network.exchange()


def with_leader(protocol, size=5, **options):
    network = Network(protocol, size, 0, thrifty=True, **options)
    network.exchange()
    heartbeat(network)
    return network


def commit(network, command):
    """Commit a command. Return the followers that received messages and those that sent any, with one item per
    message."""
    network.submit(0, command)
    links = []
    while network.world.in_flight:
        source, to, message = network.world.in_flight[0]
        links.append((source, to))
        network.deliver(source, to, type(message))
    assert network.responses[-1] == (0, command)
    return sorted(to for _, to in links if to), sorted(source for source, _ in links if source)


@pytest.mark.parametrize(
    ("protocol", "options", "replies"),
    [
        (Raft, {}, 2),
        (Raft, {"first_members": 3}, 1),
        (MultiPaxos, {}, 2),
        (MultiPaxos, {"phase1_quorum": 2, "phase2_quorum": 4}, 3),
        (MultiPaxos, {"phase1_quorum": 5, "phase2_quorum": 1}, 0),
    ],
)
def test_everyone_learns_from_one_message_and_only_a_quorum_replies(protocol, options, replies):
    network = with_leader(protocol, **options)
    receivers, senders = commit(network, put(1))
    assert (receivers, len(senders)) == ([1, 2, 3, 4], replies)
    heartbeat(network)
    assert all(network.replica(r).sessions.executed(put(1)) for r in range(5))


@both_protocols
def test_equally_near_followers_take_turns(protocol):
    network, replies = with_leader(protocol, 7), Counter()
    for sequence in range(1, 7):
        heartbeat(network)
        replies.update(commit(network, put(sequence))[1])
    assert replies == dict.fromkeys(range(1, 7), 3)


@both_protocols
def test_a_new_leader_does_not_wait_for_its_dead_predecessor(protocol):
    network = with_leader(protocol, 3)
    network.fire(2, "election")
    network.exchange(among=(1, 2))
    network.submit(2, put(1))
    network.exchange(among=(1, 2))
    assert network.responses == [(2, put(1))]


def test_flow_control_does_not_pause_a_raft_follower_outside_the_quorum():
    network = with_leader(Raft, window=16)
    for sequence in range(1, 40):
        assert commit(network, put(sequence))[0] == [1, 2, 3, 4]


@both_protocols
@pytest.mark.parametrize(
    "fault", slow_except(["crash:p1@1", "stalling-disk:p1@1+9", "slow-cpu:p1@1+9,factor=6000"], "crash:p1@1")
)
@pytest.mark.parametrize(("after_s", "limit_ms"), [(0.5, 400), (1.6, 80)])
def test_the_leader_routes_around_a_bad_follower(protocol, fault, after_s, limit_ms):
    world = loaded(
        protocol.name, [fault], options={"thrifty": True}, geography=geography(MATRIX, (0,)), duration_s=2.5,
        workload=Workload(rate=50),
    )  # fmt: skip
    assert latencies_ms(world, after_s).max() < limit_ms


@pytest.mark.parametrize(("protocol", "reads"), [("raft", "index"), ("multi-paxos", "quorum")])
def test_clients_outside_the_quorum_see_no_extra_latency(protocol, reads):
    settings = {"geography": geography(MATRIX, (4,)), "duration_s": 2, "workload": Workload(rate=50, reads=0.5)}
    plain, thrifty = (
        latencies_ms(loaded(protocol, options={"thrifty": on, "reads": reads}, **settings), 0.5) for on in (False, True)
    )
    assert thrifty.mean() < plain.mean() + 1


@both_protocols
def test_random_schedules_with_thrifty_quorums(protocol):
    """``run_seeds`` raises on a violation."""
    run_seeds(protocol.name, range(4), size=5, settings={"thrifty": True})
