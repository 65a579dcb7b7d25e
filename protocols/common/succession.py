"""*Succession*: the transfers that no operator requests, to a preferred leader or away from a witness (roles.py).

A transfer pauses the service, and a target that campaigns but cannot win leaves the cluster without a leader. The
leader therefore *rehearses* it at every heartbeat, with messages that change no protocol state:

    leader --Poll--> target --Reach--> voters --Reached--> target --Ready--> leader

The target takes part only if it may campaign and has what the leader has committed, and it reports Ready only once a
quorum has replied within one rehearsal. The last three messages wait for their sender's disk, as those of an election
do.

- A witness transfers to the first replica that is ready, and starts over if that fails.
- Another leader transfers to a more preferred replica once that has been ready, on time and without a restart, for a
  whole *probation*. Each attempt doubles the target's next probation, because it needs another only if the transfer
  failed or it lost the leadership again. All potential leaders are told, so the backoff outlasts a failover and the
  target's own restarts.
- A replica that an operator has asked to hand over is probably about to be stopped. It ignores polls for a while, or
  until it has restarted.

This module only chooses the time and the target of an ordinary transfer, so it cannot affect safety.
"""

from typing import Any, ClassVar, Final

from consensus_bench.contract import Cluster, Context, HandOver, Message, State
from consensus_bench.protocols.common.leadership import ACTIVE_HEARTBEATS, NEVER
from consensus_bench.protocols.common.roles import Roles

_PROBATION_TIMEOUTS: Final = 3
"""The first probation, in minimum election timeouts."""
_MAX_DOUBLINGS: Final = 6
_REMEMBERED_PROBATIONS: Final = 20
"""Attempts are forgotten once none has been needed for this many of the current probations."""
_STAND_ASIDE_TIMEOUTS: Final = 30
"""How long a replica ignores polls after an operator's HandOver, in minimum election timeouts."""
_OPEN_TIMEOUTS: Final = 10
"""How long a target waits for the replies of a rehearsal, in minimum election timeouts."""
_DISK_WRITES: Final = 6
"""The writes that a rehearsal can wait for: at each of three senders, the one in progress and the next."""


class Poll(Message, frozen=True, gc=False):
    """Succession: asks whether the receiver could take over. It must hold the log up to ``committed``. The other
    messages of the rehearsal echo ``sent_ns``, a reading of the leader's clock."""

    committed: int
    sent_ns: int


class Reach(Message, frozen=True, gc=False):
    """Succession: asks whether the receiver could vote."""

    sent_ns: int


class Reached(Message, frozen=True, gc=False):
    """Succession: the response to Reach from a replica that could vote."""

    sent_ns: int


class Ready(Message, frozen=True, gc=False):
    """Succession: the sender has reached a quorum. ``process`` changes whenever it restarts."""

    process: int
    sent_ns: int


class Attempted(Message, frozen=True, gc=False):
    """Succession: the leader has begun a transfer to the preferred replica ``to``, whose probation now has
    ``doublings``."""

    to: int
    doublings: int


