"""The rows on each site of a fault, on the cluster's reactions, and on the latency around it."""

from math import inf, nan

import pandas as pd
import pytest
from fault_rows import crashes, trials_of
from row_values import about, span, texts, values

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.topics.downtime import delayed_rows, downtime_topic, further_rows
from consensus_bench.report.topics.fault_details import event_rows, site_operation_rows, site_rows
from consensus_bench.report.topics.fault_latency import latency_rows
from consensus_bench.report.topics.fault_trials import study_trials
from consensus_bench.report.topics.outage_times import phase_rows

SHARES = {"shares": {"a": 3, "b": 1}}
KINDS = {"read_before_ms": 1.0, "read_after_ms": 2.0, "write_before_ms": 30.0, "write_after_ms": 40.0}


def two_sites(at_a, at_b, **keys):
    """Three trials. The sites have the shares 3 and 1."""
    a, b = (crashes("raft", [1000, 2000, 4000], **each) for each in (at_a, at_b))
    return trials_of(a, b[b["site"] == "a"].assign(site="b"), manifest=SHARES, **keys)


def test_each_site_has_its_downtime_and_its_latency_with_an_interval():
    a, b = site_rows(two_sites({"after_ms": [199.0, 200.0, 201.0]}, {"before_ms": [50.0, nan, nan]}))
    assert values([a], "raft") == {
        "downtime_p50_ms": 2000,
        "downtime_max_ms": 4000,
        "mean_before_ms": 100,
        "mean_after_ms": 200,
    }
    assert span(a.details[0].cells["raft"][1]) == about((200 - 2.484, 200, 200 + 2.484))
    assert texts(a, "raft") + texts(a.details[0], "raft") == ["2.0 s", "4.0 s", "100 ms", "200 ms"]
    assert values([b], "raft")["mean_before_ms"] == about(nan)
    assert [(row.condition, row.label, row.site, row.details[0].site) for row in (a, b)] == [
        ("failover", *site * 3) for site in "ab"
    ]
    assert not any(each.better for each in a.measures)


def test_the_trials_whose_fault_hit_a_site_have_a_row_apart():
    rows = site_rows(two_sites(KINDS | {"crashed": [False, False, True]}, KINDS))
    worst = [(row.condition, row.site, row.cells["raft"][1].value) for row in rows]
    assert worst == [("failover", "a", 2000), ("fault_site", "a", 4000), ("failover", "b", 4000)]
    assert [*values(rows[0].details, "raft").items()] == [
        ("read_mean_before_ms", 1),
        ("read_mean_after_ms", 2),
        ("write_mean_before_ms", 30),
        ("write_mean_after_ms", 40),
    ]
    assert [each.label.split()[0] for each in rows[0].details] == ["reads", "writes"]


@pytest.mark.parametrize(("waited", "concerned", "share"), [([1, 2, 3], 8, 0.25), ([1, 0, 0], [1, 0, 0], 1), (0, 0, 0)])
def test_a_site_counts_its_operations_per_trial_and_an_open_gap_is_endless(waited, concerned, share):
    columns = {"unavailable_ms": [500.0, 700.0, 100.0], "ongoing": [False, False, True], "usual_ms": [10, 20, 90]}
    columns |= {"waited": waited, "concerned": concerned, "retried": [1, 0, 4], "given_up": 0, "failed": 0}
    [row] = site_operation_rows(trials_of(crashes("raft", [0] * 3, **columns, before_ops=400.0, after_ops=300.0)))
    assert values([row], "raft") == {
        "gap_p50_ms": 700, "gap_max_ms": inf, "usual_gap_p50_ms": 20, "slow_share": share, "retried": 5 / 3,
        "before_ops": 400, "after_ops": 300,
    }  # fmt: skip
    assert (row.condition, row.label, row.measures[0].better) == ("failover", "a", "")
    assert all(each.site == "a" and each.label for each in (row, *row.details))
    assert texts(row.details[-1], "raft") == ["400 ops/s", "300 ops/s"]


