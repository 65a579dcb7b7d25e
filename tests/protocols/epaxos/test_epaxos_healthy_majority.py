"""One deaf, slow or lagging EPaxos replica costs the others about one election timeout at most."""

import pytest
from epaxos_cluster import MS, EPaxosCluster, get, put
from fault_worlds import MATRIX, loaded
from worlds import geography

from consensus_bench.contract.context import SEND, SEND_UNSYNCED
from consensus_bench.contract.steps import Deliver
from consensus_bench.measure.execution import run_and_check
from consensus_bench.protocols.epaxos.core import BLOCKING_SWEEPS
from consensus_bench.protocols.epaxos.messages import (
    Accept,
    Commit,
    Committed,
    Executed,
    Fetch,
    PreAccept,
    PreAcceptOk,
    PreAcceptReply,
    Recover,
)
from consensus_bench.protocols.epaxos.quorum_reads import ReadQuery
from consensus_bench.simulation.workload import Workload

LINE = tuple(tuple(abs(a - b) * 10 * MS for b in range(5)) for a in range(5))


def tick(cluster, times, deaf=()):
    for _ in range(times):
        for r in cluster.up():
            cluster.timer(r, "tick")
        cluster.settle(keep=lambda source, to, message: to in deaf)
        cluster.drop()


@pytest.mark.parametrize("batch_size", [1, 2])
def test_peers_ignore_a_deaf_replica_until_it_hears_again(batch_size):
    cluster = EPaxosCluster(3, batch_size=batch_size)
    tick(cluster, 20, deaf=[0])
    assert cluster.replicas[1].isolation.peers == 0
    tick(cluster, 1, deaf=[0])
    cluster.timer(1, "sweep")
    assert cluster.replicas[1].suspected == 0b001
    for client in (1, 2):
        cluster.request(0, put(client))
    cluster.begin_recovery(0, (2, 0))
    cluster.settle()
    assert cluster.replicas[1].live == cluster.replicas[2].live == {}
    tick(cluster, 12)
    cluster.timer(1, "sweep")
    assert (cluster.replicas[1].suspected, cluster.responses) == (0, [(0, put(1)), (0, put(2))])


def test_replicas_that_are_all_isolated_resume_when_the_partition_heals():
    cluster = EPaxosCluster(5)
    tick(cluster, 22, deaf=range(5))
    tick(cluster, 1)
    assert cluster.replicas[0].isolation.peers == 0b11110
    tick(cluster, 1)
    cluster.request(0, put(1))
    cluster.settle()
    assert cluster.responses == [(0, put(1))]


@pytest.mark.parametrize(
    ("options", "command", "own_is_slow", "recovered"),
    [
        ({}, put(2), False, True),
        ({"reads": "quorum"}, get(2), False, True),
        ({}, put(2, "other"), False, False),
        ({}, put(2), True, False),
    ],
)
def test_a_slow_leader_is_preempted_only_by_a_prompt_replica_that_it_blocks(options, command, own_is_slow, recovered):
    cluster = EPaxosCluster(3, **options)
    cluster.request(0, put(1))
    cluster.request(1, command)
    cluster.settle(keep=lambda source, to, message: to == 0)
    if own_is_slow:
        cluster.request(1, put(3, "third"))
    cluster.sweeps(1, BLOCKING_SWEEPS - 1, alive=(0, 2))
    assert not cluster.in_flight(Recover)
    cluster.sweeps(1, 1, alive=(0, 2))
    assert [message.instance for message in cluster.in_flight(Recover, to=2)] == [(0, 0)] * recovered


@pytest.mark.parametrize("slow", [put(3, "third"), get(3, "third")])
def test_a_replica_that_was_slow_itself_preempts_nobody_for_a_while(slow):
    cluster = EPaxosCluster(3, reads="quorum")
    cluster.request(1, slow)
    cluster.sweeps(1, 2, alive=(0, 2))
    cluster.settle()
    cluster.request(0, put(1))
    cluster.request(1, put(2))
    cluster.settle(keep=lambda source, to, message: to == 0)
    cluster.sweeps(1, 2 * BLOCKING_SWEEPS, alive=(0, 2))
    assert cluster.in_flight(Recover) == []


