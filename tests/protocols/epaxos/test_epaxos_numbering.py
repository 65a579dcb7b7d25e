"""EPaxos never reuses an instance number, and all replicas skip the same gap after a disk loss."""

from contextlib import nullcontext

import epaxos_mutants as mutants
import pytest
from epaxos_cluster import MS, EPaxosCluster, get, put
from hypothesis import given
from hypothesis import strategies as st

from consensus_bench.contract import CORRUPT
from consensus_bench.contract.steps import Deliver
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.epaxos.messages import Commit, Executed, PreAccept, PreAcceptReply, Recover
from consensus_bench.protocols.epaxos.numbering import EPOCH_SIZE, Numbering
from consensus_bench.protocols.epaxos.repair.repair import RepairQuery, RepairReply


def repair(cluster, r):
    """Lose the disk of ``r`` and repair it, without firing the timers of its peers."""
    cluster.lose_disk(r)
    for _ in range(8):
        cluster.timer(r, "tick")
        cluster.settle()
    assert not cluster.replicas[r].repair.lost_state


def submit(cluster, r, *commands):
    for command in commands:
        cluster.request(r, command)
    if cluster.replicas[r].batching.queue.items:
        cluster.timer(r, "batch")


def values(cluster, key):
    return [[command.value for command in executed if command.key == key] for executed in cluster.executed]


@pytest.mark.parametrize("protocol", [EPaxos, mutants.ReusesNumbersOfDependencies])
@pytest.mark.parametrize(("order", "skew_ms"), [("pairwise", 500), ("published", 0)])
@pytest.mark.parametrize("options", [{}, {"thrifty": True}, {"reads": "quorum"}, {"snapshot_every": 1}])
def test_a_write_after_a_disk_loss_is_not_ordered_before_an_acknowledged_one(protocol, order, skew_ms, options):
    """Write 3 depends on (0, 0) through its batch. Only replica 0 knows that they do not conflict, and executes 3."""
    cluster = EPaxosCluster(3, protocol, batch_size=2, execution_order=order, **options)
    cluster.clocks_ns = [(1000 - skew_ms) * MS, 1000 * MS, 1000 * MS]
    submit(cluster, 0, put(1, "y"))
    cluster.drop()
    cluster.replicas[1].targets = (0, 2)
    submit(cluster, 1, put(2, "y"), put(3, "x"))
    cluster.settle(keep=lambda s, t, m: 2 in (s, t))
    cluster.settle()
    assert values(cluster, "x") == [[3], [], []]
    repair(cluster, 0)
    submit(cluster, 0, put(4, "x"))
    cluster.settle()
    cluster.pass_time()
    assert values(cluster, "x") == [[3, 4] if protocol is EPaxos else [4, 3]] * 3


