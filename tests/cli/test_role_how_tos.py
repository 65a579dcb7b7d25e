"""The examples of roles in docs/guide/options.md have the results that the page describes."""

import re
import shlex
from pathlib import Path

import pandas as pd
import pytest
from blank_figures import skip_reports
from click.testing import CliRunner

from consensus_bench.cli import group
from consensus_bench.experiments.throughput import tasks
from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.measure.execution import measure
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario

pytestmark = pytest.mark.slow
PAGE = (Path(__file__).parents[2] / "docs/guide/options.md").read_text(encoding="utf-8")


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Run the command under a heading, and return its exit status."""
    skip_reports(monkeypatch)

    def run(heading, *more):
        section = PAGE.split(f"## {heading}")[1].split("\n#")[0].replace("\\\n", "")
        command = shlex.split(re.search(r"^ {4}consensus-bench (.*)", section, re.MULTILINE)[1])
        result = CliRunner().invoke(group, [*command, *more, "--jobs", "1", "--quiet", "--out", str(tmp_path)])
        return result.exit_code

    return run


def summary(folder):
    rows = pd.read_csv(folder / "summary.csv", dtype={"seed": str})
    return rows[(rows["seed"] == "ALL") & (rows["metric"] == "execute")].set_index(["site", "protocol"])


@pytest.mark.xslow
def test_either_data_centre_may_be_lost(run, tmp_path):
    status = run("Witnesses")
    trials = pd.read_csv(tmp_path / "failover.csv").merge(pd.read_csv(tmp_path / "outages.csv"))
    trials = trials[trials["site"] == "ALL"].groupby(["fault", "protocol"], sort=False)
    assert status == 0
    assert set(trials.obj["new_leader"].dropna()) == {"us-east-2a", "us-east-2b"}
    table = [(1.7, 18, 49), (1.6, 18, 49), (0, 18, 62), (0, 18, 62)]  # Virginia, then Ohio; Raft, then Multi-Paxos
    for (_, rows), (downtime_s, before_ms, after_ms) in zip(trials, table, strict=True):
        assert rows["unavailable_ms"].median() / 1000 == pytest.approx(downtime_s, abs=0.1)
        assert [rows["before_ms"].mean(), rows["after_ms"].mean()] == pytest.approx([before_ms, after_ms], abs=1)


@pytest.mark.xslow
def test_a_distant_read_replica(run, tmp_path):
    status = run("Learners")
    found = summary(tmp_path)
    assert status == 0
    table = {"multi-paxos": [0.014, 93, 201, 13.5], "raft": [0.014, 92, 201, 13.5], "epaxos": [0.014, 97, 197, 26.5]}
    for protocol, row in table.items():
        sydney, ohio = found.loc["ap-southeast-2", protocol], found.loc["us-east-2", protocol]
        values = [*sydney[["read_p50_ms", "staleness_p99_ms", "write_p50_ms"]], ohio["write_p50_ms"]]
        assert values == pytest.approx(row, rel=0.05)


def test_a_rolling_upgrade(run, tmp_path):
    status = run("A rolling upgrade")
    longest = summary(tmp_path)["max_ms"]["ALL"]
    assert status == 0
    assert [longest["raft"], longest["multi-paxos"]] == pytest.approx([133, 131], rel=0.05)


def test_the_load_sweep_is_long_enough_for_the_writes_of_a_distant_learner(monkeypatch):
    monkeypatch.setattr(tasks, "COMPARE_LOADS", (0.02,))
    data = {"sites": "Virginia,Ohio,Montreal,Sydney", "learners": "Sydney", "read_percent": 50, "read_by": "local"}
    search = tasks.scorecard_searches(prepare(make_scenario(data | {"protocols": "raft"})))[0]
    found = Findings(search, measure)
    [sweep] = [outcome.numbers for run, outcome in found.finished if run.purpose == "load"]
    assert sweep.by_kind["write_execute"].p99_ms == pytest.approx(210, rel=0.05)
