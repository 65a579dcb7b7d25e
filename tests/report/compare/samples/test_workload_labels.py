"""Each row of the scorecard is labelled as the workload that it measured."""

from typing import get_args

import pandas as pd
import pytest
import run_folder

from consensus_bench.experiments.comparison.workloads import WorkloadName
from consensus_bench.report.compare.latency import workload_rows
from consensus_bench.report.compare.page.latency import choices_tables
from consensus_bench.report.comparison_folder import load


def with_workloads(folder, names):
    run = load(run_folder.write(folder))
    values = {"sites_mean_ms": 70.0, "conflict_percent": 25.0, "read_percent": 90.0, "reads": "lease", "leader": ""}
    run.workloads = pd.DataFrame(
        {"protocol": protocol, "workload": name, "seed": seed, "offered_ops": 4000.0, **values}
        for protocol in run.protocols
        for name in names
        for seed in ("1", "ALL")
    )
    return run


def test_every_workload_has_a_label_of_its_own(tmp_path):
    names = get_args(WorkloadName)
    labels = {each.condition: each.label for each in workload_rows(with_workloads(tmp_path, names))}
    assert len({labels[name] for name in names}) == len(names)
    assert [name for name in names if name in labels[name]] == []


def test_an_unknown_workload_is_not_labelled_as_reads(tmp_path):
    run = with_workloads(tmp_path, ["large_values"])
    row = workload_rows(run)[-1]
    assert "large_values" in row.label and "reads" not in row.label + row.phrase
    assert choices_tables(run) == []


@pytest.mark.parametrize(
    ("count", "read_percent", "is_shown"), [(590, 95, False), (610, 95, True), (29, 0, False), (30, 100, True)]
)
def test_a_row_needs_thirty_writes(count, read_percent, is_shown, tmp_path) -> None:
    run = load(run_folder.write(tmp_path))
    rows = [(name, seed, n) for name, n in (("raft", count), ("epaxos", 5000)) for seed in ("1", "ALL")]
    times = dict.fromkeys(["sites_mean_ms", "sites_p90_ms", "sites_p99_ms"], 9.0)
    run.workloads = pd.DataFrame(rows, columns=["protocol", "seed", "count"]).assign(
        workload="best_reads", read_percent=read_percent, reads="lease", leader="", **times
    )
    assert ("best_reads" in [row.condition for row in workload_rows(run)]) == bool(choices_tables(run)) == is_shown
