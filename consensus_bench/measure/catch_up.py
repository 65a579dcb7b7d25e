"""How long a replica takes to catch up after a fault (docs/guide/measures.md#catching-up).

The watcher only reads what the verifier has recorded, so it treats all protocols alike and leaves the run unchanged.
giving_up.py decides whether a replica never will catch up, and prolonging.py makes a trial wait for one that may.
"""

import math
from array import array
from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from consensus_bench.contract import ns
from consensus_bench.measure.giving_up import Executed, Prospects
from consensus_bench.measure.metrics.latency import NS_PER_MS, NS_PER_S
from consensus_bench.measure.metrics.outage import DELAYED_NS
from consensus_bench.simulation.clock import ProcessGenerator
from consensus_bench.simulation.faults.effects import TOOK_EFFECT
from consensus_bench.simulation.faults.kinds import ChangeMembers, Fault, LinkFault
from consensus_bench.simulation.faults.log import LogEntry
from consensus_bench.simulation.world import World

POLL_NS: Final = 20 * NS_PER_MS


class CatchUp(NamedTuple):
    """The time until a replica had caught up. It is infinite if the replica never will."""

    ms: float
    is_complete: bool
    """Whether it caught up. If not, a finite time lasts until the end of the run, and is a lower bound."""
    copies: int = 0
    """How many copies of the state began meanwhile."""
    complete_copies: int = 0
    """How many of them arrived. Each but the last was outdated by then."""


class _Return(NamedTuple):
    """A replica that has yet to catch up since ``at_ns``."""

    at_ns: int
    entry: LogEntry
    prospects: Prospects


def has_return(fault: Fault) -> bool:
    """Whether some replica may have to catch up after ``fault``."""
    return bool(fault.duration) or isinstance(fault, ChangeMembers)


def slowest(catch_ups: Iterable[CatchUp]) -> CatchUp | None:
    """Combine several returns into the worst of each value."""
    found = [*catch_ups]
    if not found:
        return None
    return CatchUp(
        max(each.ms for each in found),
        all(each.is_complete for each in found),
        max(each.copies for each in found),
        max(each.complete_copies for each in found),
    )


