"""EPaxos disk repair: a replica never contradicts a vote or promise that it has lost."""

from contextlib import nullcontext

import epaxos_mutants as mutants
import pytest
from epaxos_cluster import EPaxosCluster, get, put

from consensus_bench.contract import CORRUPT, LOST, NOOP, Snapshot
from consensus_bench.contract.steps import Deliver
from consensus_bench.protocols.epaxos import EPaxos
from consensus_bench.protocols.epaxos.attributes import including
from consensus_bench.protocols.epaxos.messages import (
    Accept,
    Commit,
    Committed,
    PreAccept,
    PreAcceptOk,
    Recover,
    Refused,
)
from consensus_bench.protocols.epaxos.numbering import EPOCH_SIZE
from consensus_bench.protocols.epaxos.recovery import Validate
from consensus_bench.protocols.epaxos.repair.repair import LostInstances, RepairQuery, RepairReply
from consensus_bench.protocols.epaxos.snapshots import Install, RepairFetch

NONE3 = (-1,) * 3


def repaired(cluster: EPaxosCluster, r: int) -> bool:
    """Advance time and return whether ``r`` has rejoined."""
    for _ in range(12):
        cluster.pass_time()
        if not cluster.replicas[r].repair.lost_state:
            return True
    return False


def lose_and_repair(cluster: EPaxosCluster, r: int) -> None:
    """Lose ``r``'s disk and repair it without firing other replicas' timers."""
    cluster.lose_disk(r)
    for _ in range(6):
        cluster.timer(r, "tick")
        cluster.settle()
    assert not cluster.replicas[r].repair.lost_state


def lost_vote(protocol: type[EPaxos], rules: str, lost: bool) -> EPaxosCluster:
    """Replica 0 commits with 1's vote and crashes before announcing it. Replica 1 then loses that vote."""
    cluster = EPaxosCluster(3, protocol, rules=rules)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.deliver(PreAcceptOk, 1, 0)
    assert cluster.decision(0, (0, 0)) == (put(1), NONE3)
    cluster.crash(0, 1)
    cluster.drop()
    if lost:
        cluster.lose_disk(1)
    else:
        cluster.disks[1][0, 0] = CORRUPT
        cluster.restart(1)
    for _ in range(3):
        cluster.timer(1, "tick")
        cluster.settle()
    return cluster


@pytest.mark.parametrize("rules", ["star", "sosp13"])
@pytest.mark.parametrize(("protocol", "lost"), [
    (EPaxos, True), (EPaxos, False), (mutants.RejoinsWithoutRepair, True), (mutants.RepairsFromMajorityOnly, True),
    (mutants.IgnoresCorruptRecords, False),
])  # fmt: skip
def test_a_lost_vote_is_not_contradicted(protocol: type[EPaxos], lost: bool, rules: str) -> None:
    """Replica 2's recovery can only finish if the damaged replica takes part."""
    cluster = lost_vote(protocol, rules, lost)
    cluster.recover_with(2, (0, 0))
    cluster.feed(1, Deliver(2, Recover((0, 0), (1, 2))))
    cluster.settle()
    assert cluster.decision(2, (0, 0)) == (None if protocol is EPaxos else (NOOP, NONE3))
    cluster.restart(0)
    if protocol is EPaxos:
        assert repaired(cluster, 1)
        cluster.pass_time(sweeps=8)
        assert [committed[0, 0] for committed in cluster.committed] == [put(1)] * 3
        assert ("repaired", None) in cluster.notes


@pytest.mark.parametrize("rules", ["star", "sosp13"])
def test_repair_preserves_a_fast_commit_that_most_peers_missed(rules: str) -> None:
    """Replica 0 commits with the votes of 1 and 2 and crashes. Replica 1's vote is then corrupted."""
    cluster = EPaxosCluster(5, rules=rules)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.deliver(PreAccept, 0, 2)
    cluster.deliver(PreAcceptOk)
    assert cluster.decision(0, (0, 0)) == (put(1), (-1,) * 5)
    cluster.crash(0, 1)
    cluster.drop()
    cluster.disks[1][0, 0] = CORRUPT
    cluster.restart(1)
    assert repaired(cluster, 1)
    assert cluster.decision(3, (0, 0)) == (put(1), (-1,) * 5)


