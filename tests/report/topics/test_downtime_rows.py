"""The rows on a fault have known values, and a doubt only widens a range."""

from itertools import combinations
from math import inf, nan

import pandas as pd
import pytest
from fault_rows import cells, crashes, details, doubts, scores_of, topic_of, trials_of, verdict_of
from hypothesis import example, given, settings
from hypothesis import strategies as st

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.common.outcomes.impact import hits_all_sites_of_some
from consensus_bench.report.document.table import heading
from consensus_bench.report.model import Topic
from consensus_bench.report.notes import notes_among
from consensus_bench.report.ranking import duel
from consensus_bench.report.topics.downtime_notes import setting_notes
from consensus_bench.report.topics.fault_details import new_leader_rows

ELECTION = {"detect_ms": 1200, "last_leader_ms": 1500, "elect_ms": 1600, "election_rounds": 1}
MEASURED = {"no_quorum_ms": 0, "until_healed": 0, "retried": 1}
SLOW_LINK = "slow-link:leader"


def winners(*frames, **keys):
    return verdict_of(topic_of(*frames, **keys))["winners"]


def spread_over(count, low_ms, high_ms):
    return [low_ms + (high_ms - low_ms) * number / count for number in range(count)]


def test_each_trial_counts_with_its_worst_surviving_site():
    sites = {"a": [1000, 4000, 1000], "b": [2000, 1000, 3000], "c": [9000] * 3}
    frames = [crashes("raft", ms, crashed=site == "c").replace({"site": {"a": site}}) for site, ms in sites.items()]
    scores = scores_of(*(each.query("site != 'ALL'") for each in frames), frames[0].query("site == 'ALL'"))
    found = [scores[f"{name}_ms"]["raft"] for name in ("downtime_p50", "downtime_max", "fault_site_downtime_p50")]
    assert (found, scores["trials"]) == ([3000, 4000, 9000], {"raft": 3})


def test_each_protocol_with_enough_trials_has_a_p95():
    scores = scores_of(crashes("a", [*range(100, 6100, 100)]), crashes("b", [*range(100, 6000, 100)]))
    assert scores["downtime_p95_ms"] == pytest.approx({"a": 5700, "b": nan}, nan_ok=True)


@pytest.mark.parametrize(("slow", "cell"), [(6, "~6.0 / 6.0 s"), (20, "6.0 / 6.0 s")])
def test_a_median_is_marked_if_its_interval_spans_both_outcomes(slow, cell):
    assert cells(topic_of(crashes("raft", [900, 1200, 1400, 1500, 1900] + [6000] * slow)))["surviving sites"] == [cell]


@pytest.mark.parametrize("slow", [4, 6])
def test_two_outcomes_are_counted_whichever_has_the_median(slow):
    found = verdict_of(topic_of(crashes("raft", [900, 1200, 1400, 1500, 1900] + [6000] * slow)))
    assert [tuple(each.values()) for each in found["outcomes"]["raft"]] == [(5, 900, 1900), (slow, 6000, 6000)]
    assert f"{slow} of {5 + slow}" in found["text"]


@pytest.mark.parametrize(("lost_ms", "parts"), [(0, [1200, 300, 100, 200]), (500, [500, 700, 300, 100, 200])])
def test_the_parts_add_up_to_the_median(lost_ms, parts):
    [_, row, *_] = topic_of(crashes("raft", [1800] * 3, **ELECTION, no_quorum_ms=lost_ms)).rows
    assert [each["raft"] for each in details(row).values()] == pytest.approx(parts)


@pytest.mark.parametrize(("median_ms", "blames_election"), [(1800, True), (9000, False)])
def test_the_election_is_the_reason_only_if_it_takes_most_of_the_downtime(median_ms, blames_election):
    topic = topic_of(crashes("raft", [median_ms] * 5, **ELECTION), crashes("epaxos", [0] * 5))
    assert verdict_of(topic)["winners"] == ["epaxos"]
    assert ("which elects a leader" in verdict_of(topic)["text"]) == blames_election


