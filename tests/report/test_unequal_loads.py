"""A protocol does not lose through an overload that only its own higher load causes."""

import json
import math
from itertools import product

import pandas as pd
import pytest
import run_folder
from text_checks import numbers

from consensus_bench.experiments.runs.typed_manifest import Manifest
from consensus_bench.report.answers.latency import load_notes
from consensus_bench.report.common.outcomes.verdicts import sets_own_load
from consensus_bench.report.compare.samples.workloads import decided_workloads
from consensus_bench.report.compare.text.circumstances import circumstances
from consensus_bench.report.compare.text.lead_limits import lead_limits
from consensus_bench.report.compare.text.rows import score_rows
from consensus_bench.report.load import ComparisonFolder
from consensus_bench.report.memo import remembering
from consensus_bench.report.study.values import StudyValues
from consensus_bench.report.winners.latency import Latencies, Standing, availability_tiers, decide_latency

LOADS = {"raft": 311.2, "epaxos": 445.0}
SHARES = {"raft": 1.0, "epaxos": 0.9}
MANIFEST = run_folder.manifest(("raft", "epaxos"), 2) | {"leaderless": ["epaxos"]}


def latencies(name, raft, epaxos):
    ms = {"raft": raft, "epaxos": epaxos}
    return Latencies(name, ms, {protocol: dict.fromkeys((1, 2, 3), each) for protocol, each in ms.items()})


@pytest.mark.parametrize(
    ("mean", "tail", "overload", "usual"),
    [
        (120, 220, {"availability": SHARES}, "win"),
        (math.inf, math.inf, {}, "win"),
        (120, math.inf, {}, "trade-off"),
        (120, 800, {"lagging": ["epaxos"]}, "trade-off"),
    ],
)
def test_a_loss_counts_unless_the_load_was_clearly_higher(mean, tail, overload, usual):
    statistics = latencies("mean", 190, mean), latencies("p99", 330, tail)
    decision = decide_latency(*statistics, Standing(loads=LOADS, **overload))
    assert (decision.kind, decision.left_out) == ("not ranked", {"epaxos": "higher load"})
    assert numbers(load_notes(decision)[0].advice) == [311]
    for ops in (200, 311.2, 340):
        assert decide_latency(*statistics, Standing(loads=LOADS | {"epaxos": ops}, **overload)).kind == usual


@pytest.mark.parametrize(("tail", "lagging", "kind"), [(800, [], "trade-off"), (220, ["epaxos"], "win")])
def test_a_verdict_stands_without_an_overload_or_without_a_loss(tail, lagging, kind):
    standing = Standing(loads=LOADS, lagging=lagging)
    assert decide_latency(latencies("mean", 190, 120), latencies("p99", 330, tail), standing).kind == kind


def test_availability_is_ranked_only_if_elections_may_explain_it():
    assert not availability_tiers(Standing(availability=SHARES, loads=LOADS))
    assert availability_tiers(Standing(availability=SHARES, loads=LOADS, reelected=["epaxos"]))


@pytest.mark.parametrize(
    ("part", "change"),
    [
        ("workload", {"rate": 300}),
        ("workload", {"keys": "trace"}),
        ("scenario", {"faults": [{"kind": "crash"}]}),
        ("scenario", {"nemesis": {}}),
        ("scenario", {"leader": "none"}),
    ],
)
def test_only_an_undisturbed_closed_loop_sets_its_load(part, change):
    assert sets_own_load(Manifest.of(MANIFEST))
    assert not sets_own_load(Manifest.of(MANIFEST | {part: MANIFEST[part] | change}))


def comparison(folder, behind, **workload):
    """EPaxos has the higher latency, and the higher load."""
    run = ComparisonFolder(run_folder.write(folder), MANIFEST | {"workload": MANIFEST["workload"] | workload})
    run.summary["throughput_ops"] = run.summary["protocol"].map(LOADS)
    run.resources["falls_behind"] = run.resources["protocol"].eq(behind).astype(int)
    run.operations = run.operations[:0]
    return run


@pytest.mark.parametrize(
    ("behind", "rate", "is_ranked"),
    [("epaxos", 0, False), ("epaxos", 300, True), pytest.param("raft", 0, True, marks=pytest.mark.slow)],
)
@remembering()
def test_a_comparison_applies_the_rule_to_its_hot_key_row_and_its_sweep(behind, rate, is_ranked, tmp_path):
    run = comparison(tmp_path, behind, rate=rate)
    rows = [(name, "hot_key", seed, LOADS[name], 25) for name, seed in product(LOADS, ("1", "2", "ALL"))]
    run.workloads = pd.DataFrame(rows, columns="protocol workload seed sites_mean_ms conflict_percent".split())
    run.conflict.loc[run.conflict["protocol"].eq("epaxos"), "mean_ms"] *= 2
    assert [bool(decision.winners) for _, decision in decided_workloads(run)] == [is_ranked] * 2
    assert (lead_limits(run, ["epaxos"]).mean_conflict is not None) == is_ranked


@pytest.mark.parametrize(
    ("behind", "conflict", "marked"),
    [
        ("epaxos", 2, ["epaxos"]),
        pytest.param("epaxos", 0, [], marks=pytest.mark.slow),
        pytest.param("raft", 2, [], marks=pytest.mark.slow),
    ],
)
@remembering()
def test_a_mean_is_uncertain_if_clients_wait_for_a_lagging_replica(behind, conflict, marked, tmp_path):
    run = comparison(tmp_path, behind, conflict=conflict)
    rows = {row.key: row for row in score_rows(run)}
    for cells in (rows["execute_mean_ms"].cells, rows["execute_p99_ms"].pair[1]):
        assert [name for name, cell in cells.items() if cell.startswith("~")] == marked
    assert len(circumstances(run)) == len(marked)


@pytest.mark.parametrize(
    ("workload", "is_shared"),
    [
        ({"keys": "latest", "inserts": True, "reads": 0.95}, True),
        ({"keys": "latest", "inserts": True}, False),
        ({"keys": "zipf"}, True),
        ({"keys": "zipf", "locality": 100}, False),
    ],
)
def test_a_saved_run_knows_whether_its_sites_share_keys(workload, is_shared):
    assert Manifest.of(MANIFEST | {"workload": workload}).workload.shares_keys == is_shared


def test_a_study_applies_the_rule_to_each_combination(tmp_path):
    cases = product((0, 300), LOADS, ("a", "ALL"))
    rows = [(rate, name, 1, site, "execute", 100.0, SHARES[name], LOADS[name]) for rate, name, site in cases]
    columns = "rate protocol seed site metric mean_ms in_time_share throughput_ops".split()
    (tmp_path / "results").mkdir()
    pd.DataFrame(rows, columns=columns).to_parquet(tmp_path / "results" / "1-of-1.parquet")
    combinations = [{"where": {"rate": rate}, "setup": {"workload": {"rate": rate}}} for rate in (0, 300)]
    setup = MANIFEST | {"workload": {}, "combinations": combinations}
    manifest = MANIFEST | {"kind": "study", "scenario": {}, "violations": [], "undecided": [], "setup": setup}
    (tmp_path / "manifest.json").write_text(json.dumps(manifest))
    assert [each.winners for each in StudyValues(tmp_path).decisions.values()] == [(), ("raft",)]
