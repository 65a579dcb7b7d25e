"""The EPaxos recovery rules. Most tests also run a mutant to show the violation that the rule prevents."""

from contextlib import nullcontext
from typing import Any

import epaxos_mutants as mutants
import pytest
from epaxos_cluster import MS, EPaxosCluster, get, put
from text_checks import in_order

from consensus_bench.checking.random_runs import Faults, Load, run_seeds
from consensus_bench.contract import NOOP, Cluster, Context
from consensus_bench.contract.context import BROADCAST_UNSYNCED
from consensus_bench.contract.steps import Deliver
from consensus_bench.protocols.epaxos import EPaxos, EPaxosOptions
from consensus_bench.protocols.epaxos.core import LONG_TIMEOUT_SWEEPS, TIMEOUT_SWEEPS
from consensus_bench.protocols.epaxos.messages import (
    ACCEPTED,
    Accept,
    AcceptOk,
    Commit,
    PreAccept,
    PreAcceptOk,
    PreAcceptReply,
    Recover,
    RecoverOk,
    Refused,
)
from consensus_bench.protocols.epaxos.published import TryPreAccept, TryPreAcceptReply
from consensus_bench.protocols.epaxos.recovery import Validate, ValidateOk, Waiting

NONE3, NONE5 = (-1,) * 3, (-1,) * 5
FAR = ((0, 50 * MS, 10 * MS), (50 * MS, 0, 50 * MS), (10 * MS, 50 * MS, 0))
"""Three sites: 0 and 2 are near each other."""
NEAR = tuple(tuple(0 if a == b else MS // 4 for b in range(3)) for a in range(3))
"""Three sites of one region."""


# --- when to recover --------------------------------------------------------------------------------------------------


def test_recovery_timeout_is_shorter_for_a_suspected_leader() -> None:
    for alive, sweeps in (((0, 2), LONG_TIMEOUT_SWEEPS), ((2,), TIMEOUT_SWEEPS)):
        cluster = EPaxosCluster(3)
        cluster.request(0, put(1))
        cluster.deliver(PreAccept, 0, 1)
        cluster.drop()
        cluster.sweeps(1, sweeps - 1, alive)
        assert not cluster.in_flight(Recover)
        cluster.sweeps(1, 1, alive)
        assert cluster.in_flight(Recover)


def test_recovery_backoff_doubles_with_each_joined_ballot() -> None:
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.drop()
    for attempt in range(1, 4):
        cluster.feed(1, Deliver(2, Recover((0, 0), (attempt, 2))))
        cluster.sweeps(1, (TIMEOUT_SWEEPS << (attempt - 1)) - 1)
        assert not cluster.in_flight(Recover, 1)
    cluster.sweeps(1, 1)
    assert cluster.in_flight(Recover, 1) == [Recover((0, 0), (4, 1))] * 2


def test_a_gap_in_a_row_becomes_a_noop() -> None:
    """The other replicas know of (0, 0) only because they received (0, 1)."""
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1, key="lost"))
    cluster.drop()
    cluster.request(0, put(2))
    cluster.settle(keep=lambda s, t, m: False)
    cluster.crash(0)
    cluster.pass_time(sweeps=6)
    assert cluster.committed[1][0, 0] == NOOP and cluster.committed[2][0, 0] == NOOP


def test_a_lower_ballot_is_refused_and_a_higher_one_follows() -> None:
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    cluster.drop()
    cluster.feed(2, Deliver(1, Recover((0, 0), (7, 1))))
    cluster.drop()
    cluster.feed(2, Deliver(0, Recover((0, 0), (3, 0))))
    assert cluster.in_flight(Refused, 2, 0) == [Refused((0, 0), (7, 1))]
    cluster.deliver(Refused, 2, 0)
    assert not cluster.replicas[0].leading
    cluster.recover_with(0, (0, 0), 2)
    assert cluster.in_flight(Accept)[0].ballot == (8, 0)  # type: ignore[attr-defined]


def test_after_a_higher_ballot_was_joined_older_messages_have_no_effect() -> None:
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.feed(1, Deliver(2, Recover((0, 0), (5, 2))))
    cluster.drop()
    for message in (PreAccept((0, 0), (0, 0), put(1), NONE3, 0, 7, 0), Accept((0, 0), (0, 0), put(1), NONE3, 0)):
        cluster.feed(1, Deliver(0, message))
    assert cluster.messages == [(1, 0, Refused((0, 0), (5, 2)))] * 2
    assert cluster.replicas[1].live[0, 0].ballot == (5, 2)


def test_a_leader_that_joined_a_recovery_no_longer_commits() -> None:
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.feed(0, Deliver(2, Recover((0, 0), (1, 2))))
    cluster.deliver(PreAcceptOk, 1, 0)
    assert not cluster.committed[0]


def test_dueling_recoverers_reach_one_decision() -> None:
    for rules in ("star", "sosp13"):
        cluster = EPaxosCluster(3, rules=rules)
        cluster.request(0, put(1))
        cluster.deliver(PreAccept, 0, 1)
        cluster.deliver(PreAccept, 0, 2)
        cluster.crash(0)
        cluster.drop()
        cluster.sweeps(1, 2, (2,))
        cluster.sweeps(2, 2, (1,))
        cluster.settle()
        cluster.pass_time(sweeps=8)
        assert cluster.committed[1] == cluster.committed[2] == {(0, 0): put(1)}


