"""Both sides of each threshold for availability, outages and end states."""

from math import inf

import pytest
from operation_tables import GET, MS, every, joined, operations, outage_in, window

from consensus_bench.measure.metrics.availability import site_metrics
from consensus_bench.measure.metrics.definition import is_open_gap
from consensus_bench.measure.metrics.end_state import drained_ns, end_state, latency_trend
from consensus_bench.measure.metrics.outage import longest_wait

BEFORE = every(100, 0, 3000)
TRIAL = window(1000, 11_000)
FAULT = 3000 * MS


@pytest.mark.parametrize(("latency_ms", "of_operations", "of_time"), [(1000, 1, 1), (1001, 1 - 1 / 21, 1 - 0.1001)])
def test_a_response_is_late_after_one_second(latency_ms, of_operations, of_time):
    table = joined(BEFORE, operations([3000], [3000 + latency_ms]))
    shares = [site_metrics(table, TRIAL, open_loop=is_open)["in_time_share"] for is_open in (True, False)]
    assert shares == pytest.approx([of_operations, of_time])


@pytest.mark.parametrize(
    ("due", "answered", "waited", "longest_ms", "delayed_share"),
    [(3000, 4000, 0, 1000, 0), (3000, 4001, 1, 1001, 0.5), (3249, 5249, 1, 2000, 0.5), (3250, 5250, 1, 2000, 0),
     (2999, 4999, 1, 2000, 0), (1000, 2999, 0, 100, 0), (3000, None, 1, inf, 0.5)],
)  # fmt: skip
def test_an_operation_is_delayed_after_one_second(due, answered, waited, longest_ms, delayed_share):
    table = joined(BEFORE, operations([due, 3100], [answered, 3150], committed=[due, 3150]))
    found = outage_in(table, TRIAL, FAULT)
    assert (found.waited, found.longest_wait_ms, found.delayed_share) == (waited, longest_ms, delayed_share)
    assert found.held == (waited if answered else 0)


def test_reads_do_not_hide_an_outage_of_the_writes():
    reads = every(20, 0, 11_000, kind=GET)
    ended = outage_in(joined(reads, BEFORE, operations([3000], [5500]), every(250, 5500, 11_000)), TRIAL, FAULT)
    assert (ended.unavailable_ms, ended.write_unavailable_ms, ended.usual_ms, ended.write_usual_ms) == (
        20,
        2500,
        20,
        100,
    )
    assert (ended.read_before_ms, ended.read_after_ms, ended.write_before_ms, ended.write_after_ms) == (
        20,
        20,
        100,
        250,
    )
    assert (ended.before_ops, ended.after_ops, ended.held_ms, ended.write_ongoing) == (60, 54, 0, False)
    endless = outage_in(joined(reads, BEFORE, operations([3000], [None])), TRIAL, FAULT)
    assert (endless.ongoing, endless.write_ongoing) == (False, True)


@pytest.mark.parametrize(("lost", "recovered_ms"), [(1, 0), (2, 200)])
def test_throughput_has_recovered_at_90_percent(lost, recovered_ms):
    """Responses come every 100 ms, but the first ones from the fault on are missing."""
    table = joined(every(100, 0, 2900), every(100, 2900 + 100 * lost, 11_000))
    assert outage_in(table, TRIAL, FAULT).recovered_ms == recovered_ms


@pytest.mark.parametrize(("settled_ms", "after_ms"), [(10_000, 100), (10_001, None)])
def test_the_latency_afterwards_needs_a_second(settled_ms, after_ms):
    assert outage_in(every(100, 0, 11_000), TRIAL, FAULT, settled_ms * MS).after_ms == after_ms


@pytest.mark.parametrize(
    ("usual_ms", "left_ms", "ongoing"), [(100, 199, False), (100, 200, True), (750, 849, False), (750, 850, True)]
)
def test_a_last_gap_is_an_outage_100_ms_above_the_usual_one(usual_ms, left_ms, ongoing):
    table = joined(every(usual_ms, 0, 6000), operations([6000], [None]))
    assert outage_in(table, window(0, 6000 + left_ms), FAULT).ongoing is ongoing


def test_the_longest_wait_after_the_fault_ends_with_the_trial():
    table = operations([1000, 3000, 3500, 9000], [3000, 4000, 4700, 12_000])
    assert longest_wait(table[:3], TRIAL, FAULT) == range(3500 * MS, 4700 * MS)
    assert longest_wait(table, TRIAL, FAULT) == range(9000 * MS, 11_000 * MS)
    assert longest_wait(table[:1], TRIAL, FAULT) == range(FAULT, FAULT)


@pytest.mark.parametrize(
    ("name", "row", "is_open"),
    [
        ("silence_ms", {"unanswered": "1"}, True), ("silence_ms", {"unanswered": "", "failed": 1}, False),
        ("downtime_ms", {"failed": 1, "cause": "no majority"}, True), ("downtime_ms", {"failed": 1}, False),
        ("other_sites_ms", {"downtime_ms": "inf"}, True),
        ("unavailable_ms", {"failed": 0, "downtime_ms": 900}, False), ("elect_ms", {"failed": 1}, False),
        ("write_unavailable_ms", {"write_ongoing": True}, True), ("write_unavailable_ms", {"failed": 1}, False),
    ],
)  # fmt: skip
def test_a_gap_that_did_not_end_is_a_lower_bound(name, row, is_open):
    assert is_open_gap(row, name) is is_open


