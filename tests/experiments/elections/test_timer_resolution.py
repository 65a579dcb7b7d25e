"""The timer resolution, as a setting of ``elections`` and as a key of profiles."""

from collections import Counter

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.elections.run import elect_ns
from consensus_bench.reproduce.cases import prepare_case
from consensus_bench.reproduce.experiment import find_experiment, read_experiment
from consensus_bench.reproduce.measures import simulate
from consensus_bench.scenario.election_setup import prepare, scenario_text
from consensus_bench.scenario.elections import Elections
from consensus_bench.scenario.profile_tables import parse_profile, profile_flags, resolved


def timeouts_ms(low, high, resolution, trials=200):
    """A single server is elected at its first timeout."""
    prepared = prepare(Elections(servers=1, down=0, election_timeout=(low, high), timer_resolution_ms=resolution))
    return Counter(elect_ns(prepared, number) / 1e6 for number in range(trials))


@pytest.mark.parametrize(
    ("low", "high", "resolution", "shares"),
    [
        pytest.param(150, 151, 1, {150: 1 / 2, 151: 1 / 2}, marks=pytest.mark.slow),
        (150, 170, 10, {150: 1 / 4, 160: 1 / 2, 170: 1 / 4}),
        pytest.param(150, 151.9, 1, {150: 5 / 19, 151: 14 / 19}, marks=pytest.mark.slow),
        pytest.param(150.5, 150.5, 1, {150.5: 1}, marks=pytest.mark.slow),
    ],
)
def test_timeouts_are_rounded_to_the_nearest_step_in_their_range(low, high, resolution, shares):
    drawn = {ms: count / 200 for ms, count in timeouts_ms(low, high, resolution).items()}
    assert drawn == pytest.approx(shares, abs=0.1)


def test_by_default_nothing_is_rounded_or_recorded():
    assert len(timeouts_ms(150, 151, 0, trials=20)) == 20
    assert "timer_resolution" not in scenario_text(prepare(Elections()))
    assert "timer_resolution_ms" not in resolved("m5-large")
    assert parse_profile({"timer_resolution_ms": 0}) == "m5-large"


@pytest.mark.parametrize("resolution", [-1, float("nan"), float("inf"), 601])
def test_an_impossible_resolution_is_refused(resolution):
    with pytest.raises(ConfigError, match=r"timer.resolution"):
        prepare(Elections(timer_resolution_ms=resolution))


def test_a_profile_keeps_its_resolution_in_files_and_flags():
    profile = parse_profile({"timer_resolution_ms": 4, "sites": {"Tokyo": {"timer_resolution_ms": 0}}})
    assert [profile.at(site).timer_resolution_ns() for site in ("Ohio", "Tokyo")] == [4_000_000, 1]
    assert parse_profile(resolved(profile)) == profile
    assert "profile.timer_resolution_ms=4" in profile_flags(profile)


@pytest.mark.slow
@pytest.mark.xslow
def test_whole_milliseconds_give_logcabins_median():
    path = find_experiment("raft-elections-lan")
    experiment = read_experiment(path)
    [case] = [case for case in experiment.cases if case.name == "150-151 ms"]
    values = simulate(prepare_case(case, experiment, path), bool).values
    assert values["election_p50_ms"] == pytest.approx(case.published["election_p50_ms"], rel=0.15)
