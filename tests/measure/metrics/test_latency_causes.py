"""The split of a statistic into distance, conflicts and other waits recovers known delays."""

import numpy as np
import pytest
from operation_tables import from_rows

from consensus_bench.measure.metrics.causes import Minimum, Samples, SiteMinima, samples_of, split
from consensus_bench.measure.operations import Window
from consensus_bench.simulation.operations import KIND_CODES

MS = 1_000_000
AT_40 = [SiteMinima(Minimum(10), Minimum(40, 15))]


def conflicts(*operations, is_open_loop=False, logs_reads=True, start_ms=0):
    """Each operation is a client, a kind, a key and an arrival in ms. It takes 50 ms."""
    rows = []
    for client, kind, key, due_ms in operations:
        cells = {"client": client, "kind": KIND_CODES[kind], "key": key, "due_ns": due_ms * MS}
        rows.append(cells | {"answered_ns": (due_ms + 50) * MS})
    table = from_rows(rows)
    window = Window(start_ms * MS, 10_000 * MS)
    return samples_of(table, window, 30, is_open_loop=is_open_loop, logs_reads=logs_reads).has_conflict.tolist()


@pytest.mark.parametrize(
    ("other", "expected"),
    [
        ((1, "put", 7, 100), True),
        ((1, "swap", 7, 0), True),
        ((1, "get", 7, 20), True),
        ((1, "put", 7, 101), False),
        ((1, "put", 8, 0), False),
        ((1, "put", 7 + 2**40, 0), False),
        ((0, "put", 7, 50), False),
    ],
)
def test_a_conflict_takes_another_client_the_same_key_and_twice_the_median(other, expected):
    assert conflicts((0, "put", 7, 0), other) == [expected, expected]


def test_reads_do_not_conflict_with_each_other():
    assert conflicts((0, "get", 7, 0), (1, "get", 7, 0)) == [False, False]


def test_a_read_outside_the_log_waits_for_a_write_but_delays_none():
    assert conflicts((0, "put", 7, 0), (1, "get", 7, 5), logs_reads=False) == [False, True]


def test_the_operations_of_an_open_loop_conflict_within_their_site():
    assert conflicts((0, "put", 7, 0), (0, "put", 7, 5), (0, "put", 8, 5), is_open_loop=True) == [True, True, False]


def test_a_write_of_the_warm_up_is_a_conflict_but_no_sample():
    assert conflicts((0, "put", 7, 990), (1, "put", 7, 1010), start_ms=1000) == [True]


def samples(*groups):
    """Each group is a count, and then the fields of ``Samples``."""
    counts, *fields = zip(*groups, strict=True)
    return Samples._make(np.repeat(values, counts) for values in fields)


def test_each_part_gets_its_delay():
    found = samples((90, 0, True, False, False, 43.0, 43.0), (10, 0, True, True, True, 143.0, 90.0))
    assert split(found, AT_40, [1], "mean") == pytest.approx((53, 40, 15, 10, 3))
    assert split(found, AT_40, [1], "p90") == pytest.approx((43, 40, 15, 0, 3))
    assert split(found, AT_40, [1], "p99") == pytest.approx((143, 40, 15, 100, 3))


def test_conflicts_do_not_shift_the_mix_of_reads_and_writes():
    reads = (50, 0, False, False, False, 10.0, 10.0)
    found = samples(reads, (10, 0, True, False, False, 40.0, 40.0), (40, 0, True, True, False, 40.0, 40.0))
    assert split(found, AT_40, [1], "mean") == pytest.approx((25, 25, 7.5, 0, 0))


def test_sites_count_by_their_shares():
    found = samples((30, 0, True, False, False, 40.0, 40.0), (10, 1, True, False, False, 80.0, 80.0))
    minima = [*AT_40, SiteMinima(Minimum(80), Minimum(80))]
    assert split(found, minima, [1, 3], "mean").distance_ms == pytest.approx(70)


def test_if_everything_conflicts_the_slow_path_and_the_wait_for_execution_are_its_cost():
    found = samples((50, 0, True, True, True, 150.0, 90.0), (50, 0, True, True, False, 70.0, 42.0))
    assert split(found, AT_40, [1], "mean") == pytest.approx((110, 40, 15, 68, 2))


def test_distance_is_at_most_the_measured_latency():
    found = samples((20, 0, True, False, False, 35.0, 35.0))
    assert split(found, AT_40, [1], "mean") == pytest.approx((35, 35, 10, 0, 0))