@pytest.mark.parametrize(
    ("latency_ms", "after_ms", "cycle_ms", "state"),
    [
        (290, 8000, 0, "recovered"), (291, 8000, 0, "slower"),  # 2 * 100 + 3 * 30
        (291, 3000, 0, "slower"), (291, 2999, 0, "unsettled"),
        (291, 4000, 2000, "slower"), (291, 3999, 2000, "unsettled"),  # two cycles
        (291, 3600, 900, "slower"), (291, 3599, 900, "unsettled"),  # twice the whole cycles that cover a second
    ],
)  # fmt: skip
def test_the_end_state_at_each_threshold(latency_ms, after_ms, cycle_ms, state):
    table = joined(BEFORE, every(100, 3000, 3000 + after_ms, latency_ms))
    after = window(3000, 3000 + after_ms)
    assert end_state(table, window(0, 3000), after, 30, open_loop=True, cycle_ns=cycle_ms * MS) == state


@pytest.mark.parametrize(("growth_ms", "state"), [(0, "slower"), (150, "backlogged"), (-120, "unsettled")])
def test_seconds_that_differ_by_chance_are_no_trend(growth_ms, state):
    swings_ms = [0, 150, -100, 50, -150, 100, 0, -100, 100, -50, 50, 0, -50, 50, 0, 150]
    latencies_ms = [1500 + ms + growth_ms * (n - 8) for n, ms in enumerate(swings_ms)]
    seconds = [every(10, 3000 + 1000 * n, 4000 + 1000 * n, ms) for n, ms in enumerate(latencies_ms)]
    assert end_state(joined(BEFORE, *seconds), window(0, 3000), window(3000, 19_000), 30, open_loop=True) == state


@pytest.mark.parametrize(("rise_ms", "state"), [(6500, "backlogged"), (5500, "slower")])
def test_only_a_rise_since_the_middle_is_a_backlog(rise_ms, state):
    table = joined(BEFORE, every(10, 3000, rise_ms, 1000), every(10, rise_ms, 11_000, 2000))
    assert end_state(table, window(0, 3000), window(3000, 11_000), 30, open_loop=True) == state


@pytest.mark.parametrize(
    ("earlier", "later", "trend"),
    [
        ([1000], [1100], 0), ([1000], [1101], 1), ([1000], [899], -1),  # 10 %
        ([100], [120], 0), ([100], [121], 1),  # 20 ms
        ([100, 300] * 2, [312, 512] * 2, 0), ([100, 300] * 2, [313, 513] * 2, 1),  # 3 * sqrt(2 * 100**2 / 4)
        ([100], [None], 1), ([None], [100], -1), ([], [900], 0), ([900], [], 0),
    ],
)  # fmt: skip
def test_a_trend_exceeds_each_threshold(earlier, later, trend):
    assert latency_trend(operations([0] * len(earlier), earlier), operations([0] * len(later), later)) == trend


@pytest.mark.parametrize(
    ("latency_ms", "until_ms", "drained_ms"), [(150, 3500, 1000), (151, 3500, 3500), (400, 3000, 3000)]
)
def test_a_backlog_remains_above_one_and_a_half_times_the_final_latency(latency_ms, until_ms, drained_ms):
    table = joined(every(10, 0, until_ms, latency_ms), every(10, until_ms, 11_000, 100))
    assert drained_ns(table, TRIAL) == drained_ms * MS


def draining(peak_ms, until_ms, site=0):
    """The latency falls steadily from ``peak_ms`` at the fault to 200 ms, and then stays there."""
    due = range(3000, 11_000, 10)
    waits = [200 + (peak_ms - 200) * max(0, until_ms - at) // (until_ms - 3000) for at in due]
    return joined(BEFORE, operations([*due], [at + wait for at, wait in zip(due, waits, strict=True)], site=site))


@pytest.mark.parametrize(
    ("peak_ms", "until_ms", "after_ms"),
    [(1000, 6000, 200), (1000, 8500, 200), (1000, 10_500, None), (1000, 13_000, None), (1000, 30_000, None)],
)
def test_the_latency_afterwards_needs_a_backlog_that_has_drained(peak_ms, until_ms, after_ms):
    found = outage_in(draining(peak_ms, until_ms), TRIAL, FAULT, drains=True)
    assert found.after_ms == (after_ms and pytest.approx(after_ms, rel=0.05))


def test_the_backlog_of_a_small_site_counts_too():
    small = draining(1000, 13_000, site=1)
    assert outage_in(joined(every(1, 0, 11_000, 200), small), TRIAL, FAULT, drains=True).after_ms is None


def test_late_responses_are_no_recovery_of_the_throughput():
    table = joined(BEFORE, every(100, 3000, 7000, 1500), every(100, 7000, 11_000, 900))
    assert outage_in(table, TRIAL, FAULT, open_loop=True).recovered_ms >= 4000 - 100
