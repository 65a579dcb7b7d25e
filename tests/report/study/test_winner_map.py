"""The map of a study of two settings follows the scorecard's rule, and labels each region inside it."""

import json
import math
import shlex
from itertools import product

import pandas as pd
import pytest
import run_folder
from click.testing import CliRunner
from matplotlib.colors import to_hex
from matplotlib.figure import Figure
from text_checks import numbers

import consensus_bench
from consensus_bench.cli import group
from consensus_bench.contract import ConfigError
from consensus_bench.report.study.claims import Claim, claim_of, is_confirmed
from consensus_bench.report.study.folder import StudyReport, next_command
from consensus_bench.report.study.winner_map import _boxes

RAFT = {"mean_ms": 200.0, "p99_ms": 300.0}
DURATIONS = {20: 101.0, 200: 11.0, 2000: 2.0}
CONFLICTS = (1, 3, 10, 20, 40, 80)
TRADE_OFF = Claim("trade-off", sides=("the mean favours EPaxos", "the p99 favours Raft"))


def write(folder, points, epaxos, seeds=3, **scenario):
    """Write a study of Raft and EPaxos. ``epaxos(point, seed)`` gives the columns in which they differ."""
    usual = RAFT | {"p50_ms": 100.0, "p90_ms": 250.0, "count": 2000, "in_time_share": 1.0, "throughput_ops": 1.0}
    rows = [
        {**point, "protocol": protocol, "seed": seed, "site": site, "metric": "execute"} | usual | own
        for point, seed, site in product(points, range(seeds), ("eu-west-1", "ALL"))
        for protocol, own in (("raft", {}), ("epaxos", epaxos(point, seed)))
    ]
    (folder / "results").mkdir()
    pd.DataFrame(rows).to_parquet(folder / "results" / "1-of-1.parquet")
    manifest = {"kind": "study", "scenario": {"kind": "study", **scenario}, "violations": [], "undecided": []}
    (folder / "manifest.json").write_text(json.dumps(run_folder.manifest((), 1) | manifest))
    return StudyReport(folder)


def verdict_map(study, name="map"):
    found = study.whole_figures().get(name)
    return found and found.draw()


def headline(study):
    found = study.findings()[0]
    return " ".join([found.text, *found.details])


def by_hot_writes(point, _seed):
    """EPaxos wins up to 3 % conflicts, and loses from 40 %, or from 20 % at the highest rate."""
    if point["conflict"] <= 3:
        return {"mean_ms": 100.0 + point["conflict"] - 1, "p99_ms": 240.0}
    is_hot = point["conflict"] >= (20 if point["rate"] == 2000 else 40)
    return {"mean_ms": 250.0 if is_hot else 150.0, "p99_ms": 500.0}


@pytest.fixture
def study(tmp_path):
    points = [{"conflict": c, "rate": rate, "duration": s} for c in CONFLICTS for rate, s in DURATIONS.items()]
    return write(tmp_path, points, by_hot_writes)


