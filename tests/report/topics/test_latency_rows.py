"""The rows on latency and availability, from tables whose answers are known."""

import math
from itertools import combinations

import pandas as pd
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from known_latencies import CLOSED_LOOP, runs_of
from msgspec.structs import replace

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.migrations.tables import migrate_latencies
from consensus_bench.report.document.screens import topic_blocks
from consensus_bench.report.document.terminal import document_text
from consensus_bench.report.ranking import duel, verdict
from consensus_bench.report.topics.latency import commit_row, latency_topic
from consensus_bench.report.topics.latency_notes import latency_notes
from consensus_bench.report.topics.latency_runs import LatencyRuns


def outcome(runs):
    found = verdict(latency_topic(runs).deciding_rows)
    return found.winners or found.kind


def advice(runs):
    return "".join(note.advice for note in latency_notes(runs, latency_topic(runs).deciding_rows))


@pytest.mark.parametrize(("mode", "is_named"), [("lease", True), ("log", False)])
def test_a_read_mode_that_all_share_is_part_of_the_condition(mode, is_named):
    recorded = {"workload": {"clients": 10, "reads": 0.9}, "options": {"a": {"reads": "lease"}, "b": {"reads": mode}}}
    row = latency_topic(runs_of(manifest=recorded, a=(100, 200), b=(100, 200))).rows[0]
    assert ("lease" in row.phrase) == is_named


def test_a_mean_has_students_interval_over_the_seeds():
    [row] = latency_topic(runs_of(raft=([99, 100, 101], 200))).rows
    mean, tail = row.cells["raft"]
    assert (mean.value, mean.low, mean.high) == pytest.approx((100, 100 - 2.484, 100 + 2.484), abs=1e-3)
    assert (mean.by_seed, tail.value, tail.is_rough) == ({1: 99, 2: 100, 3: 101}, 200, False)


@pytest.mark.parametrize(
    ("recorded", "phrase"),
    [
        ({}, "with 2 % on the hot key"),
        ({"scenario": {"faults": [{"kind": "crash"}]}}, "with the fault"),
        ({"scenario": {"nemesis": {}}}, "with the faults"),
    ],
)
def test_a_fault_replaces_the_workload_as_the_condition(recorded, phrase):
    assert latency_topic(runs_of(manifest=CLOSED_LOOP | recorded, raft=(100, 200))).rows[0].phrase == phrase


def test_a_pooled_row_gives_the_value_and_the_seeds_its_range():
    runs = runs_of((1, 2, "ALL"), raft=(100, [200, 300, 280]))
    _, tail = latency_topic(runs).rows[0].cells["raft"]
    assert (tail.value, tail.by_seed, tail.is_rough) == (280, {1: 200, 2: 300}, True)


@pytest.mark.parametrize(
    ("epaxos", "expected"),
    [
        ((80, 205), ("epaxos",)),
        ((103, 160), ("epaxos",)),
        ((80, 260), "trade-off"),
        ((97, 195), "tie"),
        (([60, 100, 110], 200), "uncertain"),
        (([150, 900, 400], 200), ("raft",)),
    ],
)
def test_the_mean_and_the_tail_decide_together(epaxos, expected):
    assert outcome(runs_of(raft=(100, 200), epaxos=epaxos)) == expected


def test_a_third_protocol_changes_no_verdict_between_two():
    assert outcome(runs_of(raft=(166, 288), toq=(118, 314))) == "trade-off"
    assert outcome(runs_of(raft=(166, 288), toq=(118, 314), epaxos=(118, 339))) == "trade-off"
    assert outcome(runs_of(raft=(166, 288), toq=(114.5, 198), epaxos=(114.2, 312))) == ("toq",)


STALE = {"staleness_count": 5}
HIT = {"injected_faults": "crash:leader@3"}
oddities = [STALE, HIT, {"injected_faults": "pause:a@3"}, {"in_time_share": 0.9}, {"unanswered": 1}, {"count": 30}]
protocols = st.tuples(
    st.sampled_from([80, 100, 160]),
    st.sampled_from([200, 300]),
    st.lists(st.sampled_from(oddities), max_size=2).map(lambda own: {k: v for each in own for k, v in each.items()}),
)


