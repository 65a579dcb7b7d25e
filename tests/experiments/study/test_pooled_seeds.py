"""A study combines its seeds as ``compare`` does, however it was executed."""

import shutil

import pandas as pd
import pytest
from edited_folders import editable_copy
from four_sites import data_with
from pytest import approx

import consensus_bench
from consensus_bench.contract import ConfigError
from consensus_bench.experiments.comparison.study_rows import WITH_FAULTS
from consensus_bench.experiments.study import store
from consensus_bench.experiments.study.folder import StudyFolder
from consensus_bench.experiments.study.run import measurements, run_study
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.folder.latency_tables import SUMMARY, summary_table
from consensus_bench.folder.manifest_file import read_manifest, write_manifest
from consensus_bench.folder.pooled_runs import POOLED_COLUMNS
from consensus_bench.folder.scores import OVER_ALL_RUNS
from consensus_bench.folder.study import MEASUREMENTS, POOLED_FILE, read_pooled, read_results, stored_keys
from consensus_bench.lab.lab import Lab
from consensus_bench.measure.limits import Limit, verdicts
from consensus_bench.measure.metrics.histograms import WIDTH
from consensus_bench.report.common.pages.write import write_estimates
from consensus_bench.report.study.curves import Curves, PlotSpec
from consensus_bench.report.study.folder import StudyReport
from consensus_bench.report.study.seeds import Seeds
from consensus_bench.scenario.study import StudyOptions

pytestmark = pytest.mark.usefixtures("unedited_checkout")

NOISY = {"jitter": "lognormal:0.5", "client_sites": "A=3,D=1", "protocols": "raft,multi-paxos"}
LOCAL_READS = {"protocols": "raft", "read_percent": 50, "options": {"raft": {"reads": "local"}}}


def planned(**changes):
    data = data_with(StudyOptions, **{"vary": ["size=16"], "seeds": 3} | NOISY | changes)
    return prepare_study(StudyOptions.of(data).data)


def executed(folder, shard=(1, 1), **changes):
    run_study(planned(**changes), str(folder), jobs=1, shard=shard)
    return folder


def of_compare(**changes):
    """Return the rows of ``summary.csv`` that pool all operations."""
    parts = [*planned(**changes).runs.values()]
    rows = summary_table(parts[0].setup, Lab().outcomes([part.subject for part in parts])).rows
    return by_place(pd.DataFrame(rows, columns=SUMMARY).query("seed == 'ALL'").drop(columns="seed"))


def by_place(rows):
    return rows.set_index(["protocol", "site", "metric"]).sort_index()


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return executed(tmp_path_factory.mktemp("study"))


@pytest.fixture(scope="module")
def p99_ms():
    """By protocol and site."""
    return of_compare()["p99_ms"].xs("execute", level="metric")


@pytest.mark.slow
@pytest.mark.parametrize(
    "changes",
    [
        LOCAL_READS,
        {"fault": "partition:leader@1", "rate": 30, "workload": None},
        {"rate": 100, "workload": None, "profile": {"execute_us": 11_000}},
    ],
)
def test_the_pooled_rows_are_those_of_compare(tmp_path, changes):
    expected = of_compare(**changes).astype(float)
    found = by_place(read_pooled(executed(tmp_path, **changes)))[expected.columns].astype(float)
    pd.testing.assert_frame_equal(found, expected, rtol=WIDTH)


@pytest.mark.slow
def test_the_report_has_the_percentile_of_all_operations(folder, p99_ms):
    expected = approx(p99_ms["raft", "ALL"], rel=WIDTH)
    runs = read_results(folder).query("protocol == 'raft' and site == 'ALL' and metric == 'execute'")
    assert runs["p99_ms"].mean() != expected

    study = StudyReport(folder)
    assert study.scores["execute_p99_ms"].isna().all()  # as in a comparison of under 1,000 operations
    rows = study.estimates.query("protocol == 'raft' and condition == 'execute' and measure == 'p99_ms'")
    assert dict(zip(rows["site"], rows["value"], strict=True)) == approx(p99_ms["raft"].to_dict(), rel=WIDTH)
    assert not any("means over" in note for note in study.notes)


@pytest.mark.parametrize(("y", "site"), [("p99_ms", ""), ("execute_p99_ms", ""), ("sites_p99_ms", "D")])
def test_a_plot_has_it_too(folder, p99_ms, y, site):
    points = consensus_bench.plot(folder, "size", y=y, site=site).points.set_index("line")
    assert points[y].to_dict() == approx(p99_ms.xs(site or "ALL", level="site").to_dict(), rel=WIDTH)


def test_lines_cross_where_they_are_drawn():
    """The means of the seeds would not cross."""
    rising = {0: Seeds({1: 10.0, 2: 90.0}, 10.0), 10: Seeds({1: 50.0, 2: 50.0}, 50.0)}
    flat = {x: Seeds({1: 20.0, 2: 20.0}, 20.0) for x in rising}
    [crossing] = Curves(PlotSpec("x", "p99_ms"), {"a": rising, "b": flat}, {}).crossings()
    assert crossing.at.mean == 2.5

    ratios = Curves(PlotSpec("x", "p99_ms", ratio_to="b"), {"a": rising}, {"a": flat}).intervals()
    assert ratios["a"][0].mean == 0.5