def test_a_promise_keeps_an_older_proposal_from_being_accepted() -> None:
    """Replica 0's Accept reaches 1 after it has joined 2's recovery. Accepting would invalidate its RecoverOk."""
    for protocol in (EPaxos, mutants.PromiseNotRecorded):
        cluster = EPaxosCluster(3, protocol)
        cluster.request(1, put(2))
        cluster.drop()
        cluster.request(0, put(1))
        cluster.deliver(PreAccept, 0, 1)
        cluster.deliver(PreAcceptReply, 1, 0)
        cluster.recover_with(2, (0, 0), 1)
        cluster.settle(keep=lambda s, t, m: s == 2 or t == 2 or isinstance(m, Commit))  # 1 replies to 0
        cluster.settle(keep=lambda s, t, m: isinstance(m, Commit))
        first, second = cluster.decision(0, (0, 0)), cluster.decision(2, (0, 0))
        assert second == (NOOP, NONE3)
        assert (first in (None, second)) == (protocol is EPaxos)


def test_recover_ok_of_an_older_ballot_is_ignored() -> None:
    """Replica 2 replies to 1's first recovery and then accepts a no-op. The reply arrives during the second one."""
    for protocol in (EPaxos, mutants.CountsStaleRecoverOk):
        cluster = EPaxosCluster(3, protocol)
        cluster.request(0, put(1))
        cluster.deliver(PreAccept, 0, 1)
        cluster.drop()
        cluster.begin_recovery(1, (0, 0))
        cluster.deliver(Recover, 1, 2)
        (old,) = cluster.in_flight(RecoverOk, 2, 1)
        for _ in range(2):  # the first is refused
            cluster.begin_recovery(0, (0, 0))
            cluster.settle(keep=lambda s, t, m: 1 in (s, t) or isinstance(m, Commit))
        assert cluster.decision(0, (0, 0)) == (NOOP, NONE3)
        cluster.drop()
        cluster.begin_recovery(1, (0, 0))
        cluster.deliver(Recover, 1, 2)
        cluster.drop(RecoverOk)
        cluster.feed(1, Deliver(2, old))
        cluster.settle(keep=lambda s, t, m: 0 in (s, t))
        assert cluster.decision(1, (0, 0)) == (None if protocol is EPaxos else (put(1), NONE3))


@pytest.mark.parametrize(("protocol", "refused"), [(EPaxos, True), (mutants.JoinsBallotBelowItsPromise, False)])
def test_a_ballot_below_the_promise_is_not_joined(protocol: type[EPaxos], refused: bool) -> None:
    cluster = EPaxosCluster(3, protocol)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.drop()
    for ballot in ((5, 2), (3, 0)):
        cluster.feed(1, Deliver(ballot[1], Recover((0, 0), ballot)))
    assert bool(cluster.in_flight(Refused, 1, 0)) == refused


@pytest.mark.parametrize(("protocol", "refused"), [(EPaxos, True), (mutants.AcceptsWithoutPromising, False)])
def test_accepting_raises_the_promised_ballot(protocol: type[EPaxos], refused: bool) -> None:
    """The mutant's vote is above its promise, so it fails the local invariant check."""
    cluster = EPaxosCluster(3, protocol)
    with nullcontext() if refused else pytest.raises(AssertionError, match=in_order("vote", "above", "promised")):
        cluster.feed(1, Deliver(2, Accept((0, 0), (2, 2), put(1), NONE3, 0)))
        cluster.feed(1, Deliver(0, Recover((0, 0), (1, 0))))
    assert bool(cluster.in_flight(Refused, 1, 0)) == refused


# --- the disk ---------------------------------------------------------------------------------------------------------


def test_a_pre_accept_vote_must_be_durable() -> None:
    for protocol in (EPaxos, mutants.PreAcceptVoteNotDurable):
        cluster = fast_committed(protocol)
        cluster.crash(1)
        cluster.restart(1)
        cluster.recover_with(2, (0, 0), 1)
        cluster.settle()
        assert (cluster.committed[2][0, 0] == put(1)) == (protocol is EPaxos)


def test_a_fast_decision_must_be_durable_before_it_is_announced() -> None:
    """The leader crashes before persisting its decision, so recovery concludes that it did not commit."""
    for protocol in (EPaxos, mutants.SendsCommitBeforeFsync):
        cluster = EPaxosCluster(3, protocol)
        cluster.request(0, put(1))
        cluster.deliver(PreAccept, 0, 1)
        durable = dict(cluster.disks[0])
        effects = cluster.feed(0, Deliver(1, PreAcceptOk((0, 0), (0, 0))))
        cluster.disks[0] = durable
        if any(tag == BROADCAST_UNSYNCED for tag, _, _ in effects):
            cluster.deliver(Commit, 0, 1)
        cluster.crash(0)
        cluster.restart(0)
        cluster.settle(keep=lambda s, t, m: 1 in (s, t))
        assert cluster.committed[0][0, 0] == NOOP
        cluster.settle()
        assert (cluster.committed[1][0, 0] == NOOP) == (protocol is EPaxos)


def test_an_unpersisted_unanimous_decision_is_recovered() -> None:
    """The leader crashes after responding, and one voter becomes unreachable."""
    for protocol in (EPaxos, mutants.RecoveryIgnoresUnanimousVotes):
        cluster = EPaxosCluster(3, protocol, delay_ns=NEAR, write_ns=1_000_000)
        cluster.request(0, put(1))
        cluster.deliver(PreAccept)
        cluster.deliver(PreAcceptOk)
        assert cluster.responses == [(0, put(1))] and isinstance(cluster.disks[0][0, 0], PreAccept)
        cluster.drop()
        cluster.crash(0)
        cluster.restart(0)
        cluster.settle(keep=lambda s, t, m: 2 in (s, t))
        assert (cluster.committed[1][0, 0] == put(1)) == (protocol is EPaxos)