def test_a_damaged_replica_sends_only_repair_messages_and_decisions() -> None:
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    cluster.drop()
    cluster.lose_disk(1)
    messages = [
        PreAccept((0, 0), (0, 0), put(1), NONE3, 0, 7, 0),
        Accept((0, 0), (0, 0), put(1), NONE3, 0),
        Recover((0, 0), (1, 2)),
        Validate((0, 0), (1, 2), put(1), NONE3),
        RepairQuery(5, 0, (0, 2), (0, 2)),
    ]
    for message in messages:
        assert cluster.feed(1, Deliver(2, message)) == []
    cluster.request(1, put(2))
    for _ in range(5):
        cluster.timer(1, "tick")
        cluster.timer(1, "sweep")
    assert {type(message) for _, _, message in cluster.messages} == {RepairQuery}
    decided = Commit((0, 0), put(1), NONE3, 0)
    cluster.feed(1, Deliver(0, decided))
    cluster.drop()
    cluster.feed(1, Deliver(2, Recover((0, 0), (1, 2))))
    assert cluster.messages == [(1, 2, decided)], "any replica may relay a decision"


@pytest.mark.parametrize("options", [{}, {"rules": "sosp13"}, {"rules": "sosp13", "toq": True}, {"batch_size": 2}])
@pytest.mark.parametrize("row", [0, 1])
@pytest.mark.parametrize("protocol", [EPaxos, mutants.PromisesDuringRepair])
def test_only_a_decision_overwrites_a_corrupt_record(protocol, options, row):
    """The damaged replica has blank state for the instance. If a late message made it persist that state,
    it would rejoin after its next restart as if it had never voted."""
    cluster, instance = EPaxosCluster(3, protocol, **options), (row, 0)
    cluster.request(row, put(1))
    for timer in ("batch", "open") * 2:
        for r in range(3):
            if timer in cluster.timers[r]:
                cluster.timer(r, timer)
        cluster.settle()
    assert cluster.committed[2][instance] == put(1)
    cluster.crash(1)
    cluster.drop()
    cluster.disks[1][instance] = CORRUPT
    cluster.restart(1)
    messages = [
        RepairFetch(instance, True),
        LostInstances((instance,), True),
        Refused(instance, (1, 2)),
        PreAccept(instance, (2, 2), put(1), NONE3, 0, 7, 0),
        Recover(instance, (3, 2)),
        Validate(instance, (3, 2), put(1), NONE3),
        Accept(instance, (3, 2), put(1), NONE3, 0),
    ]
    with nullcontext() if protocol is EPaxos else pytest.raises(AssertionError, match="replaces a corrupt record"):
        for message in messages:
            cluster.feed(1, Deliver(2, message))
            cluster.timer(1, "tick")
            assert cluster.disks[1][instance] is CORRUPT, f"overwritten by {message}"
        cluster.crash(1)
        cluster.drop()
        cluster.restart(1)
        assert cluster.replicas[1].repair.damaged == (instance,)
        assert repaired(cluster, 1)
        assert cluster.disks[1][instance].command == put(1)


def test_deferred_requests_are_submitted_after_repair() -> None:
    cluster = EPaxosCluster(3)
    for sequence in (1, 2):
        cluster.request(1, put(1, sequence=sequence))
        cluster.settle()
    cluster.lose_disk(1)
    cluster.request(1, put(1, sequence=3))
    assert repaired(cluster, 1)
    cluster.settle()
    assert cluster.committed[1][1, EPOCH_SIZE + 1] == put(1, sequence=3)
    assert (1, put(1, sequence=3)) in cluster.responses
    assert all(executed == cluster.executed[0] for executed in cluster.executed)


