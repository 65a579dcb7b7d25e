"""A comparison shows an outage as ``failover`` does, and its stored gaps stay literal."""

import pandas as pd
import pytest
import run_folder
from comparison_rows import printed

from consensus_bench.folder.latency_tables import FAULTS
from consensus_bench.report.compare.scores import comparison_scores
from consensus_bench.report.compare.summary import setup_lines
from consensus_bench.report.comparison_folder import load


@pytest.mark.slow
@pytest.mark.xslow
def test_the_old_responses_of_a_paused_leader_do_not_end_the_outage(tmp_path):
    """Raft's leader pauses from 2 s to 5 s, and the next one is elected at 7 s."""
    run = load(run_folder.write(tmp_path))
    rows = run.operations
    is_paused = rows["protocol"].eq("raft") & rows["seed"].eq(1) & rows["answered_ns"].between(2e9, 7e9)
    times = ["committed_ns", "executed_ns", "answered_ns"]
    rows.loc[is_paused, times] = 7 * 10**9 + 1
    rows.loc[is_paused & (rows["due_ns"] < 2e9), times] = 5 * 10**9

    of_run = {"protocol": ["raft"], "seed": "1"}
    run.faults = pd.DataFrame(of_run | {"kind": "pause", "start_ms": 2000.0, "end_ms": 5000.0}, columns=FAULTS)
    run.leader_changes = pd.DataFrame(of_run | {"time_s": 7.0})

    assert printed(run)["availability", "outage_ms"] == pytest.approx({"raft": 5000, "epaxos": 0}, abs=50)
    scores = comparison_scores(run).loc["raft"]
    assert [*scores[["outage_ms", "site_outage_ms", "silence_ms"]]] == pytest.approx([5000, 5000, 120], abs=50)


def test_a_comparison_names_a_site_without_operations(tmp_path):
    run = load(run_folder.write(tmp_path))
    assert not any("omit" in line for line in setup_lines(run))
    run.summary.loc[run.summary["site"] == "eu-west-1", ["count", "stuck_share"]] = [0, None]
    assert "omit" in setup_lines(run)[-1]
