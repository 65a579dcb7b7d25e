"""EPaxos quorum reads use no instance, write nothing to disk and are never stale."""

import epaxos_mutants as mutants
import pytest
from epaxos_cluster import EPaxosCluster, get, put

from consensus_bench.checking.random_runs import Faults, Load, run_seeds
from consensus_bench.contract import Message
from consensus_bench.contract.steps import Deliver
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.epaxos.messages import Accept, AcceptOk, Commit, Executed, PreAccept, PreAcceptReply
from consensus_bench.protocols.epaxos.numbering import EPOCH_SIZE
from consensus_bench.protocols.epaxos.quorum_reads import ReadQuery, ReadReply


def test_a_read_takes_one_round_trip_and_no_instance_and_no_write_depends_on_it() -> None:
    cluster = EPaxosCluster(3, reads="quorum")
    cluster.request(0, put(1))
    cluster.settle()
    disks = [dict(disk) for disk in cluster.disks]
    cluster.request(2, get(2))
    assert not cluster.read_results
    cluster.deliver(ReadQuery, 2, 1)
    cluster.deliver(ReadReply, 1, 2)
    assert cluster.read_results == [(2, get(2), 1)]
    assert cluster.disks == disks
    cluster.request(1, put(3))
    assert cluster.in_flight(PreAccept, 1)[0].deps == (0, -1, -1)  # type: ignore[attr-defined]


@pytest.mark.parametrize("protocol", [EPaxos, mutants.ReadsWithoutQuorum, mutants.ReadsBeforeExecutingWrites])
def test_a_read_waits_for_a_write_completed_elsewhere(protocol: type[EPaxos]) -> None:
    """Replica 0 has responded to the write, but 2 has not received it."""
    cluster = EPaxosCluster(3, protocol, reads="quorum")
    cluster.request(0, put(1))
    cluster.settle(keep=lambda s, t, m: t == 2)
    assert (0, put(1)) in cluster.responses
    cluster.request(2, get(2))
    cluster.settle(keep=lambda s, t, m: not isinstance(m, (ReadQuery, ReadReply)))
    if protocol is not EPaxos:
        assert cluster.read_results == [(2, get(2), None)], "the mutant's read is stale"
        return
    assert not cluster.read_results
    cluster.settle()
    assert cluster.read_results == [(2, get(2), 1)]


def test_recovery_of_a_write_unblocks_a_read() -> None:
    cluster = EPaxosCluster(3, reads="quorum")
    cluster.request(1, put(5))
    cluster.deliver(PreAccept, 1, 2)
    cluster.crash(1)
    cluster.drop()
    cluster.request(2, get(2))
    cluster.settle()
    assert not cluster.read_results
    cluster.pass_time(sweeps=6)
    assert cluster.read_results == [(2, get(2), 5)]


@pytest.mark.parametrize("protocol", [EPaxos, mutants.CountsStaleReadReplies])
def test_queries_are_retransmitted_and_stale_replies_ignored(protocol: type[EPaxos]) -> None:
    cluster = EPaxosCluster(3, protocol, reads="quorum")
    cluster.request(2, get(2))
    old = cluster.in_flight(ReadQuery, 2, 0)[0]
    cluster.drop()
    cluster.request(2, get(2))
    assert not cluster.messages, "the read is already in flight"
    replica = cluster.replicas[2]
    for _ in range(replica.retry_ticks - 1):
        cluster.timer(2, "tick")
        assert not cluster.in_flight(ReadQuery, 2, 0), "the query has not timed out"
    cluster.timer(2, "tick")
    assert cluster.in_flight(ReadQuery, 2, 0) == [old]
    cluster.crash(2)
    cluster.clocks_ns[2] += 1
    cluster.restart(2)
    cluster.request(2, get(3))
    cluster.feed(2, Deliver(0, ReadReply(old.process, old.round, (-1,) * 3)))  # type: ignore[attr-defined]
    assert bool(cluster.read_results) == (protocol is not EPaxos)
    cluster.settle()
    assert cluster.read_results == [(2, get(3), None)]


def test_a_read_waits_for_a_write_recovered_from_the_toq_queue() -> None:
    """Replica 1 recovers and completes a write with the vote of its leader 0, which still has the PreAccept queued. A
    read on 2 then queries 0."""
    for protocol in (EPaxos, mutants.QueuedCommandNotIndexed):
        cluster = EPaxosCluster(3, protocol, rules="sosp13", toq=True, reads="quorum")
        cluster.request(0, put(1))
        cluster.deliver(PreAccept, 0, 1)
        cluster.timer(1, "open")
        cluster.request(1, put(1))
        cluster.drop()
        cluster.recover_with(1, (0, 0), 0)
        cluster.settle(keep=lambda s, t, m: t == 2 or isinstance(m, Commit))
        assert cluster.responses == [(1, put(1))]
        cluster.request(2, get(2))
        cluster.settle(keep=lambda s, t, m: not isinstance(m, (ReadQuery, ReadReply)))
        assert cluster.read_results == ([] if protocol is EPaxos else [(2, get(2), None)]), "the mutant's read is stale"


