"""The reports of studies and of throughput searches match the stored results."""

import json
import math
import re
from html import unescape
from itertools import product
from pathlib import Path

import pandas as pd
import pytest
import run_folder
from click.testing import CliRunner
from matplotlib.colors import to_hex
from text_checks import numbers

import consensus_bench
from consensus_bench.cli.report import command
from consensus_bench.contract import ConfigError
from consensus_bench.report.common.colours import Looks
from consensus_bench.report.study.charts import charted
from consensus_bench.report.study.configuration import configuration
from consensus_bench.report.study.ranking import rank
from consensus_bench.report.study.sections import StudyReport, write_study_report
from consensus_bench.report.study.winner_map import winner_map


def study(folder: Path, kind: str, columns: str, rows: list[tuple[object, ...]], **more: object) -> StudyReport:
    (folder / "results").mkdir()
    pd.DataFrame(rows, columns=columns.split()).to_parquet(folder / "results" / "1-of-1.parquet")
    manifest = {"kind": "study", "scenario": {"kind": kind}, "violations": [], "undecided": [], **more}
    (folder / "manifest.json").write_text(json.dumps(run_folder.manifest((), 1) | manifest))
    return StudyReport(folder)


def test_throughput_by_two_keys(tmp_path: Path) -> None:
    rows = [
        (n, size, "raft", seed, 9000 / n - size + 2 * seed, "not saturated" if n + size == 19 else "CPU at <a>", 1.0)
        for n in (3, 9)
        for size in (16, 800)
        for seed in (0, 1)
    ]
    found = study(tmp_path, "throughput", "n size protocol seed max_throughput_ops bottleneck cpu_us_per_op", rows)
    expected = [["3", "16", "≥ 2,985"], ["3", "800", "2,201"], ["9", "16", "985"], ["9", "800", "201"]]
    assert found.summary_section().headline[0].rows == expected
    figure, caption = next(found.charts())
    assert figure.axes[0].lines[0].get_xydata().tolist() == [[3, 2985], [9, 985]]
    assert "size = 16" in caption
    assert CliRunner().invoke(command, [str(tmp_path)], catch_exceptions=False).output.count("CPU at <a>") == 3
    assert (tmp_path / "report.html").read_text("utf-8").count("CPU at &lt;a&gt;") == 3


def test_latency_is_weighted_by_the_sites_shares(tmp_path: Path) -> None:
    rows = [(5, "raft", 1, site, "execute", ms) for site, ms in (("a", 100.0), ("b", 200.0), ("ALL", 110.0))]
    found = study(tmp_path, "study", "x protocol seed site metric mean_ms", rows, shares={"a": 3, "b": 1})
    assert found.summary_section().headline[0].rows == [["5", "125.0"]]


def test_downtime_is_the_median_at_the_worst_site(tmp_path: Path) -> None:
    rows = [
        (5, "raft", seed, site, factor * ms, 0, 0)
        for seed, ms in enumerate((100.0, 200.0, 9000.0))
        for site, factor in (("a", 3), ("b", 2), ("ALL", 1))
    ]
    found = study(tmp_path, "failover", "x protocol seed site unavailable_ms failed given_up", rows)
    assert [found.table(measure).rows for measure in found.measures[:2]] == [[["5", "600"]], [["5", "200"]]]