@pytest.mark.parametrize("protocol", [EPaxos, mutants.ReusesInstanceNumbers])
def test_instance_numbers_are_not_reused(protocol: type[EPaxos]) -> None:
    cluster = EPaxosCluster(3, protocol)
    cluster.request(1, put(1))
    cluster.settle()
    cluster.lose_disk(1)
    assert repaired(cluster, 1)
    with nullcontext() if protocol is EPaxos else pytest.raises(AssertionError, match="listed as uncommitted"):
        cluster.request(1, put(2))
        cluster.settle()
        assert cluster.committed[0][1, EPOCH_SIZE + 1] == put(2)


@pytest.mark.parametrize("protocol", [EPaxos, mutants.IgnoresRepairFences])
def test_a_fence_rejects_proposals_from_before_the_disk_loss(protocol: type[EPaxos]) -> None:
    """No peer received (1, 0) before the loss, so replica 1 skips it. The old PreAccept then reaches both peers."""
    cluster = EPaxosCluster(3, protocol)
    cluster.request(1, put(1))
    old = cluster.in_flight(PreAccept, 1, 0)[0]
    cluster.drop()
    lose_and_repair(cluster, 1)
    with nullcontext() if protocol is EPaxos else pytest.raises(AssertionError, match="below the fence"):
        for peer in (0, 2):
            cluster.feed(peer, Deliver(1, old))
        assert len(cluster.in_flight(Refused)) == 2
        cluster.drop()
        cluster.recover_with(2, (1, 0), 0)
        cluster.settle()
        assert cluster.executed == [[], [], []]


@pytest.mark.parametrize("protocol", [EPaxos, mutants.ReusesRecoveredInstanceNumbers])
def test_a_number_that_peers_have_recovered_is_skipped(protocol: type[EPaxos]) -> None:
    """Replica 0 learns of (1, 0) from a fenced message and recovers it before 1 reuses the number."""
    cluster = EPaxosCluster(3, protocol)
    cluster.request(1, put(1))
    old = cluster.in_flight(PreAccept, 1, 0)[0]
    cluster.drop()
    cluster.lose_disk(1)
    assert repaired(cluster, 1)
    cluster.feed(0, Deliver(1, old))
    cluster.pass_time(sweeps=14)
    assert cluster.replicas[1].graph.executed((1, 0))
    with nullcontext() if protocol is EPaxos else pytest.raises(AssertionError, match="listed as uncommitted"):
        cluster.request(1, put(2))
        cluster.settle()
        assert cluster.committed[0][1, EPOCH_SIZE + 1] == put(2)


def test_a_noop_in_an_instance_that_its_leader_lost_survives_another_repair() -> None:
    """After replica 1 loses its disk, (1, 0) is known only as a dependency. Replica 0 commits a no-op there with 2's
    vote, but the Commit is lost. Then 2 loses its disk too."""
    cluster = EPaxosCluster(3)
    cluster.request(1, put(1))
    cluster.drop()
    cluster.request(0, put(2))
    cluster.deliver(PreAccept, 0, 1)
    cluster.settle(keep=lambda s, t, m: t == 1)
    assert cluster.decision(2, (0, 0)) == (put(2), (-1, 0, -1))
    lose_and_repair(cluster, 1)
    cluster.recover_with(0, (1, 0), 2)
    cluster.settle(keep=lambda s, t, m: t == 1 or isinstance(m, Commit))
    assert cluster.decision(0, (1, 0)) == (NOOP, NONE3)
    cluster.drop()
    lose_and_repair(cluster, 2)
    cluster.request(1, put(3))
    cluster.settle(keep=lambda s, t, m: 0 in (s, t))
    assert cluster.decision(1, (1, 0)) in (None, (NOOP, NONE3))
    cluster.pass_time()
    assert cluster.executed == [[put(2), put(3)]] * 3


