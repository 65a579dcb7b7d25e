"""The latency breakdown recovers known delays."""

from pathlib import Path

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

import consensus_bench
from consensus_bench.measure.metrics.breakdown import breakdown


def test_each_cause_gets_its_delay() -> None:
    commit = np.array([52.0] * 8 + [112.0, 112.0, 1.0])
    execute = commit + np.array([0.0] * 9 + [30.0, 0.0])
    parts = {ms: breakdown(ms, 50, commit, execute, commit > 100) for ms in (1, 52, 112, 142)}
    assert parts[1] == (1, 0, 0, 0), "a local read"
    assert parts[52] == pytest.approx((50, 2, 0, 0))
    assert parts[112] == pytest.approx((50, 2, 60, 0))
    assert parts[142] == pytest.approx((50, 2, 60, 30))


@pytest.mark.slow
@given(st.lists(st.tuples(st.integers(0, 300), st.integers(0, 300), st.booleans()), min_size=1), st.integers(0, 300))
def test_the_parts_add_up(operations: list[tuple[int, int, bool]], minimum: int) -> None:
    commit, wait, slow = map(np.array, zip(*operations, strict=True))
    median = float(np.median(commit + wait))
    parts = breakdown(median, minimum, commit, commit + wait, slow)
    assert min(parts) >= 0
    assert sum(parts) == pytest.approx(median)


@pytest.mark.slow
def test_without_overhead_only_conflicts_add_to_the_network_minimum(tmp_path: Path) -> None:
    run = consensus_bench.compare(
        protocols=["raft", "epaxos"], profile="zero", jitter="none", workload={"conflict": 25, "clients": 4}, seeds=1,
        duration=6, load_rates=[], conflict_levels=[], out=tmp_path, jobs=1,
    )  # fmt: skip
    raft, epaxos = (run.breakdown[run.breakdown["protocol"] == name] for name in run.protocols)
    assert len(raft) == len(epaxos) == 10
    assert raft["network_ms"].tolist() == pytest.approx(raft["total_ms"].tolist(), abs=0.01)
    assert epaxos["queueing_ms"].max() < 0.01
    assert min(epaxos["slow_path_ms"].max(), epaxos["dependencies_ms"].max()) > 30
