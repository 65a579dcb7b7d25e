"""``diff``, ``break_``, ``liveness`` and ``run_live`` as Python functions."""

import json

import pytest

import consensus_bench
from consensus_bench import ConfigError


@pytest.mark.slow
@pytest.mark.xslow
def test_diff_separates_changes_from_regressions(tmp_path):
    small = {"protocols": ["raft"], "runs": 1, "clients": 1, "duration": 2, "no_sweeps": True, "jobs": 1}
    small["sites"] = "Virginia,Oregon,Dublin"
    fast = consensus_bench.compare(**small, out=tmp_path / "fast").folder
    slow = consensus_bench.compare(**small, profile={"fsync_ms": 10}, out=tmp_path / "slow").folder
    worse = consensus_bench.diff(fast, slow)
    assert worse.settings["profile.fsync_ms"][1] == 10
    assert "mean_ms" in {change.measure for change in worse.regressions}
    assert worse.results["worse"].sum() == len(worse.regressions)
    assert consensus_bench.diff(fast, slow, threshold="500%").ok
    better = consensus_bench.diff(slow, fast)
    assert (better.ok, better.results["changed"].any()) == (True, True)
    with pytest.raises(ConfigError, match="threshold"):
        consensus_bench.diff(fast, slow, threshold=-1)


def test_break_runs_each_named_variant_once():
    seen = []
    result = consensus_bench.break_(["one-vote", "one-vote"], done=seen.append)
    assert seen == result.outcomes
    assert (result.ok, len(result.results), result.report) == (True, 1, None)


@pytest.mark.parametrize("names", [[], "no-such-variant"])
def test_break_refuses_bad_names_before_it_writes(names, tmp_path):
    with pytest.raises(ConfigError):
        consensus_bench.break_(names, out=tmp_path / "out")
    assert not (tmp_path / "out").exists()


@pytest.mark.slow
@pytest.mark.xslow
def test_liveness_returns_what_it_writes(tmp_path):
    result = consensus_bench.liveness(network="fifo", window=3, fairness=["weak", "every-choice"], out=tmp_path)
    assert (result.livelocks, result.exhaustive) == ({"weak": True, "every-choice": False}, True)
    assert json.loads((tmp_path / "verdicts.json").read_text()) == result.summary
    assert consensus_bench.replay(tmp_path / "lasso.json").ok


@pytest.mark.slow
def test_the_schedule_of_epaxos_is_a_livelock():
    assert consensus_bench.liveness("epaxos").livelocks == {"schedule": True}


@pytest.mark.parametrize(
    "settings",
    [{"network": "lifo"}, {"window": "2"}, {"window": 0}, {"fairness": "kind"}, {"protocol": "epaxos", "window": 3}],
)
def test_liveness_refuses_bad_settings(settings):
    with pytest.raises(ConfigError):
        consensus_bench.liveness(**settings)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_live_run_returns_its_tables_and_limits(tmp_path):
    sites = ["Virginia", "Ohio", "Montreal"]
    result = consensus_bench.run_live(protocols=["raft"], sites=sites, duration=2, limits={"p50_ms": 1}, out=tmp_path)
    assert (result.ok, result.exit_status, list(result.scorecard["protocol"])) == (True, 1, ["raft"])
    assert (tmp_path / "deviation.csv").exists()


@pytest.mark.parametrize("settings", [{"nemesis": "safe"}, {"limits": {"max_throughput_ops": 1}}, {"etcd": "etcd"}])
def test_a_live_run_refuses_bad_settings_before_it_starts(settings, tmp_path):
    with pytest.raises(ConfigError):
        consensus_bench.run_live(**settings, out=tmp_path / "out")
    assert not (tmp_path / "out").exists()
