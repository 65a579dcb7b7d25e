"""A result's notes reach every output. The pinned commands check the same for more kinds of runs."""

import pickle
from pathlib import Path

import pytest

import consensus_bench
from consensus_bench.report import write_comparison
from consensus_bench.report.answers.answer import Answer
from consensus_bench.report.common.caveats import COORDINATED_OMISSION
from consensus_bench.report.common.notes import Note, as_notes, condition, facts
from consensus_bench.report.winners.decision import Decision

REFERENCE = Path(__file__).parents[2] / "results/reference"
SMALL = {"protocols": ["raft"], "sites": ["Virginia", "Oregon", "Dublin"], "clients": 2, "runs": 1, "jobs": 1}


@pytest.mark.parametrize(
    ("advice", "text"),
    [("", "It adds 1.5 ms."), ("raise --runs.", "It adds 1.5 ms; raise --runs."), ("Wait.", "It adds 1.5 ms. Wait.")],
)
def test_a_note_is_its_text_and_a_caption_has_only_its_fact(advice, text):
    note = pickle.loads(pickle.dumps(Note("It adds 1.5 ms.", advice)))
    assert (note, note.advice) == (text, advice)
    assert facts([note, "", "Two\nlines", note, Note("", "--x is ignored")]) == "It adds 1.5 ms. Two lines."


def test_scoping_a_note_keeps_its_fields_and_leaves_the_original_alone():
    original = condition("A.", "B.")
    [scoped] = as_notes(as_notes([original], metric="failover"), metric="latency", fault="crash")
    assert [*scoped.as_data().values()] == ["condition", "failover", "crash", "A.", "B."]
    assert original.concerns("latency", fault="pause")
    assert [scoped.concerns(), scoped.concerns("failover", fault="crash")] == [True, True]
    assert [scoped.concerns("latency"), scoped.concerns(fault="pause")] == [False, False]


def test_an_answer_keeps_its_caveats_and_notes_with_the_numbers():
    answer = Answer("failover", Decision(kind="tie"), "", {"fault": "f"}, ("a", Note("b")), (condition("c"),), ("d",))
    assert {note: note.kind for note in answer.notes} == {"b": "warning", "c": "condition", "d": "caveat"}
    assert {(note.metric, note.fault) for note in answer.notes} == {("failover", "f")}
    assert answer.as_data()["causes"] == ["a", "b"]


@pytest.mark.slow
def test_a_verdict_has_the_values_that_it_cites():
    run = consensus_bench.load(REFERENCE)
    [verdict] = [each for each in run.winners if each["metric"] == "throughput"]
    cited = verdict["cited"]["values"]["maximum"]
    assert f"{cited['epaxos'] / cited['multi-paxos']:.1f}×" in verdict["text"]
    assert (verdict["cited"]["winners"], verdict["winners"]) == (["epaxos"], [])
    assert "warning" not in {note.kind for note in run.notes}


@pytest.mark.slow
def test_only_doubts_are_warnings_and_combined_reports_keep_them(tmp_path):
    result = consensus_bench.compare(
        **SMALL, faults=["crash-leader@2+1"], duration=5, no_sweeps=True, out=tmp_path / "a"
    )
    data = result.to_dict()
    assert data["warnings"] == [COORDINATED_OMISSION]
    assert [each["kind"] for each in data["notes"] if "share of the measured time" in each["fact"]] == ["condition"]

    combined = write_comparison([result.folder, result.folder], tmp_path / "both")
    assert combined.read_text(encoding="utf-8").count(COORDINATED_OMISSION.fact) == 2


@pytest.mark.slow
def test_a_caption_says_which_numbers_lack_the_listed_fault(tmp_path):
    slow = {"profile.receive_us": 300}
    result = consensus_bench.compare(**SMALL, faults=["slow-cpu:all@0,factor=10"], duration=4, set=slow, out=tmp_path)
    plots = consensus_bench.plot(result.folder)
    without = "without the listed faults"
    assert f"Throughput: Measured {without}" in plots.table.caption
    stated = {name for name, chart in plots.charts.items() if without in chart.caption}
    assert stated - {"compare-conflict"} == {"compare-load", "compare-load_p99", "compare-failover"}
