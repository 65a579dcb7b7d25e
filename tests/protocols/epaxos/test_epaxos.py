"""The EPaxos commit protocol, execution, retries, restarts and compaction."""

import epaxos_mutants as mutants
import pytest
from epaxos_cluster import MS, EPaxosCluster, get, put

from consensus_bench.contract import NOOP, Command, ConfigError
from consensus_bench.contract.context import ANSWER, BROADCAST, BROADCAST_UNSYNCED, COMMIT, EXECUTE, PERSIST, SEND
from consensus_bench.contract.registry import make_options
from consensus_bench.contract.steps import Deliver, Timer
from consensus_bench.protocols.epaxos import EPaxos, EPaxosOptions
from consensus_bench.protocols.epaxos.catch_up import MAX_FETCHED
from consensus_bench.protocols.epaxos.messages import (
    Accept,
    AcceptOk,
    Commit,
    Committed,
    Executed,
    Fetch,
    PreAccept,
    PreAcceptOk,
    PreAcceptReply,
    Recover,
)
from consensus_bench.protocols.epaxos.retransmission import MAX_REPEATED

NONE3, NONE5 = (-1,) * 3, (-1,) * 5
LINE = tuple(tuple(abs(a - b) * 10 * MS for b in range(5)) for a in range(5))
"""Five sites on a line, 10 ms apart."""