def latencies(folder: Path, points, latency_ms, seeds: int = 5, keys: str = "x y") -> StudyReport:
    """A study of Raft at 100 ms and EPaxos at ``latency_ms(*point)``, with noise of up to ±8 ms."""
    rows = [
        (*point, protocol, seed, site, metric, *[ms] * 4)
        for point in points
        for seed in range(seeds)
        for protocol, ms in (("raft", 100.0), ("epaxos", latency_ms(*point) + 4.0 * (seed - seeds // 2)))
        for site in ("eu-west-1", "ALL")
        for metric in ("execute", "commit")
    ]
    return study(folder, "study", f"{keys} protocol seed site metric mean_ms p99_ms p50_ms throughput_ops", rows)


def test_the_report_opens_with_the_measured_values_between_which_the_winner_changes(tmp_path: Path) -> None:
    found = latencies(tmp_path, product((1, 2, 3), (40, 0, 10, 20)), lambda x, y: 60 + (0, 3.7, 3, 0)[x] * y)
    first = found.sections()[0]
    assert first.tables[0].rows == [
        ["1", "0", "EPaxos < Raft"], ["1", "10", "Raft ≈ EPaxos"], ["1", "20 to 40", "Raft < EPaxos"],
        ["2", "0 to 10", "EPaxos < Raft"], ["2", "20 to 40", "Raft < EPaxos"], ["3", "0 to 40", "EPaxos < Raft"],
    ]  # fmt: skip
    _, with_tie, without = first.text[0].split(". ")
    assert (numbers(with_tie), numbers(without)) == ([1, 0, 20, 10], [2, 10, 20])
    image = winner_map(found.rankings[found.measures[0]], found.protocols).axes[0].images[0].get_array()
    raft, epaxos = (Looks(found.protocols).colour(name).lower() for name in found.protocols)
    assert [[to_hex(cell) for cell in row] for row in image.data] == [
        [epaxos, "#dddddd", raft, raft], [epaxos, epaxos, raft, raft], [epaxos] * 4,
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("runs", "settings", "tiers"),
    [
        ({"a": [100, 100], "b": [100.5, 100.5], "c": [50, 50]}, {}, ("c", "ab")),
        ({"a": [100], "b": [110]}, {"higher": True}, ("b", "a")),
        ({"a": [100, 200, 300], "b": [110, 210, 310]}, {}, ("a", "b")),
        ({"a": [100, 200, 300], "b": [150, 250, 290]}, {"medians": True}, ("ab",)),
        ({"a": [100, 200, 300], "b": [150, 250, 900]}, {"medians": True}, ("a", "b")),
        ({"a": [math.inf, 9], "b": [math.inf, 7], "c": [50, 60]}, {}, ("c", "ab")),
        ({"a": [0, 0], "b": [0, 0]}, {}, ("ab",)),
        ({"a": [100], "b": [200]}, {"lower_bounds": "a"}, ("ab",)),
        ({"a": [100], "b": [200]}, {"lower_bounds": "b", "higher": True}, ("b", "a")),
    ],
)
def test_protocols_tie_unless_the_runs_tell_them_apart(runs, settings, tiers) -> None:
    by_seed = {name: dict(enumerate(values)) for name, values in runs.items()}
    assert rank(by_seed, **{"higher": False, "medians": False} | settings).tiers == tuple(map(tuple, tiers))


def test_three_settings_have_a_chart_and_a_row_of_the_map_for_each_combination(tmp_path: Path) -> None:
    points = product(("<b>", "a,b"), (True, False), (1, 2, 3))
    found = latencies(tmp_path, points, lambda _x, _y, z: 45 * z, keys="x y z")
    mean = found.measures[0]
    assert [len(line) for line in charted(found, mean)[0].values()] == [3] * 4
    axes = winner_map(found.rankings[mean], found.protocols).axes[0]
    assert [label.get_text() for label in axes.get_yticklabels()] == [
        "<b> / true", "<b> / false", "a, b / true", "a, b / false",
    ]  # fmt: skip
    assert len(found.sections()[1].tables[0].rows) == 12


@pytest.mark.slow
def test_every_combination_of_a_large_study_is_in_a_page_of_under_a_megabyte(tmp_path: Path) -> None:
    latencies(tmp_path, product(range(12), repeat=3), lambda x, y, z: 50.5 + x + 12 * y + 144 * z, 1, "x y z")
    page = write_study_report(tmp_path).read_text("utf-8")
    assert len(page.encode()) < 1_000_000
    assert {f"{50.5 + n:,.1f}" for n in range(12**3)} <= set(re.findall(r">([\d,.]+)</td>", page))
    values = pd.read_csv(tmp_path / "combinations.csv").set_index(["x", "y", "z", "protocol"])
    assert values.loc[(3, 2, 1, "epaxos")].tolist() == [221.5] * 6


def test_the_configuration_names_the_sites_and_has_no_json(tmp_path: Path) -> None:
    scenario = {"vary": {"replicas": [3, 5]}, "options": {"raft": {"thrifty": True}}, "faults": ["crash-leader@2"]}
    rows = [(n, "raft", 1, "eu-west-1", "execute", 1.0) for n in (3, 5)]
    found = study(tmp_path, "study", "replicas protocol seed site metric mean_ms", rows, scenario=scenario)
    settings = dict(configuration(found.manifest, found.results).rows)
    assert (settings["replicas (varied)"], settings["raft.thrifty"]) == ("3, 5", "true")
    assert [settings[f"{n} replicas at"].count(",") + 1 for n in (3, 5)] == [3, 5]
    assert "Dublin" in settings["clients at (in some combination)"]
    assert not re.search(r"[{\[]", "".join(settings.values()))


def test_the_configuration_of_a_repeated_study_does_not_list_every_default(tmp_path: Path) -> None:
    scenario = {"options": {"raft": {"thrifty": True}}, "defaults": {"raft": {"window": 100000, "retry_ms": 800}}}
    found = study(tmp_path, "study", "x protocol seed site metric mean_ms", [], scenario=scenario)
    names = [name for name, _ in configuration(found.manifest, found.results).rows]
    assert [name for name in names if "raft" in name or "defaults" in name] == ["raft.thrifty", "defaults"]


def test_a_study_whose_runs_all_failed(tmp_path: Path) -> None:
    violation = {"protocol": "own", "seed": 1, "property": "agreement", "detail": "slot 7"}
    study(tmp_path, "study", "x protocol seed site metric mean_ms", [], violations=[violation])
    assert "slot 7" in write_study_report(tmp_path).read_text("utf-8")
    (tmp_path / "results" / "1-of-1.parquet").unlink()
    with pytest.raises(ConfigError, match="no results"):
        write_study_report(tmp_path)


def test_the_report_of_a_throughput_search(tmp_path: Path) -> None:
    run_folder.write(tmp_path, kind="throughput", options={"raft": {"batch_size": 8}, "epaxos": {}})
    (tmp_path / "summary.csv").unlink()
    (tmp_path / "throughput.csv").write_text(
        "protocol,max_throughput_ops,bottleneck,cpu_us_per_op,busiest_cpu_us_per_op,saturation_ops\n"
        "epaxos,20000,network at b,120,25,20000\nraft,10000,CPU at a,200,100,10000\n"
    )
    section = consensus_bench.load(tmp_path).summary_section()
    assert [row[1:] for row in section.headline[0].rows] == [
        ["10,000", "20,000"], ["CPU at a", "network at b"], ["200.0", "120.0"], ["100.0", "25.0"], ["8", "n/a"],
        ["passed", "passed"],
    ]  # fmt: skip
    assert "2.0×" in section.text[0] and "4.0×" in section.text[1], "the winner's CPU is half idle"
    assert CliRunner().invoke(command, [str(tmp_path)], catch_exceptions=False).exit_code == 0
    assert (tmp_path / "report.html").read_text("utf-8").count("<svg") == 3


@pytest.mark.slow
def test_markup_in_a_setting_stays_text_in_the_answer_the_map_and_the_hover_values(tmp_path: Path) -> None:
    values = ["</metadata><u>'&amp;$a", '</script><img>"$_$']
    latencies(tmp_path, product(values, (0, 40)), lambda x, y: 60 + 3 * y * (x == values[0]))
    page = write_study_report(tmp_path).read_text(encoding="utf-8")
    assert "<u>" not in page and "<img>" not in page and page.count("</script>") == 1
    assert values[0] in unescape(re.search(r"<p>(.*?)</p>", page)[1])
    plots = json.loads(unescape(re.search(r'<metadata class="values">(.*?)</metadata>', page)[1]))["plots"]
    assert any("<u>'&amp;" in point[2] for series in plots[0]["series"] for point in series["points"])


def test_the_direction_of_a_ranking_does_not_depend_on_its_wording(tmp_path: Path) -> None:
    rows = [(3, protocol, 1, ops, "CPU at a", 1.0) for protocol, ops in (("raft", 100.0), ("epaxos", 200.0))]
    found = study(tmp_path, "throughput", "n protocol seed max_throughput_ops bottleneck cpu_us_per_op", rows)
    found.measures[0] = found.measures[0]._replace(best="most operations")
    assert found.rankings[found.measures[0]].at[3,].tiers == (("epaxos",), ("raft",))
