"""Files up to scenario version 9 keep the matrix that was their default, and later ones record theirs."""

import tomllib

import pytest
from released import unpack

from consensus_bench.api.scenarios import read_scenario
from consensus_bench.experiments.study.spec import identity_of
from consensus_bench.reproduce.experiment import SHIPPED
from consensus_bench.scenario.election_setup import prepare, scenario_text
from consensus_bench.scenario.elections import Elections
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.study import StudyOptions
from consensus_bench.scenario.throughput import Throughput

SITES = 'sites = ["London", "Paris", "Frankfurt"]'
BY_VERSION = pytest.mark.parametrize(("version", "matrix"), [(2, "aws-2025"), (9, "aws-2025"), (10, "aws-2025-net")])


def read(folder, kind, *lines):
    file = folder / "own.toml"
    file.write_text("\n".join(lines))
    return read_scenario(file).settings(kind, {})


@BY_VERSION
@pytest.mark.parametrize("kind", [Scenario, Failover, Throughput])
def test_a_scenario_has_the_matrix_of_its_version(kind, version, matrix, tmp_path):
    assert read(tmp_path, kind, f"version = {version}").topology == matrix
    assert read(tmp_path, kind, f"version = {version}", 'topology = "paxi-wan"').topology == "paxi-wan"


@pytest.mark.parametrize(
    ("name", "kind"), [("compare/scenario", Scenario), ("failover/scenario", Failover), ("plan/plan", Scenario)]
)
def test_a_released_scenario_keeps_its_matrix_and_lengths_with_a_further_flag(name, kind, tmp_path):
    file = unpack("0.10.0", f"{name}.toml", tmp_path)
    stated = {"duration": 16, "warmup": 1} | tomllib.loads(file.read_text())
    found = read_scenario(file).settings(kind, {"runs": 5})
    assert (found.topology, found.duration, found.warmup) == ("aws-2025", stated["duration"], stated["warmup"])


@BY_VERSION
def test_elections_save_their_matrix_if_they_have_sites(version, matrix, tmp_path):
    def saved(*lines):
        settings = read(tmp_path, Elections, f"version = {version}", 'kind = "elections"', *lines)
        return tomllib.loads(scenario_text(prepare(settings)))

    assert saved(SITES)["topology"] == matrix
    assert "topology" not in saved()


@BY_VERSION
def test_a_study_records_its_matrix_unless_it_varies_or_needs_none(version, matrix, tmp_path):
    def recorded(*lines):
        return identity_of(read(tmp_path, StudyOptions, f"version = {version}", *lines).data).get("topology")

    assert recorded("vary.clients = [1, 2]") == matrix
    assert recorded('kind = "elections"', "[[points]]", SITES) == matrix
    assert recorded('kind = "elections"', "vary.down = [0, 1]") is None
    assert recorded('vary.topology = ["aws-2020", "aws-2021"]') is None


@pytest.mark.parametrize("name", ["authors-code", "independent-failover"])
def test_an_experiment_names_the_matrix_that_its_measurement_emulated(name):
    experiment = tomllib.loads((SHIPPED / f"{name}.toml").read_text(encoding="utf-8"))
    assert f"delays of {experiment['scenario']['topology']}," in experiment["description"]
