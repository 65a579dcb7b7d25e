"""A scenario follows from what was given, so its command and its saved file state that."""

import shlex
import tomllib
from unittest.mock import ANY

import pytest

from consensus_bench.api.scenarios import read_scenario
from consensus_bench.checking.soak import campaign
from consensus_bench.cli import compare, failover, throughput
from consensus_bench.cli.options import given_flags
from consensus_bench.contract import ConfigError
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.lab.manifest import single_run_scenario
from consensus_bench.migrations.scenarios import SCENARIO_VERSION
from consensus_bench.scenario import choices, election_setup, run_lengths
from consensus_bench.scenario.command_line import command_line
from consensus_bench.scenario.elections import Elections
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.fields import Flags
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.scenario_file import saved_text
from consensus_bench.scenario.study import StudyOptions
from consensus_bench.scenario.throughput import Throughput

COMMANDS = {Scenario: compare.command, Failover: failover.command, Throughput: throughput.command}
NEARBY = "--sites us-east-1:3 --clients 10"
CASES = [
    (Scenario, ""),
    (Scenario, NEARBY),
    (Scenario, "--sites us-east-1:3 --duration 16 --clients 10"),
    (Scenario, "--rate 10 --runs 3 --fault crash:leader@5"),
    (Scenario, "--size 262144"),
    (Scenario, "--client-sites us-east-1=1000,eu-west-1=1 --limit p99_ms=900"),
    (Scenario, "--protocols raft+groups"),
    (Failover, ""),
    (Failover, f"{NEARBY} --fault pause:leader"),
    (Failover, f"{NEARBY} --fault crash:leader@2"),
    (Failover, "--precision 0 --settle 0"),
    (Failover, "--limit downtime_ms=5000"),
    (Throughput, ""),
    (Throughput, "--seed 7 --fault crash:follower@0"),
]


def setup_of(kind, flags):
    params = COMMANDS[kind].make_context(kind.command, shlex.split(flags)).params
    typed = given_flags({name: value for name, value in params.items() if name not in ("scenario", "as_json", "quiet")})
    return prepare(read_scenario(None).settings(kind, Flags(typed)))


def flags_of(scenario):
    kind = type(scenario)
    return command_line(scenario, kind.command, kind()).removeprefix(f"consensus-bench {kind.command}").strip()


@pytest.mark.parametrize(("kind", "flags"), CASES)
def test_the_recorded_command_is_what_was_given(kind, flags):
    assert flags_of(setup_of(kind, flags).scenario) == flags


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "flags"), CASES)
def test_the_command_of_one_run_keeps_what_was_chosen_for_all(kind, flags):
    setup = setup_of(kind, flags)
    single = single_run_scenario(setup, setup.entries[0].label, seed=2)
    assert setup_of(kind, flags_of(single)).scenario.identity() == single.identity()


def save(kind, flags, folder, edit=lambda text: text):
    scenario = setup_of(kind, flags).scenario
    (folder / "saved.toml").write_text(edit(saved_text(scenario)))
    return scenario, folder / "saved.toml"


def repeat(file, kind=Scenario, **overrides):
    return prepare(read_scenario(file).settings(kind, overrides)).scenario


@pytest.fixture
def later_release(monkeypatch):
    """Calling it changes the rules that choose a rate and a length."""

    def change():
        monkeypatch.setattr(choices, "default_rate", lambda *_: 7.0)
        monkeypatch.setattr(run_lengths, "_SHORT_WARMUP_S", 0.25)
        monkeypatch.setattr(run_lengths, "SAMPLES", 5000)

    return change


def test_a_saved_scenario_starts_with_what_was_given(tmp_path):
    scenario, file = save(Scenario, "--sites Paris:3 --runs 2 --jobs 1 --out elsewhere", tmp_path)
    top, _, _ = file.read_text().partition("[resolved]")
    assert tomllib.loads(top) == {"version": SCENARIO_VERSION, "sites": ["Paris:3"], "seeds": 2}
    resolved = tomllib.loads(file.read_text())["resolved"]
    assert {"options": {}, **resolved} == {**scenario.identity(), "profile": ANY, "checksums": ANY}
    assert resolved["profile"]["fsync_ms"] == 1


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "flags"), CASES)
def test_a_saved_scenario_and_its_command_repeat_the_run_under_other_rules(kind, flags, later_release, tmp_path):
    scenario, file = save(kind, flags, tmp_path)
    later_release()
    repeated = repeat(file, kind, jobs=1, out="elsewhere")
    assert repeated.identity() == scenario.identity()
    assert setup_of(kind, flags_of(repeated)).scenario.identity() == scenario.identity()

    file.write_text(saved_text(repeated))
    assert repeat(file, kind).identity() == scenario.identity()


