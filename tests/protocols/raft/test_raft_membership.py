"""Raft membership changes by joint consensus (Raft paper, section 6; Raft thesis, chapter 4)."""

from collections.abc import Callable, Sequence
from random import Random
from typing import Any

import msgspec
import pytest
import raft_mutants as mutants
from fault_worlds import loaded
from raft_network import PLAIN, A, B, C, D, RaftNetwork, violated
from refusal_causes import Cause, cause_of

from consensus_bench.checking.harness.world import Summary
from consensus_bench.checking.random_runs import Faults, Scheduler
from consensus_bench.contract import LOST, OPERATOR, ChangeMembers, ConfigError, HandOver, PropertyViolated, Snapshot
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.measure.execution import run_and_check
from consensus_bench.measure.operations import operations_of
from consensus_bench.protocols.common.leadership import NO_LEASE
from consensus_bench.protocols.raft import Raft
from consensus_bench.protocols.raft.core import Appended, AppendEntries
from consensus_bench.protocols.raft.snapshots import InstallSnapshot
from consensus_bench.protocols.raft.transfer import TimeoutNow
from consensus_bench.simulation.workload import Workload

MS = 1_000_000


class Cluster(RaftNetwork):
    """Five servers with server 0 as leader. By default three are members."""

    def __init__(self, protocol: type[Raft] = Raft, members: int = 3, size: int = 5, **settings: Any) -> None:
        super().__init__(protocol, size, 0, **{**PLAIN, "first_members": members, **settings})
        self.exchange()
        self.settle(0)

    def change_members(self, leader: int, *members: int) -> None:
        """Deliver ChangeMembers to ``leader``."""
        self.world.in_flight.append((OPERATOR, leader, ChangeMembers(members)))
        self._deliver_at(len(self.world.in_flight) - 1)

    def settle(self, leader: int, among: Sequence[int] | None = None) -> None:
        """Run heartbeats until the commit index has spread and new servers have caught up."""
        for _ in range(3):
            self.now_ns += 100 * MS
            self.fire(leader, "heartbeat")
            self.exchange(among)

    def retransmit(self, leader: int, among: Sequence[int] | None = None, keep: Any = None) -> None:
        """Make the leader retransmit lost entries."""
        for _ in range(2):
            self.fire(leader, "retry")
            self.exchange(among, keep)

    def members(self, me: int) -> list[str]:
        """Return the configuration of ``me`` as strings of server IDs, such as ["012", "034"] during joint
        consensus."""
        return ["".join(str(r) for r in range(5) if mask >> r & 1) for mask in self.replica(me).membership.members]

    def committed(self, me: int) -> int:
        return int(self.replica(me).commit_index)


def joint(protocol: type[Raft] = Raft, **settings: Any) -> Cluster:
    """Start a change from {0, 1, 2} to {0, 3, 4}, leaving its messages in flight."""
    cluster = Cluster(protocol, **settings)
    cluster.change_members(0, 0, 3, 4)
    return cluster


# --- the steps of a change --------------------------------------------------------------------------------------------


def test_a_change_passes_through_joint_consensus_while_requests_complete() -> None:
    cluster = joint()
    assert cluster.members(0) == ["012", "034"], "a configuration takes effect when it is appended"
    cluster.submit(0, A)
    cluster.exchange()
    cluster.settle(0)
    assert [cluster.members(me) for me in range(5)] == [["034"]] * 5
    assert cluster.world.summary.notes["members_changed"] == 1
    assert (0, A) in cluster.responses
    cluster.elect(3, among=(3, 4))
    assert cluster.leaders() == [0, 3], "3 and 4 are a majority now"
    cluster.submit(3, B)
    cluster.exchange(among=(3, 4))
    assert (3, B) in cluster.responses


@pytest.mark.parametrize(("among", "commits"), [((0, 3, 4), False), ((0, 1, 2), False), ((0, 1, 3), True)])
def test_joint_commits_need_both_majorities(among: tuple[int, ...], commits: bool) -> None:
    cluster = joint()
    before = cluster.committed(0)
    cluster.exchange(among)
    assert (cluster.committed(0) > before) == commits


