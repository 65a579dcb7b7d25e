"""A study at nearby sites is shortened, and keeps its lengths once it is saved."""

import pytest

from consensus_bench.api.running import run_experiment
from consensus_bench.api.scenarios import read_scenario
from consensus_bench.contract import ConfigError
from consensus_bench.experiments.config.scenario import Scenario
from consensus_bench.experiments.failover.scenario import Failover
from consensus_bench.experiments.study import spec
from consensus_bench.experiments.study.settings import StudyOptions
from consensus_bench.experiments.study.spec import prepare_study

ZONES = {"protocols": ["raft"], "sites": "Virginia:3"}


def scenarios(file=None, **given):
    options = read_scenario(file).settings(StudyOptions, given if file else ZONES | given)
    return [run.work.scenario for run in prepare_study(options.data, options=options).runs.values()]


def durations(file=None, **given):
    return {each.duration for each in scenarios(file, **given)}


@pytest.mark.parametrize(
    ("key", "values"),
    [
        ("zone_rtt", [1, 9, 3]),
        ("clients", [4, 16]),
        ("warmup", [0.2, 3]),
        ("rate", [0, 100]),
        ("sites", ["Virginia:3", "Virginia,Dublin,Tokyo"]),
    ],
)
def test_all_rows_get_the_longest_duration_of_their_comparisons(key, values):
    own = [read_scenario(None).settings(Scenario, ZONES | {key: value}).duration for value in values]
    assert min(own) < max(own)
    assert durations(vary={key: values}) == {max(own)}


@pytest.mark.parametrize(
    ("given", "runs_each"), [({}, 9000), ({"kind": "failover", "faults": ["crash:leader", "pause:leader"]}, 18_000)]
)
def test_too_many_runs_are_refused_before_any_length_is_chosen(given, runs_each, monkeypatch):
    monkeypatch.setattr(spec, "study_lengths", lambda *_: pytest.fail("visited every combination"))
    with pytest.raises(ConfigError, match=f"^{200 * runs_each:,} runs"):
        scenarios(vary={"size": "1:200:1"}, runs=9000, **given)


def test_the_ends_of_a_load_curve_get_100_rounds():
    """768 clients queue for 35 ms."""
    assert durations(vary={"clients": [1, 16, 256]}) == {0.5 + 3.5}
    assert durations(vary={"clients": [1, 16, 512]}) == {1 + 7.1}


def test_a_limit_has_its_samples_in_each_seed():
    """A p99.9 needs 1,000 operations of the single client, which take at most three rounds of 3 ms."""
    assert durations(vary={"clients": [1, 16]}, limits=["p999_ms=50"]) == {0.5 + 9}


def test_a_given_duration_stays():
    assert durations(vary={"duration": [3, 20]}) == {3, 20}


@pytest.mark.parametrize("given", [{}, {"at": 3}])
def test_trials_are_timed_as_in_their_command(given):
    own = read_scenario(None).settings(Failover, ZONES | given)
    [trial] = scenarios(kind="failover", vary={"size": [16]}, runs=1, **given)
    assert (trial.warmup, trial.faults, trial.settle) == (own.warmup, own.faults, own.settle)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_saved_study_keeps_its_lengths_unless_it_moves(tmp_path):
    given = ZONES | {"client_sites": "us-east-1a", "runs": 1, "jobs": 1, "out": tmp_path}
    run_experiment("study", None, given | {"vary": {"zone_rtt": [1]}})
    saved = tmp_path / "scenario.toml"
    assert run_experiment("study", saved, {"out": tmp_path}).reused

    extended = run_experiment("study", None, given | {"vary": {"zone_rtt": [1, 9]}})
    assert extended.runs == 2
    assert durations(saved) == {2}
    assert durations(saved, sites="Virginia,Dublin,Tokyo") == {16}
