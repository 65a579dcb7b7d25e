"""Whether a cluster that responds again after a fault has really recovered (docs/guide/measures.md#end-states)."""

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, Literal, TypeAlias

from consensus_bench.measure.metrics.deadline import longer_path_ms
from consensus_bench.measure.metrics.latency import HANDFUL, NS_PER_MS, NS_PER_S
from consensus_bench.measure.operations import Operations, Window
from consensus_bench.simulation.groups.fault_writes import FIRST_KEY
from consensus_bench.simulation.outage_probes import FIRST_PROBE_KEY

if TYPE_CHECKING:
    from consensus_bench.measure.operations import Mask

EndState: TypeAlias = Literal["recovered", "slower", "backlogged", "unsettled", "unstable", "down"]
STEADY_STATES: Final = ("recovered", "slower")
"""Only these have a latency afterwards."""
_LEAST_CHANGE: Final = 0.1
_LEAST_CHANGE_MS: Final = 20
_STANDARD_ERRORS: Final = 3
_SLOPE_ERRORS: Final = 5
"""More than ``_STANDARD_ERRORS``, because a slope rests on few batches, and neighbouring ones are correlated."""
_FEWEST_BATCHES: Final = 6
_LEAST_UNSERVED: Final = 0.03
_STEP_FACTOR: Final = 15
"""A change between two batches is a step if it exceeds the median change by this factor."""
_BACKLOG_FACTOR: Final = 1.5
"""A backlog remains if the latency exceeds this multiple of its final value."""
SHORTEST_TREND_NS: Final = 3 * NS_PER_S


def end_state(
    operations: Operations,
    before: Window,
    after: Window,
    rtt_ms: float,
    *,
    open_loop: bool,
    cycle_ns: int = 0,
    down_ns: int = 0,
) -> EndState:
    """Judge the operations of the sites that are not down. ``after`` begins with the last fault.

    A recovered cluster may take a longer path, on which ``rtt_ms`` is the longest fault-free round trip. Above that
    latency, the trend since the middle of ``after`` decides. Any backlog grows during an outage, so the trend also
    leaves out the first ``down_ns`` of ``after``.

    It compares single seconds, or whole cycles of a fault that recurs every ``cycle_ns``.
    """
    span_ns = cycle_ns * math.ceil(NS_PER_S / cycle_ns) if cycle_ns else NS_PER_S
    middle_ns = (after.start_ns + after.end_ns) // 2
    operations = without_lone_retries(operations, Window(middle_ns, after.end_ns))
    last = _latest(operations, after.end_ns, span_ns)

    limit_ms = longer_path_ms(operations, before, rtt_ms)
    if _mean_ms(last) <= limit_ms:
        return "recovered"
    if cycle_ns and _catches_up(last, limit_ms):
        return "slower"
    resumed_ns = after.start_ns + down_ns
    if after.end_ns - resumed_ns < max(SHORTEST_TREND_NS, 2 * span_ns):
        return "unsettled"

    middle_ns = max(middle_ns, resumed_ns + span_ns)
    ends_ns = _batch_ends(Window(middle_ns - span_ns, after.end_ns), span_ns if cycle_ns else 0)
    has_batches = len(ends_ns) >= _FEWEST_BATCHES
    if open_loop and len(operations.due_in(Window(middle_ns, after.end_ns))) <= HANDFUL:  # too few for a trend
        return "unsettled"
    if open_loop and has_batches and _falls_behind(operations, ends_ns):
        return "backlogged"

    trend = latency_trend(_latest(operations, middle_ns, span_ns), last)
    if trend and has_batches and _only_fluctuates(operations, ends_ns):
        return "slower"
    if trend > 0 and open_loop:
        return "backlogged"
    return "unsettled" if trend < 0 or math.isinf(_mean_ms(last)) else "slower"