def test_an_event_that_did_not_happen_takes_forever_unless_the_protocol_has_no_elections():
    raft = crashes("raft", [0] * 3, detect_ms=1200, elect_ms=[1500, 1600, nan], recovered_ms=2000, held=0)
    rows = [*event_rows(trials_of(raft, crashes("epaxos", [0] * 3, recovered_ms=100, held=0)))]
    assert [texts(row, "raft") for row in rows] == [["1.2 s", "1.2 s"], ["1.6 s", "never"], ["2.0 s", "2.0 s"]]
    assert values(rows, "epaxos") == {
        "detect_p50_ms": inf,
        "detect_max_ms": inf,
        "recovered_p50_ms": 100,
        "recovered_max_ms": 100,
    }
    assert all(row.condition == "failover" and row.label and not row.measures[0].better for row in rows)


def test_operations_that_wait_for_their_execution_are_counted():
    *_, row = event_rows(trials_of(crashes("epaxos", [0] * 4, held=[0, 0, 1, 1], held_ms=[0, 0, 1500, 2500])))
    assert values([row], "epaxos") == {
        "held_p50_ms": 0,
        "held_max_ms": 2500,
        "held_trials": 2,
        "held_of_trials": 4,
        "held": 0.5,
    }
    assert (row.condition, row.measures[0].better, texts(row.details[1], "epaxos")) == ("failover", "", ["0.50"])


@pytest.mark.parametrize(("fault", "lasts"), [("crash-leader", False), ("slow-link:leader", True)])
def test_the_latency_weights_the_sites_and_is_not_ranked(fault, lasts):
    [row] = latency_rows(two_sites({"after_ms": [96.0, 100.0, 104.0]}, {"after_ms": 500.0}, fault=fault))
    assert values([row], "raft") == {"mean_before_ms": 100, "mean_after_ms": 200}
    assert row.cells["raft"][1].by_seed == {0: 197, 1: 200, 2: 203}
    assert [(each.name, each.noun, each.better) for each in row.measures] == [
        ("mean before", "mean latency", ""),
        ("mean after", "mean latency", ""),
    ]
    assert ("during" in row.label) == ("lasts" in row.phrase) == lasts


def test_reads_and_writes_have_their_own_latencies():
    reads, writes = latency_rows(two_sites(KINDS, KINDS | {"write_after_ms": 80.0}))
    assert values([reads], "raft") == {"read_mean_before_ms": 1, "read_mean_after_ms": 2}
    assert values([writes], "raft") == {"write_mean_before_ms": 30, "write_mean_after_ms": 50}
    assert "write" in writes.label and all("write" in each.noun and "write" in each.name for each in writes.measures)


@pytest.mark.parametrize(("fault", "is_quoted"), [("crash-leader", False), ("slow-link:leader", True)])
def test_a_site_that_alone_gets_far_slower_has_its_own_latency(fault, is_quoted):
    [row] = latency_rows(two_sites({}, {"after_ms": 900.0, "crashed": True}, fault=fault))
    found = [(each.condition, each.cells["raft"][1].value, each.is_quoted) for each in row.details]
    assert found == [("fault_site", 900, is_quoted), ("other_sites", 100, False)]
    assert all(each.label == each.phrase and "site" in each.label for each in row.details)


def test_a_trial_that_ended_too_soon_for_one_site_counts_for_none():
    [row] = latency_rows(two_sites({"after_ms": [100.0, 100.0, 900.0]}, {"after_ms": [100.0, 100.0, nan]}))
    assert (row.cells["raft"][1].value, row.cells["raft"][1].by_seed) == (100, {0: 100, 1: 100})


def test_a_trial_whose_latency_has_not_settled_counts_as_in_the_rise():
    unsettled = {"before_ms": 50.0, "after_ms": [100.0, 100.0, nan], "latency_rise_ms": [50.0, 50.0, 80.0]}
    [row] = latency_rows(two_sites(unsettled, unsettled))
    assert [each.value for each in row.cells["raft"]] == [50, 50 + 60]


def test_the_delayed_share_is_given_by_users_and_by_sites():
    [row] = delayed_rows(two_sites({"delayed_share": 1.0}, {"delayed_share": 0.2}))
    assert values([row], "raft") == about({"delayed_ops_share": 0.8, "delayed_share": 0.6})
    assert (row.condition, texts(row, "raft")) == ("failover", ["80 %", "60 %"])
    assert [*delayed_rows(two_sites({}, {}))] == []


