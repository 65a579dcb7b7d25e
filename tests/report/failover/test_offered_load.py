"""The offered load of a timeline counts every attempt."""

import numpy as np
import pytest
from operation_tables import MS, every, observed, operations, window

import consensus_bench
from consensus_bench.folder.typed_manifest import RecordedScenario
from consensus_bench.report.common.drawing.chart_data import stated
from consensus_bench.report.failover import timeline
from consensus_bench.report.failover.attempts import attempt_times_ns
from consensus_bench.report.failover.operations import StoredTrial


def test_retries_follow_the_timeout_but_not_the_end():
    rows = operations([0, 10, 20], [250, 40, None], failed=[None, None, 220], attempts=[3, 2, 2])
    found = attempt_times_ns(rows, RecordedScenario(client_timeout_ms=100))
    assert sorted(found / MS) == [0, 10, 20, 40, 100, 120, 200]


def test_pauses_delay_the_retries():
    rows = every(1, 0, 1000, 10_000, attempts=3)
    found = attempt_times_ns(rows, RecordedScenario(client_timeout_ms=100, retry_backoff_ms=400))
    delays_ms = (found.reshape(3, -1) - rows.due_ns).mean(axis=1) / MS
    assert delays_ms == pytest.approx([0, 100 + 400, 200 + 400 + 800], rel=0.03)


@pytest.mark.slow
def test_without_a_cluster_two_retries_triple_the_offered_load(tmp_path):
    result = consensus_bench.failover(
        protocols="raft", sites="Virginia:3", faults="crash:all", at=2, duration=6, rate=400, runs=1, jobs=1,
        retries=2, client_timeout=200, out=tmp_path,
    )  # fmt: skip
    series = {each.label: each.marks for each in stated(result.plot("timeline"))}

    def level(label, start_s, end_s):
        return np.mean([mark.y for mark in series[label] if start_s < mark.x <= end_s])

    offered = "Raft, offered, with retries"
    assert (level("Raft", -1, 0), level(offered, -1, 0)) == pytest.approx((400, 400), rel=0.15)
    assert (level("Raft", 2, 3), level(offered, 2, 3)) == pytest.approx((0, 1200), rel=0.15)


def test_failures_raise_the_latency_of_their_bin_and_are_no_goodput():
    rows = operations([100, 200, 300, 1100, 1200], [110, 220, 330, 1110, None], failed=[None] * 4 + [1205])
    trial = StoredTrial("raft", "1", rows, observed(window(0, 2000), 0, open_loop=True))
    bins = timeline._bins_of(trial, np.arange(3.0), (), RecordedScenario())
    assert bins[["ops", "offered_ops", "max_ms"]].to_numpy().tolist() == [[3, 3, 30], [1, 2, np.inf]]
