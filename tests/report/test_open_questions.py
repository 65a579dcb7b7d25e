"""A verdict that lacks data is withheld, and a note names the flag that decides it."""

import known_runs as known
import pandas as pd
import pytest
import run_folder
from consensus_bench.report.answers.open_questions import open_in_downtime
from consensus_bench.report.failover.conclusions import rough_medians
from consensus_bench.report.winners.downtime import decide_downtime

import consensus_bench
from consensus_bench.experiments.runs.typed_manifest import Manifest
from consensus_bench.report.topics.saturation import RESOURCE_NAMES, full_resources


def manifest(rate=0, **scenario):
    data = run_folder.manifest(("raft",), 1)
    data["scenario"] |= {"duration": 11, "warmup": 1, **scenario}
    data["workload"] |= {"rate": rate}
    return Manifest.of(data)


def advice(notes):
    assert all(note.kind == "condition" for note in notes)  # a build may fail on warnings
    return [note.advice for note in notes]


def spread_over(count, low_ms, high_ms):
    return [low_ms + (high_ms - low_ms) * number / count for number in range(count)]


@pytest.mark.parametrize(
    ("ours", "theirs", "expected"),
    [
        (spread_over(47, 1000, 1400), spread_over(30, 1000, 1400), ["use --runs 60."]),
        (spread_over(60, 1000, 1400), spread_over(60, 1000, 1400), []),
        ([*spread_over(97, 1000, 1400), 3000, 3000, 3000], spread_over(100, 1000, 1400), ["raise --runs."]),
        ([*spread_over(90, 1000, 1400), *[3000] * 10], spread_over(100, 1000, 1400), []),  # the verdict names that tail
        (spread_over(10, 5000, 5050), spread_over(10, 5000, 5050), []),  # a partition's length sets every trial
        (spread_over(10, 1000, 1400), spread_over(10, 3000, 3400), []),
        (spread_over(4, 1000, 2000), spread_over(4, 1300, 2300), ["raise --runs."]),
    ],
)
def test_a_tie_in_downtime_says_if_its_tails_were_not_compared(ours, theirs, expected):
    assert advice(open_in_downtime(decide_downtime({"a": ours, "b": theirs}, spread_ms=1000))) == expected


@pytest.mark.parametrize("count", [4, 40])
def test_an_open_question_names_only_the_protocols_that_it_is_about(count):
    trials = {"A": spread_over(count, 1000, 2000), "B": spread_over(count, 1010, 2010), "C": [0] * 10}
    decision = decide_downtime(trials, spread_ms=1000)
    [note] = open_in_downtime(decision)
    assert (decision.winners, [name for name in trials if name in note]) == (("C",), ["A", "B"])


def test_the_advice_on_a_tail_follows_the_trials_of_those_that_tie():
    trials = {"a": [*spread_over(97, 1000, 1400), *[3000] * 3], "b": spread_over(100, 1000, 1400), "c": [0] * 10}
    assert advice(open_in_downtime(decide_downtime(trials, spread_ms=1000))) == ["raise --runs."]


@pytest.mark.parametrize(
    ("precision", "conflict", "base_ms", "count", "in_details"),
    [(0, 25, 0, 0, 0), (30, 2, 0, 0, 0), (30, 25, 0, 1, 0), (1, 2, 0, 0, 1), (1, 2, 9000, 1, 1), (1, 25, 9000, 2, 1)],
)
def test_an_exhausted_budget_of_trials_has_a_note_for_each_open_question(
    tmp_path, precision, conflict, base_ms, count, in_details
):
    """With the longer downtime, the median of Raft loses its ~, so its note stays on the screen."""

    def few_trials(tables):
        rows = tables["failover"].query("seed % 3 == 0")
        is_leaderless = rows["protocol"].eq("epaxos")
        tables["failover"] = rows.assign(key_stall_ms=pd.Series(0.0, rows.index).where(is_leaderless))
        tables["failover"]["downtime_ms"] += (base_ms + 20 * rows["seed"]) * ~is_leaderless

    sources = (known.failover, known.outages, known.faults, known.timeline)
    changes = {"scenario": {"precision": precision}, "workload": {"conflict": conflict}}
    run = known.write(tmp_path, sources, few_trials, kind="failover", **changes)
    assert advice([note for note in run.notes if "--runs" in note.advice]) == ["raise --runs."] * count
    assert len(rough_medians(run, run.faults[0], are_marked=True)) == in_details


@pytest.mark.parametrize("resource", RESOURCE_NAMES)
@pytest.mark.parametrize(
    ("utilisation", "count", "faults", "is_full"),
    [
        (1.0, 1050, [], True),
        (0.96, 950, [], True),  # at the full rate, 101 %
        (0.96, 1000, [], False),
        (0.96, 950, [{}], False),
        (0.5, 2, [], False),
    ],
)
def test_the_offered_work_fills_a_resource(resource, utilisation, count, faults, is_full):
    row = {"protocol": "raft", "site": "a", "busiest_resource": resource, "utilisation": utilisation, "count": count}
    found = full_resources(manifest(rate=100, faults=faults), pd.DataFrame([row]))
    assert found == ({resource: ["raft"]} if is_full else {})


@pytest.mark.parametrize(("count", "notes"), [(499, 1), (500, 0)])
def test_a_diff_that_passes_says_if_it_had_too_few_operations(tmp_path, count, notes):
    known.write(tmp_path, [known.summary], lambda tables: tables["summary"].update({"count": [count] * 999}))
    result = consensus_bench.diff(tmp_path, tmp_path)
    assert (result.exit_status, advice(result.notes), result.warnings) == (0, ["raise --duration."] * notes, [])
