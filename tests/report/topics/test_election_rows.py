"""The statistics of election times."""

from math import inf, nan

import pytest
from row_values import about, span, texts, values

from consensus_bench.report.ranking import verdict
from consensus_bench.report.topics.elections import election_topic, series_topic


def test_three_trials_have_a_median_a_mean_and_extremes_but_no_tail():
    topic = election_topic("raft", [199.0, 201.0, 200.0])
    assert values(topic.rows, "raft") == {
        "p50_ms": 200, "p10_ms": 199, "mean_ms": 200, "min_ms": 199, "max_ms": 201, "trials": 3, "without_leader": 0,
    }  # fmt: skip
    rows = {row.label: row for row in topic.rows}
    assert [texts(rows[label], "raft") for label in ("median", "longest", "trials")] == [
        ["200.0 ms"],
        ["201.0 ms"],
        ["3"],
    ]
    assert span(rows["mean"].cells["raft"][0]) == about((200 - 2.484, 200, 200 + 2.484))
    assert rows["mean"].cells["raft"][0].by_seed == rows["median"].cells["raft"][0].by_seed == {0: 199, 1: 201, 2: 200}
    assert (topic.metric, [row.label for row in topic.deciding_rows]) == ("elections", ["median"])
    assert all(row.condition == "election" and row.label in row.measures[0].noun for row in topic.rows)


def test_a_trial_that_timed_out_is_endless_and_its_count_is_quoted():
    topic = election_topic("raft", [*map(float, range(1, 100)), None])
    found = values(topic.rows, "raft")
    assert [found[key] for key in ("p50_ms", "p90_ms", "p99_ms", "mean_ms", "max_ms")] == [50, 90, 99, inf, inf]
    assert values(topic.deciding_rows, "raft") == {"p50_ms": 50, "without_leader": 1}
    rows = {row.label: row for row in topic.rows}
    assert (span(rows["mean"].cells["raft"][0]), texts(rows["longest"], "raft")) == ((1, inf, inf), ["timed out"])


@pytest.mark.parametrize(("median_ms", "winners"), [(110, ()), (111, ("a",)), (nan, ("a",))])
def test_one_series_bounds_its_median_within_5_percent_but_not_its_tail(median_ms, winners):
    topic = series_topic(
        {"protocol": name, "seed": 1, "p50_ms": ms, "p99_ms": 300} for name, ms in (("a", 100), ("b", median_ms))
    )
    [row] = topic.rows
    assert [span(each) for each in row.cells["a"]] == [about((95, 100, 105)), (-inf, 300, inf)]
    assert (verdict(topic.deciding_rows).winners, values([row], "a")) == (winners, {"p50_ms": 100, "p99_ms": 300})
    assert (topic.metric, row.condition, "elect" in topic.heading, "elect" in topic.praise[1]) == (
        "elections",
        "election",
        True,
        True,
    )
