"""Availability metrics per client site.

The availability columns of ``summary.csv`` and of the report are generated from ``SITE_METRICS``, so a new metric needs
only a function and an entry in that mapping. If a run folder lacks a metric's column, the metric is computed
from the stored operations.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from consensus_bench.measure.metrics.definition import FAILURES, TIME, Metric
from consensus_bench.measure.metrics.latency import NS_PER_MS, NS_PER_S
from consensus_bench.measure.operations import ENDLESS_NS, Operations, Window

if TYPE_CHECKING:
    from consensus_bench.measure.operations import Integers, Mask

SLO_NS: Final = NS_PER_S
"""The latency SLO that defines availability."""


class SiteRun(NamedTuple):
    """The input of a metric: the operations of one site (or all sites) in one run, and the measurement window."""

    operations: Operations
    window: Window
    open_loop: bool


def in_time_share(run: SiteRun) -> float | None:
    """Availability under the one-second SLO, or None if there are no operations.

    In an open loop, this is the fraction of operations that met the SLO. An operation whose client crashed within the
    SLO is not counted, and a failed one misses it.

    In a closed loop, even a long outage delays only one operation per client, so counting operations would hide the
    outage. Availability is then 1 minus the fraction of client time spent on operations that missed the SLO.
    """
    import numpy as np

    operations, window, open_loop = run
    due = operations.due_ns
    end = operations.ending_ns
    late = operations.outlasts(SLO_NS)

    if open_loop:
        client_stayed = ~operations.is_given_up
        counted = window.covers(operations.due_ns) & (client_stayed | late)
        if not counted.any():
            return None
        return 1 - int((counted & late).sum()) / int(counted.sum())

    if not len(operations):
        return None
    clients = len(np.unique(operations.client))
    client_time_ns = clients * (window.end_ns - window.start_ns)
    late_in_window_ns = np.minimum(end, window.end_ns)[late] - np.maximum(due, window.start_ns)[late]
    unavailable_ns = int(late_in_window_ns[late_in_window_ns > 0].sum())
    return 1 - unavailable_ns / client_time_ns


def response_gaps(operations: Operations, window: Window) -> tuple[Integers, Integers]:
    """The start and end times of all gaps, sorted and clipped to the window.

    A gap is an interval with at least one operation in flight and no response.
    """
    import numpy as np

    due = np.maximum(operations.due_ns, window.start_ns)
    end = np.minimum(operations.awaited_until_ns, window.end_ns)
    in_window: Mask = end > due
    order = np.argsort(due[in_window], kind="stable")
    due = due[in_window][order]
    end = end[in_window][order]
    if not len(due):
        return due, end

    busy_until = np.maximum.accumulate(end)
    before_idle = np.flatnonzero(due[1:] > busy_until[:-1])  # operations that precede an idle period
    idle_starts = busy_until[before_idle]
    idle_ends = due[before_idle + 1]

    response_ns = operations.answered_ns[in_window]
    responses = response_ns[window.covers(response_ns)]
    first_arrival = due[:1]
    last_end = busy_until[-1:]
    boundaries = np.sort(np.concatenate([responses, first_arrival, idle_ends, idle_starts, last_end]))
    boundaries = boundaries[np.diff(boundaries, prepend=-1) > 0]  # deduplicate; faster than np.unique

    starts = boundaries[:-1]
    ends = boundaries[1:]
    in_flight = ~np.isin(starts, idle_starts)
    return starts[in_flight], ends[in_flight]


def whole_gaps(operations: Operations, window: Window) -> tuple[Integers, Integers]:
    """Like ``response_gaps``, but a gap that is open at the end of the window runs to the next response.

    It ends earlier if the waiting clients crash. If neither happens, it stays clipped and is a lower bound.
    """
    import numpy as np

    begin, end = response_gaps(operations, window)
    if not len(end) or end[-1] < window.end_ns or _serves_to_the_end(operations, window):
        return begin, end

    response_ns = operations.answered_ns
    next_response_ns = response_ns[response_ns >= window.end_ns].min(initial=ENDLESS_NS)
    idle_ns = operations.awaited_until_ns[operations.due_ns < window.end_ns].max()
    closed_ns = min(next_response_ns, idle_ns)
    if closed_ns == ENDLESS_NS:
        return begin, end
    return begin, np.append(end[:-1], closed_ns)


def _serves_to_the_end(operations: Operations, window: Window) -> bool:
    """Whether the window's last second has requests, and all of them got their responses in it.

    An older request may still wait for its client's timeout. That is no gap: the site is quiet for lack of load. While
    some clients wait like that, as at a crashed replica, it is enough that others are served.
    """
    due_ns = operations.due_ns
    is_old = due_ns <= window.end_ns - SLO_NS
    is_latest = ~is_old & (due_ns < window.end_ns)
    has_ended = (operations.ending_ns < window.end_ns) & ~operations.has_failed
    if not has_ended[is_old].all():
        return bool(has_ended[is_latest].any())
    return bool(is_latest.any() and has_ended[is_latest].all())


def silence_ms(run: SiteRun) -> float:
    """The longest gap between responses while an operation was in flight. If it never ends, this is a lower bound."""
    begin, end = whole_gaps(run.operations, run.window)
    return int((end - begin).max(initial=0)) / NS_PER_MS


def unanswered(run: SiteRun) -> int:
    """The number of operations without a response. It includes the failed ones, but not those of crashed clients."""
    return int(run.operations.is_lost.sum())


def given_up(run: SiteRun) -> int:
    """The number of operations that were in flight when their clients crashed."""
    return int(run.operations.is_given_up.sum())


def mean(values: Sequence[float]) -> float:
    """The unweighted mean."""
    return sum(values) / len(values)


class SiteMetric(msgspec.Struct, frozen=True):
    """The definition of a metric.

    ``of`` computes it for one run and returns None if there is nothing to measure. ``over_runs`` aggregates several
    runs. A metric with a ``heading`` appears in the report's tables, and ``meaning`` explains it there. Only with
    a ``metric``, which states its unit and direction, can it be limited.
    """

    of: Callable[[SiteRun], float | None]
    over_runs: Callable[[Sequence[float]], float]
    heading: str = ""
    meaning: str = ""
    metric: Metric | None = None
    cell: type = float


SITE_METRICS: Final[Mapping[str, SiteMetric]] = {
    "in_time_share": SiteMetric(
        in_time_share,
        mean,
        "within 1 s",
        "Within 1 s: the share of operations with a response within 1 s. In a closed loop, it is the share of client "
        "time not spent on operations that took longer than 1 s.",
        Metric("", "higher"),
    ),
    "silence_ms": SiteMetric(
        silence_ms,
        max,
        "max gap ms",
        "Max gap: the longest time without a response at the site while an operation was in flight.",
        TIME,
    ),
    "unanswered": SiteMetric(unanswered, sum, metric=FAILURES, cell=int),
    "given_up": SiteMetric(given_up, sum, cell=int),
}
"""The metrics by column of ``summary.csv``. A name ends in its unit, ``_ms`` or ``_share``, unless it is a count."""

type Values = dict[str, float | None]


def site_metrics(operations: Operations, window: Window, *, open_loop: bool) -> Values:
    """Compute all metrics for the operations of one site, or all sites, in one run."""
    return {name: metric.of(SiteRun(operations, window, open_loop)) for name, metric in SITE_METRICS.items()}


def over_runs(found: Sequence[Values]) -> Values:
    """Aggregate the metrics of several runs."""
    values = {name: [value for run in found if (value := run[name]) is not None] for name in SITE_METRICS}
    return {name: SITE_METRICS[name].over_runs(samples) if samples else None for name, samples in values.items()}
