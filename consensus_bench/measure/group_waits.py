"""The waits that stand in for a site's downtime if there are several groups (docs/guide/groups.md#outages)."""

from typing import TYPE_CHECKING

from consensus_bench.contract.registry import find_protocol, parse_options
from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.measure.operations import ENDLESS_NS, Operations, window_of
from consensus_bench.simulation.groups.fault_writes import has_several_groups
from consensus_bench.simulation.groups.layout import Layout
from consensus_bench.simulation.world_state import Settings

if TYPE_CHECKING:
    from consensus_bench.measure.operations import Integers


def waited_until_ns(operations: Operations, settings: Settings) -> Integers:
    """Like ``ending_ns``, but a failed request waits until its group serves its site again.

    A quiet group may get its next request long after it has recovered, so the wait ends with its last failure at most.
    It is endless if that is in the load's last second, and no response follows.
    """
    import numpy as np

    until_ns = operations.ending_ns.copy()
    has_failed = operations.has_failed
    if not has_failed.any():
        return until_ns

    groups = _groups(operations, settings)
    for site, group in np.unique([operations.site[has_failed], groups[has_failed]], axis=1).T:
        rows = (operations.site == site) & (groups == group)
        same = operations[rows]
        awaited_ns = same.awaited_until_ns[same.has_failed]
        last_failure_ns = same.failed_ns.max()
        is_open = awaited_ns.max() == ENDLESS_NS and last_failure_ns >= window_of(settings).end_ns - NS_PER_S
        until_ns[rows & has_failed] = awaited_ns if is_open else awaited_ns.clip(max=last_failure_ns)
    return until_ns


def longest_wait_ns(operations: Operations, settings: Settings, fault_ns: int) -> int:
    """Return the longest wait after the fault among those that end."""
    until_ns = waited_until_ns(operations, settings)
    is_counted = (fault_ns <= until_ns) & (until_ns < ENDLESS_NS) & ~operations.is_given_up
    return int((until_ns - operations.due_ns)[is_counted].max(initial=0))


def _groups(operations: Operations, settings: Settings) -> Integers:
    import numpy as np

    if not has_several_groups(settings):
        return np.zeros(len(operations), np.int64)
    options = parse_options(find_protocol(settings.protocol), settings.options)
    layout = Layout(settings.geography, options, settings.first_leader)
    return np.array([*map(layout.group_of, operations.key.tolist())])