@pytest.mark.parametrize(("leaderless_ms", "count"), [(0, 1), (2500, 0)])
def test_having_no_leader_is_mentioned_only_if_it_shortens_the_downtime(leaderless_ms, count):
    topic = topic_of(crashes("raft", [1800] * 5, **ELECTION, leader_changes=1), crashes("epaxos", [leaderless_ms] * 5))
    assert sum("needs no election" in note for note in topic.notes) == count


def test_a_heading_names_a_count_once():
    rows = tuple(new_leader_rows(trials_of(crashes("raft", [1800] * 3, new_leader="a"), manifest={"sites": ["a"]})))
    assert heading(Topic(metric="failover", heading="last leader", rows=rows)) == "last leader (trials)"


def test_a_late_campaign_is_not_blamed_on_the_detection():
    late = crashes("raft", [1800] * 3, **ELECTION, election_start_ms=1400)
    topic = topic_of(crashes("multi-paxos", [1800] * 3, **ELECTION, election_start_ms=1200), late)
    assert cells(topic)["until election starts"] == ["1.2 s", "1.4 s"]
    assert "detect" not in str(verdict_of(topic))


def test_second_elections_and_long_outages_are_counted():
    raft = crashes("raft", [1800] * 65 + [3400] * 10, **ELECTION | {"election_rounds": [1] * 67 + [2] * 8})
    topic = topic_of(crashes("multi-paxos", [1800] * 75, **ELECTION), raft)
    found = details(topic.rows[1])
    assert found["second_election_trials"] == {"multi-paxos": 0, "raft": 8}
    assert found["long_outage_vs_multi-paxos_trials"] == {"multi-paxos": 0, "raft": 10}
    assert "10 of 75" in verdict_of(topic)["text"]


@pytest.mark.slow
def test_a_third_protocol_does_not_change_the_count_of_long_outages():
    pair = [crashes("a", [1800] * 55 + [2000] * 10 + [3400] * 10), crashes("b", [1800] * 60 + [2000] * 15)]
    alone, beside = (details(topic_of(*pair, *third).rows[1]) for third in ([], [crashes("c", [1700] * 75)]))
    assert alone["long_outage_vs_b_trials"] == beside["long_outage_vs_b_trials"] == {"a": 10, "b": 0}
    assert beside["long_outage_vs_c_trials"] == {"a": 20, "b": 15, "c": 0}


@pytest.mark.parametrize("stalls_ms", [[2200] * 10, [2200] * 9 + [0], [2200] + [0] * 9])
def test_the_headline_counts_a_key_that_stops_however_often_it_does(stalls_ms):
    text = verdict_of(topic_of(crashes("raft", [2000] * 10), crashes("epaxos", [0] * 10, key_stall_ms=stalls_ms)))[
        "text"
    ]
    assert "2.2 s" in text and f"A key stops in {stalls_ms.count(2200)} of 10 trials" in text


def test_a_protocol_whose_sites_stop_is_not_said_to_stop_no_key():
    whole_sites = crashes("mencius", [2000] * 3, key_stall_ms=[0] * 3)
    one_key = crashes("epaxos", [0] * 3, key_stall_ms=[2200, 0, 0])
    text = verdict_of(topic_of(whole_sites, one_key, crashes("atlas", [0] * 3, key_stall_ms=[0] * 3)))["text"]
    assert "A key stops in 0 of 3 trials for Atlas and 1 of 3 trials for EPaxos." in text


@pytest.mark.parametrize("outages", [9, 10, 75, 76])
def test_the_trials_with_an_outage_are_counted_if_the_median_is_untypical(outages):
    topic = topic_of(crashes("epaxos", [1900] * outages + [0] * (100 - outages)))
    assert (f"{outages} of 100" in verdict_of(topic)["text"]) == (10 <= outages <= 75)


