"""EPaxos sends a payload once, limits backlog traffic in bytes, and does not wait for unresponsive replicas."""

from collections import Counter

import pytest
from epaxos_cluster import EPaxosCluster, put
from fault_worlds import loaded
from loaded_runs import large, latencies_ms
from worlds import geography

from consensus_bench.contract import Context
from consensus_bench.protocols.common.flow_control import CHUNK_BYTES, link_filling_chunk_bytes
from consensus_bench.protocols.common.quorums import fast_quorum
from consensus_bench.protocols.epaxos.messages import (
    Accept,
    Committed,
    Executed,
    Fetch,
    PreAccept,
    PreAcceptOk,
    Recover,
)
from consensus_bench.protocols.epaxos.payloads import AcceptShort, CommitShort
from consensus_bench.protocols.epaxos.recovery_queue import RECOVERY_BYTES
from consensus_bench.protocols.epaxos.snapshots import Install
from consensus_bench.simulation.workload import Workload
from consensus_bench.topology.closed_forms import epaxos_fast_quorum

TRIANGLE = geography([[0, 40, 50], [40, 0, 80], [50, 80, 0]], clients=(0,))


@pytest.mark.parametrize("thrifty", [False, True])
@pytest.mark.parametrize("rules", ["star", "sosp13"])
def test_each_replica_receives_a_payload_once_on_both_paths(rules, thrifty):
    cluster, copies = EPaxosCluster(5, rules=rules, thrifty=thrifty), Counter()
    for r in range(3):
        cluster.request(r, large(r, "hot"))
    cluster.request(3, large(3))

    def count(source, to, message):
        if hasattr(message, "command"):
            copies[message.command.client, to] += 1
        return False

    cluster.settle(keep=count)
    assert {fact for fact, _ in cluster.notes} == {"fast_path", "slow_path"}
    assert copies == {(leader, to): 1 for leader in range(4) for to in range(5) if to != leader}
    assert [len(executed) for executed in cluster.executed] == [4] * 5


def test_a_replica_that_missed_the_pre_accept_requests_the_commit():
    cluster = EPaxosCluster()
    cluster.request(0, large(1))
    cluster.drop(to=2)
    cluster.settle(keep=lambda source, to, message: to == 2)
    assert [type(message) for _, _, message in cluster.messages] == [CommitShort]
    cluster.settle()
    assert cluster.executed[2] == [large(1)]


def test_a_replica_that_missed_the_pre_accept_can_still_accept():
    cluster = EPaxosCluster()
    cluster.request(1, put(2, "hot"))
    cluster.drop()
    cluster.request(0, large(1, "hot"))
    cluster.drop(to=2)
    cluster.settle(keep=lambda source, to, message: to == 1 and isinstance(message, AcceptShort))
    assert cluster.decision(2, (0, 0)) == (large(1, "hot"), (-1, 0, -1))


def test_catch_up_transfers_what_is_missing_one_chunk_at_a_time():
    cluster, chunks = EPaxosCluster(), []
    for client in range(11):
        cluster.down = set() if client == 1 else {2}
        cluster.request(0, large(client))
        cluster.settle()
    cluster.down.clear()
    cluster.timer(0, "tick")
    cluster.settle()
    cluster.timer(2, "tick", 5)
    while cluster.in_flight(Fetch):
        cluster.deliver(Fetch)
        [chunk] = cluster.in_flight(Committed)
        chunks.append([commit.instance[1] for commit in chunk.commits])
        cluster.deliver(Committed)
    assert chunks == [[0, 2, 3, 4], [5, 6, 7, 8], [9, 10]]


@pytest.mark.parametrize("size", [500_000, 8_000_000])
def test_retransmissions_average_one_chunk_per_tick(size):
    cluster = EPaxosCluster()
    for client in range(60):
        cluster.request(0, large(client, size=size))
    cluster.timer(0, "tick", cluster.replicas[0].retry_ticks - 1)
    cluster.drop()
    cluster.timer(0, "tick", 40)
    assert len(cluster.in_flight(PreAccept)) * size == pytest.approx(40 * CHUNK_BYTES, abs=2 * size)


def test_recovery_of_large_commands_is_bounded_and_refills_as_they_commit():
    cluster = EPaxosCluster()
    for client in range(30):
        cluster.request(0, large(client))
    cluster.crash(0)
    cluster.restart(0)
    assert len(cluster.in_flight(Recover, to=1)) == RECOVERY_BYTES // 500_000 + 1
    cluster.settle()
    assert [len(executed) for executed in cluster.executed] == [30] * 3


@pytest.mark.slow
def test_a_returning_replica_catches_up_without_delaying_new_commands():
    workload = Workload(rate=40, size=300_000)
    world = loaded("epaxos", ["crash:p1@1+15"], geography=TRIANGLE, workload=workload, duration_s=24)
    assert latencies_ms(world).max() < 120
    assert world.machines[1].replica.graph.executed_upto == world.machines[0].replica.graph.executed_upto


