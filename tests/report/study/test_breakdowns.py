"""A study keeps its sites apart, and puts what is compared into one chart or on one scale."""

import json
import math
from itertools import product

import pandas as pd
import pytest
import run_folder

import consensus_bench
from consensus_bench.contract import ConfigError
from consensus_bench.report.document.blocks import Table, tables_in
from consensus_bench.report.study.curves import Curves, Line, PlotSpec, _styles
from consensus_bench.report.study.folder import StudyReport, next_command
from consensus_bench.report.study.page import parts
from consensus_bench.report.study.setup import setup_lines

SITES = {"eu-west-1": 100, "ap-northeast-1": 300, "ALL": 150}


def write(folder, rows, **scenario):
    (folder / "results").mkdir()
    pd.DataFrame(rows).to_parquet(folder / "results" / "1-of-1.parquet")
    manifest = {"kind": "study", "scenario": {"kind": "study", **scenario}, "violations": [], "undecided": []}
    (folder / "manifest.json").write_text(json.dumps(run_folder.manifest((), 1) | manifest))
    return StudyReport(folder)


def latencies(points, protocols=("raft",), sites=SITES):
    """Over three seeds, a site's mean is its value in ``sites`` plus the settings' values. Its p99 is twice that."""
    rows = []
    for point, protocol, seed, site in product(points, protocols, (0, 1, 2), sites):
        ms = sites[site] + sum(point.values()) + seed - 1.0
        key = {**point, "protocol": protocol, "seed": seed, "site": site, "metric": "execute"}
        rows.append(key | {"mean_ms": ms, "p50_ms": ms, "p99_ms": 2 * ms, "count": 500, "throughput_ops": 10 * ms})
    return rows


def grid(**values):
    return [dict(zip(values, each, strict=True)) for each in product(*values.values())]


def by_site(study):
    """Return the rows of the table of latencies by site."""
    [table] = [table for table in tables_in(parts(study)) if table.columns[0] == "protocol"]
    return table.rows


def drawn(figure):
    return {each.get_label(): each.lines[0].get_xydata().tolist() for each in figure.axes[0].containers}


@pytest.mark.slow
def test_the_open_table_of_latency_has_each_site(tmp_path):
    section = parts(write(tmp_path, latencies(grid(x=(0, 10)))))[1]
    [table] = [block for block in section.blocks if isinstance(block, Table)]
    assert table.columns[2:] == ["Dublin", "Tokyo"]
    assert table.rows == [["raft", "0", "100 / 200", "300 / 600"], ["raft", "10", "110 / 220", "310 / 620"]]


@pytest.mark.parametrize(
    ("extra_ms", "labels"),
    [
        ([0, 0, 0, 0], [["any", "any"]]),
        ([0, 9, 0, 9], [["any", "3"], ["any", "4"]]),
        ([0, 9, 9, 0], [["1", "3"], ["1", "4"], ["2", "3"], ["2", "4"]]),  # one row for two would claim all four
    ],
)
def test_identical_rows_by_site_are_folded_within_each_protocol(tmp_path, extra_ms, labels):
    extra_at = dict(zip(product((1, 2), (3, 4)), extra_ms, strict=True))
    rows = latencies(grid(x=(1, 2), y=(3, 4)), protocols=("raft", "epaxos"))
    study = write(
        tmp_path, [row | {"mean_ms": SITES[row["site"]] + extra_at[row["x"], row["y"]], "p99_ms": 900} for row in rows]
    )
    assert [row[:3] for row in by_site(study)] == [[name, *each] for name in study.protocols for each in labels]
    assert {row[3] for row in by_site(study)} == {f"{100 + ms} / 900" for ms in extra_ms}


def test_a_folded_row_lists_its_settings_unless_it_has_them_all(tmp_path):
    rows = [row | {"mean_ms": SITES[row["site"]] + 9.0 * (row["x"] == 2)} for row in latencies(grid(x=(1, 2, 3)))]
    study = write(tmp_path, [row | {"p99_ms": 900} for row in rows])
    assert [row[:3] for row in by_site(study)] == [["raft", "1; 3", "100 / 900"], ["raft", "2", "109 / 900"]]


@pytest.mark.slow
@pytest.mark.parametrize(("last_factor", "shown"), [(1.05, ["study-1"]), (1.5, ["study-2", "study-1"])])
def test_a_chart_that_repeats_the_first_leaves_the_page_but_can_be_plotted(tmp_path, last_factor, shown):
    rows = latencies(grid(x=(0, 10)), sites={"eu-west-1": 100, "ALL": 100})
    study = write(tmp_path, [row | {"p99_ms": row["mean_ms"] * (last_factor if row["x"] else 1)} for row in rows])
    assert [chart.name for chart in study.charts.on_page()] == shown
    assert {"study-1", "study-2"} <= {*study.whole_figures()}