class CatchUpWatcher:
    """Follows the replicas that return from ``faults``, which are some or all of those of a fresh ``world``."""

    def __init__(self, world: World, faults: Sequence[Fault]) -> None:
        assert world.injector is not None
        self._world = world
        self._injector = world.injector
        self._faults = [fault for fault in faults if has_return(fault)]

        self._counts: list[int] = []  # by replica, the commands that it has executed
        self._most = array("q", [0])  # the highest count so far, at each poll at which it rose
        self._most_ns = array("q", [0])
        self._usual_lag_ns = 0
        self._first_voters = self._injector.voters()
        self._handled = Counter[Fault]()  # the occurrences that have ended
        self._behind: dict[int, _Return] = {}
        self._finished: list[tuple[int, CatchUp]] = []
        if self._faults:
            world.env.spawn(self._watch())

    @property
    def prospects(self) -> list[Prospects]:
        """Those of the replicas that are behind at present."""
        return [each.prospects for each in self._behind.values()]

    def by_replica(self) -> dict[int, CatchUp]:
        """Return the slowest return of each replica in the finished run."""
        found = [*self._finished]
        longest_ms = max((each.ms for _, each in found), default=-1)
        for me, own in self._behind.items():
            waited_ns = math.inf if own.prospects.is_hopeless() else self._world.stop_ns - own.at_ns
            unfinished = _catch_up(own, waited_ns, is_complete=False)
            # The last of endless returns may just have happened.
            if not own.entry.fault.is_endless or unfinished.ms > longest_ms:
                found.append((me, unfinished))
        combined = {me: slowest(each for replica, each in found if replica == me) for me, _ in found}
        return {me: each for me, each in combined.items() if each}

    def result(self) -> CatchUp | None:
        """Return the slowest return in the finished run, or None if there was none."""
        return slowest(self.by_replica().values())

    def _watch(self) -> ProcessGenerator:
        world = self._world
        env = world.env
        first_ns = min(fault.time_ns("at") for fault in self._faults)
        yield env.at(max(world.warmup_ns, first_ns - NS_PER_S))
        while env.now < world.stop_ns and (self._behind or not all(map(self._is_over, self._faults))):
            self._count()
            if not any(map(self._occurrences, self._faults)):
                self._note_usual_lag()
            for fault in self._faults:
                self._note_returns(fault)
            for me in [*self._behind]:
                self._follow(me)
            yield env.at(self._next_poll_ns())

    def _occurrences(self, fault: Fault) -> list[LogEntry]:
        return [entry for entry in self._injector.entries if entry.fault is fault]

    def _is_over(self, fault: Fault) -> bool:
        return not fault.is_endless and self._handled[fault] >= (fault.times or 1)

    def _next_poll_ns(self) -> int:
        """Also poll just after a fault's end."""
        now = self._world.env.now
        active = (entry for entry in self._injector.entries if entry.end_ns < 0)
        ends_ns = (entry.start_ns + entry.fault.time_ns("duration") + 1 for entry in active)
        return min([now + POLL_NS, *(at_ns for at_ns in ends_ns if at_ns > now)])

    # How far each replica is behind.

    def _count(self) -> None:
        world = self._world
        world.verifier.check_durable()
        if world.groups is None:
            self._counts = [world.verifier.executions(machine.me) for machine in world.machines]
        else:
            self._counts = world.groups.verifier.progress()
        if max(self._counts) > self._most[-1]:
            self._most.append(max(self._counts))
            self._most_ns.append(world.env.now)

    def _lag_ns(self, me: int) -> int:
        """Return for how long others have been ahead of a replica, plus the time for the work that it has queued."""
        now = self._world.env.now
        overtaken = bisect_right(self._most, self._counts[me])
        ahead_ns = now - self._most_ns[overtaken] if overtaken < len(self._most) else 0
        return ahead_ns + self._queued_ns(me)

    def _queued_ns(self, me: int) -> int:
        return max(0, self._world.machines[me].context.busy_until_ns() - self._world.env.now)

    def _is_running(self, me: int) -> bool:
        machine = self._injector.machines[me]
        return machine.alive and not machine.paused

    def _note_usual_lag(self) -> None:
        """A replica that is over a second behind before the fault sets no standard."""
        lags_ns = [self._lag_ns(me) for me in self._first_voters if self._is_running(me)]
        self._usual_lag_ns = max([self._usual_lag_ns, *(lag for lag in lags_ns if lag < DELAYED_NS)])

    def _allowed_lag_ns(self, me: int) -> int:
        """A new leader may be farther away, and announce a commit only with its next heartbeat."""
        world = self._world
        round_trip_ns = max(world.transfers.round_trip_ns(me, peer.me) for peer in world.machines)
        return self._usual_lag_ns + round_trip_ns + ns(world.options.heartbeat_ms)

    # Returns.

    def _note_returns(self, fault: Fault) -> None:
        for entry in self._occurrences(fault)[self._handled[fault] :]:
            at_ns = entry.start_ns if isinstance(fault, ChangeMembers) else entry.end_ns
            if at_ns < 0:
                return
            self._handled[fault] += 1
            for me in self._returning(entry):
                self._behind.setdefault(me, _Return(at_ns, entry, Prospects(self._world, me, self._executed(me))))

    def _returning(self, entry: LogEntry) -> list[int]:
        """Any member may have missed commands over faulty links. Those that another fault still hits do not return."""
        injector = self._injector
        if isinstance(entry.fault, ChangeMembers):
            members = map(injector.sites.index, entry.fault.sites())
            return [me for me in members if me not in self._first_voters]
        if not isinstance(entry.fault, LinkFault):
            return [machine.me for machine in entry.affected]
        open_links = (link for link in injector.faulty_links if not link.impairments.is_cut())
        reached = {link.target.replica for link in open_links if link.origin.replica not in (None, link.target.replica)}
        return [me for me in injector.voters() if me in reached and self._is_running(me)]

    def _follow(self, me: int) -> None:
        own = self._behind[me]
        is_joining = isinstance(own.entry.fault, ChangeMembers) and own.entry.outcome != TOOK_EFFECT
        is_intact = self._is_running(me) and not self._injector.unreadable.get(me)
        if is_joining and own.entry.end_ns >= 0:  # the change was refused
            self._finish(me, math.inf)
        elif is_intact and not is_joining and self._lag_ns(me) <= self._allowed_lag_ns(me):
            self._finish(me, self._world.env.now + self._queued_ns(me) - own.at_ns)
        else:
            own.prospects.update(self._executed(me))

    def _finish(self, me: int, waited_ns: float) -> None:
        self._finished.append((me, _catch_up(self._behind.pop(me), waited_ns, is_complete=waited_ns < math.inf)))

    def _executed(self, me: int) -> Executed:
        return Executed(self._world.env.now, self._counts[me], self._most[-1])


def _catch_up(own: _Return, waited_ns: float, *, is_complete: bool) -> CatchUp:
    return CatchUp(round(waited_ns / NS_PER_MS, 0), is_complete, *own.prospects.copies())