NEAR = tuple(tuple(0 if a == b else MS // 4 for b in range(3)) for a in range(3))
"""Three sites of one region."""


# --- phase 1: the fast path -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("rules", ["star", "sosp13"])
@pytest.mark.parametrize(("size", "fast"), [(1, 1), (2, 2), (3, 2), (5, 3), (7, 5), (9, 6)])
def test_without_conflicts_a_fast_quorum_commits_in_one_round_trip(rules: str, size: int, fast: int) -> None:
    """The fast quorum includes the leader and has F + floor((F + 1) / 2) replicas (SOSP'13 section 4.4)."""
    cluster = EPaxosCluster(size, rules=rules)
    command = put(1)
    cluster.request(0, command)
    for r in range(1, size):
        assert (not cluster.committed[0]) == (r < fast), f"{r} replicas have voted"
        cluster.deliver(PreAccept, 0, r)
        cluster.deliver(PreAcceptOk, r, 0)
    assert cluster.committed[0] == {(0, 0): command}
    assert cluster.responses == [(0, command)]
    assert cluster.notes == [("fast_path", command)]
    assert not cluster.in_flight(Accept)
    cluster.settle()
    assert all(executed == [command] for executed in cluster.executed)


def test_star_fast_path_requires_unchanged_votes() -> None:
    """OPODIS'25, Figure 3, lines 19-25."""
    cluster = EPaxosCluster(3)
    cluster.request(1, put(2))
    cluster.drop()  # only replica 1 knows this command
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.deliver(PreAcceptReply, 1, 0)
    assert not cluster.committed[0]
    assert cluster.in_flight(Accept) == [Accept((0, 0), (0, 0), put(1), (-1, 0, -1), 0)] * 2
    cluster.deliver(Accept, 0, 2)
    cluster.deliver(AcceptOk, 2, 0)
    assert cluster.decision(0, (0, 0)) == (put(1), (-1, 0, -1))
    assert cluster.notes == [("slow_path", put(1))]


def test_fast_path_with_differing_votes_loses_a_dependency() -> None:
    """Of two conflicting commands, one must depend on the other. The mutant violates this."""
    for protocol in (EPaxos, mutants.FastPathWithDifferingVotes):
        cluster = EPaxosCluster(3, protocol)
        cluster.request(0, put(1))
        cluster.request(1, put(2))
        cluster.deliver(PreAccept, 0, 1)
        cluster.deliver(PreAccept, 1, 0)
        cluster.settle()
        (_, first), (_, second) = cluster.decision(2, (0, 0)) or (0, NONE3), cluster.decision(2, (1, 0)) or (0, NONE3)
        assert (first[1] >= 0 or second[0] >= 0) == (protocol is EPaxos)


def test_the_slow_path_accepts_the_union_of_a_majority() -> None:
    for protocol in (EPaxos, mutants.SlowPathIgnoresReplies):
        cluster = EPaxosCluster(5, protocol)
        for r in (1, 2):
            cluster.request(r, put(r + 1))
            cluster.drop()
        cluster.request(0, put(1))
        for r in (1, 2):
            cluster.deliver(PreAccept, 0, r)
            cluster.deliver(PreAcceptReply, r, 0)
        accepts = cluster.in_flight(Accept)
        assert isinstance(accepts[0], Accept)
        assert (accepts[0].deps == (-1, 0, 0, -1, -1)) == (protocol is EPaxos)


def test_with_seven_replicas_one_differing_reply_in_a_majority_starts_phase_2_immediately() -> None:
    cluster = EPaxosCluster(7)
    cluster.request(6, put(9))
    cluster.drop()
    cluster.request(0, put(1))
    for r, reply in ((1, PreAcceptOk), (2, PreAcceptOk), (6, PreAcceptReply)):
        assert not cluster.in_flight(Accept)
        cluster.deliver(PreAccept, 0, r)
        cluster.deliver(reply, r, 0)
    assert len(cluster.in_flight(Accept)) == 6


def test_slow_path_starts_when_the_fast_quorum_times_out() -> None:
    cluster = EPaxosCluster(7)
    cluster.request(0, put(1))
    for r in (1, 2, 3):
        cluster.deliver(PreAccept, 0, r)
        cluster.deliver(PreAcceptOk, r, 0)
    cluster.drop()
    assert not cluster.committed[0]
    cluster.timer(0, "tick", cluster.replicas[0].retry_ticks)
    assert len(cluster.in_flight(Accept)) == 6, "the votes of the other three timed out"


def test_reads_do_not_depend_on_reads() -> None:
    """SOSP'13 section 4.1: reads of one key commute."""
    cluster = EPaxosCluster(3)
    for r in range(3):
        cluster.request(r, get(r + 1))
    cluster.settle()
    assert [note for note, _ in cluster.notes] == ["fast_path"] * 3
    cluster.request(0, put(7))
    cluster.settle()
    assert cluster.decision(1, (0, 1)) == (put(7), (0, 0, 0))


def test_sosp13_takes_the_fast_path_on_equal_replies_that_differ_from_the_leaders() -> None:
    """SOSP'13 section 4.4. Replicas 1 and 2, the fast quorum, know a command that 0 does not; 3 knows another."""
    cluster = EPaxosCluster(5, rules="sosp13", delay_ns=LINE)
    cluster.request(2, put(2))
    cluster.deliver(PreAccept, 2, 1)
    cluster.drop()
    cluster.request(3, put(3))
    cluster.drop()
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 3)
    cluster.deliver(PreAcceptReply, 3, 0)  # outside the fast quorum, so it is ignored
    for r in (1, 2):
        cluster.deliver(PreAccept, 0, r)
        cluster.deliver(PreAcceptReply, r, 0)
    assert cluster.notes == [("fast_path", put(1))]
    assert cluster.decision(0, (0, 0)) == (put(1), (-1, -1, 0, -1, -1))
    assert cluster.replicas[0].log[0][0].seq == 1, "one more than the command it depends on"


def test_sosp13_leaves_the_fast_path_when_replies_of_the_fast_quorum_differ() -> None:
    cluster = EPaxosCluster(5, rules="sosp13", delay_ns=LINE)
    cluster.request(2, put(2))
    cluster.drop()
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.deliver(PreAcceptOk, 1, 0)
    cluster.deliver(PreAccept, 0, 2)
    cluster.deliver(PreAcceptReply, 2, 0)
    assert cluster.in_flight(Accept)


def test_sosp13_with_three_replicas_never_takes_the_slow_path() -> None:
    """The fast quorum has a single reply, which trivially agrees with itself (SOSP'13 section 4.4)."""
    cluster = EPaxosCluster(3, rules="sosp13")
    for sequence in range(1, 5):
        for r in range(3):
            cluster.request(r, put(r + 1, sequence=sequence))
        cluster.settle()
    assert {note for note, _ in cluster.notes} == {"fast_path"}
    assert cluster.executed[0] == cluster.executed[1] == cluster.executed[2]


def test_thrifty_sends_to_the_nearest_and_falls_back_to_the_others() -> None:
    cluster = EPaxosCluster(5, thrifty=True, delay_ns=LINE)
    cluster.request(0, put(1))
    assert {to for _, to, _ in cluster.messages} == {1, 2}
    cluster.drop(to=2)
    cluster.deliver(PreAccept, 0, 1)
    cluster.deliver(PreAcceptOk, 1, 0)
    cluster.timer(0, "tick", cluster.replicas[0].retry_ticks)
    assert {to for _, to, m in cluster.messages if isinstance(m, PreAccept)} == {2, 3, 4}
    cluster.settle()
    assert cluster.responses == [(0, put(1))]


def test_a_suspected_replica_leaves_the_fast_quorum() -> None:
    cluster = EPaxosCluster(5, thrifty=True, delay_ns=LINE)
    cluster.sweeps(0, 2, alive=(2, 3, 4))
    cluster.messages.clear()
    cluster.request(0, put(1))
    assert {to for _, to, _ in cluster.messages} == {2, 3}


def test_repeated_and_late_messages_change_nothing() -> None:
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    (pre_accept,) = set(cluster.in_flight(PreAccept))
    cluster.settle()
    before = [replica.key() for replica in cluster.replicas]
    for message in (
        pre_accept,
        PreAcceptOk((0, 0), (0, 0)),
        AcceptOk((0, 0), (0, 0)),
        Commit((0, 0), put(1), NONE3, 0),
    ):
        cluster.feed(0 if "Ok" in type(message).__name__ else 1, Deliver(2, message))
    assert [replica.key() for replica in cluster.replicas] == before


def test_a_lagging_replica_sends_one_fetch_per_row() -> None:
    cluster = EPaxosCluster(3)
    for client in range(MAX_FETCHED + 1):
        cluster.request(0, put(client, key=str(client)))
    cluster.deliver(PreAccept, 0, 1)
    cluster.messages.clear()
    cluster.sweeps(1, 2, alive=(0, 2))
    assert cluster.in_flight(Fetch) == [Fetch((0, 0), stop=MAX_FETCHED)]


def test_a_lost_fetch_is_retried_at_the_next_sweep() -> None:
    """One Fetch covers up to 256 instances, which would otherwise have to wait for recovery."""
    cluster = EPaxosCluster(3)
    for client in range(2):
        cluster.request(0, put(client, key=str(client)))
    cluster.deliver(PreAccept, 0, 1)
    cluster.messages.clear()
    cluster.sweeps(1, 2, alive=(0, 2))
    cluster.drop(Fetch)
    cluster.sweeps(1, 1, alive=(0, 2))
    assert cluster.in_flight(Fetch) == [Fetch((0, 0), stop=MAX_FETCHED)]


def test_retransmission_is_capped_until_a_later_instance_commits() -> None:
    """Under high load, proposals are queued rather than lost, and retransmitting all of them adds to the overload."""
    cluster = EPaxosCluster(3)
    for client in range(200):
        cluster.request(0, put(client, key=str(client)))
    cluster.messages.clear()
    cluster.timer(0, "tick", cluster.replicas[0].retry_ticks)
    assert {m.instance for m in cluster.in_flight(PreAccept)} == {(0, number) for number in range(MAX_REPEATED)}
    cluster.request(0, put(200, key="200"))
    cluster.settle()
    cluster.timer(0, "tick")
    cluster.settle()
    assert len(cluster.responses) == 201, "a later commit shows that the others were lost"


# --- the disk ---------------------------------------------------------------------------------------------------------


def test_proposals_votes_and_fast_decisions_are_persisted_before_sending() -> None:
    cluster = EPaxosCluster(3)
    tags = [tag for tag, _, _ in cluster.request(0, put(1))]
    assert tags == [PERSIST, BROADCAST]
    (message, *_) = cluster.in_flight(PreAccept)
    tags = [tag for tag, _, _ in cluster.feed(1, Deliver(0, message))]
    assert tags == [PERSIST, SEND]
    tags = [tag for tag, _, _ in cluster.feed(0, Deliver(1, PreAcceptOk((0, 0), (0, 0)))) if tag <= ANSWER]
    assert tags[0] == PERSIST and sorted(tags[1:]) == sorted([COMMIT, EXECUTE, ANSWER, BROADCAST])
    assert BROADCAST_UNSYNCED not in tags


def test_the_response_to_a_unanimous_decision_does_not_wait_for_the_disk() -> None:
    cluster = EPaxosCluster(3, delay_ns=NEAR, write_ns=1_000_000)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept)
    cluster.deliver(PreAcceptOk, 1, 0)
    assert not cluster.responses, "the leader waits for the last vote, which is faster than a disk write"
    tags = [tag for tag, _, _ in cluster.feed(0, Deliver(2, PreAcceptOk((0, 0), (0, 0)))) if tag <= ANSWER]
    assert tags == [COMMIT, EXECUTE, ANSWER, BROADCAST_UNSYNCED]
    cluster.request(0, put(2, key="elsewhere"))
    assert isinstance(cluster.disks[0][0, 0], Commit), "the decision is persisted with the next instance"


