"""Network topologies: RTT matrices, site locations and closed-form latencies. inputs/latency/ loads them.

Each name is imported on first use, so that the help of a command loads only what it needs.
"""

from importlib import import_module
from typing import TYPE_CHECKING

_MODULES = {
    "geography": ("FIBRE_KM_PER_MS", "Detour", "distance_km", "fibre_floor_ms", "triangle_violations"),
    "matrix": ("Location", "Topology"),
    "summary": ("Summary", "summarise"),
    "table_format": ("TableFormat",),
}

if TYPE_CHECKING:
    from consensus_bench.topology.geography import FIBRE_KM_PER_MS as FIBRE_KM_PER_MS
    from consensus_bench.topology.geography import Detour as Detour
    from consensus_bench.topology.geography import distance_km as distance_km
    from consensus_bench.topology.geography import fibre_floor_ms as fibre_floor_ms
    from consensus_bench.topology.geography import triangle_violations as triangle_violations
    from consensus_bench.topology.matrix import Location as Location
    from consensus_bench.topology.matrix import Topology as Topology
    from consensus_bench.topology.summary import Summary as Summary
    from consensus_bench.topology.summary import summarise as summarise
    from consensus_bench.topology.table_format import TableFormat as TableFormat
else:
    __all__ = [name for names in _MODULES.values() for name in names]

    def __getattr__(name: str) -> object:
        for module, names in _MODULES.items():
            if name in names:
                return getattr(import_module(f"{__name__}.{module}"), name)
        raise AttributeError(f"module '{__name__}' has no attribute '{name}'")