def test_a_leader_depends_on_its_noop_after_a_restart() -> None:
    """Replica 1 holds a command that 0 and 2 replaced with a no-op. If 0's next fast commit did not depend on that
    instance, recovery by 1 and 2 would find a conflict and wrongly rule the commit out."""
    for protocol in (EPaxos, mutants.NoopConflictsWithNothing):
        cluster = EPaxosCluster(3, protocol)
        cluster.request(0, put(1))
        cluster.deliver(PreAccept, 0, 1)
        cluster.drop()
        cluster.request(2, put(1))  # the client retries on 2, so 0 will not resubmit
        cluster.settle(keep=lambda s, t, m: 1 in (s, t))
        cluster.request(0, put(4, key="other"))  # persists the unsaved decisions
        cluster.settle(keep=lambda s, t, m: 1 in (s, t))
        cluster.crash(0)
        cluster.restart(0)
        cluster.settle(keep=lambda s, t, m: 1 in (s, t))
        assert cluster.committed[0][0, 0] == NOOP
        cluster.request(0, put(2, key="other"))
        cluster.settle(keep=lambda s, t, m: 1 in (s, t))
        cluster.crash(0)
        cluster.restart(0)
        cluster.settle(keep=lambda s, t, m: 1 in (s, t))
        cluster.drop()
        cluster.request(0, put(3))
        [newest] = {message.instance for message in cluster.in_flight(PreAccept, 0, 2)}
        cluster.deliver(PreAccept, 0, 2)
        cluster.deliver(PreAcceptOk, 2, 0)
        assert cluster.committed[0][newest] == put(3)
        cluster.crash(0)
        cluster.drop()
        cluster.recover_with(2, newest, 1)
        cluster.settle()
        assert (cluster.committed[2].get(newest) == put(3)) == (protocol is EPaxos)


def test_an_instance_must_be_durable_before_pre_accept_is_sent() -> None:
    """Otherwise, a restarted leader reuses its number for another command."""
    for protocol in (EPaxos, mutants.SendsPreAcceptBeforeFsync):
        cluster = EPaxosCluster(3, protocol)
        effects = cluster.request(0, put(1, key="a"))
        cluster.disks[0] = {}
        if any(tag == BROADCAST_UNSYNCED for tag, _, _ in effects):
            cluster.deliver(PreAccept, 0, 1)
        cluster.crash(0)
        cluster.restart(0)
        cluster.request(0, put(2, key="b"))
        cluster.deliver(PreAccept, 0, 1)
        instance = cluster.replicas[1].live[0, 0]
        assert (instance.command == put(2, key="b")) == (protocol is EPaxos)


def test_a_ballot_learned_from_a_rejection_is_durable() -> None:
    """Replica 1 joins 4's ballot through a rejection and then replies to 4. If the promise were volatile, 1 would join
    a lower ballot after a crash, and 3 would commit the command while 4 commits a no-op."""
    for protocol in (EPaxos, mutants.RefusalNotDurable):
        cluster = EPaxosCluster(5, protocol)
        cluster.request(2, put(3))
        for r in (0, 1):
            cluster.deliver(PreAccept, 2, r)
        cluster.drop()
        for recoverer in (4, 1):
            cluster.begin_recovery(recoverer, (2, 0))
            cluster.deliver(Recover, recoverer, 2)
        cluster.deliver(Refused, 2, 1)
        cluster.deliver(Recover, 4, 1)
        for r in (2, 1):
            cluster.deliver(RecoverOk, r, 4)
        noop_accepts = [
            (to, message) for _, to, message in cluster.messages if isinstance(message, Accept) and to in (0, 2)
        ]
        assert [message.command for _, message in noop_accepts] == [NOOP] * 2  # type: ignore[attr-defined]
        cluster.crash(1)
        cluster.restart(1)
        cluster.drop()
        cluster.begin_recovery(3, (2, 0))
        cluster.settle(keep=lambda s, t, m: {s, t} & {2, 4} != set() or isinstance(m, Commit))
        cluster.drop()
        for to, message in noop_accepts:
            cluster.feed(to, Deliver(4, message))
        cluster.settle(keep=lambda s, t, m: isinstance(m, Commit))
        assert cluster.decision(4, (2, 0)) == (NOOP, NONE5)
        assert (cluster.decision(3, (2, 0)) is None) == (protocol is EPaxos)


# --- EPaxos*: choosing a value ----------------------------------------------------------------------------------------


def test_a_committed_value_is_adopted() -> None:
    cluster = EPaxosCluster(3)
    cluster.request(0, put(1))
    cluster.settle(keep=lambda s, t, m: t == 2)
    cluster.crash(0)
    cluster.drop()
    cluster.recover_with(2, (0, 0))
    cluster.feed(1, Deliver(2, Recover((0, 0), (1, 2))))
    cluster.settle()
    assert cluster.decision(2, (0, 0)) == (put(1), NONE3)


def slow_path_chosen(protocol: type[EPaxos]) -> EPaxosCluster:
    """Replicas 0 and 1 accept (0, 0) with a dependency, and 0 crashes."""
    cluster = EPaxosCluster(3, protocol)
    cluster.request(1, put(2))
    cluster.drop()
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.deliver(PreAcceptReply, 1, 0)
    cluster.deliver(Accept, 0, 1)
    cluster.deliver(AcceptOk, 1, 0)
    cluster.crash(0)
    return cluster


def test_an_accepted_value_is_proposed_again() -> None:
    cluster = slow_path_chosen(EPaxos)
    cluster.recover_with(2, (0, 0), 1)
    assert cluster.in_flight(Accept, 2, 1) == [Accept((0, 0), (1, 2), put(1), (-1, 0, -1), 0)]
    cluster = slow_path_chosen(mutants.RecoveryIgnoresAcceptedValues)
    cluster.recover_with(2, (0, 0), 1)
    assert cluster.in_flight(Accept, 2, 1) != [Accept((0, 0), (1, 2), put(1), (-1, 0, -1), 0)]


