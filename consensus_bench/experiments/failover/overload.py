"""Detects a slight overload before a fault. Its backlog grows too slowly to be significant within a few seconds."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from consensus_bench.experiments.metrics.backlog import backlog
from consensus_bench.experiments.metrics.latency import NS_PER_S, Window

if TYPE_CHECKING:
    from consensus_bench.experiments.metrics.latency import Table
    from consensus_bench.simulation.clock import ProcessGenerator
    from consensus_bench.simulation.world import World

_SHORTEST_NS: Final = NS_PER_S // 2
"""In less time, a burst of arrivals can fill a resource."""
_FULL: Final = 0.95
"""Backpressure keeps the utilization of an overloaded resource just below 1."""


class LoadBeforeFault:
    """Watches ``world``, which must not have started. Only an open loop can exceed the capacity."""

    def __init__(self, world: World) -> None:
        self._full_during: Window | None = None
        fault = world.settings.faults[0]
        if world.settings.workload.rate and not fault.when and fault.time_ns("at") >= world.warmup_ns + _SHORTEST_NS:
            world.env.spawn(self._sample(world, fault.time_ns("at")))

    def _sample(self, world: World, fault_ns: int) -> ProcessGenerator:
        yield world.env.before(fault_ns)
        if any(max(used.cpu, used.network_card) >= _FULL for used in world.usage_so_far()):
            self._full_during = Window(world.warmup_ns, fault_ns)

    def exceeded_capacity(self, table: Table) -> bool:
        """Whether a CPU or NIC was full from the warm-up to the fault, and fewer operations completed than arrived."""
        if self._full_during is None:
            return False
        rates = backlog(table, self._full_during)
        return rates.completed_ops < rates.arrived_ops
