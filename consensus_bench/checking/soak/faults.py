"""Draws the random faults of one fault injection (soak) run.

The simulator's general fault generator, the *nemesis*, supplies most kinds. This module adds targeted crashes, disk
damage, membership changes and *turbulence*: long message delays and frequent restarts throughout the fault phase.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from random import Random
from typing import Any, Final, Literal

import msgspec

from consensus_bench import contract
from consensus_bench.checking.random_runs.faults import survivable
from consensus_bench.checking.soak.pairs import DISK_LOSS
from consensus_bench.contract import HandOver, Replica
from consensus_bench.contract.quorums import replicas_in
from consensus_bench.simulation.faults import AnyFault, Fault, Nemesis
from consensus_bench.simulation.faults.kinds import (
    ChangeMembers,
    CorruptRecord,
    Crash,
    DroppingLink,
    DuplicatingLink,
    MisdirectedWrite,
    ReorderingLink,
    SlowCpu,
    SlowFsync,
)
from consensus_bench.simulation.faults.nemesis import SAFE
from consensus_bench.simulation.faults.times import time_text
from consensus_bench.simulation.faults.validation import ELECTED, REPAIRED, RESTARTED
from consensus_bench.simulation.randomness import plain_stream

FAULT_MODEL: Final[tuple[tuple[str, Callable[[type[Replica]], bool], tuple[str, ...]], ...]] = (
    ("crash-recovery on an asynchronous network", lambda _protocol: True, SAFE),
    ("repair of damaged disks", lambda protocol: protocol.repairs_disks, ()),  # see _damage
    ("leadership transfer", lambda protocol: HandOver in protocol.messages, ("hand-over",)),
    ("membership change", lambda protocol: changes_members(protocol), ()),  # see _membership_changes
)
"""The fault model. Each row has a capability, a test of whether a protocol has it, and the nemesis faults it enables.