@pytest.mark.parametrize("last", ["late", "different"])
def test_a_late_or_different_last_vote_does_not_prevent_a_fast_commit(last: str) -> None:
    cluster = EPaxosCluster(3, delay_ns=NEAR, write_ns=1_000_000)
    if last == "different":
        cluster.request(2, put(2))
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0)
    cluster.deliver(PreAcceptOk, 1, 0)
    assert not cluster.committed[0]
    if last == "late":
        cluster.timer(0, "votes")
    else:
        cluster.deliver(PreAcceptReply, 2, 0)
    assert cluster.decision(0, (0, 0)) == (put(1), NONE3)
    assert isinstance(cluster.disks[0][0, 0], Commit), "a decision that is not unanimous is persisted first"


def test_a_restarted_leader_resubmits_its_unfinished_command_in_a_new_instance() -> None:
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    cluster.drop()
    cluster.crash(0)
    cluster.restart(0)
    cluster.settle()
    assert cluster.committed[1][0, 0] == NOOP, "a restarted leader recovers its uncommitted instances"
    assert cluster.responses == [(0, put(1))], "the command is resubmitted in a new instance"
    assert cluster.decision(2, (0, 1)) == (put(1), (0, -1, -1))


def test_a_restarted_replica_replays_its_log_and_catches_up() -> None:
    cluster = EPaxosCluster(3)
    for sequence in range(1, 4):
        cluster.request(0, put(1, sequence=sequence))
        cluster.settle()
    cluster.crash(2)
    for sequence in range(4, 7):
        cluster.request(0, put(1, sequence=sequence))
        cluster.settle()
    cluster.restart(2)
    assert [c.sequence for c in cluster.executed[2]] == [1, 2], "the third decision was not on disk yet"
    cluster.pass_time(sweeps=4)
    assert [c.sequence for c in cluster.executed[2]] == [1, 2, 3, 4, 5, 6]
    assert not [a for a in cluster.responses if a[0] == 2], "it received no request"


