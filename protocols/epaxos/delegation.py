"""The health rule (common/health.py) for EPaxos: a replica whose commands hold up the others stops proposing.

Conflicting commands wait for a slow replica's instances, at every site. A replica therefore *stands aside* if a peer is
clearly faster for at least two replicas. One is not enough, because either end of a single bad link could be at fault.
For the same reason the peer may be slower for one replica, and for those that stand aside themselves.

A replica that stands aside still votes and executes. It passes its clients' requests to the nearest better peer, starts
no recovery, and tells its peers to treat it as crashed (isolation.py), so that they recover its instances and choose
fast quorums without it. It keeps measuring, and proposes again once it is comparable. While it reaches a majority, a
peer that does not reply is never better: the requests might not get there.

A delegated request is like a client's retry at another replica, and the rest is like message loss or a late timer. So
this module cannot affect safety.
"""

from math import ceil
from typing import TYPE_CHECKING, ClassVar, Final

from consensus_bench.contract import Cluster, Command, Context, Load, Message, Options, ns
from consensus_bench.protocols.common.health import ROUNDS, Health, Measure, Report
from consensus_bench.protocols.common.round_trips import UNREACHED, expected_round_trip_ns
from consensus_bench.protocols.epaxos.catch_up import first_missing

if TYPE_CHECKING:
    from consensus_bench.protocols.epaxos.epaxos import EPaxos

_AFFECTED: Final = 2
"""The number of replicas that must do clearly better."""
_ROUND_TRIPS: Final = 2
"""The round trips that a request takes on the slow path."""


class Delegate(Message, frozen=True, gc=False):
    """Health rule: a client command that the receiver should propose and respond to."""

    is_request: ClassVar[bool] = True
    command: Command