def test_the_accepted_value_with_the_highest_ballot_wins() -> None:
    """A no-op was accepted at ballot (0, 1) and the command at (0, 2)."""
    for protocol in (EPaxos, mutants.RecoversLowestBallotValue):
        cluster = EPaxosCluster(5, protocol, rules="sosp13")
        cluster.begin_recovery(2, (0, 0))
        for source, ballot, noop in ((3, (0, 1), True), (4, (0, 2), False)):
            cluster.feed(2, Deliver(source, RecoverOk((0, 0), (1, 2), ballot, 2, put(1), noop, NONE5, 0, NONE5, 0)))
        proposed = cluster.in_flight(Accept, 2)[0].command  # type: ignore[attr-defined]
        assert (proposed == put(1)) == (protocol is EPaxos)


def test_a_reply_from_the_leader_leads_to_a_noop() -> None:
    cluster = EPaxosCluster(5)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.deliver(PreAccept, 0, 2)
    cluster.drop()
    cluster.recover_with(1, (0, 0), 0, 3)
    assert cluster.in_flight(Accept, 1, 0) == [Accept((0, 0), (1, 1), NOOP, NONE5, 0)]


def test_a_unanimous_quorum_proposes_the_command_despite_the_leaders_reply() -> None:
    cluster = EPaxosCluster(5)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.deliver(PreAccept, 0, 2)
    cluster.drop()
    cluster.recover_with(1, (0, 0), 0, 2)
    assert cluster.in_flight(Accept, 1, 0) == [Accept((0, 0), (1, 1), put(1), NONE5, 0)]


def fast_committed(protocol: type[EPaxos], **options: Any) -> EPaxosCluster:
    """Replica 0 commits on the fast path with 1's vote and crashes before its Commit is delivered."""
    cluster = EPaxosCluster(3, protocol, **options)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.deliver(PreAcceptOk, 1, 0)
    assert cluster.committed[0] == {(0, 0): put(1)}
    decided = cluster.disks[0].copy()
    cluster.crash(0)
    assert isinstance(decided[0, 0], Commit)
    return cluster


def test_a_possible_fast_commit_is_validated_and_committed() -> None:
    cluster = fast_committed(EPaxos)
    cluster.recover_with(2, (0, 0), 1)
    assert cluster.in_flight(Validate, 2, 1) == [Validate((0, 0), (1, 2), put(1), NONE3)]
    cluster.settle()
    assert cluster.committed[1] == cluster.committed[2] == {(0, 0): put(1)}
    cluster.restart(0)
    cluster.pass_time(sweeps=3)
    assert cluster.committed[0] == {(0, 0): put(1)}


def test_ignoring_possible_fast_commits_violates_agreement() -> None:
    cluster = fast_committed(mutants.IgnoresPossibleFastCommit)
    cluster.recover_with(2, (0, 0), 1)
    cluster.settle()
    assert cluster.committed[2] == {(0, 0): NOOP}, "this contradicts the command that 0 committed"


def test_too_few_unchanged_votes_lead_to_a_noop() -> None:
    """Replica 1 changed the dependencies and 2 did not vote, so there was no fast quorum."""
    cluster = EPaxosCluster(3)
    cluster.request(1, put(2))
    cluster.drop()
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.crash(0)
    cluster.drop()
    cluster.recover_with(2, (0, 0), 1)
    assert cluster.in_flight(Accept, 2, 1) == [Accept((0, 0), (1, 2), NOOP, NONE3, 0)]


def test_with_seven_replicas_two_unchanged_votes_of_four_are_needed() -> None:
    """A fast quorum omits 2 of 7 replicas, so it includes at least 2 of the 4 in a recovery quorum."""
    for voters, possible in (((1,), False), ((1, 2), True)):
        cluster = EPaxosCluster(7)
        cluster.request(0, put(1))
        for r in voters:
            cluster.deliver(PreAccept, 0, r)
        cluster.crash(0)
        cluster.drop()
        cluster.recover_with(3, (0, 0), 1, 2, 4)
        assert bool(cluster.in_flight(Validate)) == possible
        assert bool(cluster.in_flight(Accept)) != possible


def test_a_smaller_fast_quorum_makes_recovery_ambiguous() -> None:
    """Replicas 0, 3 and 4 of seven crash. 1 and 2 voted for 0's command, and 5 and 6 for 4's. With a fast quorum of
    four, either may have committed, depending on 3's vote."""
    for protocol in (EPaxos, mutants.FastQuorumTooSmall):
        cluster = EPaxosCluster(7, protocol)
        cluster.request(0, put(1))
        for r in (1, 2, 3):
            cluster.deliver(PreAccept, 0, r)
            cluster.deliver(PreAcceptOk, r, 0)
        cluster.request(4, put(5))
        for r in (5, 6):
            cluster.deliver(PreAccept, 4, r)
        committed = cluster.decision(0, (0, 0))
        cluster.crash(0, 3, 4)
        cluster.drop()
        cluster.pass_time(sweeps=12)
        recovered = cluster.decision(1, (0, 0))
        assert recovered is not None and cluster.decision(1, (4, 0)) is not None
        assert (committed in (None, recovered)) == (protocol is EPaxos)


# --- EPaxos*: Validate and Waiting ------------------------------------------------------------------------------------


def test_a_committed_conflict_rules_out_the_candidate() -> None:
    for protocol in (EPaxos, mutants.ValidateIgnoresConflicts):
        cluster = EPaxosCluster(5, protocol)
        cluster.request(0, put(1))
        cluster.deliver(PreAccept, 0, 1)
        cluster.crash(0)
        cluster.drop()
        cluster.request(2, put(2))
        for r in (3, 4):
            cluster.deliver(PreAccept, 2, r)
            cluster.deliver(PreAcceptOk, r, 2)
        assert cluster.committed[2] == {(2, 0): put(2)}
        cluster.drop()
        cluster.recover_with(1, (0, 0), 2, 3)
        cluster.settle()
        assert (cluster.committed[1][0, 0] == NOOP) == (protocol is EPaxos)


