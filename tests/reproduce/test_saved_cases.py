"""``reproduce`` saves each case as a scenario that gives its values again."""

import shlex

import pytest
from released import invoke

import consensus_bench
from consensus_bench.api import kinds
from consensus_bench.api.scenarios import read_scenario
from consensus_bench.reproduce.cases import prepare_case, scenario_file, write_scenarios
from consensus_bench.reproduce.experiment import read_experiment, shipped

EXPERIMENT = """
version = 5
title = "A test"
source = "None"
scenario = { protocols = ["raft"], seeds = 1, duration = 2, warmup = 0.5, workload = { clients = 1 } }
case = [{ name = "../3 sites, 5 %", scenario.sites = ["Virginia", "Dublin", "Tokyo"], published.sites_mean_ms = 100 }]
"""


@pytest.mark.slow
@pytest.mark.xslow
def test_the_last_line_repeats_a_case_and_edits_survive(tmp_path):
    (tmp_path / "mine.toml").write_text(EXPERIMENT)
    out = tmp_path / "run"
    result = invoke("reproduce", tmp_path / "mine.toml", "--out", out)
    assert result.stdout.splitlines()[-1] == str(out / "report.html")
    *_, command, file = shlex.split(result.output.splitlines()[-1])
    [saved] = (out / "scenarios").iterdir()
    assert (command, file) == ("compare", str(saved))
    mean_ms = consensus_bench.compare(saved, jobs=1, out=tmp_path / "again").scores["execute_mean_ms"].item()
    assert mean_ms == pytest.approx(consensus_bench.load(out).values["simulated"].item())

    saved.write_text("# mine\n" + saved.read_text())
    assert invoke("reproduce", tmp_path / "mine.toml", "--out", out, "--no-report").exit_code == 0
    assert saved.read_text().startswith("# mine")


@pytest.mark.slow
@pytest.mark.xslow
def test_every_shipped_case_is_saved_with_its_settings(tmp_path):
    for name, path in shipped().items():
        experiment = read_experiment(path)
        tasks = [prepare_case(case, experiment, path) for case in experiment.cases]
        write_scenarios(tmp_path, name, experiment.cases, tasks)
        for number, (case, task) in enumerate(zip(experiment.cases, tasks, strict=True), 1):
            source = read_scenario(tmp_path / scenario_file(name, number, case))
            settings = source.settings(kinds.experiment(source.kind).settings, {})
            assert source.kind == task.kind
            if task.kind != "elections":
                simulated = task.settings.scenario
                for key in ("sites", "seeds", "duration", "warmup", "workload", "jitter", "faults"):
                    assert getattr(settings, key) == getattr(simulated, key), (name, case.name, key)
