"""If EPaxos* loses with three replicas, the screen names the original rules, which have no slow path there."""

import pytest

import consensus_bench
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.ranking import Verdict
from consensus_bench.report.topics.real_code import variant_caveats


@pytest.mark.parametrize(
    ("sites", "rules", "fast_share", "winner", "is_stated"),
    [
        ("abc", "star", 0.6, "raft", True),
        ("abc", "star", 0.995, "raft", False),
        ("abc", "star", 0.6, "epaxos", False),
        ("abc", "star", 0.6, None, False),
        ("abc", "sosp13", 0.6, "raft", False),
        ("abcde", "star", 0.6, "raft", False),
    ],
)
def test_the_caveat(sites, rules, fast_share, winner, is_stated):
    options = {"epaxos": {"rules": rules, "execution_order": "pairwise"}}
    manifest = Manifest(protocols=["raft", "epaxos"], sites=[*sites], options=options)
    found = Verdict("win", (winner,), {}) if winner else Verdict("not ranked", ("raft", "epaxos"), {})
    assert bool([*variant_caveats(manifest, found, {"epaxos": fast_share})]) == is_stated


@pytest.mark.slow
@pytest.mark.parametrize(("rules", "is_always_fast"), [("star", False), ("sosp13", True)])
def test_only_the_original_rules_have_no_slow_path_with_three_replicas(rules, is_always_fast, tmp_path):
    result = consensus_bench.compare(
        protocols="epaxos", options={"rules": rules}, sites="Virginia,Ohio,Oregon", conflict=100, rate=100,
        duration=3, runs=1, no_sweeps=True, jobs=1, out=tmp_path,
    )  # fmt: skip
    assert result.latencies()["path"].eq("fast").all() == is_always_fast
