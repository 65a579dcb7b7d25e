"""What a scenario of format 15 left to its command keeps the value that it had."""

import json

import pytest

from consensus_bench.api.scenarios import read_scenario
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.migrations.manifests import MANIFEST_FORMAT, migrate_manifest
from consensus_bench.migrations.scenarios import migrate_scenario
from consensus_bench.scenario import scenario_file
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.study import StudyOptions
from consensus_bench.scenario.throughput import Throughput

STUDY = {"protocols": ["raft"], "sites": ["us-east-1", "us-east-2", "ca-central-1"], "seeds": 1}
STUDY |= {"workload": {"rate": 10.0}}


@pytest.mark.parametrize(("version", "most_seeds"), [(14, 0), (15, 0), (16, 30)])
def test_only_a_current_comparison_adds_seeds_for_elections(version, most_seeds, tmp_path):
    file = tmp_path / "crash.toml"
    file.write_text(f'version = {version}\nfaults = ["crash:leader@5"]')
    source = read_scenario(file)
    assert source.settings(Scenario, {}).most_seeds == most_seeds
    for kind in (Failover, Throughput):
        assert source.settings(kind, {"faults": ["slow-cpu:leader@2"] if kind is Failover else []}).most_seeds == 0
    assert prepare_study(source.settings(StudyOptions, {"vary": {"size": [1]}, "seeds": 1}).data).runs


@pytest.mark.parametrize(
    ("kind", "faults", "chosen", "durations"),
    [
        ("study", ["none", "crash:leader@5+12"], {"combinations": [{"duration": 38.0}, {}]}, [38, 16]),
        ("failover", ["pause:leader@2+1,every=10,times=4"], {"combinations": [], "at": 2.0, "settle": 3.0}, [20]),
    ],
)
def test_a_saved_study_keeps_the_durations_that_its_faults_had(kind, faults, chosen, durations, tmp_path, monkeypatch):
    given = STUDY | {"kind": kind, "vary": {"fault": faults}}
    file = tmp_path / "scenario.toml"
    with monkeypatch.context() as patch:
        patch.setattr(scenario_file, "SCENARIO_VERSION", 15)
        file.write_text(scenario_file.scenario_toml(given, given | chosen))

    def repeated():
        source = read_scenario(file)
        runs = prepare_study(source.data, resolved=source.resolved).runs.values()
        return [run.scenario.duration for run in runs], len(source.notes)

    longer, notes = repeated()
    assert longer[-1] > durations[-1] and notes == 1  # nothing but its manifest knows them

    ran = [{"setup": {"scenario": {"duration": each, "faults": [{"kind": "crash"}]}}} for each in durations]
    (tmp_path / "manifest.json").write_text(json.dumps({"setup": {"scenario": {}, "combinations": ran}}))
    assert repeated() == (durations, 0)


@pytest.mark.parametrize(
    ("data", "notes"),
    [
        ({"faults": ["crash:leader@5"]}, 0),
        ({"faults": ["crash:leader@5+12"]}, 1),
        ({"faults": ["crash:leader@5+12"], "duration": 16}, 0),
        ({"vary": {"replicas": [3, 5]}}, 1),
        ({"vary": {"replicas": [3, 5]}, "client_sites": ["Paris"]}, 0),
        ({"vary": {"replicas": [3, 5]}, "combinations": []}, 0),
        ({"vary": {"size": [3, 5]}}, 0),
    ],
    ids=str,
)
def test_a_choice_that_no_setting_expresses_gets_a_line(data, notes):
    assert [len(migrate_scenario({"version": version, **data}).notes) for version in (15, 16)] == [notes, 0]


def test_a_manifest_of_format_2_gains_only_its_former_options():
    stored = {"format": 2, "code": {"version": "0.18.0"}, "scenario": {"faults": ["crash:leader@5"]}}
    found = migrate_manifest(stored)
    assert found.pop("former_options")["epaxos"] == {"trailing_entries": 0}
    assert found == stored | {"format": MANIFEST_FORMAT}