class Succession(State):
    """The health of the replicas that should lead instead of this one, and this replica's part in their rehearsals."""

    __slots__ = (
        "attempts", "deadline_ns", "hand_over_ns", "healthy", "heartbeat_ns", "me", "preferred", "reached", "roles",
        "targets", "timeout_beats", "witnesses",
    )  # fmt: skip
    constants: ClassVar[tuple[str, ...]] = (
        "deadline_ns", "heartbeat_ns", "me", "preferred", "roles", "targets", "timeout_beats", "witnesses",
    )  # fmt: skip

    def __init__(self, me: int, cluster: Cluster, options: Any, roles: Roles, beats: int, heartbeat_ns: int) -> None:
        self.me = me
        self.roles = roles
        self.timeout_beats = beats
        """The minimum election timeout in heartbeats. Probations are counted in heartbeats, so that a clock that jumps
        cannot cut them short."""
        self.heartbeat_ns = heartbeat_ns

        self.witnesses: tuple[int, ...] = options.witnesses
        self.preferred: tuple[int, ...] = options.preferred_leaders
        better = self.preferred[: self.preferred.index(me)] if me in self.preferred else self.preferred
        self.targets: tuple[int, ...] = roles.successors if roles.is_witness else better
        """The replicas that this one polls while it leads."""
        self.deadline_ns = {
            target: _rehearsal_ns(cluster, me, target, roles.voters) + beats * heartbeat_ns // 2
            for target in self.targets
        }
        """The longest rehearsal that shows a target to be healthy: half an election timeout more than expected."""

        self.healthy: dict[int, tuple[int, int, int]] = {}
        """On the leader, for each healthy target: its process, and the heartbeats since its first and last Ready."""
        self.attempts: dict[int, tuple[int, int]] = {}
        """For each target, the doublings of its probation and the local time of the last attempt."""
        self.reached: dict[int, int] = {}
        """On a target: for the ``sent_ns`` of each open rehearsal, the bit mask of the voters that have replied. If
        late replies counted toward a later rehearsal, a slow quorum would appear to be on time."""
        self.hand_over_ns = -NEVER
        """Local time at which an operator last asked this replica to hand over."""

    # --- the leader ---------------------------------------------------------------------------------------------------

    def poll(self, ctx: Context, committed: int) -> None:
        """Start a rehearsal, and end the probation of the targets that have fallen silent. Called at each heartbeat."""
        if self.targets:
            self.healthy = {
                target: (process, first + 1, last + 1)
                for target, (process, first, last) in self.healthy.items()
                if last < max(ACTIVE_HEARTBEATS, self.timeout_beats // 3)
            }
            ctx.broadcast_unsynced(self.targets, Poll(committed, ctx.clock_ns))

    def is_due(self, ctx: Context, source: int, message: Ready) -> bool:
        """Record that ``source`` is ready, and return whether it should be given the leadership now."""
        if source not in self.targets:
            return False
        if self.roles.is_witness:
            return True
        if ctx.clock_ns - message.sent_ns > self.deadline_ns[source]:
            return False
        process, beats, _ = self.healthy.get(source, (message.process, 0, 0))
        if process != message.process:
            beats = 0
        self.healthy[source] = (message.process, beats, 0)
        # A better target that became healthy at about the same time goes first, which saves a second transfer.
        has_rival = not self.healthy.keys().isdisjoint(self.targets[: self.targets.index(source)])
        return beats >= self.probation(self.doublings(ctx, source)) + (self.timeout_beats if has_rival else 0)

    def probation(self, doublings: int) -> int:
        """Return the length of a probation in heartbeats."""
        return _PROBATION_TIMEOUTS * self.timeout_beats << doublings

    def doublings(self, ctx: Context, target: int) -> int:
        """Return how often recent attempts have doubled the probation of ``target``."""
        count, at_ns = self.attempts.get(target, (0, 0))
        return count if ctx.clock_ns - at_ns < _REMEMBERED_PROBATIONS * self.probation(count) * self.heartbeat_ns else 0

    def record_attempt(self, ctx: Context, to: int) -> None:
        """Restart all probations, and double that of ``to`` at every replica that can lead."""
        self.healthy = {}
        if not self.roles.is_witness:
            message = Attempted(to, min(self.doublings(ctx, to) + 1, _MAX_DOUBLINGS))
            self.on_attempted(ctx, message)
            ctx.broadcast_unsynced(self.roles.successors, message)

    def on_attempted(self, ctx: Context, message: Attempted) -> None:
        """Adopt the backoff, unless this replica knows of a longer one."""
        self.attempts[message.to] = (max(message.doublings, self.doublings(ctx, message.to)), ctx.clock_ns)

    def is_unready(self, replica: int) -> bool:
        """Return whether this leader polls ``replica`` and does not find it healthy."""
        return replica in self.targets and replica not in self.healthy

    def candidates(self) -> list[int]:
        """Return the replicas that may succeed this leader in any transfer, best first."""
        return sorted(self.roles.successors, key=self.is_unready)

    def reset_leader_state(self) -> None:
        """End all probations after stepping down."""
        self.healthy = {}

    # --- a target -----------------------------------------------------------------------------------------------------

    def on_hand_over(self, ctx: Context, message: HandOver) -> None:
        """Stand aside, whether or not this replica leads at the moment."""
        if self.me in self.preferred and message.to != self.me:
            self.hand_over_ns = ctx.clock_ns

    def _stands_aside(self, ctx: Context) -> bool:
        """Return whether the last HandOver is recent. A clock that is set far back does not prolong this."""
        return abs(ctx.clock_ns - self.hand_over_ns) < _STAND_ASIDE_TIMEOUTS * self.timeout_beats * self.heartbeat_ns

    def on_poll(self, ctx: Context, source: int, message: Poll) -> None:
        """Try to reach the voters. The caller has checked that this replica could take over from ``source``."""
        if source in self.witnesses or not self._stands_aside(ctx):
            self.reached.setdefault(message.sent_ns, 0)
            if len(self.reached) > _OPEN_TIMEOUTS * self.timeout_beats:
                del self.reached[next(iter(self.reached))]
            ctx.broadcast(self.roles.voters, Reach(message.sent_ns))

    def count(self, source: int, message: Reached) -> int:
        """Record a reply to Reach, and return the bit mask of the voters reached in its rehearsal, if that is open."""
        if message.sent_ns in self.reached:
            self.reached[message.sent_ns] |= 1 << source
        return self.reached.get(message.sent_ns, 0)

    def report(self, ctx: Context, leader: int | None, message: Reached) -> None:
        """Tell the leader that ``message`` has completed a quorum."""
        del self.reached[message.sent_ns]
        if leader is not None and leader != self.me:
            ctx.send(leader, Ready(ctx.incarnation, message.sent_ns))


def _rehearsal_ns(cluster: Cluster, leader: int, target: int, voters: tuple[int, ...]) -> int:
    """Return the expected duration of a rehearsal that needs the farthest voter."""
    delays = cluster.delay_ns
    writes_ns = _DISK_WRITES * cluster.write_ns
    if not delays:
        return writes_ns
    round_trips = [delays[target][other] + delays[other][target] for other in range(cluster.size)]
    return round_trips[leader] + max([round_trips[voter] for voter in voters]) + writes_ns