@pytest.mark.parametrize(
    ("voters", "wins"), [((1, 2), False), ((3, 4), False), ((1, 2, 3), False), ((1, 2, 3, 4), True)]
)
def test_joint_elections_need_both_majorities(voters: tuple[int, ...], wins: bool) -> None:
    cluster = joint()
    for follower in (1, 2, 3, 4):
        cluster.deliver(0, follower, AppendEntries)
    cluster.exchange(among=())
    cluster.elect(voters[0], among=voters, keep=AppendEntries)
    assert (voters[0] in cluster.leaders()) == wins


def test_joint_leadership_confirmation_needs_both_majorities() -> None:
    cluster = joint(reads="index")
    read = msgspec.structs.replace(A, kind="get", value=0)
    cluster.exchange(among=())
    cluster.submit(0, read)
    cluster.exchange(among=(0, 3, 4))
    assert (0, read) not in cluster.responses
    cluster.fire(0, "heartbeat")
    cluster.exchange(among=(0, 1, 4))
    assert (0, read) in cluster.responses


@pytest.mark.parametrize("protocol", [Raft, mutants.CountsLearnerConfirmations])
def test_learners_cannot_confirm_leadership(protocol: type[Raft]) -> None:
    """Servers 1 and 2 follow a new leader, of which the learners 3 and 4 are unaware."""
    cluster = Cluster(protocol, reads="index")
    cluster.elect(1, among=(1, 2))
    cluster.submit(1, A)
    cluster.exchange(among=(1, 2))
    assert (1, A) in cluster.responses
    read = msgspec.structs.replace(B, kind="get", value=0)
    cluster.submit(0, read)
    cluster.exchange(among=(0, 3, 4))
    assert ((0, read) in cluster.responses) == (protocol is not Raft)


def test_joint_consensus_ends_the_lease() -> None:
    cluster = Cluster(pre_vote=True, check_quorum=True, reads="lease")
    assert cluster.replica(0).reads.lease_end_ns > cluster.now_ns
    cluster.change_members(0, 0, 3, 4)
    assert cluster.replica(0).reads.lease_end_ns == NO_LEASE


def test_a_truncated_configuration_is_rolled_back() -> None:
    cluster = joint()
    cluster.exchange(among=())
    cluster.elect(1, among=(1, 2))
    cluster.fire(1, "retry")
    cluster.exchange()
    assert [cluster.members(me) for me in range(5)] == [["012"]] * 5


def test_the_next_leader_completes_the_change() -> None:
    cluster = joint()
    for follower in (1, 2, 3, 4):
        cluster.deliver(0, follower, AppendEntries)
    cluster.exchange(among=())
    cluster.elect(1, among=(1, 2, 3, 4))
    [leader] = [leader for leader in cluster.leaders() if leader]
    assert leader in (3, 4), "the removed server 1 has transferred leadership"
    cluster.settle(leader, among=(1, 2, 3, 4))
    assert [cluster.members(me) for me in (1, 2, 3, 4)] == [["034"]] * 4


# --- non-members ------------------------------------------------------------------------------------------------------


def test_learners_replicate_but_do_not_count() -> None:
    cluster = Cluster()
    cluster.submit(0, A)
    cluster.exchange(among=(0, 3, 4))
    assert (0, A) not in cluster.responses and cluster.terms(3) == [1, 1]
    cluster.elect(3, among=(3, 4))
    assert cluster.replica(3).current_term == 1, "learners do not campaign"


def test_a_removed_leader_does_not_count_itself_and_transfers_leadership() -> None:
    cluster = Cluster(members=4)
    cluster.change_members(0, 1, 2, 3)
    cluster.exchange(keep=AppendEntries)
    for follower in (1, 2):
        cluster.deliver(0, follower, AppendEntries)
    cluster.exchange(keep=AppendEntries)
    assert cluster.members(0) == ["123"]
    before = cluster.committed(0)
    cluster.exchange(among=(0, 1))
    assert cluster.committed(0) == before, "the removed server 0 does not count"
    cluster.retransmit(0, among=(0, 1, 2), keep=TimeoutNow)
    assert cluster.in_flight(TimeoutNow), "the transferee is an up-to-date member"
    cluster.exchange()
    [leader] = cluster.leaders()
    assert leader in (1, 2)
    cluster.settle(leader)
    cluster.elect(0)
    assert cluster.replica(0).role == "follower"