def test_the_further_rows_have_what_a_first_screen_omits():
    columns = {"leader_changes": [1, 1, 2], "key_stall_ms": [0, 0.5, nan], "longest_wait_ms": [1100, 2100, 4100]}
    columns |= {"outages": [1, 1, 2], "total_downtime_ms": [1000, 2000, 5000], "down_share": [0.05, 0.1, 0.25]}
    rows = further_rows(trials_of(crashes("raft", [1000, 2000, 4000], **columns)))
    assert values(rows, "raft") == about({
        "downtime_p50_ms": 2000, "downtime_max_ms": 4000, "longest_wait_p50_ms": 2100, "longest_wait_max_ms": 4100,
        "mean_before_ms": 100, "mean_after_ms": 100, "down_share_p50": 0.1, "outages_p50": 1,
        "total_downtime_p50_ms": 2000, "leader_changes": 4 / 3, "stalled_trials": 1, "stalled_of_trials": 2,
    })  # fmt: skip
    assert all(row.condition == "failover" and row.label for row in rows)
    assert (rows[0].measures[0].better, texts(rows[-2], "raft")) == ("", ["1.33"])


def test_the_p95_has_its_own_parts_for_a_protocol_with_enough_trials():
    election = {"detect_ms": 1200, "last_leader_ms": 1500, "elect_ms": 1600}
    trials = trials_of(
        pd.concat([crashes("a", [1800] * 50 + [2600] * 10, **election), crashes("b", [1800] * 3, **election)])
    )
    median, tail = phase_rows(trials.worst, trials.manifest, "downtime_ms")
    assert [*values([median], "b").values()] == about([1800, 1200, 300, 100, 200])
    assert [*values([tail], "a").values()] == about([2600, 1200, 300, 100, 1000])
    assert all(key.startswith("downtime_p95") for key in values([tail], "a")) and values([tail], "b") == {}
    assert [(row.condition, row.label, row.measures[0].better) for row in (median, tail)] == [
        ("failover", name, "") for name in ("median", "p95")
    ]


def outline(topic):
    """Each row's condition and first measure, and whether that is ranked."""
    return [(row.condition, row.measures[0].key, bool(row.measures[0].better)) for row in topic.rows]


def test_a_table_has_the_average_user_first_and_ranks_no_group_of_sites():
    at_a = {"longest_wait_ms": 3500, "leader_changes": [1, 1, 4], "average_downtime_ms": [3000, 3750, 5250]}
    topic = downtime_topic(two_sites(at_a, {"crashed": True, "downtime_ms": [9000] * 3}))
    assert outline(topic) == [
        ("failover", "average_downtime_p50_ms", True), ("failover", "downtime_p50_ms", False),
        ("fault_site", "downtime_p50_ms", False), ("failover", "latency_rise_ms", True),
        ("failover", "mean_before_ms", False), ("failover", "longest_wait_p50_ms", False),
        ("failover", "leader_changes", False), ("failover", "trials", False),
    ]  # fmt: skip
    assert [[*values([row], "raft").values()] for row in topic.rows] == [
        [3750, 5250], [2000, 4000], [9000, 9000], [0], [100, 100], [3500, 3500], [2], [3]
    ]  # fmt: skip
    assert (topic.heading, topic.deciding, [row.site for row in topic.by_site]) == ("downtime", (0, 3), ["a", "b"])
    assert all(row.label in row.phrase and not row.is_quoted for row in topic.rows[:3])


def test_trials_that_do_not_recover_are_counted_by_their_ending():
    states = ["backlogged"] * 3 + ["unsettled", "slower", "slower", "unstable", "recovered"]
    rows = crashes("raft", [1000] * 8, end_state=states, served_ops=[10, 20, 90, *[0] * 5], offered_ops=100)
    topic = downtime_topic(trials_of(rows))
    found = values(topic.rows[:1], "raft")
    assert [found[f"{state}_trials"] for state in ("backlogged", "unsettled", "slower", "unstable")] == [3, 1, 2, 1]
    assert (found["slower_of_trials"], texts(topic.rows[0].details[-1], "raft")) == (8, ["20 ops/s", "100 ops/s"])
    assert any("--settle" in note for note in topic.notes)