@pytest.mark.parametrize(("leader", "effect"), [(0, SEND), (2, SEND_UNSYNCED)])
def test_a_read_reply_names_an_own_write_only_once_it_is_durable(leader, effect):
    cluster = EPaxosCluster(3, reads="quorum")
    cluster.request(leader, put(1))
    cluster.settle(keep=lambda source, to, message: to == leader)
    assert [tag for tag, _, _ in cluster.feed(0, Deliver(1, ReadQuery(0, 1, "k")))] == [effect]


def conflicting_proposal(cluster, sequence):
    """Let a majority without the common replica 2 vote on a command of replica 0. Return whether phase 2 starts."""
    cluster.drop()
    cluster.request(0, put(2, sequence=sequence))
    for voter in (1, 3):
        cluster.deliver(PreAccept, 0, voter)
    cluster.deliver(PreAcceptReply, 1, 0)
    cluster.deliver(PreAcceptOk, 3, 0)
    return bool(cluster.in_flight(Accept, 0))


def test_the_wait_for_the_common_replica_is_bounded_and_stops_after_repeated_misses():
    cluster = EPaxosCluster(5, delay_ns=LINE, write_ns=MS)
    cluster.request(1, put(1))
    for sequence in (1, 2, 3):
        assert not conflicting_proposal(cluster, sequence)
        assert cluster.timers[0]["common"] == (5 * MS, 5 * MS), "a tenth of the 40 ms round trip, and a disk write"
        cluster.timer(0, "common")
        assert cluster.in_flight(Accept, 0)
    assert conflicting_proposal(cluster, 4)
    cluster.sweeps(0, 1, alive=(1, 2, 3, 4))
    assert not conflicting_proposal(cluster, 5)


def test_each_proposal_has_its_own_deadline_for_the_common_replica():
    cluster = EPaxosCluster(5, delay_ns=LINE, write_ns=MS)
    cluster.request(1, put(1))
    conflicting_proposal(cluster, 1)
    cluster.clocks_ns[0] = 2 * MS
    conflicting_proposal(cluster, 2)
    cluster.clocks_ns[0] = 5 * MS
    cluster.timer(0, "common")
    assert [message.instance for message in cluster.in_flight(Accept, 0, 1)] == [(0, 0)]
    assert cluster.timers[0]["common"] == (2 * MS, 2 * MS)


@pytest.mark.slow
def test_one_fetch_covers_a_chunk_of_small_commands_except_those_held():
    cluster = EPaxosCluster(3)
    for number in range(1000):
        commit = Commit((0, number), put(number, str(number)), (-1, -1, -1), 0)
        for r in (0, 1) if number >= 990 else (0,):
            cluster.feed(r, Deliver(2, commit))
    cluster.feed(1, Deliver(0, Executed((999, -1, -1))))
    cluster.timer(1, "tick", 2)
    cluster.deliver(Fetch)
    [chunk] = cluster.in_flight(Committed)
    assert ([commit.instance[1] for commit in chunk.commits], chunk.more) == (list(range(990)), False)


def latencies_ms(fault, workload, clients, **changes):
    """Return the latencies at the sites other than p0."""
    world = loaded("epaxos", [fault], workload=workload, geography=geography(MATRIX, clients=clients), **changes)
    result = run_and_check(world)
    operations = result.operations
    assert [check for check in result.checks if check.verdict == "violated"] == []
    healthy = operations.site != (clients.index(0) if 0 in clients else -1)
    due, responded = operations.due_ns[healthy], operations.answered_ns[healthy]
    assert (responded >= 0).all()
    return (responded - due) / MS


@pytest.mark.slow
@pytest.mark.parametrize("options", [{}, {"batch_size": 4}, {"thrifty": True}, {"reads": "quorum"}], ids=str)
@pytest.mark.parametrize("fault", ["partition:replicas>p0@1", "slow-fsync:p0@1,factor=1,delay=900 ms"])
def test_a_deaf_or_slow_replica_delays_other_sites_by_about_one_election_timeout(fault, options):
    workload = Workload(rate=50, conflict=50.0, reads=0.3)
    changes = {"options": options, "duration_s": 8.0, "client_timeout_ms": 5000.0}
    assert latencies_ms(fault, workload, (0, 1, 2, 3, 4), **changes).max() < 3000