# --- execution and clients --------------------------------------------------------------------------------------------


def test_the_response_is_sent_after_execution_not_at_commit() -> None:
    """Replica 0's command commits but cannot execute, because it depends on an uncommitted one."""
    cluster = EPaxosCluster(3)
    cluster.request(1, put(2))
    cluster.deliver(PreAccept, 1, 0)
    cluster.drop()
    cluster.request(0, put(1))
    cluster.settle()
    assert cluster.committed[0] == {(0, 0): put(1)} and cluster.responses == []
    cluster.timer(1, "tick", cluster.replicas[1].retry_ticks)
    cluster.settle()
    assert cluster.executed[0] == [put(2), put(1)]
    assert sorted(cluster.responses) == [(0, put(1)), (1, put(2))]
    cluster = EPaxosCluster(3, mutants.RespondsBeforeExecution)
    cluster.request(1, put(2))
    cluster.deliver(PreAccept, 1, 0)
    cluster.drop()
    cluster.request(0, put(1))
    with pytest.raises(AssertionError, match="was not executed there"):
        cluster.settle()


@pytest.mark.parametrize("rules", ["star", "sosp13"])
@pytest.mark.parametrize("protocol", [EPaxos, mutants.TieBrokenByArrival, mutants.ExecutesInCommitOrder])
def test_a_cycle_is_executed_in_one_order_whatever_the_order_of_arrival(protocol: type[EPaxos], rules: str) -> None:
    """Three concurrent conflicting commands, whose decisions reach each replica in a different order."""
    cluster = EPaxosCluster(3, protocol, rules=rules, execution_order="published")
    for r in range(3):
        cluster.request(r, put(r + 1))
    while any(not isinstance(m, Commit) for _, _, m in cluster.messages):
        cluster.settle(keep=lambda s, t, m: isinstance(m, Commit))
    for to, order in ((0, (2, 1)), (1, (0, 2)), (2, (1, 0))):
        for source in order:
            cluster.deliver(Commit, source, to)
    assert len(cluster.executed[0]) == 3
    assert (cluster.executed[0] == cluster.executed[1] == cluster.executed[2]) == (protocol is EPaxos)


