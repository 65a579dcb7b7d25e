"""Each row of a study has the lengths of its command, whatever its folder held before."""

import pytest

from consensus_bench.api.running import run_experiment
from consensus_bench.api.scenarios import read_scenario
from consensus_bench.contract import ConfigError
from consensus_bench.experiments.study import spec
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.study import StudyOptions

ZONES = {"protocols": ["raft"], "sites": "Virginia:3", "clients": 10}


def scenarios(file=None, **given):
    options = read_scenario(file).settings(StudyOptions, given if file else ZONES | given)
    return [run.scenario for run in prepare_study(options.data, limits=options.limits).runs.values()]


def durations(file=None, **given):
    return {each.duration for each in scenarios(file, **given)}


@pytest.mark.parametrize(
    ("key", "values"),
    [
        ("zone_rtt", [1, 29, 3]),
        ("clients", [1, 1000]),
        ("warmup", [0.2, 3]),
        ("rate", [0, 100]),
        ("sites", ["Virginia:3", "Virginia,Dublin,Tokyo"]),
    ],
)
def test_each_row_gets_the_duration_of_its_comparison(key, values):
    users = {"client_sites": "us-east-1a"} if key == "sites" else {}
    own = [read_scenario(None).settings(Scenario, ZONES | users | {key: value}).duration for value in values]
    assert min(own) < max(own)
    assert durations(vary={key: values}, **users) == {*own}


@pytest.mark.parametrize(
    ("given", "runs_each"), [({}, 9000), ({"kind": "failover", "faults": ["crash:leader", "pause:leader"]}, 18_000)]
)
def test_too_many_runs_are_refused_before_any_length_is_chosen(given, runs_each, monkeypatch):
    monkeypatch.setattr(spec, "held_drafts", lambda *_: pytest.fail("visited every combination"))
    with pytest.raises(ConfigError, match=f"^{200 * runs_each:,} runs"):
        scenarios(vary={"size": "1:200:1"}, runs=9000, **given)


def test_a_limit_has_its_samples_in_each_seed():
    """A p99.9 needs 1,000 operations at each of the three sites, and a margin of four standard deviations."""
    assert durations(vary={"rate": [30, 3000]}, limits=["p999_ms=50"]) == {1 + 113, 16}


def test_a_given_duration_stays():
    assert durations(vary={"duration": [3, 20]}) == {3, 20}


@pytest.mark.parametrize("given", [{}, {"at": 3}])
def test_trials_are_timed_as_in_their_command(given):
    own = read_scenario(None).settings(Failover, ZONES | given)
    [trial] = scenarios(kind="failover", vary={"size": [16]}, runs=1, **given)
    assert (trial.warmup, trial.faults, trial.settle) == (own.warmup, own.faults, own.settle)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_study_can_be_extended_by_a_row_of_another_length(tmp_path):
    given = ZONES | {"client_sites": "us-east-1a", "runs": 1, "jobs": 1, "out": tmp_path}
    run_experiment("study", None, given | {"vary": {"zone_rtt": [1]}})
    saved = tmp_path / "scenario.toml"
    assert run_experiment("study", saved, {"out": tmp_path}).reused

    extended = run_experiment("study", None, given | {"vary": {"zone_rtt": [1, 29]}})
    assert extended.runs == 2
    assert durations(saved) == {2, 1 + 3.1}  # 100 rounds of 31 ms
    assert durations(saved, sites="Virginia,Dublin,Tokyo") == {16}