def test_the_wait_for_a_client_timeout_is_shown_and_counts_like_any_other():
    topic = topic_of(crashes("raft", [6000] * 6, **MEASURED, retry_wait_ms=4200), crashes("other", [3500] * 6))
    assert (details(topic.rows[1])["timeout_ms"], verdict_of(topic)["winners"]) == ({"raft": 4200}, ["other"])


@pytest.mark.parametrize(
    ("downtimes_ms", "saved_ms", "retried", "count"),
    [
        ([1700, 1700, 1700, 6000, 6000], [0, 0, 0, 4300, 4300], 1, 2),
        ([1700, 1700, 1700, 5000, 6000], [0, 0, 600, 3300, 4300], [1, 1, 1, 0, 1], 1),
        ([700, 700, 700, 920, 920], [0, 0, 0, 190, 190], 1, 0),
        ([1700, 1700, 3400], 0, 1, 0),
    ],
)
def test_long_trials_that_a_retry_ended_are_counted(downtimes_ms, saved_ms, retried, count):
    [_, row, *_] = topic_of(
        crashes("raft", downtimes_ms, **MEASURED | {"retried": retried}, retry_wait_ms=saved_ms)
    ).rows
    assert details(row).get("timed_out_trials", {"raft": 0}) == {"raft": count}


@pytest.mark.parametrize(
    ("columns", "keys", "can_lose"),
    [
        ({"end_state": ["backlogged"] + ["recovered"] * 5, "served_ops": 30, "offered_ops": 36}, {}, True),
        ({"overloaded": 1}, {}, False),
        ({}, {"missed": {"raft": ["other"]}}, False),
    ],
)
def test_a_doubted_protocol_cannot_win(columns, keys, can_lose):
    doubted = crashes("raft", [2000] * 6, **columns)
    assert [*doubts(topic_of(doubted, crashes("other", [5000] * 6), **keys))] == ["raft"]
    assert winners(doubted, crashes("other", [5000] * 6), **keys) == []
    assert winners(doubted, crashes("other", [0] * 6), **keys) == ["other"] * can_lose


def test_a_protocol_that_never_recovers_loses_although_it_has_no_latency():
    down = crashes("raft", [inf] * 3, after_ms=nan, end_state="down")
    found = verdict_of(topic_of(down, crashes("epaxos", [0] * 3), fault=SLOW_LINK))
    assert (found["winners"], found["values"]["median"]) == (["epaxos"], {"raft": 17_000, "epaxos": 0})


def test_trials_without_a_recovery_are_counted_if_the_median_hides_them():
    assert "1 of 5" in verdict_of(topic_of(crashes("raft", [1800] * 4 + [inf])))["text"]


def test_a_protocol_on_which_the_fault_had_no_effect_is_ranked_but_has_no_score():
    assert winners(crashes("raft", [2000] * 6), unaffected=["epaxos"]) == ["epaxos"]
    assert scores_of(crashes("raft", [2000] * 6), unaffected=["epaxos"])["downtime_p50_ms"] == {"raft": 2000}


def behaving(name, downtime_ms, outages=1, state="recovered", span_ms=20_000):
    """Six trials, in which the outages repeat if there are over two."""
    total_ms = downtime_ms * outages
    after_ms = 900.0 if state == "slower" else 100.0
    columns = {"outages": outages, "total_downtime_ms": total_ms, "down_share": total_ms / span_ms}
    return crashes(
        name, [downtime_ms] * 6, end_state="unstable" if outages > 2 else state, after_ms=after_ms, **columns
    )


behaviours = st.none() | st.tuples(
    st.sampled_from([0, 150, 1000, 1500]),
    st.sampled_from([1, 2, 8]),
    st.sampled_from(["recovered", "slower"]),
    st.sampled_from([15_000, 300_000]),
)


