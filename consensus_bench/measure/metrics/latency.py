"""Latency samples and their summary statistics.

Percentiles use the nearest-rank method, so each is an observed latency. weighted.py combines sites and runs.

An operation that starves under load completes only when the load stops, so its latency reflects the length of the run.
If operations are stuck in this way, their latencies are right-censored at the end of the load and the distribution is
estimated as in Kaplan and Meier, "Nonparametric estimation from incomplete observations" (1958). A statistic that grows
with the length of the run is infinite here and "unbounded" in reports. Operations that only wait for a stall to end
are not censored (stalls.py).

A failed operation has an infinite latency. It ranks above all others in a percentile, and makes the mean unbounded.
"""

import math
from collections.abc import Iterable, Sequence
from itertools import pairwise
from typing import TYPE_CHECKING, Final, Literal, NamedTuple, TypeAlias

import msgspec

from consensus_bench.measure.metrics.queue_trend import QueueTrend
from consensus_bench.measure.metrics.stalls import only_stalled
from consensus_bench.measure.operations import Operations, Window

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from consensus_bench.measure.operations import Integers, Mask

Metric: TypeAlias = Literal["commit", "execute"]
METRICS: Final[tuple[Metric, ...]] = ("commit", "execute")
NS_PER_MS: Final = 1_000_000
NS_PER_S: Final = 1_000_000_000
FAILED_NS: Final = 1 << 60
"""The time at which a failed operation is censored. It outlasts every other sample, and so always counts as stuck."""
PERCENTILES: Final = (0.5, 0.9, 0.95, 0.99, 0.999)
ROUNDING: Final = 1e-9
"""Tolerance for floating-point error in survival probabilities."""
STUCK: Final = 5
"""Operations still in flight when the load ends count as stuck if the oldest has waited longer than any completed
operation, and longer than this multiple of the median latency. The second condition is waived if the backlog grows or
too few operations completed to estimate the median."""
GROWTH: Final = 1.1
"""A statistic counts as growing if it exceeds this multiple of its value in the first half of the window."""
MAX_WINDOW_FRACTION: Final = 0.2
"""A run is too short to estimate latencies above this fraction of its measurement window."""
MAX_STUCK_CONTRIBUTION: Final = 0.05
"""The mean latency is reported as unbounded if stuck operations contribute more than this fraction of it."""
HANDFUL: Final = 10
"""So few waiting operations are no queue in a light run. They may each wait for a client timeout."""
_LIGHT_RUN: Final = 100
_OWN_SHORTFALL: Final = 0.5
"""A site or a kind of operation shares in an overload if it falls short by this fraction of what the run does."""
_OWN_GROWTH: Final = 0.25
"""In an overload, a percentile counts as growing if it rises by this fraction of what the mean does."""
_BELOW_P99: Final = (1, 2, 3)
"""The positions of the percentiles that an overload of some sites or keys can leave bounded."""
_STEADY_FAILURES: Final = 0.75
"""Failures are steady if their share in a window's first quarter is at least this fraction of their whole share."""
_SIGNIFICANT: Final = 2
"""A backlog's growth is significant beyond this many standard deviations."""


def rounded(value: float) -> str:
    """Format a number with at least two significant digits: 3,254 and 316, but 1.5 and 0.83."""
    size = float(f"{abs(value):.1e}")  # 9.96 is formatted like 10
    digits = 1 - math.floor(math.log10(size)) if size else 0
    return f"{value:,.{max(0, digits)}f}"


class Latencies(msgspec.Struct, frozen=True):
    """Latency statistics in ms. A value is None without samples, and infinite if it grows with the run's length.

    ``count`` is the number of completed operations, including those that completed after the load ended.
    ``stuck_share`` estimates the fraction of operations that never complete while the load lasts, or that fail.
    """

    count: int
    mean_ms: float | None = None
    p50_ms: float | None = None
    p90_ms: float | None = None
    p95_ms: float | None = None
    p99_ms: float | None = None
    p999_ms: float | None = None
    max_ms: float | None = None
    stuck_share: float | None = None


