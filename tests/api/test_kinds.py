"""Every kind of experiment can be resumed, repeated from its scenario, loaded, reported and limited."""

import inspect
import json
import os
import pickle
import re
import shutil
import subprocess
import sys
from functools import cached_property
from pathlib import Path

import msgspec
import pandas as pd
import pytest
from blank_figures import skip_panels, skip_reports
from click.testing import CliRunner

import consensus_bench
from consensus_bench import ConfigError, write_report
from consensus_bench.api import tables
from consensus_bench.api.kinds import KINDS, Experiment, experiment
from consensus_bench.api.running import run_experiment
from consensus_bench.cli import group
from consensus_bench.lab.output_folder import Interrupted
from consensus_bench.measure.limits import metrics_of

SITES = ["us-east-1", "us-west-2", "eu-west-1"]
SMALL = {"sites": SITES, "protocols": ["raft"], "runs": 2}
SETTINGS = {
    "compare": {**SMALL, "clients": 1, "duration": 2, "no_sweeps": True},
    "throughput": {**SMALL, "profile": {"receive_us": 15000}, "no_sweeps": True},
    "failover": {**SMALL, "clients": 1, "at": 2, "duration": 8},
    "elections": {"runs": 60, "one_way": "constant:5", "election_timeout": (150, 300), "options": {"pre_vote": True}},
    "study": {**SMALL, "runs": 1, "duration": 2, "vary": {"clients": [1, 2]}},
}
LIMITS = {  # one that holds and one that does not
    "compare": ("mean_ms=5000", "raft.mean_ms=1"),
    "throughput": ("max_throughput_ops=1", "raft.max_throughput_ops=1e6"),
    "failover": ("unavailable_ms=6000", "raft.unavailable_ms=1"),
    "elections": ("p50_ms=5000", "raft.max_ms=1"),
    "study": ("in_time_share=0.5", "raft.mean_ms=1"),
}
EVERY_KIND = [kind if kind == "elections" else pytest.param(kind, marks=pytest.mark.slow) for kind in SETTINGS]


def run(kind, out, progress=None, **changes):
    return run_experiment(kind, None, {**SETTINGS[kind], "jobs": 1, "out": str(out), **changes}, progress)


def invoke(*arguments):
    return CliRunner().invoke(group, [*map(str, arguments)], catch_exceptions=False)


def data_files(folder):
    paths = [*folder.rglob("*.csv"), *folder.rglob("*.parquet")]
    assert paths
    return {path.relative_to(folder): path.read_bytes() for path in paths}


@pytest.fixture(autouse=True)
def without_figures(monkeypatch):
    skip_panels(monkeypatch)


@pytest.fixture(scope="module")
def finished(tmp_path_factory):
    root = tmp_path_factory.mktemp("kinds")
    return lambda kind, **changes: run(kind, root / kind, **changes)


def test_every_experiment_is_tested_here():
    assert {name for name, record in KINDS.items() if isinstance(record(), Experiment)} == set(SETTINGS)


@pytest.mark.parametrize("kind", EVERY_KIND)
@pytest.mark.xslow
def test_an_interrupted_experiment_resumes_and_writes_the_same_tables(kind, finished, tmp_path):
    def interrupt(done, *_):
        if done == 1:
            raise KeyboardInterrupt

    with pytest.raises(Interrupted) as stop:
        run(kind, tmp_path, interrupt)
    assert stop.value.folder == tmp_path and stop.value.finished > 0
    counts = []
    resumed = run(kind, tmp_path, lambda done, *_: counts.append(done))
    assert counts == [1, 2] and not resumed.reused
    assert data_files(tmp_path) == data_files(finished(kind).folder)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("kind", EVERY_KIND)
def test_the_saved_scenario_repeats_the_experiment(kind, finished, tmp_path):
    first = finished(kind)
    again = invoke("run", first.folder / "scenario.toml", "--jobs", 1, "--out", tmp_path, "--json")
    printed = json.loads(again.stdout)
    assert (again.exit_code, printed["ok"], printed["runs"], printed["limits"]) == (0, True, first.runs, [])
    assert Path(printed["report"]).is_file()
    assert data_files(tmp_path) == data_files(first.folder)


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("kind", EVERY_KIND)
def test_limits_are_in_the_result_the_manifest_and_at_the_top_of_the_report(kind, finished):
    result = finished(kind, limits=LIMITS[kind])
    assert [each.verdict for each in result.limits] == ["passed", "exceeded"]
    assert (result.ok, result.exit_status, len(result.exceeded)) == (True, 1, 1)
    assert result.manifest["limits"] == result.to_dict()["limits"]
    page = write_report(result.folder).read_text(encoding="utf-8")
    first_section = page.split("<section ")[1]
    assert first_section.startswith('id="limits"') and "EXCEEDED" in first_section
    assert "EXCEEDED" in repr(result) and "EXCEEDED" in invoke("report", result.folder).stdout
    assert "limits" not in finished(kind).manifest