@pytest.mark.slow
@pytest.mark.xslow
@settings(derandomize=True, max_examples=25, deadline=None)
@given(st.tuples(behaviours, behaviours, behaviours), st.sampled_from(["crash-leader", SLOW_LINK]))
@example(((1000, 2), (1500, 1), (150, 8)), "crash-leader")
@example(((1000, 1), None, (1000, 1, "slower")), "crash-leader")
def test_two_protocols_have_the_same_verdict_beside_any_third(cluster, fault):
    """None stands for a protocol on which the fault had no effect."""
    frames = {name: behaving(name, *each) for name, each in zip("abc", cluster, strict=True) if each}

    def rows_of(names):
        own = [frames[name] for name in names if name in frames]
        return topic_of(*own, fault=fault, unaffected=[name for name in names if name not in frames]).deciding_rows

    together = rows_of("abc") if frames else []
    for pair in combinations("abc", 2):
        if frames.keys() & pair:
            assert duel(together, *pair).kind == duel(rows_of(pair), *pair).kind


def with_reads(name, all_ms, writes_ms):
    latencies = {f"{kind}_{when}_ms": 100.0 for kind in ("read", "write") for when in ("before", "after")}
    return crashes(name, [all_ms] * 6, write_downtime_ms=writes_ms, write_unavailable_ms=1.0, **latencies)


def test_local_reads_leave_out_only_the_reads_of_their_own_protocol():
    frames = [with_reads("a", 500, 3000), with_reads("b", 1500, 1500), with_reads("c", 0, 2000)]
    topic = topic_of(*frames, manifest={"options": {"c": {"reads": "local"}}, "workload": {"reads": 0.5}})
    assert [cell[0].value for cell in topic.rows[1].cells.values()] == [500, 1500, 2000]


def test_two_protocols_that_a_fault_missed_alike_are_ranked_between_them():
    frames = [crashes(name, [ms] * 6) for name, ms in (("a", 500), ("b", 1500), ("c", 3000))]
    rows = topic_of(*frames, missed={"a": ["c"], "b": ["c"]}).deciding_rows
    assert [duel(rows, "a", rival).kind for rival in "bc"] == ["win", "not ranked"]


def at_two_sites(name, surviving_ms, faulty_ms, wait_ms, outages=1, has_groups=False, spares_a_site=True):
    """Site "b" loses its replica. The row of all sites sums the outages of "a"."""
    rows = behaving(name, surviving_ms, outages).assign(lost_replica=int(not spares_a_site))
    faulty = behaving(name, faulty_ms, outages).query("site == 'a'").assign(site="b", lost_replica=1)
    rows = pd.concat([rows, faulty]).assign(longest_wait_ms=wait_ms).drop(columns="crashed")
    gaps = ["downtime_ms", "unavailable_ms", "outages", "total_downtime_ms", "down_share"]
    return rows.assign(**dict.fromkeys(gaps, nan)) if has_groups else rows


def topic_at_two_sites(*frames):
    rows = pd.concat(frames, ignore_index=True)
    return topic_of(rows if hits_all_sites_of_some(rows) else rows.assign(crashed=rows["lost_replica"].eq(1)))


times_ms = st.sampled_from([500, 1500, 3000])
sharded_or_hit = st.tuples(times_ms, times_ms, times_ms, st.sampled_from([1, 4]), st.booleans(), st.booleans())


@pytest.mark.slow
@pytest.mark.xslow
@settings(derandomize=True, max_examples=20, deadline=None)
@given(st.tuples(sharded_or_hit, sharded_or_hit, sharded_or_hit))
def test_two_protocols_have_the_same_verdict_beside_groups_and_faults_that_spare_no_site(cluster):
    frames = {name: at_two_sites(name, *each) for name, each in zip("abc", cluster, strict=True)}
    together = topic_at_two_sites(*frames.values()).deciding_rows
    for pair in combinations("abc", 2):
        alone = topic_at_two_sites(*map(frames.get, pair)).deciding_rows
        assert duel(together, *pair).kind == duel(alone, *pair).kind


