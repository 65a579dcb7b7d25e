"""Any row of a study opens as the result of its own command."""

import logging
import shutil

import pandas as pd
import pytest
from edited_folders import without_checksums
from matplotlib.figure import Figure

import consensus_bench
from consensus_bench.api.results import Comparison
from consensus_bench.api.running import run_experiment
from consensus_bench.api.study_rows import row_sources
from consensus_bench.cli import group
from consensus_bench.contract import ConfigError

SMALL = {"protocols": ["epaxos"], "sites": "Virginia,Oregon,Dublin", "rate": 40, "duration": 2, "runs": 1, "jobs": 1}
ELECTIONS = {"kind": "elections", "elections_per_seed": 5, "runs": 2, "jobs": 1}


def study(folder, vary, **settings):
    return run_experiment("study", None, SMALL | {"vary": vary, "out": folder} | settings)


@pytest.fixture(scope="module")
def conflicts(tmp_path_factory):
    return study(tmp_path_factory.mktemp("rows") / "conflicts", {"conflict": [2, 50]})


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def warnings(result):
    return [each for each in result.manifest.get("scenario_warnings", ()) if "does not repeat" in each]


def mean(result):
    return result.scores["execute_mean_ms"].item()


def legend(axes):
    return [text.get_text() for text in axes.get_legend().get_texts()]


def test_a_row_has_the_operations_behind_its_scores(conflicts):
    row = conflicts.rerun(conflict="50%", jobs=1)
    assert isinstance(row, Comparison)
    assert mean(row) == pytest.approx(conflicts.scores["execute_mean_ms"][50, "epaxos"])
    assert mean(row) != pytest.approx(conflicts.scores["execute_mean_ms"][2, "epaxos"])
    assert len(row.latencies()) > 10
    assert not warnings(row)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_loaded_folder_and_the_command_line_open_it_too(conflicts, tmp_path):
    row = consensus_bench.load(conflicts.folder).rerun({"workload.conflict": 2}, jobs=1)
    file = conflicts.folder / "scenario.toml"
    flags = ["--where", "conflict=2", "--jobs", "1", "--no-report", "--quiet", "--out", "row"]
    assert group.main(["run", str(file), *flags], standalone_mode=False) == 0
    expected = conflicts.scores["execute_mean_ms"][2, "epaxos"]
    assert mean(row) == mean(consensus_bench.load("row")) == pytest.approx(expected)


@pytest.mark.slow
def test_a_shard_opens_the_rows_of_other_shards(conflicts, tmp_path):
    shard = study(tmp_path / "shard", {"conflict": [2, 50]}, shard="1/2")
    rows = shard.rerun_all(jobs=1)
    assert [*map(mean, rows)] == pytest.approx(conflicts.scores["execute_mean_ms"].tolist())
    assert not any(map(warnings, rows))


@pytest.mark.slow
def test_a_row_keeps_the_seeds_that_the_precision_added(tmp_path):
    result = study(tmp_path / "study", {"conflict": [50]}, runs=2, precision=50, protocols=["raft"])
    row = result.rerun(jobs=1)
    assert row.manifest["seeds"] == result.results["seed"].unique().tolist()
    assert len(row.manifest["seeds"]) > 2
    assert mean(row) == pytest.approx(mean(result))


@pytest.mark.slow
@pytest.mark.xslow
def test_a_row_that_no_longer_repeats_says_so(conflicts, tmp_path, caplog):
    copy = without_checksums(shutil.copytree(conflicts.folder, tmp_path / "copy"))
    for file in (copy / "pooled.parquet", *copy.glob("results/*.parquet")):
        table = pd.read_parquet(file)
        times = [name for name in table if name.endswith("mean_ms")]
        table.loc[table["conflict"] == 50, times] *= 1.02
        table.to_parquet(file)

    loaded = consensus_bench.load(copy)
    with caplog.at_level(logging.WARNING):
        assert [len(warnings(row)) for row in loaded.rerun_all(jobs=1)] == [0, 1]
    assert "mean_ms" in caplog.text


@pytest.mark.slow
def test_runs_on_one_chart_are_labelled_by_their_differences(conflicts):
    axes = Figure().subplots()
    for row in conflicts.rerun_all(jobs=1):
        row.plot("tail", axes)
    assert legend(axes) == ["EPaxos (conflict=2)", "EPaxos (conflict=50)"]

    axes = Figure().subplots()
    for given in ({}, {"election_timeout": "150,200"}, {"down": 2}):
        consensus_bench.elections("raft", runs=5, jobs=1, **given).plot(ax=axes)
    assert legend(axes) == [
        "Raft (election_timeout=300,600, down=1)",
        "Raft (election_timeout=150,200, down=1)",
        "Raft (election_timeout=300,600, down=2)",
    ]
    assert len({line.get_color() for line in axes.lines}) == 3


@pytest.fixture
def file(tmp_path):
    path = tmp_path / "grid.toml"
    path.write_text('[vary]\nreplicas = [3, 5]\nclient_timeout = [500, 2000]\nelection_timeout = "300,600;1000,2000"')
    return path


def test_a_row_of_a_study_that_has_not_run_has_the_shared_users(file):
    [source] = row_sources(file, {"replicas": "3", "client-timeout": "2s", "election_timeout_ms": (300, 600)})
    assert (len(source.data["sites"]), len(source.data["client_sites"])) == (3, 5)
    assert (source.data["client_timeout_ms"], [*source.data["election_timeout_ms"]]) == (2000, [300, 600])


@pytest.mark.parametrize(
    ("where", "message"),
    [
        ({"replicas": 3, "client_timeout": 500}, "election_timeout from 300,600; 1000,2000"),
        ({"replicas": 4}, "choose from 3, 5"),
        ({"replica": 3}, "'replicas'"),
        ({"client_timeout": "5%"}, "expected a time"),
    ],
)
def test_a_selection_must_name_one_row(file, where, message):
    with pytest.raises(ConfigError, match=message):
        row_sources(file, where)


def test_elections_with_several_protocols_need_one(tmp_path):
    result = run_experiment("study", None, ELECTIONS | {"vary": {"down": [1]}, "out": tmp_path / "study"})
    with pytest.raises(ConfigError, match="protocol from raft, multi-paxos"):
        result.rerun(down=1)
    row = result.rerun(protocol="multi-paxos", jobs=1)
    assert row.scores.iloc[0].tolist() == pytest.approx(
        result.scores.loc[(1, "multi-paxos"), row.scores.columns].tolist()
    )
    assert len(row.elect_ms) == 10


def test_a_row_has_the_seeds_of_its_study_although_its_command_would_choose_their_number(tmp_path):
    file = tmp_path / "study.toml"
    file.write_text('kind = "failover"\nfaults = ["crash:leader@3"]\n[vary]\nrate = [20, 40]\n', encoding="utf-8")
    [source] = row_sources(file, {"rate": 20})
    assert source.data["seeds"] == [*range(1, 101)]
