"""Replaying a workload trace in comparisons, failover trials, throughput searches and studies."""

import math
from pathlib import Path

import pandas as pd
import pytest
from blank_figures import skip_panels
from small import SITES

import consensus_bench
from consensus_bench.contract import ConfigError
from consensus_bench.experiments.comparison.run import run_prepared
from consensus_bench.experiments.failover.trial import trials
from consensus_bench.experiments.study.run import run_study
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.experiments.throughput.run import searches
from consensus_bench.experiments.variants import with_sweeps
from consensus_bench.folder.manifest_file import read_manifest
from consensus_bench.lab.manifest import manifest_settings
from consensus_bench.lab.output_folder import Interrupted
from consensus_bench.measure.execution import measure
from consensus_bench.measure.trial import run_trial
from consensus_bench.report.comparison_folder import load
from consensus_bench.scenario.failover import prepare_failover
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.throughput import make_throughput

pytestmark = pytest.mark.usefixtures("unedited_checkout")

ROWS = [(50 * n, SITES[n % 4 // 3], ("put", "get", "swap")[n % 3], n % 7, 10 * n) for n in range(40)]
DATA = {"workload": "t.csv", "sites": SITES, "protocols": ["raft"], "seeds": 1, "load_rates": [], "jobs": 1}


def write(rows, header="time_ms,site,operation,key,size"):
    Path("t.csv").write_text("\n".join([header, *(",".join(map(str, row)) for row in rows)]))


def setup(**changes):
    return prepare(make_scenario(DATA | changes))


@pytest.fixture(autouse=True)
def _trace(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write(ROWS[::-1])


def test_every_protocol_and_seed_replays_every_row():
    prepared = setup(protocols=["multi-paxos", "raft", "epaxos"], seeds=2)
    assert (prepared.scenario.duration, prepared.shares, prepared.workload.rate) == (3, (30, 10), 20)
    assert prepare(prepared.scenario) == prepared
    result = run_prepared(prepared)
    runs = load(result.folder).operations.groupby(["protocol", "seed"], observed=True)
    manifest = load(result.folder).manifest
    assert (manifest["workload"]["rate"], manifest["trace"]["used_rows"]) == (20, 40)
    assert result.ok and len(runs) == 6
    for _, run in runs:
        assert list(zip(run.due_ns / 1e6 - 1000, run.site, run.kind, run.key, strict=True)) == [r[:4] for r in ROWS]
        assert run.measured.all()


def test_each_write_has_its_own_size():
    write([(0, "put", "a", 5), (1, "delete", "a", 9), (2, "put", "b", ""), (3, "put", "a", 95)], "t,op,key,size")
    stream = setup(client_sites=SITES[:1]).replay.main.operations(0, 1)
    assert [next(stream)[3] for _ in range(4)] == [5, 0, 50, 95]


@pytest.mark.parametrize(
    ("changes", "count", "gap_ms"),
    [({"duration": 1.5}, 10, 50), ({"duration": 9}, 40, 50), ({"workload": {"preset": "t.csv", "rate": 100}}, 40, 10)],
)
def test_duration_cuts_the_trace_and_rate_scales_it(changes, count, gap_ms):
    table = measure(plan(setup(**changes))[0]).operations
    assert table.due_ns.tolist() == [(1000 + gap_ms * n) * 10**6 for n in range(count)]


def test_a_final_burst_has_finite_latencies():
    write([ROWS[0], *((2000, *row[1:]) for row in ROWS)])
    result = measure(plan(setup())[0])
    table = result.operations
    latency_ms = table.latency_ns / 1e6
    assert result.numbers.execute.mean_ms == pytest.approx(latency_ms.mean())
    assert result.numbers.execute.max_ms == latency_ms.max()


def test_cities_and_regions_map_to_client_sites():
    write([(n, site, "put", n, 1) for n, site in enumerate(["Tokyo", "ap-northeast-1", "Virginia", "Virginia"])])
    assert setup(sites=["us-east-1:3"]).client_sites == ("ap-northeast-1", "us-east-1a")
    table = measure(plan(setup(client_sites=["us-east-1:2", "Tokyo"]))[0]).operations
    assert table.site.tolist() == [2, 2, 0, 1]


@pytest.mark.parametrize(
    ("row", "changes", "cause"),
    [
        ((0, "mars", "get", 1, 0), {}, "t.csv:42: .*mars"),
        ((10**9, SITES[0], "get", 1, 0), {}, "t.csv:42: .*max_gap"),
        ((), {"workload": {"preset": "t.csv", "time_unit": "h"}}, "more than a day"),
        ((), {"client_sites": SITES[:1]}, SITES[1]),
        ((), {"client_sites": SITES}, SITES[2]),
        ((), {"workload": "missing.csv"}, "missing.csv"),
        ((), {"workload": {"keys": "trace"}}, "needs a trace"),
        *(((), {"workload": {"preset": "t.csv", key: 1}}, key) for key in ("clients", "conflict", "reads", "size")),
    ],
)
def test_contradictory_settings_are_rejected(row, changes, cause):
    write([*ROWS, row])
    with pytest.raises(ConfigError, match=cause):
        setup(**changes)


def test_sweeps_and_searches_cycle_through_each_sites_rows():
    run = with_sweeps(setup(load_rates=[100]))[-1]
    result = measure(run)
    table = result.operations
    keys = table.key[table.site == 1].tolist()
    assert not result.violated and keys[:30] == [row[3] for row in ROWS if row[1] == SITES[1]] * 3
    probe = searches(prepare(make_throughput(DATA)))[0].settings(500)
    assert (probe.workload.keys, probe.workload.rate, probe.trace) == ("trace-mix", 500, run.settings.trace)


def test_failover_replays_the_trace():
    write([(50 * n, SITES[n % 3], "put", n, 1) for n in range(200)])
    result = run_trial(trials(prepare_failover(DATA))[0])
    table = result.operations
    assert len(table) == 200 and 500 < result.impact.outages["ALL"].unavailable_ms < math.inf


@pytest.mark.slow
def test_resuming_and_reuse_depend_on_the_content():
    finished = []

    def interrupt(count, *_):
        if count:
            raise KeyboardInterrupt

    with pytest.raises(Interrupted):
        run_prepared(setup(seeds=2, out="out"), interrupt)
    run_prepared(setup(seeds=2, out="out"), lambda count, *_: finished.append(count))
    assert finished == [1, 2] and run_prepared(setup(seeds=2, out="out")).reused
    write([(*row[:3], "hot", row[4]) for row in ROWS])
    with pytest.raises(ConfigError, match=r"data in t\.csv"):
        run_prepared(setup(seeds=2, out="out"))
    assert set(load(run_prepared(setup(seeds=2, out="other")).folder).operations.key) == {0}


@pytest.mark.slow
def test_a_planned_study_does_not_need_the_trace_file():
    data = DATA | {"vary": {"rate": [10, 40]}}
    study = prepare_study(data)
    write([(*row[:3], "hot", row[4]) for row in ROWS])
    assert not study.runs.keys() & prepare_study(data).runs.keys()
    Path("t.csv").unlink()
    assert run_study(study, "out", 1).ok
    assert "key = key" in read_manifest(Path("out"))["workload_reading"][0]
    assert pd.read_parquet("out/results").query("site == 'ALL' and metric == 'execute'")["count"].tolist() == [40, 40]


@pytest.mark.slow
def test_the_reading_is_saved_without_what_it_quotes(monkeypatch, caplog):
    caplog.set_level("INFO", "consensus_bench.tables")
    skip_panels(monkeypatch)
    write([(*row, "x") for row in [*ROWS, (9, SITES[0], "scan", 1, 1)]], "when,site,operation,key,size,<b>tenant_id")
    result = consensus_bench.compare(**DATA, time_unit="ms", operation_map={"scan": "skip"})
    [reading] = load(result.folder).manifest["workload_reading"]
    assert "<b>tenant_id" in caplog.text and "scan: 1" in caplog.text
    assert "unused columns: 1" in reading and "skipped rows: 1" in reading
    result.write_report()
    for name in ("report.md", "report.html"):
        text = (result.folder / name).read_text()
        assert "skipped rows: 1" in text and "tenant" not in text and "scan: 1" not in text


def test_the_reading_of_a_ycsb_file_gives_the_total_number_of_clients():
    Path("load").write_text("recordcount=10\nthreadcount=8\noperationcount=5\n")
    [reading] = manifest_settings(setup(workload="load"))["workload_reading"]
    assert "24 closed-loop clients" in reading and "ignored" in reading and "operationcount" not in reading


def test_a_ycsb_target_warns_that_the_threads_are_ignored(caplog):
    Path("paced").write_text("recordcount=10\nthreadcount=1\ntarget=1000\n")
    [warning] = setup(workload="paced").reading
    assert "threadcount" in warning and "target=1000" in caplog.text
    assert "Warning" not in setup(workload="paced", rate=0).reading[0]