class LatencySamples(NamedTuple):
    """The latency samples of one or more runs, censored at the end of the load."""

    elapsed_ns: Integers
    """Each operation's latency or, for a censored sample, its time in flight until it was censored."""
    completed: Mask
    """False for a censored sample: the operation was in flight when the load ended, failed, or lost its client."""
    latency_ns: Integers
    """The uncensored latencies of all completed operations."""
    interval_ns: int
    """The length of one run's measurement window."""
    rising: bool
    """Whether the number of operations in flight kept growing in any run."""
    steady: bool
    """Whether each client's consecutive responses were under 1 s apart. If so, high latency is not an outage."""
    half: LatencySamples | None
    """The samples as if the run had ended halfway through the window. They show whether a statistic grows with time."""
    repeats: Integers | None = None
    """For samples from a histogram, the number of operations for which each of ``elapsed_ns`` stands."""
    latency_repeats: Integers | None = None
    """The same for ``latency_ns``."""
    overloaded: bool = False
    """Whether any run failed to carry the rate of these operations. Their latency may hardly show it yet."""
    held_up: bool = False
    """Whether a client waited throughout the window for an earlier operation, and so may have sent no other."""

    @property
    def size(self) -> int:
        """The number of operations, including the censored ones."""
        return len(self.elapsed_ns) if self.repeats is None else int(self.repeats.sum())

    def uncensored(self) -> LatencySamples:
        """Return the final latencies of the completed operations, as if none had been censored."""
        final_ns = self.latency_ns
        final = self._replace(elapsed_ns=final_ns, completed=final_ns >= 0, repeats=self.latency_repeats)
        return final._replace(rising=False, overloaded=False, half=None)


def with_stalls(window: Window, operations: Operations) -> Window:
    """Determine whether a run stalls, or piles up operations. Every table takes that from here.

    Do so before selecting a site, whose operations may wait for another site's stall.
    """
    if window.stalled is not None:
        return window
    issued = operations[operations.due_ns < window.end_ns]
    looks_stalled = only_stalled(issued, window.end_ns, window.start_ns) or _only_retries_wait(operations, window)
    if looks_stalled and not _grows_before_slowest(operations, window):
        return msgspec.structs.replace(window, stalled=True, rising=False)

    queued = _without_steady_failures(operations, window)
    shortfall = QueueTrend(queued, window).shortfall if window.is_open_loop and not window.replayed else 0.0
    rising = _backlog_grows(operations, window)
    return msgspec.structs.replace(window, stalled=False, rising=rising, shortfall=shortfall)


def _without_steady_failures(operations: Operations, window: Window) -> Operations:
    """Omit failures that are as common from the start, as on a path longer than the timeout. They are no backlog.

    In an overload, requests fail only once the queue has grown.
    """
    if not operations.has_failed.any():
        return operations
    quarter_ns = (window.end_ns - window.start_ns) // 4
    first = operations.due_in(Window(window.start_ns, window.start_ns + quarter_ns)).has_failed
    whole = operations.due_in(window).has_failed
    is_steady = len(first) and first.mean() >= _STEADY_FAILURES * whole.mean() and not whole.all()
    return operations[~operations.has_failed] if is_steady else operations


def _only_retries_wait(operations: Operations, window: Window) -> bool:
    """Whether a light run ends with a handful of operations in flight, some retried, and all get their response.

    If a site has only such operations, nothing shows how quick it is otherwise. A client that waits throughout the
    window has none at all, so its wait would go unseen.
    """
    if ((operations.due_ns < window.start_ns) & (operations.answered_ns >= window.end_ns)).any():
        return False

    rows = operations.due_in(window)
    waiting = rows[rows.answered_ns >= window.end_ns]
    is_light = len(rows) < _LIGHT_RUN and len(waiting) <= HANDFUL
    return is_light and bool(rows.is_answered.all() and waiting.is_retried.any())