@pytest.mark.slow
@settings(derandomize=True, max_examples=40, deadline=None)
@given(st.tuples(protocols, protocols, protocols))
@example(((80, 200, STALE), (160, 300, STALE), (100, 200, {})))
@example(((80, 200, {}), (160, 300, {}), (100, 200, HIT)))
def test_two_protocols_have_the_same_verdict_beside_any_third(cluster):
    named = dict(zip(("a", "b", "epaxos"), cluster, strict=True))
    together = latency_topic(runs_of(**named)).deciding_rows
    for pair in combinations(named, 2):
        alone = latency_topic(runs_of(**{name: named[name] for name in pair})).deciding_rows
        assert duel(together, *pair).kind == duel(alone, *pair).kind


@pytest.mark.parametrize(
    ("cells", "manifest"),
    [
        ({"unanswered": 1}, {}),
        ({"below_lower_bound": 1}, {}),
        ({"count": 30}, {}),
        ({"staleness_count": 5}, {}),
        ({"injected_faults": None}, {}),
        ({"falls_behind": 1}, {"workload": {"rate": 400, "keys": "conflict", "conflict": 2}}),
    ],
)
def test_a_doubt_denies_a_win_and_widens_no_other_range(cells, manifest):
    rival = {"injected_faults": "hand-over:leader@3"} if "injected_faults" in cells else {}
    assert outcome(runs_of(manifest=manifest, raft=(166, 288), epaxos=(110, 190))) == ("epaxos",)
    runs = runs_of(manifest=manifest, raft=(166, 288, rival), epaxos=(110, 190, cells))
    row = latency_topic(runs).rows[0]
    assert outcome(runs) == "not ranked"
    assert (row.cells["epaxos"][0].value, row.cells["epaxos"][0].against("raft").high) == (110, math.inf)
    assert (row.cells["raft"][0].low, row.cells["raft"][0].high, row.cells["raft"][0].doubts) == (166, 166, [])


def test_a_protocol_that_leaves_operations_waiting_can_still_lose():
    assert outcome(runs_of(raft=(166, 288, {"unanswered": 3}), epaxos=(110, 190))) == ("epaxos",)


def test_the_others_are_ranked_if_one_does_not_keep_up():
    overloaded = (math.inf, math.inf, {"throughput_ops": 120.0, "in_time_share": 0.2})
    runs = runs_of(paxos=overloaded, raft=(166, 288), epaxos=(110, 190))
    assert outcome(runs) == ("epaxos",)
    assert advice(runs) == "try --rate 60."


def test_availability_does_not_rank_protocols_that_all_fall_behind():
    raft, epaxos = ((math.inf, math.inf, {"in_time_share": share}) for share in (0.2, 0.5))
    assert outcome(runs_of(raft=raft, epaxos=epaxos)) == "not ranked"


def test_a_closed_loop_that_overloads_a_protocol_does_not_make_it_lose():
    protocols = {"raft": (190, 330, {"throughput_ops": 311.2}), "epaxos": (math.inf, math.inf)}
    runs = runs_of(manifest=CLOSED_LOOP, **protocols)
    assert (outcome(runs), advice(runs)) == ("not ranked", "for equal loads, use --rate 311.")
    assert outcome(runs_of(**protocols)) == ("raft",)


def test_a_run_that_is_too_short_decides_nothing():
    short = (math.inf, math.inf, {"stuck_share": 0.9, "count": 3200})
    runs = runs_of(raft=short, epaxos=(110, 190))
    assert (outcome(runs), advice(runs)) == ("not ranked", "increase --duration.")

    topic = latency_topic(runs)
    topic = replace(topic, notes=tuple(latency_notes(runs, topic.deciding_rows)))
    assert " ".join(document_text(topic_blocks(topic)).split()).count("too short") == 1


@pytest.mark.parametrize(("share", "expected"), [(0.995, ("epaxos",)), (0.9, ("raft",))])
def test_a_lower_availability_denies_a_lead_in_latency(share, expected):
    assert outcome(runs_of(raft=(166, 288), epaxos=(110, 190, {"in_time_share": share}))) == expected


