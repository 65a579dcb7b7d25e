"""The range of an availability, the gaps and counts below it, and the other rows beside a latency."""

from math import inf, nan

import pytest
from known_latencies import CLOSED_LOOP, runs_of
from row_values import about, span, texts, values

from consensus_bench.report.ranking import verdict
from consensus_bench.report.topics.availability import availability_row, is_degraded
from consensus_bench.report.topics.latency import commit_row, latency_topic, median_row, percentile_row
from consensus_bench.report.topics.latency_notes import latency_notes
from consensus_bench.report.topics.latency_runs import LatencyRuns
from consensus_bench.report.topics.latency_scores import latency_scores


def runs_with(seeds=(1, 2, 3), manifest=None, **cells):
    return runs_of(seeds, manifest, raft=(100, 200, cells))


def changed(runs, where, **cells):
    """Give the rows that the query ``where`` selects other ``cells``."""
    rows = runs.rows
    return LatencyRuns(
        rows.assign(**{key: rows[key].mask(rows.eval(where), cell) for key, cell in cells.items()}), runs.manifest
    )


@pytest.mark.parametrize(
    ("seeds", "manifest", "cells", "expected"),
    [
        ((1, 2, 3), {}, {"in_time_share": [0.89, 0.9, 0.91]}, (0.9 - 0.0248, 0.9, 0.9 + 0.0248)),
        ((1, 2), {}, {"in_time_share": [0.8, 1]}, (0, 0.9, 1)),
        ((1,), {}, {}, (0.875, 0.9, 0.92)),  # the outage may be 1.25 times as long or as short
        ((1,), {}, {"leader_changes": 1}, (0.8, 0.9, 0.95)),
        ((1,), {"scenario": {"nemesis": {}}}, {}, (0, 0.9, 1)),
        ((1, 2), {}, {"below_lower_bound": [0, 1]}, (0, 0.9, 0.9)),
        ((1, 2), {}, {"p50_ms": inf}, (0, 0.9, 0.9)),
        ((1, 2), CLOSED_LOOP, {"p99_ms": inf}, (0.9, 0.9, 1)),
        ((1, 2), {}, {"in_time_share": nan}, (-inf, nan, inf)),
    ],
)
def test_the_range_of_an_availability(seeds, manifest, cells, expected):
    [share] = availability_row(runs_with(seeds, manifest, **{"in_time_share": 0.9} | cells)).cells["raft"]
    assert span(share) == about(expected)


@pytest.mark.parametrize(("share", "text"), [(1, "100 %"), (0.99999, "99.9 %"), (0.5, "50.0 %")])
def test_only_a_full_availability_is_printed_as_100(share, text):
    assert texts(availability_row(runs_with(in_time_share=share)), "raft") == [text]


@pytest.mark.parametrize(
    ("cells", "expected"),
    [
        ({"in_time_share": 0.999, "silence_ms": 999}, False),
        ({"in_time_share": 0.998}, True),
        ({"silence_ms": 1000}, True),
        ({"unanswered": 1}, True),
    ],
)
def test_one_site_is_enough_to_show_the_availability(cells, expected):
    runs = changed(runs_with((1,)), "site == 'b'", **cells)
    assert is_degraded(runs) == expected
    assert [row.site for row in latency_topic(runs).by_site if row.condition == "availability"] == ["a", "b"] * expected


def test_an_outage_is_the_longest_of_any_run_and_failed_requests_are_those_of_one():
    runs = runs_with(outage_ms=[1100, 1500, 1200], unanswered=[0, 1, 0], given_up=[1, 2, 3], leader_changes=[1, 2, 0])
    runs = changed(runs, "site == 'b'", outage_ms=4000, in_time_share=0.5)
    row = availability_row(runs)
    assert values([row], "raft") == {
        "in_time_share": 1, "outage_ms": 1500, "site_outage_ms": 4000, "failed": 1 / 3, "given_up": 6,
        "leader_changes": 2,
    }  # fmt: skip
    assert not any(each.cells["raft"][0].is_least for each in row.details), "a failed request leaves no outage open"
    assert all(each.condition == "availability" and each.label for each in row.details)
    assert "most" in row.details[-1].label
    assert values([availability_row(runs, "b")], "raft") == {"in_time_share": 0.5}
    assert availability_row(runs, has_details=False).details == ()


