"""How long a key stops while its site serves others. Like a site, it is down until its next response."""

import math

from consensus_bench.measure.metrics.deadline import Observation
from consensus_bench.measure.metrics.latency import NS_PER_MS, NS_PER_S
from consensus_bench.measure.operations import ENDLESS_NS, Operations
from consensus_bench.simulation.operations import NEVER


def key_wait_ms(operations: Operations, site: int, seen: Observation, least_ms: float) -> float:
    """Return the longest wait at ``site`` after the fault if a key has stopped there, and otherwise 0.

    A key has stopped if a committed operation waited for over ``least_ms`` to execute. A failed one shows no commit,
    so it counts if it waited that long for a key that another client uses. ``operations`` are those of all sites.
    """
    own = operations[(operations.site == site) & (operations.ending_ns >= seen.fault_ns)]
    failed_ms = _longest_failure_ms(operations, site, seen)
    is_held = (own.committed_ns != NEVER) & (own.execution_delay_ns > least_ms * NS_PER_MS)
    if not is_held.any() and failed_ms <= least_ms:
        return 0.0
    if (own.ending_ns == ENDLESS_NS).any():
        return math.inf
    return max(failed_ms, int((own.ending_ns - own.due_ns).max()) / NS_PER_MS)


def _longest_failure_ms(operations: Operations, site: int, seen: Observation) -> float:
    """Return the longest time from a failed request of ``site`` to the next response on its key, if that is shared.

    Without such a response, the key is down until its last failure, or for good if that is in the load's last second.
    """
    import numpy as np

    longest_ms = 0.0
    is_counted = (operations.site == site) & (operations.failed_ns >= seen.fault_ns)
    keys, uses = np.unique(operations.key, return_counts=True)
    for key in np.intersect1d(operations.key[is_counted], keys[uses > 1]).tolist():
        is_same = operations.key == key
        same = operations[is_same]
        if len(np.unique(same.client)) == 1:
            continue
        until_ns = same.awaited_until_ns[is_counted[is_same]]
        last_failure_ns = int(same.failed_ns.max())
        if (until_ns == ENDLESS_NS).any() and last_failure_ns >= seen.window.end_ns - NS_PER_S:
            return math.inf
        waits_ns = np.where(until_ns == ENDLESS_NS, last_failure_ns, until_ns) - same.due_ns[is_counted[is_same]]
        longest_ms = max(longest_ms, int(waits_ns.max()) / NS_PER_MS)
    return longest_ms
