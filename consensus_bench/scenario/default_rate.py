"""Chooses the rate of the open loop that a command runs unless the user gives a load (docs/workloads.md#load).

The rate depends only on the workload and the machines. One that followed the protocols would give a slower protocol an
easier test, and let a third protocol change the winner between two others.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.measure.rates import leader_capacity

if TYPE_CHECKING:
    from consensus_bench.scenario.resolve import Outline, Setup

RATES: Final = (400.0, 100.0, 25.0, 6.0, 1.5, 0.4)
"""Few steps, so that a small change of the machines or values seldom changes the rate."""
UTILIZATION: Final = 0.3


def default_rate(cluster: Outline | Setup, size: int, highest: float) -> float:
    """Return the highest of ``RATES``, up to ``highest``, that leaves a plain leader far from saturation."""
    easy = min(highest, UTILIZATION * plain_capacity(cluster, size))
    return next((rate for rate in RATES if rate <= easy), RATES[-1])


def plain_capacity(cluster: Outline | Setup, size: int) -> float:
    """Return the ops/s with values of ``size`` that the slowest machine sustains as a leader, within its TCP window."""
    machines = [cluster.profile.at(site) for site in cluster.sites]
    capacities = [leader_capacity(machine, len(machines), size) for machine in machines]

    rtt_s = 2 * max(map(max, cluster.geography.one_way_ns)) / NS_PER_S
    if size and rtt_s:
        capacities += [machine.window_bytes() / (size * rtt_s) for machine in machines]
    return min(capacity or math.inf for capacity in capacities)
