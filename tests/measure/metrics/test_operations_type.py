"""The columns, masks and selections of a run's operations."""

import pickle

import pytest
from operation_tables import GET, MS, PUT, operations, window

from consensus_bench.measure.operations import ENDLESS_NS, Operations
from consensus_bench.simulation.operations import COLUMNS, NEVER, PATHS

FAST, SLOW = PATHS.index("fast"), PATHS.index("slow")
SWAP = 2
FIVE = operations(
    due=[40, 10, 20, 10, 0],
    answered=[45, 40, None, None, 10],
    committed=[42, 40, None, None, 10],
    given_up=[None, None, 25, None, None],
    sequence=[1, 2, 3, 4, 5],
    site=[0, 2, 0, 2, 2],
    kind=[GET, PUT, SWAP, GET, PUT],
    path=[FAST, SLOW, 0, 0, FAST],
    attempts=[1, 2, 1, 3, 1],
)
WINDOW = window(10, 40)


def test_each_column_is_the_simulators():
    row = Operations.from_columns(1, **{name: number for number, name in enumerate(COLUMNS)})
    assert [*row.tuples(*COLUMNS)] == [tuple(row.array[0])] == [tuple(range(len(COLUMNS)))]


@pytest.mark.parametrize(
    ("selected", "sequences"),
    [
        (FIVE[FIVE.is_answered], [1, 2, 5]),
        (FIVE[FIVE.is_given_up], [3]),
        (FIVE[FIVE.is_lost], [4]),
        (FIVE[FIVE.is_retried], [2, 4]),
        (FIVE.of_kind("read"), [1, 4]),
        (FIVE.of_kind("write"), [2, 3, 5]),
        (FIVE.due_in(WINDOW), [2, 3, 4]),
        (FIVE.measured(WINDOW), [2]),
        (FIVE.by_arrival(), [5, 2, 4, 3, 1]),
        (Operations.joined([FIVE[3:], FIVE[:1]]), [4, 5, 1]),
    ],
)
def test_selections(selected, sequences):
    assert selected.sequence.tolist() == sequences


def test_a_site_without_operations_has_an_empty_table():
    by_site = {site: rows.sequence.tolist() for site, rows in FIVE.by_site("ABC").items()}
    assert by_site == {"A": [1, 3], "B": [], "C": [2, 4, 5]}


def test_times_and_statistics():
    assert FIVE[:2].latency_ns.tolist() == [5 * MS, 30 * MS]
    assert FIVE[:2].commit_latency_ns.tolist() == [2 * MS, 30 * MS]
    assert FIVE.ending_ns.tolist() == [45 * MS, 40 * MS, 25 * MS, ENDLESS_NS, 10 * MS]
    assert FIVE.throughput(WINDOW) == pytest.approx(1 / 0.030)
    assert (FIVE.fast_share, FIVE[2:4].fast_share) == (2 / 3, None)


def test_only_a_run_with_local_reads_stores_their_columns():
    assert FIVE.outdated.tolist() == [NEVER] * 5 and not FIVE.is_local_read.any()
    local = FIVE[:2].with_staleness([0, NEVER], [1, NEVER])
    assert [*local[local.is_local_read].tuples("sequence", "staleness_ns", "outdated")] == [(1, 0, 1)]


def test_operations_are_equal_by_value():
    assert pickle.loads(pickle.dumps(FIVE)) == FIVE != FIVE.by_arrival()
