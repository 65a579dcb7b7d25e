"""The option ``wait_for_fast_quorum`` of EPaxos, and replayed messages of its quorum reads."""

import pytest
from epaxos_cluster import EPaxosCluster, get, put

from consensus_bench.protocols.epaxos.messages import Accept, PreAccept, PreAcceptOk, PreAcceptReply
from consensus_bench.protocols.epaxos.quorum_reads import ReadQuery, ReadReply


def conflicting_majority(wait: bool, **missing: int) -> EPaxosCluster:
    """Four of seven replicas vote on a command of replica 0, and the vote of 1 differs. A fast quorum is five."""
    cluster = EPaxosCluster(7, wait_for_fast_quorum=wait)
    for name, mask in missing.items():
        setattr(cluster.replicas[0], name, mask)
    cluster.request(1, put(1))
    cluster.drop()
    cluster.request(0, put(2))
    cluster.settle(keep=lambda source, to, message: to > 3 or type(message) not in VOTING)
    return cluster


VOTING = (PreAccept, PreAcceptOk, PreAcceptReply)


@pytest.mark.parametrize("wait", [False, True])
def test_the_slow_path_waits_for_the_fast_quorum(wait):
    cluster = conflicting_majority(wait)
    assert bool(cluster.in_flight(Accept)) != wait
    cluster.deliver(PreAccept, 0, 4)
    cluster.deliver(PreAcceptOk, 4, 0)
    assert cluster.in_flight(Accept)


@pytest.mark.parametrize("kind", ["suspected", "overdue"])
@pytest.mark.parametrize(("mask", "waits"), [(0b1100000, True), (0b1110000, False)])
def test_no_wait_for_a_fast_quorum_that_needs_an_unresponsive_replica(kind, mask, waits):
    assert bool(conflicting_majority(True, **{kind: mask}).in_flight(Accept)) != waits


def test_the_wait_ends_at_the_retry_timeout():
    cluster = conflicting_majority(True)
    cluster.crash(4, 5, 6)
    cluster.timer(0, "tick", cluster.replicas[0].retry_ticks)
    assert cluster.in_flight(Accept)


@pytest.mark.parametrize("restart", [None, "keep", "lose"])
def test_replayed_replies_release_no_quorum_read(restart):
    cluster = EPaxosCluster(3, reads="quorum")
    cluster.request(2, get(7))
    cluster.deliver(ReadQuery)
    old = [packet for packet in cluster.messages if type(packet[2]) is ReadReply]
    cluster.settle()
    if restart == "keep":
        cluster.crash(2)
        cluster.restart(2)
    elif restart == "lose":
        cluster.lose_disk(2)
    cluster.pass_time(3)
    cluster.request(0, put(1))
    cluster.settle(keep=lambda source, to, message: to == 2)
    assert (0, put(1)) in cluster.responses
    cluster.request(2, get(8))
    cluster.messages = old * 2
    cluster.settle()
    assert (2, get(8)) not in cluster.responses
    cluster.pass_time(6)
    assert cluster.read_results[-1] == (2, get(8), 1)