@pytest.mark.parametrize(
    ("workload", "unit"), [({"rate": 400}, "responses"), ({"keys": "trace"}, "responses"), ({"clients": 1}, "time")]
)
def test_a_closed_loop_counts_time_and_any_other_load_responses(workload, unit):
    row = availability_row(runs_with((1,), {"workload": workload}))
    assert row.label.split()[0] == unit and row.label in row.measures[0].noun


def test_a_recorded_outage_replaces_the_longest_silence():
    runs = changed(runs_with((1,), outage_ms=1200), "site == 'b'", outage_ms=3000)
    assert values(availability_row(runs).details, "raft") == {"outage_ms": 1200, "site_outage_ms": 3000}


def test_operations_without_a_response_widen_only_the_range_of_their_site():
    runs = changed(runs_with(), "site != 'a'", unanswered=1)
    assert [row.cells["raft"][0].high for row in latency_topic(runs).by_site[:2]] == [100, inf]


def test_with_groups_the_longest_wait_replaces_the_gaps():
    [wait] = availability_row(runs_with(longest_wait_ms=[900, 2500, 100])).details
    assert (values([wait], "raft"), wait.cells["raft"][0].is_least) == ({"longest_wait_ms": 2500}, False)


@pytest.mark.parametrize(
    ("count", "expected"), [(49, [90, nan, nan]), (50, [90, 150, nan]), (4999, [90, 150, nan]), (5000, [90, 150, 400])]
)
def test_a_percentile_needs_ten_operations_above_it(count, expected):
    cells = {"read_count": count, "read_p50_ms": 90, "read_p90_ms": 150, "read_p999_ms": 400}
    runs = changed(runs_with((1, 2), **cells), "site != 'b'", read_count=0, read_p50_ms=1)
    row = percentile_row(runs, "read", "b")
    assert (row.condition, row.site, [*values([row], "raft").values()]) == ("read", "b", about(expected))


def test_each_site_has_its_own_latency_and_the_median_is_not_ranked():
    runs = changed(runs_with(p50_ms=90), "site == 'b'", mean_ms=130, p99_ms=260, count=30)
    a, b = latency_topic(runs).by_site
    assert [(row.site, *texts(row, "raft")) for row in (a, b)] == [("a", "100 ms", "200 ms"), ("b", "130 ms", "260 ms")]
    assert [(bool(each.doubt), each.is_rough) for each in (a.cells["raft"][1], b.cells["raft"][1])] == [
        (False, False),
        (True, True),
    ]
    assert (commit_row(runs, "b").site, texts(commit_row(runs, "b"), "raft")) == ("b", ["130 ms", "260 ms"])
    assert (values([median_row(runs)], "raft"), median_row(runs).condition) == ({"p50_ms": 90}, "execute")


@pytest.mark.parametrize(
    ("cells", "reads", "are_minor"),
    [
        ({"mean_ms": 99.6}, 0, []),
        ({"mean_ms": 96}, 0, [True]),
        ({"p99_ms": 150}, 0, [True]),
        ({"mean_ms": 94}, 0, [False]),
        ({"mean_ms": 94}, 0.5, []),
        ({"mean_ms": inf}, 0, []),
    ],
)
def test_the_commit_latency_of_writes_is_shown_if_it_differs(cells, reads, are_minor):
    runs = runs_with(manifest={"workload": {"rate": 400, "reads": reads}}, mean_ms=100.0)
    details = latency_topic(changed(runs, "metric == 'commit'", **cells)).rows[0].details
    assert [each.is_minor for each in details] == are_minor
    assert all(
        values([each], "raft").items() >= cells.items() and not any(m.better for m in each.measures) for each in details
    )


def test_only_local_reads_are_stale():
    runs = runs_of(raft=(100, 200, {"staleness_count": 300, "staleness_p99_ms": 70}), epaxos=(100, 200))
    [row] = latency_topic(runs).rows[0].details
    assert (texts(row, "raft"), row.cells["raft"][0].is_rough, span(row.cells["epaxos"][0])) == (
        ["70 ms"],
        True,
        (0, 0, 0),
    )