@pytest.mark.parametrize("options", [{}, {"snapshot_every": 1}, {"rules": "sosp13"}, {"rules": "sosp13", "toq": True}])
def test_no_number_is_used_twice_across_restarts_and_disk_losses(options):
    cluster, used = EPaxosCluster(3, **options), []
    for client, damaged in enumerate([0, 0, 1, 2, 0, None, 0, 1, None], start=1):
        cluster.request(0, put(client))
        used.append(cluster.in_flight(PreAccept, 0)[0].instance[1])
        if client % 2:
            cluster.drop()
        cluster.crash(0)
        cluster.restart(0)
        if damaged is not None:
            cluster.lose_disk(damaged)
        cluster.pass_time(sweeps=8)
    assert used == sorted(set(used))
    assert [number // EPOCH_SIZE for number in used] == [0, 1, 2, 2, 2, 3, 3, 4, 4]
    assert cluster.stores == [cluster.stores[0]] * 3
    assert not any(replica.live or any(replica.log) for replica in cluster.replicas), "everything is compacted"


def test_a_vote_from_before_the_disk_loss_refers_to_the_gap():
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    cluster.drop()
    cluster.request(1, put(2))
    cluster.deliver(PreAccept, 1, 0)
    [late] = cluster.in_flight(PreAcceptReply)
    cluster.drop()
    cluster.lose_disk(0)
    cluster.timer(0, "tick")
    for _ in range(2):
        cluster.deliver(RepairQuery)
        cluster.deliver(RepairReply)
    cluster.feed(1, Deliver(0, late))
    cluster.settle()
    assert cluster.decision(2, (1, 0)) == (put(2), (0, -1, -1))
    cluster.timer(0, "tick")
    cluster.request(0, put(3))
    cluster.settle()
    assert values(cluster, "k") == [[2, 3]] * 3


def test_peers_skip_the_gap_although_its_owner_crashes_before_telling_them():
    """Replicas 2 to 4 learn of the new epoch only as a dependency in a command of replica 1."""
    cluster = EPaxosCluster(5)
    repair_only = lambda s, t, m: not isinstance(m, RepairQuery | RepairReply)  # noqa: E731
    cluster.lose_disk(0)
    for _ in range(2):
        cluster.timer(0, "tick")
        cluster.settle(keep=repair_only)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.crash(0)
    cluster.request(1, put(2))
    cluster.settle()
    cluster.crash(1)
    cluster.pass_time(sweeps=6)
    assert values(cluster, "k")[2:] == [[2]] * 3
    assert [replica.graph.executed_upto[0] for replica in cluster.replicas[2:]] == [EPOCH_SIZE + 1] * 3


@pytest.mark.parametrize("protocol", [EPaxos, mutants.SkipsGapsOfAbandonedFences])
def test_an_abandoned_fence_leaves_no_gap(protocol):
    """Only replica 4 has set the fence when the old PreAccept of 0 reaches 1, 2 and 3, which then commit it."""
    cluster = EPaxosCluster(5, protocol)
    cluster.request(0, put(1))
    old = cluster.in_flight(PreAccept, 0, 1)[0]
    cluster.lose_disk(0)
    cluster.timer(0, "tick")
    cluster.deliver(RepairQuery)
    cluster.deliver(RepairReply)
    cluster.deliver(RepairQuery, 0, 4)
    cluster.crash(0)
    cluster.timer(4, "tick")
    for to in (1, 2, 3):
        cluster.feed(to, Deliver(0, old))
    cluster.drop()
    cluster.recover_with(1, (0, 0), 2, 3)
    with nullcontext() if protocol is EPaxos else pytest.raises(AssertionError, match="is in a gap"):
        cluster.settle()
        assert values(cluster, "k")[1:] == [[1]] * 4


@pytest.mark.parametrize("corrupt", [False, True])
def test_an_unfinished_recovery_in_a_gap_does_not_outlive_compaction(corrupt):
    cluster = EPaxosCluster(3, snapshot_every=1)
    repair(cluster, 0)
    cluster.feed(1, Deliver(2, Recover((0, 5), (1 << 33, 2))))
    cluster.drop()
    cluster.pass_time(sweeps=2)
    assert (cluster.replicas[1].compacted_upto[0], cluster.replicas[1].live) == (EPOCH_SIZE, {})
    cluster.crash(1)
    if corrupt:
        cluster.disks[1][0, 5] = CORRUPT
    cluster.restart(1)
    cluster.pass_time(sweeps=2)
    cluster.request(1, get(1))
    cluster.settle()
    assert (cluster.responses, (0, 5) in cluster.disks[1]) == ([(1, get(1))], False)


def test_the_fast_path_returns_after_a_repair():
    cluster = EPaxosCluster(3)
    repair(cluster, 0)
    cluster.pass_time()
    for r in range(3):
        cluster.request(r, put(r, f"k{r}"))
    cluster.settle()
    assert [fact for fact, _ in cluster.notes if fact.endswith("_path")] == ["fast_path"] * 3


@pytest.mark.parametrize("protocol", [EPaxos, mutants.IgnoresCorruptRecords])
def test_a_corrupt_fence_does_not_turn_its_gap_into_missing_instances(protocol):
    cluster = EPaxosCluster(3, protocol=protocol)
    repair(cluster, 1)
    submit(cluster, 1, put(1, "x", 1))
    cluster.settle()
    cluster.timer(0, "tick")
    cluster.crash(0)
    cluster.disks[0]["fences", 1] = CORRUPT
    cluster.restart(0)
    for _ in range(8):
        cluster.timer(0, "tick")
        cluster.settle()
    replica = cluster.replicas[0]
    assert next(replica.graph.missing(), None) is None
    assert (replica.repair.lost_state, replica.graph.executed_upto[1]) == (False, EPOCH_SIZE + 1)


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(0, 3), st.booleans()), max_size=5), st.integers(0, 3))
def test_the_numbers_outside_the_gaps_are_those_that_were_used(repairs, last_count):
    numbering, used, start = Numbering(), [], 0
    for epoch, (count, confirmed) in enumerate(repairs, start=1):
        used += range(start, start + count)
        numbering.fenced[0, epoch] = start = start + count
        if confirmed:
            start = epoch * EPOCH_SIZE + 1
    used += range(start, start + last_count + 1)
    assert list(numbering.between(0, 0, used[-1])) == used
    numbering.skipped[0] = numbering.gaps(0, used[-1])
    assert [numbering.successor(0, number) for number in [-1, *used[:-1]]] == used


