"""Availability and unbounded latencies, on synthetic operations and in short runs."""

import math
from typing import Any

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from operation_tables import from_columns
from small import small

from consensus_bench.measure.execution import measure
from consensus_bench.measure.metrics.availability import over_runs, response_gaps, site_metrics
from consensus_bench.measure.metrics.latency import Latencies, latency_samples, pooled, summarise
from consensus_bench.measure.operations import Operations, Window
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.simulation.operations import NEVER

S = 1_000_000_000
MS = 1_000_000


def table(due: Any, response: Any, client: Any = 0, given_up: Any = NEVER) -> Any:
    """A table of operations with these arrival, response and abandonment times in ns."""
    return from_columns(len(due), due_ns=due, answered_ns=response, client=client, given_up_ns=given_up)


def closed_loop(latency_ms: int, start: int, end: int, client: int = 0) -> Any:
    due = np.arange(start, end, latency_ms * MS)
    return table(due, due + latency_ms * MS, client)


def open_loop(rate: float, end: int, latency_ns: Any, seed: int = 1) -> Any:
    """Poisson arrivals. ``latency_ns`` maps arrival times and uniform random numbers to latencies."""
    draw = np.random.default_rng(seed)
    due = np.cumsum(draw.exponential(S / rate, round(2 * rate * end / S))).astype(np.int64)
    due = due[due < end]
    return table(due, due + latency_ns(due, draw.random(len(due))).astype(np.int64))


def execution(rows: Any, window: Window) -> Latencies:
    return summarise(latency_samples(rows, window, "execute"))


# Availability.


def test_an_outage_lowers_availability_in_open_and_closed_loops() -> None:
    """A 20 s run has a 5 s outage, at the end of which all pending operations complete."""
    window = Window(0, 20 * S)
    rows = Operations.joined([closed_loop(100, 0, 5 * S), table([5 * S], [10 * S]), closed_loop(100, 10 * S, 20 * S)])
    closed = site_metrics(rows, window, open_loop=False)
    assert (closed["in_time_share"], closed["silence_ms"], closed["unanswered"]) == (pytest.approx(0.75), 5000, 0)
    due = np.arange(0, 20 * S, 10 * MS)
    response = np.where((due >= 5 * S) & (due < 10 * S), 10 * S, due + 5 * MS)
    open_metrics = site_metrics(table(due, response), window, open_loop=True)
    assert open_metrics["in_time_share"] == pytest.approx(0.8, abs=0.001), (
        "arrivals in the outage's last second meet the SLO"
    )
    assert open_metrics["silence_ms"] == pytest.approx(5000, abs=20)


def test_closed_loop_availability_is_weighted_by_time() -> None:
    """An outage of 25 s out of 30 s affects only one of a client's hundreds of operations."""
    window = Window(0, 30 * S)
    rows = Operations.joined([closed_loop(19, 0, 5 * S), table([5 * S], [NEVER])])
    metrics = site_metrics(rows, window, open_loop=False)
    assert metrics["in_time_share"] == pytest.approx(1 / 6, abs=0.001)
    assert (metrics["silence_ms"], metrics["unanswered"]) == (pytest.approx(25_000, abs=20), 1)
    numbers = execution(rows, window)
    assert numbers.p50_ms == 19
    assert math.isinf(numbers.mean_ms or 0), "the mean grows with the run"


def test_one_client_of_two_is_stuck() -> None:
    rows = Operations.joined([closed_loop(100, 0, 10 * S), table([0], [NEVER], client=1)])
    found = site_metrics(rows, Window(0, 10 * S), open_loop=False)
    assert (found["in_time_share"], found["silence_ms"]) == (0.5, 100)


def test_think_time_and_crashed_clients_are_not_gaps() -> None:
    rows = table([1 * S, 6 * S, 9 * S], [1 * S + 50 * MS, 6 * S + 70 * MS, NEVER], given_up=[NEVER, NEVER, 9 * S + MS])
    found = site_metrics(rows, Window(0, 20 * S), open_loop=False)
    assert (found["in_time_share"], found["silence_ms"]) == (1, 70)
    assert (found["unanswered"], found["given_up"]) == (0, 1)
    empty = site_metrics(rows[:0], Window(0, 20 * S), open_loop=False)
    assert (empty["in_time_share"], empty["silence_ms"]) == (None, 0)


