"""Example processes (docs/guide/workloads.md). Run one with ``--process consensus_bench.examples:NAME``."""

import math

from consensus_bench.simulation.clock import ProcessGenerator
from consensus_bench.simulation.processes import Simulation

_TRANSFER_S = 2.0
"""A leader that has not transferred its leadership in this time is stopped anyway."""


def rolling_restart(
    sim: Simulation, down_s: float = 1.0, pause_s: float = 0.5, graceful: bool = False
) -> ProcessGenerator:
    """Restart every replica in turn, the leader last, and wait for each to catch up before stopping the next."""
    yield sim.env.timeout(sim.warmup)
    remaining = list(range(len(sim.sites)))
    while remaining:
        yield sim.env.timeout(sim.seconds(pause_s))
        if sim.now >= sim.duration:
            return
        replica = min(remaining, key=lambda number: number == sim.leader)
        remaining.remove(replica)
        if graceful and replica == sim.leader and not sim.leaderless:
            sim.inject("hand-over:leader")
            yield sim.leader_elected() | sim.env.timeout(sim.seconds(_TRANSFER_S))
            yield sim.env.timeout(sim.seconds(pause_s))  # the old leader forwards the requests that it has queued
        sim.crash(replica, connections="close" if graceful else "silent")
        yield sim.env.timeout(sim.seconds(down_s))
        restarted = sim.now
        target = max(state.executed for state in sim.replicas)
        sim.restart(replica)
        while sim.replica(replica).executed < target:
            yield sim.env.timeout(sim.milliseconds(10))
        sim.record("catch_up_ms", (sim.now - restarted) / sim.milliseconds(1))


def rolling_upgrade(sim: Simulation, down_s: float = 1.0, pause_s: float = 0.5) -> ProcessGenerator:
    """A rolling restart in which the leader first transfers its leadership, and each process closes its connections."""
    yield from rolling_restart(sim, down_s, pause_s, graceful=True)


def follow_the_sun(sim: Simulation, swing: float = 0.8, steps: int = 24) -> ProcessGenerator:
    """Compress one day into the run. The load peaks at each client site in turn.

    With two or more client sites, the mean of their load factors is always 1.
    """
    yield sim.env.timeout(sim.warmup)
    for step in range(steps):
        for number, site in enumerate(sim.client_sites):
            factor = 1 + swing * math.cos(2 * math.pi * (step / steps - number / len(sim.client_sites)))
            sim.set_load(site, factor)
            sim.record("load_factor", factor, site)
        yield sim.env.timeout((sim.duration - sim.warmup) // steps)


def replication_lag(sim: Simulation, interval_ms: float = 100.0) -> ProcessGenerator:
    """Sample each replica's apply lag, in commands behind the most advanced replica."""
    yield sim.env.timeout(sim.warmup)
    while sim.now < sim.duration:
        replicas = sim.replicas
        newest = max(state.executed for state in replicas)
        for state in replicas:
            sim.record("lag_commands", newest - state.executed, state.site)
        yield sim.env.timeout(sim.milliseconds(interval_ms))