def test_a_removed_leader_steps_down_if_the_transfer_fails() -> None:
    cluster = Cluster(members=4)
    cluster.change_members(0, 1, 2, 3)
    cluster.exchange(keep=TimeoutNow)
    cluster.world.in_flight.clear()
    cluster.fire(0, "transfer")
    assert cluster.leaders() == []


def test_a_removed_server_with_the_only_copy_of_c_new_can_be_elected() -> None:
    """In a change from {0, 1} to {2}, only 0 has C_new. It would not vote for 1, so it must campaign (thesis 4.2.2)."""
    cluster = Cluster(members=2, size=3)
    cluster.change_members(0, 2)
    cluster.exchange(keep=AppendEntries)
    for follower in (1, 2):
        cluster.deliver(0, follower, AppendEntries)
    cluster.exchange(keep=AppendEntries)
    cluster.exchange(among=())
    assert [cluster.members(me) for me in range(3)] == [["2"], ["01", "2"], ["01", "2"]]
    cluster.crash(0)
    cluster.elect(1)
    assert cluster.leaders() == []
    cluster.elect(0)
    cluster.settle(2)
    assert cluster.leaders() == [2]
    assert [cluster.members(me) for me in range(3)] == [["2"]] * 3


# --- admin commands ---------------------------------------------------------------------------------------------------


def test_one_change_at_a_time() -> None:
    cluster = joint()
    cluster.change_members(0, 0, 1, 2, 3)
    cluster.exchange()
    cluster.settle(0)
    assert cluster.members(0) == ["034"]
    cluster.change_members(0, 0, 1, 2)
    assert cluster.members(0) == ["034", "012"]


def test_no_change_before_an_entry_of_the_term_is_committed() -> None:
    cluster = Cluster()
    cluster.elect(1, among=(0, 1, 2), keep=AppendEntries)
    cluster.change_members(1, 0, 1, 3)
    assert cluster.leaders() == [1] and cluster.members(1) == ["012"]


@pytest.mark.parametrize("members", [(), (0, 5), (0, 1, 2), (-1, 0)])
def test_invalid_and_redundant_changes_have_no_effect(members: tuple[int, ...]) -> None:
    cluster = Cluster()
    cluster.change_members(0, *members)
    cluster.change_members(1, 0, 3, 4)
    assert [cluster.members(me) for me in (0, 1)] == [["012"]] * 2


def test_a_new_server_catches_up_first() -> None:
    cluster = Cluster()
    cluster.submit(0, A, B)
    cluster.exchange(among=(0, 1, 2))
    cluster.change_members(0, 0, 3, 4)
    cluster.settle(0, among=(0, 1, 2, 3))
    assert cluster.members(0) == ["012"], "server 4 is behind"
    cluster.retransmit(0)
    cluster.settle(0)
    assert cluster.members(0) == ["034"]


def test_a_slow_catch_up_round_is_repeated() -> None:
    cluster = Cluster()
    cluster.submit(0, A)
    cluster.exchange(among=(0, 1, 2))
    cluster.change_members(0, 0, 3, 4)
    cluster.now_ns += 1500 * MS
    cluster.submit(0, B)
    cluster.exchange(among=(0, 1, 2))
    cluster.retransmit(0)
    cluster.fire(0, "heartbeat")
    assert cluster.members(0) == ["012"]
    cluster.settle(0)
    assert cluster.members(0) == ["034"]


def test_a_change_is_aborted_if_catch_up_times_out() -> None:
    cluster = Cluster()
    cluster.submit(0, A)
    cluster.exchange(among=(0, 1, 2))
    cluster.change_members(0, 0, 3, 4)
    cluster.now_ns += 11_000 * MS
    cluster.fire(0, "heartbeat")
    cluster.change_members(0, 0, 1)
    assert cluster.members(0) == ["012", "01"]


def test_leadership_is_transferred_only_to_members() -> None:
    cluster = Cluster()
    cluster.world.in_flight.append((OPERATOR, 0, HandOver(3)))
    cluster.exchange(keep=TimeoutNow)
    assert not cluster.in_flight(TimeoutNow)


def refusals(cluster: Cluster) -> list[Cause]:
    return [cause_of(note) for note in cluster.world.summary.notes if note.startswith("refused")]