@pytest.mark.parametrize(
    ("line", "overrides", "rate"),
    [
        ("", {}, 400),
        ("# a comment", {"name": "other"}, 400),
        ("", {"runs": 1, "no_sweeps": True}, 400),
        ("", {"sites": "Paris:3"}, 7),
        ("", {"limits": "p99_ms=500"}, 400),
        ("", {"limits": "p999_ms=500"}, 7),
        ("", {"conflict_levels": [5]}, 7),
        ("sites = ['Paris:3']", {}, 7),
    ],
)
def test_the_resolved_values_apply_only_if_nothing_overrides_them(line, overrides, rate, later_release, tmp_path):
    _, file = save(Scenario, "--protocols raft", tmp_path, lambda text: f"{line}\n{text}")
    later_release()
    assert repeat(file, **overrides).workload.rate == rate


def test_a_saved_study_keeps_the_choices_of_each_combination(later_release, tmp_path):
    def study_of(file, **overrides):
        options = read_scenario(file).settings(StudyOptions, overrides)
        return prepare_study(options.data, resolved=options.resolved)

    first = study_of(None, protocols="raft", runs=1, vary={"size": "16,256KB"})
    (file := tmp_path / "saved.toml").write_text(first.saved_text())
    later_release()
    assert study_of(file).runs.keys() == first.runs.keys()
    assert {run.scenario.workload.rate for run in study_of(file, conflict=0).runs.values()} == {7}


@pytest.mark.parametrize(("named", "name"), [({}, "study"), ({"name": "sizes"}, "sizes")])
def test_a_saved_study_keeps_its_name(named, name, tmp_path):
    options = read_scenario(None).settings(StudyOptions, {"protocols": "raft", "vary": {"size": "16"}, **named})
    (file := tmp_path / "scenario.toml").write_text(prepare_study(options.data).saved_text())
    again = read_scenario(file).settings(StudyOptions, {})
    assert prepare_study(again.data, resolved=again.resolved).name == name


def test_saved_elections_start_with_what_was_given(tmp_path):
    settings = read_scenario(None).settings(Elections, {"replicas": 7})
    (file := tmp_path / "saved.toml").write_text(
        election_setup.scenario_text(election_setup.prepare(settings), settings.given)
    )
    assert [*tomllib.loads(file.read_text())] == ["version", "kind", "servers", "resolved"]
    assert election_setup.prepare(read_scenario(file).settings(Elections, {})) == election_setup.prepare(settings)


@pytest.mark.parametrize("new", ["duration = 30.0", "duration = 16.0\nchecksum = 1"])
def test_an_edit_of_the_resolved_values_is_never_ignored_silently(new, tmp_path):
    _, file = save(Scenario, "--protocols raft", tmp_path, lambda text: text.replace("duration = 16.0", new, 1))
    with pytest.raises(ConfigError, match=r"\[resolved\] has been edited"):
        read_scenario(file)

    file.write_text(f"duration = 20\n{file.read_text()}")
    assert (repeat(file).duration, len(read_scenario(file).notes)) == (20, 1)


@pytest.mark.parametrize("value", ["3", "{duration = 5}", "{checksums = 1}"])
def test_resolved_values_cannot_be_written_by_hand(value, tmp_path):
    (tmp_path / "own.toml").write_text(f"resolved = {value}")
    with pytest.raises(ConfigError, match=r"resolved|checksums"):
        read_scenario(tmp_path / "own.toml")


FORMAT_14 = """version = 14
kind = "failover"
sites = ["us-east-1", "us-east-2", "us-west-2"]
duration = 25.0
at = {at}
faults = [{{kind = "crash", target = "leader", at = "3 s"}}]
workload = {{clients = 2, think_ms = 0.0}}
chosen = {{duration = 25.0, at = 3.0, clients = 2, think_ms = 0.0}}
"""


@pytest.mark.parametrize(
    ("at", "overrides", "expected"),
    [(3, {}, (25, 3)), (4, {}, (25, 4)), (3, {"size": 8}, (20, 2)), (4, {"size": 8}, (20, 4))],
)
def test_the_chosen_values_of_an_earlier_format_are_resolved_ones(at, overrides, expected, tmp_path):
    (tmp_path / "old.toml").write_text(FORMAT_14.format(at=at))
    scenario = repeat(tmp_path / "old.toml", Failover, **overrides)
    assert (scenario.duration, scenario.faults[0].time_ns("at") / 1e9) == expected
    assert (scenario.workload.clients, scenario.workload.rate) == (2, 0)


def test_a_soak_gives_a_file_without_a_load_that_of_compare(tmp_path, monkeypatch):
    monkeypatch.setattr(campaign, "run_scenario", lambda _scenario: None)
    (tmp_path / "own.toml").write_text("protocols = ['raft']")
    assert campaign.replay(tmp_path / "own.toml")[0].workload == repeat(tmp_path / "own.toml").workload


def test_given_is_not_a_key():
    with pytest.raises(ConfigError, match="'given' is unknown"):
        Scenario.of({"given": {}})
