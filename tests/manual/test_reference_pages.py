"""The generated reference pages are current and complete."""

import json
import re
import runpy
import tomllib
from pathlib import Path
from textwrap import dedent
from typing import get_type_hints

import pytest
from blank_figures import skip_reports
from click.testing import CliRunner

import consensus_bench
from consensus_bench.api.settings import CommonSettings
from consensus_bench.cli import group
from consensus_bench.inputs.latency.prices import load_prices
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.throughput import Throughput

DOCS = Path(__file__).parents[2] / "docs"


def page(name):
    return next(DOCS.glob(f"*/{name}")).read_text(encoding="utf-8")


@pytest.mark.skipif(consensus_bench.IS_COMPILED, reason="compiled classes have no docstrings")
@pytest.mark.parametrize("name", ["cli.md", "api.md", "scenarios.md", "columns.md"])
def test_page_is_current(name):
    render = runpy.run_path(str(DOCS.parent / "tools/reference_pages.py"))["render"]
    assert page(name).splitlines() == render(name).splitlines(), "run `python tools/reference_pages.py`"


def test_every_export_is_documented():
    headings = re.findall(r"^### (\w+)$", page("api.md"), re.MULTILINE)
    assert {*consensus_bench.api.__all__} - {*headings} == {"Scenario", "RunOutcome"}


def test_no_private_member_is_documented():
    members = re.findall(r"^\| `(\w+)", page("api.md"), re.MULTILINE)
    assert "has_leader" in members and [name for name in members if name.startswith("_")] == []


def test_every_scenario_key_is_documented():
    assert {*Failover.__struct_fields__, *Throughput.__struct_fields__} - {"given"} <= {
        *re.findall(r"\| `(\w+)`", page("scenarios.md"))
    }


def test_the_example_scenario_is_valid():
    example = tomllib.loads(page("scenarios.md").split("```toml")[1].partition("```")[0])
    scenario = prepare(make_scenario(example)).scenario
    assert (len(scenario.seeds), scenario.workload.reads, scenario.load_rates) == (5, 0.5, ())


def test_the_example_profiles_are_valid(tmp_path):
    def read(text):
        (tmp_path / "rack.toml").write_text(text, encoding="utf-8")
        settings = {"profile": str(tmp_path / "rack.toml"), "sites": ["Virginia", "Tokyo", "Singapore"]}
        return prepare(make_scenario(settings)).profile

    rack, disk, sites = map(read, re.findall(r"```toml\n(.*?)```", page("machines.md"), re.DOTALL))
    assert (rack.name, rack.receive_us, rack.execute_us) == ("rack", 4, 7)
    assert disk.fsync_percentiles_ms
    assert (sites.at("ap-southeast-1").fsync_ms, sites.at("ap-northeast-1").receive_us) == (10, 25)


def indented_blocks(name):
    return [dedent(block) for block in re.findall(r"\n\n((?: {4}.*\n)+)", page(name))]


def test_the_example_tables_are_read_as_shown(tmp_path, monkeypatch):
    table, session, offices, metadata = indented_blocks("input-formats.md")
    prices = page("input-formats.md").split("```csv\n")[1].partition("```")[0]
    monkeypatch.chdir(tmp_path)
    for name, text in {"lab.csv": table, "lab.toml": metadata, "prices.csv": prices}.items():
        Path(name).write_text(text, encoding="utf-8")
    command, line = session.splitlines()
    assert line in CliRunner().invoke(group, command.split()[2:]).output
    assert consensus_bench.load_topology("lab.csv").locations[0].name == "Vienna"
    read = load_prices(consensus_bench.load_topology("aws-2025"), Path("prices.csv"))
    assert (read.price("sa-east-1", "us-east-1"), read.price("us-east-1", "sa-east-1")) == (0.14, 0.02)

    sites = "| | elm | fir | oak |\n|-|-|-|-|\n| elm | | 30 | 50 |\n| fir | 30 | | 70 |\n| oak | 50 | 70 | |\n"
    Path("page.md").write_text(f"{sites}\n{offices}", encoding="utf-8")
    assert consensus_bench.load_topology("page.md").rtt("harbor", "fir") == 35


@pytest.mark.slow
@pytest.mark.parametrize("command", indented_blocks("measures.md"), ids=["reads", "staleness"])
def test_the_example_limits_pass(command, tmp_path, monkeypatch):
    skip_reports(monkeypatch)
    arguments = [*command.split()[1:], "--protocols=raft", "--runs=1", "--duration=6", "--jobs=1", f"--out={tmp_path}"]
    assert CliRunner().invoke(group, arguments).exit_code == 0
    limits = json.loads((tmp_path / "manifest.json").read_bytes())["limits"]
    assert [each["verdict"] for each in limits] == ["passed"]


def test_a_workloads_keyword_has_the_type_of_its_values():
    expected = {"private_keys": int, "checker_swaps": bool, "think_ms": float, "keys": str, "preset": str}
    hints = get_type_hints(CommonSettings)
    assert {key: hints[key] for key in expected} == expected


def test_the_keyword_types_are_current():
    generator = runpy.run_path(str(DOCS.parent / "tools/reference_pages.py"))
    assert generator["KEYWORD_TYPES"].read_text(encoding="utf-8") == generator["keyword_types"](), "run `make docs`"


def test_a_table_of_columns_follows_its_declaration():
    columns = runpy.run_path(str(DOCS.parent / "tools/reference_pages.py"))["columns"]
    declared = ["folder.latency_tables:BOUNDS"]
    rows = columns(declared, {"*_ms": "A time", "metric floor_ms": "Others"}).splitlines()[2:]
    assert rows == ["| `bound_ms` | A time |", "| `metric`, `floor_ms` | Others |"]
    with pytest.raises(ValueError, match="describe the column metric"):
        columns(declared, {"*_ms": "A time"})
    with pytest.raises(ValueError, match="has no column gone"):
        columns(declared, {"*": "Any", "gone": "Removed"})