@pytest.mark.slow
@settings(max_examples=60)
@given(st.lists(st.tuples(st.integers(0, 60), st.integers(1, 30), st.sampled_from("answered given-up".split()))))
def test_gaps_match_a_brute_force_scan(drawn: list[tuple[int, int, str]]) -> None:
    ends = [due + length for due, length, _ in drawn]
    abandoned = [how == "given-up" for *_, how in drawn]
    rows = table(
        [due for due, *_ in drawn],
        [NEVER if is_abandoned else end for end, is_abandoned in zip(ends, abandoned, strict=True)],
        given_up=[end if is_abandoned else NEVER for end, is_abandoned in zip(ends, abandoned, strict=True)],
    )
    window = Window(10, 50)
    expected, gap_start = [], None
    for now in range(10, 51):
        response = any(end == now and not is_abandoned for end, is_abandoned in zip(ends, abandoned, strict=True))
        in_flight = now < 50 and any(due <= now < end for (due, *_), end in zip(drawn, ends, strict=True))
        if gap_start is not None and (response or not in_flight):
            expected.append((gap_start, now))
            gap_start = None
        if in_flight and gap_start is None:
            gap_start = now
    begin, end = response_gaps(rows, window)
    assert list(zip(begin.tolist(), end.tolist(), strict=True)) == expected


def test_aggregation_over_runs() -> None:
    window = Window(0, 10 * S)
    good = site_metrics(closed_loop(100, 0, 10 * S), window, open_loop=False)
    bad = site_metrics(table([0], [NEVER]), window, open_loop=False)
    both = over_runs([good, bad])
    assert (both["in_time_share"], both["silence_ms"], both["unanswered"]) == (0.5, 10_000, 1)


# Unbounded latencies.


