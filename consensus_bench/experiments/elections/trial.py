"""Simulates one leader election with the real protocol classes (docs/guide/failover.md).

The time counts from the last heartbeat as in chapter 9 of the Raft thesis, or from the crash as in Figure 16 of the
Raft paper. It ends at a majority of all servers, including those that are down. A candidate's own vote counts once it
is durable. Links are FIFO, a server's writes are sequential, and the CPU and NIC cost nothing.

With staggered logs, only two of four Raft survivors can win among five servers, but any Multi-Paxos replica can.
Rounding the timeouts to whole milliseconds, as LogCabin does, ends the split votes of a very narrow range sooner.
"""

from collections import deque
from collections.abc import Callable, Container, Hashable, Mapping
from functools import cache
from random import Random
from typing import Any, Final

import msgspec

from consensus_bench.contract import Cluster, Command, Message, Options, Replica, ns
from consensus_bench.contract.context import BROADCAST, BROADCAST_UNSYNCED, SEND, SEND_UNSYNCED
from consensus_bench.contract.steps import Deliver, Input, Request, Start, step, write
from consensus_bench.scenario.election_setup import Trial
from consensus_bench.scenario.elections import Range
from consensus_bench.simulation.disk import Disk
from consensus_bench.simulation.events import NORMAL, Alarm
from consensus_bench.simulation.hot_path import SimulatorContext
from consensus_bench.simulation.machine import Machine
from consensus_bench.simulation.network import Geography, Link, constant_delay
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.randomness import constant, plain_stream
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings

LIMIT: Final = 1000
"""A trial times out after this multiple of the longest election timeout, but not before ``MIN_LIMIT_NS``."""
MIN_LIMIT_NS: Final = 60_000_000_000

Contents = Mapping[Hashable, Any]


# Initial disk contents.


@cache
def initial_disks(
    protocol: type[Replica], options: Options, size: int, survivors: int, staggered: bool
) -> list[Contents]:
    """Return each server's disk contents at the time of the leader's crash, obtained by running the protocol.

    The last server is elected unanimously. With ``staggered``, it then appends ``survivors - 1`` commands, and command
    k is not delivered to the first k surviving servers. Each survivor's log is thus one entry longer than the previous
    one's.
    """
    leader = size - 1
    cluster = Cluster(size, (), leader)
    replicas = [protocol(r, cluster, options.for_replica()) for r in range(size)]
    disks: list[dict[Hashable, Any]] = [{} for _ in range(size)]
    for r in range(size):
        _run_until_quiescent(replicas, disks, r, Start(), range(size))
    if staggered:
        for number in range(1, survivors):
            reachable = [leader, *range(number, survivors)]
            _run_until_quiescent(replicas, disks, leader, Request(Command(0, number, "put", 0, number)), reachable)
    return list(disks)


def _run_until_quiescent(
    replicas: list[Replica], disks: list[dict[Hashable, Any]], first: int, event: Input, reachable: Container[int]
) -> None:
    """Feed ``event`` to replica ``first``, then deliver all resulting messages in FIFO order.

    Messages to replicas outside ``reachable`` are dropped.
    """
    waiting: deque[tuple[int, Input]] = deque([(first, event)])
    while waiting:
        me, event = waiting.popleft()
        effects = step(replicas[me], event)
        write(disks[me], effects)
        for tag, a, b in effects:
            if tag in (SEND, SEND_UNSYNCED, BROADCAST, BROADCAST_UNSYNCED):
                targets = (a,) if tag in (SEND, SEND_UNSYNCED) else a
                waiting += [(to, Deliver(me, b)) for to in targets if to in reachable]


# Simulation.


class ElectionDisk(Disk):
    """A preloaded disk with separate write latencies for candidates and voters."""

    __slots__ = ("before", "candidate", "own", "voter")

    def __init__(self, before: Contents, voter: Callable[[], int], candidate: Callable[[], int]) -> None:
        super().__init__(self._duration, keep=True)
        self.before = before
        self.voter = voter
        self.candidate = candidate
        self.own = False
        """Whether the current write is a candidate's vote for itself."""

    def _duration(self) -> int:
        return self.candidate() if self.own else self.voter()

    def contents(self) -> Contents:
        return self.before