def test_later_commands_depend_on_a_validated_command() -> None:
    """Replica 2 knows (0, 0) only from Validate."""
    for protocol in (EPaxos, mutants.ValidateNotRecorded):
        cluster = EPaxosCluster(3, protocol)
        cluster.request(0, put(1))
        cluster.deliver(PreAccept, 0, 1)
        cluster.crash(0)
        cluster.drop()
        cluster.recover_with(1, (0, 0), 2)
        cluster.deliver(Validate, 1, 2)
        cluster.drop()
        cluster.request(2, put(3))
        deps = cluster.in_flight(PreAccept, 2)[0].deps  # type: ignore[attr-defined]
        assert (deps == (0, -1, -1)) == (protocol is EPaxos)


def conflicting(protocol: type[EPaxos] = EPaxos, fast: bool = False) -> EPaxosCluster:
    """Start a recovery of (0, 0) on replica 2 that cannot yet rule out either of two conflicting instances.

    Replicas 2 and 4 pre-accepted (0, 0) unchanged, so |R| = 2 > |Q| - e = 1, and 3 knows the conflict (1, 0). Both
    leaders have crashed. With ``fast``, 0 committed first.
    """
    cluster = EPaxosCluster(5, protocol)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 2)
    cluster.deliver(PreAccept, 0, 4)
    if fast:
        cluster.deliver(PreAcceptOk, None, 0)
        assert cluster.decision(0, (0, 0)) == (put(1), NONE5)
    cluster.request(1, put(2))
    cluster.deliver(PreAccept, 1, 3)
    cluster.crash(0, 1)
    cluster.drop()
    cluster.recover_with(2, (0, 0), 3, 4)
    return cluster


def waiting(protocol: type[EPaxos] = EPaxos) -> EPaxosCluster:
    """Continue ``conflicting`` until the recovery waits."""
    cluster = conflicting(protocol)
    cluster.deliver(Validate, 2)
    cluster.deliver(ValidateOk, None, 2)
    assert cluster.in_flight(Waiting, 2) == [Waiting((0, 0), 2)] * 4
    assert not cluster.in_flight(Accept)
    return cluster


def test_an_uncommitted_conflict_does_not_rule_out_the_candidate() -> None:
    for protocol in (EPaxos, mutants.AnyConflictRulesOutFastCommit):
        cluster = conflicting(protocol, fast=True)
        cluster.pass_time(sweeps=12)
        decision = cluster.decision(3, (0, 0))
        assert (decision == (put(1), NONE5)) == (protocol is EPaxos)


@pytest.mark.parametrize("protocol", [EPaxos, mutants.IgnoresWaitingMessages])
def test_mutually_waiting_recoveries_both_propose_noops(protocol: type[EPaxos]) -> None:
    """With nine replicas, each instance has three unchanged votes: enough for its recovery to wait, and also enough to
    rule out a fast-path commit of the other."""
    cluster = EPaxosCluster(9, protocol)
    for leader, voters in ((0, (2, 3, 4)), (1, (5, 6, 7))):
        cluster.request(leader, put(leader))
        for r in voters:
            cluster.deliver(PreAccept, leader, r)
    cluster.crash(0, 1)
    cluster.drop()
    cluster.recover_with(2, (0, 0), 3, 4, 5, 8)
    cluster.recover_with(5, (1, 0), 2, 6, 7, 8)
    cluster.settle()
    assert cluster.committed[8] == ({(0, 0): NOOP, (1, 0): NOOP} if protocol is EPaxos else {})


def test_waiting_ends_when_the_conflict_becomes_a_noop() -> None:
    cluster = waiting()
    cluster.feed(2, Deliver(3, Commit((1, 0), NOOP, NONE5, 0)))
    assert cluster.in_flight(Accept, 2)[0] == Accept((0, 0), (1, 2), put(1), NONE5, 0)


def test_waiting_ends_when_the_conflict_commits() -> None:
    for protocol, deps, command in (
        (EPaxos, (0, -1, -1, -1, -1), put(1)),
        (EPaxos, NONE5, NOOP),
        (mutants.IgnoresDependenciesOfConflicts, NONE5, put(1)),
    ):
        cluster = waiting(protocol)
        cluster.feed(2, Deliver(3, Commit((1, 0), put(2), deps, 0)))
        assert cluster.in_flight(Accept, 2)[0] == Accept((0, 0), (1, 2), command, NONE5, 0)


def test_waiting_ends_when_the_conflict_waits_with_enough_votes() -> None:
    """More than n - f - e = 1 unchanged votes for the conflict rule out a fast quorum for the candidate."""
    cluster = waiting(mutants.AnyWaitingRulesOutFastCommit)
    cluster.feed(2, Deliver(3, Waiting((1, 0), 1)))
    assert cluster.in_flight(Accept), "the mutant stops waiting too early"
    cluster = waiting()
    cluster.feed(2, Deliver(3, Waiting((1, 0), 1)))
    assert not cluster.in_flight(Accept)
    cluster.feed(2, Deliver(3, Waiting((1, 0), 2)))
    assert cluster.in_flight(Accept, 2)[0] == Accept((0, 0), (1, 2), NOOP, NONE5, 0)


@pytest.mark.parametrize(("source", "phase", "result"), [(0, 1, NOOP), (1, 2, put(1))])
def test_waiting_ends_with_a_late_recover_ok(source: int, phase: int, result: Any) -> None:
    """A reply from the leader leads to a no-op, and a reply with an accepted value to that value."""
    cluster = waiting()
    late = RecoverOk((0, 0), (1, 2), (0, 0), phase, put(1), False, NONE5, 0, NONE5, 0)
    cluster.feed(2, Deliver(source, late))
    assert cluster.in_flight(Accept, 2)[0] == Accept((0, 0), (1, 2), result, NONE5, 0)