def test_each_disk_loss_adds_a_fence_on_all_replicas() -> None:
    cluster = EPaxosCluster(3)
    for loss in range(1, 4):
        cluster.lose_disk(1)
        assert repaired(cluster, 1)
        cluster.request(1, put(loss))
        cluster.settle()
        for replica in cluster.replicas:
            assert len(replica.repair.fences[1]) == loss
        ballots = [ballot for _, ballot in cluster.replicas[0].repair.fences[1]]
        assert ballots == sorted(set(ballots))
    cluster.lose_disk(0)
    assert repaired(cluster, 0)
    assert cluster.replicas[0].repair.fences[1] == cluster.replicas[2].repair.fences[1], "restored from 1"
    cluster.crash(2)
    cluster.restart(2)
    assert cluster.replicas[2].repair.fences == cluster.replicas[1].repair.fences, "they are on disk"


@pytest.mark.parametrize("protocol", [EPaxos, mutants.ReportsFenceAsVote])
def test_a_fence_does_not_count_as_a_vote(protocol: type[EPaxos]) -> None:
    """Only replica 4 has set the fence when 0's old PreAccept reaches 1, 2 and 3. They commit the instance at a lower
    ballot, and the recoverer crashes before 4 starts its own recovery."""
    cluster = EPaxosCluster(5, protocol)
    cluster.request(0, put(1))
    early = [message for _, to, message in cluster.messages if to in (1, 2, 3)]
    cluster.lose_disk(0)
    cluster.timer(0, "tick")
    cluster.deliver(RepairQuery)
    cluster.deliver(RepairReply)
    cluster.deliver(RepairQuery, 0, 4)
    for to, message in zip((1, 2, 3), early, strict=True):
        cluster.feed(to, Deliver(0, message))
    cluster.drop()
    cluster.recover_with(1, (0, 0), 2, 3)
    cluster.settle(keep=lambda s, t, m: t == 4 or isinstance(m, Commit))
    decided = cluster.decision(1, (0, 0))
    assert decided == (put(1), (-1,) * 5)
    cluster.crash(1)
    cluster.recover_with(4, (0, 0), 2, 3)
    cluster.settle()
    assert (cluster.decision(4, (0, 0)) == decided) == (protocol is EPaxos)


def test_a_query_from_an_earlier_incarnation_sets_no_fence() -> None:
    """Replica 0 crashes while it asks for a second fence, and is repaired with a lower one before that query arrives at
    1."""
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    early = [(to, message) for _, to, message in cluster.messages]
    cluster.lose_disk(0)
    cluster.timer(0, "tick")
    cluster.deliver(RepairQuery)
    cluster.deliver(RepairReply)
    for to, message in early:
        cluster.feed(to, Deliver(0, message))
    cluster.deliver(RepairQuery)
    cluster.deliver(RepairReply)
    [late] = cluster.in_flight(RepairQuery, 0, 1)
    cluster.crash(0)
    cluster.restart(0)
    assert repaired(cluster, 0)
    cluster.feed(1, Deliver(0, late))
    cluster.crash(2)
    cluster.request(0, put(2))
    cluster.settle()
    cluster.pass_time(sweeps=4)
    assert (0, put(2)) in cluster.responses


@pytest.mark.parametrize("protocol", [EPaxos, mutants.RejoinsBeforeFsync])
def test_repaired_state_is_durable_before_rejoining(protocol: type[EPaxos]) -> None:
    """Replica 1 loses its vote for a committed command, is repaired, and crashes right after rejoining."""
    cluster = EPaxosCluster(3, protocol)
    cluster.request(0, put(1))
    cluster.settle(keep=lambda s, t, m: t == 2)
    cluster.drop()
    cluster.lose_disk(1)
    while cluster.replicas[1].repair.lost_state:
        cluster.timer(1, "tick")
        cluster.settle()
    cluster.crash(0, 1)
    cluster.restart(1)
    cluster.begin_recovery(2, (0, 0))
    cluster.settle()
    assert cluster.decision(2, (0, 0)) == (put(1) if protocol is EPaxos else NOOP, NONE3)