def test_a_retry_at_another_replica_executes_once_and_both_replicas_respond() -> None:
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    cluster.request(1, put(1))
    cluster.settle()
    assert sorted(cluster.responses) == [(0, put(1)), (1, put(1))]
    assert all(executed == [put(1)] for executed in cluster.executed)
    assert len(cluster.committed[2]) == 2


def test_a_retry_is_not_resubmitted_and_gets_a_response_once_executed() -> None:
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    assert cluster.request(0, put(1)) == []
    cluster.settle()
    assert cluster.request(0, put(1)) == [(ANSWER, put(1), None)]
    assert cluster.request(2, put(1)) == [(ANSWER, put(1), None)]


def test_a_retry_of_a_committed_command_uses_no_new_instance() -> None:
    """Otherwise, retries would amplify the load on an overloaded hot key."""
    cluster = EPaxosCluster(3)
    cluster.request(2, put(2))
    cluster.deliver(PreAccept, 2, 0)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.deliver(PreAcceptOk, 1, 0)
    cluster.deliver(Commit, 0, 1)
    assert cluster.decision(1, (0, 0)) == (put(1), (-1, -1, 0)) and not cluster.executed[1]
    assert cluster.request(1, put(1)) == []
    cluster.settle()
    assert sorted(cluster.responses) == [(0, put(1)), (1, put(1)), (2, put(2))]
    assert sorted(cluster.committed[1]) == [(0, 0), (2, 0)]


# --- sequence numbers in EPaxos* --------------------------------------------------------------------------------------


def test_sequence_number_is_the_arrival_time_at_the_common_replica() -> None:
    """On a line of five sites, the middle one is in every nearest majority (see late_votes.py)."""
    cluster = EPaxosCluster(5, delay_ns=LINE)
    cluster.clocks_ns = [5 * MS] * 5
    for leader, seq in ((0, 25 * MS), (2, 5 * MS), (3, 15 * MS)):
        cluster.request(leader, put(leader, key=f"k{leader}"))
        assert {message.seq for message in cluster.in_flight(PreAccept, leader)} == {seq}
    cluster = EPaxosCluster(5, delay_ns=LINE, execution_order="published")
    cluster.request(0, put(1))
    assert {message.seq for message in cluster.in_flight(PreAccept)} == {0}


@pytest.mark.parametrize("silent", [False, True])
def test_slow_path_waits_for_the_common_replica_until_a_timeout(silent: bool) -> None:
    cluster = EPaxosCluster(5, delay_ns=LINE)
    cluster.request(1, put(1))
    cluster.request(0, put(2))
    for voter in (1, 3):
        cluster.deliver(PreAccept, 0, voter)
    cluster.deliver(PreAcceptReply, 1, 0)
    cluster.deliver(PreAcceptOk, 3, 0)
    assert not cluster.in_flight(Accept), "the common replica has not voted"
    if silent:
        cluster.timer(0, "tick", cluster.replicas[0].retry_ticks)
    else:
        cluster.deliver(PreAccept, 0, 2)
        cluster.deliver(PreAcceptOk, 2, 0)
    assert cluster.in_flight(Accept, 0)


def test_an_overdue_common_replica_is_not_awaited_until_it_votes_again() -> None:
    cluster = EPaxosCluster(5, delay_ns=LINE)
    cluster.request(1, put(1))
    for sequence, awaited in ((1, True), (2, False), (3, True)):
        cluster.request(0, put(2, sequence=sequence))
        number = cluster.replicas[0].next_number - 1
        for voter in (1, 3):
            cluster.deliver(PreAccept, 0, voter)
        cluster.deliver(PreAcceptReply, 1, 0)
        cluster.deliver(PreAcceptOk, 3, 0)
        assert ((0, number) not in {message.instance for message in cluster.in_flight(Accept)}) == awaited  # type: ignore[attr-defined]
        cluster.timer(0, "tick", cluster.replicas[0].retry_ticks)
        if sequence == 2:
            cluster.deliver(PreAccept, 0, 2)
            cluster.deliver(PreAcceptOk, 2, 0)
        cluster.drop()