@pytest.mark.parametrize(
    ("members", "cause"),
    [
        ((), Cause.INVALID_MEMBERS),
        ((0, 9), Cause.INVALID_MEMBERS),
        ((0, 1, 2), Cause.SAME_MEMBERS),
        ((0, 1, 4), Cause.UNRESPONSIVE_NEW_MEMBER),
        ((0, 2), Cause.NO_MAJORITY),
    ],
)
def test_a_change_that_cannot_succeed_is_rejected_immediately(members: tuple[int, ...], cause: Cause) -> None:
    """Servers 2 and 4 are dead."""
    cluster = Cluster(check_quorum=True)
    for _ in range(4):
        cluster.fire(0, "heartbeat")
        cluster.exchange(among=(0, 1, 3))
    cluster.change_members(0, *members)
    assert refusals(cluster) == [cause]
    assert cluster.members(0) == ["012"]


def test_a_concurrent_change_is_rejected() -> None:
    cluster = joint()
    cluster.change_members(0, 0, 1)
    assert refusals(cluster) == [Cause.CHANGE_IN_PROGRESS]
    cluster = Cluster()
    cluster.world.in_flight.append((OPERATOR, 0, HandOver(1)))
    cluster.deliver(OPERATOR, 0, HandOver)
    cluster.change_members(0, 0, 1)
    assert refusals(cluster) == [Cause.TRANSFER_IN_PROGRESS]
    cluster.change_members(2, 0, 1)
    assert refusals(cluster)[1:] == [Cause.NOT_LEADER]


def test_a_leadership_transfer_aborts_a_pending_change() -> None:
    cluster = Cluster()
    cluster.submit(0, A)
    cluster.exchange(among=(0, 1, 2))
    cluster.change_members(0, 0, 3, 4)
    transfer_leadership(cluster)
    assert refusals(cluster) == [Cause.LEADER_CHANGED]


def test_a_change_resumes_after_a_failed_transfer() -> None:
    cluster = Cluster()
    cluster.change_members(0, 0, 1, 3)
    cluster.world.in_flight.append((OPERATOR, 0, HandOver(1)))
    cluster.exchange(keep=TimeoutNow)
    cluster.drop(0, 1, TimeoutNow)
    assert cluster.members(0) == ["012", "013"]
    cluster.fire(0, "transfer")
    assert cluster.members(0) == ["013"]
    assert refusals(cluster) == [Cause.TRANSFER_TIMEOUT]


def test_invalid_members_are_rejected() -> None:
    with pytest.raises(ConfigError, match="first_members = 4: there are 3 replicas"):
        make_options(find_protocol("raft"), {"first_members": 4}, 3)


# --- disks and snapshots ----------------------------------------------------------------------------------------------


def test_a_restart_restores_the_configuration_in_every_phase() -> None:
    cluster = joint()
    for follower in (1, 2, 3, 4):
        cluster.deliver(0, follower, AppendEntries)
    cluster.exchange(among=())
    cluster.crash(1)
    assert cluster.members(1) == ["012", "034"]
    cluster.retransmit(0)
    cluster.crash(1)
    assert cluster.members(1) == ["034"]


def test_snapshots_include_the_configuration() -> None:
    cluster = Cluster(snapshot_every=2)
    cluster.change_members(0, 0, 1, 4)
    cluster.exchange(among=(0, 1, 2, 4))
    cluster.submit(0, A, B, C, D)
    cluster.exchange(among=(0, 1, 2, 4))
    cluster.settle(0, among=(0, 1, 2, 4))
    assert cluster.replica(0).log.base_index > 3
    cluster.crash(0)
    assert cluster.members(0) == ["014"]
    cluster.elect(1, keep=InstallSnapshot)
    assert [to for _, to, _ in cluster.in_flight(InstallSnapshot)] == [3]
    cluster.exchange()
    assert cluster.members(3) == ["014"] and cluster.replica(3).log.base_index > 3


@pytest.mark.parametrize(("members", "rejoins"), [((0, 1, 2), True), ((0, 1), False)])
def test_a_lost_disk_is_repaired_only_by_a_majority_of_the_members(members: tuple[int, ...], rejoins: bool) -> None:
    """Member 1 of {0, 1} loses its disk, and member 0 alone is not a majority."""
    cluster = Cluster()
    cluster.change_members(0, *members)
    cluster.exchange()
    cluster.settle(0)
    cluster.world.crash(1)
    cluster.world.servers[1].disk = {LOST: None}
    cluster.world.restart(1)
    cluster.now_ns += 1
    cluster.exchange()
    cluster.settle(0)
    assert cluster.replica(1).repair.vote_lost == (not rejoins)


