"""The list of a site's outages, from requests that are written down. The fault comes at 3 s."""

from math import inf

import numpy as np
import pytest
from operation_tables import GET, MS, every, joined, observed, operations, window

from consensus_bench.measure.metrics.deadline import deadline_ns, slowed_rtt_ms
from consensus_bench.measure.metrics.key_waits import key_wait_ms
from consensus_bench.measure.metrics.periods import outages_of
from consensus_bench.simulation.faults.parsing import parse_fault

BEFORE = every(20, 0, 3000, 20)


def seen(open_loop=True, **conditions):
    return observed(window(1000, 11_000), 3000 * MS, open_loop=open_loop, **conditions)


def outages(*tables, **conditions):
    """Return the periods in ms, and the downtime."""
    found = outages_of(joined(BEFORE, *tables), seen(**conditions))
    return [(start / MS, end / MS) for start, end in found.periods], found.downtime_ms


def held(start_ms, end_ms, step_ms=20):
    due = np.arange(start_ms, end_ms, step_ms)
    return operations(due, np.full(len(due), end_ms))


def served(start_ms, end_ms=11_000, latency_ms=20):
    return every(20, start_ms, end_ms, latency_ms)


@pytest.mark.parametrize(("end_ms", "expected"), [(3159, ([], 0)), (3160, ([(3000, 3160)], 160))])
def test_a_short_silence_must_hold_up_three_requests_by_100_ms(end_ms, expected):
    assert outages(held(3000, end_ms), served(end_ms)) == expected


@pytest.mark.parametrize(("end_ms", "downtime_ms"), [(3999, 0), (4000, 1000)])
def test_one_request_shows_a_silence_that_lasts_a_deadline(end_ms, downtime_ms):
    assert outages(operations([3000], [end_ms]), served(end_ms))[1] == downtime_ms


@pytest.mark.parametrize(("slow_one_in", "downtime_ms"), [(4, 0), (100, 300)])
def test_a_few_requests_in_a_row_on_a_common_slow_path_are_no_outage(slow_one_in, downtime_ms):
    due = np.arange(3000, 11_000, 50)
    answered = due + np.where(np.arange(len(due)) % slow_one_in == 0, 300, 20)
    answered[(due >= 6000) & (due < 6300)] = 6300
    assert outages(operations(due, answered))[1] == downtime_ms


@pytest.mark.parametrize(("writes_ms", "downtime_ms"), [(300, 0), (500, 450)])
def test_a_few_writes_in_a_row_between_faster_reads_are_no_outage(writes_ms, downtime_ms):
    due = np.arange(3000, 11_000, 200)
    reads = due[(due < 6000) | (due > 6400)]
    writes = np.array([*due[(due < 5800) | (due > 6600)] + 100, 6010, 6020, 6030])
    latencies_ms = np.where((writes > 6000) & (writes < 6100), writes_ms, 300)
    found = outages(operations(reads, reads + 150, kind=GET), operations(writes, writes + latencies_ms))
    assert found[1] == pytest.approx(downtime_ms, abs=100)


def test_quick_retries_that_return_out_of_order_are_no_slow_path():
    due = np.arange(3000, 3800, 20)
    answered = due + 400 * np.ceil((3800 - due) / 400).astype(int)
    assert outages(operations(due, answered, attempts=2), served(3800))[1] == 800


def test_a_slower_site_is_not_down():
    assert outages(served(3000, latency_ms=900)) == ([], 0)


def test_late_responses_are_an_outage_although_they_leave_no_gap():
    assert outages(served(3000, 4000, 1500), served(4000, 8000, 1001), served(8000, latency_ms=900)) == (
        [(3000, 7980)],
        4980,
    )


def test_an_outage_is_open_if_no_timely_response_follows():
    found = outages_of(joined(BEFORE, served(3000, latency_ms=1500)), seen())
    assert (found.periods, found.downtime_ms, found.is_silent) == (((3000 * MS, 11_000 * MS),), inf, False)


def test_responses_that_a_pause_held_back_do_not_end_an_outage():
    assert outages(held(3000, 5000)[:10], held(3200, 7000), served(7000)) == ([(3000, 7000)], 4000)


def test_a_late_response_to_an_old_request_does_not_hide_the_rest_of_an_outage():
    assert outages(operations([2990], [4500]), held(3000, 5200), served(5200)) == ([(3000, 5200)], 2200)


def test_a_lull_is_no_outage_while_an_old_request_awaits_its_retry():
    lost = operations([3000], [6500], attempts=2)
    assert outages(lost, served(3020, 4000), served(6000)) == ([], 0)


def test_each_outage_is_listed():
    found = outages(held(3000, 3500), served(3500, 6000), held(6000, 8000), served(8000))
    assert found == ([(3000, 3500), (6000, 8000)], 2000)


@pytest.mark.parametrize(("start_ms", "downtime_ms"), [(10_500, 2500), (9000, inf)])
def test_a_silence_at_the_end_of_the_load_is_open_once_it_has_lasted_a_deadline(start_ms, downtime_ms):
    last = held(start_ms, 13_000)
    assert outages(served(3000, start_ms), last[last.due_ns < 11_000 * MS])[1] == downtime_ms


def test_one_last_try_of_a_hung_replica_is_no_outage():
    assert outages(served(3000, 10_980), operations([10_990], [14_000], attempts=2)) == ([], 0)


@pytest.mark.parametrize(
    ("rtt_ms", "timeout_ms", "deadline_ms"),
    [(100, 3000, 1000), (400, 3000, 1240), (2000, 3000, 3000), (400, 500, 1000)],
)
def test_the_deadline_allows_for_a_longer_path_up_to_the_client_timeout(rtt_ms, timeout_ms, deadline_ms):
    assert deadline_ns(BEFORE, seen(rtt_ms=rtt_ms, timeout_ms=timeout_ms)) == deadline_ms * MS


def test_a_path_of_three_long_round_trips_is_never_late():
    assert outages(served(3000, latency_ms=1200), rtt_ms=400) == ([], 0)


@pytest.mark.parametrize(
    ("fault", "rtt_ms"),
    [("slow-link:all,delay=400ms", 900), ("slow-link:all,delay=0,factor=3", 300), ("slow-fsync:all,delay=1s", 100)],
)
def test_only_a_fault_of_the_links_lengthens_the_round_trip(fault, rtt_ms):
    assert slowed_rtt_ms(100, [parse_fault(fault)]) == rtt_ms


@pytest.mark.parametrize(
    ("timeout_ms", "stopped_until_ms", "expected_ms"),
    [(inf, 4500, 1500), (1000, 4500, 1500), (300, 4500, 1500), (1000, 20_000, inf), (1000, 3400, 0)],
)
def test_a_key_stops_for_the_same_time_whenever_its_clients_give_up(timeout_ms, stopped_until_ms, expected_ms):
    due = np.arange(3000, 11_000, 100)
    answered = np.maximum(due + 20, stopped_until_ms)
    fails = answered - due > timeout_ms
    hot = [operations(due[~fails], answered[~fails], committed=due[~fails] + 20, key=7)]
    if fails.any():
        hot.append(operations(due[fails], [None] * fails.sum(), failed=due[fails] + int(timeout_ms), key=7))
    table = joined(*hot, operations([2000], [2020], key=7, client=1))
    assert key_wait_ms(table, 0, seen(), least_ms=500) == expected_ms
