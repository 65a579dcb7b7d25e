"""The scorecard gives each reason only where the run supports it, and the caveat on real EPaxos code once."""

import math
from io import StringIO
from pathlib import Path

import pytest
import run_folder
from rich.console import Console

from consensus_bench.report import ComparisonFolder, load, print_summary
from consensus_bench.report.answers.real_code import EPAXOS_CAVEATS, FAILOVER_CAVEAT, joint_caveat
from consensus_bench.report.compare.page.opening import opening
from consensus_bench.report.compare.samples.workloads import by_workload
from consensus_bench.report.compare.text.causes import loses_by_conflicts, same_paths
from consensus_bench.report.compare.text.conclusions import main_answers
from consensus_bench.report.compare.text.crash_verdict import crash_answers
from consensus_bench.report.compare.text.rows import _counted
from consensus_bench.report.memo import remembering

REFERENCE = Path(__file__).parents[4] / "results/reference"


@pytest.fixture(scope="module")
def rows():
    with remembering():
        return {row.key: row for row in by_workload(load(REFERENCE))}


@pytest.mark.parametrize(("extra_trip_ms", "count"), [(0, 1), (20, 0)])
def test_equal_means_have_the_same_path_only_if_their_parts_agree(rows, extra_trip_ms, count):
    run = load(REFERENCE)
    run.causes.loc[run.causes["protocol"] == "raft", "detour_ms"] += extra_trip_ms
    assert ["Raft" in text and "EPaxos" not in text for text in same_paths(run, rows["execute"])] == [True] * count


@pytest.mark.parametrize(("swapped", "expected"), [("conflicts_ms", ["hot_key"]), ("other_ms", [])])
def test_a_reversal_is_put_down_to_conflicts_only_if_they_were_measured(rows, swapped, expected):
    run = load(REFERENCE)
    run.causes = run.causes.rename(columns={"conflicts_ms": swapped, swapped: "conflicts_ms"})
    with remembering():
        assert [key for key, row in rows.items() if loses_by_conflicts(run, row, ["epaxos"])] == expected


@pytest.mark.slow
@pytest.mark.parametrize("leaderless", [["epaxos"], ["epaxos", "raft"], []])
def test_having_no_election_explains_a_win_only_if_it_sets_the_winner_apart(leaderless, monkeypatch):
    run = load(REFERENCE)
    monkeypatch.setattr(type(run.recorded), "leaderless", leaderless)
    [answer] = crash_answers(run)
    assert ("election" in answer.text) == (leaderless == ["epaxos"])


@pytest.mark.parametrize(("mode", "condition"), [("log", "through the log"), ("lease", "90 % reads")])
def test_a_verdict_on_reads_names_its_condition(tmp_path, mode, condition):
    manifest = load(run_folder.write(tmp_path)).manifest
    manifest["workload"]["reads"] = 0.9
    manifest["options"] = {"raft": {"reads": mode}, "epaxos": {"reads": "log"}}
    with remembering():
        assert condition in main_answers(ComparisonFolder(tmp_path, manifest))["latency"].text


@pytest.mark.parametrize(
    ("median_ms", "times", "cell"),
    [
        (0, [0, 0, 0], "none in 3 trials"),
        (0, [0, 0, 0, 500, 1900], "none in 3 of 5; max 1.9 s"),
        (0, [0, 0, 0, 500, math.inf], "not recovered in 1 of 5 trials"),
        (5, [0, 5, 5], "median; none in 1 of 3 trials"),
        (5, [4, 5, 6], "median, 3 trials"),
        (math.inf, [0, math.inf, math.inf], "median in 2 of 3 trials"),
    ],
)
def test_a_cell_without_a_p95_counts_the_trials(median_ms, times, cell):
    assert _counted("median", median_ms, times) == cell


def test_the_joint_caveat_has_only_the_parts_that_apply():
    assert joint_caveat(["Disk."]) == ""
    text = joint_caveat(["Disk.", FAILOVER_CAVEAT])
    assert [part in text for part in ("best case", *EPAXOS_CAVEATS.values())] == [False, False, False, True]


@pytest.mark.slow
def test_the_screen_and_the_page_have_one_caveat_on_all_three_metrics():
    print_summary(REFERENCE, Console(file=(out := StringIO()), width=80))
    page = repr(opening(load(REFERENCE)))
    for text in (" ".join(out.getvalue().split()), page):
        assert [text.count(part) for part in ("Real code", *EPAXOS_CAVEATS.values())] == [1] * 4
    assert "not validated" in page