def test_the_late_reply_with_the_highest_ballot_wins() -> None:
    """Two replies arrive during validation: 0 accepted the command, and 1 a no-op at a higher ballot."""
    cluster = conflicting()
    for source, ballot, noop in ((0, (1, 0), False), (1, (1, 1), True)):
        cluster.feed(2, Deliver(source, RecoverOk((0, 0), (1, 2), ballot, 2, put(1), noop, NONE5, 0, NONE5, 0)))
    cluster.deliver(Validate, 2)
    cluster.deliver(ValidateOk, None, 2)
    assert cluster.in_flight(Accept, 2)[0] == Accept((0, 0), (1, 2), NOOP, NONE5, 0)


def test_waiting_recoveries_terminate() -> None:
    cluster = waiting()
    cluster.pass_time(sweeps=12)
    assert cluster.committed[2] == cluster.committed[3] == cluster.committed[4]
    assert set(cluster.committed[2]) == {(0, 0), (1, 0)}


def test_an_accepted_noop_still_interferes() -> None:
    """Only replicas 1 and 2 accept a no-op, and a higher ballot then restores the write with its old dependencies.
    Unless 1 reported the instance for the read in between, neither command depends on the other."""
    for protocol in (EPaxos, mutants.ForgetsAcceptedNoop):
        cluster = EPaxosCluster(5, protocol)
        cluster.request(1, get(9))  # only 1 knows this read; it conflicts with 0's write but not with 4's read
        cluster.drop()
        cluster.request(0, put(1))
        for r in (1, 3):
            cluster.deliver(PreAccept, 0, r)
        cluster.drop(PreAccept)
        cluster.settle(keep=lambda s, t, m: isinstance(m, Accept))
        cluster.drop()  # 0 alone has accepted the write
        cluster.recover_with(2, (0, 0), 1, 4)
        cluster.deliver(Accept, 2, 1)
        cluster.drop()
        assert cluster.replicas[1].live[0, 0].noop  # type: ignore[union-attr]
        cluster.request(4, get(5))
        for r in (1, 2):
            cluster.deliver(PreAccept, 4, r)
        cluster.drop(PreAccept)
        cluster.settle(keep=lambda s, t, m: t in (0, 3) or isinstance(m, Commit))
        cluster.drop()
        cluster.recover_with(3, (0, 0), 0, 4)
        cluster.settle()
        (_, write), (_, read) = cluster.decision(3, (0, 0)) or ("", ()), cluster.decision(4, (4, 0)) or ("", ())
        ordered = write[4] >= 0 or read[0] >= 0
        assert ordered == (protocol is EPaxos)


# --- the single ballot ------------------------------------------------------------------------------------------------


def sutra_counterexample(protocol: type[EPaxos], **options: Any) -> EPaxosCluster:
    """The execution of "On the correctness of Egalitarian Paxos" (Sutra, IPL 2020): three replicas, two commands;
    (0, 0) is recovered by 2, by 1, and by 0 twice."""
    cluster = EPaxosCluster(3, protocol, rules="sosp13", delay_ns=FAR, **options)
    cluster.request(2, put(3))
    cluster.drop()
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 2)
    cluster.drop()
    cluster.recover_with(2, (0, 0), 1)  # ballot 1: 2 alone accepts it with {(2, 0)}
    cluster.drop()
    cluster.recover_with(1, (0, 0), 0)  # ballot 2: the leader 0 replies, so phase 1 restarts
    cluster.deliver(PreAccept, 1, 0)
    cluster.drop(PreAccept)
    cluster.settle(keep=lambda s, t, m: isinstance(m, AcceptOk) or (isinstance(m, Accept) and t == 2))
    cluster.drop(Accept)  # 0 and 1 have accepted it with {}; 1 does not know yet
    cluster.recover_with(0, (0, 0))  # ballot 3: 0 and 2 join, but the reply is lost
    cluster.feed(2, Deliver(0, Recover((0, 0), (3, 0))))
    cluster.drop(RecoverOk)
    cluster.recover_with(0, (0, 0), 2)  # ballot 4
    cluster.settle(keep=lambda s, t, m: t == 1)
    cluster.settle()  # 1 finally receives the AcceptOk
    return cluster


def test_a_promise_does_not_change_the_ballot_of_the_last_vote() -> None:
    """With a single ballot variable, both replies at ballot 4 claim a vote at ballot 3, and the older value wins."""
    cluster = sutra_counterexample(EPaxos)
    assert {cluster.decision(r, (0, 0)) for r in range(3)} == {(put(1), NONE3)}
    for cluster in (
        sutra_counterexample(mutants.SingleBallot),
        sutra_counterexample(EPaxos, unsafe_single_ballot=True),
    ):
        decisions = {cluster.decision(r, (0, 0)) for r in range(3)} - {None}
        assert decisions == {(put(1), NONE3), (put(1), (-1, -1, 0))}


@pytest.mark.parametrize("slow", [False, True])
def test_epaxos_star_needs_the_ballot_of_the_vote_as_well(slow: bool) -> None:
    """Replica 0 commits with 1's vote. Replica 2 then starts two recoveries. If its promise in the first counted as a
    vote, that empty vote would have a higher ballot than 1's in the second."""
    for unsafe in (False, True):
        cluster = EPaxosCluster(3, unsafe_single_ballot=unsafe)
        if slow:
            cluster.request(1, put(2))
            cluster.drop()
        cluster.request(0, put(1))
        cluster.deliver(PreAccept, 0, 1)
        cluster.deliver(PreAcceptReply if slow else PreAcceptOk, 1, 0)
        if slow:
            cluster.deliver(Accept, 0, 1)
            cluster.deliver(AcceptOk, 1, 0)
        assert cluster.committed[0][0, 0] == put(1)
        cluster.crash(0)
        cluster.recover_with(2, (0, 0))
        cluster.recover_with(2, (0, 0), 1)
        cluster.settle()
        assert cluster.committed[2][0, 0] == (NOOP if unsafe else put(1))


