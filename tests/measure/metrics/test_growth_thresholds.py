"""Both sides of each threshold that tells a steady run from a backlog, a lag or an unbounded latency."""

from math import inf

import numpy as np
import pytest
from msgspec.structs import astuple
from operation_tables import GET, MS, every, joined, operations, window

from consensus_bench.measure.metrics.backlog import backlog
from consensus_bench.measure.metrics.lag import Lag, lags
from consensus_bench.measure.metrics.latency import (
    LatencySamples,
    latency_samples,
    summarise,
    weighted_percentiles_ms,
    with_stalls,
)
from consensus_bench.measure.metrics.stalls import only_stalled
from consensus_bench.measure.metrics.weighted import weighted_in_run, weighted_over_runs
from consensus_bench.simulation.fault_free_world import Progress


def queueing(rate, queued):
    """The lengths of the queue are evenly spaced over the window, from 1 s to 11 s."""
    times_s = np.linspace(1, 11, len(queued))
    served = rate * times_s - queued
    numbers = np.arange(11 * rate)
    served_s = np.interp(numbers, [0, *served, 20 * rate], [0, *times_s, 31])
    return backlog(operations(1000 * numbers / rate, 1000 * served_s + 10), window(1000, 11_000))


def zigzag(height):
    """A growth of 200, around which the standard deviation is ``height / sqrt(12)``."""
    return np.linspace(0, 200, 9) + height * (np.arange(9) % 2)


@pytest.mark.parametrize(
    ("rate", "queued", "grows"),
    [
        (1000, [0, 95], False), (1000, [0, 105], True),  # 1 % of the arrivals
        (50, [0, 9], False), (50, [0, 11], True),  # 10 operations
        (1000, zigzag(370), False), (1000, zigzag(320), True),  # two standard deviations
        (1000, [0, 900, 900], False), (1000, [0, 1100, 1100], True),  # a ramp-up stays below 10 % of the arrivals
        (1000, [0, 700, 790], False), (1000, [0, 700, 810], True),  # and falls to a quarter of the mean slope
    ],
)  # fmt: skip
def test_a_backlog_grows_beyond_each_threshold(rate, queued, grows):
    assert queueing(rate, queued).grows is grows


def test_a_backlog_has_the_rates_of_arrivals_and_completions():
    assert astuple(queueing(200, [0, 500])) == pytest.approx((200, 150, True, False), rel=0.002)


@pytest.mark.parametrize(
    ("arrivals", "served", "others_served", "starves"),
    [(20, 4, 10, True), (20, 5, 10, False), (19, 0, 10, False), (20, 2, 5, True), (20, 3, 5, False)],
)
def test_a_key_starves_below_a_quarter_of_the_others_share(arrivals, served, others_served, starves):
    def key(number, count, answered):
        return operations([100] * count, [200] * answered + [None] * (count - answered), key=number)

    assert backlog(joined(key(7, arrivals, served), key(3, 10, others_served)), window(0, 1000)).starves_key is starves


@pytest.mark.parametrize(
    ("per_step", "behind", "grows"),
    [
        (100, lambda n: 2.9 * n, False), (100, lambda n: 3.1 * n, True),  # 3 % of 2,000 commands
        (10, lambda n: 0.45 * n, False), (10, lambda n: 0.55 * n, True),  # 10 commands
        (100, lambda n: 400 + 3.9 * n, False), (100, lambda n: 400 + 4.1 * n, True),  # 4 * sqrt(400)
        (100, lambda n: 40 * (n % 2) + 3.9 * n, False), (100, lambda n: 40 * (n % 2) + 4.1 * n, True),  # 4 * 20
        (100, lambda n: min(5 * n, 21 + 2.9 * n), False), (100, lambda n: min(5 * n, 19 + 3.1 * n), True),  # 30 of late
    ],
)  # fmt: skip
def test_a_lag_grows_beyond_each_threshold(per_step, behind, grows):
    executed = [[500 + per_step * n, 500 + per_step * n - behind(n)] for n in range(21)]
    samples = [Progress(n * 100 * MS, counts, [0, 0], [0, 0]) for n, counts in enumerate(executed)]
    assert lags(samples)[1] == Lag(round(behind(20)), grows)