def test_a_limit_judges_all_seeds_together(folder):
    [found] = verdicts(folder, [Limit("raft", "p50_ms", 1)], [MEASUREMENTS])
    assert (found.value, found.where) == (
        approx(of_compare().at[("raft", "D", "execute"), "p50_ms"], rel=WIDTH),
        "size=16 site=D",
    )
    of_the_worst_run = {*OVER_ALL_RUNS, "catch_up_ms"}
    assert {*WITH_FAULTS} & {*measurements().metrics} <= {*POOLED_COLUMNS, *of_the_worst_run}


@pytest.mark.slow
def test_shards_that_are_merged_by_copying(folder, tmp_path):
    first, second = (executed(tmp_path / str(number), (number, 2)) for number in (1, 2))
    assert read_pooled(first) is None
    shutil.copytree(second, first, dirs_exist_ok=True)
    assert read_pooled(first).equals(read_pooled(folder))

    assert (executed(first) / POOLED_FILE).read_bytes() == (folder / POOLED_FILE).read_bytes()


@pytest.mark.slow
def test_more_seeds_are_pooled_anew_and_the_same_ones_are_not(folder, tmp_path, monkeypatch):
    """One seed and one shard are at most five of the six runs, however the runs are dealt."""
    assert not read_pooled(executed(tmp_path, seeds=1)).equals(read_pooled(folder))
    assert read_pooled(executed(tmp_path, (1, 2))) is None
    assert pd.read_parquet(executed(tmp_path, (2, 2)) / POOLED_FILE).equals(read_pooled(folder))

    monkeypatch.setattr(store, "pooled_table", None)
    assert read_pooled(executed(tmp_path)).equals(read_pooled(folder))


def test_a_folder_without_pooled_rows_averages_and_says_so(folder, tmp_path):
    editable_copy(folder, tmp_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns(POOLED_FILE))
    study = StudyReport(tmp_path)
    runs = study.results.query("protocol == 'raft' and site == 'ALL' and metric == 'execute'")
    assert study.scores.at[(16, "raft"), "execute_p50_ms"] == approx(runs["p50_ms"].mean())
    assert sum("means over" in note for note in study.notes) == 1


@pytest.mark.slow
@pytest.mark.parametrize("is_killed", [False, True])
def test_an_interrupted_larger_study_keeps_no_numbers_of_the_smaller(folder, tmp_path, is_killed, monkeypatch):
    shutil.copytree(folder, tmp_path, dirs_exist_ok=True)
    write_estimates(StudyReport(tmp_path))
    (tmp_path / "notes.csv").write_text("mine")

    def interrupt(*_):
        if len(stored_keys(tmp_path)) > 6:
            raise KeyboardInterrupt

    if is_killed:
        monkeypatch.setattr(StudyFolder, "finish", lambda *_: None)
    with pytest.raises(KeyboardInterrupt):
        run_study(planned(seeds=6), str(tmp_path), jobs=1, progress=interrupt)

    assert [file.name for file in tmp_path.glob("*.csv")] == ["notes.csv"]
    assert read_pooled(tmp_path) is None
    assert 6 < read_results(tmp_path).groupby(["protocol", "seed"]).ngroups == len(stored_keys(tmp_path)) < 12


def test_another_study_does_not_replace_results_whose_runs_were_deleted(folder, tmp_path):
    shutil.copytree(folder, tmp_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns("runs"))
    with pytest.raises(ConfigError, match="other settings"):
        executed(tmp_path, vary=["size=32"])
    assert read_results(tmp_path).equals(read_results(folder))


def test_other_code_does_not_replace_results_whose_runs_were_deleted(folder, tmp_path):
    shutil.copytree(folder, tmp_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns("runs"))
    manifest = read_manifest(tmp_path)
    write_manifest(tmp_path, manifest | {"code": manifest["code"] | {"sha256": "0" * 64}})
    with pytest.raises(ConfigError, match="other code"):
        executed(tmp_path)
    assert not (tmp_path / "runs").exists()


@pytest.mark.slow
def test_the_same_study_repeats_the_runs_that_were_deleted(folder, tmp_path):
    shutil.copytree(folder, tmp_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns("runs"))
    assert stored_keys(executed(tmp_path)) == stored_keys(folder)


@pytest.mark.slow
def test_diff_of_a_study_without_pooled_rows_says_that_it_shows_means(folder, tmp_path):
    editable_copy(folder, tmp_path, dirs_exist_ok=True, ignore=shutil.ignore_patterns(POOLED_FILE))
    tails = [each for each in consensus_bench.diff(tmp_path, folder).changes if each.measure == "execute_p99_ms"]
    assert [each.is_paired_mean for each in tails] == [True, True]


@pytest.mark.slow
@pytest.mark.xslow
def test_diff_shows_the_percentile_of_all_operations(folder, tmp_path, p99_ms):
    def tail(after):
        changes = consensus_bench.diff(folder, after).changes
        return next(each for each in changes if (each.where["protocol"], each.measure) == ("raft", "execute_p99_ms"))

    noisier = {"jitter": "lognormal:0.8"}
    found = tail(executed(tmp_path / "noisier", **noisier))
    expected = p99_ms["raft", "ALL"], of_compare(**noisier).at[("raft", "ALL", "execute"), "p99_ms"]
    assert (found.before, found.after) == approx(expected, rel=WIDTH)
    assert (found.ratio.mean, found.is_paired_mean) == (approx(found.after / found.before), False)

    with_fewer_seeds = tail(executed(tmp_path / "fewer", seeds=2))
    assert (with_fewer_seeds.ratio.mean, with_fewer_seeds.is_paired_mean) == (1, True)
