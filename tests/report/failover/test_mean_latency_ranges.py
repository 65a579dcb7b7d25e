"""The range of a mean latency around a fault ends at the fastest operation."""

import pytest
from fault_rows import crashes, topic_of

import consensus_bench


def test_a_wide_range_ends_at_the_fastest_operation():
    topic = topic_of(crashes("a", [1000] * 2, after_ms=[20.0, 180.0], fastest_ms=12.0))
    [(_, after)] = (row.cells["a"] for row in topic.rows if row.measures[0].key == "mean_before_ms")
    assert (after.value, after.low, after.interval[0]) == (100, 12, 12)


@pytest.mark.slow
@pytest.mark.xslow
def test_no_range_of_a_failover_reaches_below_its_operations(tmp_path):
    sites = ["us-east-1", "us-west-2", "eu-west-1"]
    found = consensus_bench.failover(protocols=["raft"], sites=sites, rate=30, runs=2, jobs=1, out=tmp_path / "run")
    fastest_ms = found.latencies().groupby("site", observed=True)["latency_ms"].min().to_dict()
    fastest_ms["ALL"] = min(fastest_ms.values())

    means = found.estimates.query("measure == 'mean_after_ms' and seeds == 2")
    above_ms = means["low"] - means["site"].map(fastest_ms).astype(float)
    assert {*means["site"]} == {*fastest_ms}
    assert above_ms.min() == pytest.approx(0, abs=1e-3)