def test_replies_to_an_earlier_incarnation_are_ignored() -> None:
    cluster = EPaxosCluster(3)
    cluster.lose_disk(1)
    cluster.timer(1, "tick")
    cluster.deliver(RepairQuery, 1)
    early = cluster.in_flight(RepairReply)
    assert len(early) == 2
    cluster.lose_disk(1)
    for source, message in zip((0, 2), early, strict=True):
        cluster.feed(1, Deliver(source, message))
    assert not cluster.replicas[1].repair.replies


def compacted_cluster(size: int = 3, protocol: type[EPaxos] = EPaxos) -> EPaxosCluster:
    """Return a cluster that has executed 14 commands and compacted the first 12."""
    cluster = EPaxosCluster(size, protocol)
    for sequence in range(1, 13):
        cluster.request(sequence % size, put(sequence, key=f"k{sequence % 4}"))
        cluster.settle()
    cluster.pass_time(sweeps=2)
    assert not any(replica.log[row] for replica in cluster.replicas for row in range(size))
    for sequence in (13, 14):
        cluster.request(0, put(sequence, key=f"k{sequence % 4}"))
        cluster.settle()
    return cluster


def test_repair_transfers_a_snapshot_and_the_uncompacted_decisions() -> None:
    cluster = compacted_cluster()
    cluster.lose_disk(1)
    assert repaired(cluster, 1)
    assert cluster.stores[1] == cluster.stores[0] and len(cluster.stores[1]) == 4
    assert cluster.replicas[1].log[0].keys() == cluster.replicas[0].log[0].keys() != set()
    interfering = including(cluster.replicas[0].index.conflicts(put(15, key="k1")), 1, EPOCH_SIZE)
    cluster.request(1, put(15, key="k1"))
    assert cluster.in_flight(PreAccept, 1)[0].deps == interfering  # type: ignore[attr-defined]
    cluster.settle()
    for restarted in (1, 1):
        cluster.crash(restarted)
        cluster.restart(restarted)
        assert not cluster.replicas[1].repair.lost_state
        assert cluster.stores[1] == cluster.stores[0]
    cluster.request(1, get(16, key="k1"))
    cluster.settle()
    assert (1, get(16, key="k1")) in cluster.responses
    assert all(len(set(executed)) == len(executed) == 16 for executed in cluster.executed)


@pytest.mark.parametrize("protocol", [EPaxos, mutants.InstallsStaleSnapshot])
def test_a_stale_snapshot_is_not_installed(protocol: type[EPaxos]) -> None:
    """Replica 1 learns and executes a command that 0 had not executed when it took its snapshot."""
    cluster = compacted_cluster(protocol=protocol)
    cluster.crash(1)
    cluster.disks[1][0, 1] = CORRUPT
    cluster.restart(1)
    cluster.drop()
    cluster.feed(0, Deliver(1, RepairFetch((0, 1))))
    cluster.deliver(Snapshot, 0, 0)
    cluster.request(2, put(20, key="other"))
    cluster.settle(keep=lambda s, t, m: t == 1)
    other = next(message for message in cluster.replicas[2].log[2].values() if message.command == put(20, key="other"))
    cluster.feed(1, Deliver(2, Commit(other.instance, other.command, NONE3, 0)))
    executed = list(cluster.executed[1])
    assert executed[-1] == put(20, key="other")
    with nullcontext() if protocol is EPaxos else pytest.raises(AssertionError, match="stale snapshot"):
        for commit in cluster.replicas[0].log[0].values():
            cluster.feed(1, Deliver(0, commit))
        cluster.deliver(Install, 0, 1)
        assert cluster.executed[1] == executed
        assert repaired(cluster, 1) and set(cluster.executed[1]) == set(cluster.executed[0])


def test_two_simultaneous_disk_losses_block_repair() -> None:
    """Neither replica can report its bounds to the other, so neither may vote."""
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    cluster.settle()
    cluster.crash(1, 2)
    cluster.lose_disk(1)
    cluster.lose_disk(2)
    assert not repaired(cluster, 1) and cluster.replicas[2].repair.lost_state
    cluster.request(0, put(2))
    cluster.settle()
    assert (0, put(2)) not in cluster.responses


