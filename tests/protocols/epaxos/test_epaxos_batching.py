"""EPaxos: batches, the window, and thrifty quorums."""

from collections import Counter

import pytest
from checking_helpers import slow_except
from epaxos_cluster import EPaxosCluster, put
from fault_worlds import MATRIX, loaded
from loaded_runs import large, latencies_ms
from worlds import geography

from consensus_bench.checking.explorer.bounds import Bounds
from consensus_bench.checking.explorer.campaign import explore
from consensus_bench.checking.random_runs import Load, run_seeds
from consensus_bench.contract import ConfigError
from consensus_bench.protocols.epaxos.batching import AcceptBatch, AcceptBatchOk, PreAcceptBatch, PreAcceptBatchReply
from consensus_bench.protocols.epaxos.messages import AcceptOk, Recover, Refused
from consensus_bench.simulation.workload import Workload


def request_all(cluster, r, keys):
    for offset, key in enumerate(keys):
        cluster.request(r, put(10 * r + offset, key))


def settle_and_count(cluster):
    kinds = Counter()
    cluster.settle(keep=lambda source, to, message: kinds.update([type(message).__name__]))
    return kinds


@pytest.mark.parametrize("rules", ["star", "sosp13"])
@pytest.mark.parametrize(("thrifty", "asked"), [(False, 4), (True, 2)])
def test_a_batch_needs_as_many_messages_as_one_command_and_keeps_its_order(rules, thrifty, asked):
    cluster = EPaxosCluster(5, batch_size=4, rules=rules, thrifty=thrifty)
    request_all(cluster, 0, "abab")
    assert settle_and_count(cluster) == {"PreAcceptBatch": asked, "PreAcceptBatchReply": asked, "CommitBatch": 4}
    assert cluster.stores == [{"a": 2, "b": 3}] * 5


@pytest.mark.parametrize(("batch_size", "slow"), [(1, 1), (4, 4)])
def test_one_conflict_sends_the_whole_batch_down_the_slow_path(batch_size, slow):
    cluster = EPaxosCluster(batch_size=batch_size)
    request_all(cluster, 1, "wxyz")
    cluster.drop()
    request_all(cluster, 0, "abcz")
    kinds = settle_and_count(cluster)
    assert [fact for fact, _ in cluster.notes].count("slow_path") == slow
    assert kinds["Accept"] + kinds["AcceptBatch"] == 2
    assert cluster.decision(2, (0, 3))[1][1] == 3


def test_a_partial_batch_is_proposed_when_its_timer_fires():
    cluster = EPaxosCluster(batch_size=8)
    request_all(cluster, 0, "abc")
    assert (cluster.messages, cluster.timers[0]["batch"]) == ([], (0, 0))
    cluster.timer(0, "batch")
    assert [len(batch.commands) for batch in cluster.in_flight(PreAcceptBatch)] == [3, 3]


@pytest.mark.parametrize("rules", ["star", "sosp13"])
def test_a_fast_commit_of_a_batch_is_recovered_instance_by_instance(rules):
    cluster = EPaxosCluster(batch_size=3, rules=rules)
    request_all(cluster, 0, "aba")
    cluster.deliver(PreAcceptBatch, 0, 1)
    cluster.deliver(PreAcceptBatchReply)
    decided = dict(cluster.replicas[0].log[0])
    cluster.crash(0)
    cluster.pass_time(4)
    assert len(decided) == 3
    assert cluster.replicas[2].log[0] == decided


def test_a_batch_is_not_accepted_in_an_instance_with_a_higher_ballot():
    cluster = EPaxosCluster(batch_size=2)
    request_all(cluster, 1, "ab")
    cluster.drop()
    request_all(cluster, 0, "ab")
    cluster.settle(keep=lambda source, to, message: isinstance(message, AcceptBatch))
    cluster.begin_recovery(2, (0, 1))
    cluster.deliver(Recover, 2, 1)
    cluster.deliver(AcceptBatch, 0, 1)
    assert cluster.in_flight(AcceptBatchOk) == []
    assert [[m.instance for m in cluster.in_flight(kind)] for kind in (AcceptOk, Refused)] == [[(0, 0)], [(0, 1)]]


@pytest.mark.parametrize("batch_size", [1, 2])
def test_requests_beyond_the_window_wait_for_a_commit(batch_size):
    cluster = EPaxosCluster(window=2, batch_size=batch_size)
    request_all(cluster, 0, "abcde")
    for completed in (2, 4, 5):
        cluster.settle()
        assert len(cluster.responses) == completed
        cluster.timer(0, "batch")


def test_batching_is_refused_with_timestamp_ordered_queueing():
    with pytest.raises(ConfigError, match="toq"):
        EPaxosCluster(rules="sosp13", toq=True, batch_size=2)


@pytest.mark.parametrize("settings", [{}, {"rules": "sosp13", "window": 3}, {"thrifty": True, "inline_bytes": 0}])
@pytest.mark.slow
def test_random_schedules_with_batches(settings):
    """``run_seeds`` raises on a violation."""
    run_seeds("epaxos", range(12), settings={"batch_size": 3, **settings}, load=Load(commands=24, clients=8))


@pytest.mark.slow
def test_the_model_checker_finds_no_violation_in_a_batch():
    report = explore("epaxos", Bounds(proposers=1, ballots=1, timeouts=0), {"batch_size": 2})
    assert (report.extent, report.trace, report.missing) == ("closed", None, [])


def test_thrifty_quorums_spread_evenly_over_equally_near_peers():
    cluster = EPaxosCluster(7, thrifty=True)
    assert Counter(peer for replica in cluster.replicas for peer in replica.targets) == dict.fromkeys(range(7), 4)


@pytest.mark.parametrize(
    "fault", slow_except(["crash:p1@1", "stalling-disk:p1@1+9", "slow-cpu:p1@1+9,factor=3000"], "crash:p1@1")
)
def test_a_thrifty_replica_routes_around_a_bad_peer(fault):
    world = loaded(
        "epaxos", [fault], options={"thrifty": True}, geography=geography(MATRIX, (0,)), duration_s=3,
        workload=Workload(rate=50, conflict=0),
    )  # fmt: skip
    assert latencies_ms(world, after_s=1.6).max() < 80


def test_batch_size_is_limited_in_bytes():
    cluster = EPaxosCluster(batch_size=100)
    for client in range(5):
        cluster.request(0, large(client, size=100_000))
    assert [len(batch.commands) for batch in cluster.in_flight(PreAcceptBatch, to=1)] == [2, 2]
