"""The events that divide an outage into detection, election, first commit and reaching the clients."""

import math
from collections.abc import Sequence
from itertools import pairwise
from typing import Final

import msgspec

from consensus_bench.measure.metrics.latency import NS_PER_MS
from consensus_bench.measure.operations import Operations

type _Events = Sequence[tuple[int, int]]
"""Suspicions or elections, each as a time and a replica."""
_PROCESSING_SHARE: Final = 0.1
"""The share of an election timeout that a campaign may spend on disks and in queues."""


class Milestones(msgspec.Struct, frozen=True):
    """The times from a fault to the first suspicion, the election and the first commit, as in ``failover.csv``."""

    detect_ms: float | None = None
    last_leader_ms: float | None = None
    elect_ms: float | None = None
    election_rounds: int | None = None
    election_start_ms: float | None = None


def milestones(
    suspicions: _Events,
    elections: _Events,
    operations: Operations,
    period: range,
    timeout_ms: float,
    rtt_ms: float = 0.0,
    timeouts_needed: int = 1,
    loyal_ms: float = 0.0,
    first_commits_ns: Sequence[int] = (),
) -> Milestones:
    """Measure the first election in ``period``, which begins with a fault.

    ``timeout_ms`` is the shortest election timeout, and ``rtt_ms`` the longest round trip between replicas. Every
    campaign is refused for ``loyal_ms`` after the fault, and until ``timeouts_needed`` followers suspect the leader.
    """

    def since_fault_ms(at_ns: int | None) -> float | None:
        return None if at_ns is None else (at_ns - period.start) / NS_PER_MS

    detect_ms = since_fault_ms(next((at_ns for at_ns, _ in suspicions if at_ns in period), None))
    election = next((event for event in elections if event[0] in period), None)
    if election is None:
        return Milestones(detect_ms)

    elected_ns, winner = election
    old_leader = next((replica for at_ns, replica in reversed(elections) if at_ns < period.start), None)
    before = [(at_ns, by) for at_ns, by in suspicions if period.start <= at_ns <= elected_ns]
    campaigns = [(at_ns, by) for at_ns, by in before if by != old_leader]  # a leader that steps down also notes one

    campaign_ms = 2 * rtt_ms + _PROCESSING_SHARE * timeout_ms  # a PreVote and a vote
    start_ns = _last_campaign_ns(before, winner, old_leader, campaign_ms)
    if campaigns and start_ns is not None and (start_ns, winner) in before:  # not a hand-over
        refused_until_ns = max(_suspected_by_ns(campaigns, timeouts_needed), period.start + loyal_ms * NS_PER_MS)
        contenders = [(at_ns, by) for at_ns, by in campaigns if at_ns >= refused_until_ns - rtt_ms * NS_PER_MS]
        start_ns = _first_split_vote_ns(contenders, start_ns, timeout_ms, campaign_ms) or start_ns

    return Milestones(
        detect_ms=detect_ms,
        last_leader_ms=since_fault_ms(elected_ns),
        elect_ms=since_fault_ms(first_commit_ns(operations, period.start, elected_ns, first_commits_ns)),
        election_rounds=_rounds(campaigns, winner, timeout_ms),
        election_start_ms=since_fault_ms(start_ns),
    )


def _last_campaign_ns(suspicions: _Events, winner: int, old_leader: int | None, campaign_ms: float) -> int | None:
    """Return when the successful campaign began: at the winner's timeout, or when the old leader handed over to it."""
    latest_ns = {replica: at_ns for at_ns, replica in suspicions}
    timed_out_ns = latest_ns.get(winner)
    stepped_down_ns = None if old_leader is None else latest_ns.get(old_leader)
    if timed_out_ns is None:
        return stepped_down_ns
    if stepped_down_ns is not None and stepped_down_ns - timed_out_ns > campaign_ms * NS_PER_MS:
        return stepped_down_ns
    return timed_out_ns


def _suspected_by_ns(suspicions: _Events, replicas: int) -> int:
    """Return when this many ``replicas`` had suspected the leader or, if fewer did, when the last of them had."""
    first_ns = {replica: at_ns for at_ns, replica in reversed(suspicions)}
    return sorted(first_ns.values())[:replicas][-1]


def _first_split_vote_ns(campaigns: _Events, last_ns: int, timeout_ms: float, campaign_ms: float) -> int | None:
    """Return when two campaigns first overlapped, if another timeout had to pass before the one at ``last_ns``.

    A replica does not report whether its PreVote was refused. One that fails alone counts as refused.
    """
    for (first_ns, first), (second_ns, second) in pairwise(campaigns):
        overlaps = first != second and second_ns - first_ns <= campaign_ms * NS_PER_MS
        if overlaps and last_ns - first_ns >= timeout_ms * NS_PER_MS:
            return first_ns
    return None


def _rounds(campaigns: _Events, winner: int, timeout_ms: float) -> int:
    """Count the rounds up to the winner's last campaign. Those within one timeout of a round's first belong to it."""
    starts_ns: list[int] = []
    rounds = 1
    for at_ns, replica in campaigns:
        if not starts_ns or at_ns - starts_ns[-1] >= timeout_ms * NS_PER_MS:
            starts_ns.append(at_ns)
        if replica == winner:
            rounds = len(starts_ns)
    return rounds


def first_commit_ns(
    operations: Operations, fault_ns: int, elected_ns: int, first_commits_ns: Sequence[int] = ()
) -> int | None:
    """Return when an operation is first committed after an election.

    A replica that repeats a stored result records that moment as both commit and execution. That counts only once a new
    leader commits, at one of ``first_commits_ns``: it may have committed the retry too. A live run has no such record.
    """
    committed_ns = operations.committed_ns
    serves_ns = next((at_ns for at_ns in first_commits_ns if at_ns >= elected_ns), math.inf)
    is_old_retry = (operations.due_ns < fault_ns) & operations.is_retried
    is_stored = is_old_retry & (committed_ns == operations.executed_ns)
    is_repeated = is_stored & (committed_ns < serves_ns)
    after = committed_ns[(committed_ns >= elected_ns) & ~is_repeated]
    return int(after.min()) if len(after) else None


def served_until_ms(operations: Operations, fault_ns: int, elected_ms: float) -> float:
    """Return for how long after a fault new requests were served without a new leader. It is 0 if none was."""
    is_new = (operations.due_ns >= fault_ns) & (operations.attempts == 1)
    responses_ms = (operations.answered_ns[is_new] - fault_ns) / NS_PER_MS
    return float(responses_ms[responses_ms < elected_ms].max(initial=0))