@pytest.mark.parametrize("total_ms", [4000, inf])
def test_repeated_outages_have_their_number_and_their_share_of_the_time(total_ms):
    rows = crashes("raft", [1000] * 5, outages=4, total_downtime_ms=total_ms, down_share=0.2, end_state="unstable")
    found = values(downtime_topic(trials_of(rows)).rows, "raft")
    keys = ("down_share_p50", "outages_p50", "total_downtime_p50_ms", "unstable_trials")
    assert [found[key] for key in keys] == [0.2, 4, total_ms, 5]


def test_a_partition_counts_the_trials_that_are_down_until_it_heals():
    rows = crashes("raft", [5000] * 3, until_healed=[1, 0, 0], no_quorum_ms=[0, 4000, 4000], retry_wait_ms=0)
    topic = downtime_topic(trials_of(rows, fault="partition:leader|*@2+5"))
    assert values(topic.rows, "raft")["until_healed_trials"] == 3
    assert any("no majority" in note for note in topic.notes)


def test_a_key_that_stops_is_timed_beside_the_outage_of_a_rival():
    stalling = crashes("epaxos", [0] * 4, key_stall_ms=[0, 2000, 3000, 4000])
    row = downtime_topic(trials_of(crashes("raft", [1500] * 4), stalling)).rows[4]
    assert values([row], "epaxos") == {
        "downtime_p50_ms": 3000,
        "downtime_max_ms": 4000,
        "stalled_trials": 3,
        "stalled_of_trials": 4,
    }
    assert values([row], "raft") == {"downtime_p50_ms": 1500, "downtime_max_ms": 1500}
    assert (row.condition, row.is_quoted, "key" in row.label and "key" in row.phrase) == ("stopped_key", True, True)


def test_groups_have_the_time_until_the_last_leader_and_unusual_quorums_their_tolerance():
    rows = crashes("raft", [nan] * 3, unavailable_ms=nan, longest_wait_ms=2000, last_leader_ms=[1200, 1500, 1900])
    topic = downtime_topic(trials_of(rows, manifest={"sites": [*"abcde"], "tolerates": {"raft": 1}}))
    found = values(topic.rows, "raft")
    assert [found[key] for key in ("longest_wait_p50_ms", "last_leader_p50_ms", "tolerated_failures")] == [
        2000,
        1500,
        1,
    ]
    assert outline(topic)[-3:] == [
        ("failover", key, False) for key in ("last_leader_p50_ms", "tolerated_failures", "trials")
    ]


def test_a_study_has_the_trials_of_a_failover_run():
    rows = crashes("raft", [0, 0], reported_downtime_ms=[1500, inf], fault="crash-leader", lost_replica=0)
    rows = rows.drop(columns=["crashed", "after_ms"]).assign(mean_after_ms=70.0)
    rows = pd.concat([rows, rows[rows["site"] == "a"].assign(site="b", lost_replica=1)], ignore_index=True)
    trials = study_trials(rows, Manifest(protocols=["raft"], sites=["a", "b"]), {"raft": ["other"]})
    assert trials.worst[["site", "downtime_ms", "ongoing", "after_ms"]].to_numpy().tolist() == [
        ["a", 1500, False, 70],
        ["a", inf, True, 70],
    ]
    assert (len(trials.groups), trials.fault.kind, trials.missed) == (2, "crash", {"raft": ["other"]})


def test_a_studys_fault_has_the_duration_that_its_name_omits():
    rows = crashes("raft", [0], reported_downtime_ms=1500, fault="crash-leader", lost_replica=0)
    rows = rows.drop(columns=["crashed", "after_ms"]).assign(mean_after_ms=70.0)
    faults = [{"kind": "crash", "target": "leader", "at": "3 s", "duration": "2 s"}]
    manifest = Manifest.of({"kind": "failover", "protocols": ["raft"], "sites": ["a"], "scenario": {"faults": faults}})
    assert study_trials(rows, manifest).fault.duration == "2 s"
