"""The changelog says that a scenario of an earlier version keeps each former default. A new one gets the current."""

import json
import tomllib

import pytest
from changed_defaults import DESIGN, SETTINGS
from released import HERE

import consensus_bench
from consensus_bench.api.scenarios import read_scenario
from consensus_bench.experiments.config.chosen import has_default_clients
from consensus_bench.experiments.config.resolve import prepare
from consensus_bench.experiments.config.scenario import Scenario
from consensus_bench.experiments.config.toml import to_toml
from consensus_bench.experiments.study.settings import StudyOptions
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.migrations.scenarios import SCENARIO_VERSION

ROWS = {  # what a row changes, with its former and its current value
    "light load": (lambda setup: has_default_clients(setup.scenario), False, True),
    "best leader": (lambda setup: setup.leader_site, "us-east-2", "eu-west-1"),
    "cost of sending": (lambda setup: (setup.profile.receive_us, setup.profile.send_us), (12.5, 0.5), (6.5, 6.5)),
    "low rate": (lambda setup: setup.scenario.duration > 16, False, True),
    "shares": (lambda setup: setup.geography.loads, (), (1.5, 0.5)),
}
RELEASE = {row: release for release, rows in SETTINGS.items() for row in rows}
FORMS = ("saved", "handwritten", "current")


def scenario_file(row, command, form, folder):
    text = json.loads((HERE / f"{RELEASE[row]}.defaults.json").read_bytes())[row][command]
    if form != "saved":
        version = SCENARIO_VERSION if form == "current" else tomllib.loads(text)["version"]
        text = to_toml({"version": version, **SETTINGS[RELEASE[row]][row], **DESIGN[command]})
    (folder / "file.toml").write_text(text)
    return folder / "file.toml"


def setup_of(command, file, flags):
    if command == "compare":
        return prepare(read_scenario(file).settings(Scenario, flags))
    options = read_scenario(file).settings(StudyOptions, flags)
    first, *_ = prepare_study(options.data, options=options).runs.values()
    return prepare(first.work.scenario)


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize(
    ("row", "command"), [(row, each) for row in RELEASE for each in DESIGN if (row, each) != ("light load", "study")]
)
def test_only_a_current_file_gets_the_new_default_with_and_without_a_flag(row, command, form, tmp_path):
    value_of, former, current = ROWS[row]
    file = scenario_file(row, command, form, tmp_path)
    found = [value_of(setup_of(command, file, flags)) for flags in ({}, {"runs": 2})]
    assert found == [current if form == "current" else former] * 2


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("form", FORMS)
def test_only_a_current_study_leaves_saturating_clients_unranked(form, tmp_path):
    """A study decides this in its report, from what its runs have measured."""
    result = consensus_bench.study(scenario_file("light load", "study", form, tmp_path), jobs=1, out=tmp_path / "run")
    assert [each["kind"] for each in result.winners] == ["not ranked" if form == "current" else "win"]
