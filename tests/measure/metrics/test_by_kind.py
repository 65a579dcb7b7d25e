"""Reads and writes have their own latency metrics, limits and differences."""

import json
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
from checking_helpers import slow_if
from edited_folders import editable_copy
from operation_tables import from_rows

import consensus_bench
from consensus_bench.contract import ConfigError
from consensus_bench.experiments.throughput.search import meets
from consensus_bench.measure.metrics.by_kind import latencies_by_kind, variants
from consensus_bench.measure.metrics.latency import Latencies
from consensus_bench.measure.operations import Operations, Window
from consensus_bench.report.diff import compare_folders
from consensus_bench.simulation.operations import KIND_CODES, NEVER

pytestmark = pytest.mark.usefixtures("unedited_checkout")

MS = 1_000_000
SMALL = {
    "protocols": ["raft"], "sites": ["Virginia", "Ohio", "Oregon"], "clients": 2, "duration": 2, "warmup": 0.5,
    "think_ms": 10, "seeds": [1, 2], "no_sweeps": True, "jobs": 1,
}  # fmt: skip
MIXED = SMALL | {"read_percent": 80, "options": {"raft": {"reads": "lease"}}}


def operations(*groups: tuple[str, int, int | None]) -> Operations:
    """Each group is a kind, its number of operations, spread over 10 s, and their latency in ms."""
    rows = []
    for kind, count, ms in groups:
        for due in range(0, 10_000 * MS, 10_000 * MS // count):
            end = NEVER if ms is None else due + ms * MS
            cells = {"kind": KIND_CODES[kind], "due_ns": due}
            cells |= dict.fromkeys(("committed_ns", "executed_ns", "answered_ns"), end)
            rows.append(cells)
    return from_rows(rows)


def latencies(stored: pd.DataFrame) -> pd.DataFrame:
    measured = stored.query("measured").eval("ms = (answered_ns - due_ns) / 1e6")
    return measured.assign(kind=np.where(measured["kind"] == "get", "read", "write"))


@pytest.fixture(scope="module")
def mixed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return consensus_bench.compare(**MIXED, out=tmp_path_factory.mktemp("mixed")).folder


def test_a_swap_is_a_write() -> None:
    found = latencies_by_kind(operations(("get", 100, 1), ("put", 10, 20), ("swap", 10, 40)), Window(0, 10_000 * MS))
    reads, writes = found["read_execute"], found["write_execute"]
    assert (reads.count, reads.max_ms, writes.count, writes.p50_ms, writes.max_ms) == (100, 1, 20, 20, 40)
    assert (found["execute"].count, writes.mean_ms) == (120, pytest.approx(30))


def test_stuck_writes_leave_the_reads_bounded() -> None:
    found = latencies_by_kind(operations(("get", 1000, 1), ("put", 100, None)), Window(0, 10_000 * MS))
    assert (found["read_execute"].p99_ms, found["write_execute"].p50_ms) == (1, np.inf)


def test_a_single_kind_equals_all_operations() -> None:
    found = latencies_by_kind(operations(("put", 10, 20)), Window(0, 10_000 * MS))
    assert found["write_commit"] == found["commit"] and "read_commit" not in found


def test_the_summary_agrees_with_the_operations(mixed: Path) -> None:
    run = consensus_bench.load(mixed)
    summary = run.summary.query("seed == 'ALL' and metric == 'execute'").set_index("site")
    for (site, name), rows in latencies(run.operations).groupby(["site", "kind"], observed=True):
        ms, weights = rows["ms"].astype(float), 1 / rows.groupby("seed")["ms"].transform("size").to_numpy(float)
        p90_ms = np.quantile(ms, 0.9 - 1e-9, weights=weights, method="inverted_cdf")
        expected = len(ms), np.average(ms, weights=weights), float(p90_ms)
        assert [summary.loc[site, f"{name}_{each}"] for each in ("count", "mean_ms", "p90_ms")] == pytest.approx(
            expected, abs=1e-6
        )


def test_the_scorecard_weights_the_sites_of_each_kind(mixed: Path) -> None:
    run = consensus_bench.load(mixed)
    for name, rows in latencies(run.operations).groupby("kind"):
        weights = 1 / rows.groupby("site", observed=True)["ms"].transform("size").to_numpy(float)
        expected = np.quantile(rows["ms"].to_numpy(float), 0.99, method="inverted_cdf", weights=weights)
        assert run.scorecard.loc[0, f"{name}_execute_p99_ms"] == pytest.approx(expected)


@pytest.mark.parametrize(
    ("limit", "verdict"),
    [
        slow_if(True, "read_p50_ms=100", "passed"),
        ("write_p50_ms=5", "exceeded"),
        slow_if(True, "p95_ms=1000", "passed"),
        ("write_p95_ms=1000", "inconclusive"),
        slow_if(True, "read_execute_p99_ms=1000", "passed"),
        slow_if(True, "write_p999_ms=1000", "inconclusive"),
    ],
)
def test_each_kind_needs_its_own_samples(mixed: Path, limit: str, verdict: str) -> None:
    result = consensus_bench.compare(**MIXED, out=mixed, limits=[limit])
    assert [each.verdict for each in result.limits] == [verdict]
    assert json.loads(json.dumps(result.to_dict()))["summary"][0]["write_count"] > 0


@pytest.mark.parametrize(("read_percent", "name"), [(0, "read_p50_ms"), (100, "write_execute_p99_ms")])
def test_a_limit_on_a_missing_kind_is_rejected(read_percent: int, name: str, tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="the workload has no"):
        consensus_bench.compare(**SMALL, read_percent=read_percent, limits=[f"{name}=1"], out=tmp_path / "run")
    assert not (tmp_path / "run").exists()


@pytest.mark.slow
def test_a_study_checks_the_combinations_that_have_the_kind(tmp_path: Path) -> None:
    settings = {key: value for key, value in SMALL.items() if key != "no_sweeps"} | {"seeds": [1], "duration": 1}
    settings |= {"limits": ["read_p50_ms=1000"], "out": tmp_path / "study"}
    with pytest.raises(ConfigError, match="the workload has no reads"):
        consensus_bench.study(vary={"size": [1, 2]}, **settings)
    result = consensus_bench.study(vary={"read_percent": [0, 50]}, **settings)
    assert [each.verdict for each in result.limits] == ["passed"]
    assert result.results.groupby("read_percent")["read_p50_ms"].count().tolist() == [0, 8]


@pytest.mark.slow
def test_an_earlier_folder_gets_the_columns_from_its_operations(mixed: Path, tmp_path: Path) -> None:
    folder = editable_copy(mixed, tmp_path / "earlier")
    stored = pd.read_csv(folder / "summary.csv").drop(columns=[*variants(Latencies.__struct_fields__)])
    stored.assign(max_ms=7.0).to_csv(folder / "summary.csv", index=False)
    expected = consensus_bench.load(mixed).summary.assign(max_ms=7.0)
    pd.testing.assert_frame_equal(consensus_bench.load(folder).summary, expected, atol=1e-6)


@pytest.mark.slow
def test_diff_finds_a_regression_of_one_kind(mixed: Path, tmp_path: Path) -> None:
    folder = editable_copy(mixed, tmp_path / "after")
    summary = pd.read_csv(folder / "summary.csv")
    summary[["write_p50_ms", "write_sites_p50_ms"]] *= 2
    summary.to_csv(folder / "summary.csv", index=False)
    found, _ = compare_folders(mixed, folder)
    assert {"read_mean_ms", "write_execute_p99_ms"} <= {each.measure for each in found}
    assert [each.measure for each in found if each.is_worse(0.5)] == ["write_p50_ms"]


@pytest.mark.slow
def test_diff_does_not_repeat_the_only_kind(tmp_path: Path) -> None:
    folder = consensus_bench.compare(**SMALL | {"duration": 1}, out=tmp_path).folder
    assert not [each for each in compare_folders(folder, folder)[0] if each.measure.startswith(("read_", "write_"))]


def test_an_slo_on_a_missing_kind_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="the workload has no reads"):
        consensus_bench.throughput(slo={"read_p99_ms": 100}, out=tmp_path / "run")
    assert not (tmp_path / "run").exists()