@pytest.mark.parametrize(("restart", "grows"), [(6, True), (7, False), (8, True)])
def test_a_lag_needs_eight_samples_without_a_restart(restart, grows):
    samples = [Progress(n * 100 * MS, [100 * n, 90 * n], [0, 0], [0, int(n >= restart)]) for n in range(14)]
    assert lags(samples)[1] == Lag(130, grows)


def test_a_lag_that_a_restart_ends_does_not_count():
    samples = [Progress(n * 100 * MS, [100 * n, 90 * n], [0, 0], [0, 0]) for n in range(14)]
    assert lags([*samples, Progress(1400 * MS, [1400, 1400], [0, 0], [0, 1])])[1] == Lag(0, False)


def samples(completed_ms, waiting_ms=(), *, earlier=None, rising=False, steady=True):
    """The samples of a window of 10 s. ``earlier`` are the latencies of its first half."""
    elapsed = MS * np.array([*completed_ms, *waiting_ms], np.int64)
    completed = np.arange(len(elapsed)) < len(completed_ms)
    half = earlier and samples(earlier)
    return LatencySamples(elapsed, completed, elapsed[completed], 10_000 * MS, rising, steady, half)


def test_each_percentile_is_the_nearest_rank():
    assert astuple(summarise(samples(range(1000, 0, -1)))) == pytest.approx(
        (1000, 500.5, 500, 900, 950, 990, 999, 1000, 0)
    )
    assert astuple(summarise(samples([]))) == (0, *[None] * 8)


@pytest.mark.parametrize(
    ("waited_ms", "mean_ms", "max_ms", "stuck_share"),
    [(500, 100, 100, 0), (501, 104.01, inf, 0.01), (521, 104.21, inf, 0.01), (522, inf, inf, 0.01)],
)
def test_an_operation_is_stuck_after_five_medians_and_may_be_5_percent_of_the_mean(
    waited_ms, mean_ms, max_ms, stuck_share
):
    sample = samples([100] * 99, [waited_ms])
    found = summarise(sample)
    assert (found.mean_ms, found.max_ms, found.stuck_share) == pytest.approx((mean_ms, max_ms, stuck_share))
    assert weighted_percentiles_ms([sample], [1], [0.995]) == [max_ms]


@pytest.mark.parametrize(
    ("median", "earlier", "longest", "run", "is_unbounded"),
    [
        (100, 1000, 2000, {}, False), (100, 1000, 2001, {}, True),  # a fifth of the window
        (500, 1000, 2500, {}, False), (500, 1000, 2501, {}, True),  # five medians
        (100, 3000, 3300, {}, False), (100, 3000, 3301, {}, True),  # 10 % of growth
        (100, 1000, 5000, {"steady": False}, False),  # an outage
        (100, 200, 220, {"rising": True}, False), (100, 200, 221, {"rising": True}, True),
    ],
)  # fmt: skip
def test_a_long_latency_is_unbounded_if_it_grows_with_the_run(median, earlier, longest, run, is_unbounded):
    found = summarise(samples([median] * 99 + [longest], earlier=[median] * 49 + [earlier], **run))
    assert (found.p50_ms, found.max_ms) == (median, inf if is_unbounded else longest)


@pytest.mark.parametrize(
    ("in_flight", "whole_run_rises", "rises"),
    [
        ([0, 5, 14, 27], False, True), ([0, 4, 14, 27], False, False), ([0, 5, 14, 26], False, False),
        ([1, 2, 3, 7], True, True), ([1, 2, 3, 6], True, False), ([1, 1, 3, 20], True, False),
        ([120, 210, 260, 280], False, False),  # lost requests, which delay no others
    ],
)  # fmt: skip
def test_the_operations_in_flight_rise_by_two_standard_deviations(in_flight, whole_run_rises, rises):
    due = np.repeat([1500, 2500, 3500, 4500], np.diff(in_flight, prepend=0))
    table = joined(operations(due, [None] * len(due)), every(500, 1000, 5000, 10))
    assert latency_samples(table, window(1000, 5000, stalled=False, rising=whole_run_rises), "execute").rising is rises
    assert with_stalls(window(1000, 5000), table).rising is (rises and not whole_run_rises)