# --- SOSP'13: TryPreAccept --------------------------------------------------------------------------------------------

LINE = tuple(tuple(abs(a - b) * 10 * MS for b in range(5)) for a in range(5))
"""The fast quorum of 0 is {0, 1, 2}; that of 4 is {4, 3, 2}."""


def test_sosp13_identical_votes_of_f_replicas_are_accepted() -> None:
    """The identical votes of 1 and 2 contain the leader's dependencies, so the three form a majority."""
    for protocol in (EPaxos, mutants.RecoveryAlwaysRestartsPhase1):
        cluster = EPaxosCluster(5, protocol, rules="sosp13", delay_ns=LINE)
        cluster.request(0, put(1))
        for r in (1, 2):
            cluster.deliver(PreAccept, 0, r)
            cluster.deliver(PreAcceptOk, r, 0)
        assert cluster.committed[0]
        cluster.crash(0)
        cluster.request(4, put(5))
        cluster.drop()
        cluster.recover_with(1, (0, 0), 2, 4)
        cluster.settle(keep=lambda s, t, m: t == 3)
        kept = cluster.decision(1, (0, 0)) == (put(1), NONE5)
        assert kept == (protocol is EPaxos), "the recovered dependencies differ"


def test_sosp13_a_missing_fast_quorum_vote_restarts_phase_1() -> None:
    cluster = EPaxosCluster(5, rules="sosp13", delay_ns=LINE)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.deliver(PreAccept, 0, 3)  # outside the fast quorum
    cluster.crash(0)
    cluster.drop()
    cluster.recover_with(3, (0, 0), 1, 2)  # 2 is in the fast quorum but has not voted
    assert cluster.in_flight(PreAccept, 3) == [PreAccept((0, 0), (1, 3), put(1), NONE5, 0, 0, 0)] * 4
    cluster.settle()
    assert cluster.decision(3, (0, 0)) == (put(1), NONE5)
    assert cluster.notes == [("suspected", None), ("slow_path", put(1))], "a restart has no fast path"


def test_sosp13_an_unreachable_fast_quorum_member_leads_to_try_pre_accept() -> None:
    """Replica 1 voted and 2 is down, so a fast commit is possible. Replicas 3 and 4 know no conflict."""
    cluster = EPaxosCluster(5, rules="sosp13", delay_ns=LINE)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.crash(0, 2)
    cluster.drop()
    cluster.recover_with(1, (0, 0), 3, 4)
    assert cluster.in_flight(TryPreAccept, 1, 3) == [TryPreAccept((0, 0), (1, 1), put(1), NONE5, 0, 0b00111)]
    cluster.settle()
    assert cluster.decision(4, (0, 0)) == (put(1), NONE5)


def recovery_with_conflict(protocol: type[EPaxos], settled: bool) -> EPaxosCluster:
    """Start a recovery of (0, 0) while replica 4 has a conflicting instance, which is committed if ``settled``."""
    cluster = EPaxosCluster(5, protocol, rules="sosp13", delay_ns=LINE)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.drop()
    cluster.request(4, put(5))
    for r in (2, 3) if settled else (3,):
        cluster.deliver(PreAccept, 4, r)
        cluster.deliver(PreAcceptOk, r, 4)
    assert bool(cluster.committed[4]) == settled
    cluster.crash(0, 2)
    cluster.drop()
    cluster.recover_with(1, (0, 0), 3, 4)
    return cluster


def test_sosp13_a_committed_conflict_restarts_phase_1() -> None:
    for protocol in (EPaxos, mutants.TryPreAcceptIgnoresConflicts, mutants.SkipsTryPreAcceptWithoutMajority):
        cluster = recovery_with_conflict(protocol, settled=True)
        cluster.settle()
        decision = cluster.decision(1, (0, 0))
        assert decision is not None
        assert (decision[1][4] == 0) == (protocol is EPaxos), "one must depend on the other"


def test_sosp13_recovery_is_deferred_until_its_conflicts_commit() -> None:
    cluster = recovery_with_conflict(EPaxos, settled=False)
    cluster.settle()
    assert cluster.replicas[1].rules.waiting == {(0, 0): ((4, 0),)}
    for _ in range(2):  # 4 retransmits and then takes the slow path
        cluster.timer(4, "tick", cluster.replicas[4].retry_ticks)
        cluster.settle()
    assert cluster.replicas[1].rules.waiting == {}
    (_, first), (_, second) = cluster.decision(1, (0, 0)) or ("", ()), cluster.decision(1, (4, 0)) or ("", ())
    assert first[4] == 0 or second[0] == 0


def test_sosp13_a_conflicting_leader_in_the_fast_quorum_proves_that_it_was_not_committed() -> None:
    """Replica 2 is in 0's fast quorum and leads a conflicting command, so it cannot have cast a matching vote. Both
    leaders crash; without this rule, the two recoveries would defer to each other."""
    cluster = EPaxosCluster(5, rules="sosp13", delay_ns=LINE)
    cluster.request(0, put(1))
    cluster.deliver(PreAccept, 0, 1)
    cluster.drop()
    cluster.request(2, put(3))
    cluster.deliver(PreAccept, 2, 3)
    cluster.crash(0, 2)
    cluster.drop()
    cluster.recover_with(1, (0, 0), 3, 4)
    cluster.deliver(TryPreAccept, 1)
    cluster.deliver(TryPreAcceptReply, None, 1)
    assert not cluster.replicas[1].rules.waiting and cluster.in_flight(PreAccept, 1)
    cluster.settle()
    cluster.pass_time(sweeps=12)
    (_, first), (_, second) = cluster.decision(1, (0, 0)) or ("", ()), cluster.decision(4, (2, 0)) or ("", ())
    assert first[2] == 0 or second[0] == 0


