"""Finds the protocols that a closed loop saturates. Their latency is only the clients divided by their capacity."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec.structs import replace

from consensus_bench.experiments.config.rates import light_clients
from consensus_bench.experiments.config.run_list import Run, expected_utilization, rate_of
from consensus_bench.experiments.runs.measure import Numbers, Result
from consensus_bench.experiments.runs.probes import RESOURCES_THAT_LIMIT
from consensus_bench.simulation.world_state import Settings

LIGHT_LOAD: Final = "light_load"
"""The name of the scenario's workload with fewer clients, which a saturated comparison adds."""
LIGHT_COLUMN: Final = "light_clients"
_SATURATED: Final = 0.9
_BUSY: Final = 0.75
_QUEUEING: Final = 2.0
"""Clients that wait for the same fsync leave even their bottleneck idle at times. So a resource that is only ``_BUSY``
counts too, if operations take this many times as long as on idle machines."""


def relieving_clients(settings: Settings, numbers: Numbers) -> int | None:
    """If a closed loop has saturated the run, return its ``light_clients``."""
    workload = settings.workload
    if workload.rate or workload.keys == "trace":
        return None
    if settings.has_faults and expected_utilization(settings) < _SATURATED:  # a slowed machine was asked for
        return None

    lagging = {replica for replica, lag in enumerate(numbers.lags) if lag.grows}  # these do not set the pace
    pacing = [usage for replica, usage in enumerate(numbers.usage) if replica not in lagging]
    utilization = max((usage.limiting(name) for usage in pacing for name in RESOURCES_THAT_LIMIT), default=0.0)

    client_ops = numbers.throughput_ops / workload.clients
    idle_client_ops = rate_of(replace(settings, workload=replace(workload, clients=1)))
    is_queueing = idle_client_ops >= _QUEUEING * client_ops
    if utilization < (_BUSY if is_queueing else _SATURATED):
        return None
    return light_clients(numbers.throughput_ops, max(client_ops, idle_client_ops))


def saturated_protocols(runs: Iterable[Run], results: Mapping[str, Result]) -> dict[str, int]:
    """Return the fewest ``relieving_clients`` of each protocol that is saturated in any of its finished runs."""
    found: dict[str, int] = {}
    for run in runs:
        numbers = results[run.key].numbers if run.key in results else None
        clients = relieving_clients(run.settings, numbers) if numbers else None
        if clients is not None:
            found[run.protocol] = min(clients, found.get(run.protocol, clients))
    return found
