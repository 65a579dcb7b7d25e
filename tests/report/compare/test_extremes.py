"""The rows of the longest gaps and of a sweep's peak are bold only if the seeds confirm the lead."""

import pandas as pd
import pytest
import run_folder
from checking_helpers import slow_if

from consensus_bench.report import load
from consensus_bench.report.compare.samples.extremes import outage_decision, peak_decision
from consensus_bench.report.compare.samples.workloads import decided_workloads
from consensus_bench.report.compare.text.conclusions import seed_notes
from consensus_bench.report.compare.text.rows import score_rows


def leaders(run, key):
    return next(row.leaders for row in score_rows(run) if row.key == key)


@pytest.mark.parametrize(
    ("raft", "epaxos", "unanswered", "bold"),
    [
        ([1600, 1500], [2100, 2000], 0, ()),
        ([1600, 1500], [2700, 3000], 0, ("raft",)),
        slow_if(True, [1600, 1500], [1500, 9000], 0, ()),
        slow_if(True, [1600, 1500], [2700, 3000], 1, ()),
    ],
)
def test_the_longest_gap(raft, epaxos, unanswered, bold, tmp_path):
    run = load(run_folder.write(tmp_path))
    rows = run.summary
    for name, gaps in {"raft": raft, "epaxos": epaxos}.items():
        by_seed = {"1": gaps[0], "2": gaps[1], "ALL": max(gaps)}
        rows.loc[rows["protocol"] == name, "silence_ms"] = rows["seed"].astype(str).map(by_seed)
    rows["unanswered"] = unanswered
    assert leaders(run, "silence_ms") == leaders(run, "site_silence_ms") == bold


@pytest.mark.parametrize(("worst_ms", "winners"), [(2999, ("raft",)), (3001, ())])
def test_the_longer_wait_is_never_bold(worst_ms, winners, tmp_path):
    run = load(run_folder.write(tmp_path))
    waits = [(name, seed, ms * 1e6) for name, ms in (("raft", 1000), ("epaxos", 3000)) for seed in range(12)]
    run.operations = pd.DataFrame(waits, columns=["protocol", "seed", "answered_ns"]).assign(due_ns=0, measured=True)
    assert outage_decision(run, "longest_wait_ms", {"raft": worst_ms, "epaxos": 3000}).winners == winners


@pytest.mark.parametrize(("raft", "kind"), [([4401, 4800], "win"), ([4399, 4800], "uncertain"), ([4000, 4100], "tie")])
def test_the_peak_of_a_sweep(raft, kind, tmp_path):
    run = load(run_folder.write(tmp_path))
    levels = pd.concat([run.load.assign(seed=seed) for seed in (1, 2)], ignore_index=True)
    levels.loc[(levels["protocol"] == "raft") & (levels["offered_ops"] == 5000), "throughput_ops"] = raft
    run.load = levels

    decision = peak_decision(run)
    assert (decision.kind, decision.values["peak"]) == (kind, {"raft": max(raft), "epaxos": 4000})
    assert leaders(run, "peak_ops") == (("raft",) if kind == "win" else ())


@pytest.mark.parametrize(("elected", "winners"), [(["raft"], ("raft",)), (["raft", "multi-paxos"], ())])
def test_one_seed_with_elections(elected, winners, tmp_path):
    run = load(run_folder.write(tmp_path, ("raft", "multi-paxos"), seeds=1))
    run.leader_changes = pd.DataFrame({"protocol": elected, "seed": 1, "time_s": 5.0, "site": "eu-west-1"})
    [(_, decision)] = decided_workloads(run)
    assert decision.winners == winners
    assert ("--runs" in seed_notes(run)[0]) == (not winners)