@pytest.mark.parametrize("rules", ["star", "sosp13"])
def test_an_installed_snapshot_keeps_a_gap_that_its_sender_has_not_skipped(rules):
    """Replica 1 compacts the gap of row 0, and replica 2 compacts (4, 0). Replica 2 forgets the gap in a restart, and
    then sends the snapshot that repairs replica 1."""
    cluster = EPaxosCluster(5, rules=rules, snapshot_every=1)

    def heartbeat(r, *to):
        cluster.timer(r, "tick")
        cluster.settle(keep=lambda s, t, m: not (s == t or (type(m) is Executed and t in to)))
        cluster.drop()

    def reboot(r, *corrupt):
        cluster.crash(r)
        cluster.disks[r].update(dict.fromkeys(corrupt, CORRUPT))
        cluster.restart(r)

    cluster.request(4, put(1))
    cluster.settle(keep=lambda s, t, m: t == 3 and type(m) is Commit)
    [missed] = cluster.in_flight(Commit)
    cluster.drop()
    for r in (0, 1, 4):
        heartbeat(r, 2)
    cluster.lose_disk(0)
    while cluster.replicas[0].repair.lost_state:
        cluster.timer(0, "tick")
        cluster.settle()
    for r, *to in ((0, 1, 3, 4), (4, 1), (3, 1)):
        heartbeat(r, *to)
    reboot(3)
    cluster.drop()
    cluster.feed(3, Deliver(4, missed))
    for r, *to in ((3, 2), (2,), (0, 2), (2, 1), (1,)):
        heartbeat(r, *to)
    reboot(2)
    reboot(1, (4, 0))
    assert cluster.replicas[1].compacted_upto == [EPOCH_SIZE, -1, -1, -1, -1]
    assert cluster.replicas[2].graph.executed_upto == cluster.replicas[2].compacted_upto == [-1, -1, -1, -1, 0]
    for _ in range(40):
        if cluster.replicas[1].repair.lost_state:
            cluster.timer(1, "tick")
            cluster.settle(keep=lambda s, t, m: not {s, t} <= {1, 2})
            cluster.drop()
    reboot(1)
    restarted = cluster.replicas[1]
    assert restarted.graph.executed_upto == restarted.compacted_upto == [EPOCH_SIZE, -1, -1, -1, 0]
    assert restarted.index.noops == (EPOCH_SIZE, -1, -1, -1, -1)
    for r in range(3):
        cluster.request(r, put(10 + r))
        cluster.settle()
    cluster.pass_time(6)
    assert cluster.executed == [[put(1), put(10), put(11), put(12)]] * 5