``lying-fsync`` is never drawn, because it breaks an assumption of every protocol. Disk damage needs a protocol with
repair; it hits one replica at a time, if the repair can do without the replicas that crash for good.
``change-members`` is drawn only in runs without permanent crashes or disk damage, because a small configuration
tolerates few failures.
"""
START_S: Final = 0.2
DAMAGED: Final = 0.35
"""The fraction of eligible runs with disk damage."""
IN_TURN: Final = 0.5
"""The fraction of runs with disk damage in which replicas lose their disks one after another."""
CHANGING: Final = 0.5
"""The fraction of eligible runs with membership changes."""
TURBULENT: Final = 0.4
"""The fraction of turbulent runs, in which long delays last for the whole fault phase."""
MAX_TURBULENT: Final = 60
"""The maximum number of turbulence faults per run."""
NS_PER_MS: Final = 1_000_000
RECEIVE_NS: Final = 25_000
"""The CPU time per received message in the t2-small profile. It converts a CPU slowdown factor into a delay."""


class Timing(msgspec.Struct, frozen=True):
    """Timeouts and phase lengths, derived from ``rtt_ms``, the longest round trip between any two sites.

    ``timeout_ms`` is the election timeout range. The fault phase lasts ``faults_s``, and the load then continues for
    ``calm_s``.
    """

    rtt_ms: float
    timeout_ms: tuple[float, float]
    heartbeat_ms: float
    retry_ms: float
    client_timeout_ms: float
    faults_s: float
    calm_s: float


def kinds_for(protocol: type[Replica]) -> tuple[str, ...]:
    """Return the kinds of nemesis fault that ``protocol`` must tolerate."""
    return tuple(kind for _, applies, kinds in FAULT_MODEL if applies(protocol) for kind in kinds)


def possible_kinds(protocol: type[Replica]) -> tuple[str, ...]:
    """Return every kind of fault that a random scenario of ``protocol`` can have."""
    damage = ("corrupt-record", DISK_LOSS, "misdirected-write") if protocol.repairs_disks else ()
    return (*kinds_for(protocol), *damage, *(("change-members",) if changes_members(protocol) else ()))


def changes_members(protocol: type[Replica]) -> bool:
    """Whether the protocol supports membership changes."""
    return contract.ChangeMembers in protocol.messages


def turbulent(seed: int) -> bool:
    """Whether the run with this seed is turbulent."""
    return plain_stream(seed, "soak", "weather").random() < TURBULENT


def draw_faults(
    protocol: type[Replica],
    seed: int,
    sites: tuple[str, ...],
    options: Mapping[str, Any],
    timing: Timing,
    rough: bool,
    variant: int = 0,
) -> tuple[AnyFault, ...]:
    """Draw the faults of one run; ``rough`` adds turbulence. Each ``variant`` draws the disk damage anew.

    Faults are scheduled within the fault phase, but a crash that is triggered by an event, such as an election, may
    occur later. In some runs, up to the tolerated number of replicas crash permanently when the phase ends.
    """
    draw = plain_stream(seed, "soak", "rates")
    phase_ms = 1000 * timing.faults_s
    shortest = max(1.0, phase_ms * draw.uniform(0.01, 0.1))
    nemesis = Nemesis(
        kinds=kinds_for(protocol),
        start=f"{START_S} s",
        stop=_time(1000 * START_S + phase_ms),
        gap=_time(phase_ms / math.exp(draw.uniform(math.log(3), math.log(40)))),
        duration=(_time(shortest), _time(max(shortest, phase_ms * draw.uniform(0.1, 0.7)))),
    )
    with_clients = draw.choice((0.0, 0.0, 0.5))
    faults: list[Any] = []
    for fault in nemesis.draw(seed, sites, START_S + timing.faults_s):
        dies_with_clients = isinstance(fault, Crash) and fault.target in sites and draw.random() < with_clients
        fault = _with_additive_delay(_rounded_to_ms(fault))
        faults.append(msgspec.structs.replace(fault, clients=True) if dies_with_clients else fault)
    faults += _targeted_crashes(plain_stream(seed, "soak", "storms"), timing)
    faults += _turbulence(plain_stream(seed, "soak", "turbulence"), timing) if rough else []
    tolerated = survivable(options, len(sites), protocol)
    down = draw.randint(0, tolerated) if draw.random() < 0.5 else 0
    end = _time(1000 * START_S + phase_ms)
    can_repair = down < tolerated and (protocol.repairs_with_quorum or not down)
    if down and draw.random() < 0.5:
        faults.append(Crash(target="leader", at=end))
        down -= 1
    faults += [Crash(target=f"any {down}", at=end)] if down else []
    all_restart = all(fault.duration for fault in faults if isinstance(fault, Crash))
    damage: list[Any] = []
    if protocol.repairs_disks and can_repair:
        damage = _damage(plain_stream(seed, "soak", f"damage{variant or ''}"), sites, timing, faults)
    if changes_members(protocol) and all_restart and not damage:
        voters = tuple(site for replica, site in enumerate(sites) if replica not in replicas_in(options, "learners"))
        faults += _membership_changes(plain_stream(seed, "soak", "members"), voters, timing)
    return (*faults, *damage)


def _targeted_crashes(draw: Random, timing: Timing) -> list[Fault]:
    """Draw targeted crashes: of a new leader, of a random replica just after any replica restarts, or of a majority or
    all replicas at once.

    A majority may be down temporarily, because durable state alone must guarantee safety.
    """
    phase_ms = 1000 * timing.faults_s
    timeout_ms, _ = timing.timeout_ms

    def short_delay(most: float) -> str:
        return _time(max(1.0, most * draw.random() ** 2))

    crashes: list[Fault] = []
    if draw.random() < 0.35:
        crashes.append(
            Crash(target="leader", at=_time(1000 * START_S), when=ELECTED, after=short_delay(timeout_ms),
                  times=draw.randint(1, 5), duration=short_delay(2 * timeout_ms))
        )  # fmt: skip
    if draw.random() < 0.3:
        crashes.append(
            Crash(target="any 1", at=_time(1000 * START_S), when=RESTARTED, after=short_delay(timeout_ms),
                  times=draw.randint(1, 4), duration=short_delay(2 * timeout_ms))
        )  # fmt: skip
    for _ in range(draw.choice((0, 0, 0, 1, 2))):
        at = _time(1000 * START_S + draw.random() * 0.8 * phase_ms)
        crashes.append(Crash(target=draw.choice(("majority", "all")), at=at, duration=short_delay(0.2 * phase_ms)))
    return crashes


def _turbulence(draw: Random, timing: Timing) -> list[Fault]:
    """Draw faults that keep stale messages in flight throughout the fault phase.

    Messages are delayed past elections, duplicated or dropped, disks are as slow as the network, and replicas restart
    before their own messages arrive.
    """
    phase_ms = 1000 * timing.faults_s
    timeout_ms, _ = timing.timeout_ms
    at = _time(1000 * START_S)
    everywhere: dict[str, Any] = {"target": "all", "duration": _time(phase_ms)}
    late = _time(timeout_ms * draw.uniform(0.3, 3))
    faults: list[Fault] = [ReorderingLink(at=at, rate=round(draw.uniform(0.1, 0.7), 3), delay=late, **everywhere)]
    if draw.random() < 0.5:
        faults.append(DuplicatingLink(at=at, rate=round(draw.uniform(0.05, 0.5), 3), delay=late, **everywhere))
    if draw.random() < 0.5:
        faults.append(DroppingLink(at=at, rate=round(draw.uniform(0.02, 0.3), 3), **everywhere))
    if draw.random() < 0.6:
        slow = _time(max(1.0, timing.rtt_ms * draw.uniform(0.1, 2)))
        target = draw.choice(("all", "leader", "any 1"))
        faults.append(SlowFsync(at=at, factor=1.0, delay=slow, **{**everywhere, "target": target}))
    if draw.random() < 0.5:
        short_delay, downtime = (_time(max(1.0, timing.rtt_ms * draw.uniform(0, most))) for most in (0.5, 1.0))
        target = draw.choice(("follower", "followers", "leader"))
        times = draw.randint(3, 20)
        faults.append(Crash(target=target, at=at, when=ELECTED, after=short_delay, duration=downtime, times=times))
    if draw.random() < 0.8:
        gap_ms = timeout_ms * draw.uniform(0.2, 1.5)
        downtime_ms = timeout_ms * draw.choice((0.02, 0.2, 1.0))
        now = draw.expovariate(1) * gap_ms
        while now + downtime_ms < phase_ms and len(faults) < MAX_TURBULENT:
            target = draw.choice(("leader", "any 1", "any 1"))
            faults.append(Crash(target=target, at=_time(1000 * START_S + now), duration=_time(max(1.0, downtime_ms))))
            now += downtime_ms + draw.expovariate(1) * gap_ms
    return faults


def _damage(draw: Random, sites: tuple[str, ...], timing: Timing, others: Sequence[Fault]) -> list[Fault]:
    """Draw disk damage for some runs. Either one replica restarts with corrupt records or an empty disk, or several
    replicas lose their disks one after another."""
    if draw.random() >= DAMAGED:
        return []
    if draw.random() < IN_TURN:
        return _successive_disk_losses(draw, timing)
    site = draw.choice(sites)
    phase_ns = round(1e9 * timing.faults_s)
    busy = [_span(fault) for fault in others if fault.target == site and fault.stops]
    faults: list[Fault] = []
    for _ in range(draw.randint(1, 3)):
        start = round(1e9 * START_S + draw.uniform(0.02, 0.8) * phase_ns)
        length = round(draw.choice((0.01, 0.05, 0.2)) * phase_ns)
        if any(began <= start + length and start <= ended for began, ended in busy):
            continue
        busy.append((start, start + length))
        at, before, duration = (_time(ns / NS_PER_MS) for ns in (start, start - 0.01 * phase_ns, length))
        match draw.choice(("lost", "corrupt", "corrupt", "misdirected")):
            case "lost":
                faults.append(Crash(target=site, at=at, duration=duration, disk="lose"))
                continue
            case "corrupt":
                which: Literal["any", "newest"] = "any" if draw.random() < 0.5 else "newest"
                faults.append(CorruptRecord(target=site, at=before, records=draw.choice((1, 5, 1000)), which=which))
            case _:
                faults.append(MisdirectedWrite(target=site, at=before))
        faults.append(Crash(target=site, at=at, duration=duration))
    return faults


def _successive_disk_losses(draw: Random, timing: Timing) -> list[Fault]:
    """Erase a random replica's disk, and do so again whenever a repair completes, up to five more times."""
    timeout_ms = timing.timeout_ms[0]
    first = Crash(
        target="any 1", at=_time(1000 * (START_S + 0.3 * draw.random() * timing.faults_s)),
        duration=_time(max(1.0, timeout_ms * draw.random())), disk="lose",
    )  # fmt: skip
    then = msgspec.structs.replace(
        first, at=_time(1000 * START_S), when=REPAIRED, after=_time(timeout_ms * draw.random() ** 2),
        times=draw.randint(1, 5),
    )  # fmt: skip
    return [first, then]


