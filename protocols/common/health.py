"""Decides whether the other replicas would do clearly better without a proposer. All three protocols use this rule.

Heartbeats and replies show only that a replica is alive. Its health is judged by how long its work takes:

1. The proposer times its ordinary commands. While they complete on time, it sends and writes nothing for this module.
2. If they are late, or a leader is idle, it starts a *health check*. In each round, it and some peers measure their
   round trips to all replicas (round_trips.py), and the peers report theirs.
3. A peer is *better* if it reaches a quorum without the proposer, is clearly faster for some replica, and is clearly
   slower for none. "Clearly" means more than twice as long, plus a margin. A uniformly slow cluster therefore has no
   better peer, and neither has one with a slow or crashed follower.
4. The proposer gives way to a peer that is better in several rounds in a row. A leader steps down in its favour, and an
   EPaxos replica lets it propose instead (epaxos/delegation.py).

A saturated proposer's queues would move to its successor, so they count against it only if the peer's CPU is several
times as fast. A preferred leader takes over only if it is *comparable*: clearly slower for no replica, and with a CPU
that would not be the bottleneck.

This module only chooses the time at which a replica stops proposing, so it cannot affect safety. It is inactive under a
driver that does not measure its load.
"""

from collections.abc import Sequence
from typing import ClassVar, Final

from consensus_bench.contract import Cluster, Context, Load, Message, State, ns
from consensus_bench.protocols.common.round_trips import UNREACHED, RoundTrips, expected_round_trip_ns

_NOISE_NS: Final = ns(20)
"""Differences are ignored up to this time plus a quarter of the expected round trip."""
_SLOWER_CPU: Final = 4
"""A CPU is clearly slower than another if it needs more than this many times as long for a message."""
_HEADROOM: Final = 8
"""A slower CPU is good enough if it could receive this many times as many messages as arrive."""
_ROUNDS_PER_TIMEOUT: Final = 3
"""The rounds of a health check per minimum election timeout."""
ROUNDS: Final = 4
"""The consecutive rounds that must give the same verdict. They span an election timeout."""
_IDLE_ROUNDS: Final = 6
"""An idle leader starts a health check after the time of this many rounds."""
_SLOW_LINKS_NS: Final = ns(4200)
"""How long slow links must last. Jitter keeps a delay for about a second, whatever the timeouts are."""
_SLOW_DISK_ROUNDS: Final = 6
"""The consecutive rounds in which a disk must be slow. Fewer can all wait for the same two or three unlucky writes."""
_MAX_DOUBLINGS: Final = 3
"""A health check that finds no better peer, for example while a replica is down, doubles its interval this often."""
_CPU_REPORT_ROUNDS: Final = 90
"""A saturated proposer compares the CPUs again after the time of this many rounds."""
_BACKLOG_ROUNDS: Final = 18
"""The same, if its requests wait for longer than an election timeout."""
_USUAL_WRITES: Final = 4
"""The writes that a round trip can wait for: at either end, the one in progress and the next."""
_CANDIDATES: Final = 2
"""The possible successors that a leader checks at a time."""


class Measure(Message, frozen=True, gc=False):
    """Health check: asks the receiver to take part in a round."""


class Report(Message, frozen=True, gc=False):
    """Health check: the sender's excess for each replica as of the previous round, and its CPU time for receiving a
    message."""

    excess_ns: tuple[int, ...]
    receive_ns: int


