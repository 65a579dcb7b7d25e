"""The scenarios, profiles and experiments of every release open, and keep the values that they ran with."""

import json
import tomllib

import pytest
from checking_helpers import slow_except
from msgspec import to_builtins
from msgspec.structs import replace
from released import RELEASES, SNAPSHOTS, files, unpack

from consensus_bench.api.scenarios import read_scenario
from consensus_bench.contract.registry import find_protocol
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.reproduce.cases import prepare_case
from consensus_bench.reproduce.experiment import read_experiment
from consensus_bench.scenario.election_setup import prepare as prepare_elections
from consensus_bench.scenario.elections import Elections
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.profile_tables import parse_profile
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.scenario_file import load_scenario, read_given, read_toml
from consensus_bench.scenario.throughput import Throughput

KINDS = {"compare": Scenario, "failover": Failover, "throughput": Throughput}
NEUTRAL_OPTIONS = {
    "max_behind",  # its default is the constant of the earlier releases
    "noop_first",  # raft-etcd did this before it was an option
    "quorum_timeout_share",  # a factor of 1
    "waits_for",  # its default is the rule of the earlier releases
}
"""Options added since the last release that need no former value, although their default is not zero or false. Give
the reason next to each: it has no effect unless another option is set, or it belongs to the correction of a bug."""


def having(name):
    return [release for release in RELEASES if name in files(release)]


SAVED = pytest.mark.parametrize(
    ("release", "kind"), [(release, kind) for kind in KINDS for release in having(f"{kind}/scenario.toml")]
)


def resolved(release, kind, folder):
    """The setup that the scenario gives without its folder, and the manifest of its run."""
    path = unpack(release, f"{kind}/scenario.toml", folder)
    setup = prepare(read_scenario(path).settings(KINDS[kind], {}))
    return setup, json.loads(files(release)[f"{kind}/manifest.json"])


def plain(value):
    return json.loads(json.dumps(to_builtins(value)))


def assert_has_options(entry, recorded, size):
    options = entry.all_options(size)
    if recorded.get("lease_ms") and not options.lease_ms:  # it follows from the election timeout
        options = replace(options, lease_ms=options.lease_duration_ns() / 1e6)
    assert plain({name: getattr(options, name) for name in recorded}) == recorded


@SAVED
def test_a_scenario_has_the_options_that_it_ran_with(release, kind, tmp_path):
    setup, manifest = resolved(release, kind, tmp_path)
    assert [entry.label for entry in setup.entries] == list(manifest["options"])
    for entry in setup.entries:
        recorded = manifest["options"][entry.label]
        assert_has_options(entry, recorded, len(setup.sites))

        known = {*SNAPSHOTS[RELEASES[-1]]["options"][entry.label], *recorded, *NEUTRAL_OPTIONS}
        added = {*find_protocol(entry.label).options_type.__struct_fields__} - known
        options = entry.all_options(len(setup.sites))
        assert {name for name in added if getattr(options, name)} == set(), "a new option changes old scenarios"


@SAVED
def test_a_scenario_has_the_machines_matrix_and_load_that_it_ran_with(release, kind, tmp_path):
    setup, manifest = resolved(release, kind, tmp_path)
    recorded = manifest["scenario"]
    costs = {key: value for key, value in plain(setup.profile).items() if isinstance(value, float)}
    assert costs == {key: manifest["profile"].get(key, 0) for key in costs}  # a later cost was 0
    assert (setup.topology.name, setup.scenario.route) == (recorded["topology"], recorded.get("route", "direct"))
    assert (list(setup.sites), list(setup.scenario.seeds)) == (manifest["sites"], recorded["seeds"])

    workload = {"preloaded": False} | {key: value for key, value in recorded["workload"].items() if key != "preset"}
    assert plain(setup.scenario.workload).items() >= workload.items()
    for key in {"duration", "warmup", "jitter", "client_timeout_ms", "at"} & recorded.keys():
        assert getattr(setup.scenario, key) == recorded[key]


