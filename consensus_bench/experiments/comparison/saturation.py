"""Finds the protocols that a closed loop saturates. Their latency is only the clients divided by their capacity."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from consensus_bench.experiments.config.rates import light_clients
from consensus_bench.experiments.config.run_list import Run, expected_utilization, rate_of
from consensus_bench.experiments.runs.measure import Numbers, Result
from consensus_bench.experiments.runs.probes import RESOURCES_THAT_LIMIT
from consensus_bench.simulation.world import Settings

LIGHT_LOAD: Final = "light_load"
"""The name of the scenario's workload with fewer clients, which a saturated comparison adds."""
LIGHT_COLUMN: Final = "light_clients"
_SATURATED: Final = 0.9
"""A closed loop leaves even its bottleneck idle at times, while all its clients wait for the same fsync."""


def relieving_clients(settings: Settings, numbers: Numbers) -> int | None:
    """If a closed loop has saturated the run, return its ``light_clients``."""
    workload = settings.workload
    if workload.rate or workload.keys == "trace":
        return None
    if settings.has_faults and expected_utilization(settings) < _SATURATED:  # a slowed machine was asked for
        return None

    lagging = {replica for replica, lag in enumerate(numbers.lags) if lag.grows}  # these do not set the pace
    pacing = [usage for replica, usage in enumerate(numbers.usage) if replica not in lagging]
    if not any(usage.limiting(resource) >= _SATURATED for usage in pacing for resource in RESOURCES_THAT_LIMIT):
        return None

    one_client = replace(settings, workload=replace(workload, clients=1))
    client_ops = max(rate_of(one_client), numbers.throughput_ops / workload.clients)
    return light_clients(numbers.throughput_ops, client_ops)


def saturated_protocols(runs: Iterable[Run], results: Mapping[str, Result]) -> dict[str, int]:
    """Return the fewest ``relieving_clients`` of each protocol that is saturated in any of its finished runs."""
    found: dict[str, int] = {}
    for run in runs:
        numbers = results[run.key].numbers if run.key in results else None
        clients = relieving_clients(run.settings, numbers) if numbers else None
        if clients is not None:
            found[run.protocol] = min(clients, found.get(run.protocol, clients))
    return found
