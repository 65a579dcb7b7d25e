"""The guide's variant of Raft, docs/examples/tie_break.py, against schedules that split votes or starve elections."""

from pathlib import Path

import pytest
from raft_network import MS, RaftNetwork

import consensus_bench
from consensus_bench.contract.registry import find_protocol
from consensus_bench.protocols.raft import Raft

SPEC = f"{Path(__file__).parents[3] / 'docs/examples/tie_break.py'}:TieBreakRaft"
TieBreakRaft = find_protocol(SPEC)


def leaderless(protocol, logs=((1,),) * 5):
    network = RaftNetwork(protocol, 5)
    network.restart_with_logs(logs)
    network.now_ns += 3000 * MS
    return network


def step(network, links):
    """Deliver the messages in flight on the one-way ``links``, in that order, and drop the others."""
    packets, network.world.in_flight[:] = network.world.in_flight[:], []
    for link in (*links, *((me, me) for me in range(5))):
        for packet in packets:
            if packet[:2] == link:
                network.world.in_flight.insert(0, packet)
                network.deliver(*link, type(packet[2]))


def run(network, links):
    while network.world.in_flight:
        step(network, links)


def both_ways(*pairs):
    return [link for a, b in pairs for link in ((a, b), (b, a))]


@pytest.mark.parametrize(
    ("protocol", "log_of_0", "leaders"), [(Raft, (1,), []), (TieBreakRaft, (1,), [3]), (TieBreakRaft, (1, 1), [0])]
)
def test_simultaneous_timeouts(protocol, log_of_0, leaders):
    """Server 4 is down. 0 and 3 time out together; 1 hears 0 first, and 2 hears 3 first."""
    network = leaderless(protocol, [log_of_0, *[(1,)] * 4])
    network.fire(0, "election")
    network.fire(3, "election")
    run(network, both_ways((0, 3), (0, 1), (3, 2), (0, 2), (3, 1)))
    assert network.leaders() == leaders


def test_a_deaf_higher_rival_costs_one_timeout():
    """Server 4 receives nothing, and its PreVote always overtakes the replies to that of 0."""
    network = leaderless(TieBreakRaft)
    links = [(4, 0), (4, 1), (4, 2), *both_ways((0, 1), (0, 2))]
    leaders = []
    for _ in range(2):
        network.fire(0, "election")
        network.fire(4, "election")
        run(network, links)
        leaders.append(network.leaders())
    assert leaders == [[], [0]]


def test_a_deaf_rival_restarts_a_followers_timer_once():
    network = leaderless(TieBreakRaft)
    timers, restarted = network.world.servers[1].timers, []
    for _ in range(3):
        timers.clear()
        network.fire(4, "election")
        run(network, [(4, 1)])
        restarted.append("election" in timers)
    assert restarted == [True, False, False]


def test_a_higher_rival_without_a_quorum_still_votes():
    """Only 0 reaches a majority, which includes the pre-candidate 4."""
    network = leaderless(TieBreakRaft)
    for _ in range(2):
        network.fire(4, "election")
        network.fire(0, "election")
        run(network, both_ways((0, 4), (0, 1)))
    assert network.leaders() == [0]


def test_nobody_yields_while_the_leader_is_heard():
    network = RaftNetwork(TieBreakRaft, 5)
    network.elect(0)
    network.fire(4, "election")
    network.exchange()
    assert [network.replica(me).leader for me in range(4)] == [0] * 4


@pytest.mark.parametrize("restarts", [False, True])
def test_a_candidate_that_yields_keeps_its_vote(restarts):
    """0 campaigns in term 2, and yields to the next PreVote of 3, which has voted for it."""
    network = leaderless(TieBreakRaft)
    network.fire(0, "election")
    for _ in range(2):
        step(network, both_ways((0, 1), (0, 2)))
    step(network, [(0, 3)])
    assert network.replica(0).role == "candidate"
    network.fire(3, "election")
    run(network, [(3, 0)])
    if restarts:
        network.crash(0)
    server = network.replica(0)
    assert (server.role, server.current_term, server.voted_for) == ("follower", 2, 0)


@pytest.mark.slow
@pytest.mark.xslow
def test_the_variant_passes_a_soak(tmp_path):
    result = consensus_bench.soak(SPEC, runs=3, jobs=1, out=tmp_path / "soak")
    assert result.ok