class ElectionMachine(Machine):
    """A machine that classifies each disk write as a candidate's or a voter's.

    Raft's (term, vote) and Multi-Paxos's promised ballot are both pairs that end in a replica ID. A candidate writes
    its own ID.
    """

    __slots__ = ()

    disk: ElectionDisk

    def new_context(self) -> SimulatorContext:
        return _ElectionContext(self)


class _ElectionContext(SimulatorContext):
    __slots__ = ("_election_disk",)

    def __init__(self, machine: ElectionMachine) -> None:
        super().__init__(machine)
        self._election_disk = machine.disk

    def persist(self, key: Hashable, value: Any) -> None:
        self._election_disk.own = type(value) is tuple and value[1] == self.machine.me
        super().persist(key, value)


class DelayPerMessage:
    """Draws an independent delay for every message, as the election simulation in the Raft thesis does."""

    __slots__ = ("_draw",)

    def __init__(self, draw: Callable[[], int]) -> None:
        self._draw = draw

    def __getitem__(self, tick: int, /) -> int:
        return self._draw()


class ElectionWorld(World):
    """One trial. The highest-numbered servers are down.

    The others received the leader's last heartbeat at time 0, which started their election timers.
    """

    def __init__(self, settings: Settings, trial: Trial) -> None:
        self.trial = trial
        self.delays = plain_stream(settings.seed, "delays")
        self.writes = plain_stream(settings.seed, "writes")
        super().__init__(settings)
        self.over = self.env.event()

    def _machine(self, me: int) -> Machine:
        trial = self.trial
        voter, candidate = (_uniform(bounds, self.writes) for bounds in (trial.vote_write, trial.candidate_write))
        before = initial_disks(self.protocol, self.options, self.cluster.size, trial.survivors, trial.staggered)[me]
        timers = plain_stream(self.seed, "timers", me)
        return ElectionMachine(self, me, self.new_replica(me), ElectionDisk(before, voter, candidate), timers)

    def _connect(self) -> None:
        one_way = self.cluster.delay_ns
        bounds = self.trial.one_way
        drawn = None if bounds is None else DelayPerMessage(_uniform(bounds, self.delays))
        for a, machine in enumerate(self.machines):
            for b, other in enumerate(self.machines):
                delays = drawn or constant_delay(one_way[a][b])
                callback = machine.own_callback if a == b else other.deliver_callback
                machine.links.append(Link(self.env, delays, callback))

    def note(self, replica: int, now_ns: int, fact: str, about: Message | None) -> None:
        super().note(replica, now_ns, fact, about)
        if fact == "elected" and not self.over.triggered:
            self.over.succeed(now_ns)

    def elect(self) -> int | None:
        """Run until a leader is elected, and return that time in ns, or None on timeout."""
        survivors = self.trial.survivors
        for machine in self.machines[survivors:]:
            machine.crash()
        for replica in range(survivors):
            self.restart(replica)
        longest = ns(self.options.election_timeout_ms[1])
        self.schedule(Alarm(self._time_out), NORMAL, max(LIMIT * longest, MIN_LIMIT_NS))
        elected: int | None = self.env.run(until=self.over)
        self.close()
        return elected

    def _time_out(self, _event: Alarm) -> None:
        if not self.over.triggered:
            self.over.succeed(None)


def _uniform(bounds: Range, rng: Random) -> Callable[[], int]:
    low, high = map(ns, bounds)
    if low == high:
        return constant(low)
    draw = rng.random
    spread = high - low
    return lambda: low + round(draw() * spread)


def election_world(trial: Trial, seed: int) -> ElectionWorld:
    """Build the simulation for ``seed``."""
    size = len(trial.delay_ns)
    settings = Settings(
        protocol=trial.protocol,
        geography=Geography(tuple(map(str, range(size))), trial.delay_ns, tuple(range(size)), ()),
        workload=Workload(),
        profile=msgspec.structs.replace(find_profile("zero"), timer_resolution_ms=trial.timer_resolution_ms),
        seed=seed,
        options=trial.options,
        crashable=True,
    )
    return ElectionWorld(settings, trial)