@pytest.mark.parametrize("kind", EVERY_KIND)
def test_each_declared_metric_is_a_column_of_its_table(kind, finished):
    folder = finished(kind).folder
    *stored, scores = experiment(kind).measurements  # a run has only those scores that its settings give
    assert scores.metrics.keys() & next(iter(scores.rows(folder))).keys()
    for table in experiment("compare").measurements[:1] if kind == "study" else stored:
        source = experiment(kind).measurements[0] if kind == "study" else table
        assert table.metrics.keys() <= next(iter(source.rows(folder))).keys()
    with pytest.raises(ConfigError, match="unknown metric"):
        finished(kind, limits=["speed=1"])


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize(
    ("kind", "declared"),
    [
        ("compare", tables.ComparisonTables),
        ("throughput", tables.ThroughputTables),
        ("failover", tables.FailoverTables),
    ],
)
def test_the_declared_tables_are_those_of_the_reader(kind, declared, finished):
    result = finished(kind)
    members = inspect.getmembers(declared, lambda member: isinstance(member, cached_property))
    hints = {name: member.func.__annotations__["return"] for name, member in members}
    types = {"DataFrame": pd.DataFrame, "dict[str, ComparisonFolder]": dict}
    for name, hint in hints.items():
        assert isinstance(getattr(result, name), types.get(hint, list)), name
    public = [name for name in object.__dir__(result.run) if not name.startswith("_")]
    frames = {name for name in public if isinstance(getattr(result.run, name), pd.DataFrame)}
    assert {name for name in frames if len(getattr(result.run, name))} <= {"scores", "estimates", *hints}
    assert "Raft" in str(result) and str(result) == repr(consensus_bench.load(result.folder, kind))


@pytest.mark.slow
@pytest.mark.xslow
def test_mypy_knows_the_tables_and_rejects_misspelled_ones(tmp_path):
    valid = [
        "compare().load",
        "compare().breakdown",
        "compare().timeline",
        "failover().failover",
        "failover().timeline",
    ]
    valid += ["throughput().capacity", "study().results", "load('x').scorecard", "load('x', 'study')"]
    valid += ["plot('x', 'rate', width=3).points"]
    misspelled = ["compare().scorcard", "failover().outage", "elections().result", "load('x').sumary"]
    misspelled += ["plot('x', 'rate', widht=3)", "plot('x', width='3')"]
    lines = ["import consensus_bench as cb", "from typing import assert_type", "from pandas import DataFrame"]
    lines += [f"assert_type(cb.{each}, DataFrame)" for each in valid]
    lines += [f"cb.{each}" for each in misspelled]
    (tmp_path / "pandas.pyi").write_text("class DataFrame: ...")  # the real packages take long to analyze
    shutil.copytree(msgspec.__path__[0], tmp_path / "msgspec")
    options = ["--strict", "--no-site-packages", "--ignore-missing-imports", "--follow-imports=silent"]
    command = [sys.executable, "-m", "mypy", *options, "-c", "\n".join(lines)]
    environment = os.environ | {"MYPYPATH": os.pathsep.join([str(tmp_path), str(Path(__file__).parents[2])])}
    checked = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    errors = [line.split(":")[1] for line in checked.stdout.splitlines() if re.match(r"<string>:\d+: error", line)]
    assert [lines[int(number) - 1] for number in dict.fromkeys(errors)] == lines[-len(misspelled) :], (
        checked.stdout + checked.stderr
    )


@pytest.mark.slow
def test_a_percentile_of_too_few_samples_gives_status_3(tmp_path, monkeypatch):
    skip_reports(monkeypatch)

    def status(runs, limit):
        return invoke(
            "elections", "--runs", runs, "--jobs", 1, "--out", tmp_path / str(runs), "--limit", limit
        ).exit_code

    assert [status(9, "p90_ms=9000"), status(10, "p90_ms=9000"), status(9, "p90_ms=1")] == [3, 0, 1]


def test_an_elections_result_can_be_pickled(finished):
    result = finished("elections", limits=["max_ms=1"])
    assert pickle.loads(pickle.dumps(result)) == result


def test_a_study_rejects_a_limit_of_another_kind_before_it_runs(tmp_path):
    assert "unavailable_ms" in metrics_of(experiment("study").measurements)
    with pytest.raises(ConfigError, match="unavailable_ms"):
        run("study", tmp_path / "out", limits=["unavailable_ms=1"])
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize("kind", [*KINDS, "unknown"])
def test_a_folder_with_only_a_manifest_is_an_input_error(kind, tmp_path):
    (tmp_path / "manifest.json").write_text(json.dumps({"kind": kind}))
    with pytest.raises(ConfigError):
        write_report(tmp_path)


@pytest.mark.slow
def test_a_soak_loads_and_reports(tmp_path):
    consensus_bench.soak("raft", runs=1, replicas=3, jobs=1, out=tmp_path)
    assert len(consensus_bench.load(tmp_path).runs) == 1
    assert invoke("report", tmp_path, "--quiet").stdout == f"{tmp_path / 'report.html'}\n"
    [origin] = {(tmp_path / name).read_text("utf-8").splitlines()[-1] for name in ("summary.md", "report.md")}
    assert origin.endswith(consensus_bench.load(tmp_path).manifest["command"])


@pytest.mark.slow
def test_a_plan_loads_and_reports(tmp_path):
    plan = consensus_bench.plan(["Dublin"], candidates=SITES, replicas=3, no_proof=True, out=tmp_path)
    assert list(consensus_bench.load(tmp_path).deployments["mean_ms"]) == list(plan.deployments["mean_ms"])
    assert invoke("report", tmp_path, "--quiet").stdout == f"{tmp_path / 'report.html'}\n"
    assert "eu-west-1" in (tmp_path / "report.md").read_text(encoding="utf-8")
