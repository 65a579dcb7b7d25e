"""A chart says why a bar is missing, in that bar's place."""

import math

import pandas as pd
import pytest
import run_folder
from matplotlib.figure import Figure

from consensus_bench.api.regressions import DiffResult
from consensus_bench.measure.metrics.intervals import Interval
from consensus_bench.report.compare.plots import charts, row_charts
from consensus_bench.report.comparison_folder import load
from consensus_bench.report.diff import Change

NEAR, FAR = run_folder.SITES


@pytest.fixture
def run(tmp_path):
    return load(run_folder.write(tmp_path))


def marks(axes):
    """Return the position of each mark for an omitted bar, by its text."""
    return {text.get_text(): round(text.xy[1], 3) for text in axes.texts if text.get_style() == "italic"}


def drawn_rows(chart):
    axes = Figure().subplots()
    chart.draw(axes)
    return axes


def drawn(chart, run, *arguments):
    axes = Figure().subplots()
    chart(axes, run, *arguments)
    return axes


@pytest.mark.parametrize(
    ("column", "value", "reason"),
    [("count", 930, "under 1,000 operations"), ("p99_ms", math.inf, "unbounded"), ("count", 2000, "not measured")],
)
def test_one_protocols_missing_breakdown_is_marked_beside_the_others_bar(run, column, value, reason):
    rows = pd.DataFrame({"protocol": ["raft", "epaxos", "raft"], "site": [NEAR, NEAR, FAR]})
    parts = {"network_ms": 60.0, "queueing_ms": 5.0, "slow_path_ms": 0.0, "dependencies_ms": 0.0, "total_ms": 65.0}
    run.breakdown = rows.assign(percentile="p99", count=2000, slow_share=0.0, **parts)
    run.summary.loc[run.summary["protocol"].eq("epaxos") & run.summary["site"].eq(FAR), column] = value
    assert marks(drawn_rows(row_charts.breakdown(run, "p99"))) == {reason: 5}


def test_a_search_that_one_protocol_lacks_is_marked(run):
    rows = [("raft", "unbatched", 9000), ("epaxos", "unbatched", 7000), ("epaxos", "thrifty", 11_000)]
    run.capacity = pd.DataFrame(rows, columns=["protocol", "variant", "max_throughput_ops"])
    axes = drawn_rows(row_charts.searches(run))
    assert marks(axes) == {"not measured": 4}
    assert sorted(bar.get_width() for bars in axes.containers for bar in bars) == [7000, 9000, 11_000]


def test_a_missing_maximum_is_marked_within_the_axes(run):
    run.throughput = pd.DataFrame({"protocol": ["raft"], "max_throughput_ops": [9000]})
    axes = drawn_rows(row_charts.throughput(run))
    assert (marks(axes), axes.get_ylim()) == ({"not measured": 2}, (2.6, -0.4))


def test_a_site_without_operations_is_marked(run):
    is_empty = run.summary["protocol"].eq("raft") & run.summary["site"].eq(FAR)
    run.summary.loc[is_empty, ["count", "p50_ms", "p90_ms", "p99_ms"]] = [0, math.nan, math.nan, math.nan]
    assert [text.get_text() for text in drawn(charts.latency_by_site, run).texts] == ["Raft: not measured"]


def test_a_diff_marks_an_unbounded_value():
    change = Change({"protocol": "raft"}, "execute_mean_ms", 120, math.inf, Interval(math.inf, math.inf, math.inf))
    axes = DiffResult([change], {}, 5).plot(ax=Figure().subplots())
    assert marks(axes) == {"after: unbounded": 0.125}
