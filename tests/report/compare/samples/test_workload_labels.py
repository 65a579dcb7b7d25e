"""Each row of the scorecard is labelled as the workload that it measured."""

from typing import get_args

import pandas as pd
import run_folder

from consensus_bench.experiments.comparison.workloads import WorkloadName
from consensus_bench.report import load
from consensus_bench.report.compare.samples.workloads import by_workload, choices_tables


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
    labels = {each.key: each.label for each in by_workload(with_workloads(tmp_path, names))}
    assert len({labels[name] for name in names}) == len(names)
    assert [name for name in names if name in labels[name]] == []


def test_an_unknown_workload_is_not_labelled_as_reads(tmp_path):
    run = with_workloads(tmp_path, ["large_values"])
    row = by_workload(run)[-1]
    assert "large_values" in row.label and "reads" not in row.label + row.phrase
    assert choices_tables(run) == []
