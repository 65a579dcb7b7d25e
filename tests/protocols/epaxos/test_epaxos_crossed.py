"""EPaxos disk repair, crossed with options, further crashes, corrupt records and messages of earlier incarnations."""

import pytest
from checking_helpers import slow_except
from epaxos_cluster import MS, EPaxosCluster, complete, get, put, run_until, submit

from consensus_bench.contract import CORRUPT
from consensus_bench.contract.steps import Deliver
from consensus_bench.protocols.epaxos.numbering import EPOCH_SIZE
from consensus_bench.protocols.epaxos.repair.fences import FENCE_STRIDE, fence_key
from consensus_bench.protocols.epaxos.snapshots import IMAGE

OPTIONS = [
    {"batch_size": 2, "thrifty": True, "reads": "quorum", "snapshot_every": 1},
    {"batch_size": 2, "rules": "sosp13", "execution_order": "published"},
    {"rules": "sosp13", "toq": True, "reads": "quorum", "snapshot_every": 1},
]
crossed = pytest.mark.parametrize("options", OPTIONS, ids=["batch-thrifty-reads", "sosp13-batch", "toq-reads"])


def start(size, options):
    """Return a cluster in which replica 0 has the slowest clock, so that its commands win ties in the graph."""
    cluster = EPaxosCluster(size, **options)
    cluster.clocks_ns = [(1000 + 300 * r) * MS for r in range(size)]
    return cluster


def repair(cluster, r, at_message=-1, interrupt=None):
    """Finish the repair of ``r``, calling ``interrupt`` before the given delivery. Return the number of deliveries."""
    delivered = 0
    for _ in range(30):
        cluster.timer(r, "tick")
        while cluster.messages:
            if delivered == at_message:
                interrupt()
            delivered += 1
            source, to, message = cluster.messages.pop(0)
            cluster.feed(to, Deliver(source, message))
        if not cluster.replicas[r].repair.lost_state:
            return delivered
        cluster.pass_time()
    raise AssertionError("the repair does not end")


def assert_converges(cluster, acknowledged):
    """Every replica reads the last acknowledged write and adds its own. Then all agree and compact everything."""
    for r, replica in enumerate(cluster.replicas):
        if replica.uses_quorum_reads:
            complete(cluster, r, get(200 + r))
            assert r == 0 or cluster.read_results[-1] == (r, get(200 + r), 99 + r)
        complete(cluster, r, put(100 + r))
    run_until(cluster, lambda: not any(replica.live or any(replica.log) for replica in cluster.replicas))
    orders = [[c.value for c in executed if c.key == "k"] for executed in cluster.executed]
    expected = [*acknowledged, *range(100, 100 + len(orders))]
    assert orders == [orders[0]] * len(orders)
    assert [value for value in orders[0] if value in expected] == expected
    assert len({replica.index.noops for replica in cluster.replicas}) == 1, "differing no-ops would force the slow path"


def with_unseen_epoch(size, options):
    """Replica 0 loses its disk again before any peer hears of its new epoch. Also return its proposals in flight."""
    cluster = start(size, options)
    complete(cluster, 0, put(1))
    cluster.lose_disk(0)
    repair(cluster, 0)
    submit(cluster, 0, put(2), put(3, "other"))
    late = list(cluster.messages)
    assert cluster.replicas[0].next_number == EPOCH_SIZE + 3
    cluster.lose_disk(0)
    return cluster, late


@crossed
@pytest.mark.parametrize("size", slow_except([3, 4, 5], 3))
def test_a_proposal_of_an_unseen_epoch_may_arrive_at_any_step_of_the_next_repair(size, options):
    """Depending on the step, the second gap either contains the first epoch or starts within it."""
    gap_counts = set()
    for step in range(repair(with_unseen_epoch(size, options)[0], 0)):
        cluster, late = with_unseen_epoch(size, options)

        def arrive(cluster=cluster, late=late):
            for source, to, message in late:
                if to == 1:
                    cluster.feed(to, Deliver(source, message))

        repair(cluster, 0, step, arrive)
        complete(cluster, 0, put(4))
        cluster.messages += late
        assert_converges(cluster, [1, 4])
        assert cluster.replicas[0].next_number > 2 * EPOCH_SIZE
        gap_counts.add(len(cluster.replicas[2].graph.numbering.skipped[0]))
    assert gap_counts == {1, 2}


@crossed
@pytest.mark.parametrize("size", [3, pytest.param(5, marks=pytest.mark.slow)])
def test_a_repair_may_restart_at_any_step_and_its_old_messages_arrive_afterwards(size, options):
    epochs = set()
    for step in range(repair(with_unseen_epoch(size, options)[0], 0)):
        cluster, late = with_unseen_epoch(size, options)

        def restart(cluster=cluster, late=late):
            late += cluster.messages
            cluster.messages.clear()
            cluster.crash(0)
            cluster.restart(0)
            cluster.timer(0, "tick")

        repair(cluster, 0, step, restart)
        cluster.messages += late
        complete(cluster, 0, put(4))
        cluster.lose_disk(1)
        repair(cluster, 1)
        assert_converges(cluster, [1, 4])
        epochs.add(cluster.replicas[0].next_number // EPOCH_SIZE)
    assert epochs == {2, 3}, "an abandoned fence uses up an epoch"


@crossed
@pytest.mark.parametrize("victim", [0, 1])
@pytest.mark.parametrize("record", ["fences", "instance", "image"])
def test_a_corrupt_record_is_repaired_across_a_gap(record, victim, options):
    cluster, _ = with_unseen_epoch(3, {**options, "snapshot_every": int(record == "image")})
    repair(cluster, 0)
    complete(cluster, 0, put(4))
    cluster.pass_time(sweeps=3)
    key = {"fences": fence_key(0), "instance": (0, 2 * EPOCH_SIZE + 1), "image": IMAGE}[record]
    assert key in cluster.disks[victim]
    cluster.crash(0, 1, 2)
    cluster.disks[victim][key] = CORRUPT
    for r in range(3):
        cluster.restart(r)
    repair(cluster, victim)
    assert_converges(cluster, [1, 4])
    assert CORRUPT not in cluster.disks[victim].values()


@crossed
def test_a_replica_may_lose_its_disk_once_the_fence_of_another_repair_is_confirmed(options):
    cluster = start(5, options)
    complete(cluster, 0, put(1))
    complete(cluster, 1, put(2))
    cluster.lose_disk(0)
    cluster.timer(0, "tick")
    cluster.settle()
    assert cluster.replicas[0].repair.lost_state
    cluster.lose_disk(1)
    repair(cluster, 1)
    assert cluster.replicas[1].repair.fences[0] == ((1, (FENCE_STRIDE, 0)),)
    assert_converges(cluster, [1, 2])
