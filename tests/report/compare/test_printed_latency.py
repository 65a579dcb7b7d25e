"""The latency that a comparison prints. known_runs.py explains the values."""

import math

import known_runs as known
import pandas as pd
import pytest
from comparison_rows import lines, printed, verdicts
from known_runs import change

from consensus_bench.report.compare.latency import sweep_topic, tail_rows
from consensus_bench.report.ranking import verdict

WITH_CAUSES = (known.summary, known.workloads, known.causes)


def test_each_line_has_its_values_and_the_parts_add_up(tmp_path):
    assert lines(known.write(tmp_path, WITH_CAUSES)) == {
        "2 % on the hot key": ["213 / 266", "113 / 166"],
        "commit only": ["206 / 259", "106 / 159"],
        "mean: trip to leader": ["110", "0"],
        "quorum": ["83", "89"],
        "conflicts": ["0", "4"],
        "other waits": ["20", "20"],
        "throughput": ["296 ops/s", "396 ops/s"],
        "25 % on the hot key": ["221 / 281", "321 / 381"],
        "due to conflicts": ["0 / 0", "210 / 250"],
        "optimal placement": ["171 / 231", "71 / 131"],
    }


def test_the_parts_of_a_tail_add_up_too(tmp_path):
    own, *_ = tail_rows(known.write(tmp_path, WITH_CAUSES))
    assert [part.cells["epaxos"][0].value for part in own.details] == [0, 116, 30, 20]


@pytest.mark.parametrize(
    ("fsync_ms", "execution_ms", "expected"),
    [(15, 0, [15, None, 5]), (15, 12, [15, 5, 0]), (1, 12, [None, 12, 8]), (math.nan, 0, [None, None, 20])],
)
def test_a_measured_wait_has_its_own_part_and_is_counted_once(tmp_path, fsync_ms, execution_ms, expected):
    def edit(tables):
        tables["causes"] = tables["causes"].assign(fsync_ms=fsync_ms, execution_ms=execution_ms)

    found = printed(known.write(tmp_path, WITH_CAUSES, edit))
    parts = [found.get(("execute", f"mean_{part}_ms"), {}).get("raft") for part in ("fsyncs", "execution", "other")]
    assert parts == expected


def test_a_split_of_another_total_is_not_shown(tmp_path):
    run = known.write(tmp_path, WITH_CAUSES, lambda tables: change(tables["causes"], "protocol == 'raft'", total_ms=9))
    assert printed(run)["execute", "mean_path_ms"] == {"epaxos": 89}
    assert lines(run)["not attributed"] == ["213", ""]


def test_a_protocol_without_a_split_has_at_least_the_path_to_the_nearest_quorum(tmp_path):
    def edit(tables):
        tables["causes"] = tables["causes"].query("protocol == 'epaxos'")
        tables["bounds"] = tables["bounds"].assign(floor_ms=70)

    found = lines(known.write(tmp_path, (*WITH_CAUSES, known.bounds), edit))
    assert (found["mean: quorum"], found["not attributed"]) == (["≥ 70", "89"], ["143", ""])


def test_the_p99_is_split_too_if_the_verdict_rests_on_it(tmp_path):
    def edit(tables):
        change(tables["summary"], "protocol == 'raft'", mean_ms=113, sites_mean_ms=113)
        change(tables["causes"], "protocol == 'raft' and statistic == 'mean'", total_ms=113)

    assert lines(known.write(tmp_path, WITH_CAUSES, edit))["conflicts"] == ["0 / 0", "4 / 30"]


def test_a_workload_that_a_protocol_lacks_has_no_winner(tmp_path):
    def edit(tables):
        tables["workloads"] = tables["workloads"].query("protocol == 'raft' or workload != 'hot_key'")

    kinds = [each["kind"] for each in verdicts(known.write(tmp_path, WITH_CAUSES, edit))]
    assert kinds == ["win", "not ranked", "win"]


def test_a_level_of_the_sweep_has_the_verdict_of_the_row_that_it_repeats(tmp_path):
    sweep = sweep_topic(known.write(tmp_path, (*WITH_CAUSES, known.conflict)), "conflict")
    levels = {row.where["conflict_percent"]: row for row in sweep.rows}
    assert [*levels[25].cells["epaxos"][1].by_seed.values()] == [380, 382]
    assert [verdict([levels[percent]]).winners for percent in (2, 25)] == [("epaxos",), ("raft",)]


@pytest.mark.parametrize(
    ("infinite", "count"), [([], 0), (["sites_p99_ms"], 1), (["sites_p99_ms", "sites_mean_ms"], 0)]
)
def test_a_finite_mean_with_an_unbounded_tail_is_said_to_grow(infinite, count, tmp_path):
    def edit(tables):
        change(tables["summary"], "protocol == 'raft'", **dict.fromkeys(infinite, math.inf))

    notes = known.write(tmp_path, [known.summary], edit).notes
    assert sum(note.startswith("Under Raft, some latencies grow") for note in notes) == count


@pytest.mark.parametrize(("workload", "kind"), [({}, "not ranked"), ({"rate": 300}, "win")])
def test_a_lagging_replica_does_not_lose_a_closed_loop(tmp_path, workload, kind):
    def edit(tables):
        tables["resources"]["falls_behind"] = tables["resources"]["protocol"].eq("epaxos").astype(int)
        tables["summary"]["protocol"] = tables["summary"]["protocol"].map({"raft": "epaxos", "epaxos": "raft"})

    run = known.write(tmp_path, [known.summary, known.resources], edit, workload=workload)
    assert run.winners[0]["kind"] == kind
    assert any("--rate" in note.advice for note in run.notes) == (kind == "not ranked")


@pytest.mark.parametrize(("changes", "kind"), [([0, 0], "win"), ([1, 1], "uncertain")])
def test_one_seed_does_not_rank_protocols_that_elect_new_leaders(tmp_path, changes, kind):
    run = known.write(tmp_path, [known.summary])
    run.summary = run.summary.query("seed != '2'")
    run.scorecard = pd.DataFrame({"protocol": run.protocols, "leader_changes": changes})
    assert run.winners[0]["kind"] == kind


def test_every_workload_has_the_same_columns_on_latency(tmp_path):
    def columns(name, **workload):
        (tmp_path / name).mkdir()
        return known.write(tmp_path / name, [known.summary], workload=workload).scores

    writes, mixed = columns("writes"), columns("mixed", reads=0.5)
    assert [*writes] == [*mixed]
    assert mixed.loc["raft", ["commit_mean_ms", "commit_p99_ms"]].tolist() == [206, 259]


def test_a_protocol_that_tolerates_fewer_failures_is_named_below_each_topic(tmp_path):
    run = known.write(tmp_path, [known.summary, known.load], tolerates={"raft": 2, "epaxos": 1})
    assert lines(run)["tolerated failures"] == ["2", "1"]
    assert [note.metric for note in run.notes if note.startswith("EPaxos tolerates")] == ["latency", "throughput"]
