"""Rejects a scenario whose largest run cannot fit in memory. A run keeps every operation for verification."""

import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.measure.rates import expected_rate, leader_capacity
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.network import Geography
from consensus_bench.simulation.profiles import find_profile

BYTES_PER_OPERATION: Final = 400
"""Memory per operation, measured for Raft with ``python -m benchmarks.memory``. It is deliberately low, to avoid
refusing a run that fits.
"""
BYTES_PER_CLIENT: Final = 1000
BYTES_PER_LINK: Final = 2500
"""Memory per ordered pair of replicas, most of it for the link's random stream. One election of 91 takes 2,900."""


def check_cluster(replicas: int, setting: str) -> None:
    """Raise ``ConfigError`` if the links between the replicas alone are estimated to exceed the memory limit."""
    needed = replicas * (replicas - 1) * BYTES_PER_LINK
    if needed > (limit := memory_limit()):
        raise ConfigError(
            f"too large: {replicas:,} replicas need at least {needed / 1e9:,.1f} GB of memory, and the limit here is "
            f"{limit / 1e9:,.1f} GB; reduce {setting}"
        )


def check_size(scenario: Scenario, geography: Geography) -> None:
    """Raise ``ConfigError`` if a run of ``scenario`` is estimated to exceed the memory limit."""
    check_cluster(len(geography.replicas), "sites")
    limit = memory_limit()
    for settings, (in_flight, operations) in _run_sizes(scenario, geography).items():
        needed = in_flight * BYTES_PER_CLIENT + operations * BYTES_PER_OPERATION
        if needed > limit:
            rounded_count = float(f"{in_flight + operations:.2g}")
            raise ConfigError(
                f"too large: a run of about {rounded_count:,.0f} operations needs at least "
                f"{needed / 1e9:,.1f} GB of memory, and the limit here is {limit / 1e9:,.1f} GB; reduce {settings}"
            )


def _run_sizes(scenario: Scenario, geography: Geography) -> dict[str, tuple[int, float]]:
    """The closed-loop clients and the operations of each kind of run, by the settings that determine them."""
    workload = scenario.workload
    clients = 0 if workload.rate else workload.clients * len(geography.clients)
    profile = find_profile(scenario.profile)
    own_rate = expected_rate(geography, profile, workload)

    load = "rate" if workload.rate else "clients"
    runs = {f"{load} or duration": (clients, own_rate * scenario.duration)}
    if scenario.load_rates:
        capacity = leader_capacity(profile, len(geography.replicas), workload.size_per_key, workload.key_count) or 0.0
        rate = capacity if scenario.load_rates == "auto" else max(scenario.load_rates)
        runs["load_rates or load_duration"] = (0, rate * scenario.load_duration)
    if scenario.conflict_levels and workload.keys == "conflict":
        runs[f"{load} or conflict_duration"] = (clients, own_rate * scenario.conflict_duration)
    return runs


def memory_limit() -> float:
    """The minimum of physical memory, ``ulimit -v`` and the container's limit, in bytes."""
    import psutil

    limits: list[float] = [psutil.virtual_memory().total]
    if sys.platform != "win32":
        import resource

        limits.append(resource.getrlimit(resource.RLIMIT_AS)[0])
        with suppress(OSError, ValueError):  # no container, or "max"
            limits.append(int(Path("/sys/fs/cgroup/memory.max").read_bytes()))
    return min(limit for limit in limits if limit > 0)
