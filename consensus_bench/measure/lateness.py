"""The late requests of a site after a fault, and for how long they stand.

See docs/reference/ranking.md#the-verdict-on-a-fault.
"""

from typing import TYPE_CHECKING, Final, NamedTuple

from consensus_bench.measure.metrics.deadline import Observation, are_late, ordinary_ns
from consensus_bench.measure.metrics.end_state import are_probes
from consensus_bench.measure.metrics.latency import NS_PER_MS, NS_PER_S
from consensus_bench.measure.metrics.periods import MIN_EXTRA_GAP_MS, Periods
from consensus_bench.measure.operations import Operations, Window
from consensus_bench.simulation.groups.fault_writes import FIRST_KEY

if TYPE_CHECKING:
    from consensus_bench.measure.operations import Integers

AFTERMATH_S: Final = 5
"""Under a fault that ends, the rise in latency covers this time after it and after the last outage."""


class Lateness(NamedTuple):
    """What the requests of one site show, beyond the gaps between their responses."""

    late_ms: float
    """The time for which its late requests stand, outside its outages."""
    late_at_end_share: float
    """The share of the trial's last second for which they stand."""
    served_ms: float | None
    """The mean latency of the requests from the fault until it is over that are neither late nor in an outage."""
    group_waits_ms: float
    """The sum of the long waits of its writes at the fault. Only several groups get such writes."""


def lateness(operations: Operations, outages: Periods, seen: Observation, over_ns: int) -> Lateness:
    """Measure the ``operations`` of a site that has these ``outages``, under a fault that is over at ``over_ns``."""
    import numpy as np

    window = seen.window
    own = operations[(operations.due_ns < window.end_ns) & (operations.key < FIRST_KEY)]
    is_late = are_late(own, seen)
    streams = np.zeros(len(own), np.int64) if seen.open_loop else own.client
    stream_count = max(1, len(np.unique(streams)))
    starts_ns = own.due_ns[is_late]
    ends_ns = _next_requests_ns(own.due_ns, streams, window.end_ns)[is_late]
    at_end_ns = (ends_ns - starts_ns.clip(min=window.end_ns - NS_PER_S)).clip(min=0)

    writes = operations[operations.key >= FIRST_KEY]
    waits_ns = writes.ending_ns.clip(max=window.end_ns) - writes.due_ns
    is_long = waits_ns > ordinary_ns(own, seen.before) + MIN_EXTRA_GAP_MS * NS_PER_MS
    return Lateness(
        late_ms=_outside_ns(outages, *_as_missed(starts_ns, ends_ns, own, seen)) / stream_count / NS_PER_MS,
        late_at_end_share=int(at_end_ns.sum()) / stream_count / NS_PER_S,
        served_ms=_served_ms(own[~is_late & own.is_answered].due_in(Window(seen.fault_ns, over_ns)), outages),
        group_waits_ms=int(waits_ns[is_long].sum()) / NS_PER_MS,
    )


def _as_missed(starts_ns: Integers, ends_ns: Integers, own: Operations, seen: Observation) -> tuple[Integers, Integers]:
    """Shift the times between requests to when their responses are missed, because an outage counts from then.

    The next request of a closed loop already follows a response.
    """
    import numpy as np

    earlier = own[own.is_answered & (own.answered_ns < seen.fault_ns)]
    usual_ns = int(np.median(earlier.latency_ns)) if len(earlier) else 0
    starts_ns = (starts_ns + usual_ns).clip(max=seen.window.end_ns)
    return starts_ns, (ends_ns + usual_ns if seen.open_loop else ends_ns).clip(starts_ns, seen.window.end_ns)


def _outside_ns(outages: Periods, starts_ns: Integers, ends_ns: Integers) -> int:
    within_ns = sum(int((ends_ns.clip(*period) - starts_ns.clip(*period)).sum()) for period in outages)
    return int((ends_ns - starts_ns).sum()) - within_ns


def _next_requests_ns(due_ns: Integers, streams: Integers, end_ns: int) -> Integers:
    """Return for each request when the next one of its stream is due, or ``end_ns`` for the last."""
    import numpy as np

    order = np.lexsort((due_ns, streams))
    has_next = streams[order[:-1]] == streams[order[1:]]
    next_ns = np.full(len(due_ns), end_ns, np.int64)
    next_ns[order[:-1][has_next]] = due_ns[order[1:][has_next]]
    return next_ns


def _served_ms(answered: Operations, outages: Periods) -> float | None:
    """Probe requests never conflict, so they count only if the workload has no request outside the ``outages``."""
    for start_ns, end_ns in outages:
        answered = answered[(answered.due_ns >= end_ns) | (answered.answered_ns <= start_ns)]
    own = answered[~are_probes(answered)]
    counted = own if len(own) else answered
    return float(counted.latency_ns.mean()) / NS_PER_MS if len(counted) else None