# --- schedules that kill mutants --------------------------------------------------------------------------------------


def new_members_decide_alone(protocol: type[Raft]) -> None:
    """C_old,new reaches only 3 and 4, a majority of {0, 3, 4}. Servers 1 and 2 try to commit on their own."""
    cluster = joint(protocol)
    cluster.submit(0, A)
    cluster.exchange(among=(0, 3, 4))
    cluster.elect(1, among=(1, 2))
    cluster.submit(1, B)
    cluster.exchange(among=(1, 2))


def old_members_decide_alone(protocol: type[Raft]) -> None:
    """Servers 1 to 4 have C_old,new, and 3 and 4 commit C_new. Server 1 lacks C_new and requests the vote of 2."""
    cluster = joint(protocol)
    for follower in (1, 2, 3, 4):
        cluster.deliver(0, follower, AppendEntries)
    cluster.exchange(among=(0, 1, 2, 3, 4), keep=AppendEntries)
    cluster.exchange(among=(0, 3, 4))
    cluster.submit(0, A)
    cluster.exchange(among=(0, 3, 4))
    cluster.elect(1, among=(1, 2))
    cluster.submit(1, B)
    cluster.exchange(among=(1, 2))


def removed_leader_counts_itself(protocol: type[Raft]) -> None:
    """All servers have a C_new that removes 0. The next entry, A, reaches 1 but not the majority {2, 3}."""
    cluster = Cluster(protocol, members=4)
    cluster.change_members(0, 1, 2, 3)
    for follower in (1, 2, 3):
        cluster.deliver(0, follower, AppendEntries)
    cluster.exchange(among=(0, 1, 2, 3), keep=AppendEntries)
    cluster.submit(0, A)
    for follower in (1, 1, 2, 3):
        cluster.deliver(0, follower, AppendEntries)
    cluster.exchange(among=(0, 1))
    cluster.elect(2, among=(2, 3))
    cluster.submit(2, B)
    cluster.exchange(among=(2, 3))


def truncated_configuration(protocol: type[Raft]) -> None:
    """Server 0 appends C_old,new and server 1 overwrites it, which restores the old configuration."""
    cluster = joint(protocol)
    cluster.exchange(among=())
    cluster.elect(1, among=(1, 2))
    cluster.retransmit(1)
    cluster.settle(1)
    cluster.elect(0, among=(0, 2))
    if 0 not in cluster.leaders():
        raise PropertyViolated("progress", "server 0 is not elected by two of the three members")


def failover_during_joint_consensus(protocol: type[Raft]) -> None:
    """Server 0 crashes after replicating C_old,new. The next leader must complete the change."""
    cluster = joint(protocol)
    for follower in (1, 2, 3, 4):
        cluster.deliver(0, follower, AppendEntries)
    cluster.exchange(among=())
    cluster.elect(1, among=(1, 2, 3, 4))
    if not {3, 4} & set(cluster.leaders()):
        raise PropertyViolated("the leader is a member", f"leaders {cluster.leaders()}")


def write_on_both_sides_of_a_partition(cluster: Cluster) -> None:
    """Servers 1 and 2 restart and try to commit while partitioned from the members {0, 3, 4}."""
    for server in (1, 2):
        cluster.crash(server)
    cluster.submit(0, A)
    cluster.exchange(among=(0, 3, 4))
    cluster.elect(1, among=(1, 2))
    cluster.submit(1, B)
    cluster.exchange(among=(1, 2))


def compacted_configuration(protocol: type[Raft]) -> None:
    """The change to {0, 3, 4} has been compacted into snapshots. Then 1 and 2 restart and try to commit on their
    own."""
    cluster = joint(protocol, snapshot_every=2)
    cluster.exchange()
    cluster.submit(0, C, D)
    cluster.exchange()
    cluster.settle(0)
    assert cluster.replica(1).snapshots.snapshot[0].position > 3
    write_on_both_sides_of_a_partition(cluster)