def test_a_noop_is_not_executed_and_its_command_is_resubmitted() -> None:
    for protocol in (EPaxos, mutants.DropsCommandReplacedByNoop):
        cluster = EPaxosCluster(3, protocol)
        cluster.request(0, put(1))
        cluster.drop()
        cluster.recover_with(1, (0, 0), 2)
        cluster.settle()
        assert cluster.committed[2][0, 0] == NOOP
        assert (cluster.responses == [(0, put(1))]) == (protocol is EPaxos)
        assert cluster.executed == [[put(1)] if protocol is EPaxos else []] * 3


# --- compaction -------------------------------------------------------------------------------------------------------


def test_compaction_frees_memory_but_keeps_the_disk() -> None:
    cluster = EPaxosCluster(3)
    for sequence in range(1, 21):
        cluster.request(sequence % 3, put(sequence, key=f"k{sequence % 4}"))
        cluster.settle()
    cluster.pass_time(sweeps=2)
    for r, replica in enumerate(cluster.replicas):
        assert not any(replica.log) and not replica.live and not replica.leading
        assert len(cluster.disks[r]) == 20
        assert replica.view().entries == {}
    late = PreAccept((0, 0), (0, 0), put(3), NONE3, 0, 7, 0)
    for message in (late, Recover((0, 0), (3, 2)), Accept((0, 0), (3, 2), NOOP, NONE3, 0), Fetch((0, 0))):
        assert cluster.feed(1, Deliver(2, message)) == [], "the instance is compacted"


def test_reported_progress_is_durable() -> None:
    """Replica 2 executes a command and crashes before persisting it. The others must not have compacted it."""
    for protocol in (EPaxos, mutants.ReportsProgressBeforeFsync):
        cluster = EPaxosCluster(3, protocol)
        cluster.request(0, put(1))
        cluster.settle(keep=lambda s, t, m: t == 2 and isinstance(m, Commit))
        durable = dict(cluster.disks[2])
        cluster.deliver(Commit, 0, 2)
        effects = cluster.feed(2, Timer("tick"))
        if not any(tag == BROADCAST_UNSYNCED for tag, _, _ in effects):
            cluster.drop(Executed, source=2)
        for r in (0, 1, 0, 1):
            cluster.timer(r, "tick")
            cluster.settle(keep=lambda s, t, m: t == 2)
        cluster.crash(2)
        cluster.disks[2] = durable
        cluster.restart(2)
        cluster.pass_time(sweeps=12)
        assert bool(cluster.executed[2]) == (protocol is EPaxos)


def test_compaction_waits_for_a_crashed_replica() -> None:
    cluster = EPaxosCluster(3)
    cluster.crash(2)
    for sequence in range(1, 11):
        cluster.request(0, put(1, sequence=sequence))
        cluster.settle()
    cluster.pass_time(sweeps=3)
    assert len(cluster.replicas[0].log[0]) == 10
    cluster.restart(2)
    cluster.pass_time(sweeps=6)
    assert [c.sequence for c in cluster.executed[2]] == list(range(1, 11))
    assert not any(any(replica.log) for replica in cluster.replicas)


def test_compaction_keeps_conflicts_of_unfinished_commands() -> None:
    """Replica 0's PreAccept is lost, and 1's conflicting command commits without depending on it. If that command were
    compacted, recovery could commit 0's with no dependency between the two."""
    for protocol in (EPaxos, mutants.CompactsTooEarly):
        cluster = EPaxosCluster(3, protocol)
        cluster.request(0, put(1))
        cluster.drop(PreAccept)
        cluster.request(1, put(2))
        cluster.deliver(PreAccept, 1, 2)
        cluster.drop(PreAccept)
        cluster.settle()
        assert all(put(2) in executed for executed in cluster.executed)
        for _ in range(3):
            for r in range(3):
                cluster.timer(r, "tick")
            cluster.settle(keep=lambda s, t, m: not isinstance(m, Executed))
            cluster.drop()
        assert bool(cluster.replicas[2].log[1]) == (protocol is EPaxos)