def test_sosp13_try_pre_accept_keeps_ballot_zero() -> None:
    """Replica 0 commits with 1 and 2. Replica 1 sends TryPreAccept and crashes, and 3 then recovers the instance. Its
    own newer command must not be added to the committed dependencies."""
    for protocol in (EPaxos, mutants.TryPreAcceptRaisesVoteBallot):
        cluster = EPaxosCluster(5, protocol, rules="sosp13", delay_ns=LINE)
        cluster.request(0, put(1))
        for r in (1, 2):
            cluster.deliver(PreAccept, 0, r)
            cluster.deliver(PreAcceptOk, r, 0)
        committed = cluster.decision(0, (0, 0))
        assert committed == (put(1), NONE5)
        cluster.crash(0, 2)
        cluster.drop()
        cluster.recover_with(1, (0, 0), 3, 4)
        cluster.deliver(TryPreAccept, 1)
        cluster.drop()
        cluster.request(3, put(4))
        cluster.crash(1)
        cluster.restart(2)
        cluster.drop()
        cluster.recover_with(3, (0, 0), 2, 4)
        cluster.settle()
        assert (cluster.decision(3, (0, 0)) == committed) == (protocol is EPaxos)


def test_sosp13_a_late_try_pre_accept_does_not_undo_an_accept() -> None:
    for protocol in (EPaxos, mutants.TryPreAcceptOverwritesAccept):
        cluster = EPaxosCluster(5, protocol, rules="sosp13", delay_ns=LINE)
        cluster.request(0, put(1))
        cluster.deliver(PreAccept, 0, 1)
        cluster.crash(0, 2)
        cluster.drop()
        cluster.recover_with(1, (0, 0), 3, 4)
        (late,) = cluster.in_flight(TryPreAccept, 1, 3)
        cluster.deliver(TryPreAccept, 1)
        cluster.deliver(TryPreAcceptReply, None, 1)
        cluster.deliver(Accept, 1, 3)
        cluster.feed(3, Deliver(1, late))
        assert (cluster.replicas[3].live[0, 0].phase == ACCEPTED) == (protocol is EPaxos)  # type: ignore[union-attr]


def test_sosp13_with_any_fast_quorum_recovery_cannot_tell_who_voted() -> None:
    """In the published non-thrifty variant, 0 commits with the first matching replies, from 3 and 4. Recovery sees 1's
    different vote, assumes that there was no commit, and decides other dependencies."""
    decisions = {}
    for unsafe in (False, True):
        cluster = EPaxosCluster(5, rules="sosp13", delay_ns=LINE, unsafe_any_quorum=unsafe)
        cluster.request(1, put(2))
        cluster.drop()
        cluster.request(0, put(1))
        for r in (1, 3, 4):
            cluster.deliver(PreAccept, 0, r)
        for r in (3, 4):
            cluster.deliver(PreAcceptOk, r, 0)
        decisions[unsafe] = cluster.decision(0, (0, 0))
        cluster.crash(0)
        cluster.drop()
        cluster.recover_with(2, (0, 0), 1, 3)
        cluster.settle(keep=lambda s, t, m: t == 4)
        later = cluster.decision(2, (0, 0))
        assert later == (put(1), (-1, 0, -1, -1, -1))
        assert (decisions[unsafe] in (None, later)) == (not unsafe)


# --- randomized schedules ---------------------------------------------------------------------------------------------


class RecoversEagerly(EPaxos):
    """Starts a recovery on every sweep, cycling through the uncommitted instances."""

    __slots__ = ("turn",)

    def __init__(self, me: int, cluster: Cluster, options: EPaxosOptions) -> None:
        super().__init__(me, cluster, options)
        self.turn = me

    def _sweep(self, ctx: Context) -> None:
        for instance_id in self.graph.missing():
            if not self._is_committed(instance_id):
                self._ensure_instance(instance_id)
        unfinished = sorted(self.live.keys() - self.recovering.keys()) or sorted(self.live)
        if unfinished:
            self.turn += 1
            self.start_recovery(ctx, unfinished[self.turn % len(unfinished)])


class AlwaysWaitsForLastVotes(EPaxos):
    """Always waits for the last votes, regardless of the topology."""

    __slots__ = ()

    def _update_timing(self) -> None:
        super()._update_timing()
        self.late_votes.waits_for_last_votes = True


@pytest.mark.slow
@pytest.mark.parametrize("size", [3, 5])
def test_random_schedules_with_lazily_persisted_decisions(size: int) -> None:
    """Lazily persisted decisions preserve safety and liveness under crashes and disk damage."""
    faults = Faults(steps=500, timer=0.15, late=0.1, crash=0.03, restart=0.08, sync=0.15, damage=0.3)
    summary = run_seeds(AlwaysWaitsForLastVotes, range(10), size=size, faults=faults, load=Load(reads=0.5, keys=2))
    assert summary.crashes > 20 and summary.notes["fast_path"] > 50


@pytest.mark.parametrize(
    "settings",
    [{}, {"thrifty": True, "snapshot_every": 2}, {"rules": "sosp13"}, {"rules": "sosp13", "toq": True}],
    ids=lambda settings: "-".join(map(str, settings.values())) or "star",
)
@pytest.mark.slow
def test_random_schedules_with_many_recoveries(settings: dict[str, Any]) -> None:
    """Frequent recoveries combined with disk damage exercise the reuse of instance numbers."""
    faults = Faults(
        steps=300, timer=0.1, early=1.0, late=0.1, drop=0.05, crash=0.04, restart=0.08, crashed_at_most=3, damage=0.3
    )
    for size in (4, 5):
        summary = run_seeds(
            RecoversEagerly, range(8), size=size, settings=settings, faults=faults, load=Load(commands=8, keys=1)
        )
        assert summary.messages["RecoverOk"] > 50
