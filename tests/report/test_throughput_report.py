"""The scorecard of ``consensus-bench throughput``."""

from __future__ import annotations

import pandas as pd
import pytest
import run_folder

from consensus_bench.report.common.outcomes.caveats import NOT_SATURATED
from consensus_bench.report.throughput import Throughput, next_command


@pytest.mark.parametrize(
    ("epaxos_ops", "raft_limit", "raft_reads", "best", "has_verdict"),
    [
        (1200, "CPU at us-east-1", "log", {(0, 2, 0)}, True),
        (1040, "CPU at us-east-1", "log", set(), True),
        (1200, NOT_SATURATED, "log", set(), True),
        (1200, "CPU at us-east-1", "local", set(), False),
    ],
)
@pytest.mark.slow
def test_only_a_clear_and_comparable_maximum_is_marked(tmp_path, epaxos_ops, raft_limit, raft_reads, best, has_verdict):
    options = {"raft": {"reads": raft_reads}, "epaxos": {}}
    workload = run_folder.manifest((), 1)["workload"] | {"reads": 0.5}
    folder = run_folder.write(tmp_path, kind="throughput", options=options, workload=workload)
    found = {"protocol": ["raft", "epaxos"], "max_throughput_ops": [1000, epaxos_ops]}
    found |= {"bottleneck": [raft_limit, "CPU at eu-west-1"], "cpu_us_per_op": 9, "busiest_cpu_us_per_op": 3}
    found["bottleneck_resource"] = [raft_limit.removesuffix(" at us-east-1"), "CPU"]
    pd.DataFrame(found).to_csv(folder / "throughput.csv", index=False)
    section = Throughput(folder).summary_section()
    assert section.headline[0].best == best
    assert section.text[0].startswith("Not ") != has_verdict
    assert any("stale" in line for line in section.warnings) == (raft_reads == "local")


@pytest.mark.parametrize(
    ("searches", "hosts", "has_winner"),
    [
        ([("raft", 1000, 1000), ("epaxos", 1100, 1700)], {}, True),
        ([("raft", 1000, 1000), ("epaxos", 1020, 1700)], {}, False),
        ([("raft", 800, 800), ("raft", 1200, 1200), ("epaxos", 1240, 1240)], {}, False),
        ([("raft", 1000, 1000), ("epaxos", 1240, 1240)], {"epaxos": {"library": "batches by itself"}}, False),
    ],
)
def test_a_lead_must_survive_the_seeds_and_the_fitted_cost(tmp_path, searches, hosts, has_winner):
    folder = run_folder.write(tmp_path, kind="throughput", code={"hosts": hosts})
    found = {"protocol": ["raft", "epaxos"], "max_throughput_ops": [1000, 1240], "bottleneck": "CPU at us-east-1"}
    pd.DataFrame(found | {"cpu_us_per_op": 9, "busiest_cpu_us_per_op": 3}).to_csv(
        folder / "throughput.csv", index=False
    )
    ranges = pd.DataFrame(searches, columns=["protocol", "low_ops", "high_ops"])
    ranges.assign(max_throughput_ops=ranges["low_ops"]).to_csv(folder / "capacity.csv", index=False)
    assert Throughput(folder).summary_section().headline[0].best == ({(0, 2, 0)} if has_winner else set())


@pytest.mark.parametrize(("raft_median_ms", "means"), [(74, [170, 190]), (200, [])])
def test_the_mean_is_added_if_the_medians_compare_differently(tmp_path, raft_median_ms, means):
    folder = run_folder.write(tmp_path, kind="throughput")
    protocols = {"protocol": ["raft", "epaxos"]}
    found = {"max_throughput_ops": 1000, "bottleneck": "CPU", "cpu_us_per_op": 9, "busiest_cpu_us_per_op": 3}
    pd.DataFrame(protocols | found).to_csv(folder / "throughput.csv", index=False)
    level = {"seed": 1, "offered_ops": 850, "count": 10_000, "throughput_ops": 850, "p99_ms": 300}
    latencies = {"mean_ms": [170, 190], "p50_ms": [raft_median_ms, 224]}
    pd.DataFrame(protocols | level | latencies).to_csv(folder / "load.csv", index=False)
    assert [*Throughput(folder).scores.get("mean_ms", [])] == means


@pytest.mark.parametrize(
    ("given", "resource", "last_word"),
    [
        ({}, "CPU", "batch_size=100"),
        ({"raft": {"batch_size": 10}}, "CPU", "thrifty=true"),
        ({"*": {"batch_size": 1, "thrifty": False}}, "CPU", "--details"),
        ({}, "network", "--details"),
        ({}, "latency target", "--details"),
    ],
)
def test_the_next_command_relieves_the_bottleneck_and_overrides_no_option(tmp_path, given, resource, last_word):
    options = {"raft": given.get("raft", {}), "epaxos": {"batch_size": 1, "thrifty": False}}
    scenario = run_folder.manifest((), 1)["scenario"] | {"options": given}
    folder = run_folder.write(tmp_path, kind="throughput", options=options, scenario=scenario)
    found = {"protocol": [*options], "max_throughput_ops": 1000, "bottleneck": resource}
    pd.DataFrame(found).to_csv(folder / "throughput.csv", index=False)
    assert next_command(folder).split()[-1] == last_word