@pytest.mark.parametrize(
    ("columns", "seeds", "claim", "confirmed"),
    [
        ({"mean_ms": 150, "p99_ms": 310}, 3, Claim("win", ("epaxos",)), True),
        ({"mean_ms": 150, "p99_ms": 320}, 3, TRADE_OFF, True),
        ({"mean_ms": 195, "p99_ms": 400}, 3, Claim("win", ("raft",), "p99"), True),
        ({"mean_ms": 205, "p99_ms": 400}, 3, Claim("win", ("raft",), "p99"), True),
        ({"mean_ms": 195, "p99_ms": 310}, 3, Claim("tie"), True),
        (
            {"mean_ms": 250, "p99_ms": 200},
            3,
            Claim("trade-off", sides=("the mean favours Raft", "the p99 favours EPaxos")),
            True,
        ),
        ({"mean_ms": 150, "p99_ms": [290, 290, 500]}, 3, TRADE_OFF, False),
        ({"mean_ms": 150, "p99_ms": 500}, 1, TRADE_OFF, False),
        ({"mean_ms": 200, "p99_ms": 500}, 1, Claim("uncertain"), True),
        ({"in_time_share": [1.0, 1.0, 0.5]}, 3, Claim("uncertain"), True),
        ({"mean_ms": math.inf, "p99_ms": math.inf}, 3, Claim("win", ("raft",)), True),
        (
            {"mean_ms": 150, "p99_ms": 200, "in_time_share": 0.9},
            3,
            Claim("win", ("raft",), "share of responses within 1 s"),
            True,
        ),
        ({"mean_ms": 150, "p99_ms": 200, "count": 333}, 3, Claim("win", ("epaxos",)), True),
        ({"mean_ms": 150, "p99_ms": 400, "count": 333}, 3, TRADE_OFF, True),
    ],
)
def test_a_cell_follows_the_scorecards_rule(tmp_path, columns, seeds, claim, confirmed):
    def epaxos(_point, seed):
        return {name: value[seed] if isinstance(value, list) else value for name, value in columns.items()}

    [found] = write(tmp_path, [{"rate": 50}], epaxos, seeds).combinations.values()
    assert (claim_of(found.topic.deciding_rows, found.verdict), is_confirmed(found.verdict)) == (claim, confirmed)


def test_a_duration_that_follows_the_rate_is_no_axis_but_stays_in_the_scores(study):
    assert study.keys == ["conflict", "rate"]
    assert study.scores.loc[(3, 200, 11.0, "epaxos"), "execute_mean_ms"] == 102
    points = consensus_bench.plot(study.folder, "rate", where={"conflict": 20}).points
    assert points.query("line == 'epaxos'")["mean_ms"].tolist() == [150, 150, 250]


@pytest.mark.parametrize("timing", ["duration", "warmup"])
@pytest.mark.parametrize("seconds", [(9.0, 3.0), (3.0, 3.0)])
def test_a_duration_that_is_no_axis_can_still_be_plotted_by_name(tmp_path, timing, seconds):
    points = [{timing: each, "rate": rate} for each, rate in zip(seconds, (20, 200), strict=True)]
    found = write(tmp_path, points, lambda point, _: {"mean_ms": float(point["rate"])})

    def drawn(name):
        axes = found.plot(name, Figure().subplots())
        return {tuple(point) for bars in axes.containers for point in bars.lines[0].get_xydata()}

    assert drawn(timing) == {(seconds[0], 20), (seconds[0], 200), (seconds[1], 200)}
    assert drawn("") == {(20, 20), (20, 200), (200, 200)}


@pytest.mark.slow
def test_the_files_of_a_plot_unpack_into_four_and_the_command_also_lists_the_csv_file(study):
    plot = consensus_bench.plot(study.folder, "rate", where={"conflict": 20}, out=study.folder / "figures")
    pdf, svg, png, tex = plot.files
    assert [file.suffix for file in (pdf, svg, png, tex, plot.csv_file)] == [".pdf", ".svg", ".png", ".tex", ".csv"]
    done = CliRunner().invoke(group, ["plot", str(study.folder), "--x", "rate", "--where", "conflict=20"])
    assert done.stdout.splitlines()[-5:] == [str(file) for file in (*plot.files, plot.csv_file)]


def test_a_duration_that_varies_on_its_own_is_an_axis(tmp_path):
    points = [{"rate": rate, "duration": seconds} for rate, seconds in product((20, 200), (4, 8))]
    assert write(tmp_path, points, lambda *_: {}).keys == ["rate", "duration"]
    with pytest.raises(ConfigError, match="duration varies too"):
        consensus_bench.plot(tmp_path, "rate")