def test_a_command_that_only_the_damaged_disk_held_becomes_a_noop() -> None:
    cluster = EPaxosCluster(3)
    cluster.request(1, put(1))
    cluster.drop()
    cluster.crash(1)
    cluster.disks[1][1, 0] = CORRUPT
    cluster.restart(1)
    assert cluster.replicas[1].repair.lost_state and not cluster.replicas[1].repair.lost
    assert repaired(cluster, 1)
    assert [committed[1, 0] for committed in cluster.committed] == [NOOP] * 3
    assert CORRUPT not in cluster.disks[1].values()
    cluster.request(1, put(2))
    cluster.settle()
    assert cluster.committed[1][1, 1] == put(2)


def test_repair_ends_after_peers_lose_an_instance_they_reported() -> None:
    """The peers know the instance only from LostInstances. They include it in the bounds and then crash."""
    cluster = EPaxosCluster(3)
    cluster.request(2, put(1))
    cluster.drop()
    cluster.crash(2)
    cluster.disks[2][2, 0] = CORRUPT
    cluster.restart(2)
    cluster.deliver(LostInstances)
    cluster.drop()
    cluster.lose_disk(2)
    for _ in range(3):
        cluster.timer(2, "tick")
        cluster.settle()
    assert cluster.replicas[2].repair.bound[2] == 0
    for r in 0, 1:
        cluster.crash(r)
        cluster.restart(r)
    assert repaired(cluster, 2)


def test_corrupt_compacted_decisions_are_repaired_by_a_snapshot() -> None:
    cluster = compacted_cluster()
    cluster.crash(1)
    cluster.disks[1][0, 1] = cluster.disks[1][2, 0] = CORRUPT
    cluster.restart(1)
    assert repaired(cluster, 1)
    assert cluster.stores[1] == cluster.stores[0]
    cluster.crash(1)
    cluster.restart(1)
    assert not cluster.replicas[1].repair.lost_state and cluster.stores[1] == cluster.stores[0]


def test_a_command_replaced_by_a_noop_in_a_snapshot_can_be_retried() -> None:
    """The peers commit a no-op in 1's instance while it is down. It then needs a snapshot for a corrupt record."""
    cluster = compacted_cluster()
    cluster.request(2, put(20, key="k1"))
    cluster.drop()
    cluster.request(1, put(21, key="k1"))
    cluster.deliver(PreAccept, 1, 2)
    cluster.crash(1)
    cluster.drop()
    cluster.disks[1][0, 1] = CORRUPT
    cluster.pass_time(sweeps=20)
    assert cluster.committed[0][1, 4] == NOOP
    cluster.restart(1)
    assert repaired(cluster, 1)
    cluster.request(1, put(21, key="k1"))
    cluster.settle()
    assert (1, put(21, key="k1")) in cluster.responses


def test_repair_resumes_after_a_crash() -> None:
    """Replica 1 crashes after receiving the snapshot but before fetching the uncompacted decisions. One of them is a
    no-op that replaces a command which it pre-accepted."""
    cluster = compacted_cluster()
    cluster.request(2, put(15, key="k3"))
    cluster.deliver(PreAccept, 2, 1)
    cluster.drop()
    cluster.crash(1)
    cluster.recover_with(0, (2, 4), 2)
    cluster.settle()
    assert cluster.committed[0][2, 4] == NOOP
    cluster.disks[1][0, 1] = CORRUPT
    cluster.restart(1)
    cluster.timer(1, "tick")
    cluster.settle(keep=lambda s, t, m: isinstance(m, Committed))
    assert cluster.replicas[1].snapshots.incoming is not None
    for _ in range(2):
        cluster.crash(1)
        cluster.restart(1)
        assert cluster.replicas[1].repair.lost_state
    assert repaired(cluster, 1)
    replica = cluster.replicas[1]
    assert cluster.committed[1][2, 4] == NOOP
    assert replica.graph.all_executed(get(20, key="k3"), replica.index.conflicts(get(20, key="k3")))
    assert cluster.stores[1] == cluster.stores[0]


