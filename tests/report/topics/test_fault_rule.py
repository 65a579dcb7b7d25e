"""Every fault is judged by the average user's downtime and by the rise in latency, and by nothing else."""

from math import inf, nan

import pandas as pd
import pytest
from fault_rows import cells, crashes, scores_of, topic_of, verdict_of

from consensus_bench.report.document.table import topic_table
from consensus_bench.report.ranking import duel, side, verdict
from consensus_bench.report.topics.downtime_notes import average_notes


def outcome(*frames, **keys):
    found = verdict_of(topic_of(*frames, **keys))
    return "".join(found["winners"]) or found["kind"]


def harmed(name, average_ms, rise_ms=0.0, trials=8, **columns):
    return crashes(name, [0] * trials, average_downtime_ms=average_ms, latency_rise_ms=rise_ms, **columns)


LUCKY = [0, 120] * 4


@pytest.mark.parametrize(
    ("ours", "theirs", "expected"),
    [
        ((3000, 0), (3100, 0), "a"), ((3000, 0), (3099, 0), "tie"),  # a lead needs 0.1 s, but not 5 %
        ((0, 0), (0, 20), "a"), ((0, 20), (0, 29), "tie"), ((0, 20), (0, 30), "a"),
        ((0, 80), (1000, 20), "trade-off"), ((0, 29), (1000, 20), "a"),
        ((0, LUCKY), (1000, 20), "a"),  # an unconfirmed deficit in the rise denies nothing
        ((1000, LUCKY), (1000, 40), "tie"), ((1000, LUCKY[:2], 2), (1000, 40, 2), "uncertain"),
        ((0, nan), (1000, 20), "a"),
    ],
)  # fmt: skip
def test_the_two_numbers_decide(ours, theirs, expected):
    assert outcome(harmed("a", *ours), harmed("b", *theirs)) == expected


NOISY_MS = [1000, 3000] * 4


def best_column(topic):
    return {label: best for label, *_, best in topic_table(topic).rows if best}


def test_a_trade_off_needs_a_clear_lead_in_both_rows():
    assert outcome(harmed("a", NOISY_MS, 80), harmed("b", 2000, 20)) == "uncertain"
    assert outcome(harmed("a", 1000, 80), harmed("b", 2000, 20)) == "trade-off"


@pytest.mark.parametrize(
    ("fault", "down_ms", "expected"),
    [
        ("slow-link:leader@3+6", 5100, "a"),
        ("slow-link:leader@3+6", 2900, "trade-off"),
        ("slow-link:leader", 5100, "trade-off"),
    ],
)
def test_being_down_for_most_of_a_fault_wins_no_lower_rise(fault, down_ms, expected):
    assert outcome(harmed("a", 0, 123), harmed("b", down_ms, 54), fault=fault) == expected


@pytest.mark.parametrize(
    ("rises_ms", "text"), [([46, 110] * 4, "~78 ms"), ([76, 80] * 4, "78 ms"), ([1, 3] * 4, "2.0 ms")]
)
def test_a_rise_that_the_new_leaders_site_decides_is_uncertain(rises_ms, text):
    assert cells(topic_of(harmed("a", 1000, rises_ms)))["latency rises by (after)"] == [text]


def test_a_lead_that_more_trials_cannot_confirm_is_not_ranked():
    still_down = harmed("a", 1000, 80, down_at_end_share=0.3)
    assert outcome(still_down, harmed("b", 4000, 20)) == "not ranked"
    assert outcome(still_down, harmed("b", 4000, 20), harmed("c", 9000, 200)) == "not ranked"


def test_one_clear_pair_makes_no_trade_off_in_a_row_that_is_unclear():
    topic = topic_of(harmed("a", 2400, [113, 173] * 4), harmed("b", 2400, 130), harmed("c", 1000, 151))
    assert best_column(topic) == {"the average user": "c", "latency rises by (after)": "unclear"}
    assert (verdict_of(topic)["kind"], duel(topic.deciding_rows, "c", "a").kind) == ("uncertain", "win")


