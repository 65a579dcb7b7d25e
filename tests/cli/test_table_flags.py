"""Every command that reads a latency table reports the inferred format, and accepts and saves ``--table-*`` flags."""

import json
import shlex
from pathlib import Path

import pytest
from blank_figures import skip_reports
from checking_helpers import slow_if
from click.testing import CliRunner

from consensus_bench.cli import group
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.scenario_file import load_scenario

TABLE = "--topology lab.csv --table-column lag --table-unit us --table-latency one-way"
SITES = "--sites 'elm,Salem, OR,oak'"
SHORT = "--protocols raft --runs 1 --clients 1 --jobs 1"


@pytest.fixture(autouse=True)
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    skip_reports(monkeypatch)
    Path("lab.csv").write_text("from;to;lag\nelm;Salem, OR;15000\nelm;oak;25000\nSalem, OR;oak;35000\n")


def run(line: str) -> None:
    result = CliRunner().invoke(group, [*shlex.split(line), "--out", "out"], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    [reading] = [line for line in result.output.splitlines() if line.startswith("read ") and "lab.csv" in line]
    assert "unit us" in reading


def test_all_commands_with_a_topology_have_the_flags() -> None:
    for name in ("topology", "plan", "compare", "run", "study", "failover", "elections"):
        assert "--table-unit" in CliRunner().invoke(group, [name, "--help"]).output, name


def test_topology() -> None:
    run(f"{TABLE[2:]} {SITES} --no-figures")


def test_plan_saves_the_overrides() -> None:
    run(f"plan {TABLE} --users 'Salem, OR=2,elm' --protocols raft --no-proof")
    assert prepare(load_scenario(Path("out/plan.toml"))).topology.rtt("elm", "oak") == 50


@pytest.mark.parametrize(
    "command", [slow_if(True, f"compare {SHORT} --duration 2 --no-sweeps"), "elections --runs 3 --jobs 1"]
)
def test_a_run_saves_the_overrides(command: str) -> None:
    run(f"{command} {TABLE} {SITES}")
    again = json.loads(Path("out/manifest.json").read_text())["command"]
    assert "--table-unit us --table-latency one-way --table-column lag" in again


def test_a_name_with_a_comma_is_one_site() -> None:
    data = {"topology": "lab.csv", "table": {"column": "lag", "unit": "us"}, "faults": ["crash:Salem, OR@3+1"]}
    setup = prepare(
        make_scenario({**data, "sites": ["Salem", "OR:2", "oak"], "client_sites": ["Salem", "OR=3", "elm"]})
    )
    assert (setup.sites, setup.shares) == (("Salem, OR-a", "Salem, OR-b", "oak"), (3, 1))
    assert prepare(setup.scenario).scenario == setup.scenario
