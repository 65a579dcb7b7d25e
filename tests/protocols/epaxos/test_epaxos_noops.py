"""A no-op conflicts with every command, also after a restart, a repair or a snapshot."""

import epaxos_mutants as mutants
import pytest
from epaxos_cluster import EPaxosCluster, get, put

from consensus_bench.contract import CORRUPT, LOST, NOOP
from consensus_bench.contract.steps import Deliver
from consensus_bench.protocols.epaxos import EPaxos, EPaxosCore
from consensus_bench.protocols.epaxos.messages import Accept, Commit, PreAccept, PreAcceptOk, PreAcceptReply, Recover
from consensus_bench.protocols.epaxos.numbering import EPOCH_SIZE

KEPT, DROPPED = (4, 0), (3, 0)
"""Two conflicting instances; the second becomes a no-op."""
PHASE_1 = (PreAccept, PreAcceptOk, PreAcceptReply)
NONE = (-1, -1, -1)


def exchange(cluster, among, instance, only=object, skip=()):
    """Deliver the messages about one instance among these replicas; all others stay in flight."""

    def wanted(source, to, message):
        kind = isinstance(message, only) and not isinstance(message, skip)
        return kind and {source, to} <= among and getattr(message, "instance", None) == instance

    cluster.settle(keep=lambda *packet: not wanted(*packet))


def decisions(cluster, instance):
    return {cluster.decision(r, instance) for r in cluster.up()} - {None}


def next_deps(cluster, r, command):
    cluster.drop()
    cluster.request(r, command)
    return cluster.in_flight(PreAccept, r)[0].deps


@pytest.mark.parametrize(("protocol", "values"), [(EPaxos, 1), (EPaxosCore, 1), (mutants.NoopConflictsWithNothing, 2)])
def test_a_fast_commit_survives_a_voter_that_restarts_with_a_noop(protocol, values):
    cluster = EPaxosCluster(5, protocol)
    cluster.request(4, put(1))
    cluster.request(3, put(2))
    exchange(cluster, {4, 2}, KEPT, PHASE_1)
    exchange(cluster, {3, 2, 1, 0}, DROPPED, PreAccept)
    cluster.begin_recovery(2, DROPPED)
    exchange(cluster, {2, 1, 0}, DROPPED)
    assert cluster.replicas[2].rules.waiting == {DROPPED: 2}
    exchange(cluster, {3, 2}, DROPPED, Recover)
    cluster.begin_recovery(3, DROPPED)
    exchange(cluster, {4, 3, 1}, DROPPED, skip=PHASE_1)
    cluster.timer(1, "tick")
    assert cluster.disks[1][DROPPED].command == NOOP
    cluster.crash(1)
    cluster.restart(1)
    exchange(cluster, {4, 1}, KEPT, PHASE_1)
    cluster.begin_recovery(2, KEPT)
    exchange(cluster, {2, 1, 0}, KEPT)
    assert len(decisions(cluster, KEPT)) == values


@pytest.mark.parametrize("rules", ["star", "sosp13"])
@pytest.mark.parametrize("disk", [{LOST: None}, {DROPPED: CORRUPT}], ids=["lost", "corrupt"])
@pytest.mark.parametrize(("protocol", "values"), [(EPaxos, 1), (mutants.NoopConflictsWithNothing, 2)])
def test_a_fast_commit_survives_a_leader_that_is_repaired_with_a_noop(protocol, values, disk, rules):
    distances = tuple(tuple(abs(a - b) for b in range(5)) for a in range(5))
    cluster = EPaxosCluster(5, protocol, distances, rules=rules)
    cluster.request(3, put(2))
    cluster.deliver(PreAccept, 3, 0)
    cluster.crash(3)
    cluster.drop()
    cluster.disks[3] = dict(disk)
    if protocol is not EPaxos and LOST not in disk:
        with pytest.raises(AssertionError, match="not a dependency"):
            cluster.restart(3)
        return
    cluster.restart(3)
    cluster.begin_recovery(2, DROPPED)
    exchange(cluster, {4, 3, 2, 1}, DROPPED)
    cluster.drop()
    for r in (3, 3, 3, 4, 2):
        cluster.timer(r, "tick")
        cluster.settle()
    assert not cluster.replicas[3].repair.lost_state
    assert (cluster.committed[3], cluster.committed[0]) == ({DROPPED: NOOP}, {})
    cluster.request(4, put(1))
    exchange(cluster, {4, 3, 2}, KEPT, PHASE_1)
    assert cluster.responses == [(4, put(1))]
    cluster.begin_recovery(1, KEPT)
    exchange(cluster, {2, 1, 0}, KEPT)
    assert KEPT in cluster.committed[1]
    assert len(decisions(cluster, KEPT)) == values


@pytest.mark.parametrize("command", [put(1, "a"), get(1, "b")])
@pytest.mark.parametrize("message", [Accept((1, 0), (1, 2), NOOP, NONE, 0), Commit((1, 0), NOOP, NONE, 0)])
@pytest.mark.parametrize("restart", [False, True])
def test_every_command_depends_on_a_noop(command, message, restart):
    cluster = EPaxosCluster()
    cluster.feed(0, Deliver(2, message))
    if restart:
        cluster.timer(0, "tick")
        cluster.crash(0)
        cluster.restart(0)
    assert next_deps(cluster, 0, command) == (-1, 0, -1)


@pytest.mark.parametrize("later", [Accept((1, 0), (2, 2), put(5), NONE, 0), Commit((1, 0), put(5), NONE, 0)])
def test_an_accepted_noop_that_is_replaced_stops_conflicting(later):
    cluster = EPaxosCluster()
    cluster.feed(0, Deliver(2, Accept((1, 0), (1, 2), NOOP, NONE, 0)))
    cluster.feed(0, Deliver(2, later))
    assert next_deps(cluster, 0, put(1, "other")) == NONE
    assert next_deps(cluster, 0, put(2)) == (-1, 0, -1)


@pytest.mark.parametrize("lose_disk", [False, True])
@pytest.mark.parametrize(("protocol", "deps"), [(EPaxos, (-1, 0, -1)), (mutants.SnapshotOmitsNoops, NONE)])
def test_a_snapshot_keeps_the_noops_that_it_replaces(protocol, deps, lose_disk):
    cluster = EPaxosCluster(3, protocol, snapshot_every=1)
    cluster.begin_recovery(2, (1, 0))
    cluster.pass_time(3)
    assert (1, 0) not in cluster.disks[0]
    cluster.crash(0)
    (cluster.lose_disk if lose_disk else cluster.restart)(0)
    cluster.pass_time(3)
    assert next_deps(cluster, 0, put(1)) == (EPOCH_SIZE if lose_disk else -1, *deps[1:])