def test_noise_between_two_protocols_does_not_hide_their_lead_over_a_third():
    assert outcome(harmed("a", NOISY_MS), harmed("b", 2000), harmed("c", 5000)) == "ab"


def test_a_trade_off_names_the_best_of_each_row():
    topic = topic_of(harmed("a", NOISY_MS, 80), harmed("b", 2000, 80), harmed("c", 5000, 20))
    found = verdict(topic.deciding_rows)
    assert best_column(topic) == {"the average user": "a, b", "latency rises by (after)": "c"}
    assert (found.kind, [side(row, 0, found.front) for row in topic.deciding_rows]) == (
        "trade-off",
        [("a", "b"), ("c",)],
    )


@pytest.mark.parametrize(
    ("site_ms", "average_ms", "is_said"), [(0, 1000, True), (1500, 1599, False), (3000, 1000, False)]
)
def test_an_average_above_every_sites_downtime_is_explained(site_ms, average_ms, is_said):
    topic = topic_of(crashes("a", [site_ms] * 3, average_downtime_ms=average_ms))
    assert len([*average_notes(topic)]) == is_said


def test_being_faster_without_the_fault_wins_nothing():
    faster = crashes("b", [0] * 6, before_ms=66.0, after_ms=86.0)
    assert outcome(crashes("a", [0] * 6, before_ms=104.0, after_ms=104.0), faster, fault="slow-link:leader") == "a"
    assert outcome(crashes("a", [0] * 6, before_ms=104.0, after_ms=124.0), faster, fault="slow-link:leader") == "tie"


@pytest.mark.parametrize(
    ("ours", "theirs", "expected"),
    [
        ({"down_at_end_share": 0.2}, {}, "not ranked"),
        ({"down_at_end_share": 0.01}, {}, "not ranked"),
        ({"down_at_end_share": [0.2] + [0] * 7}, {}, "a"),
        ({"down_at_end_share": 0.2}, {"down_at_end_share": 0.2}, "a"),
        ({"down_at_end_share": 0.2, "observed_ms": 16_000}, {"down_at_end_share": 0.2}, "not ranked"),
        ({"down_at_end_share": 1}, {"down_at_end_share": 1}, "not ranked"),
    ],
)
def test_the_end_of_the_trial_gives_no_win(ours, theirs, expected):
    assert outcome(harmed("a", 3000, **ours), harmed("b", 5000, 50, **theirs)) == expected


def test_a_backlog_has_no_finite_downtime_and_makes_the_average_a_lower_bound():
    columns = {"average_downtime_ms": 17_000, "total_downtime_ms": 400, "outages": 2, "down_share": 0.01}
    stormed = crashes("a", [190] * 3, end_state="backlogged", served_ops=364, offered_ops=440, **columns)
    scores = scores_of(stormed)
    assert [scores[f"{name}_p50_ms"]["a"] for name in ("downtime", "total_downtime")] == [inf, inf]
    assert cells(topic_of(stormed))["the average user"] == ["≥ 17 / ≥ 17 s"]


@pytest.mark.parametrize(("state", "is_shown"), [("unstable", True), ("recovered", False)])
def test_only_repeating_outages_have_a_share_of_the_time_which_depends_on_the_trials_length(state, is_shown):
    trials = crashes("a", [190] * 3, end_state=state, total_downtime_ms=400, outages=2, down_share=0.01)
    assert ("down_share_p50" in {row.measures[0].key for row in topic_of(trials).rows}) == is_shown
    assert scores_of(trials)["down_share_p50"] == {"a": 0.01}


@pytest.mark.parametrize("outages", [1, 2])
def test_a_second_outage_is_shown_even_if_no_more_follow(outages):
    trials = crashes("a", [190] * 3, total_downtime_ms=190 * outages, outages=outages, down_share=0.01)
    assert cells(topic_of(trials)).get("outages per trial") == (["2"] if outages == 2 else None)
    assert scores_of(trials)["total_downtime_p50_ms"] == {"a": 190 * outages}


