"""Builds the runs of a scenario from known latencies."""

import pandas as pd

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.topics.latency_runs import LatencyRuns

HEALTHY = {
    "count": 2000, "in_time_share": 1.0, "unanswered": 0, "given_up": 0, "silence_ms": 50.0, "throughput_ops": 400.0,
    "stuck_share": 0.0,
}  # fmt: skip
CLOSED_LOOP = {"workload": {"clients": 10, "keys": "conflict", "conflict": 2}}


def runs_of(seeds=(1, 2, 3), manifest=None, **protocols):
    """Each protocol has a mean, a p99 and other cells. A list has a value for each seed."""
    rows = []
    for protocol, (mean, p99, *more) in protocols.items():
        cells = HEALTHY | {"mean_ms": mean, "p50_ms": mean, "p99_ms": p99} | dict(*more)
        for index, seed in enumerate(seeds):
            own = {name: value[index] if isinstance(value, list) else value for name, value in cells.items()}
            keys = [(site, metric) for site in ("a", "b", "ALL") for metric in ("commit", "execute")]
            rows += [{"protocol": protocol, "seed": seed, "site": site, "metric": each, **own} for site, each in keys]
    recorded = {
        "protocols": [*protocols], "leaderless": ["epaxos"], "workload": {"rate": 400, "keys": "conflict"},
        "scenario": {"duration": 10, "warmup": 2, "client_timeout_ms": 3000},
    }  # fmt: skip
    return LatencyRuns(pd.DataFrame(rows), Manifest.of(recorded | (manifest or {})))
