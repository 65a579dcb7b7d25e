"""Measures how long dueling Basic Paxos proposers take to choose a value, depending on their backoff.

Each proposer receives a request from a local client at time 0. A run ends when a majority has durably accepted one
ballot. The value is chosen at that moment, although no replica has learned it yet.
"""

import math
from collections.abc import Sequence
from typing import Any, Final

import msgspec

from consensus_bench.contract import Ballot, Command, ConfigError, ns
from consensus_bench.folder.elections import Decision
from consensus_bench.lab.pool import in_order
from consensus_bench.measure.metrics.intervals import quantile
from consensus_bench.simulation.events import NORMAL, Alarm, Delivery
from consensus_bench.simulation.hot_path import SimulatorContext
from consensus_bench.simulation.machine import Machine
from consensus_bench.simulation.network import NO_JITTER, Geography, Jitter
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings

PROTOCOL: Final = "basic-paxos"
CHUNK: Final = 50
"""Runs per task of a worker process."""


class Backoff(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of a run in which several proposers compete.

    ``delay_ns[a][b]`` is the one-way delay between replicas. A preempted proposer waits for a time drawn uniformly from
    ``backoff_ms``. A run without a decision ends after ``limit_s`` simulated seconds.
    """

    delay_ns: tuple[tuple[int, ...], ...]
    proposers: tuple[int, ...]
    backoff_ms: tuple[float, float]
    profile: str = "zero"
    jitter: Jitter = NO_JITTER
    limit_s: float = 60.0

    def world(self, seed: int) -> BackoffWorld:
        """Build the run for ``seed``. Raises ``ConfigError`` for invalid settings."""
        size = len(self.delay_ns)
        if not self.proposers or not set(self.proposers) <= set(range(size)):
            raise ConfigError(f"proposers {self.proposers}: name at least one of the replicas 0 to {size - 1}")
        if self.limit_s <= 0:
            raise ConfigError(f"limit_s = {self.limit_s:g}: must be positive")
        places = tuple(range(size))
        settings = Settings(
            protocol=PROTOCOL,
            geography=Geography(tuple(map(str, places)), self.delay_ns, places, self.proposers),
            workload=Workload(clients=1),
            profile=find_profile(self.profile),
            jitter=self.jitter,
            seed=seed,
            options={"backoff_ms": list(self.backoff_ms)},
        )
        return BackoffWorld(settings, self)

    def decide(self, seed: int) -> Decision:
        """Simulate the run for ``seed``."""
        return self.world(seed).decide()


class BackoffMachine(Machine):
    """A machine that watches its replica's disk writes and reports new ballots and acceptances to ``BackoffWorld``."""

    __slots__ = ()
    world: BackoffWorld

    def new_context(self) -> SimulatorContext:
        return _BackoffContext(self)


class _BackoffContext(SimulatorContext):
    __slots__ = ("_world",)

    def __init__(self, machine: BackoffMachine) -> None:
        super().__init__(machine)
        self._world = machine.world

    def persist(self, key: Any, value: Any) -> None:
        super().persist(key, value)
        me = self.machine.me
        if key == "round":
            self._world.ballots.append((value, me))
        elif key == "accepted":
            self._world.record_acceptance(me, value[0], self.machine.disk.durable_ns)


class BackoffWorld(World):
    """One run. ``ballots`` lists the ballots in the order in which they started."""

    def __init__(self, settings: Settings, backoff: Backoff) -> None:
        self.backoff = backoff
        self.ballots: list[Ballot] = []
        self._acceptors: dict[Ballot, set[int]] = {}
        super().__init__(settings)
        self.over = self.env.event()
        self._majority = self.cluster.size // 2 + 1

    def _machine(self, me: int) -> Machine:
        plain = super()._machine(me)
        return BackoffMachine(self, me, plain.replica, plain.disk, plain.timer_stream)

    def record_acceptance(self, acceptor: int, ballot: Ballot, durable_ns: int) -> None:
        """Count the acceptance of ``ballot`` once it is durable, at ``durable_ns``."""
        remaining_ns = max(0, durable_ns - self.env.now)
        self.schedule(Alarm(self._accepted, (acceptor, ballot)), NORMAL, remaining_ns)

    def _accepted(self, event: Alarm) -> None:
        acceptor, ballot = event.what
        acceptors = self._acceptors.setdefault(ballot, set())
        acceptors.add(acceptor)
        if len(acceptors) == self._majority and not self.over.triggered:
            self.over.succeed(Decision(self.env.now, self.ballots.index(ballot) + 1))

    def decide(self) -> Decision:
        """Send each proposer a request and run until a value is chosen or the limit is reached."""
        for machine in self.machines:
            machine.start()
        for number, proposer in enumerate(self.backoff.proposers):
            site = self.sites[number]
            machine = self.machines[proposer]
            command = Command(number, 1, "put", 0, number + 1)
            self.schedule(Delivery(machine.request_callback, site.incarnation, 0, 0, command), NORMAL, 0)
        self.schedule(Alarm(self._time_out), NORMAL, round(self.backoff.limit_s * 1e9))
        decision = self.env.run(until=self.over)
        assert isinstance(decision, Decision)
        self.close()
        return decision

    def _time_out(self, _event: Alarm) -> None:
        if not self.over.triggered:
            self.over.succeed(Decision(None, len(self.ballots)))


def decide(backoff: Backoff, seeds: Sequence[int], jobs: int = 1) -> list[Decision]:
    """Simulate one run per seed. The results do not depend on ``jobs``."""
    if jobs == 1 or len(seeds) <= CHUNK:
        return [backoff.decide(seed) for seed in seeds]
    chunks = ((backoff, seeds[first : first + CHUNK]) for first in range(0, len(seeds), CHUNK))
    return [decision for decisions in in_order(decide, chunks, jobs) for decision in decisions]


# Closed forms.


class Exposure(msgspec.Struct, frozen=True):
    """The interval in which another proposer can preempt a ballot, in ns from the ballot's start.

    The other proposer learns of the ballot at ``heard_ns`` at the earliest. To preempt it, that proposer must start a
    higher ballot by ``open_ns``.
    """

    heard_ns: int
    open_ns: int

    @property
    def window_ns(self) -> int:
        """The longest backoff that can still preempt the ballot. If it is not positive, preemption is impossible."""
        return self.open_ns - self.heard_ns


def phase_ns(delay_ns: Sequence[Sequence[int]], proposer: int) -> int:
    """Return the duration of a phase: the proposer's round trip to its nearest majority."""
    size = len(delay_ns)
    return sorted(delay_ns[proposer][a] + delay_ns[a][proposer] for a in range(size))[size // 2]


def exposure(delay_ns: Sequence[Sequence[int]], holder: int, other: int) -> Exposure:
    """Return when proposer ``other`` can preempt a ballot of proposer ``holder``.

    Assumes constant delays and no CPU or disk time. ``holder`` sends Accept when phase 1 ends. To preempt it, a Prepare
    from ``other`` must arrive before that Accept at enough acceptors to deny ``holder`` a majority. ``other`` starts a
    ballot only after a Nack from an acceptor that has seen the Prepare of ``holder``.
    """
    size = len(delay_ns)
    phase = phase_ns(delay_ns, holder)
    latest = sorted(phase + delay_ns[holder][a] - delay_ns[other][a] for a in range(size))[size // 2]
    heard = min(delay_ns[holder][a] + delay_ns[a][other] for a in range(size))
    return Exposure(heard, latest)


def preemption_probability(backoff: Backoff, holder: int, other: int) -> float:
    """Return an upper bound on the probability that ``other`` preempts a ballot of ``holder``.

    After a Nack, ``other`` starts its backoff timer. It can preempt the ballot only if the timer expires within
    ``Exposure.window_ns``. Each further Nack restarts the timer with a new random value. The bound still holds, because
    the successive timers run in disjoint parts of the same window.
    """
    low, high = map(ns, backoff.backoff_ms)
    exposed = exposure(backoff.delay_ns, holder, other).window_ns - low
    if exposed < 0:
        return 0.0
    return 1.0 if exposed >= high - low else exposed / (high - low)


def tail_bound(backoff: Backoff, most: int) -> list[float]:
    """Return upper bounds on the probability that two proposers need more than 1, 2, ..., ``most`` ballots.

    Both proposers start a ballot at time 0. The higher of the two is counted as ballot 2. Each further ballot is needed
    only if the previous one is preempted, so the bounds are products of preemption probabilities.
    """
    if len(backoff.proposers) != 2:
        raise ConfigError(f"proposers {backoff.proposers}: the bound needs exactly two proposers")
    first, second = sorted(backoff.proposers)
    chances = preemption_probability(backoff, second, first), preemption_probability(backoff, first, second)
    bounds = [1.0]
    for ballot in range(2, most + 1):
        bounds.append(bounds[-1] * chances[ballot % 2])
    return bounds


def summary(decisions: Sequence[Decision]) -> dict[str, float | int | None]:
    """Return quantiles of the number of ballots and of the decision time in ms.

    A time quantile is None if it falls on a run that timed out.
    """
    times = sorted(math.inf if d.chosen_ns is None else d.chosen_ns / 1e6 for d in decisions)
    ballots = sorted(d.ballots for d in decisions)

    def at(ordered: Sequence[float], share: float) -> float | None:
        value = quantile(ordered, share)
        return value if math.isfinite(value) else None

    found: dict[str, float | int | None] = {"runs": len(times), "undecided": times.count(math.inf)}
    found |= {f"{name}_ms": at(times, share) for name, share in (("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("max", 1))}
    found["mean_ballots"] = sum(ballots) / len(ballots)
    found |= {"p99_ballots": at(ballots, 0.99), "max_ballots": ballots[-1]}
    return found