@pytest.mark.parametrize("seconds", [2, 4, 8])
def test_starvation_makes_the_tail_unbounded(seconds: int) -> None:
    """2 % of the operations complete only after the load ends, however long the run is."""
    window = Window(S // 2, seconds * S)
    rows = open_loop(
        3000, window.end_ns, lambda due, uniform: np.where(uniform < 0.02, window.end_ns + 50 * MS - due, 1e8)
    )
    numbers = execution(rows, window)
    assert (numbers.p50_ms, numbers.p95_ms) == (100, 100)
    assert numbers.p99_ms == numbers.p999_ms == numbers.max_ms == numbers.mean_ms == math.inf
    assert numbers.stuck_share == pytest.approx(0.02, abs=0.005)


@pytest.mark.parametrize("left", [0, 100 * MS])
def test_periodic_starvation_makes_the_tail_unbounded(left: int) -> None:
    """Hot-key operations (2 %) complete together every 2 s. The load ends ``left`` ns after such a batch."""
    window = Window(S // 2, 4 * S + left)
    rows = open_loop(
        3000, window.end_ns, lambda due, uniform: np.where(uniform < 0.02, 2 * S - due % (2 * S) + MS, 1e8)
    )
    numbers = execution(rows, window)
    assert (numbers.p50_ms, numbers.p95_ms, numbers.p99_ms) == (100, 100, math.inf)


def test_a_finished_outage_has_a_finite_tail() -> None:
    """An open loop of 10 s has a 2 s outage."""
    window = Window(0, 10 * S)
    rows = open_loop(500, window.end_ns, lambda due, _: np.where((due > 6 * S) & (due < 8 * S), 8 * S - due, 0) + 1e8)
    assert 1900 < (execution(rows, window).p99_ms or 0) < 2100


@pytest.mark.parametrize("seconds", [2, 10])
@pytest.mark.parametrize("excess", [0.1, 0.5, 4])
def test_beyond_capacity_every_percentile_grows(seconds: int, excess: float) -> None:
    """Arrivals exceed capacity by the fraction ``excess``, so the queue grows throughout the run."""
    window = Window(S // 2, seconds * S)
    numbers = execution(open_loop(4000, window.end_ns, lambda due, _: 1e8 + due * excess), window)
    assert numbers.mean_ms == numbers.p50_ms == numbers.p99_ms == numbers.max_ms == math.inf
    assert numbers.count > 5000


@pytest.mark.slow
@settings(max_examples=30, deadline=None)
@given(st.integers(0, 10**6), st.sampled_from([5, 50, 1000]), st.sampled_from([0.05, 0.4]))
def test_a_steady_load_has_finite_percentiles(seed: int, rate: float, spread: float) -> None:
    window = Window(S, 12 * S)

    def latency(_due: Any, uniform: Any) -> Any:
        return 80 * MS * np.exp(spread * np.sqrt(-2 * np.log(1 - uniform)))

    numbers = execution(open_loop(rate, window.end_ns, latency, seed), window)
    assert math.isfinite(numbers.mean_ms) and math.isfinite(numbers.p50_ms)
    if rate == 1000:
        assert math.isfinite(numbers.p99_ms)


def test_operations_in_flight_at_the_end_are_not_stuck() -> None:
    window = Window(0, 2 * S)
    rows = Operations.joined([closed_loop(230, 10 * MS * client, 2 * S, client) for client in range(5)])
    numbers = execution(rows, window)
    assert numbers.mean_ms == pytest.approx(230)
    assert (numbers.p50_ms, numbers.max_ms, numbers.stuck_share) == (230, 230, 0)


def test_one_overloaded_run_makes_the_pooled_tail_unbounded() -> None:
    window = Window(0, 10 * S)
    steady = open_loop(1000, window.end_ns, lambda due, _: np.full(len(due), 1e8))
    growing = open_loop(1000, window.end_ns, lambda due, _: 1e8 + due / 4, seed=2)
    both = pooled([latency_samples(rows, window, "execute") for rows in (steady, growing)])
    assert math.isinf(summarise(both).p99_ms or 0)


# Real runs.


def numbers_of(**changes: Any) -> tuple[Latencies, Any]:
    """Return the execution latencies and the operations of a short run."""
    run = plan(prepare(small(**changes)))[0]
    result = measure(run)
    rows = result.operations
    assert result.numbers is not None, result.checks
    return result.numbers.execute, rows


def test_a_leader_crash_without_failover() -> None:
    """The leader crashes 1 s into a 5 s run, and the election timeout is over a minute."""
    slow = {"raft": {"election_timeout_ms": [60_000, 90_000]}}
    numbers, rows = numbers_of(
        protocols=["raft"], duration=5.0, options=slow, faults=["crash:leader@1"], client_timeout_ms=1000
    )
    found = site_metrics(rows, Window(S // 2, 5 * S), open_loop=False)
    assert found["in_time_share"] == pytest.approx(0.5 / 4.5, abs=0.04)
    assert found["silence_ms"] == pytest.approx(4000, abs=150)
    assert found["unanswered"] == 6, "one for each client"
    assert math.isinf(numbers.mean_ms or 0)


@pytest.mark.parametrize("duration", [2.0, 3.0])
@pytest.mark.slow
def test_epaxos_execution_livelock(duration: float) -> None:
    """Under an open loop on one key, the published execution order livelocks and the default order does not."""
    load = {"rate": 400, "conflict": 100.0}
    published = {"epaxos": {"execution_order": "published"}}
    livelocked, _ = numbers_of(sites=(), protocols=["epaxos"], duration=duration, workload=load, options=published)
    assert livelocked.p50_ms == livelocked.p99_ms == livelocked.mean_ms == math.inf
    default, _ = numbers_of(sites=(), protocols=["epaxos"], duration=duration, workload=load)
    assert math.isfinite(default.p50_ms) and (default.p50_ms or 0) < 600


@pytest.mark.parametrize(
    ("due_ms", "response_ms", "given_up_ms", "expected_ms"),
    [
        ([9700], [12_000], [None], 2300),
        ([9700, 9800], [19_700, 11_000], [None, None], 1300),  # to the next response, not to the last
        ([9700], [None], [None], 300),  # a lower bound
        ([9700, 9750], [None, 11_000], [None, None], 1300),
        ([9700], [None], [10_500], 800),  # until the client crashes
        ([9700, 9750], [12_000, 9850], [None, None], 2150),  # a faster request does not hide the outage
        ([9000], [19_000], [None], 300),  # later requests were served, so only the end of the load makes it quiet
    ],
)
def test_a_gap_that_is_open_at_the_end_runs_to_the_next_response(due_ms, response_ms, given_up_ms, expected_ms) -> None:
    def in_ns(times_ms):
        return [NEVER if ms is None else ms * MS for ms in times_ms]

    late = table(in_ns(due_ms), in_ns(response_ms), 1, in_ns(given_up_ms))
    rows = Operations.joined([closed_loop(100, 0, 9700 * MS), late])
    assert site_metrics(rows, Window(0, 10 * S), open_loop=False)["silence_ms"] == expected_ms


def test_an_open_gap_without_recent_requests_runs_to_the_next_response() -> None:
    rows = table([2 * S, 4 * S], [12 * S, 5 * S])
    assert site_metrics(rows, Window(0, 10 * S), open_loop=True)["silence_ms"] == 7000
