"""A plot says when its statistic is not that of the reports, and its CSV file holds what it draws."""

import json
import math
import re

import pandas as pd
import pytest

import consensus_bench
from consensus_bench.report.study.export import _write_csv
from consensus_bench.report.study.folder import StudyReport

P50_MS = {"Ohio": 40.0, "Seoul": 200.0, "ALL": 45.0}
WEIGHTED_MS = 120.0


def study(folder, sites=("Ohio", "Seoul"), weights_vary=False, **columns):
    """Write a study in which the fast site completes most operations. Each seed adds a millisecond."""
    rows = [
        {"clients": clients, "protocol": protocol, "seed": seed, "site": site, "metric": metric}
        | {"p50_ms": P50_MS[site] + seed, "sites_p50_ms": WEIGHTED_MS + seed if site == "ALL" else math.nan}
        | {"mean_ms": 100.0, "sites_mean_ms": 100.0, "throughput_ops": 10.0 * clients, **columns}
        for clients in (2, 8)
        for protocol in ("raft", "epaxos")
        for seed in (1, 2, 3)
        for site in (*sites, "ALL")
        for metric in ("commit", "execute")
    ]
    table = pd.DataFrame(rows).eval("write_p50_ms = p50_ms \n write_sites_p50_ms = sites_p50_ms")
    (folder / "results").mkdir()
    table.to_parquet(folder / "results" / "1-of-1.parquet")
    shares = None if weights_vary else dict.fromkeys(sites, 1)
    (folder / "manifest.json").write_text(json.dumps({"kind": "study", "shares": shares}))
    return folder


@pytest.mark.parametrize("column", ["p50_ms", "write_p50_ms"])
def test_a_plain_name_is_the_reported_percentile(tmp_path, column):
    found = consensus_bench.plot(study(tmp_path), "clients", y=column)
    assert ({*found.points[column]}, found.findings()) == ({122}, [])


def test_a_folder_without_weighted_percentiles_says_so(tmp_path):
    found = consensus_bench.plot(study(tmp_path, p99_ms=300.0), "clients", y="p99_ms")
    assert found.spec.label("p99_ms", {}).endswith("(weighted by operation)") and len(found.notes) == 1


def test_the_reports_percentile_is_labelled_in_words_and_needs_no_note(tmp_path):
    found = consensus_bench.plot(study(tmp_path), "clients", y="write_sites_p50_ms", metric="commit")
    assert ({*found.points["write_sites_p50_ms"]}, found.findings()) == ({122}, [])
    assert found.spec.label(found.spec.y, {}) == "median write commit latency, ms"


@pytest.mark.parametrize("y", ["p50_ms", "sites_p50_ms"])
def test_one_site_has_one_median(tmp_path, y):
    found = consensus_bench.plot(study(tmp_path), "clients", y=y, site="Seoul")
    assert ({*found.points[y]}, found.findings(), found.spec.label(y, {})) == ({202}, [], "median response time, ms")


def test_a_study_with_one_client_site_needs_no_note(tmp_path):
    assert consensus_bench.plot(study(tmp_path, ["Ohio"]), "clients", y="p50_ms").findings() == []


def test_with_varied_weights_each_run_has_its_own(tmp_path):
    report = StudyReport(study(tmp_path, weights_vary=True, mean_ms=140.0, sites_mean_ms=69.0))
    assert {*report.scores["execute_mean_ms"]} == {*consensus_bench.plot(tmp_path).points["mean_ms"]} == {69}
    assert {*report.scores["execute_p50_ms"]} == {WEIGHTED_MS + 2}


def test_downtime_is_that_of_all_sites_at_once(tmp_path):
    found = consensus_bench.plot(study(tmp_path, downtime_ms=900.0), "clients", y="downtime_ms")
    assert found.spec.label("downtime_ms", {}) == "downtime, ms\n(all sites at once)"
    assert "site_downtime_ms" in found.notes[-1]


def test_unbounded_points_are_named(tmp_path):
    found = consensus_bench.plot(study(tmp_path, mean_ms=math.inf, sites_mean_ms=math.inf), "clients")
    assert "Raft at clients = 2 and 8" in found.notes[-1]


def test_the_csv_file_has_the_plotted_values(tmp_path):
    found = consensus_bench.plot(study(tmp_path), "throughput_ops", y="sites_p50_ms")
    _write_csv(found, tmp_path / "plot.csv")
    table = pd.read_csv(tmp_path / "plot.csv")
    pd.testing.assert_frame_equal(table, found.points)
    assert table.iloc[1].tolist() == pytest.approx(["raft", 8, 122, 119.516, 124.484, 80, 80, 80], abs=1e-3)


def test_the_csv_file_names_a_ratio_and_has_no_bounds_without_an_interval(tmp_path):
    found = consensus_bench.plot(study(tmp_path, silence_ms=9000.0), "clients", y="sites_p50_ms", ratio_to="raft")
    _write_csv(found, tmp_path / "plot.csv")
    assert (tmp_path / "plot.csv").read_text().splitlines()[:2] == [
        "line,clients,sites_p50_ms_ratio,low,high",
        "epaxos,2,1.0,,",
    ]