@pytest.mark.parametrize(
    ("in_flight", "rises"),
    [
        ([120, 210, 260, 280], True), ([120, 210, 260, 270], False),
        ([2, 100, 200, 220], False), ([100, 200, 300, 295], False),
    ],
)  # fmt: skip
def test_a_queue_may_grow_unevenly_but_not_in_one_step_or_to_a_plateau(in_flight, rises):
    quarters = np.arange(1000, 6000, 1000)
    served = np.arange(1001, 5000 + in_flight[-1])  # one per ms, so that the wait in ms is the length of the queue
    due = np.interp(served, np.add(quarters, [1, *in_flight]), quarters)
    assert with_stalls(window(1000, 5000), operations(due, served)).rising is rises


@pytest.mark.parametrize(("pause_ms", "steady"), [(999, True), (1000, False)])
def test_a_client_that_is_silent_for_a_second_had_an_outage(pause_ms, steady):
    table = joined(every(pause_ms, 1000, 3000, 10), every(100, 4000, 4500, client=1))
    assert latency_samples(table, window(1000, 5000, stalled=False), "execute").steady is steady


def test_a_window_includes_its_start_but_not_its_end():
    table = operations([900, 1000, 2900, 2950, 3000], [1000, 1100, 3000, None, 3100], [950, 1060, 2980, None, 3100])
    span = window(1000, 3000, stalled=False)
    execute, commit = (latency_samples(table, span, metric) for metric in ("execute", "commit"))
    assert (execute.elapsed_ns / MS).tolist() == [100, 100, 50] and execute.completed.tolist() == [True, False, False]
    assert (commit.elapsed_ns / MS).tolist() == [60, 80, 50] and commit.completed.tolist() == [True, True, False]
    assert (execute.interval_ns, execute.half.interval_ns, table.throughput(span)) == (2000 * MS, 1000 * MS, 1)


def test_the_fast_share_leaves_out_unknown_paths():
    assert every(1, 0, 6, path=[0, 0, 1, 1, 1, 2]).fast_share == 0.75
    assert every(1, 0, 6).fast_share is None


@pytest.mark.parametrize(
    ("commit_ms", "response_ms", "expected"), [(50, 50, 0), (51, 51, 1), (100, 155, 1), (100, 156, 0)]
)
def test_a_stall_takes_five_commits_and_explains_a_quarter_more_plus_three(commit_ms, response_ms, expected):
    """The fastest write commits in 10 ms. Reads continue during the stall, and another site is far away."""
    stalled = operations([0, 1000], [10, 1000 + response_ms], [10, 1000 + commit_ms])
    others = joined(every(5, 0, 2000, 2, kind=GET), operations([3000], [3045], site=1))
    assert only_stalled(joined(stalled, others), 5000 * MS) == expected


def test_sites_count_by_their_shares_in_each_percentile():
    """With shares of 3 and 1, the upper quarter is the second site's: 1001 to 1250 ms."""
    table = joined(every(100, 0, 5000, 10), every(20, 0, 5000, np.arange(1250, 1000, -1), site=1))
    run = window(0, 60_000)
    expected = {"mean": 0.75 * 10 + 0.25 * 1125.5, "p50": 10, "p90": 1150, "p95": 1200, "p99": 1240, "p999": 1249}
    expected = {f"sites_{name}_ms": pytest.approx(ms) for name, ms in expected.items()}
    assert weighted_over_runs([(table, run)] * 2, [3, 1]) == {"count": 600, **expected}
    assert {name: weighted_in_run(table, run, "execute", [3, 1])[name] for name in expected} == expected


@pytest.mark.parametrize("latency_ms", [10, 1500])
def test_a_burst_of_arrivals_that_all_take_as_long_is_no_backlog(latency_ms):
    table = joined(every(20, 0, 7000, latency_ms), every(2, 7000, 11_000, latency_ms))
    found = backlog(table, window(2000, 11_000))
    assert (found.grows, found.completed_ops) == (False, found.arrived_ops)
