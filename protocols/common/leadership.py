"""Leadership transfer and check-quorum state shared by Raft and Multi-Paxos (Raft thesis, sections 3.10 and 6.2).

A leader transfers leadership on an admin command or when it can no longer make progress. In both cases it needs to know
which servers are responsive.
"""

from collections.abc import Container, Iterable, Sequence
from typing import Any, ClassVar, Final

from consensus_bench.contract import ReplicaId, State

ACTIVE_HEARTBEATS: Final = 3
"""A server is considered active if it has responded within this many heartbeats."""
NEVER: Final = 1 << 62
"""Greater than every log index and slot."""
NO_LEASE: Final = -NEVER
"""The expiry time of a lease that is not held. It precedes every clock reading, even a negative one."""


def gives_way(options: Any) -> bool:
    """Return whether a leader with these options steps down in favour of a clearly faster follower (health.py)."""
    return bool(options.check_quorum and options.transfer_on_step_down)


class Leadership(State):
    """Tracks which servers have recently responded to the leader, and the target of a leadership transfer.

    Each protocol adds its transfer messages in a subclass.
    """

    __slots__ = (
        "election_timeout_heartbeats",
        "heartbeats_since_response",
        "respond_from",
        "responded_upto",
        "transferee",
    )
    constants: ClassVar[tuple[str, ...]] = ("election_timeout_heartbeats",)

    def __init__(self, size: int, election_timeout_ns: int, heartbeat_ns: int) -> None:
        self.election_timeout_heartbeats = -(-election_timeout_ns // heartbeat_ns)
        """The minimum election timeout in heartbeats. A leader steps down after this long without a quorum."""
        self.heartbeats_since_response = [0] * size
        """With check-quorum: the heartbeat intervals since each server's last response. The leader's own entry counts
        the intervals since it last confirmed that its own writes are durable."""
        self.responded_upto = 0
        """With check-quorum: the log position up to which client responses have been sent. Later responses may still be
        waiting for the leader's disk writes."""
        self.respond_from = NEVER
        """On a transfer target: the first log position whose client may have had no response from the old leader."""
        self.transferee: ReplicaId | None = None
        """On the leader: the target of the transfer in progress."""

    def begin(self, voters: Container[ReplicaId], answered: int) -> None:
        """Reset the state after an election. At first, only ``voters``, which elected this leader, count as active.

        ``answered`` is the initial value of ``responded_upto``.
        """
        self.heartbeats_since_response = [
            0 if server in voters else ACTIVE_HEARTBEATS + 1 for server in range(len(self.heartbeats_since_response))
        ]
        self.responded_upto = answered

    def tick(self) -> None:
        """Add one heartbeat interval to the time since each server's last response."""
        self.heartbeats_since_response = [beats + 1 for beats in self.heartbeats_since_response]

    def is_active(self, server: ReplicaId) -> bool:
        """Whether ``server`` has responded recently. Without check-quorum, every server counts as active."""
        return self.heartbeats_since_response[server] <= ACTIVE_HEARTBEATS

    def silent(self) -> int:
        """Return the bit mask of the servers that have not responded for the minimum election timeout."""
        silent = 0
        for server, beats in enumerate(self.heartbeats_since_response):
            if beats > self.election_timeout_heartbeats:
                silent |= 1 << server
        return silent

    def best_transferee(self, candidates: Iterable[ReplicaId], log_ends: Sequence[int] = ()) -> ReplicaId | None:
        """Choose a transfer target: prefer active servers, then the longest log in ``log_ends``, then list order."""
        return max(candidates, key=lambda server: (self.is_active(server), log_ends and log_ends[server]), default=None)

    def rejection_reason(self, leads: bool, others: Container[ReplicaId], to: ReplicaId | None) -> str:
        """Return the reason for refusing a transfer to ``to``, or "" if it is allowed."""
        if not leads:
            return "the replica is not the leader"
        if self.transferee is not None:
            return "a leadership transfer is already in progress"
        if to is None or to not in others:
            return "the target is not another member of the cluster"
        return "" if self.is_active(to) else "the target is unresponsive"
