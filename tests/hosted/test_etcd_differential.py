"""``raft-etcd`` agrees with etcd's own Raft library. docs/validation.md lists the differences that remain."""

from __future__ import annotations

import pandas as pd
import pytest

import consensus_bench

MODEL, LIBRARY = "raft-etcd", "lib-etcd-raft"

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("load", "latency_ms", "messages"),
    [({"rate": 100}, 1, 0.1), ({"clients": 10}, 1, 0.05), ({"clients": 2, "read_percent": 100}, 1.5, 0.2)],
    ids=["open loop", "closed loop", "reads"],
)
def test_latency_by_site_and_messages_per_operation(library, tmp_path, load, latency_ms, messages):
    result = consensus_bench.compare(
        protocols=[MODEL, library(LIBRARY)], runs=1, duration=5, no_sweeps=True, jobs=1, out=tmp_path, **load
    )
    assert result.ok
    rows = pd.read_csv(tmp_path / "summary.csv").query("seed == 'ALL' and site != 'ALL' and metric == 'execute'")
    medians = rows.pivot(index="site", columns="protocol", values="p50_ms")
    assert len(medians) == 5
    assert dict(medians[MODEL]) == pytest.approx(dict(medians[LIBRARY]), abs=latency_ms)
    sent = pd.read_csv(tmp_path / "costs.csv").groupby("protocol")["messages_per_commit"].mean()
    assert sent[MODEL] == pytest.approx(sent[LIBRARY], rel=messages)


@pytest.mark.parametrize("fault", ["crash-leader", "pause-leader", "partition:leader|replicas", "deaf-leader"])
def test_downtime_under_a_leader_fault(library, tmp_path, fault):
    """With 30 trials, the difference between two medians has a standard error of about 5 %."""
    result = consensus_bench.failover(
        protocols=[MODEL, library(LIBRARY)], sites=["Virginia", "Oregon", "Dublin"], faults=[fault], rate=10,
        client_timeout=1000, warmup=0.5, at=1, duration=6, runs=30, jobs=1, out=tmp_path,
    )  # fmt: skip
    assert result.ok
    rows = pd.read_csv(tmp_path / "summary.csv").query("site == 'ALL' and metric == 'unavailable'")
    downtime = rows.set_index("protocol")["median_ms"]
    assert downtime[MODEL] == pytest.approx(downtime[LIBRARY], rel=0.15)
