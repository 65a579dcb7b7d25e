"""The presets that imitate a real system, and the options with which they predict its throughput."""

from __future__ import annotations

from typing import Any, Final

from consensus_bench.contract.registry import GROUPED

_UNDER_LOAD: Final[dict[str, dict[str, Any]]] = {"raft-etcd": {"batch_size": 100}, "raft-hashicorp": {}}
"""The preset matches etcd's benchmarks only with batching, but its latency and messages at light load only without."""
PRESETS: Final = tuple(_UNDER_LOAD)


def imitates_system(protocol: str) -> bool:
    """Whether ``protocol`` stands for a system, which offers no choice of batching or thrifty quorums."""
    return protocol.removesuffix(GROUPED) in _UNDER_LOAD


def options_under_load(protocol: str) -> dict[str, Any]:
    """Return the options that throughput searches and estimates use, unless the user sets them."""
    return _UNDER_LOAD.get(protocol.removesuffix(GROUPED), {})
