"""Decides that a replica will never catch up (docs/guide/measures.md#catching-up)."""

from typing import Final, NamedTuple

from consensus_bench.contract import ns
from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.simulation.world import World

_SHORTEST_PATIENCE_NS: Final = 20 * NS_PER_S
_LONGEST_PATIENCE_NS: Final = 600 * NS_PER_S
_LEAST_SPEED: Final = 1.01
"""A replica gains on the others if it executes commands this many times as fast."""
_MOST_COPIES: Final = 3


class Executed(NamedTuple):
    """How many commands one replica had executed at some time, and how many the most advanced one."""

    at_ns: int
    own: int
    most: int


def patience_ns(world: World) -> int:
    """Return for how long a cluster may make no progress and still recover: ten election timeouts, within limits."""
    return min(max(_SHORTEST_PATIENCE_NS, 10 * ns(world.options.longest_timeout_ms())), _LONGEST_PATIENCE_NS)


class Prospects:
    """Whether the replica ``me``, which has just returned, gains on the others.

    That is judged in rounds, as in section 4.2.1 of the Raft thesis. A round lasts until the replica has all that was
    executed at its start. It may seem to lose the first, because it can store new commands that it cannot execute until
    it has filled the gap before them.
    """

    def __init__(self, world: World, me: int, executed: Executed) -> None:
        self._world = world
        self._me = me
        self._patience_ns = patience_ns(world)
        self._transfers = world.all_transfers()
        self._earlier_copies = self._all_copies()
        self._round_start = executed
        self._last_progress = executed
        self._lost_rounds = 0
        self._has_stalled = False

    def update(self, executed: Executed) -> None:
        """Take in the latest counts. The time of a copy, or of a fault that will end, belongs to no round."""
        start = self._round_start
        if executed.own > self._last_progress.own:
            self._last_progress = executed
        if self.is_copying() or self._awaits_end_of_fault():
            self._round_start = self._last_progress = executed
            self._lost_rounds = 0
        elif executed.at_ns >= start.at_ns + self._patience_ns and executed.own >= start.most:
            gains = executed.own - start.own > _LEAST_SPEED * (executed.most - start.most)
            self._round_start = executed
            self._lost_rounds = 0 if gains else self._lost_rounds + 1
        self._has_stalled = executed.at_ns >= self._last_progress.at_ns + self._patience_ns

    def is_hopeless(self) -> bool:
        """Whether the replica has stalled, keeps losing ground, or needs one copy after another."""
        begun, _ = self.copies()
        return self._has_stalled or self._lost_rounds > 1 or begun > _MOST_COPIES

    def is_copying(self) -> bool:
        """Whether the replica is receiving a copy of the state."""
        return any(each.in_flight(self._me, self._me) for each in self._transfers)

    def copies(self) -> tuple[int, int]:
        """Return how many copies have begun since the return, and how many have arrived."""
        begun, arrived = self._all_copies()
        earlier_begun, earlier_arrived = self._earlier_copies
        return begun - earlier_begun, arrived - earlier_arrived

    def _all_copies(self) -> tuple[int, int]:
        me = self._me
        return max(each.started[me] for each in self._transfers), max(each.completed[me] for each in self._transfers)

    def _awaits_end_of_fault(self) -> bool:
        assert self._world.injector is not None
        active = (entry.fault for entry in self._world.injector.entries if entry.end_ns < 0)
        return any(0 < fault.time_ns("duration") <= _LONGEST_PATIENCE_NS and not fault.is_endless for fault in active)