def test_a_snapshot_preserves_client_sessions() -> None:
    for protocol in (EPaxos, mutants.ForgetsSessions):
        cluster = compacted_cluster(protocol=protocol)
        cluster.lose_disk(1)
        assert repaired(cluster, 1)
        cluster.request(1, put(5, key="k1", sequence=1))
        cluster.settle()
        assert (1, put(5, key="k1")) in cluster.responses
        assert cluster.replicas[1].next_number == EPOCH_SIZE + (1 if protocol is EPaxos else 2)


def test_a_corrupt_fence_or_snapshot_counts_as_a_lost_disk() -> None:
    cluster = compacted_cluster()
    cluster.lose_disk(1)
    assert repaired(cluster, 1)
    for key in ("image", ("fences", 1)):
        cluster.crash(1)
        cluster.disks[1][key] = CORRUPT
        cluster.clocks_ns[1] += 1
        cluster.restart(1)
        assert cluster.replicas[1].repair.lost and LOST in cluster.disks[1]
        assert repaired(cluster, 1)
        assert cluster.stores[1] == cluster.stores[0] and LOST not in cluster.disks[1]


def test_repair_leaves_no_corrupt_record_behind() -> None:
    """A leftover corrupt record would start another repair when 1 restarts, and block the repair of 2."""
    cluster = EPaxosCluster(3, snapshot_every=1)
    for sequence in (1, 2, 3):
        cluster.request(0, put(1, sequence=sequence))
        cluster.settle()
    cluster.pass_time(sweeps=4)
    cluster.request(1, put(9))
    cluster.drop()
    cluster.crash(1)
    assert "image" in cluster.disks[1]
    cluster.disks[1]["image"] = cluster.disks[1][1, 0] = CORRUPT
    cluster.restart(1)
    assert repaired(cluster, 1) and CORRUPT not in cluster.disks[1].values()
    cluster.lose_disk(2)
    cluster.crash(1)
    cluster.restart(1)
    assert not cluster.replicas[1].repair.lost_state and repaired(cluster, 2)


def test_snapshots_bound_the_disk_and_a_replica_restarts_from_them() -> None:
    cluster = EPaxosCluster(3, snapshot_every=6)
    sequence, longest = 0, 0
    for _ in range(20):
        for _ in range(3):
            sequence += 1
            cluster.request(sequence % 3, put(sequence, key=f"k{sequence % 4}"))
            cluster.settle()
        cluster.pass_time()
        longest = max(longest, *map(len, cluster.disks))
    assert sequence == 60 and longest < 25
    before = dict(cluster.stores[1])
    cluster.crash(1)
    cluster.restart(1)
    cluster.pass_time(sweeps=2)
    assert cluster.stores[1] == before == cluster.stores[0]
    cluster.request(1, get(99, key="k1"))
    cluster.settle()
    assert (1, get(99, key="k1")) in cluster.responses
    assert all(set(executed) == set(cluster.executed[0]) for executed in cluster.executed)


def test_a_delayed_snapshot_does_not_replace_a_newer_one() -> None:
    """The decisions between the two snapshots have already been deleted from disk."""
    cluster = EPaxosCluster(3, snapshot_every=1)
    late: list[Snapshot] = []
    for client in (1, 2, 3):
        cluster.request(0, put(client))
        cluster.settle(keep=lambda s, t, m: isinstance(m, Snapshot))
        for _ in range(3):
            for r in range(3):
                cluster.timer(r, "tick")
            cluster.settle(keep=lambda s, t, m: isinstance(m, Snapshot) and s == 1)
        late += [message for message in cluster.in_flight(Snapshot, 1) if message not in late]
        cluster.drop(Snapshot, source=1)
    assert len(late) > 1
    for snapshot in reversed(late):
        cluster.feed(1, Deliver(1, snapshot))
    cluster.crash(1)
    cluster.restart(1)
    cluster.pass_time(sweeps=4)
    assert cluster.stores[1] == cluster.stores[0]


