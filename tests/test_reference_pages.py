"""The generated reference pages are current and complete."""

import re
import runpy
import tomllib
from pathlib import Path

import pytest

import consensus_bench
from consensus_bench.experiments.config.resolve import prepare
from consensus_bench.experiments.config.scenario import make_scenario
from consensus_bench.experiments.failover.scenario import Failover
from consensus_bench.experiments.throughput.run import Throughput

DOCS = Path(__file__).parents[1] / "docs"


def page(name):
    return (DOCS / name).read_text(encoding="utf-8")


@pytest.mark.skipif(consensus_bench.IS_COMPILED, reason="compiled classes have no docstrings")
@pytest.mark.parametrize("name", ["cli.md", "api.md", "scenarios.md"])
def test_page_is_current(name):
    render = runpy.run_path(str(DOCS / "generate.py"))["render"]
    assert page(name).splitlines() == render(name).splitlines(), "run `python docs/generate.py`"


def test_every_export_is_documented():
    headings = re.findall(r"^### (\w+)$", page("api.md"), re.MULTILINE)
    assert {*consensus_bench.api.__all__} - {*headings} == {"Scenario", "ComparisonResult"}


def test_every_scenario_key_is_documented():
    assert {*Failover.__struct_fields__, *Throughput.__struct_fields__} <= {
        *re.findall(r"\| `(\w+)`", page("scenarios.md"))
    }


def test_the_example_scenario_is_valid():
    example = tomllib.loads(page("scenarios.md").split("```toml")[1].partition("```")[0])
    scenario = prepare(make_scenario(example)).scenario
    assert (len(scenario.seeds), scenario.workload.reads, scenario.load_rates) == (5, 0.5, ())


def test_the_keyword_types_are_current():
    generator = runpy.run_path(str(DOCS / "generate.py"))
    assert generator["KEYWORD_TYPES"].read_text(encoding="utf-8") == generator["keyword_types"](), "run `make docs`"
