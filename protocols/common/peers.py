"""Ranks peers for thrifty quorums, preferring the nearest ones that are neither slow nor down.

A thrifty replica sends proposals to just enough peers for a quorum. To choose them, it probes every peer once per
heartbeat. Like a vote, the reply waits for the peer's CPU, NIC and disk. Delay beyond the expected round-trip time
becomes the peer's *penalty*. The ranking only decides which peers are contacted first, so it cannot affect safety.
"""

from collections.abc import Iterable
from typing import ClassVar, Final

from consensus_bench.contract import Cluster, Context, Message, State, ns
from consensus_bench.protocols.common.steady_clock import SteadyClock

TOLERANCE_NS: Final = ns(2)
"""A penalty is ignored as jitter unless it exceeds this value plus half the expected round-trip time."""
MAX_PENALTY_NS: Final = ns(2000)
DECAY_PERCENT: Final = 90
"""The share of a penalty that remains after each heartbeat. An overloaded peer recovers as soon as it is avoided, so
clearing the penalty immediately would cause oscillation."""


class Probe(Message, frozen=True):
    """Thrifty quorums: measures the round-trip time. ``sent_ns`` is the send time on the sender's clock. Multi-Paxos'
    health rule and Raft's ``dial_peers`` use this echo too. It is unrelated to Raft's probe of a log."""

    sent_ns: int


class ProbeReply(Message, frozen=True):
    """Echoes a ``Probe``."""

    sent_ns: int


class PeerRanking(State):
    """The expected and measured round-trip times from one replica to its peers."""

    __slots__ = ("clock", "expected_ns", "measured_ns", "penalty_ns", "ring", "tie_order", "unanswered_ns")
    constants: ClassVar[tuple[str, ...]] = ("expected_ns", "ring", "tie_order")

    def __init__(self, me: int, cluster: Cluster) -> None:
        size = cluster.size
        delays = cluster.delay_ns
        self.ring = tuple((me + step) % size for step in range(1, size))
        """The peers in the order in which they are probed."""
        ranked = cluster.ranked()
        own_rank = ranked.index(me)
        self.tie_order = ranked[own_rank + 1 :] + ranked[:own_rank]
        """The peers by rank, starting after this replica. Breaking ties in this order spreads the quorums evenly."""
        self.expected_ns = tuple(delays[me][r] + delays[r][me] if delays else 0 for r in range(size))
        self.clock = SteadyClock()
        self.measured_ns = list(self.expected_ns)
        self.unanswered_ns: dict[int, int] = {}
        """The send time of the first probe since each peer's last reply, on ``clock``."""
        self.penalty_ns = [0] * size

    def cost_ns(self, peer: int) -> int:
        """Return the estimated round-trip time to ``peer``."""
        expected = self.expected_ns[peer]
        penalty = self.penalty_ns[peer]
        return expected + penalty if penalty > TOLERANCE_NS + expected // 2 else expected

    def ranked(self) -> list[int]:
        """Return the peers, fastest first."""
        return sorted(self.tie_order, key=self.cost_ns)

    def probe(self, ctx: Context) -> None:
        """Update the penalties and send new probes. Extra delay that all peers share is not penalized, because it is
        probably due to this replica's own queues."""
        now = self.clock.now_ns(ctx)
        excess_ns = {
            r: max(self.measured_ns[r], now - self.unanswered_ns.setdefault(r, now)) - self.expected_ns[r]
            for r in self.ring
        }
        shared = max(0, min(excess_ns.values(), default=0))
        for r in self.ring:
            self.penalty_ns[r] = min(
                MAX_PENALTY_NS, max(excess_ns[r] - shared, self.penalty_ns[r] * DECAY_PERCENT // 100)
            )
        probe = Probe(ctx.clock_ns)
        ctx.broadcast_unsynced(ctx.keeping_up(self.ring, probe), probe)  # a lagging peer must not look fast

    def on_reply(self, ctx: Context, source: int, message: ProbeReply) -> None:
        """Record one round trip."""
        self.measured_ns[source] = ctx.clock_ns - message.sent_ns
        self.unanswered_ns.pop(source, None)


class Rotation(State):
    """A leader's ranking of its followers. Equally near followers take turns in the quorum to spread the load."""

    __slots__ = ("heard", "ranking", "turns")

    def __init__(self, me: int, cluster: Cluster, electors: Iterable[int]) -> None:
        self.ranking = PeerRanking(me, cluster)
        self.heard = set(electors)
        """Peers that voted for this leader or replied to a probe. The other peers rank last, because they include the
        previous leader, which is probably down."""
        self.turns = list(self.ranking.tie_order)
        """The followers, least recently used first."""

    def rank(self, peer: int) -> tuple[bool, int]:
        """Return the sort key of ``peer``; lower is better."""
        return peer not in self.heard, self.ranking.cost_ns(peer)

    def ranked(self) -> list[int]:
        """Return the followers, best first."""
        return sorted(self.turns, key=self.rank)

    def use(self, peers: tuple[int, ...]) -> None:
        """Move ``peers`` to the end of the rotation."""
        self.turns = [peer for peer in self.turns if peer not in peers] + list(peers)

    def on_reply(self, ctx: Context, source: int, message: ProbeReply) -> None:
        """Record one round trip."""
        self.heard.add(source)
        self.ranking.on_reply(ctx, source, message)