def test_fetch_returns_only_committed_instances() -> None:
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    cluster.settle()
    cluster.request(0, put(1, sequence=2))
    cluster.drop()
    cluster.feed(0, Deliver(2, Fetch((0, 0))))
    assert cluster.in_flight(Committed) == [Committed((Commit((0, 0), put(1), NONE3, 0),))]


@pytest.mark.parametrize("known", [0, 1, MAX_FETCHED])
def test_catch_up_continues_until_a_chunk_has_no_new_decision(known: int) -> None:
    """After message loss, a chunk's last decision may be known while others before and after it are missing."""
    cluster = EPaxosCluster(3)
    commits = tuple(Commit((0, n), put(n, key=str(n)), NONE3, 0) for n in range(MAX_FETCHED))
    for commit in commits[MAX_FETCHED - known :]:
        cluster.feed(1, Deliver(0, commit))
    cluster.feed(1, Deliver(0, Committed(commits, more=True)))
    assert len(cluster.executed[1]) == MAX_FETCHED
    assert [fetch.start for fetch in cluster.in_flight(Fetch)] == ([] if known == MAX_FETCHED else [(0, MAX_FETCHED)])


# --- timestamp-ordered queueing ---------------------------------------------------------------------------------------


def test_toq_processes_concurrent_commands_in_timestamp_order() -> None:
    """Two concurrent conflicting commands both take the fast path with queueing, but not without it (NSDI'21)."""
    paths = {}
    for toq in (False, True):
        cluster = EPaxosCluster(5, rules="sosp13", delay_ns=LINE, toq=toq)
        cluster.request(0, put(1))
        cluster.clocks_ns = [1 * MS] * 5
        cluster.request(1, put(2))
        cluster.deliver(PreAccept, 0, 1)
        cluster.deliver(PreAccept, 1, 0)
        cluster.settle()
        if toq:
            assert not cluster.committed[0], "no replica votes before the timestamp"
            cluster.clocks_ns = [100 * MS] * 5
            for r in range(5):
                cluster.timer(r, "open")
            cluster.settle()
        paths[toq] = sorted(note for note, _ in cluster.notes)
        assert all(executed == cluster.executed[0] and len(executed) == 2 for executed in cluster.executed)
    assert paths[True] == ["fast_path", "fast_path"]
    assert "slow_path" in paths[False]


def test_toq_delay_covers_the_farthest_replica_of_the_fast_quorum() -> None:
    cluster = EPaxosCluster(5, rules="sosp13", delay_ns=LINE, toq=True, toq_slack_ms=3.0)
    cluster.clocks_ns[0] = 50 * MS
    cluster.request(0, put(1))
    (message, *_) = cluster.in_flight(PreAccept)
    assert isinstance(message, PreAccept) and message.open_after_ns == (50 + 20 + 3) * MS
    assert cluster.timers[0]["open"] == (23 * MS, 23 * MS)


def test_toq_ignores_timestamps_far_in_the_future() -> None:
    cluster = EPaxosCluster(3, rules="sosp13", toq=True, delay_ns=((0, 5, 9), (5, 0, 9), (5, 9, 0)))
    cluster.clocks_ns[0] = 60_000 * MS
    for client in (1, 2):
        cluster.request(0, put(client))
    cluster.clocks_ns[0] = 0
    cluster.request(0, put(3))
    for r in range(3):
        cluster.clocks_ns[r] = 10 * MS
    cluster.settle()
    cluster.timer(0, "open")
    cluster.settle()
    assert {command for _, command in cluster.responses} == {put(1), put(2), put(3)}


def test_toq_timer_makes_progress_with_a_lagging_clock() -> None:
    cluster = EPaxosCluster(3, rules="sosp13", toq=True)
    cluster.request(0, put(1))
    for r in range(3):
        if r:
            cluster.deliver(PreAccept, 0, r)
        cluster.timer(r, "open")
    cluster.settle()
    assert cluster.responses == [(0, put(1))]