def test_the_slowest_site_keeps_its_column_however_few_its_operations(tmp_path):
    rows = latencies(grid(x=(0,)))
    slowest = max(rows, key=lambda row: row["p99_ms"])["site"]
    study = write(tmp_path, [row | {"count": 333 if row["site"] == slowest else 334} for row in rows])
    assert by_site(study) == [["raft", "0", "100 / 200", "300 / ~600"]]


@pytest.mark.parametrize(
    ("x", "by", "y", "values"),
    [("site", "x", "mean_ms", [100, 300, 110, 310]), ("x", "site", "execute_p99_ms", [200, 220, 600, 620])],
)
def test_the_site_is_an_axis(tmp_path, x, by, y, values):
    write(tmp_path, latencies(grid(x=(0, 10))))
    assert consensus_bench.plot(tmp_path, x, by=by, y=y).points[y].tolist() == values


@pytest.mark.parametrize("options", [{"site": "Tokyo"}, {"y": "messages_per_commit"}])
def test_a_plot_by_site_needs_a_value_of_each_site(tmp_path, options):
    write(tmp_path, [row | {"messages_per_commit": 6.0} for row in latencies(grid(x=(0, 10)))])
    with pytest.raises(ConfigError, match="site"):
        consensus_bench.plot(tmp_path, "x", by="site", **options)


@pytest.mark.slow
def test_few_lines_share_a_chart_and_the_numbered_ones_keep_their_meaning(tmp_path):
    study = write(tmp_path, latencies(grid(clients=(4, 1, 2), y=(0, 50))))
    page = {name: drawn(figure.draw()) for _, name, figure in study.charts.on_page()}
    assert [*page] == ["lines-load", "lines-1", "lines-2"]
    assert page["lines-1"] == {f"Raft, y {y}": [[n, 200 + n + y] for n in (1, 2, 4)] for y in (0, 50)}
    assert page["lines-load"]["Raft, y 0"] == [[1510, 201], [1520, 202], [1540, 204]]
    assert drawn(study.whole_figures()["study-2"].draw()) == {"Raft": page["lines-1"]["Raft, y 50"]}
    assert next_command(tmp_path).endswith("--x clients --by y")


@pytest.mark.slow
def test_separate_charts_share_a_scale(tmp_path):
    figures = write(tmp_path, latencies(grid(x=(1, 2, 3), y=(0, 800)))).whole_figures()
    [(low, high)] = {figures[name].draw().axes[0].get_ylim() for name in ("study-1", "study-2")}
    assert low == 0 and 1003 < high < 1500


@pytest.mark.parametrize("are_joined", [True, False])
@pytest.mark.parametrize(("protocols", "variants"), [(1, 9), (2, 2), (3, 9), (5, 5)])
def test_lines_differ_without_colour(protocols, variants, are_joined):
    lines = [Line(f"p{protocol}", f"v{variant}") for protocol in range(protocols) for variant in range(variants)]
    styles = _styles(lines, are_joined=are_joined).values()
    assert len({(each["marker"], each.get("fillstyle"), are_joined and each["ls"]) for each in styles}) == len(lines)


def test_markers_at_a_name_stand_side_by_side_even_if_a_line_is_unbounded():
    lines = {Line("raft", f"y {n}"): {"a": {1: ms}} for n, ms in enumerate((5.0, math.inf, 5.0))}
    figure = Curves.of(PlotSpec("x"), lines, {}, outages=False).figure()
    assert [x for points in drawn(figure).values() for x, _ in points] == pytest.approx([-0.2, 0.2])


def test_the_share_of_reads_is_no_metric_of_reads():
    assert PlotSpec("read_percent").label("read_percent", {}) == "reads, %"


@pytest.mark.parametrize(("added", "lines"), [("us-east-1b", 0), ("eu-west-1", 1)])
def test_the_zones_of_one_region_have_the_same_users(tmp_path, added, lines):
    sites = {"us-east-1a": 2, "ALL": 2}
    rows = latencies([{"replicas": 1}], sites=sites) + latencies([{"replicas": 2}], sites=sites | {added: 2})
    assert sum("users differ" in line for line in setup_lines(write(tmp_path, rows))) == lines


@pytest.mark.slow
def test_settings_that_change_together_share_an_axis(tmp_path):
    points = [{"x": 1, "y": 0}, {"x": 2, "y": 20}, {"x": 3, "y": 50}]
    figures = write(tmp_path, latencies(points, ("raft", "epaxos")), points=points).whole_figures()
    assert figures.keys() == {"study-1", "study-2"}
    assert drawn(figures["study-1"].draw())["Raft"] == [[1, 201], [2, 222], [3, 253]]
