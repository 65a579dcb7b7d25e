"""The time to catch up reaches the first screen, the scores, the timeline, limits and studies."""

from math import inf

import pytest
from fault_rows import crashes, trials_of
from row_values import texts

import consensus_bench
from consensus_bench.contract import ConfigError
from consensus_bench.report.ranking import verdict
from consensus_bench.report.topics.catch_up import catch_up_row
from consensus_bench.report.topics.downtime import downtime_topic
from consensus_bench.report.topics.downtime_scores import fault_doubts, fault_scores, values_of

SLOW_REPAIR = {
    "protocols": ["raft"],
    "sites": ["Virginia", "Ohio", "Oregon"],
    "leader": "Virginia",
    "faults": ["crash:Oregon@3+1,disk=lose"],
    "background": ["crash:Ohio@2+25"],
    "rate": 10,
    "runs": 1,
    "jobs": 1,
}


def caught(protocol, times_ms, complete=1):
    return crashes(protocol, [0] * len(times_ms), catch_up_ms=times_ms, caught_up=complete)


@pytest.mark.parametrize(("worst_ms", "is_shown"), [(999, False), (1000, True)])
def test_the_scores_always_have_the_time_and_the_screen_only_a_long_one(worst_ms, is_shown):
    trials = trials_of(caught("raft", [100, 200, worst_ms]))
    topic = downtime_topic(trials)
    assert values_of(fault_scores(trials, topic))["catch_up_p50_ms"] == {"raft": 200}
    assert ("catch_up_p50_ms" in [row.measures[0].key for row in topic.rows]) is is_shown


def test_the_time_is_not_ranked():
    topic = downtime_topic(trials_of(caught("raft", [60_000] * 9), caught("epaxos", [1000] * 9)))
    [row] = [row for row in topic.rows if row.measures[0].key == "catch_up_p50_ms"]
    assert row not in topic.deciding_rows
    assert not any(measure.better for measure in row.measures)


@pytest.mark.parametrize(("copies", "winners"), [(0, ("atlas",)), (1, ())])
def test_a_protocol_cannot_win_by_avoiding_a_copy(copies, winners):
    raft = crashes("raft", [9000] * 9, catch_up_ms=9000, caught_up=1, copies=copies, complete_copies=copies)
    atlas = crashes("atlas", [1000] * 9, catch_up_ms=300, caught_up=1, copies=0, complete_copies=0)
    assert verdict(downtime_topic(trials_of(raft, atlas)).deciding_rows).winners == winners


def test_an_unfinished_time_is_a_lower_bound_that_passes_no_limit():
    trials = trials_of(caught("raft", [5000] * 3, 0), caught("epaxos", [inf] * 3, 0), caught("atlas", [5000] * 3))
    row = catch_up_row(trials)
    assert [row.cells[name][0].is_least for name in ("raft", "epaxos", "atlas")] == [True, False, False]
    assert texts(row, "epaxos") == ["never", "never"]
    scores = fault_scores(trials, downtime_topic(trials))
    assert [bool(fault_doubts(scores, name)["catch_up_p50_ms"]) for name in ("raft", "atlas")] == [True, False]


def test_a_limit_is_refused_if_no_replica_returns(tmp_path):
    with pytest.raises(ConfigError, match="--restart-after"):
        consensus_bench.failover(limits=["catch_up_p50_ms=100"], out=tmp_path / "run")


@pytest.mark.slow
@pytest.mark.xslow
def test_a_prolonged_trial_is_reported_whole(tmp_path):
    result = consensus_bench.failover(**SLOW_REPAIR, out=tmp_path / "run")
    [ms] = result.scores["catch_up_p50_ms"]
    assert 22_000 < ms < 26_000
    assert result.estimates.query("measure == 'catch_up_p50_ms'")["value"].tolist() == [ms]
    assert result.latencies()["since_fault_s"].max() > 24
    assert result.run.failover["down_share"].max() < 1

    [bar] = result.run.figure("timeline").axes[-2].patches
    assert (bar.get_x(), bar.get_width()) == pytest.approx((1, ms / 1000))

    study = consensus_bench.study(kind="failover", vary={"size": [16]}, **SLOW_REPAIR, out=tmp_path / "study")
    assert study.scores["catch_up_p50_ms"].tolist() == [ms]


@pytest.mark.slow
@pytest.mark.parametrize("measure", ["catch_up_ms", "catch_up_p50_ms"])
@pytest.mark.parametrize(("limit_ms", "verdict"), [(1000, "exceeded"), (60_000, "inconclusive")])
def test_a_lower_bound_can_only_exceed_a_limit(measure, limit_ms, verdict, tmp_path):
    result = consensus_bench.failover(
        **SLOW_REPAIR, duration=10, limits=[f"{measure}={limit_ms}"], out=tmp_path / "run"
    )
    assert [each.verdict for each in result.limits] == [verdict]


@pytest.mark.slow
@pytest.mark.xslow
def test_the_first_screen_of_a_study_has_every_time_if_one_is_long(tmp_path):
    settings = SLOW_REPAIR | {"background": [], "vary": {"state_size": [0, "100MB", "200MB"]}}
    study = consensus_bench.study(kind="failover", **settings, out=tmp_path / "study")
    _, table = study.run.findings()
    shown = [float(line[1].split()[0]) for line in table.rows if "catches up" in line[0]]
    assert shown == pytest.approx([ms / 1000 for ms in study.scores["catch_up_p50_ms"]], abs=0.05)