def test_the_map_has_the_load_along_x_and_each_label_in_its_region(study):
    figure = verdict_map(study)
    [axes] = figure.axes
    assert [label.get_text() for label in axes.get_xticklabels()] == ["20", "200", "2000"]
    image = [[to_hex(cell) for cell in row] for row in axes.images[0].get_array().data]
    epaxos, mixed, raft = image[0][0], image[2][0], image[5][0]
    assert image == [[epaxos] * 3, [epaxos] * 3, [mixed] * 3, [mixed, mixed, raft], [raft] * 3, [raft] * 3]

    def colours_behind(text):
        corners = axes.transData.inverted().transform(text.get_window_extent().corners())
        return {image[round(y)][round(x)] for x, y in corners}

    assert {" ".join(text.get_text().split()): colours_behind(text) for text in axes.texts} == {
        "EPaxos is fastest": {epaxos},
        "mean by up to 50 %, p99 by up to 20 %": {epaxos},
        "Trade-off": {mixed},
        "the mean favours EPaxos, the p99 favours Raft": {mixed},
        "Raft is fastest": {raft},
        "mean by up to 20 %, p99 by up to 40 %": {raft},
    }
    assert not figure.legends


@pytest.mark.slow
def test_the_legend_explains_a_small_region_an_unconfirmed_cell_and_a_missing_one(tmp_path):
    def epaxos(point, seed):
        return {"mean_ms": 100.0, "p99_ms": 600.0 if point == {"x": 4, "y": 4} and seed == 0 else 280.0}

    points = [{"x": x, "y": y} for x, y in product(range(9), repeat=2) if x or y]
    figure = verdict_map(write(tmp_path, points, epaxos))
    [legend] = figure.legends
    assert [text.get_text().split()[0] for text in legend.get_texts()] == ["Trade-off:", "Noise", "Not"]
    assert [patch.get_center().tolist() for patch in figure.axes[0].patches if patch.get_hatch()] == [[4, 4]]


@pytest.mark.parametrize(("keys", "count"), [("x", 2000), ("xy", 10)])
def test_there_is_no_map_without_several_settings_and_enough_operations(tmp_path, keys, count):
    points = [dict(zip(keys, values, strict=True)) for values in product((1, 2), repeat=len(keys))]
    assert verdict_map(write(tmp_path, points, lambda *_: {"count": count})) is None


@pytest.mark.slow
def test_the_map_draws_every_kind_of_claim(tmp_path):
    kinds = {
        "win": {"mean_ms": 100.0},
        "trade-off": {"mean_ms": 100.0, "p99_ms": 600.0},
        "tie": {},
        "uncertain": {},
        "availability": {"in_time_share": 0.5},
    }
    points = [{"x": x, "y": y} for x, y in product((1, 2), kinds)]

    def epaxos(point, seed):
        return {"p99_ms": 600.0} if point["y"] == "uncertain" and not seed else kinds[point["y"]]

    [axes] = verdict_map(write(tmp_path, points, epaxos)).axes
    titles = [" ".join(text.get_text().split()) for text in axes.texts if text.get_weight() == "bold"]
    assert titles == [
        "EPaxos is fastest",
        "Trade-off",
        "Tie",
        "Unclear",
        "Raft wins by the share of time served within 1 s",
    ]


@pytest.mark.parametrize(("given", "drawn"), [(["300,600", "1000,2000"],) * 2, ([10, 2], [2, 10])])
def test_a_plot_sorts_numbers_and_keeps_the_order_of_text(tmp_path, given, drawn):
    write(tmp_path, [{"x": x} for x in given], lambda *_: {})
    assert consensus_bench.plot(tmp_path, "x").points["x"].tolist() == drawn * 2


def test_the_rectangles_of_a_region_stay_within_it():
    assert {*_boxes({(0, 0), (1, 0), (1, 1), (3, 1)})} == {(0, 0, 2, 1), (1, 0, 1, 2), (1, 1, 1, 1), (3, 1, 1, 1)}


@pytest.mark.slow
def test_the_map_leads_the_report_and_the_suggested_plot_works(study):
    assert [name for section, name, _ in study.charts.on_page() if not section] == ["map"]
    assert CliRunner().invoke(group, shlex.split(next_command(study.folder))).exit_code == 0


def test_a_lead_that_no_value_has_at_every_load_is_counted(tmp_path):
    ms = {(1, 0): 100, (1, 5): 100, (1, 9): 200, (2, 0): 100, (2, 5): 300, (2, 9): 300}
    points = [{"rate": rate, "conflict": conflict} for rate, conflict in ms]
    found = write(tmp_path, points, lambda point, _: {"mean_ms": ms[point["rate"], point["conflict"]]})
    assert numbers(found.findings()[0].text) == [3, 6, 2]


