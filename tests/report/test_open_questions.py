"""A verdict that lacks data is withheld, and a note names the flag that decides it."""

import known_runs as known
import pandas as pd
import pytest
import run_folder

import consensus_bench
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.topics.saturation import RESOURCE_NAMES, full_resources


def manifest(rate=0, **scenario):
    data = run_folder.manifest(("raft",), 1)
    data["scenario"] |= {"duration": 11, "warmup": 1, **scenario}
    data["workload"] |= {"rate": rate}
    return Manifest.of(data)


def advice(notes):
    assert all(note.kind == "condition" for note in notes)  # a build may fail on warnings
    return [note.advice for note in notes]


@pytest.mark.parametrize(
    ("precision", "conflict", "count"), [(0, 25, 0), (30, 2, 0), (30, 25, 1), (1, 2, 1), (1, 25, 2)]
)
def test_an_exhausted_budget_of_trials_has_a_note_for_each_open_question(tmp_path, precision, conflict, count):
    def few_trials(tables):
        rows = tables["failover"].query("seed % 3 == 0")
        is_leaderless = rows["protocol"].eq("epaxos")
        tables["failover"] = rows.assign(key_stall_ms=pd.Series(0.0, rows.index).where(is_leaderless))
        tables["failover"]["downtime_ms"] += 20 * rows["seed"] * ~is_leaderless

    sources = (known.failover, known.outages, known.faults, known.timeline)
    changes = {"scenario": {"precision": precision}, "workload": {"conflict": conflict}}
    run = known.write(tmp_path, sources, few_trials, kind="failover", **changes)
    assert advice([note for note in run.notes if "--runs" in note.advice]) == ["raise --runs."] * count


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
