"""A row or column that says nothing new is not printed, but stays in the scores. known_runs.py explains the values."""

import json

import known_runs as known
import pytest
from checking_helpers import slow_if
from comparison_rows import lines
from released import unpack

from consensus_bench.report.compare.plots.over_time import before_and_after
from consensus_bench.report.failover.results import FailoverResults
from consensus_bench.report.failover.summary import fault_topic
from consensus_bench.report.topics.real_code import FAILOVER_CAVEAT


@pytest.mark.parametrize(
    ("earlier", "is_printed"),
    [((), False), slow_if(True, ("mean_ms", "sites_mean_ms"), True), slow_if(True, ("p99_ms", "sites_p99_ms"), True)],
)
def test_the_commit_latency_is_printed_if_one_protocol_commits_earlier(tmp_path, earlier, is_printed):
    def edit(frames):
        summary = frames["summary"]
        is_commit = summary["metric"] == "commit"
        summary.loc[is_commit, [*summary.filter(regex="(mean|p[0-9]+|max)_ms$")]] -= known.METRIC["commit"]
        summary.loc[is_commit & (summary["protocol"] == "epaxos"), [*earlier]] -= 1

    run = known.write(tmp_path, (known.summary, known.bounds), edit)
    assert ("commit only" in lines(run)) == is_printed
    assert run.scores.loc["raft", "commit_mean_ms"] == 213


@pytest.mark.parametrize(
    ("start_ms", "end_ms", "periods"),
    [(3000, 3500, ["before", "after"]), (3000, 10**6, ["before"]), (0, 3500, ["after"]), (0, 10**6, [])],
)
def test_a_period_without_operations_has_no_column(tmp_path, start_ms, end_ms, periods):
    run = known.write(tmp_path, (known.summary, known.operations))
    faults = known.table(known.faults).astype({"seed": str}).assign(start_ms=start_ms, end_ms=end_ms)
    table = before_and_after(run, faults)
    assert table.columns[2:] == periods
    assert {len(row) for row in table.rows} == {2 + len(periods)}


@pytest.mark.parametrize(("stall_ms", "count"), [(0, 0), slow_if(True, 1900, 1)])
def test_real_epaxos_is_mentioned_only_if_a_key_stalled(tmp_path, stall_ms, count):
    path = unpack("0.11.0", "failover", tmp_path) / "manifest.json"
    manifest = json.loads(path.read_bytes())
    manifest["options"]["raft"] |= {"execution_order": "pairwise", "rules": "epaxos-star"}
    manifest["scenario"]["workload"]["conflict"] = 2
    path.write_text(json.dumps(manifest))

    run = FailoverResults(path.parent)
    run.trials[["downtime_ms", "other_sites_ms", "key_stall_ms"]] = 0.0
    run.trials.loc[run.trials["seed"] == run.trials["seed"].max(), "key_stall_ms"] = stall_ms
    assert fault_topic(run, run.faults[0]).notes.count(FAILOVER_CAVEAT) == count