def test_a_read_is_not_starved_by_continuous_writes() -> None:
    """Replica 0 submits a write on every tick and each commits three ticks later, so some are always in flight."""
    cluster = EPaxosCluster(3, reads="quorum")
    in_flight: list[list[tuple[int, int, Message]]] = []
    for sequence in range(1, 10):
        cluster.request(0, put(1, sequence=sequence))
        cluster.deliver(PreAccept, 0, 1)
        in_flight.append(cluster.messages)
        cluster.messages = in_flight.pop(0) if len(in_flight) > 3 else []
        cluster.settle()
        if sequence == 1:
            cluster.request(2, get(2))
        cluster.timer(2, "tick")
        cluster.settle()
        assert bool(cluster.read_results) == (sequence >= 4)


def test_waiting_reads_of_a_key_share_one_retry() -> None:
    """Otherwise, queries would overload a large cluster while a write is being recovered."""
    cluster = EPaxosCluster(3, reads="quorum")
    cluster.request(1, put(9))
    cluster.deliver(PreAccept, 1, 0)
    cluster.drop()
    for client in range(4):
        cluster.request(2, get(client))
    cluster.settle()
    assert not cluster.read_results
    retry_ticks = cluster.replicas[2].retry_ticks
    for tick in range(1, 3 * retry_ticks + 1):
        cluster.timer(2, "tick")
        assert len(cluster.in_flight(ReadQuery, 2, 0)) == (tick % retry_ticks == 0)
        cluster.settle()
    cluster.pass_time(sweeps=14)
    assert len(cluster.read_results) == 4 and {value for _, _, value in cluster.read_results} <= {None, 9}


def test_an_awaited_write_is_fetched_from_a_live_peer() -> None:
    """Replica 0 missed a write that both peers report as executed. One of them is down."""
    for down in (1, 2):
        cluster = EPaxosCluster(3, reads="quorum")
        cluster.request(1, put(1))
        cluster.settle(keep=lambda s, t, m: t == 0)
        for _ in range(3):
            for r in (1, 2):
                cluster.timer(r, "tick")
            cluster.settle(keep=lambda s, t, m: t == 0 and not isinstance(m, Executed))
        cluster.drop()
        cluster.crash(down)
        cluster.request(0, get(2))
        cluster.settle()
        assert not cluster.read_results
        cluster.pass_time(sweeps=6)
        assert cluster.read_results == [(0, get(2), 1)]


def test_a_read_during_repair_is_deferred() -> None:
    cluster = EPaxosCluster(3, reads="quorum")
    cluster.request(0, put(1))
    cluster.settle()
    cluster.lose_disk(1)
    for _ in range(2):
        cluster.request(1, get(2))
    cluster.pass_time(sweeps=4)
    assert not cluster.replicas[1].repair.lost_state
    assert cluster.read_results == [(1, get(2), 1)] and (1, get(2)) in cluster.responses
    assert cluster.replicas[1].next_number == EPOCH_SIZE + 1 and not cluster.replicas[1].live


@pytest.mark.slow
@pytest.mark.parametrize("rules", ["star", "sosp13"])
def test_random_schedules_with_quorum_reads(rules: str) -> None:
    faults = Faults(timer=0.15, late=0.1, crash=0.03, restart=0.08, sync=0.15, steps=500, damage=0.3)
    summary = run_seeds(
        EPaxos, range(6), settings={"rules": rules, "reads": "quorum"}, faults=faults, load=Load(reads=0.5, keys=2)
    )
    assert summary.answers


def test_a_read_waits_for_a_write_committed_on_the_slow_path() -> None:
    """Replica 0 has committed the write and 1 has accepted it. A read on 2 queries 1 and must wait."""
    cluster = EPaxosCluster(3, reads="quorum")
    cluster.request(1, put(8))
    cluster.drop()
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.deliver(PreAcceptReply, 1, 0)
    cluster.deliver(Accept, 0, 1)
    cluster.deliver(AcceptOk, 1, 0)
    cluster.drop(PreAccept, PreAcceptReply)
    assert cluster.in_flight(Commit, 0)
    cluster.request(2, get(2))
    cluster.deliver(ReadQuery, 2, 1)
    cluster.deliver(ReadReply, 1, 2)
    assert not cluster.read_results
    cluster.deliver(Commit, 0)
    cluster.pass_time(sweeps=14)
    assert len(cluster.read_results) == 1 and cluster.read_results[0][2] in (1, 8)
