"""The README's errors by protocol are no kinder than the comparisons that they pool."""

import pandas as pd
import pytest

from tools.results import accuracy
from tools.results.pages import RESULTS


@pytest.mark.parametrize(
    ("errors", "cell"),
    [
        ([0.02, -0.4, 0.1], "median 10 %, worst 40 % (3 values)"),
        ([-0.05, 0.05], "median 5 %, worst 5 % (2 values)"),
        ([0.001, -0.002, 0.03], "median under 1 %, worst 3 % (3 values)"),
        ([0.1, None], "10 % (2 values, 1 without a result)"),
        ([None], "1 value, 1 without a result"),
        ([], "not validated"),
    ],
)
def test_a_summary_gives_the_sizes_of_the_errors(errors, cell):
    assert accuracy.summary_cell(errors) == cell


@pytest.mark.parametrize(
    ("errors", "cell"),
    [
        ([0.02, -0.4, 0.1], "10 / 40 % (3 values)"),
        ([0.001] * 9 + [-0.3], "1 / 30 %"),
        ([0.1, 0.3, None], "20 / 30 % (excluding 1 failed prediction)"),
        ([], "not validated"),
    ],
)
def test_the_readme_counts_only_few_or_missing_values(errors, cell):
    assert accuracy.brief_cell(errors) == cell


def test_a_single_error_has_no_range():
    assert accuracy.error_cell([-0.02]) == "-2 % (one value)"


@pytest.mark.slow
def test_a_protocol_pools_each_prediction_of_a_real_system():
    pooled = accuracy.errors_by_protocol()
    values = pd.read_csv(RESULTS / "reproduce/reproduce.csv").query("not fitted")
    values["error"] = values["simulated"] / values["published"] - 1

    of_epaxos = values[values["quantity"].str.startswith("EPaxos")]
    latency = of_epaxos.query("experiment in ('authors-code', 'epaxos-latency')")
    assert sorted(pooled["EPaxos", "Latency"]) == pytest.approx(sorted(latency["error"]), abs=1e-4)

    raft = values[values["experiment"].str.match("etcd|logcabin") & values["quantity"].str.endswith("throughput_ops")]
    assert sorted(pooled["Raft", "Throughput"]) == pytest.approx(sorted(raft["error"]), abs=1e-4)

    for protocol, worst in (("Multi-Paxos", "Replicant"), ("EPaxos", "Summerset")):  # docs/validation.md names them
        own = values[values["experiment"].eq("independent-failover") & values["quantity"].str.startswith(protocol)]
        assert sorted(pooled[protocol, "Failover"]) == pytest.approx(sorted(own["error"]), abs=1e-4)
        assert worst in own.loc[own["error"].abs().idxmax(), "quantity"]
    assert ("Mencius", "Failover") not in pooled


@pytest.mark.slow
def test_the_published_medians_omit_the_measurements_in_virtual_time():
    values = pd.read_csv(RESULTS / "reproduce/reproduce.csv").query("not fitted")
    values["size"] = (values["simulated"] / values["published"] - 1).abs()
    latency = values[values["quantity"].str.contains("_ms")]
    is_omnipaxos = latency["quantity"].str.startswith("OmniPaxos")
    raft = latency[latency["experiment"].str.match("etcd-|yugabyte-|raft-aws-") & ~is_omnipaxos]
    epaxos = latency[(latency["experiment"] == "epaxos-latency") & latency["quantity"].str.startswith("EPaxos")]

    medians = accuracy.published_latency_medians()
    assert medians["Raft"] == pytest.approx(raft["size"].median(), abs=1e-4)
    assert medians["EPaxos"] == pytest.approx(epaxos["size"].median(), abs=1e-4)
