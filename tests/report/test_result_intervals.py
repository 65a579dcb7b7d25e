"""``results.csv`` and the charts have confidence intervals, without doubts and without impossible values."""

import math

import pytest
from known_latencies import runs_of
from study_folder import study

import consensus_bench
from consensus_bench.report.estimates import of_trials
from consensus_bench.report.model import Estimate, Measure, Row, Topic
from consensus_bench.report.tidy import tidy_frame
from consensus_bench.report.topics.latency import latency_topic

STUDENT = {2: 12.706205, 3: 4.302653}


def own_row(runs):
    rows = tidy_frame([latency_topic(runs)]).query("condition == 'execute' and site == 'ALL'")
    return rows.set_index("measure")


def tidy(estimate, key="mean_ms"):
    row = Row(condition="c", label="", measures=(Measure(key=key, name="", number=str),), cells={"p": (estimate,)})
    return tidy_frame([Topic(metric="", rows=(row,))]).iloc[0]


def test_a_client_timeout_is_a_doubt_and_does_not_widen_the_interval():
    runs = runs_of(raft=([260, 274, 288], [3136.7, 3137, 3137.3], {"p50_ms": 122}))
    rows = own_row(runs)
    half = STUDENT[3] / math.sqrt(3)
    assert [*rows.loc["p99_ms", ["low", "high"]]] == pytest.approx([3137 - 0.3 * half, 3137 + 0.3 * half])
    assert [*rows.loc["mean_ms", ["low", "high"]]] == pytest.approx([274 - 14 * half, 274 + 14 * half])
    assert "timeout" in rows.at["p99_ms", "doubt"] and rows.columns[-1] == "doubt"
    assert latency_topic(runs).rows[0].cells["raft"][1].low == 122  # the ranking still has the doubt


def test_two_seeds_reach_neither_below_the_fastest_operation_nor_a_tail_below_the_median():
    rows = own_row(runs_of((1, 2), raft=([100, 132], [222, 258], {"p50_ms": [90, 95], "fastest_ms": [60, 61]})))
    assert rows["low"].to_dict() == {"mean_ms": 60, "p99_ms": 90}
    assert rows["high"].to_dict() == pytest.approx({"mean_ms": 116 + 16 * STUDENT[2], "p99_ms": 240 + 18 * STUDENT[2]})


def test_one_seed_has_no_interval():
    assert own_row(runs_of((1,), raft=(100, 200)))[["low", "high"]].isna().all(axis=None)


def test_few_trials_give_no_negative_downtime():
    assert tidy(of_trials({1: 100, 2: 200, 3: 300}, 0.5, spread=1000))["low"] == 0


def test_a_share_stays_within_one():
    assert tidy(Estimate(0.9, 0.5, 1.3), "fast_share")["high"] == 1


@pytest.mark.parametrize(
    ("estimate", "doubt"),
    [
        (Estimate(5, is_rough=True), "~"),
        (Estimate(5, is_least=True), "≥"),
        (Estimate(5, 4, 6).doubted("stale", 0, math.inf, rivals=["q"]), "stale"),
        (Estimate(5, 4, 6, is_rough=True).doubted("early", high=math.inf), "~; early"),
    ],
)
def test_each_mark_of_the_screen_is_in_the_last_column(estimate, doubt):
    assert tidy(estimate)["doubt"] == doubt


@pytest.mark.parametrize("y", ["mean_ms", "execute_mean_ms"])
def test_a_studys_error_bars_end_at_the_fastest_operation(tmp_path, y):
    rows = [(x, "raft", seed, "ALL", "execute", ms, 60.0) for x in (1, 2) for seed, ms in ((1, 100.0), (2, 132.0))]
    found = study(tmp_path, "study", "x protocol seed site metric mean_ms fastest_ms", rows)
    assert consensus_bench.plot(tmp_path, y=y).points["low"].tolist() == [60, 60]
    assert found.estimates.query("condition == 'execute' and measure == 'mean_ms'")["low"].tolist() == [60, 60]
    bars = found.plot().containers[0].lines[2][0].get_segments()
    assert [low for (_, low), _ in bars] == [60, 60]
