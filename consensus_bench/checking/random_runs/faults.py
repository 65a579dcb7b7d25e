"""Fault rates and client load for random runs."""

from collections.abc import Mapping
from random import Random
from types import SimpleNamespace
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError, Replica
from consensus_bench.contract.registry import parse_options

_RATES = ("request", "retry", "sync", "timer", "drop", "duplicate", "late", "crash", "restart", "partition", "heal",
          "order")  # fmt: skip


_TRIGGERS = ("request", "retry", "take_over", "timer", "order", "unreadable")
_EPISODE_PROBABILITIES = (
    "late",
    "crash",
    "lag",
    "breaks_off",
    "in_order",
    "jump",
    "goes_on",
    "slow",
    "twice",
    "unanswered",
)
PRESENT: Final = 0.7
"""The probability that an optional fault is enabled in an episode-based run."""


class AnyFaults(msgspec.Struct, frozen=True, kw_only=True):
    """Settings shared by ``Faults`` and ``EpisodeFaults``."""

    lost_answers: float = 0.1
    """The fraction of responses that are lost."""
    damage: float = 0.0
    """The fraction of restarts that find the disk lost or some records corrupt."""
    damaged_at_most: int = 1
    """The maximum number of disks that ``damage`` affects at the same time."""
    skew_ms: float = 100.0
    """The maximum clock skew between replicas."""

    def validate(self, size: int) -> None:
        """Raise ``ConfigError`` if a setting is out of range."""
        for name in self._probability_fields():
            probability = getattr(self, name)
            if not 0 <= probability <= 1:
                raise ConfigError(f"faults: {name} = {probability} must be between 0 and 1")
        if self.skew_ms < 0:
            raise ConfigError(f"faults: skew_ms = {self.skew_ms} must not be negative")

    def _probability_fields(self) -> tuple[str, ...]:
        return ("lost_answers", "damage")


