"""A cluster that keeps going down is ranked by its time down, and passes no limit on one outage."""

import json
import shutil

import numpy as np
import pandas as pd
import pytest
from edited_folders import editable_copy

import consensus_bench
from consensus_bench.report.common.outcomes.impact import whole_trials
from consensus_bench.report.failover.charts import draw_timeline
from consensus_bench.report.failover.results import FailoverResults

DEAF = "partition:replicas>Oregon"
CLUSTER = {
    "sites": ["Virginia", "Ohio", "Oregon"], "leader": "Virginia", "client_sites": ["Virginia", "Ohio"], "rate": 50,
    "protocols": ["raft"], "set": ["pre_vote=false", "check_quorum=false"], "runs": 1, "jobs": 1,
}  # fmt: skip


def trials(protocol, outages, total_ms, end_state, site="ALL", lost_replica=0):
    """Six trials of 20 s after the fault."""
    times = {"total_downtime_ms": [total_ms + 10 * seed for seed in range(6)], "down_share": total_ms / 20_000}
    rows = {"protocol": protocol, "seed": range(6), "site": site, "lost_replica": lost_replica, "outages": outages}
    return pd.DataFrame(rows | times | {"end_state": end_state})


def test_all_sites_count_if_the_fault_spares_none_under_some_protocol():
    everywhere = [trials("raft", 4, 6000, "unstable", site, int(site != "ALL")) for site in ("A", "B", "ALL")]
    at_one_site = [trials("epaxos", 0, 0, "recovered", site) for site in ("B", "ALL")]
    rows = pd.concat([*everywhere, *at_one_site, trials("epaxos", 5, 9000, "unstable", "A", 1)], ignore_index=True)
    compared = whole_trials(rows).groupby("protocol").first()
    assert compared[["outages", "end_state"]].values.tolist() == [[5, "unstable"], [4, "unstable"]]


@pytest.fixture(scope="module")
def deposed(tmp_path_factory):
    limits = ["downtime_ms=5000", "total_downtime_ms=30000", "outages=2"]
    return consensus_bench.failover(
        **CLUSTER, faults=[DEAF], duration=30, limit=limits, out=tmp_path_factory.mktemp("f")
    )


@pytest.mark.slow
def test_the_outages_are_the_gaps_in_the_stored_operations(deposed):
    [row] = FailoverResults(deposed.folder).failover.query("site == 'us-east-2'").itertuples()
    operations = pd.read_parquet(deposed.folder / "operations.parquet").query("site == 'us-east-2'")
    gaps_s = np.diff(np.sort(operations["answered_ns"].dropna().clip(upper=30e9))) / 1e9
    assert row.outages == (gaps_s > 0.6).sum() >= 5
    assert row.total_downtime_ms == pytest.approx(1000 * gaps_s[gaps_s > 0.6].sum(), rel=0.05)
    assert row.end_state == "unstable"


@pytest.mark.slow
def test_only_a_limit_on_all_outages_can_pass(deposed):
    verdicts = {each.measure: each.verdict for each in deposed.limits}
    assert verdicts == {"downtime_ms": "exceeded", "total_downtime_ms": "passed", "outages": "exceeded"}


@pytest.mark.slow
def test_compare_and_failover_count_the_same_elections(deposed, tmp_path):
    run = FailoverResults(deposed.folder)
    fault = f"{DEAF}@{run.fault_starts_ms(run.faults[0]).iloc[0]:.6f}ms"
    given = {"faults": [fault], "duration": 30, "warmup": run.recorded.scenario.warmup, "no_sweeps": True}
    compared = consensus_bench.compare(**CLUSTER, **given, out=tmp_path)
    elections = pd.read_csv(compared.folder / "leaders.csv")
    assert run.failover["leader_changes"].iloc[0] == len(elections) == len(run.leaders) - 1
    assert elections["site"].eq(elections["site"].shift()).any(), "a leader is elected again"


@pytest.mark.slow
def test_the_timeline_has_a_bar_for_each_term_if_the_folder_has_them(deposed, tmp_path):
    def bars(folder):
        run = FailoverResults(folder)
        figure = draw_timeline(run, run.faults[0])
        return [bar for axes in figure.axes[2:-1] for bar in axes.containers]  # between the latency and the faults

    assert len(bars(deposed.folder)) == len(FailoverResults(deposed.folder).leaders)
    shutil.copytree(deposed.folder, tmp_path / "copy", ignore=shutil.ignore_patterns("leaders.csv"))
    assert bars(tmp_path / "copy") == []


@pytest.mark.slow
def test_a_trial_does_not_end_between_two_elections_that_are_far_apart(tmp_path):
    result = consensus_bench.failover(**CLUSTER, faults=[DEAF], election_timeout="5000,10000", out=tmp_path)
    assert FailoverResults(result.folder).failover["outages"].min() >= 2


@pytest.mark.slow
def test_a_study_ranks_by_the_same_downtime(deposed, tmp_path):
    given = {"kind": "failover", "faults": [DEAF], "duration": 30, "vary": {"size": [16]}}
    [answer] = consensus_bench.study(**CLUSTER, **given, out=tmp_path).winners
    assert answer["values"]["median"] == pytest.approx(deposed.winners[0]["values"]["median"])


@pytest.mark.slow
def test_groups_that_keep_going_down_pass_no_limit_on_their_longest_wait(tmp_path):
    given = CLUSTER | {"protocols": ["raft+groups"], "groups": 2, "limit": ["longest_wait_ms=20000"]}
    [verdict] = consensus_bench.failover(**given, faults=[DEAF], out=tmp_path).limits
    assert verdict.verdict == "exceeded" and verdict.value < 20_000


@pytest.mark.slow
@pytest.mark.parametrize(("fault", "short"), [("crash-leader", set()), ("disk-stall-leader", {"downtime_ms"})])
def test_diff_leaves_out_what_an_older_folder_measured_otherwise(fault, short, tmp_path):
    given = {"protocols": ["raft"], "runs": 1, "jobs": 1, "faults": [fault]}
    new = consensus_bench.failover(**given, out=tmp_path / "new").folder
    old = editable_copy(new, tmp_path / "old")
    manifest = json.loads((old / "manifest.json").read_bytes())
    manifest["definitions"] = {"leader_changes": "without re-elections", "short_outages": "by gaps"}
    (old / "manifest.json").write_text(json.dumps(manifest), encoding="utf-8")
    assert {*consensus_bench.diff(old, new).redefined} - {"other_sites_ms"} == {"leader_changes", *short}