def latency_samples(operations: Operations, window: Window, metric: Metric) -> LatencySamples:
    """Return the latency samples of the operations that arrived within ``window``, which ends when the load does."""
    held_up = bool(((operations.due_ns < window.start_ns) & (operations.ending_ns >= window.end_ns)).any())
    run = window if window.replayed else with_stalls(window, operations)
    if run.replayed or run.stalled:
        drained = Window(window.start_ns, int(operations.answered_ns.max(initial=window.end_ns)) + 1)
        return _censored_samples(operations, drained, metric, None)._replace(held_up=held_up)

    middle = Window(window.start_ns, (window.start_ns + window.end_ns) // 2)
    half = _censored_samples(operations, middle, metric, None)
    overloaded = run.shortfall > 0 and QueueTrend(operations, window).excess > _OWN_SHORTFALL * run.shortfall
    return _censored_samples(operations, window, metric, half)._replace(overloaded=overloaded, held_up=held_up)


def _censored_samples(
    operations: Operations, window: Window, metric: Metric, half: LatencySamples | None
) -> LatencySamples:
    import numpy as np

    rows = operations.due_in(window)
    due = rows.due_ns
    has_response = rows.is_answered
    end = due + (rows.commit_latency_ns if metric == "commit" else rows.latency_ns)
    completed = has_response & (end < window.end_ns)
    censored_at = np.where(rows.is_given_up, np.minimum(rows.given_up_ns, window.end_ns), window.end_ns)
    return LatencySamples(
        elapsed_ns=np.where(rows.has_failed, FAILED_NS, np.where(completed, end, censored_at) - due),
        completed=completed,
        latency_ns=(end - due)[has_response],
        interval_ns=window.end_ns - window.start_ns,
        rising=half is not None and _backlog_grows(operations, window),
        steady=half is not None and _is_steady(rows[completed]),
        half=half,
    )


def _is_steady(completed: Operations) -> bool:
    import numpy as np

    client = completed.client
    at = completed.answered_ns
    order = np.lexsort((at, client))
    same_client = np.diff(client[order]) == 0
    return bool((np.diff(at[order])[same_client] < NS_PER_S).all())


def _backlog_grows(operations: Operations, window: Window) -> bool:
    """Whether the backlog grows throughout the window, or significantly in each of its last three quarters.

    One site has few operations, so if the whole run's backlog grows, only its growth over the three quarters together
    has to be significant.

    Unlike a ``QueueTrend``, this needs no steady rate, but misses a backlog that is small beside the operations in
    flight.
    """
    import numpy as np

    operations = _without_steady_failures(operations, window)
    in_flight = _in_flight_by_quarter(operations, window)
    if _grows_throughout(operations, window, in_flight):
        return True

    later = in_flight[1:]
    if window.rising and (np.diff(later) > 0).all():
        later = later[[0, -1]]
    return bool((_growth_scores(later) > _SIGNIFICANT).all())


def _grows_before_slowest(operations: Operations, window: Window) -> bool:
    """Whether a queue has grown before the slowest operation arrives. An overload can itself cause an election."""
    rows = operations.measured(window)
    slowest = rows.latency_ns.argmax()
    before = Window(window.start_ns, int(rows.due_ns[slowest]))
    return _grows_throughout(operations, before, _in_flight_by_quarter(operations, before))


def _in_flight_by_quarter(operations: Operations, window: Window) -> Integers:
    """Count the operations in flight at the window's start, and at the end of each quarter."""
    import numpy as np

    due = np.sort(operations.due_ns)
    response_ns = np.sort(operations.answered_ns[operations.is_answered])
    times = np.linspace(window.start_ns, window.end_ns, 5)
    in_flight: Integers = np.searchsorted(due, times) - np.searchsorted(response_ns, times)
    return in_flight


def _grows_throughout(operations: Operations, window: Window, in_flight: Integers) -> bool:
    """Whether a queue grows in every quarter, and significantly in the two weakest together."""
    weakest, second, *_ = sorted(_growth_scores(in_flight))
    piles_up = weakest > 0 and (weakest + second) / math.sqrt(2) > _SIGNIFICANT
    return bool(piles_up) and _later_arrivals_wait_longer(operations, window)


def _later_arrivals_wait_longer(operations: Operations, window: Window) -> bool:
    """They do in a growing queue, but not when they wait for a timeout or for the end of an outage.

    The last quarter is left out, because a queue may drain faster once the load has ended.
    """
    import numpy as np

    times = np.linspace(window.start_ns, window.end_ns, 5, dtype=np.int64).tolist()
    quarters = [operations.measured(Window(start_ns, end_ns)) for start_ns, end_ns in pairwise(times[:-1])]
    if not all(map(len, quarters)):
        return False

    medians_ns = [np.median(rows.latency_ns) for rows in quarters]
    return all(later > GROWTH * earlier for earlier, later in pairwise(medians_ns))


def _growth_scores(counts: Integers) -> NDArray[np.float64]:
    """Return the growth between consecutive Poisson counts, in standard deviations."""
    import numpy as np

    variances = np.maximum(counts[1:] + counts[:-1], 1)
    scores: NDArray[np.float64] = np.diff(counts) / np.sqrt(variances)
    return scores


def pooled(samples: Sequence[LatencySamples]) -> LatencySamples:
    """Pool the samples of several runs."""
    import numpy as np

    halves = [sample.half for sample in samples if sample.half is not None]
    return LatencySamples(
        elapsed_ns=np.concatenate([sample.elapsed_ns for sample in samples]),
        completed=np.concatenate([sample.completed for sample in samples]),
        latency_ns=np.concatenate([sample.latency_ns for sample in samples]),
        interval_ns=samples[0].interval_ns,
        rising=any(sample.rising for sample in samples),
        steady=all(sample.steady for sample in samples),
        half=pooled(halves) if halves else None,
        repeats=_joined([sample.repeats for sample in samples]),
        latency_repeats=_joined([sample.latency_repeats for sample in samples]),
        overloaded=any(sample.overloaded for sample in samples),
        held_up=any(sample.held_up for sample in samples),
    )


def _joined(repeats: Sequence[Integers | None]) -> Integers | None:
    """Either all samples have repeats, or none."""
    import numpy as np

    given = [each for each in repeats if each is not None]
    return np.concatenate(given) if given else None


def survival_curve(
    elapsed_ns: Integers, completed: Mask, repeats: Integers | None = None
) -> tuple[Integers, NDArray[np.float64]]:
    """The sorted samples and the Kaplan-Meier estimate of the survival function at each."""
    import numpy as np

    keys = 2 * elapsed_ns + ~completed  # on ties, completed samples precede censored ones
    ordered = np.sort(keys)
    if repeats is None:
        hazard = 1 / np.arange(len(ordered), 0, -1)
    else:
        ending = repeats[keys.argsort()]
        hazard = ending / ending[::-1].cumsum()[::-1]
    survival: NDArray[np.float64] = np.where(ordered % 2, 1.0, 1 - hazard).cumprod()
    return ordered // 2, survival


def summarise(sample: LatencySamples) -> Latencies:
    """Return the mean and the nearest-rank percentiles. A statistic that grows with the run's length is infinite."""
    if len(sample.elapsed_ns) == 0:
        return Latencies(0)
    import numpy as np

    final = sample.uncensored()
    values, stuck_share = _summary_ms(sample, rising=sample.rising)
    if not stuck_share and len(sample.latency_ns) and not sample.completed.all():  # the final latencies are valid
        values, _ = _summary_ms(final, rising=False)
    if sample.half is not None and len(sample.half.elapsed_ns):
        before, _ = _summary_ms(sample.half, rising=sample.rising)
        long_ms = max(MAX_WINDOW_FRACTION * sample.interval_ns / NS_PER_MS, STUCK * values[1])
        least_rise_ms = _OWN_GROWTH * (values[0] - before[0]) if sample.overloaded else math.inf
        for index, (value, earlier) in enumerate(zip(values, before, strict=True)):
            grows = not value <= GROWTH * earlier < math.inf
            slow = value > long_ms and (stuck_share > 0 or (sample.steady and grows))
            is_overloaded = sample.overloaded and (index not in _BELOW_P99 or not value - earlier < least_rise_ms)
            if slow or is_overloaded or (sample.rising and grows):
                values[index] = math.inf
        values[1:] = np.maximum.accumulate(values[1:]).tolist()  # all higher percentiles are unbounded too
    return Latencies(final.size, *values, stuck_share)  # type: ignore[call-arg]  # one value per field


def weighted_percentiles_ms(
    samples: Sequence[LatencySamples], shares: Sequence[float], percentiles: Iterable[float]
) -> list[float]:
    """Return percentiles of the mixture in which each of ``samples`` has its share, however many operations it has.

    A percentile that falls among stuck operations is infinite. At least one sample must have operations.
    """
    latency_ns, reached = mixture_curve(samples, shares)
    ranks = [int((reached < percentile - ROUNDING).sum()) for percentile in percentiles]
    return [int(latency_ns[rank]) / NS_PER_MS if rank < len(latency_ns) else math.inf for rank in ranks]


def mixture_curve(samples: Sequence[LatencySamples], shares: Sequence[float]) -> tuple[Integers, NDArray[np.float64]]:
    """Return the sorted latencies of ``samples``, and the fraction of their mixture up to each."""
    import numpy as np

    times = []
    masses = []
    total_share = 0.0
    for sample, share in zip(samples, shares, strict=True):
        if not len(sample.elapsed_ns):
            continue
        ordered, survival = _latency_curve(sample)
        times.append(ordered)
        masses.append(-share * np.diff(survival, prepend=1.0))
        total_share += share

    latency_ns = np.concatenate(times)
    order = np.argsort(latency_ns, kind="stable")
    order = order[latency_ns[order] < FAILED_NS]
    return latency_ns[order], np.concatenate(masses)[order].cumsum() / total_share


def _latency_curve(sample: LatencySamples) -> tuple[Integers, NDArray[np.float64]]:
    """Return the ``survival_curve`` of the completed operations or, if some are stuck, of the censored samples."""
    is_censored = not len(sample.latency_ns)
    if not (is_censored or sample.completed.all()):
        _, stuck_share = _summary_ms(sample, rising=sample.rising)
        is_censored = stuck_share > 0
    used = sample if is_censored else sample.uncensored()
    return survival_curve(used.elapsed_ns, used.completed, used.repeats)


def _summary_ms(sample: LatencySamples, *, rising: bool) -> tuple[list[float], float]:
    """Return the mean, percentiles and maximum, and the fraction of stuck operations.

    If the backlog is ``rising``, every operation in flight at the end counts as stuck.
    """
    import numpy as np

    ordered, survival = survival_curve(sample.elapsed_ns, sample.completed, sample.repeats)
    ranks = (-survival).searchsorted([-(1 - percentile + ROUNDING) for percentile in PERCENTILES]).tolist()
    longest_ns = int(ordered[-1])
    unfinished = float(survival[-1])
    median_reached = ranks[0] < len(ordered)
    stuck = unfinished > 0 and (rising or not median_reached or longest_ns > STUCK * int(ordered[ranks[0]]))
    mean_ns = float(-(np.diff(survival, prepend=1.0) * ordered).sum()) + unfinished * longest_ns
    max_ms = math.inf if stuck else longest_ns / NS_PER_MS
    percentiles = [int(ordered[rank]) / NS_PER_MS if rank < len(ordered) else max_ms for rank in ranks]
    mean_ms = math.inf if stuck and unfinished * longest_ns > MAX_STUCK_CONTRIBUTION * mean_ns else mean_ns / NS_PER_MS
    return [mean_ms, *percentiles, max_ms], unfinished if stuck else 0.0