def _batch_ends(window: Window, cycle_ns: int) -> range:
    """Divide ``window`` into batches of equal length, or into whole cycles."""
    length_ns = window.end_ns - window.start_ns
    batch_ns = cycle_ns or min(NS_PER_S, length_ns // _FEWEST_BATCHES)
    return range(window.start_ns + length_ns % batch_ns + batch_ns, window.end_ns + 1, batch_ns)


def _falls_behind(operations: Operations, ends_ns: range) -> bool:
    """Whether the backlog grows steadily. The latencies can hide that, because retries reorder a long queue."""
    backlogs = [_backlog(operations, end_ns) for end_ns in ends_ns]
    offered = len(operations.due_in(Window(ends_ns[0], ends_ns[-1])))
    return backlogs[-1] - backlogs[0] > _LEAST_UNSERVED * offered and _has_slope(backlogs)


def _only_fluctuates(operations: Operations, ends_ns: range) -> bool:
    """Whether the batches' mean latencies show neither a slope nor a step.

    Operations that share an fsync or a round are not independent, so two seconds can differ widely by chance.
    """
    import numpy as np

    means_ms = [_mean_ms(_latest(operations, end_ns, ends_ns.step)) for end_ns in ends_ns]
    if math.inf in means_ms:
        return False
    changes_ms = np.abs(np.diff(means_ms))
    has_step = changes_ms.max() > _STEP_FACTOR * np.median(changes_ms)
    return not has_step and not _has_slope(means_ms)


def _backlog(operations: Operations, at_ns: int) -> int:
    is_open = ~operations.is_answered | (operations.answered_ns >= at_ns)
    return int((is_open & (operations.due_ns < at_ns)).sum())


def _has_slope(values: Sequence[float]) -> bool:
    import numpy as np

    (slope, _), covariance = np.polyfit(range(len(values)), values, 1, cov=True)
    return bool(abs(slope) >= _SLOPE_ERRORS * math.sqrt(covariance[0, 0]))


def latency_trend(earlier: Operations, later: Operations, least: float = _LEAST_CHANGE) -> int:
    """Return 1 if the ``later`` operations take significantly longer on average, -1 if shorter, and otherwise 0.

    The change must also exceed the share ``least`` of the earlier mean.
    """
    if not len(earlier) or not len(later):
        return 0
    if math.isinf(_mean_ms(later)):
        return 1
    if math.isinf(_mean_ms(earlier)):
        return -1

    change_ms = _mean_ms(later) - _mean_ms(earlier)
    error_ms = math.sqrt(sum(rows.latency_ns.var() / len(rows) for rows in (earlier, later))) / NS_PER_MS
    if abs(change_ms) <= max(least * _mean_ms(earlier), _LEAST_CHANGE_MS, _STANDARD_ERRORS * error_ms):
        return 0
    return 1 if change_ms > 0 else -1


def drained_ns(operations: Operations, window: Window) -> int:
    """Return when a backlog at the start of ``window`` has drained, or its end if no two seconds show that."""

    def second_from(start_ns: int) -> Operations:
        return operations.due_in(Window(start_ns, start_ns + NS_PER_S))

    last_ns = window.end_ns - NS_PER_S
    first, middle, last = map(second_from, (window.start_ns, (window.start_ns + last_ns) // 2, last_ns))
    if not _BACKLOG_FACTOR * _mean_ms(last) < _mean_ms(first) < math.inf:
        drains_slowly = latency_trend(first, middle, 0) == latency_trend(middle, last, 0) == -1
        return window.end_ns if drains_slowly else window.start_ns
    starts_ns = range(window.start_ns, last_ns - NS_PER_S + 1, NS_PER_S // 2)
    return next((at_ns for at_ns in starts_ns if latency_trend(second_from(at_ns), last, 0) >= 0), window.end_ns)


def are_probes(operations: Operations) -> Mask:
    """Mark the probe requests that were added to a light load."""
    keys = operations.key
    return (keys >= FIRST_PROBE_KEY) & (keys < FIRST_KEY)


def without_lone_retries(operations: Operations, window: Window) -> Operations:
    """Leave out the only retry or failure in ``window`` of a client that is otherwise served.

    Such a client tries a nearer replica at growing intervals, and the last try may fall at the end of the trial. Beside
    probe requests, the workload's clients are so quiet that even their first try may.
    """
    import numpy as np

    client = operations.client
    is_served = window.covers(operations.due_ns) & operations.is_answered
    is_retried = (is_served & operations.is_retried) | (window.covers(operations.due_ns) & operations.has_failed)
    retrying, retries = np.unique(client[is_retried], return_counts=True)
    lone = np.intersect1d(retrying[retries == 1], client[is_served & ~is_retried])
    is_probe = are_probes(operations)
    is_quiet = is_probe.any() & ~is_probe
    return operations[~(is_retried & (np.isin(client, lone) | is_quiet))]


def _catches_up(cycle: Operations, limit_ms: float) -> bool:
    """Whether the latency is back within ``limit_ms`` for a quarter of the operations of a ``cycle``."""
    import numpy as np

    quarters = [cycle[rows] for rows in np.array_split(cycle.due_ns.argsort(), 4)]
    return any(len(rows) and _mean_ms(rows) <= limit_ms for rows in quarters)


def _latest(operations: Operations, end_ns: int, span_ns: int) -> Operations:
    """Return the operations that were issued in the ``span_ns`` up to the last one before ``end_ns``."""
    due_ns = operations.due_ns
    last_ns = int(due_ns[due_ns < end_ns].max(initial=0))
    return operations.due_in(Window(last_ns - span_ns, end_ns))


def _mean_ms(operations: Operations) -> float:
    """The mean latency, which is infinite if an operation got no response, and 0 without operations."""
    if not operations.is_answered.all():
        return math.inf
    return float(operations.latency_ns.mean()) / NS_PER_MS if len(operations) else 0.0
