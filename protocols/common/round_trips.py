"""Measures how long a replica's work takes to complete at each other replica, disks included. health.py compares these
measurements.

A Ping does what a proposal does: its sender writes a record, the receiver writes one, and each message waits for its
sender's disk. A replica pings itself too. Two parts of the round trip are subtracted, because they say nothing about
health:

- the expected network delay, so that a replica is not blamed for its location;
- the time in either end's send queues (``Context.load``), because the load would move to any other proposer.

What remains is the *excess*: the disk writes, and any unexpected delay on the two links.
"""

from typing import ClassVar, Final

from consensus_bench.contract import Cluster, Context, Load, Message, State

UNREACHED: Final = 1 << 60
"""The excess of a replica that does not reply. It is longer than any other."""
_RECORD: Final = "ping"
"""The key of the record that a Ping writes. It is only ever deleted, so the disk's contents do not change."""


class Ping(Message, frozen=True, gc=False):
    """Health check: times a round trip with a disk write at both ends. ``leaves_ns`` is the time, on the sender's
    clock, at which the message gets through the sender's queues."""

    leaves_ns: int


class Pong(Message, frozen=True, gc=False):
    """Health check: the response to Ping, which spends ``queued_ns`` in its sender's queues."""

    leaves_ns: int
    queued_ns: int


class RoundTrips(State):
    """One replica's latest round trip to each replica."""

    __slots__ = ("excess_ns", "expected_ns", "me", "patience_ns", "total_ns", "unanswered_ns")
    constants: ClassVar[tuple[str, ...]] = ("expected_ns", "me", "patience_ns")

    def __init__(self, me: int, cluster: Cluster, patience_ns: int) -> None:
        self.me = me
        self.expected_ns = tuple([expected_round_trip_ns(cluster, me, other) for other in range(cluster.size)])
        self.patience_ns = patience_ns
        """A replica is silent once a reply has taken this long, plus twice as long as the last one."""
        self.excess_ns: dict[int, int] = {}
        self.total_ns: dict[int, int] = {}
        """The whole duration of each last round trip."""
        self.unanswered_ns: dict[int, int] = {}
        """The ``leaves_ns`` of the first Ping since each replica's last reply."""

    def ping(self, ctx: Context, load: Load) -> None:
        """Write a record and ping every replica."""
        ctx.forget(_RECORD)
        for replica, queued_ns in enumerate(load.queued_ns):
            leaves_ns = ctx.clock_ns + queued_ns
            first_ns = self.unanswered_ns.get(replica, leaves_ns)
            self.unanswered_ns[replica] = min(first_ns, leaves_ns)  # the clock may have stepped back
            ctx.send(replica, Ping(leaves_ns))

    def on_ping(self, ctx: Context, source: int, message: Ping) -> None:
        """Write a record and reply."""
        load = ctx.load()
        if load is not None:
            ctx.forget(_RECORD)
            ctx.send(source, Pong(message.leaves_ns, load.queued_ns[source]))

    def on_pong(self, ctx: Context, source: int, message: Pong) -> None:
        """Record one round trip."""
        total_ns = max(0, ctx.clock_ns - message.leaves_ns)
        self.total_ns[source] = total_ns
        self.excess_ns[source] = max(0, total_ns - message.queued_ns - self.expected_ns[source])
        self.unanswered_ns.pop(source, None)

    def _waited_ns(self, ctx: Context, replica: int) -> int:
        return ctx.clock_ns - self.unanswered_ns.get(replica, ctx.clock_ns)

    def is_silent(self, ctx: Context, replica: int) -> bool:
        """Return whether ``replica`` has stopped replying."""
        usual_ns = max(self.total_ns.get(replica, 0), self.expected_ns[replica])
        return self._waited_ns(ctx, replica) > self.patience_ns + 2 * usual_ns

    def elapsed_ns(self, ctx: Context, replica: int) -> int:
        """Return the whole duration of the last round trip, or of the present one if that is longer."""
        return max(self.total_ns.get(replica, 0), self._waited_ns(ctx, replica))

    def at_least_ns(self, ctx: Context, replica: int) -> int:
        """Return the excess that this replica is known to have. A reply that is merely late may be in a queue."""
        if self.is_silent(ctx, replica):
            return self._waited_ns(ctx, replica) - self.expected_ns[replica]
        return self.excess_ns.get(replica, 0)

    def at_most_ns(self, ctx: Context, replica: int) -> int:
        """Return the excess that this replica can promise, or ``UNREACHED``."""
        if replica not in self.excess_ns or self.is_silent(ctx, replica):
            return UNREACHED
        return max(self.excess_ns[replica], self._waited_ns(ctx, replica) - self.expected_ns[replica])


def expected_round_trip_ns(cluster: Cluster, a: int, b: int) -> int:
    """Return the network delay from ``a`` to ``b`` and back, or 0 if it is unknown or they are the same replica."""
    if not cluster.delay_ns or a == b:
        return 0
    return cluster.delay_ns[a][b] + cluster.delay_ns[b][a]