def test_scores_have_each_metric_and_kind_with_enough_operations():
    runs = runs_with((1,), count=1000, p90_ms=150, read_count=999, read_p90_ms=9, read_p99_ms=20, staleness_p99_ms=7)
    scores = {key: own["raft"] for key, own in latency_scores(changed(runs, "metric == 'commit'", p99_ms=180)).items()}
    keys = ("execute_p99_ms", "commit_p99_ms", "read_p90_ms", "read_p99_ms", "staleness_p99_ms", "in_time_share")
    assert [scores[key] for key in keys] == about([200, 180, 9, nan, 7, 1])


DOWN = {"mean_ms": inf, "p99_ms": inf}


@pytest.mark.parametrize(
    ("seeds", "manifest", "cells", "expected"),
    [
        ((1, 2), {}, {}, []),
        ((1, 2), {}, {"mean_ms": nan}, ["no measured operation"]),
        ((1, 2), {"protocols": ["raft", "epaxos", "mine"]}, {}, ["mine: no run finished"]),
        (
            (1, 2),
            {},
            DOWN | {"throughput_ops": 120},
            ["Raft does not keep up with 400 ops/s, but serves 120; try --rate 60."],
        ),
        ((1, 2), {}, DOWN | {"throughput_ops": 400}, ["400 ops/s; try --rate 200."]),
        ((1, 2), {}, DOWN | {"throughput_ops": 0, "count": 0}, ["400 ops/s."]),
        ((1, 2), {}, {"p99_ms": inf}, ["Under Raft, some latencies grow"]),
        ((1, 2), {}, {"p99_ms": inf, "unanswered": 1}, []),
        ((1, 2), {}, {"p99_ms": 3000}, ["timeout of 3 s under Raft"]),
        ((1, 2), {}, {"count": 49}, ["operations to rank the latency; raise --duration"]),
        ((1, 2), {}, {"count": 50}, []),
        ((1, 2), {}, {"injected_faults": "crash:leader@3"}, ["EPaxos cannot win"]),
        ((1,), {}, {"leader_changes": 1}, ["too few to rank the tail"]),
        ((1,), {"scenario": {"nemesis": {}}}, {}, ["Chance picks"]),
    ],
)
def test_each_flaw_of_a_run_has_one_note(seeds, manifest, cells, expected):
    runs = runs_of(seeds, manifest, raft=(100, 200, cells), epaxos=(100, 200))
    notes = latency_notes(runs, latency_topic(runs).deciding_rows)
    assert len(notes) == len(expected)
    assert all(part in note and note.metric == "latency" for part, note in zip(expected, notes, strict=True))


def winners(seeds, paxos_share, leader_changes=1):
    """Multi-Paxos is quicker and more available than Raft with each seed, by the same amount."""
    noise = [0.001 * (seed % 2) for seed in range(seeds)]

    def cells(share):
        return {"in_time_share": [share + each for each in noise], "leader_changes": leader_changes}

    runs = runs_of(range(1, seeds + 1), None, raft=(100, 200, cells(0.6)), paxos=(100, 200, cells(paxos_share)))
    topic = latency_topic(runs)
    return verdict([topic.rows[index] for index in topic.deciding]).winners


def test_a_few_elections_confirm_only_a_lead_that_their_timers_cannot_explain():
    assert winners(3, 0.625) == winners(9, 0.625) == ()
    assert winners(3, 0.9) == winners(10, 0.625) == winners(3, 0.625, leader_changes=0) == ("paxos",)


@pytest.mark.parametrize(("lost_under_raft", "is_ranked"), [(0, True), (1, False)])
def test_means_over_different_users_are_not_ranked(lost_under_raft, is_ranked):
    runs = runs_of((1, 2, 3), None, raft=(100, 200, {}), paxos=(50, 100, {}))
    runs = LatencyRuns(runs.rows.assign(injected_faults="crash"), runs.manifest)
    runs = changed(runs, f"protocol == 'paxos' and site == '{runs.sites[0]}'", count=0)
    runs = changed(runs, f"protocol == 'raft' and site == '{[*runs.sites, 'none'][lost_under_raft]}'", count=0)
    assert bool(verdict(latency_topic(runs).rows[:1]).winners) == is_ranked
