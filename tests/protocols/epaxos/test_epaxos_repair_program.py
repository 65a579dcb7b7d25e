"""The repair of a lost EPaxos disk is a separate program: nothing but the disk that it writes outlives it."""

from contextlib import nullcontext

import epaxos_mutants as mutants
import pytest
from epaxos_cluster import EPaxosCluster, get, put
from epaxos_steps import STAR, corrupt, dequeue, every_rule_set, propose, recovers, vote

from consensus_bench.contract import LOST
from consensus_bench.contract import steps as inputs
from consensus_bench.contract.steps import Deliver, step
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.epaxos.messages import Commit, PreAccept, Refused
from consensus_bench.protocols.epaxos.repair.fences import fence_key
from consensus_bench.protocols.epaxos.snapshots import RepairFetch

LISTED = {
    "RepairReply", "Commit", "Committed", "Install", "Undecided", "Executed", "Fetch", "RepairFetch", "LostInstances",
    "Recover",
}  # fmt: skip
REPAIR_MESSAGES = {"RepairQuery", "RepairReply", "RepairFetch", "Undecided", "Install", "LostInstances", "KnownCommand"}
CROSSED = {"snapshot_every": 1, "reads": "quorum", "inline_bytes": 0}


def repair(cluster, r):
    """Finish the repair of ``r`` without firing other replicas' timers."""
    for _ in range(10):
        cluster.timer(r, "tick")
        if not cluster.replicas[r].repair.lost:
            return
        cluster.settle()
    raise AssertionError("the repair does not end")


@every_rule_set
@pytest.mark.parametrize("protocol", [EPaxos, mutants.KeepsInstancesAcrossRepair])
def test_a_late_fetch_does_not_let_a_repaired_replica_vote_below_a_fence(protocol, options):
    """Replica 0 asks for its instance (0, 0), but after two restarts that instance is in its gap. The request reaches
    replica 2 during its own repair, and the old PreAccept afterwards."""
    cluster = EPaxosCluster(3, protocol, **options)
    old = propose(cluster, 0, put(1))
    dequeue(cluster)
    vote(cluster, propose(cluster, 1, put(2)), 0)
    dequeue(cluster)
    cluster.settle(keep=lambda s, t, m: t == 2)
    cluster.timer(1, "sweep")
    cluster.drop()
    cluster.lose_disk(0)
    cluster.timer(0, "tick")
    cluster.settle()
    cluster.timer(0, "tick")
    late = cluster.in_flight(RepairFetch, 0, 2)[0]
    assert late.start == (0, 0)
    corrupt(cluster, {1: [], 0: []})
    repair(cluster, 0)
    assert cluster.replicas[0].graph.numbering.skipped[0][0][0] == 0
    cluster.lose_disk(2)
    cluster.feed(2, Deliver(0, late))
    cluster.drop()
    with nullcontext() if protocol is EPaxos else pytest.raises(AssertionError, match=r"\(0, 0\).*below the fence"):
        repair(cluster, 2)
        vote(cluster, old, 2)
        assert not cluster.in_flight(PreAccept) and (0, 0) not in cluster.disks[2]
        assert [type(message) for _, _, message in cluster.messages] in ([], [Refused])
        assert recovers(cluster)
        assert cluster.executed == [[put(2)]] * 3


@every_rule_set
@pytest.mark.parametrize("kind", [PreAccept, Commit])
def test_a_command_in_a_gap_violates_an_invariant(kind, options):
    cluster = EPaxosCluster(3, **options)
    cluster.lose_disk(0)
    assert recovers(cluster)
    cluster.lose_disk(1)
    repair(cluster, 1)
    fence = cluster.replicas[1].repair.initial_ballot((1, 5))
    fields = (fence, put(1), (-1,) * 3, 0, 7) if kind is PreAccept else (put(1), (-1,) * 3, 0)
    with pytest.raises(AssertionError, match="is in a gap"):
        cluster.feed(1, Deliver(2, kind((1, 5), *fields)))


class Recording(EPaxosCluster):
    """Keeps every message that was ever sent."""

    def __init__(self, **options):
        self.sent = []
        super().__init__(3, **options)

    def apply_effects(self, r, effects):
        before = len(self.messages)
        super().apply_effects(r, effects)
        self.sent += self.messages[before:]


def with_history(options):
    """Each replica has had a corrupt record and a lost disk, each with a command undecided."""
    cluster = Recording(**options, **CROSSED, **({} if options.get("toq") else {"batch_size": 2}))
    for r in range(3):
        for n, damage in enumerate(("corrupt", "lost")):
            instance = (r, cluster.replicas[r].next_number)
            for command in (put(10 + r, sequence=2 * n + 1), put(10 + r, sequence=2 * n + 2)):
                cluster.request(r, command)
            cluster.request((r + 1) % 3, get(20 + r, sequence=n + 1))
            cluster.settle(keep=lambda s, t, m, r=r: t == r)
            dequeue(cluster)
            if damage == "corrupt":
                corrupt(cluster, {r: [instance]})
            else:
                cluster.drop()
                cluster.lose_disk(r)
            assert recovers(cluster)
    return cluster


def test_the_repair_ignores_every_message_that_it_does_not_list():
    cluster = with_history(STAR)
    cluster.lose_disk(1)
    before = cluster.replicas[1].clone()
    unlisted = {type(message): message for _, _, message in cluster.sent if type(message).__name__ not in LISTED}
    assert len(unlisted) >= 10
    for message in unlisted.values():
        assert cluster.feed(1, Deliver(0, message)) == []
    assert cluster.replicas[1] == before


@pytest.mark.parametrize(
    "options",
    [
        STAR,
        pytest.param({"rules": "sosp13"}, marks=pytest.mark.slow),
        pytest.param({"rules": "sosp13", "toq": True}, marks=pytest.mark.slow),
    ],
    ids=["star", "sosp13", "toq"],
)
@pytest.mark.parametrize("damage", ["disk", "fences"])
def test_a_repaired_replica_equals_one_that_restarts_from_its_disk(damage, options):
    """Before every step of the repair, the replica receives every message that was ever sent to it."""
    cluster = with_history(options)
    late = [(source, message) for source, to, message in cluster.sent if to == 1]
    assert {type(message).__name__ for _, _, message in cluster.sent} >= REPAIR_MESSAGES
    if damage == "disk":
        cluster.lose_disk(1)
    else:
        corrupt(cluster, {1: [fence_key(0)]})
    while cluster.replicas[1].repair.lost:
        cluster.settle()
        for source, message in late:
            cluster.feed(1, Deliver(source, message))
        assert cluster.executed[1] == [] and LOST in cluster.disks[1]
        cluster.timer(1, "tick")
    restarted = EPaxos(1, cluster.cluster, cluster.options)
    step(restarted, inputs.Recover(dict(cluster.disks[1]), cluster.incarnations[1]))
    assert cluster.replicas[1] == restarted
    cluster.messages += cluster.sent
    cluster.request(1, put(99))
    cluster.timer(1, "batch")
    assert recovers(cluster)
    assert cluster.stores == [{"k": 99}] * 3
