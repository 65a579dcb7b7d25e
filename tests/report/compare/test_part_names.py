"""A part of the latency is named only for what it is known to be, and exported under that name."""

import known_runs as known
import pandas as pd
import pytest
from matplotlib.figure import Figure

from consensus_bench.report.common.drawing.chart_data import chart_data
from consensus_bench.report.compare.plots.figures import CHARTS
from consensus_bench.report.compare.samples.latency_rows import distance_name, phase_names
from consensus_bench.report.memo import remembering


@pytest.mark.parametrize(
    ("changes", "name"),
    [
        ({}, "quorum and trip to leader"),
        ({"workload": {"reads": 0.5}}, "network and trip to leader"),
        ({"leaders": {"raft": None}, "leaderless": ["raft", "epaxos"]}, "network"),
    ],
)
def test_the_propagation_delay(tmp_path, changes, name):
    assert distance_name(known.write(tmp_path, [known.summary], **changes)) == name


@pytest.mark.parametrize(
    ("waiting", "sources", "is_conflict"),
    [("epaxos", [known.causes], True), ("epaxos", [], False), ("raft", [known.causes], False)],
)
def test_a_wait_is_blamed_on_conflicts_only_if_nothing_else_can_cause_it(tmp_path, waiting, sources, is_conflict):
    run = known.write(tmp_path, [known.summary, *sources])
    run.breakdown = pd.DataFrame([{"protocol": waiting, "total_ms": 100, "slow_path_ms": 0, "dependencies_ms": 30}])
    assert phase_names(run)["dependencies_ms"].startswith("conflicts") == is_conflict


@pytest.mark.slow
@pytest.mark.parametrize("chart", ["causes", "breakdown"])
def test_the_exported_rows_have_the_labels_of_the_legend_or_the_bars(tmp_path, chart):
    figure = Figure()
    with remembering():
        CHARTS[chart].draw(figure.subplots(), known.write(tmp_path))
    _, labels = figure.axes[0].get_legend_handles_labels()
    in_bars = {text.get_text() for text in figure.axes[0].texts}
    assert {"other waits"} <= {*labels} < {*chart_data(figure)["line"]} <= {*labels, *in_bars}