class Health(State):
    """A replica's part in health checks, and the verdicts of its own."""

    __slots__ = (
        "_slow_disk_rounds", "_weight", "beats", "better", "cluster", "comparable", "fruitless", "ignored", "judged",
        "last_late", "late", "me", "message_gap_ns", "peer_receive_ns", "received", "round_beats", "round_ns",
        "round_trips",
    )  # fmt: skip
    constants: ClassVar[tuple[str, ...]] = ("cluster", "me", "round_beats")

    def __init__(self, me: int, cluster: Cluster, timeout_beats: int, heartbeat_ns: int) -> None:
        self.me = me
        self.cluster = cluster
        self.round_beats = max(1, timeout_beats // _ROUNDS_PER_TIMEOUT)
        """The heartbeats between two rounds."""
        self.round_trips = RoundTrips(me, cluster, self.round_beats * heartbeat_ns)
        self.ignored = 0
        """Bit mask of the replicas that a peer need not reach to be comparable, because they take no part."""

        self.late = 0
        """Bit mask of the replicas at which work has been late since the last round."""
        self.last_late = 0
        """The value of ``late`` when a round was last considered; 0 if no health check is in progress."""
        self.beats = self.round_beats
        """The heartbeats since the last round began."""
        self.fruitless = 0
        """The rounds since a peer was better or the late replicas changed."""

        self.round_ns = self.received = 0
        """The local time and ``Load.received`` at the start of this round."""
        self.message_gap_ns = 0
        """The mean time between received messages in the round before."""
        self.peer_receive_ns = 0
        """The lowest CPU time per message in the latest round with a report. Saturation alone needs no further round
        while this shows that no peer is clearly faster."""

        self._slow_disk_rounds = 0
        """The consecutive rounds at whose end this replica's own disk was slow."""
        self._weight = 1
        """The rounds for which this one counts against this replica. It exceeds 1 only after missed heartbeats."""
        self.judged = 0
        """Bit mask of the peers whose report has been judged in this round. Delayed reports can arrive together."""
        self.better: dict[int, int] = {}
        """The consecutive rounds in which each peer was better."""
        self.comparable: dict[int, int] = {}
        """The consecutive rounds in which each peer was comparable."""

    # --- rounds -------------------------------------------------------------------------------------------------------

    def allowed_ns(self, round_trip_ns: int) -> int:
        """Return the time after which work is late if the network should delay it by ``round_trip_ns``."""
        return round_trip_ns + _noise_ns(round_trip_ns) + _USUAL_WRITES * self.cluster.write_ns

    def needs_round(self, ctx: Context, load: Load) -> bool:
        """Count a heartbeat, and return whether this replica's own health check is due for a round."""
        self.beats += 1
        if load.waiting_ns > _NOISE_NS and self._may_have_slower_cpu(load):
            self.late |= 1 << self.me
        if not self.may_begin_round():
            return False
        if self.last_late:  # commands can be too rare to keep a health check going
            for replica, expected_ns in enumerate(self.round_trips.expected_ns):
                if expected_ns + self.round_trips.at_least_ns(ctx, replica) > self.allowed_ns(expected_ns):
                    self.late |= 1 << replica
        self.late &= ~self.ignored
        if self.better or self.late != self.last_late:
            self.fruitless = 0
        self.last_late = self.late
        interval = self.round_beats << min(self.fruitless // ROUNDS, _MAX_DOUBLINGS)
        return bool(self.late or self.better) and self.beats >= interval

    def _may_have_slower_cpu(self, load: Load) -> bool:
        return _is_slower_cpu(load.receive_ns, self.peer_receive_ns) or self._doubts_cpu_reports(load)

    def _doubts_cpu_reports(self, load: Load) -> bool:
        """Return whether a saturated proposer should ask all peers for their CPU time: some may not have been asked,
        and others may have become faster."""
        rounds = _BACKLOG_ROUNDS if self._exceeds_timeout(load.waiting_ns) else _CPU_REPORT_ROUNDS
        is_outdated = load.waiting_ns > _NOISE_NS and self.beats >= rounds * self.round_beats
        return is_outdated or self._exceeds_timeout(load.queued_ns[self.me])

    def _exceeds_timeout(self, time_ns: int) -> bool:
        return time_ns > _ROUNDS_PER_TIMEOUT * self.round_trips.patience_ns

    def may_begin_round(self) -> bool:
        """Return whether the last round is over."""
        return self.beats >= self.round_beats

    def end_round(self, ctx: Context) -> None:
        """Count the last round's probe of this replica's own disk."""
        self._slow_disk_rounds = self._slow_disk_rounds + self._weight if self._is_disk_slow(ctx) else 0

    def begin_round(self, ctx: Context, load: Load) -> None:
        """Measure the round trips again."""
        self.fruitless += 1
        self.beats = self.late = self.judged = 0
        self.message_gap_ns = (ctx.clock_ns - self.round_ns) // max(1, load.received - self.received)
        self.round_ns = ctx.clock_ns
        self.received = load.received
        self.round_trips.ping(ctx, load)

    def report(self, ctx: Context, load: Load) -> Report:
        """Return this replica's measurements."""
        excess_ns = [self.round_trips.at_most_ns(ctx, replica) for replica in range(self.cluster.size)]
        return Report(tuple(excess_ns), load.receive_ns)

    # --- verdicts -----------------------------------------------------------------------------------------------------

    def quorum_ns(self, report: Report, voters: Sequence[int], quorum: int) -> int:
        """Return the excess with which the sender of ``report`` reaches ``quorum`` voters other than this replica."""
        fastest_first = sorted([report.excess_ns[voter] for voter in voters if voter != self.me])
        return fastest_first[quorum - 1] if quorum <= len(fastest_first) else UNREACHED

    def slower_for(self, peer: int, theirs: Report, other: Report) -> int:
        """Return the bit mask of the other replicas for which ``theirs``, the report of ``peer``, is clearly slower
        than ``other``."""
        is_busy = _HEADROOM * theirs.receive_ns > self.message_gap_ns
        has_slower_cpu = is_busy and _is_slower_cpu(theirs.receive_ns, other.receive_ns)
        slower = 0
        for replica, excess_ns in enumerate(theirs.excess_ns):
            noise_ns = _noise_ns(expected_round_trip_ns(self.cluster, peer, replica))
            if has_slower_cpu or excess_ns > 2 * other.excess_ns[replica] + noise_ns:
                slower |= 1 << replica
        return slower & ~(1 << self.me | self.ignored)

    def gains(self, ctx: Context, load: Load, peer: int, report: Report, quorum_ns: int) -> int:
        """Return the bit mask of the replicas that would do clearly better if ``peer`` proposed instead of this one.

        Each would wait for the peer's quorum, whose excess is ``quorum_ns``. The gain must also pay for the detour.
        """
        cpu_ns = 0
        if _is_slower_cpu(load.receive_ns, report.receive_ns):
            cpu_ns = load.waiting_ns + self.cluster.size * load.receive_ns
        expected_ns = self.round_trips.expected_ns
        gains = 0
        for replica, excess_ns in enumerate(report.excess_ns):
            margin_ns = 2 * _noise_ns(expected_ns[replica]) + self._detour_ns(ctx, load, peer, replica)
            if self.round_trips.at_least_ns(ctx, replica) + cpu_ns > 2 * max(excess_ns, quorum_ns) + margin_ns:
                gains |= 1 << replica
        return gains & ~(1 << self.me)

    def _detour_ns(self, ctx: Context, load: Load, peer: int, replica: int) -> int:
        """Return the time that a gain of ``replica`` must pay for: the way of this site's requests to ``peer``."""
        return self.round_trips.expected_ns[peer]

    def _is_comparable(self, slower: int) -> bool:
        """Return whether a peer is comparable if it is clearly slower for the replicas in the bit mask ``slower``."""
        return not slower

    def judge(self, ctx: Context, load: Load, peer: int, report: Report, is_gain: bool) -> None:
        """Count this round's verdict on ``peer``. ``is_gain`` says whether its ``gains`` would justify giving way."""
        if self.judged >> peer & 1:
            return
        if not self.judged or report.receive_ns < self.peer_receive_ns:
            self.peer_receive_ns = report.receive_ns
        self.judged |= 1 << peer
        is_comparable = self._is_comparable(self.slower_for(peer, report, self.report(ctx, load)))
        _count(self.comparable, peer, is_comparable, 1)
        _count(self.better, peer, is_comparable and is_gain, self._weight)

    def rounds_to_give_way(self, ctx: Context, load: Load) -> int:
        """Return the consecutive rounds in which a peer must be better. Unless this replica's CPU is slow, or its disk
        has stayed slow, the cause is its links or chance, and such delays often pass by themselves."""
        has_slow_disk = self._is_disk_slow(ctx) and self._slow_disk_rounds >= _SLOW_DISK_ROUNDS
        if has_slow_disk or _is_slower_cpu(load.receive_ns, self.peer_receive_ns):
            return ROUNDS
        return max(2 * ROUNDS, _SLOW_LINKS_NS // self.round_trips.patience_ns)

    def _is_disk_slow(self, ctx: Context) -> bool:
        """Return whether this replica's own disk was slow in the latest round."""
        return self.round_trips.at_least_ns(ctx, self.me) > self.allowed_ns(0)

    def forget_except(self, peers: Sequence[int]) -> None:
        """Drop the verdicts on all replicas but ``peers``."""
        self.better = {peer: rounds for peer, rounds in self.better.items() if peer in peers}
        self.comparable = {peer: rounds for peer, rounds in self.comparable.items() if peer in peers}


class LeaderHealth(Health):
    """The health rule of Raft and Multi-Paxos."""

    __slots__ = ("_beat_ns", "checked", "end", "faster_cpus", "idle_beats", "is_measured", "rounds", "samples")

    def __init__(self, me: int, cluster: Cluster, timeout_beats: int, heartbeat_ns: int) -> None:
        super().__init__(me, cluster, timeout_beats, heartbeat_ns)
        self.is_measured = False
        """Whether this replica leads, and its driver measures the load."""
        self._beat_ns = 0
        self.checked: list[int] = []
        """The peers in this round, the most desirable leader first."""
        self.end = self.idle_beats = 0
        """The last log position sent, and the heartbeats since it changed or an idle leader was last checked."""
        self.rounds = 0
        """The rounds of the health check in progress."""
        self.faster_cpus = 0
        """Bit mask of the peers whose latest report in this health check shows a clearly faster CPU."""
        self.samples: dict[int, tuple[int, int]] = {}
        """For each replica that is behind: a log position that it has yet to acknowledge, and a time by which the
        position had been sent."""

    def begin(self, ctx: Context) -> None:
        """Start afresh after an election."""
        self.is_measured = ctx.load() is not None
        self._beat_ns = ctx.clock_ns if self.is_measured else 0
        self.checked = []
        self.samples = {}
        self.faster_cpus = 0
        self.late = self.last_late = self._slow_disk_rounds = 0
        self.forget_except(())

    def time_heartbeat(self, ctx: Context, heartbeat_ns: int) -> None:
        """Count the time for which a sync has blocked this leader, whose commands look punctual when it resumes. One
        delay counts for at most an election timeout, so that a single stall or clock step deposes no leader."""
        delay_ns = max(0, ctx.clock_ns - self._beat_ns - heartbeat_ns)
        self._beat_ns = ctx.clock_ns
        self.record(ctx, self.me, delay_ns)
        self.beats += delay_ns // heartbeat_ns
        self._weight = min(1 + delay_ns // self.round_trips.patience_ns, _ROUNDS_PER_TIMEOUT)

    def time_commands(self, ctx: Context, end: int, acknowledged: Sequence[int]) -> None:
        """Note the replicas that are late, given the log position that each has acknowledged and the last one sent."""
        self.idle_beats = self.idle_beats + 1 if end == self.end else 0
        self.end = end
        if self.idle_beats >= _IDLE_ROUNDS * self.round_beats:  # there is nothing to time, so start a check
            self.idle_beats = 0
            self.late |= 1 << self.me
        for replica, position in enumerate(acknowledged):
            awaited, sent_ns = self.samples.get(replica, (0, 0))
            if position < awaited:
                self.record(ctx, replica, ctx.clock_ns - sent_ns)
                self.samples[replica] = (awaited, min(sent_ns, ctx.clock_ns))  # the clock may have stepped back
            else:
                self.samples[replica] = (end, ctx.clock_ns)

    def record(self, ctx: Context, replica: int, round_trip_ns: int) -> None:
        """Note that work has taken at least ``round_trip_ns`` at ``replica``. It is not late if this leader's queue,
        which may have been twice as long, explains the time."""
        allowed_ns = self.allowed_ns(self.round_trips.expected_ns[replica])
        load = ctx.load() if round_trip_ns > allowed_ns else None
        if load is not None and round_trip_ns > allowed_ns + 2 * load.queued_ns[replica]:
            self.late |= 1 << replica

    def check_peers(self, ctx: Context, successors: Sequence[int], preferred: Sequence[int]) -> None:
        """Start a round if one is due. Called at each heartbeat.

        ``successors`` are the replicas that could replace this leader, best first. ``preferred`` are those that are
        about to do so anyway.
        """
        load = ctx.load()
        if load is None:
            return

        is_needed = self.needs_round(ctx, load) and bool(successors)
        if not (self.last_late or self.better):
            self.rounds = self.faster_cpus = 0
        if not is_needed:
            if not preferred:
                self.comparable.clear()
                return
            if not self.may_begin_round():
                return

        peers = list(preferred)
        if is_needed:
            asks_all = self.faster_cpus != 0 or self._doubts_cpu_reports(load)
            candidates = successors if asks_all else self._candidates(successors)
            peers += [peer for peer in candidates if peer not in peers]

        self.checked = peers
        self.forget_except(peers)
        ctx.broadcast_unsynced(peers, Measure())
        self.end_round(ctx)
        self.begin_round(ctx, load)

    def _candidates(self, successors: Sequence[int]) -> list[int]:
        """Choose the successors for this round. The punctual ones take their turn first, and a better one stays."""
        punctual_first = sorted(successors, key=lambda peer: self.last_late >> peer & 1)
        turn = self.rounds // ROUNDS * _CANDIDATES % len(successors)
        self.rounds += 1
        in_turn = punctual_first[turn:] + punctual_first[:turn]
        chosen = sorted(in_turn, key=lambda peer: peer not in self.better)[:_CANDIDATES]
        return [peer for peer in successors if peer in chosen]

    def on_measure(self, ctx: Context, source: int) -> None:
        """Report the previous round to the leader, and measure again."""
        load = ctx.load()
        if load is not None:
            ctx.send_unsynced(source, self.report(ctx, load))
            self.round_trips.ping(ctx, load)

    def should_give_way(self, ctx: Context, source: int, report: Report, quorum_ns: int, serving: int) -> bool:
        """Judge a report, and return whether its sender should lead.

        ``serving`` is the bit mask of the replicas that serve clients.
        """
        load = ctx.load()
        if load is None or source not in self.checked:
            return False
        self.faster_cpus &= ~(1 << source)
        if _is_slower_cpu(load.receive_ns, report.receive_ns):
            self.faster_cpus |= 1 << source
        gains = self.gains(ctx, load, source, report, quorum_ns) & ~self.ignored
        if gains == 1 << source and self._is_slower_for_me(ctx, source, report):
            gains = 0  # only the link between the two is slow, so the peer would give way in turn
        self.judge(ctx, load, source, report, bool(gains & serving))
        has_rival = any(peer in self.better for peer in self.checked[: self.checked.index(source)])
        return self.better.get(source, 0) >= self.rounds_to_give_way(ctx, load) + (ROUNDS if has_rival else 0)

    def _detour_ns(self, ctx: Context, load: Load, peer: int, replica: int) -> int:
        """A slow disk or CPU delays every site, so each need only gain more than its own way gets longer."""
        expected_ns = self.round_trips.expected_ns
        if not (self._is_disk_slow(ctx) or _is_slower_cpu(load.receive_ns, self.peer_receive_ns)):
            return expected_ns[peer]
        return max(0, expected_round_trip_ns(self.cluster, peer, replica) - expected_ns[replica])

    def _is_slower_for_me(self, ctx: Context, peer: int, report: Report) -> bool:
        """Return whether this replica's own site would do clearly worse if ``peer`` led."""
        noise_ns = _noise_ns(self.round_trips.expected_ns[peer])
        return report.excess_ns[self.me] > 2 * self.round_trips.at_most_ns(ctx, self.me) + noise_ns

    def urgent_successors(self, ctx: Context) -> list[int]:
        """Return the peers with a clearly faster CPU, if this one has queued an election timeout of work. The leader
        must then give way at once, because further rounds would wait in that queue, and so would its resignation."""
        load = ctx.load() if self.faster_cpus else None
        if load is None or not self._exceeds_timeout(load.queued_ns[self.me]):
            return []
        return [peer for peer in self.checked if self.faster_cpus >> peer & 1]

    def approves(self, preferred: int) -> bool:
        """Return whether the replica ``preferred`` has shown that it would lead about as well as this one."""
        return not self.is_measured or self.comparable.get(preferred, 0) >= ROUNDS


def _noise_ns(round_trip_ns: int) -> int:
    return _NOISE_NS + round_trip_ns // 4


def _is_slower_cpu(receive_ns: int, other_ns: int) -> bool:
    return receive_ns > _SLOWER_CPU * other_ns


def _count(rounds: dict[int, int], peer: int, holds: bool, weight: int) -> None:
    """Extend or end the run of ``peer`` in ``rounds``."""
    if holds:
        rounds[peer] = rounds.get(peer, 0) + weight
    else:
        rounds.pop(peer, None)
