"""The scorecard of ``consensus-bench throughput``."""

from __future__ import annotations

import pandas as pd
import pytest
import run_folder

from consensus_bench.report.common.caveats import NOT_SATURATED
from consensus_bench.report.throughput import Throughput


@pytest.mark.parametrize(
    ("epaxos_ops", "raft_limit", "raft_reads", "best", "is_ranked"),
    [
        (1200, "CPU at us-east-1", "log", {(0, 2, 0)}, True),
        (1040, "CPU at us-east-1", "log", set(), True),
        (1200, NOT_SATURATED, "log", set(), False),
        (1200, "CPU at us-east-1", "local", set(), False),
    ],
)
def test_only_a_clear_and_comparable_maximum_is_marked(tmp_path, epaxos_ops, raft_limit, raft_reads, best, is_ranked):
    options = {"raft": {"reads": raft_reads}, "epaxos": {}}
    workload = run_folder.manifest((), 1)["workload"] | {"reads": 0.5}
    folder = run_folder.write(tmp_path, kind="throughput", options=options, workload=workload)
    found = {"protocol": ["raft", "epaxos"], "max_throughput_ops": [1000, epaxos_ops]}
    found |= {"bottleneck": [raft_limit, "CPU at eu-west-1"], "cpu_us_per_op": 9, "busiest_cpu_us_per_op": 3}
    pd.DataFrame(found).to_csv(folder / "throughput.csv", index=False)
    section = Throughput(folder).summary_section()
    assert section.headline[0].best == best
    assert any(line.startswith("EPaxos") for line in section.text) == is_ranked
    assert any("stale" in line for line in section.text) == (raft_reads == "local")