@pytest.mark.parametrize("release", RELEASES)
def test_a_fault_keeps_its_meaning_and_only_an_earlier_method_gets_a_line(release, tmp_path):
    notes = []
    data = read_toml(unpack(release, "compare/scenario.toml", tmp_path), notes.append)
    [fault] = Scenario.of(data).faults
    assert (fault.kind, fault.rate) == ("dropping-link" if release == RELEASES[0] else "lossy-link", 0.2)
    assert len(notes) == (RELEASES.index(release) < RELEASES.index("0.15.0"))


@pytest.mark.parametrize("release", having("elections/scenario.toml"))
def test_elections_keep_their_options(release, tmp_path):
    path = unpack(release, "elections/scenario.toml", tmp_path)
    stored = tomllib.loads(path.read_text())
    stored = stored.get("resolved", stored)  # since 0.18.0
    trial = prepare_elections(read_scenario(path).settings(Elections, {})).trial
    assert [trial.protocol] == stored["protocols"]
    assert plain(trial.options).items() >= stored["options"]["*"].items()


@pytest.mark.parametrize("release", slow_except(RELEASES[1:], RELEASES[1], RELEASES[-1]))
def test_a_study_and_a_plan_keep_their_runs(release, tmp_path):
    given = read_given(unpack(release, "study", tmp_path) / "scenario.toml")
    runs = prepare_study(given.values, resolved=given.resolved).runs.values()
    compared, _ = resolved(release, "compare", tmp_path)
    planned = prepare(load_scenario(unpack(release, "plan/plan.toml", tmp_path)))
    assert (len(runs), planned.leader_site) == (6, "us-east-1")

    for setup in (prepare(run.scenario) for run in runs):  # it stated none of these
        assert replace(setup.profile, source="") == replace(compared.profile, source="")
        assert (setup.topology.name, setup.scenario.route) == (compared.topology.name, compared.scenario.route)
        for key in ("swaps", "preloaded"):
            assert getattr(setup.scenario.workload, key) == getattr(compared.scenario.workload, key)


@pytest.mark.parametrize("release", having("live/profile.toml"))
def test_a_profile_keeps_its_costs(release, tmp_path):
    path = unpack(release, "live/profile.toml", tmp_path)
    profile = parse_profile(str(path))
    costs = {key: value for key, value in tomllib.loads(path.read_text()).items() if isinstance(value, float)}
    assert costs and {key: getattr(profile, key) for key in costs} == costs


@pytest.mark.parametrize("release", slow_except(RELEASES[2:], RELEASES[2]))
def test_an_experiment_keeps_its_cases(release, tmp_path):
    for path in unpack(release, "published", tmp_path).glob("*.toml"):
        assert len(read_experiment(path).cases) == len(tomllib.loads(path.read_text())["case"]) > 0

    path = unpack(release, "examples/experiment.toml", tmp_path)
    experiment = read_experiment(path)
    setups = [prepare_case(case, experiment, path).settings for case in experiment.cases]
    assert [setup.leader_site for setup in setups] == ["CA", "VA"]
    assert {setup.profile.send_us for setup in setups} == {
        0.5 if RELEASES.index(release) < RELEASES.index("0.13.0") else 6.5
    }


@pytest.mark.parametrize("release", having("reproduce/scenarios/experiment-1-Leader_in_California.toml"))
def test_a_case_resolves_to_the_scenario_that_its_release_saved_for_it(release, tmp_path):
    path = unpack(release, "examples/experiment.toml", tmp_path)
    experiment = read_experiment(path)
    setup = prepare_case(experiment.cases[0], experiment, path).settings
    saved = tomllib.loads(files(release)["reproduce/scenarios/experiment-1-Leader_in_California.toml"].decode())
    [entry] = setup.entries
    assert_has_options(entry, saved["defaults"][entry.label], len(setup.sites))
    assert (setup.profile.send_us, setup.scenario.route) == (saved["profile"]["send_us"], saved["route"])