def restarted_after_a_change(protocol: type[Raft]) -> None:
    """After the change to {0, 3, 4}, servers 1 and 2 restart and try to commit on their own."""
    cluster = joint(protocol)
    cluster.exchange()
    write_on_both_sides_of_a_partition(cluster)


def installed_snapshot_predates_a_change(protocol: type[Raft]) -> None:
    """Server 1 has A, B and C_old,new. Its acknowledgements are lost, so it also receives a snapshot of A and B. Then
    0, 3 and 4 complete the change, while 1 and 2 try to commit on their own."""
    cluster = Cluster(protocol, snapshot_every=1)
    cluster.submit(0, A, B)
    for follower in (1, 3, 4):
        cluster.deliver(0, follower, AppendEntries)
        cluster.deliver(0, follower, AppendEntries)
    cluster.exchange(among=(0, 3, 4), keep=AppendEntries)
    cluster.change_members(0, 0, 3, 4)
    cluster.deliver(0, 1, AppendEntries)
    cluster.deliver(0, 2, AppendEntries)
    cluster.deliver(0, 2, AppendEntries)
    cluster.exchange(among=(0, 2), keep=AppendEntries)
    changes = cluster.in_flight(AppendEntries)
    cluster.exchange(among=())
    cluster.retransmit(0, among=(), keep=InstallSnapshot)
    cluster.deliver(0, 1, InstallSnapshot)
    cluster.exchange(among=())
    cluster.world.in_flight += changes
    cluster.deliver(0, 2, AppendEntries)
    cluster.exchange(among=(0, 2), keep=AppendEntries)
    cluster.exchange(among=(0, 3, 4))
    cluster.submit(0, C)
    cluster.exchange(among=(0, 3, 4))
    cluster.elect(1, among=(1, 2))
    cluster.submit(1, D)
    cluster.exchange(among=(1, 2))


def snapshot_predates_a_truncated_change(protocol: type[Raft]) -> None:
    """Server 0 completes an earlier snapshot while it has C_old,new. Server 1 overwrites that entry, and 0 restarts."""
    cluster = Cluster(protocol, snapshot_every=2)
    cluster.submit(0, A)
    cluster.exchange(keep=Snapshot)
    cluster.change_members(0, 0, 3, 4)
    cluster.deliver(0, 0, Snapshot)
    cluster.exchange(among=())
    cluster.elect(1, among=(1, 2))
    cluster.retransmit(1)
    assert cluster.members(0) == ["012"] and cluster.replica(0).snapshots.snapshot is not None
    cluster.crash(0)
    cluster.elect(0, among=(0, 2))
    if 0 not in cluster.leaders():
        raise PropertyViolated("progress", "server 0 is not elected by two of the three members")


def partitioned_learner(protocol: type[Raft]) -> None:
    """Learner 3 is partitioned for a while."""
    cluster = Cluster(protocol)
    cluster.elect(3, among=(3, 4))
    cluster.fire(0, "heartbeat")
    cluster.exchange()
    if cluster.leaders() != [0]:
        raise PropertyViolated("leader stability", f"leaders {cluster.leaders()}")


def removed_leader(protocol: type[Raft]) -> None:
    """Leader 0 is removed in favour of the healthy servers {1, 2, 3}."""
    cluster = Cluster(protocol, members=4)
    cluster.change_members(0, 1, 2, 3)
    cluster.exchange()
    if 0 in cluster.leaders():
        raise PropertyViolated("the leader is a member", f"leaders {cluster.leaders()}")


def transfer_leadership(cluster: Cluster, keep: Any = None) -> None:
    """Transfer leadership from 0 to 1, which must win its first election."""
    cluster.world.in_flight.append((OPERATOR, 0, HandOver(1)))
    cluster.exchange(keep=TimeoutNow)
    for _ in range(2):
        cluster.fire(0, "heartbeat")
    cluster.exchange(keep=keep)
    if cluster.leaders() != [1]:
        raise PropertyViolated("leadership transfer", f"leaders {cluster.leaders()}")


def a_transfer_while_new_servers_catch_up(protocol: type[Raft]) -> None:
    """The joining servers 3 and 4 lack an entry."""
    cluster = Cluster(protocol)
    cluster.submit(0, A)
    cluster.exchange(among=(0, 1, 2))
    cluster.change_members(0, 0, 3, 4)
    assert cluster.members(0) == ["012"]
    cluster.retransmit(0)
    transfer_leadership(cluster)