def test_toq_indexes_a_queued_command_that_its_leader_votes_on() -> None:
    """Replica 0 votes in the recovery of its own queued command. It then processes a command from 2 with an earlier
    timestamp and is the only replica that can report the conflict."""
    for protocol in (EPaxos, mutants.QueuedCommandNotIndexed):
        cluster = EPaxosCluster(3, protocol, rules="sosp13", toq=True, delay_ns=((0, 5, 9), (5, 0, 9), (5, 9, 0)))
        cluster.clocks_ns[0] = 10 * MS
        cluster.request(0, put(1))
        cluster.deliver(PreAccept, 0, 1)
        cluster.timer(1, "open")
        cluster.drop()
        cluster.recover_with(1, (0, 0), 0)
        cluster.settle(keep=lambda s, t, m: t == 2 or isinstance(m, Commit))
        assert cluster.decision(1, (0, 0)) == (put(1), NONE3)
        cluster.drop()
        cluster.request(2, put(3))
        cluster.deliver(PreAccept, 2, 0)
        cluster.timer(0, "open")
        cluster.timer(2, "open")
        cluster.settle(keep=lambda s, t, m: t == 1)
        seen = cluster.decision(2, (2, 0))
        assert (seen is None or seen[1] == (0, -1, -1)) == (protocol is EPaxos), "missing dependency"


def test_toq_fast_path_requires_the_leaders_vote() -> None:
    """Each leader processes the other's command before its own, so neither reply reports the conflict."""
    for protocol in (EPaxos, mutants.FastPathWithoutLeaderVote):
        cluster = EPaxosCluster(3, protocol, rules="sosp13", toq=True, delay_ns=((0, 5, 9), (5, 0, 9), (9, 5, 0)))
        cluster.clocks_ns[0] = 10 * MS
        cluster.request(0, put(1))
        cluster.deliver(PreAccept, 0, 1)
        cluster.timer(1, "open")
        cluster.request(1, put(2))
        cluster.deliver(PreAccept, 1, 0)  # its timestamp has already passed on replica 0
        cluster.drop(PreAccept)
        cluster.deliver(PreAcceptOk)
        for r in (0, 1):
            cluster.timer(r, "open")
        cluster.settle()
        (_, first), (_, second) = cluster.decision(2, (0, 0)) or ("", NONE3), cluster.decision(2, (1, 0)) or ("", NONE3)
        assert (first[1] == 0 or second[0] == 0) == (protocol is EPaxos)


# --- options and inspection -------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("settings", "text"), [
    ({"rules": "fast"}, "rules"), ({"toq": "true"}, 'needs rules = "sosp13"'),
    ({"unsafe_any_quorum": "true"}, 'rules = "sosp13"'),
    ({"toq_slack_ms": "-1", "rules": "sosp13"}, "must not be negative"), ({"quorum": "3"}, "is unknown"),
])  # fmt: skip
def test_invalid_options_are_rejected_in_one_line(settings: dict[str, str], text: str) -> None:
    with pytest.raises(ConfigError, match=text) as error:
        make_options(EPaxos, settings, 5)
    assert "\n" not in str(error.value)
    assert isinstance(make_options(EPaxos, {"thrifty": "true"}, 5), EPaxosOptions)


def test_the_view_reports_status_command_and_dependencies() -> None:
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    entry = cluster.replicas[0].view().entries[0, 0]
    assert (entry.status, entry.command, entry.ballot, entry.extra) == ("preaccepted", put(1), (0, 0), NONE3)
    cluster.settle()
    assert cluster.replicas[1].view().entries[0, 0].status == "executed"


def test_tick_and_sweep_timers_are_periodic() -> None:
    cluster = EPaxosCluster(3, heartbeat_ms=50.0, election_timeout_ms=(400.0, 600.0))
    assert cluster.timers[0] == {"tick": (50 * MS, 50 * MS), "sweep": (200 * MS, 300 * MS)}
    cluster.timers[0].clear()
    for name in ("tick", "sweep"):
        cluster.feed(0, Timer(name))
    assert set(cluster.timers[0]) == {"tick", "sweep"}


def test_a_client_may_have_several_commands_in_flight() -> None:
    cluster = EPaxosCluster(3)
    commands = [Command(1, sequence, "put", f"k{sequence}") for sequence in (2, 1, 3)]
    for command in commands:
        cluster.request(0, command)
    cluster.settle()
    assert sorted(c.sequence for c in cluster.executed[1]) == [1, 2, 3]
    assert len(cluster.responses) == 3 and cluster.replicas[0].requests == {}
