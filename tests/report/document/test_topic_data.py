"""A topic as data: ``winners`` and ``results.csv``."""

import math

import pandas as pd
import pytest
from example_topics import DOWNTIME, MEAN, part, row, topic
from msgspec.structs import replace

from consensus_bench.inputs.tabular.writing import open_csv
from consensus_bench.report.document.winners import verdicts_as_data
from consensus_bench.report.estimates import mean_of_trials, of_seeds, of_trials
from consensus_bench.report.tidy import tidy_frame, write_tidy


def test_a_verdict_has_its_values_margins_and_rows():
    own = row(a=(80, 150), b=(100, 200), details=(part("trip", a=30, b=60), part("rest", a=50, b=40)))
    heavy = row("heavy_load", a=(80, 400), b=(100, 200))
    hot = replace(row("hot_key", a=(200, 400), b=(100, 200)), where={"workload": "hot_key"})
    first, second = verdicts_as_data(topic(own, heavy, hot, listed=(2,)))

    assert (first["kind"], first["winners"]) == ("win", ["a"])
    assert first["values"] == {"mean": {"a": 80, "b": 100}, "p99": {"a": 150, "b": 200}}
    assert first["margins"] == pytest.approx({"mean": 0.2, "p99": 0.25})
    assert first["cited"] == {key: first[key] for key in ("winners", "values", "margins")}
    assert first["causes"] == ["trip: a 30 ms; b 60 ms", "rest: a 50 ms; b 40 ms"]
    assert [text.partition(":")[0] for text in first["exceptions"]] == ["heavy_load", "hot_key"]
    assert first["heavy_load"]["kind"] == "trade-off"
    assert (second["where"], second["winners"]) == ({"workload": "hot_key"}, ["b"])


def test_json_has_a_word_for_infinity():
    [found] = verdicts_as_data(topic(row(measures=(DOWNTIME,), a=(1000,), b=(math.inf,))))
    assert found["values"] == {"median": {"a": 1000, "b": "unbounded"}}


def test_the_tidy_table_has_each_estimate_with_its_settings(tmp_path):
    seeds = of_seeds({1: 98.0, 2: 100.0, 3: 102.0}, is_steady=True)
    own = row(measures=(MEAN,), details=(part("trip_ms", **{"=a": 30}),), **{"=a": (seeds,)})
    own = replace(own, where={"conflict": 10})
    topics = [topic(own, by_site=(replace(own, site="x", details=()),)), topic(own)]
    write_tidy(topics, tmp_path / "results.csv")
    frame = pd.read_csv(open_csv(tmp_path / "results.csv"), dtype={"doubt": "str"})

    pd.testing.assert_frame_equal(frame, tidy_frame(topics), atol=1e-6)
    assert "'=a" in (tmp_path / "results.csv").read_text()
    assert frame.iloc[:, :6].to_numpy().tolist() == [
        [10, "own", "=a", "ALL", "mean_ms", 100],
        [10, "own", "=a", "ALL", "trip_ms", 30],
        [10, "own", "=a", "x", "mean_ms", 100],
    ]
    half = 4.303 * 2 / math.sqrt(3)
    assert [*frame.loc[0, ["low", "high", "seeds", "sd"]]] == pytest.approx([100 - half, 100 + half, 3, 2], abs=0.01)
    assert frame.loc[1, ["low", "high", "seeds", "sd"]].isna().all()


@pytest.mark.parametrize(
    ("is_steady", "is_tail", "ends"),
    [(True, False, (95, 105)), (True, True, (-math.inf, math.inf)), (False, False, (-math.inf, math.inf))],
)
def test_one_seed_bounds_only_a_steady_mean(is_steady, is_tail, ends):
    found = of_seeds({1: 100}, is_steady=is_steady, is_tail=is_tail)
    assert (found.low, found.high) == ends


@pytest.mark.parametrize(("count", "ends"), [(2, (-math.inf, math.inf)), (4, (1500, 2500)), (5, (2000, 2000))])
def test_few_trials_can_all_miss_the_median_by_half_the_spread_of_the_timeouts(count, ends):
    found = of_trials(dict.fromkeys(range(count), 2000), 0.5, spread=1000)
    assert (found.value, found.low, found.high) == (2000, *ends)


def test_the_mean_of_many_trials_has_students_interval():
    found = mean_of_trials({seed: 9.0 if seed % 2 else 11.0 for seed in range(100)})
    half = 1.9842 / math.sqrt(99)  # the table's value for 99 degrees of freedom
    assert (found.value, found.low, found.high) == pytest.approx((10, 10 - half, 10 + half), abs=1e-4)
