"""The events that divide an outage into detection, election, first commit and reaching the clients."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, TypeAlias

import msgspec

from consensus_bench.experiments.metrics.latency import NS_PER_MS, column

if TYPE_CHECKING:
    from consensus_bench.experiments.metrics.latency import Mask, Table

_Events: TypeAlias = Sequence[tuple[int, int]]
"""Suspicions or elections, each as a time and a replica."""


class Milestones(msgspec.Struct, frozen=True):
    """The times from a fault to the first suspicion, the election and the first commit, as in ``failover.csv``."""

    detect_ms: float | None = None
    last_leader_ms: float | None = None
    elect_ms: float | None = None
    election_rounds: int | None = None


def milestones(suspicions: _Events, elections: _Events, table: Table, period: range, timeout_ms: float) -> Milestones:
    """Measure the first election in ``period``, which begins with a fault. ``timeout_ms`` is the shortest timeout."""

    def since_fault_ms(at_ns: int | None) -> float | None:
        return None if at_ns is None else (at_ns - period.start) / NS_PER_MS

    detect_ms = since_fault_ms(next((at_ns for at_ns, _ in suspicions if at_ns in period), None))
    election = next((event for event in elections if event[0] in period), None)
    if election is None:
        return Milestones(detect_ms)

    elected_ns, winner = election
    old_leader = next((replica for at_ns, replica in reversed(elections) if at_ns < period.start), None)
    # A leader that steps down also notes a suspicion.
    campaigns = [(at_ns, by) for at_ns, by in suspicions if period.start <= at_ns <= elected_ns and by != old_leader]
    commit_ms = since_fault_ms(first_commit_ns(table, period.start, elected_ns))
    return Milestones(detect_ms, since_fault_ms(elected_ns), commit_ms, _rounds(campaigns, winner, timeout_ms))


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


def first_commit_ns(table: Table, fault_ns: int, elected_ns: int) -> int | None:
    """Return the time of the first commit after an election.

    A replica that repeats a stored result records that moment as both commit and execution. That is no commit.
    """
    committed_ns = column(table, "committed_ns")
    is_repeated = is_old_retry(table, fault_ns) & (committed_ns == column(table, "executed_ns"))
    after = committed_ns[(committed_ns >= elected_ns) & ~is_repeated]
    return int(after.min()) if len(after) else None


def is_old_retry(table: Table, fault_ns: int) -> Mask:
    """Select the retried operations from before a fault. A replica that has executed one responds without a leader."""
    selected: Mask = (column(table, "due_ns") < fault_ns) & (column(table, "attempts") > 1)
    return selected
