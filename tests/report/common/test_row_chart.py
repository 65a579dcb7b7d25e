"""A chart of rows draws and states the values of its rows, and says why one is missing."""

import math

import pytest
from matplotlib.figure import Figure
from msgspec.structs import replace

from consensus_bench.report.common.drawing.chart_data import chart_data, stated
from consensus_bench.report.common.drawing.row_chart import RowChart
from consensus_bench.report.estimates import exact, of_trials
from consensus_bench.report.model import Estimate, Row
from consensus_bench.report.topics.latency import MEAN, P99
from consensus_bench.report.topics.outage_times import TIME


def drawn(row, marks="bars", protocols=("raft",)):
    axes = Figure().subplots()
    RowChart([row], "time", protocols, marks).draw(axes)
    return axes


def row_of(measures, *estimates, details=()):
    return Row(condition="", label="writes", measures=measures, cells={"raft": estimates}, details=details)


def part(key, name, ms):
    return replace(row_of((replace(MEAN, key=f"mean_{key}_ms", name=name),), exact(ms)), is_part=True)


def texts(axes):
    return {text.get_text() for text in axes.texts}


def test_parts_are_stacked_and_add_up_as_printed():
    parts = (part("trip", "trip", 50.4), part("path", "quorum", 46.3), part("conflicts", "conflicts", 3.3))
    axes = drawn(row_of((MEAN, P99), exact(100), Estimate(250, is_rough=True), details=parts))

    tips = {series.name: series.marks[0].text for series in stated(axes)}
    assert tips == {"mean": "100 ms", "p99": "~250 ms", "quorum": "46 ms", "trip": "51 ms", "conflicts": "3 ms"}
    assert chart_data(axes.figure).fillna(-1).to_numpy().tolist() == [
        ["mean", "Writes", "Raft", 100, -1],
        ["p99", "Writes", "Raft", 250, -1],
        ["quorum", "Writes", "Raft", 46.3, 0],
        ["trip", "Writes", "Raft", 96.7, 46.3],
        ["conflicts", "Writes", "Raft", 100, 96.7],
    ]
    assert [bar.get_bbox().x1 for (bar,) in axes.containers] == pytest.approx([46.3, 96.7, 100])
    assert texts(axes) == {"Writes", "mean", "p99", "100", "~250", "quorum", "trip"}
    assert axes.get_legend_handles_labels()[1] == ["conflicts"]  # its name does not fit into it


@pytest.mark.parametrize(
    ("estimate", "ends"),
    [
        (Estimate(100, 90, 130), [90, 130]),
        (Estimate(100, 99.5, 100.5), None),
        (Estimate(100, 90, 130).doubted("reads may be stale", low=0), None),
    ],
)
def test_only_a_visible_range_of_samples_gets_a_whisker(estimate, ends):
    axes = drawn(row_of((MEAN,), estimate), "ranges")
    assert [[*line.get_xdata()] for line in axes.lines] == ([ends] if ends else [])
    assert axes.get_xlim()[1] > max(ends or [100])


def test_trials_are_dots_in_seconds_and_those_without_recovery_are_counted():
    times = dict(enumerate([1000] * 90 + [math.inf] * 10))
    axes = drawn(row_of((TIME, replace(TIME, name="p95")), of_trials(times, 0.5), of_trials(times, 0.95)), "trials")
    assert [*axes.lines[0].get_xdata()] == [1] * 90
    assert {"1.0 s", "∞", "no recovery in 10 of 100"} <= texts(axes)


def test_an_unbounded_or_missing_value_gets_words_in_place_of_a_bar():
    axes = drawn(row_of((MEAN,), exact(math.inf)), protocols=("raft", "epaxos"))
    remarks = {text.get_text(): text.xy[1] for text in axes.texts if text.get_style() == "italic"}
    assert (remarks, axes.containers) == ({"unbounded": 1, "not measured": 2}, [])
