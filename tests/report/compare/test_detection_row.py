"""A comparison's details give every protocol's time to detect the crash, also without an election."""

from pathlib import Path

import pytest

from consensus_bench import load
from consensus_bench.report.compare.failover import other_failover_topics
from consensus_bench.report.tidy import tidy_frame

REFERENCE = Path(__file__).parents[3] / "results/reference"


@pytest.mark.slow
def test_the_hot_key_has_each_protocols_time_to_detect():
    run = load(REFERENCE)
    rows = tidy_frame(other_failover_topics(run)).query("measure == 'detect_p50_ms'")
    medians = run.crash_trials.groupby(["protocol", "metric"])["detect_ms"].median()
    expected = {name: medians[name, "failover_other_sites_ms"] for name in ("multi-paxos", "raft")}
    expected["epaxos"] = medians["epaxos", "failover_contended_ms"]

    assert {*rows["condition"]} == {"stopped_key"}
    assert dict(zip(rows["protocol"], rows["value"], strict=True)) == pytest.approx(expected)
    assert expected["epaxos"] > expected["raft"] + 200
