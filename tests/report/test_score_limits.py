"""A limit on a column of ``scores``, and the scores of a failover study."""

import math

import pytest
from study_folder import study

import consensus_bench
from consensus_bench.api.kinds import experiment
from consensus_bench.measure.limits import Limit, verdicts

COLUMNS = (
    "x protocol seed site lost_replica other_sites_ms reported_downtime_ms downtime_ms unavailable_ms given_up failed"
)


def crashes(folder, times_ms):
    """The crashed site b always waits 3 s for its client timeout."""
    rows = [
        (x, "raft", seed, site, int(site == "b"), ms, own, own, own, 0, 0)
        for x, trials in times_ms.items()
        for seed, ms in enumerate(trials)
        for site, own in (("a", ms), ("b", 3000.0), ("ALL", ms))
    ]
    return study(folder, "failover", COLUMNS, rows)


def verdict(found, name, limit):
    [each] = verdicts(found.folder, [Limit("", name, limit)], experiment("study").measurements)
    return each.verdict, each.value


def test_a_median_is_judged_itself_and_a_stored_column_in_each_trial(tmp_path):
    found = crashes(tmp_path, {1: [1000.0, 1100.0, 2500.0], 2: [1200.0, 1300.0, 1400.0]})
    assert found.scores[["downtime_p50_ms", "fault_site_downtime_p50_ms"]].to_numpy().tolist() == [
        [1100, 3000],
        [1300, 3000],
    ]
    assert verdict(found, "downtime_p50_ms", 1300) == ("passed", 1300)
    assert verdict(found, "downtime_p50_ms", 1299) == ("exceeded", 1300)
    assert verdict(found, "downtime_ms", 2999) == ("exceeded", 3000)
    assert verdict(found, "downtime_p95_ms", 9000) == ("inconclusive", None)
    assert verdict(found, "trials", 4) == ("exceeded", 3)


def test_a_latency_needs_the_samples_of_its_percentile(tmp_path):
    rows = [(x, "raft", 1, "ALL", "commit", 80.0, count) for x, count in ((1, 500), (2, 50))]
    rows += [(x, name, seed, site, "execute", ms, count) for x, name, seed, site, _, ms, count in rows]
    found = study(tmp_path, "study", "x protocol seed site metric mean_ms count", rows)
    assert found.scores["commit_p99_ms"].isna().all()
    assert verdict(found, "commit_p99_ms", 79) == ("exceeded", 80)
    assert verdict(found, "commit_p99_ms", 90) == ("inconclusive", 80)
    assert verdict(found, "commit_mean_ms", 90) == ("passed", 80)


@pytest.mark.parametrize("name", ["downtime_p50_ms", "hot_key_p99_ms", "peak_ops"])
def test_a_score_that_the_run_will_not_have_is_refused_before_it(tmp_path, name):
    with pytest.raises(consensus_bench.ConfigError, match=name):
        consensus_bench.compare(no_sweeps=True, limits=[f"{name}=1"], out=tmp_path / "run")
    assert not (tmp_path / "run").exists()


@pytest.mark.parametrize("xs", [(1, 2, 3), ("a", "b", "c")])
def test_a_study_draws_an_endless_downtime_above_all_others(tmp_path, xs):
    trials = [[1000.0, 1100.0, math.inf], [1200.0, math.inf, math.inf], [1500.0] * 3]
    found = crashes(tmp_path, dict(zip(xs, trials, strict=True)))
    assert found.scores["downtime_p50_ms"].tolist() == [1100, math.inf, 1500]
    for axes in (found.plot(), consensus_bench.plot(tmp_path).figure().axes[0]):
        [guide] = (line for line in axes.lines if line.get_label() == "_guide")
        before, top, after = guide.get_ydata()
        assert (before, after) == (1100, 1500) and 1500 < top < axes.get_ylim()[1]


def test_the_average_user_of_a_backlog_that_never_ends_is_drawn_as_infinite(tmp_path):
    rows = [
        (x, "raft", 1, site, 0, ms, ms, ms, 200.0, 0, 0, average_ms, down, 40_000.0)
        for x, ms, average_ms, down in ((1, 500.0, 700.0, 0.0), (2, math.inf, 39_000.0, 1.0))
        for site in ("a", "ALL")
    ]
    found = study(tmp_path, "failover", f"{COLUMNS} average_downtime_ms down_at_end_share observed_ms", rows)
    assert found.scores.iloc[:, 0].tolist() == [700, 39_000]
    assert consensus_bench.plot(tmp_path).points["average_downtime_p50_ms"].tolist() == [700, math.inf]
    assert verdict(found, "average_downtime_p50_ms", 50_000) == ("inconclusive", 39_000)


@pytest.mark.slow
def test_a_study_marks_the_average_user_as_a_lower_bound_if_some_users_stay_down(tmp_path):
    rows = [
        (x, "raft", 1, site, 0, 500.0, 500.0, 500.0, 500.0, 0, 0, average_ms, down, 17_000.0)
        for x, average_ms, down in ((1, 700.0, 0.0), (2, 6000.0, 0.33))
        for site in ("a", "ALL")
    ]
    found = study(tmp_path, "failover", f"{COLUMNS} average_downtime_ms down_at_end_share observed_ms", rows)
    for axes in (found.plot(), consensus_bench.plot(tmp_path).figure().axes[0]):
        assert [(each.get_text(), each.xy) for each in axes.texts] == [("≥", (2, 6000))]