def test_a_common_client_timeout_is_no_tie():
    timed_out = (400, 3100, {"p50_ms": 100})
    assert outcome(runs_of(raft=timed_out, epaxos=timed_out)) == "not ranked"


@pytest.mark.parametrize(
    ("epaxos_ms", "cells", "scenario", "expected"),
    [
        (88, {}, {}, ("epaxos",)),
        (93, {}, {}, "uncertain"),
        (60, {"leader_changes": 1}, {}, "uncertain"),
        (40, {"leader_changes": 1}, {}, ("epaxos",)),
        (10, {}, {"nemesis": {}}, "uncertain"),
    ],
)
def test_one_seed_confirms_a_lead_in_the_mean_that_chance_cannot_explain(epaxos_ms, cells, scenario, expected):
    runs = runs_of((1,), {"scenario": scenario}, raft=(100, 200, cells), epaxos=(epaxos_ms, 200))
    assert outcome(runs) == expected


def test_reads_and_writes_have_rows():
    kinds = {"read_count": 900, "read_mean_ms": 10, "read_p99_ms": 20}
    kinds |= {"write_count": 100, "write_mean_ms": 150, "write_p99_ms": 250}
    runs = runs_of(raft=(24, 200, kinds))
    topic = latency_topic(runs)
    values = {row.condition: [each.value for each in row.cells["raft"]] for row in (*topic.rows, commit_row(runs))}
    assert values == {"execute": [24, 200], "read": [10, 20], "write": [150, 250], "commit": [24, 200]}
    assert [row.cells["raft"][1].is_rough for row in topic.rows] == [False, False, True]
    assert (len(topic.by_site), topic.listed) == (3 * 2, (1, 2))


def test_availability_counts_each_site_by_its_share():
    rows = runs_of(raft=(100, 200, {"in_time_share": 0.75})).rows
    rows["in_time_share"] = rows["site"].map({"a": 1.0, "b": 0.5, "ALL": 0.75})
    runs = LatencyRuns(rows, Manifest.of(CLOSED_LOOP | {"shares": {"a": 9, "b": 1}}))
    assert latency_topic(runs).rows[-1].cells["raft"][0].value == pytest.approx(0.95)


@pytest.mark.parametrize(
    ("weighted", "expected"),
    [({"sites_mean_ms": 170, "sites_p50_ms": 150}, 170), ({}, 150), ({"sites_p50_ms": 150}, math.nan)],
)
def test_the_plain_mean_of_a_stored_table_is_the_reported_one(weighted, expected):
    sites = [{"site": "a", "mean_ms": 100}, {"site": "b", "mean_ms": 300}, {"site": "ALL", "mean_ms": 120, **weighted}]
    rows = pd.DataFrame([{"protocol": "raft", "seed": 1, "metric": "execute"} | each for each in sites])
    migrated = migrate_latencies(rows, {"a": 3, "b": 1})
    assert [*migrated["mean_ms"]] == pytest.approx([100, 300, expected], nan_ok=True)
    assert [*migrated["stored_mean_ms"]] == [100, 300, 120]
    assert migrate_latencies(migrated, {"a": 3, "b": 1}).equals(migrated)


@pytest.mark.parametrize(
    ("epaxos", "scenario", "expected"),
    [
        (([60, 100, 110], 200), {}, "raise --runs."),
        ((80, [200, 260, 300]), {}, "raise --runs."),
        ((80, 260), {}, ""),
        ((80, 150, {"count": 30}), {}, "raise --duration."),
        ((80, 150, {"count": 30}), {"faults": [{"kind": "crash"}]}, "raise --runs."),
    ],
)
def test_an_open_question_names_the_flag_that_can_decide_it(epaxos, scenario, expected):
    runs = runs_of(manifest={"scenario": scenario}, raft=(100, 200), epaxos=epaxos)
    assert advice(runs) == expected
    assert {note.kind for note in latency_notes(runs, latency_topic(runs).deciding_rows)} <= {"condition"}


def test_two_protocols_without_a_mean_share_their_win_in_availability():
    better, worse = ((math.inf, math.inf, {"in_time_share": share, "p50_ms": 130}) for share in (0.8, 0.65))
    assert outcome(runs_of(raft=better, toq=better, epaxos=worse)) == ("raft", "toq")