@pytest.mark.parametrize("rules", ["star", "sosp13"])
@pytest.mark.parametrize("protocol", [EPaxos, mutants.ForgetsCompactedPrefix])
def test_an_installed_snapshot_keeps_the_instances_compacted_here(protocol: type[EPaxos], rules: str) -> None:
    """Replicas 1 and 2 hear different heartbeats, so each compacts an instance that the other has not. Replica 1 then
    replaces its own snapshot with that of 2, and must still know after a restart that both instances are decided."""
    cluster = EPaxosCluster(3, protocol, rules=rules, snapshot_every=1)
    cluster.request(0, put(1, "a"))
    cluster.request(2, put(2, "b"))
    late = cluster.in_flight(PreAccept, 2, 1)[0]
    cluster.settle(keep=lambda source, to, message: type(message) is Commit and to != 1)
    cluster.timer(0, "tick")
    cluster.timer(2, "tick")
    cluster.settle()
    for _ in range(2):
        for r in range(3):
            cluster.timer(r, "tick")
        cluster.drop(source=0, to=2)
        cluster.drop(source=2, to=1)
        cluster.settle()
    assert [cluster.replicas[r].compacted_upto for r in (1, 2)] == [[-1, -1, 0], [0, -1, -1]]
    cluster.crash(1)
    cluster.disks[1][0, 0] = CORRUPT
    cluster.restart(1)
    cluster.drop(to=0)
    for _ in range(12):
        if cluster.replicas[1].repair.lost_state:
            cluster.timer(1, "tick")
            cluster.drop(to=0)
            cluster.drop(Snapshot, source=1)
            cluster.settle()
    cluster.crash(1)
    cluster.restart(1)
    assert not cluster.replicas[1].repair.lost_state
    with nullcontext() if protocol is EPaxos else pytest.raises(AssertionError, match="a second vote"):
        assert not cluster.feed(1, Deliver(2, late)), "a second vote in a decided instance"
        cluster.pass_time(3)
        assert not cluster.replicas[1].live


def test_compaction_resumes_after_a_replica_catches_up() -> None:
    """Snapshots must not replace decisions that the crashed replica still needs."""
    cluster = EPaxosCluster(3, snapshot_every=6)
    cluster.crash(2)
    for sequence in range(1, 61):
        cluster.request(sequence % 2, put(sequence, key=f"k{sequence % 4}"))
        cluster.settle()
        if sequence % 20 == 0:
            cluster.pass_time()
    assert min(len(cluster.disks[r]) for r in (0, 1)) >= 60, "nothing is compacted yet"
    cluster.restart(2)
    cluster.pass_time(sweeps=12)
    assert cluster.stores[2] == cluster.stores[0] and len(cluster.executed[2]) == 60
    assert not any(log for replica in cluster.replicas for log in replica.log)
    assert max(map(len, cluster.disks)) < 10


def test_own_instances_are_finished_however_often_their_leader_crashes() -> None:
    """Replica 1 crashes repeatedly during its own recovery, and its client still gets a response."""
    for crashes in range(8):
        cluster = EPaxosCluster(3)
        cluster.request(0, put(9))
        cluster.drop()
        cluster.request(1, put(1))
        cluster.deliver(PreAccept, 1, 2)
        for _ in range(crashes):
            cluster.crash(1)
            cluster.restart(1)
            for source, to, message in list(cluster.messages)[: crashes % 4]:
                cluster.messages.remove((source, to, message))
                cluster.feed(to, Deliver(source, message))
        cluster.settle()
        cluster.pass_time(sweeps=16)
        commands = [command for command in cluster.committed[1].values() if command.kind != "noop"]
        assert sorted(set(commands), key=str) == sorted([put(1), put(9)], key=str), f"after {crashes} crashes"
        assert (1, put(1)) in cluster.responses
        assert all(executed == cluster.executed[0] and len(executed) == 2 for executed in cluster.executed)