def a_transfer_during_joint_consensus(protocol: type[Raft]) -> None:
    """C_old,new commits after TimeoutNow was sent, and any later entry reaches the other servers first. The new leader
    completes the change."""
    cluster = Cluster(protocol)
    cluster.change_members(0, 1, 3, 4)
    late = [packet for packet in cluster.world.in_flight if packet[1] in (2, 3)]
    cluster.exchange(among=(0, 1))
    cluster.world.in_flight += [*late, (OPERATOR, 0, HandOver(1))]
    cluster.deliver(OPERATOR, 0, HandOver)
    for follower in (2, 3):
        cluster.deliver(0, follower, AppendEntries)
        cluster.deliver(follower, 0, Appended)
    for _, follower, _ in cluster.in_flight(AppendEntries):
        if follower != 1:
            cluster.deliver(0, follower, AppendEntries)
    cluster.deliver(0, 1, TimeoutNow)
    cluster.exchange()
    if cluster.leaders() != [1]:
        raise PropertyViolated("leadership transfer", f"leaders {cluster.leaders()}")
    cluster.settle(1)
    assert cluster.members(1) == ["134"]


def a_spare_server_during_a_change(protocol: type[Raft]) -> None:
    """During a change from {0, 1, 2} to {0, 1, 3}, all servers have C_old,new and 0 fails. Server 4 is in neither
    set."""
    cluster = Cluster(protocol)
    cluster.change_members(0, 0, 1, 3)
    for follower in (1, 2, 3, 4):
        cluster.deliver(0, follower, AppendEntries)
    cluster.exchange(among=())
    cluster.elect(4, among=(1, 2, 3, 4), keep=AppendEntries)
    if 4 in cluster.leaders():
        raise PropertyViolated("the leader is a member", f"leaders {cluster.leaders()}")


@pytest.mark.parametrize(
    ("schedule", "mutant"),
    [
        (a_transfer_while_new_servers_catch_up, mutants.EntersJointConsensusDuringTransfer),
        (a_transfer_during_joint_consensus, mutants.LeavesJointConsensusDuringTransfer),
        (a_spare_server_during_a_change, mutants.NonMemberCampaigns),
        (new_members_decide_alone, mutants.CountsNewMembersOnly),
        (old_members_decide_alone, mutants.CountsOldMembersOnly),
        (new_members_decide_alone, mutants.SkipsJointConsensus),
        (removed_leader_counts_itself, mutants.CountsItselfAsMember),
        (truncated_configuration, mutants.KeepsTruncatedConfiguration),
        (new_members_decide_alone, mutants.LeavesJointConsensusEarly),
        (failover_during_joint_consensus, mutants.NeverLeavesJointConsensus),
        (compacted_configuration, mutants.SnapshotOmitsConfiguration),
        (restarted_after_a_change, mutants.ForgetsConfigurationAtRestart),
        (installed_snapshot_predates_a_change, mutants.IgnoresConfigurationAfterSnapshot),
        (snapshot_predates_a_truncated_change, mutants.SnapshotIncludesLaterConfiguration),
        (partitioned_learner, mutants.LearnerCampaigns),
        (removed_leader, mutants.LeadsAfterRemoval),
    ],
)
def test_a_schedule_breaks_the_mutant_and_not_the_protocol(schedule: Callable[[Any], None], mutant: Any) -> None:
    assert violated(schedule, Raft) is None
    assert violated(schedule, mutant) is not None


@pytest.mark.slow
def test_spare_servers_replace_members_under_load() -> None:
    """Two learners replace two of three members, including the leader, under client load."""
    changes = ["change-members:leader@3,members=p0+p3+p4", "change-members:leader@5,members=p2+p3+p4"]
    world = loaded(
        "raft", [*changes, "crash:p1@4", "crash:p0@7"], options={"first_members": 3}, client_timeout_ms=700.0
    )
    result = run_and_check(world)
    assert {check.verdict for check in result.checks} == {"holds"}
    assert [entry.kind for entry in world.fault_log] == ["change-members", "crash", "change-members", "crash"]
    leaders = [leader for _, leader in world.elections]
    assert leaders[0] == 0 and leaders[-1] in (2, 3, 4)
    assert (operations_of(world).answered_ns > 0).all()
    assert [machine.replica.membership.members for machine in world.machines[2:]] == [(0b11100,)] * 3


