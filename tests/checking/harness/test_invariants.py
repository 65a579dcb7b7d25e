"""Each durability invariant catches a mutant, and none raises a false alarm."""

from typing import Any

import pytest
from checking_helpers import mutant, violation_in
from stored_seeds import first_hit

from consensus_bench.checking.harness.durability import DURABILITY
from consensus_bench.checking.random_runs import Episodes, ScheduleViolated, run_seeds


@pytest.mark.parametrize(
    ("protocol", "name", "cause", "settings", "size"),
    [
        ("raft", "AcknowledgesBeforeFsync", "would know after a crash", {}, 5),
        ("raft", "CountsOlderTerms", "could choose", {"window": 1}, 5),
        ("raft", "CountsOldMembersOnly", "would know after a crash", {"first_members": 3}, 3),
        ("raft", "CountsNewMembersOnly", "is elected at", {}, 5),
        ("raft", "CountsEarlierConfirmations", "had left its ballot", {"reads": "index"}, 3),
        ("multi_paxos", "CountsOldVotes", "would know after a crash", {}, 3),
        ("multi_paxos", "SkipsPhase1", "was elected at", {}, 5),
        ("multi_paxos", "ReusesBallots", "after a crash, promised of replica", {}, 5),
        ("multi_paxos", "AcceptsWithoutPromising", "has promised only", {}, 5),
        ("multi_paxos", "BallotOmitsReplicaId", "is led by replica", {}, 5),
        ("multi_paxos", "BallotOmitsReplicaId", "were both accepted at", {}, 3),
        ("multi_paxos", "PromiseOmitsUnchosenValues", "may have decided", {}, 5),
        ("epaxos", "RefusalNotDurable", "after a crash, replica", {}, 5),
        ("epaxos", "CountsStaleRecoverOk", "although it has promised", {}, 3),
        ("epaxos_recovery", "KeepsRepliesOfEarlierAttempt", "of which only", {}, 5),
        ("epaxos_recovery", "KeepsVotersOfEarlierProposal", "have voted", {}, 5),
        ("epaxos", "TryPreAcceptOverwritesAccept", "had voted at", {"rules": "sosp13"}, 5),
    ],
)
def test_an_invariant_catches_its_mutant(
    protocol: str, name: str, cause: str, settings: dict[str, Any], size: int
) -> None:
    def attempt(seed: int) -> ScheduleViolated | None:
        found = violation_in(mutant(name, protocol), seed, size=size, settings=settings, style=Episodes)
        return found if found and cause in found.detail else None

    assert first_hit(f"invariant {name}: {cause}", attempt, range(1000)).name == DURABILITY


@pytest.mark.slow
def test_flexible_quorums_may_decide_with_a_minority() -> None:
    settings = {"phase1_quorum": 4, "phase2_quorum": 2}
    run_seeds("multi-paxos", range(20), size=5, settings=settings, style=Episodes)


def test_a_leader_that_can_still_be_confirmed_may_serve_reads() -> None:
    """Neither case is a stale read: a server with a damaged disk does not count towards deposing the leader, and the
    leader may have confirmed its leadership after the first attempt of a retried read."""
    run_seeds("raft", [192, 289, 493], settings={"reads": "index"}, style=Episodes)
    timing = {"heartbeat_ms": 306.5, "election_timeout_ms": (836.9, 1653.9), "retry_ms": 617.2}
    run_seeds("raft", [15775786], size=5, settings={**timing, "batch_size": 2, "reads": "index"}, style=Episodes)


@pytest.mark.slow
def test_an_unannounced_decision_may_be_lost_in_a_crash() -> None:
    """EPaxos: a leader has a fast quorum, but its record of that is not on disk yet."""
    settings = {"heartbeat_ms": 61.0, "election_timeout_ms": (189.9, 340.7), "retry_ms": 126.1}
    run_seeds("epaxos", [1642194957], settings=settings, style=Episodes)


def test_a_proposal_made_between_two_checks_is_attributed_to_its_leader() -> None:
    """By the next check, another leader has adopted the proposal at a higher ballot."""
    options = {"heartbeat_ms": 23.8, "election_timeout_ms": (218.6, 424.6), "retry_ms": 236.7}
    settings = {**options, "queue_limit": 3, "batch_size": 8, "check_quorum": False}
    run_seeds("multi-paxos", [2306447880], settings=settings, style=Episodes)