@pytest.mark.parametrize("overloaded", [0, 1])
def test_an_overload_before_the_fault_is_named_without_a_rival_too(overloaded):
    trials = crashes("a", [2000] * 6, end_state="unsettled", overloaded=overloaded)
    topic = topic_of(trials)
    assert ("before the fault" in verdict_of(topic)["text"]) == overloaded
    assert any("--duration" in note for note in topic.notes) != overloaded


def test_failed_requests_are_those_of_one_trial_however_many_trials_a_protocol_gets():
    scores = scores_of(crashes("a", [2000] * 9, failed=[120, 128, 139] * 3), crashes("b", [0] * 3, failed=[30, 34, 38]))
    found = [scores[name] for name in ("failed_p50", "failed_max", "failed")]
    assert found == [{"a": 128, "b": 34}, {"a": 139, "b": 38}, {"a": 129, "b": 34}]


@pytest.mark.parametrize(("failed", "is_shown"), [(0, False), ([0, 0, 1], True)])
def test_the_row_on_failed_requests_appears_if_any_protocol_has_some(failed, is_shown):
    topic = topic_of(crashes("a", [2000] * 3, failed=0), crashes("b", [0] * 3, failed=failed))
    assert ("failed_p50" in {row.measures[0].key for row in topic.rows}) == is_shown


@pytest.mark.parametrize(("rises_ms", "expected_ms"), [([-20, 20] * 4, 0), ([-20, 40] * 4, 10), ([-40, 20] * 4, 0)])
def test_the_rise_is_the_difference_of_the_mean_latencies_and_never_a_fall(rises_ms, expected_ms):
    assert scores_of(harmed("a", 2000, rises_ms))["latency_rise_ms"] == {"a": expected_ms}


@pytest.mark.parametrize("other_ms", [0, inf])
def test_the_headline_counts_the_backlogged_trials_once(other_ms):
    states = ["backlogged", *["recovered"] * 5]
    trials = crashes("a", [190, other_ms, 0, 0, 0, 0], end_state=states, served_ops=364, offered_ops=440)
    text = verdict_of(topic_of(trials))["text"]
    assert (text.count("1 of 6"), "no recovery in 2 of 6" in text) == (1, other_ms == inf)


def at_two_sites(name, surviving_ms, faulty_ms):
    rows = crashes(name, [surviving_ms] * 6, average_downtime_ms=(2 * surviving_ms + faulty_ms) / 3)
    return pd.concat([rows, crashes(name, [faulty_ms] * 6, crashed=True).query("site == 'a'").assign(site="b")])


@pytest.mark.parametrize(
    ("raft_ms", "winner", "is_quoted"), [((430, 310), "raft", True), ((1800, 3100), "epaxos", False)]
)
def test_the_headline_quotes_both_groups_of_sites_if_they_point_different_ways(raft_ms, winner, is_quoted):
    found = verdict_of(topic_of(at_two_sites("raft", *raft_ms), at_two_sites("epaxos", 0, 2800)))
    assert (found["winners"], "2.8 s" in found["text"], " 0 s" in found["text"]) == ([winner], is_quoted, is_quoted)


def test_trials_without_the_average_user_are_judged_at_each_group_of_sites():
    frames = [at_two_sites("raft", 430, 310), at_two_sites("epaxos", 0, 2800)]
    topic = topic_of(*(rows.drop(columns="average_downtime_ms") for rows in frames))
    assert (duel(topic.deciding_rows, "raft", "epaxos").kind, "the average user" in cells(topic)) == (
        "trade-off",
        False,
    )


def test_trials_without_the_average_user_still_have_the_rise_in_their_settled_latency():
    frames = crashes("a", [0] * 6), crashes("b", [0] * 6, before_ms=66.0, after_ms=86.0)
    assert outcome(*(rows.drop(columns="average_downtime_ms") for rows in frames), fault="slow-link:leader") == "a"