def _membership_changes(draw: Random, sites: tuple[str, ...], timing: Timing) -> list[Fault]:
    """Draw a series of membership changes at random times, for some runs."""
    if draw.random() >= CHANGING:
        return []
    return [
        ChangeMembers(
            target="leader",
            at=_time(1000 * (START_S + draw.random() * timing.faults_s)),
            members="+".join(draw.sample(sites, draw.randint(1, len(sites)))),
        )
        for _ in range(draw.randint(1, 12))
    ]


def _span(fault: Fault) -> tuple[int, int]:
    return fault.time_ns("at"), fault.time_ns("at") + (fault.time_ns("duration") if fault.duration else 0)


def _rounded_to_ms(fault: Fault) -> Fault:
    """Round a fault's start and end to whole milliseconds for readability.

    Both are rounded down, to avoid creating an overlap between consecutive faults.
    """
    start = fault.time_ns("at") // NS_PER_MS
    if not fault.duration:
        return msgspec.structs.replace(fault, at=_time(start))
    end = (fault.time_ns("at") + fault.time_ns("duration")) // NS_PER_MS
    return msgspec.structs.replace(fault, at=_time(start), duration=_time(max(1, end - start)))


def _with_additive_delay(fault: Fault) -> Fault:
    """Use additive delays instead of slowdown factors.

    The factors of overlapping faults multiply, and the resulting backlog could outlast the fault phase by far.
    """
    if isinstance(fault, SlowFsync):
        return msgspec.structs.replace(fault, factor=1.0)
    if isinstance(fault, SlowCpu):
        return msgspec.structs.replace(fault, factor=1.0, delay=time_text(round(fault.factor * RECEIVE_NS)))
    return fault


def _time(ms: float) -> str:
    return time_text(round(ms) * NS_PER_MS)