class Faults(AnyFaults, frozen=True, kw_only=True):
    """Per-step action probabilities for the fault phase of ``Scheduler``.

    The remaining probability goes to message delivery. An impossible action, such as a restart while all replicas are
    up, also becomes a delivery.
    """

    steps: int = 1000
    """The length of the fault phase."""
    request: float = 0.05
    retry: float = 0.02
    """A client retries an outstanding request at another replica."""
    sync: float = 0.12
    timer: float = 0.08
    early: float = 0.3
    """The fraction of timeouts that fire a random armed timer instead of the earliest one."""
    drop: float = 0.03
    duplicate: float = 0.03
    """A message is delivered and also stays in flight."""
    late: float = 0.02
    """A message is held back for a long time, or a held message is released."""
    crash: float = 0.004
    restart: float = 0.02
    crashed_at_most: int = 1
    """The maximum number of replicas that are down at the same time; 0 disables crashes."""
    partition: float = 0.004
    """Some links are cut until the next ``heal``. Their messages are delayed, not lost."""
    heal: float = 0.02
    order: float = 0.0
    """An admin command requests a leadership transfer or a membership change."""

    def validate(self, size: int) -> None:
        """Raise ``ConfigError`` if a setting is out of range."""
        AnyFaults.validate(self, size)
        total = sum(getattr(self, name) for name in _RATES)
        if total >= 1:
            raise ConfigError(f"faults: the probabilities add up to {total:g}, so no message would be delivered")
        if self.steps < 0:
            raise ConfigError(f"faults: steps = {self.steps} must not be negative")
        if not 0 <= self.crashed_at_most <= size:
            raise ConfigError(f"faults: crashed_at_most = {self.crashed_at_most}: out of range for {size} replicas")

    def _probability_fields(self) -> tuple[str, ...]:
        return (*AnyFaults._probability_fields(self), *_RATES, "early")

    @staticmethod
    def drawn(random: Random, size: int) -> Faults:
        """Draw a random fault mix that omits some faults entirely.

        Varying the mix between runs finds more bugs than using the same mix in all of them (Groce et al., Swarm
        Testing, ISSTA 2012).
        """

        def rate(highest: float, absent: float = 0.25) -> float:
            return 0.0 if random.random() < absent else round(highest * random.random() ** 2, 4)

        return Faults(
            request=round(0.01 + 0.1 * random.random(), 3),
            retry=round(0.002 + 0.04 * random.random(), 3),
            sync=round(0.03 + 0.2 * random.random(), 3),
            timer=round(0.02 + 0.15 * random.random(), 3),
            early=rate(1.0),
            drop=rate(0.15),
            duplicate=rate(0.15),
            late=rate(0.15),
            lost_answers=rate(0.5),
            crash=rate(0.03),
            restart=round(0.005 + 0.03 * random.random(), 3),
            crashed_at_most=random.choice([(size - 1) // 2, (size - 1) // 2, size]),
            partition=rate(0.02),
            heal=round(0.005 + 0.03 * random.random(), 3),
            skew_ms=rate(500.0),
        )


class EpisodeFaults(AnyFaults, frozen=True, kw_only=True):
    """Fault rates for ``Episodes``. In an episode, one replica (the initiator) exchanges messages with a group of
    others.

    The fields from ``request`` to ``unreadable`` are the relative weights of the events that start an episode. Those
    from ``late`` to ``unanswered`` are probabilities. ``lag``, ``jump`` and ``goes_on`` are drawn once per episode;
    ``breaks_off``, ``in_order`` and ``unanswered`` once per exchange; ``late`` and ``crash`` several times per episode.
    """

    episodes: int = 25
    """The length of the fault phase."""
    request: float = 2.0
    retry: float = 0.5
    take_over: float = 1.0
    """A follower starts an election."""
    timer: float = 1.0
    """A random timer fires."""
    order: float = 0.3
    """An admin command requests a leadership transfer or a membership change."""
    unreadable: float = 0.0
    """Several replicas restart, and each of the newest log records is unreadable on a minority of them."""
    late: float = 0.3
    """Messages from earlier episodes are delivered."""
    crash: float = 0.2
    """A random replica, or part of the group, crashes and restarts after the episode."""
    lag: float = 0.2
    """A replica's disk stalls, so that its writes stay unsynced until the stall ends or the replica crashes."""
    breaks_off: float = 0.15
    """An exchange is cut short while messages are still in flight."""
    in_order: float = 0.8
    """Messages are delivered in send order."""
    jump: float = 0.2
    """The clock jumps forward before the episode."""
    goes_on: float = 0.2
    """The initiator starts a second exchange with the same group."""
    unanswered: float = 0.2
    """All messages to the initiator are lost."""
    slow: float = 0.1
    """The fraction of message types that are usually delayed to a later episode."""
    twice: float = 0.05
    """The fraction of messages that are duplicated within their episode."""

    def validate(self, size: int) -> None:
        """Raise ``ConfigError`` if a setting is out of range."""
        AnyFaults.validate(self, size)
        for name in _TRIGGERS:
            if getattr(self, name) < 0:
                raise ConfigError(f"faults: {name} = {getattr(self, name)} must not be negative")
        if not (self.request or self.take_over or self.timer):
            raise ConfigError("faults: request = 0, take_over = 0 and timer = 0: at least one must be positive")
        if self.episodes < 0:
            raise ConfigError(f"faults: episodes = {self.episodes} must not be negative")

    def _probability_fields(self) -> tuple[str, ...]:
        return (*AnyFaults._probability_fields(self), *_EPISODE_PROBABILITIES)

    @staticmethod
    def drawn(random: Random) -> EpisodeFaults:
        """Draw a random fault mix, like ``Faults.drawn``."""
        pick = random.choice

        def optional(*rates: float) -> float:
            return pick(rates) if random.random() < PRESENT else 0.0

        damage, unreadable = pick(((0.0, 0.0), (0.0, 1.0), (0.5, 0.5), (1.0, 0.0)))
        return EpisodeFaults(
            episodes=pick((10, 20, 40, 80)),
            retry=optional(0.7),
            take_over=pick((0.5, 1.0, 2.0)),
            timer=pick((0.5, 1.0, 4.0)),
            order=pick((0.0, 0.5, 1.5)),
            unreadable=unreadable,
            late=pick((0.0, 0.3, 0.6)),
            crash=pick((0.2, 0.5)) if damage else optional(0.1, 0.4),
            lag=optional(0.1, 0.3, 0.6),
            breaks_off=pick((0.1, 0.3, 0.5)),
            in_order=pick((1.0, 1.0, 0.5)),
            jump=pick((0.0, 0.1, 0.5)),
            goes_on=pick((0.0, 0.3, 0.6)),
            unanswered=pick((0.0, 0.3, 0.6)),
            slow=pick((0.0, 0.2)),
            twice=pick((0.0, 0.0, 0.15)),
            damage=damage,
            damaged_at_most=pick((1, 1, 2)),
        )


class Load(msgspec.Struct, frozen=True, kw_only=True):
    """The client workload. Every write has a unique value, so that stale reads are detectable."""

    commands: int = 24
    clients: int = 3
    outstanding: int = 2
    """The maximum number of outstanding requests per client."""
    keys: int = 2
    reads: float = 0.3
    """The fraction of gets. The rest is split evenly between puts and swaps."""

    def validate(self) -> None:
        """Raise ``ConfigError`` if a setting is out of range."""
        for name in ("commands", "clients", "outstanding", "keys"):
            if getattr(self, name) < 1:
                raise ConfigError(f"load: {name} = {getattr(self, name)}: must be at least 1")
        if not 0 <= self.reads <= 1:
            raise ConfigError(f"load: reads = {self.reads} must be between 0 and 1")


def survivable(options: Mapping[str, Any], size: int, protocol: type[Replica] | None = None) -> int:
    """Return how many permanent crashes ``protocol`` tolerates with these settings, or else the default number."""
    if protocol is None:
        return Replica.tolerates(size, SimpleNamespace(**options))
    return protocol.tolerates(size, parse_options(protocol, dict(options)))