def test_repair_ends_although_every_snapshot_arrives_after_a_newer_commit():
    cluster = EPaxosCluster()
    cluster.request(0, put(0))
    cluster.pass_time(2)
    cluster.lose_disk(2)
    for client in range(1, 7):
        cluster.timer(2, "tick")
        cluster.settle(keep=lambda source, to, message: isinstance(message, Install))
        assert len(cluster.in_flight(Install)) <= 1
        cluster.request(1, put(client, str(client)))
        cluster.settle(keep=lambda source, to, message: isinstance(message, Install))
        cluster.settle()
    assert not cluster.replicas[2].repair.lost_state
    assert cluster.stores[2] == cluster.stores[0]


@pytest.mark.parametrize("rules", ["star", "sosp13"])
@pytest.mark.parametrize("cause", ["no heartbeats", "votes timed out"])
def test_without_a_fast_quorum_the_slow_path_starts_immediately(rules, cause):
    cluster = EPaxosCluster(7, rules=rules)
    cluster.down = {4, 5, 6}
    if cause == "no heartbeats":
        cluster.sweeps(0, 2, alive=(1, 2, 3))
    else:
        cluster.request(0, put(1))
        cluster.settle()
        cluster.timer(0, "tick", cluster.replicas[0].retry_ticks)
        cluster.settle()
    cluster.request(0, put(2))
    cluster.deliver(PreAccept)
    cluster.deliver(PreAcceptOk)
    assert {accept.command for accept in cluster.in_flight(Accept)} == {put(2)}
    cluster.down.clear()
    cluster.request(0, put(3))
    cluster.pass_time(2)
    cluster.request(0, put(4))
    cluster.settle()
    assert cluster.notes[-1] == ("fast_path", put(4))


def test_fast_quorums_are_the_smallest_that_the_bound_allows():
    expected = [1, 2, 2, 3, 3, 4, 5, 5, 6, 7, 8]
    assert [fast_quorum(n) for n in range(1, 12)] == [epaxos_fast_quorum(n) for n in range(1, 12)] == expected


def test_timestamp_ordered_queueing_keeps_the_larger_fast_quorum_at_even_sizes():
    assert [EPaxosCluster(n, rules="sosp13", toq=True).replicas[0].fast for n in range(1, 10)] == [
        1,
        2,
        2,
        3,
        3,
        5,
        5,
        6,
        6,
    ]


def test_a_large_retransmission_does_not_delay_a_small_one():
    cluster = EPaxosCluster(5)
    cluster.request(0, large(1, size=20_000_000))
    cluster.request(0, put(2))
    cluster.drop()
    cluster.timer(0, "tick", cluster.replicas[0].retry_ticks)
    assert [message.instance for message in cluster.in_flight(PreAccept, to=1)] == [(0, 0), (0, 1)]


@pytest.mark.parametrize(
    ("nic_mb", "link_mb", "rtt_ms", "expected"),
    [(125, 17, 200, 3.4e6), (125, 17, 400, 3.4e6), (125, 17, 60, CHUNK_BYTES), (50, 17, 200, 2e6), (10, 17, 200, 2e5),
     (125, 0, 200, CHUNK_BYTES)],
)  # fmt: skip
def test_a_chunk_fills_a_long_link_for_a_round_trip(nic_mb, link_mb, rtt_ms, expected):
    ctx = Context()
    ctx.nic_rate = nic_mb * 10**6
    ctx.link_rate = link_mb * 10**6
    assert link_filling_chunk_bytes(ctx, 1, rtt_ms * 10**6) == expected


@pytest.mark.parametrize(("leader_reports", "sources"), [(False, [1, 1, 1]), (True, [1, 0, 0])])
def test_the_rows_leader_takes_over_a_catch_up_once_it_has_reported(leader_reports, sources):
    cluster = EPaxosCluster()
    cluster.down = {2}
    for client in range(11):
        cluster.request(0, large(client))
        cluster.settle()
    cluster.down.clear()
    cluster.timer(1, "tick")
    cluster.settle()
    cluster.timer(2, "tick", 2)

    asked = []
    while fetches := [to for _, to, message in cluster.messages if isinstance(message, Fetch)]:
        asked += fetches
        if leader_reports:
            cluster.timer(0, "tick")
            cluster.deliver(Executed)
        cluster.deliver(Fetch)
        cluster.deliver(Committed)
    assert asked == sources
    assert len(cluster.executed[2]) == 11


@pytest.mark.parametrize(("command", "reporter", "ticks"), [(put(1, "x"), 1, 2), (large(1), 0, 2), (large(1), 1, 6)])
def test_a_large_command_gets_time_to_arrive_until_its_leader_reports_it(command, reporter, ticks):
    cluster = EPaxosCluster()
    cluster.request(0, large(0) if command.size > 100 else put(0, "x"))
    cluster.settle()
    cluster.down = {2}
    cluster.request(0, command)
    cluster.settle()
    cluster.down.clear()
    cluster.timer(reporter, "tick")
    cluster.settle()

    cluster.timer(2, "tick", ticks - 1)
    assert not cluster.in_flight(Fetch)
    cluster.timer(2, "tick")
    cluster.settle()
    assert cluster.executed[2][-1] == command