@pytest.mark.parametrize(("waits_ms", "is_printed"), [(1810, False), (2000, True)])
def test_the_longest_wait_is_printed_if_it_differs_but_always_has_a_score(waits_ms, is_printed):
    rows = crashes("raft", [1800] * 2, longest_wait_ms=waits_ms)
    assert ("surviving sites, longest wait" in cells(topic_of(rows))) == is_printed
    assert scores_of(rows)["longest_wait_p50_ms"] == {"raft": waits_ms}


@pytest.mark.parametrize(("changes", "is_printed"), [([1, 1], False), ([0, 0], True), ([0, 2], True)])
def test_elections_are_printed_unless_every_trial_has_one(changes, is_printed):
    assert ("elections won, mean" in cells(topic_of(crashes("raft", [1800] * 2, leader_changes=changes)))) == is_printed


@pytest.mark.parametrize(
    ("downtime_ms", "waits_ms", "retried", "count"),
    [(1200, [6000, 6000, 1300], 1, 1), (1200, [6000, 1300, 1300], 1, 0), (1200, 6000, 0, 0), (3000, 3000, 1, 0)],
)
def test_retries_explain_only_a_usual_wait_beyond_the_downtime(downtime_ms, waits_ms, retried, count):
    rows = crashes("raft", [downtime_ms] * 3, longest_wait_ms=waits_ms, retried=retried, no_quorum_ms=0)
    assert len(notes_among(topic_of(rows).notes)) == count


@pytest.mark.parametrize(
    ("ours", "theirs", "expected"),
    [
        (spread_over(47, 1000, 1400), spread_over(30, 1000, 1400), ["use --runs 60."]),
        (spread_over(60, 1000, 1400), spread_over(60, 1000, 1400), []),
        ([*spread_over(97, 1000, 1400), 3000, 3000, 3000], spread_over(100, 1000, 1400), ["raise --runs."]),
        ([*spread_over(90, 1000, 1400), *[3000] * 10], spread_over(100, 1000, 1400), []),  # a row counts that tail
        (spread_over(10, 5000, 5050), spread_over(10, 5000, 5050), []),  # a partition's length sets every trial
        (spread_over(10, 1000, 1400), spread_over(10, 3000, 3400), []),
        (spread_over(4, 1000, 2000), spread_over(4, 1300, 2300), ["raise --runs."]),
    ],
)
def test_too_few_trials_have_a_note_that_names_only_the_protocols_concerned(ours, theirs, expected):
    notes = notes_among(topic_of(crashes("A", ours), crashes("B", theirs), crashes("C", [0] * 10)).notes)
    assert [note.advice for note in notes] == expected
    assert all(note.kind == "condition" and "A and B" in note and "C" not in note for note in notes)


def test_thrifty_quorums_are_named_only_for_a_downtime_without_a_leader():
    options = {"epaxos-imdea": {"thrifty": True}, "epaxos": {}, "raft": {"thrifty": True}}
    data = {"protocols": [*options], "options": options, "leaderless": ["epaxos", "epaxos-imdea"]}
    [note] = setting_notes(Manifest.of(data), dict.fromkeys(options, 1900))
    assert "IMDEA" in note and "Raft" not in note
    assert [*setting_notes(Manifest.of(data), dict.fromkeys(options, 0))] == []


def test_the_latency_is_listed_by_the_last_leader():
    rows = crashes("raft", [1800] * 4, new_leader=["y", "x", "x", None], after_ms=[90, 40, 50, 30])
    found = new_leader_rows(trials_of(rows, manifest={"sites": [*"axy"]}), with_latency=True)
    listed = [
        (row.site, *(each.value for each in row.cells["raft"]), row.details[0].cells["raft"][1].value) for row in found
    ]
    assert listed == [("x", 2, 4, 45), ("y", 1, 4, 90)]
