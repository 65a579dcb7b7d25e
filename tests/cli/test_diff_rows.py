"""``diff`` prints a commit latency or a further percentile only if it regresses."""

import math

import pytest
from text_checks import numbers

from consensus_bench.api.regressions import DiffResult
from consensus_bench.measure.metrics.intervals import Interval
from consensus_bench.report.diff import Change, mark_significant
from consensus_bench.report.document.blocks import tables_in, texts_in

MAIN = ["execute_mean_ms", "read_execute_p99_ms", "throughput_ops"]
SECONDARY = ["commit_p50_ms", "write_commit_p99_ms", "p90_ms", "read_p999_ms"]


def changed_by(factor, measures, significant=True):
    changes = [
        Change({"protocol": "raft"}, name, 100, 100 * factor, Interval(factor, 0, math.inf), significant)
        for name in measures
    ]
    return DiffResult(changes, {}, threshold=5)


def printed(result):
    return [row[1].split()[0] for table in tables_in(result.section()) for row in table.rows]


@pytest.mark.parametrize(
    ("factor", "significant", "expected"),
    [(1.2, True, MAIN + SECONDARY), (1.02, True, MAIN), (0.8, True, MAIN), (1.2, False, MAIN)],
)
def test_only_the_printed_table_loses_rows(factor, significant, expected):
    result = changed_by(factor, MAIN + SECONDARY, significant)
    assert printed(result) == expected
    assert len(expected) + sum(numbers(" ".join(texts_in(result.section())))) == len(MAIN + SECONDARY)
    assert len(result.scores) == len(result.results) == len(MAIN + SECONDARY)


def test_a_latency_with_two_names_is_shown_and_counted_once():
    result = changed_by(1.2, ["execute_mean_ms", "mean_ms", "read_execute_p99_ms", "read_p99_ms"])
    assert printed(result) == [*result.scores.index.get_level_values("measure")] == MAIN[:2]
    assert numbers(repr(result)) == [2, 2, 2, 5]
    assert len(result.results) == 4


def test_the_times_of_elections_have_no_weighted_counterpart_and_stay():
    assert printed(changed_by(0.8, ["mean_ms", "p99_ms"])) == ["mean_ms", "p99_ms"]


def test_no_advice_refers_to_a_row_that_is_not_printed():
    for measure, is_advised in (("commit_p99_ms", False), ("execute_p99_ms", True)):
        assert ("--runs" in " ".join(texts_in(changed_by(1.2, [measure], significant=False).section()))) == is_advised


@pytest.mark.parametrize(
    ("ratio", "expected"), [(Interval(1.593, 1.09, 3.0), [59.3, 9, 200]), (Interval(1.5, 1.4, 1.6), [50, 10])]
)
def test_an_uneven_interval_has_both_its_ends(ratio, expected):
    change = Change({"protocol": "raft"}, "execute_p99_ms", 100, 100 * ratio.mean, ratio, True)
    [table] = tables_in(DiffResult([change], {}, threshold=5).section())
    assert numbers(table.rows[0][-2]) == expected


@pytest.mark.parametrize(
    ("factor", "measures", "word", "status"),
    [(1.2, MAIN, "failed", 1), (1, MAIN, "passed", 0), (1, [], "inconclusive", 3)],
)
def test_the_last_line_agrees_with_the_exit_status(factor, measures, word, status):
    result = changed_by(factor, measures)
    assert (repr(result).partition(";")[0], result.exit_status) == (word, status)


@pytest.mark.parametrize(
    ("before", "p_value", "status"), [(100, 0.03, 3), (0, 0.03, 3), (100, 0.07, 0), (300, 0.03, 0)]
)
def test_without_an_interval_of_the_ratio_the_difference_decides(before, p_value, status):
    interval = Interval(200 / before if before else math.inf, 0, math.inf)
    changes = [Change({"protocol": "raft"}, name, before, 200, interval) for name in ("downtime_ms", "elect_ms")]
    assert DiffResult(mark_significant(changes, [p_value, 0.9]), {}, threshold=1).exit_status == status


@pytest.mark.parametrize(
    ("p_values", "expected"),
    [
        ([0.03, 0.9, 0.001, 0.035], [True, False, True, True]),  # 0.03 misses 2/4 of 5 %, but 0.035 meets 3/4 of it
        ([0.03, 0.9, 0.001, 0.04], [False, False, True, False]),
        ([0.04, 1.0, 1.0], [True, False, False]),
        ([0.04, 0.5], [False, False]),
        ([1.0], [False]),
    ],
)
def test_the_false_discovery_rate_is_that_of_benjamini_and_hochberg(p_values, expected):
    changes = changed_by(1.2, MAIN[:1] * len(p_values)).changes
    assert [change.significant for change in mark_significant(changes, p_values)] == expected