@pytest.mark.slow
@pytest.mark.xslow
def test_random_schedules_with_membership_changes() -> None:
    """Every second schedule has few enough faults for many changes to complete."""
    protocol, total = find_protocol("raft"), Summary()
    for seed in range(200):
        random = Random(seed)
        size = random.choice([3, 4, 5])
        settings: dict[str, Any] = {} if random.random() < 0.6 else dict(PLAIN)
        settings["snapshot_every"] = random.choice([0, 0, 3, 9])
        settings["first_members"] = random.choice([0, 0, 3])
        settings["reads"] = random.choice(["log", "index"])
        faults = msgspec.structs.replace(
            Faults.drawn(random, size), order=random.choice([0.01, 0.03, 0.08]), damage=random.choice([0.0, 0.0, 0.5])
        )
        if seed % 2:
            faults = Faults(order=0.03, timer=0.04, crash=0.0, sync=0.2, partition=0.0, drop=0.0)
        total.add(Scheduler(protocol, make_options(protocol, settings, size), size, seed, faults=faults).run())
    assert total.notes["members_changed"] > 40


# --- planned leader changes in the presets ----------------------------------------------------------------------------


@pytest.mark.parametrize(("protocol", "waits"), [("raft", False), ("raft-etcd", True), ("raft-hashicorp", True)])
def test_removing_the_leader_of_a_preset_needs_an_election(protocol: str, waits: bool) -> None:
    removal = "change-members:leader@0.5,members=p1+p2+p3"
    world = loaded(protocol, [removal], duration_s=1.5, workload=Workload(rate=20.0))
    world.run()
    elected_ns, successor = world.elections[1]
    assert successor in (1, 2, 3)
    assert (elected_ns > 1400 * MS) == waits


@pytest.mark.parametrize("snapshot_every", [0, 1])
def test_a_removed_leader_that_restarts_leaves_the_members_a_leader(snapshot_every: int) -> None:
    """Without a snapshot, it forgets that its removal is committed, so it may win and must step down again."""
    cluster = Cluster(size=3, election_on_removal=True, snapshot_every=snapshot_every)
    cluster.change_members(0, 1, 2)
    cluster.exchange()
    cluster.crash(0)
    cluster.fire(0, "election")
    cluster.exchange()
    assert not cluster.leaders()

    cluster.submit(0, A)
    cluster.elect(1)
    cluster.settle(1)
    assert (1, A) in cluster.responses


def test_a_removed_leader_sends_no_entries_after_stepping_down() -> None:
    cluster = Cluster(size=3, election_on_removal=True)
    cluster.change_members(0, 1, 2)
    while cluster.leaders():
        if cluster.members(0) == ["12"]:
            cluster.submit(0, A)  # an entry that follows the removal
        before = cluster.world.in_flight[1:]
        cluster._deliver_at(0)
    assert cluster.world.in_flight == before

    cluster.exchange()
    cluster.elect(1)
    assert (1, A) in cluster.responses


@pytest.mark.parametrize("drops", [False, True])
def test_a_write_that_a_transfer_dropped_can_be_retried(drops: bool) -> None:
    cluster = Cluster(size=3, transfer_drops_writes=drops)
    cluster.world.in_flight.append((OPERATOR, 0, HandOver(1)))
    cluster._deliver_at(len(cluster.world.in_flight) - 1)
    cluster.submit(0, A)
    cluster.exchange(among=(0, 2))
    cluster.fire(0, "transfer")
    cluster.exchange()
    assert ((0, A) not in cluster.responses) == drops

    cluster.submit(0, A)
    cluster.exchange()
    assert (0, A) in cluster.responses


def test_a_server_that_is_removed_with_the_leader_does_not_succeed_it() -> None:
    removal = "change-members:leader@1,members=p2+p3+p4"
    world = loaded("raft-hashicorp", [removal], seed=1, duration_s=5.0, workload=Workload(rate=5.0))
    world.run()
    assert world.elections[1][1] in (2, 3, 4)