class Delegation(Health):
    """An EPaxos replica's health checks, and the peer that proposes for it."""

    __slots__ = (
        "calm_rounds", "delegate", "is_asked", "laggards", "passed", "passed_beats", "passed_due", "request_ns",
        "retry_beats", "sample", "sample_ns",
    )  # fmt: skip
    constants: ClassVar[tuple[str, ...]] = ("request_ns", "retry_beats")

    def __init__(self, me: int, cluster: Cluster, options: Options) -> None:
        timeout_beats = ceil(options.election_timeout_ms[0] / options.heartbeat_ms)
        super().__init__(me, cluster, timeout_beats, ns(options.heartbeat_ms))
        self.request_ns = _ROUND_TRIPS * self.allowed_ns(_longest_round_trip_ns(cluster))
        """The time after which a request is late."""
        self.retry_beats = ceil(options.retry_ms / options.heartbeat_ms)
        self.sample = (-1, -1)
        """The client and sequence number of the request that is being timed."""
        self.sample_ns = 0
        self.is_asked = False
        """Whether a peer has sent Measure since the last round."""
        self.calm_rounds = 0
        """The consecutive rounds without a better peer."""
        self.delegate: int | None = None
        """The peer that proposes this replica's requests."""
        self.passed: dict[tuple[int, int], Command] = {}
        """The requests that were sent to the delegate and are not yet executed here, by client and sequence number."""
        self.passed_beats: dict[tuple[int, int], int] = {}
        """The heartbeats for which each of these requests has waited."""
        self.passed_due: dict[tuple[int, int], int] = {}
        """For those that are due to be repeated: the last instance that the delegate had then reported in its row."""
        self.laggards = 0
        """Bit mask of the peers that reply far later than a majority. Their heartbeats may be just as late, so they
        cannot be relied on to stand aside in time."""

    def tick(self, epaxos: EPaxos, ctx: Context) -> None:
        """Time a request, and take part in a round if this replica or a peer needs one."""
        load = ctx.load()
        if load is None:
            return

        self._time_request(epaxos, ctx, load)
        self._pass_on_again(epaxos, ctx)
        self.ignored = epaxos.isolation.peers
        self.late |= epaxos.suspected | self.laggards

        stands_aside = epaxos.isolation.stands_aside
        is_needed = self.needs_round(ctx, load) or (stands_aside and self.may_begin_round())
        takes_part = is_needed or (self.is_asked and self.may_begin_round())
        if not takes_part:
            return

        self.is_asked = False
        self.end_round(ctx)
        self._decide(epaxos, ctx, load)
        self._find_laggards(epaxos, ctx)

        if is_needed:
            ctx.broadcast_unsynced(epaxos.others, Measure())
        if not stands_aside:
            ctx.broadcast_unsynced(epaxos.others, self.report(ctx, load))
        self.begin_round(ctx, load)

    def _time_request(self, epaxos: EPaxos, ctx: Context, load: Load) -> None:
        """Note whether the sampled request is late, or sample another if it has had its response."""
        client, sequence = self.sample
        if sequence in epaxos.requests.get(client, ()):
            self.sample_ns = min(self.sample_ns, ctx.clock_ns)  # the clock may have stepped back
            queued_ns = 2 * _ROUND_TRIPS * (load.waiting_ns + load.queued_ns[self.me])  # at either end of each trip
            if ctx.clock_ns - self.sample_ns > self.request_ns + queued_ns:
                self.late |= 1 << self.me
        elif epaxos.requests:
            client = next(iter(epaxos.requests))
            self.sample = (client, min(epaxos.requests[client]))
            self.sample_ns = ctx.clock_ns

    def on_report(self, epaxos: EPaxos, ctx: Context, source: int, report: Report) -> None:
        """Judge a peer's report. Standing aside takes a larger difference than staying aside."""
        load = ctx.load()
        if load is None:
            return
        quorum_ns = self.quorum_ns(report, epaxos.others, epaxos.majority)
        affected = self.gains(ctx, load, source, report, quorum_ns)
        if epaxos.isolation.stands_aside:
            affected |= self._not_comparable(ctx, load, report, quorum_ns)
        self.judge(ctx, load, source, report, affected.bit_count() >= _AFFECTED)

    def _is_comparable(self, slower: int) -> bool:
        return slower.bit_count() < _AFFECTED

    def _not_comparable(self, ctx: Context, load: Load, report: Report, quorum_ns: int) -> int:
        """Return the bit mask of the replicas for which this one is clearly slower than the sender of ``report``."""
        if quorum_ns == UNREACHED:
            return 0
        with_quorum = tuple([max(excess_ns, quorum_ns) for excess_ns in report.excess_ns])
        return self.slower_for(self.me, self.report(ctx, load), Report(with_quorum, report.receive_ns))

    def _decide(self, epaxos: EPaxos, ctx: Context, load: Load) -> None:
        """Stand aside or return, and choose the delegate."""
        self.forget_except(self._candidates(epaxos, ctx))
        self.calm_rounds = 0 if self.better else self.calm_rounds + 1
        if max(self.better.values(), default=0) >= self.rounds_to_give_way(ctx, load):
            epaxos.isolation.stands_aside = True
        elif self.calm_rounds >= ROUNDS:
            epaxos.isolation.stands_aside = False
        before = self.delegate
        if before is not None and epaxos.isolation.peers >> before & 1:
            self.delegate = None  # it still replies to pings, but proposes nothing
        self.delegate = self._choose_delegate(ctx) if epaxos.isolation.stands_aside else None
        if self.delegate is not None and before is None:
            self._delegate_pending(epaxos, ctx)
        self._answer_executed(epaxos, ctx)
        if before is not None and self.delegate != before:
            self._take_back(epaxos, ctx)

    def _candidates(self, epaxos: EPaxos, ctx: Context) -> list[int]:
        """Return the peers for which this replica may stand aside."""
        replying = [r for r in range(self.cluster.size) if not self.round_trips.is_silent(ctx, r)]
        peers = replying if len(replying) >= epaxos.majority else list(epaxos.others)
        return [peer for peer in peers if peer != self.me and not epaxos.suspected >> peer & 1]

    def _find_laggards(self, epaxos: EPaxos, ctx: Context) -> None:
        """Note the peers that fast quorums should avoid."""
        expected_ns = self.round_trips.expected_ns
        delays_ns = [self.round_trips.elapsed_ns(ctx, r) - expected_ns[r] for r in range(self.cluster.size)]
        majority_ns = max(0, sorted(delays_ns)[epaxos.majority - 1])
        self.laggards = 0
        for peer in epaxos.others:
            if delays_ns[peer] > 2 * majority_ns + self.allowed_ns(expected_ns[peer]):
                self.laggards |= 1 << peer

    def _choose_delegate(self, ctx: Context) -> int | None:
        """Return the better peer with the shortest round trip. Keep the present one as long as it replies.

        If no peer replies, only this replica's disk may have stalled. It then chooses the nearest.
        """
        if self.delegate is not None and not self.round_trips.is_silent(ctx, self.delegate):
            return self.delegate
        better = [peer for peer in self.cluster.nearest(self.me) if peer in self.better]
        reached = [peer for peer in better if self.round_trips.at_most_ns(ctx, peer) != UNREACHED]
        if reached:
            return min(reached, key=lambda peer: self.round_trips.total_ns[peer])
        return better[0] if better else None

    def _delegate_pending(self, epaxos: EPaxos, ctx: Context) -> None:
        """Delegate the requests whose PreAccept the peers will ignore."""
        proposed = [leading.proposal.command for leading in epaxos.leading.values()]
        for command in ctx.throttle([*proposed, *epaxos.batching.queue.waiting()]):
            if command.sequence in epaxos.requests.get(command.client, ()):
                self.pass_on(ctx, command)

    def pass_on(self, ctx: Context, command: Command) -> None:
        """Send ``command`` to the delegate."""
        assert self.delegate is not None
        self.passed[command.client, command.sequence] = command
        ctx.send_unsynced(self.delegate, Delegate(command))

    def _pass_on_again(self, epaxos: EPaxos, ctx: Context) -> None:
        """Repeat the requests that are not known to be committed. The delegate or its link may have lost them.

        A request is repeated after 1, 2, 4, ... times ``retry_ms``. A replica that hears of no commits would otherwise
        send ever more in each period. It first waits for the decisions that the delegate has reported by then, as the
        request may be among them. A lagging replica would otherwise repeat every request, and fill its link.
        """
        row = self.delegate
        if row is None:
            return

        self.passed_beats = {key: self.passed_beats.get(key, -1) + 1 for key in self.passed}
        self.passed_due = {key: number for key, number in self.passed_due.items() if key in self.passed}
        missing = first_missing(epaxos, row, epaxos.graph.executed_upto[row] + 1)
        overdue = []
        for key, command in self.passed.items():
            periods, beats = divmod(self.passed_beats[key], self.retry_beats)
            if beats == 0 and periods.bit_count() == 1:
                self.passed_due.setdefault(key, epaxos.reported[row][row])
            if self.passed_due.get(key, missing) >= missing:
                continue

            del self.passed_due[key]
            if key not in epaxos.graph.requests and not epaxos.sessions.executed(command):
                overdue.append(command)
        for command in ctx.throttle(overdue):
            self.pass_on(ctx, command)

    def _answer_executed(self, epaxos: EPaxos, ctx: Context) -> None:
        """Respond to the delegated requests that have executed here. The delegate may have crashed before it did."""
        for key, command in list(self.passed.items()):
            if epaxos.sessions.executed(command):
                del self.passed[key]
                ctx.answer(command)

    def _take_back(self, epaxos: EPaxos, ctx: Context) -> None:
        """Handle the requests again that the former delegate may have missed."""
        commands = list(self.passed.values())
        self.passed = {}
        self.passed_beats = {}
        self.passed_due = {}
        new = []
        for command in commands:
            if command.sequence in epaxos.requests.get(command.client, ()):
                epaxos._resubmit(ctx, command)  # as a request, it would be ignored like a retry
            else:
                new.append(command)
        for command in ctx.throttle(new):
            epaxos.on_request(ctx, command)


def _longest_round_trip_ns(cluster: Cluster) -> int:
    longest_ns = 0
    for a in range(cluster.size):
        for b in range(a):
            longest_ns = max(longest_ns, expected_round_trip_ns(cluster, a, b))
    return longest_ns