def test_the_map_of_one_statistic_tells_a_tie_from_an_unclear_result(tmp_path):
    means = {1: (200, 201, 202), 2: (190, 200, 400), 3: (100, 100, 100)}
    points = [{"x": x, "y": y} for x, y in product(means, "ab")]
    found = write(tmp_path, points, lambda point, seed: {"mean_ms": means[point["x"]][seed]})
    texts = verdict_map(found, "winner-1").axes[0].texts
    titles = [" ".join(text.get_text().split()) for text in texts if text.get_weight() == "bold"]
    assert titles == ["Tie", "Unclear", "EPaxos leads"]


@pytest.mark.parametrize(("first", "said"), [((120, 170, 330), [2, 3]), ((300, 300, 300), [50])])
def test_only_a_tie_makes_a_threshold_of_a_lead_in_the_tail(first, said, tmp_path):
    points = [{"x": x} for x in (0, 50, 95)]
    found = write(tmp_path, points, lambda point, seed: {"mean_ms": 200, "p99_ms": 200 if point["x"] else first[seed]})
    assert numbers(found.findings()[0].text.replace("p99", "")) == said


def test_cells_have_the_tail_and_a_winners_lead_in_bold(tmp_path):
    tails = {1: (500, 500, 500), 2: (120, 170, 310)}
    points = [{"x": x} for x in tails]
    found = write(tmp_path, points, lambda point, seed: {"mean_ms": 90, "p99_ms": tails[point["x"]][seed]})
    table = found.findings()[1]
    assert table.rows == [
        ["1", "200 / 300", "90 / 500", "trade-off"],
        ["2", "200 / 300", "90 / ~200", "EPaxos"],
    ]
    assert table.best == {(0, 1, 1), (0, 2, 0), (1, 2, 0)}, "in a trade-off, each side has its lead in bold"


def test_a_number_goes_on_the_x_axis_although_a_name_changes_the_ranking(tmp_path):
    points = [{"name": name, "n": n} for name, n in product("ab", (3, 5, 7))]
    found = write(tmp_path, points, lambda point, _: {"mean_ms": 90 if point["name"] == "a" else 400})
    assert (found.charts.axis, found.grid.axis) == (1, 0)


def test_an_unbounded_latency_is_drawn_above_the_others(tmp_path):
    write(tmp_path, [{"x": 1}, {"x": 2}], lambda point, _: {"mean_ms": 90 if point["x"] == 1 else math.inf})
    [axes] = consensus_bench.plot(tmp_path, "x").figure().axes
    assert [[1, 90], [2, 260]] in [line.get_xydata().tolist() for line in axes.lines]
    assert [text.get_text() for text in axes.texts] == ["unbounded"]


TRADES = {"mean_ms": 150, "p99_ms": 500}


@pytest.mark.parametrize(
    ("rows", "expected"),
    [
        (
            [{"mean_ms": 100, "p99_ms": 200}, TRADES, {"mean_ms": 300, "p99_ms": 600}],
            "EPaxos is fastest with x of 0, and Raft with 2. "
            "With x of 1, there is a trade-off: the mean favours EPaxos; the p99 favours Raft.",
        ),
        (
            [TRADES, TRADES | {"count": 100, "p90_ms": 200}],
            "In both combinations, there is a trade-off: the mean favours EPaxos; the p99 favours Raft.",
        ),
        (
            [{"mean_ms": 300, "p99_ms": 600}, TRADES | {"in_time_share": 0.5}],
            "Raft wins in both combinations. With x of 1, the win is by the share of time served within 1 s.",
        ),
    ],
)
def test_the_headline_covers_every_verdict(rows, expected, tmp_path):
    assert (
        headline(write(tmp_path, [{"x": x} for x in range(len(rows))], lambda point, _: rows[point["x"]])) == expected
    )
