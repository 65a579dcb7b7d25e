"""Lease and ReadIndex reads that a follower has forwarded to the leader, in Raft and Multi-Paxos.

A follower keeps a forwarded write until the write is executed locally, and forwards it again if the leader changes. A
read that bypasses the log gives the follower no such sign of completion, because the leader responds directly to the
client. With each heartbeat, the leader therefore tells followers which of their reads it has served, and only the
remaining reads are forwarded to the next leader. If that report is lost, the follower keeps the reads, which count
towards its ``queue_limit``, and the next leader serves them a second time.
"""

from collections.abc import Container

from consensus_bench.contract import Command, Context, Message, State


class ReadsAnswered(Message, frozen=True, gc=False):
    """Lists the (client, sequence) of the forwarded reads that the leader has served."""

    requests: tuple[tuple[int, int], ...]


class ForwardedReads(State):
    """The follower's and the leader's state for forwarded reads."""

    __slots__ = ("pending", "received")

    def __init__(self) -> None:
        self.pending: dict[tuple[int, int], Command] = {}
        """Follower: the reads that are not known to be served, by (client, sequence)."""
        self.received: set[tuple[int, int, int]] = set()
        """Leader: the (follower, client, sequence) of each read that is not yet reported as served."""

    def keep(self, command: Command, limit: int) -> None:
        """Keep a read to forward it again after a leader change. If ``limit`` reads are kept already, do nothing; the
        client will retry if necessary."""
        if len(self.pending) < limit:
            self.pending[command.client, command.sequence] = command

    def on_reads_answered(self, message: ReadsAnswered) -> None:
        """Drop the reads that the leader has served."""
        for request in message.requests:
            self.pending.pop(request, None)

    def take(self) -> list[Command]:
        """Remove and return the pending reads, for a new leader."""
        reads = [self.pending[request] for request in sorted(self.pending)]
        self.pending = {}
        return reads

    def receive(self, follower: int, command: Command) -> None:
        """Record a forwarded read on the leader."""
        self.received.add((follower, command.client, command.sequence))

    def report(self, ctx: Context, waiting: Container[tuple[int, int]]) -> None:
        """Tell each follower which of its reads have been served: all that are not in ``waiting``.

        The report is sent after the leader's pending disk writes, so it cannot leave before the client responses.
        """
        served: dict[int, list[tuple[int, int]]] = {}
        for follower, client, sequence in sorted(self.received):
            if (client, sequence) not in waiting:
                self.received.remove((follower, client, sequence))
                served.setdefault(follower, []).append((client, sequence))
        for follower in sorted(served):
            ctx.send(follower, ReadsAnswered(tuple(served[follower])))
