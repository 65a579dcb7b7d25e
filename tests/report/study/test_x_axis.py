"""The labels of a study's x axis never overlap, and its lines claim no more than was measured."""

from itertools import pairwise

import pytest

from consensus_bench.report.study.curves import Curves, PlotSpec


@pytest.mark.parametrize(
    "values",
    [
        [f"slow-link:leader@0,delay={ms}ms" for ms in (5, 10, 20, 40)],
        [0, 0.001, 0.01, 0.05],
        pytest.param([f"slow-link:leader@0,delay={ms}ms" for ms in range(20)], marks=pytest.mark.slow),
        pytest.param([16, 1024, 65536, 1048576], marks=pytest.mark.slow),
        pytest.param([16, 1024, 250_000, 1048576], marks=pytest.mark.slow),
    ],
)
def test_labels_stay_apart_and_only_numbers_are_joined(values):
    figure = Curves(PlotSpec("x"), {"raft": {x: {1: 100.0} for x in values}}, {}).figure()
    figure.draw_without_rendering()
    [axes] = figure.axes
    low, high = axes.get_xlim()
    boxes = [each.get_window_extent() for each in axes.get_xticklabels() if low <= each.get_position()[0] <= high]
    assert len(boxes) > 1 and all(left.x1 < right.x0 for left, right in pairwise(boxes))
    assert (axes.containers[0].lines[0].get_linestyle() == "None") == isinstance(values[0], str)


@pytest.mark.parametrize(("before", "after", "count"), [(109.99, 171.01, 0), (109.99, 250, 0), (90, 250, 1)])
def test_lines_do_not_cross_within_a_tie(before, after, count):
    values = {"raft": {3: {1: 110.0}, 5: {1: 171.0}}, "multi-paxos": {3: {1: before}, 5: {1: after}}}
    assert sum("cross" in each for each in Curves(PlotSpec("x"), values, {}, outages=True).findings()) == count
