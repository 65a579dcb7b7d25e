"""The manual's example of a kind of experiment gets resuming, workers, limits and studies."""

import runpy
import sys
from importlib import import_module

import pandas as pd
import pytest
from four_sites import data_with

import consensus_bench
from consensus_bench.api.running import run_experiment
from consensus_bench.experiments.table_kinds import TABLE_KINDS
from consensus_bench.lab.output_folder import Interrupted
from consensus_bench.scenario.study import SETTINGS, StudyOptions
from tools.results.pages import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("unedited_checkout")]

EXAMPLE = ROOT / "docs" / "examples" / "headroom.py"
GIVEN = {"workload": None, "rate": 30, "runs": 2, "options": {"raft": {"window": 4}}}
"""A write takes 40 ms, so four in flight give 100 ops/s. The cluster carries 60, but not 120."""


@pytest.fixture(autouse=True)
def headroom(monkeypatch):
    monkeypatch.syspath_prepend(EXAMPLE.parent)
    import_module("headroom")
    yield
    del sys.modules["headroom"], SETTINGS["headroom"], TABLE_KINDS["headroom"]


@pytest.mark.xslow
def test_it_resumes_in_workers_and_checks_a_limit(tmp_path):
    def interrupt(finished, _planned, _share):
        if finished:
            raise KeyboardInterrupt

    settings = data_with(**GIVEN) | {"out": tmp_path, "jobs": 1}
    with pytest.raises(Interrupted):
        run_experiment("headroom", None, settings, interrupt)
    assert consensus_bench.load(tmp_path)["seed"].tolist() == [1]

    steps = []
    result = run_experiment(
        "headroom", None, settings | {"limits": ["headroom_ops=61"]}, lambda *now: steps.append(now)
    )
    assert steps == [(1, 2, 0.5), (2, 2, 1.0)]
    assert result.results["headroom_ops"].tolist() == [60, 60]
    assert result.exit_status == 1

    again = run_experiment(None, tmp_path / "scenario.toml", {"out": tmp_path / "again", "jobs": 2})
    assert again.results.equals(result.results)


@pytest.mark.xslow
def test_a_study_maps_it_over_its_combinations(tmp_path):
    settings = data_with(StudyOptions, **GIVEN, kind="headroom", vary=["raft.window=4,8"])
    result = run_experiment("study", None, settings | {"out": tmp_path, "jobs": 2, "limits": ["headroom_ops=100"]})
    table = pd.read_parquet(tmp_path / "results")
    assert table[["seed", "headroom_ops"]].to_numpy().tolist() == [[1, 60], [2, 60], [1, 120], [2, 120]]
    row = result.rerun({"raft.window": 8}, out=tmp_path / "row", jobs=1)
    assert row.results["headroom_ops"].tolist() == [120, 120]
    assert [(each.verdict, each.value) for each in result.limits] == [("exceeded", 60)]


def test_the_example_runs_and_is_short(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["headroom.py", str(tmp_path)])
    monkeypatch.setattr("consensus_bench.lab.cpu_limit.cores", lambda: 1)
    runpy.run_path(str(EXAMPLE), run_name="__main__")
    assert "headroom_ops" in capsys.readouterr().out
    assert len(EXAMPLE.read_text(encoding="utf-8").splitlines()) < 100