@pytest.mark.parametrize(("unanswered", "notes"), [(0, 0), (1, 2)])
def test_a_gap_that_never_ends_is_named_as_a_lower_bound(tmp_path, unanswered, notes):
    study(tmp_path, silence_ms=400.0, unanswered=unanswered)
    found = consensus_bench.plot(tmp_path, "clients", y="silence_ms")
    assert sum("lower bound" in note and "clients = 2 and 8" in note for note in found.notes) == notes
    assert not any("lower bound" in note for note in consensus_bench.plot(tmp_path, "clients", y="sites_p50_ms").notes)


def test_points_that_beat_their_lower_bound_are_named(tmp_path):
    path = study(tmp_path) / "results" / "1-of-1.parquet"
    table = pd.read_parquet(path)
    is_hasty = table["protocol"].eq("raft") & (table["clients"].eq(8) | table["seed"].eq(1))
    table.assign(below_lower_bound=is_hasty.astype(int)).to_parquet(path)
    [note] = consensus_bench.plot(tmp_path, "clients", y="sites_p50_ms").notes
    assert note in StudyReport(tmp_path).notes and re.findall(r"\d+|Raft|EPaxos", note) == ["8", "Raft"]
    assert not consensus_bench.plot(tmp_path, "site", y="p50_ms", where={"clients": 2}).notes


@pytest.mark.parametrize("site", ["", "Seoul"])
def test_a_name_of_scores_selects_its_metric_and_weights(tmp_path, site):
    path = study(tmp_path) / "results" / "1-of-1.parquet"
    table = pd.read_parquet(path)
    table.loc[table["metric"] == "commit", ["p50_ms", "sites_p50_ms"]] -= 10
    table.to_parquet(path)
    found = [consensus_bench.plot(tmp_path, y=y, site=site).points[y] for y in ("execute_p50_ms", "commit_p50_ms")]
    assert [{*values} for values in found] == ([{202}, {192}] if site else [{122}, {112}])


def test_a_stored_column_keeps_its_definition_and_the_worst_site_has_a_prefix(tmp_path):
    """Downtimes are nearest-rank medians of the worst-hit site. All sites at once are down for less."""
    rows = [
        {"at": 1, "protocol": "raft", "seed": seed, "fault": "crash", "site": site, "given_up": 0, "failed": 0}
        | dict.fromkeys(("downtime_ms", "unavailable_ms"), ms + seed)
        for seed in (1, 2)
        for site, ms in P50_MS.items()
    ]
    (tmp_path / "results").mkdir()
    pd.DataFrame(rows).to_parquet(tmp_path / "results" / "1-of-1.parquet")
    (tmp_path / "manifest.json").write_text(json.dumps({"kind": "study", "scenario": {"kind": "failover"}}))
    stored = consensus_bench.plot(tmp_path, "at", y="downtime_ms")
    worst = consensus_bench.plot(tmp_path, "at", y="site_downtime_ms")
    assert (*stored.points["downtime_ms"], *worst.points["site_downtime_ms"]) == (46, 201)
    assert "site_downtime_ms" in stored.notes[-1] and not any("site_downtime_ms" in note for note in worst.notes)
    assert [*StudyReport(tmp_path).scores["downtime_p50_ms"]] == [201]


@pytest.mark.parametrize(
    ("y", "hinted"),
    [
        ("median", ["commit_p50_ms", "execute_p50_ms", "read_p50_ms", "write_p50_ms"]),
        ("exeute_p50_ms", ["execute_p50_ms"]),
        ("execute_p95_ms", []),
        ("stored_mean_ms", []),
        ("stored", []),
        ("max_throughput_ops", []),
    ],
)
def test_a_hint_names_only_the_statistic_that_was_asked_for(tmp_path, y, hinted):
    with pytest.raises(consensus_bench.ConfigError) as error:
        consensus_bench.plot(study(tmp_path), y=y)
    assert re.findall(r"'(\w+)'", str(error.value)) == hinted


def test_a_saturated_load_is_drawn_at_the_top(tmp_path):
    path = study(tmp_path) / "results" / "1-of-1.parquet"
    table = pd.read_parquet(path)
    table.loc[table.eval("protocol == 'raft' and clients == 8"), "sites_p50_ms"] = math.inf
    table.to_parquet(path)
    [axes] = consensus_bench.plot(tmp_path, "throughput_ops", y="execute_p50_ms").figure().axes
    raft, epaxos = (line.get_xydata().tolist() for line in axes.lines if line.get_label() == "_guide")
    top = axes.lines[-1].get_ydata()[0]
    assert (raft, epaxos) == ([[20, 122], [80, top]], [])
    assert 122 < top < axes.get_ylim()[1] and max(axes.get_yticks()) < top


@pytest.mark.parametrize(("count", "notes"), [(333, 1), (334, 0)])
def test_a_percentile_of_too_few_operations_is_named(tmp_path, count, notes):
    study(tmp_path, sites_p99_ms=300.0, p99_ms=300.0, count=count)
    assert len(consensus_bench.plot(tmp_path, y="execute_p99_ms").notes) == notes


def test_a_maximum_with_lagging_replicas_is_named(tmp_path):
    rows = {"size": [16, 65536], "protocol": "raft", "seed": 1, "max_throughput_ops": [490.0, 673.0]}
    (tmp_path / "results").mkdir()
    pd.DataFrame(rows | {"all_up_to_date": [1, 0]}).to_parquet(tmp_path / "results" / "1-of-1.parquet")
    (tmp_path / "manifest.json").write_text(json.dumps({"kind": "study", "scenario": {"kind": "throughput"}}))
    [note] = consensus_bench.plot(tmp_path).notes
    assert "64 KB" in note and "behind" in note