@pytest.mark.parametrize(
    ("slo", "is_met"),
    [({"read_p99_ms": 2}, True), ({"write_commit_p50_ms": 19}, False), ({"write_p90_ms": 20}, True),
     ({"write_p99_ms": 20}, False)],
)  # fmt: skip
def test_an_slo_needs_enough_samples_of_its_kind(slo: dict[str, float], is_met: bool) -> None:
    found = latencies_by_kind(operations(("get", 100, 1), ("put", 10, 20)), Window(0, 10_000 * MS))
    numbers = SimpleNamespace(by_kind=found, by_share={})
    assert meets(SimpleNamespace(numbers=numbers, saturated=False), slo) == is_met


@pytest.mark.slow
@pytest.mark.xslow
def test_a_search_runs_long_enough_for_a_rare_kind(tmp_path: Path) -> None:
    settings = {key: MIXED[key] for key in ("protocols", "sites", "jobs", "options")}
    result = consensus_bench.throughput(
        **settings,
        read_percent=95,
        profile={"receive_us": 5000},
        load_rates=[],
        slo={"write_p99_ms": 500},
        out=tmp_path,
    )
    (found,) = result.throughput.itertuples()
    assert 8 * 0.05 * found.saturation_ops < 100, "a run of the usual length has too few writes"
    assert found.max_throughput_ops > found.saturation_ops / 2


@pytest.mark.parametrize(("ms", "p50_ms"), [(200, 200), (None, float("inf"))])
def test_the_only_write_is_unbounded_only_if_it_gets_no_response(ms, p50_ms):
    write = operations(("put", 100, ms))[-1:]  # in flight when the load ends
    table = Operations.joined([operations(("get", 100, 1)), write])
    assert latencies_by_kind(table, Window(0, 10_000 * MS))["write_execute"].p50_ms == p50_ms
