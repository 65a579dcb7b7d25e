"""Hooks and counters for watching a run in the harness."""

import msgspec

from consensus_bench.checking.harness.trace import Damage
from consensus_bench.contract import (
    Command,
    Effect,
    ReplicaId,
)
from consensus_bench.contract.steps import Input


class Observer:
    """Callbacks for the events in a ``World``. The defaults do nothing."""

    def stepped(self, replica: ReplicaId, event: Input, clock_ns: int, effects: list[Effect]) -> None:
        """Called after ``replica`` has handled ``event``. The ``effects`` list is reused and must not be retained."""

    def takes_place(self, replica: ReplicaId, effect: Effect) -> None:
        """Called for each ``ctx.persist``, ``ctx.forget`` or ``ctx.note``, and when a commit, execution or response
        becomes visible to the rest of the system."""

    def accepted(self, replica: ReplicaId, command: Command, result: int | None) -> None:
        """Called when the client of ``command`` has enough replies to accept the speculative result of ``replica``."""

    def happened(self, what: str) -> None:
        """Called with a log line for an event other than a handler call, such as a lost message or a crash."""

    def synced(self, replica: ReplicaId, records: int) -> None:
        """Called when the oldest ``records`` pending disk records become durable or survive a crash."""

    def crashed(self, replica: ReplicaId) -> None:
        """Called when ``replica`` crashes and loses its pending records."""

    def damaged(self, replica: ReplicaId, damage: Damage) -> None:
        """Called when the disk of a stopped replica is damaged."""


class Summary(msgspec.Struct):
    """Event counts, with which a test can confirm that its runs really had faults and commits."""

    runs: int = 0
    steps: int = 0
    delivered: int = 0
    dropped: int = 0
    duplicated: int = 0
    timers: int = 0
    syncs: int = 0
    crashes: int = 0
    records_lost: int = 0
    records_survived: int = 0
    """Unsynced records that survived a crash."""
    effects_lost: int = 0
    """Effects that were waiting for the disk when their server crashed."""
    recoveries: int = 0
    partitions: int = 0
    requests: int = 0
    retries: int = 0
    answers: int = 0
    """Responses to clients."""
    commits: int = 0
    executions: int = 0
    notes: dict[str, int] = msgspec.field(default_factory=dict)
    """Counts of the events that the protocol reported with ``ctx.note``, such as "elected", "fast_path" and
    "slow_path"."""
    messages: dict[str, int] = msgspec.field(default_factory=dict)
    """Deliveries of each message type."""

    def __str__(self) -> str:
        return (
            f"no violation in {self.runs:,} runs: {self.delivered:,} messages delivered, {self.dropped:,} dropped, "
            f"{self.crashes:,} crashes, {self.commits:,} commits, {self.answers:,} responses"
        )

    def add(self, other: Summary) -> None:
        """Add the counts of ``other``."""
        for name in self.__struct_fields__:
            mine = getattr(self, name)
            theirs = getattr(other, name)
            if isinstance(mine, dict):
                for key, times in theirs.items():
                    mine[key] = mine.get(key, 0) + times
            else:
                setattr(self, name, mine + theirs)
