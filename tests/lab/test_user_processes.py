"""User processes in experiments: conversion of functions, caching, output, and the shipped examples."""

import inspect
import subprocess
import sys
from contextlib import closing
from functools import partial, wraps
from itertools import pairwise
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from blank_figures import skip_rendering
from small import SITES, small

from consensus_bench.contract import ConfigError
from consensus_bench.examples import follow_the_sun, replication_lag, rolling_restart
from consensus_bench.experiments.comparison.run import run_prepared
from consensus_bench.experiments.study.run import run_study
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.lab.cluster import Cluster
from consensus_bench.lab.user_processes import process_spec
from consensus_bench.measure.execution import measure
from consensus_bench.report.compare.page.sections import sections
from consensus_bench.report.compare.plots.metrics import draw_metrics
from consensus_bench.report.comparison_folder import load
from consensus_bench.report.document.blocks import figure_names, tables_in
from consensus_bench.scenario.failover import make_failover
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.throughput import make_throughput
from consensus_bench.simulation.process_loading import find_process

pytestmark = pytest.mark.usefixtures("unedited_checkout")

PROTOCOLS = ["raft", *(pytest.param(name, marks=pytest.mark.slow) for name in ("multi-paxos", "epaxos"))]
SPEC = "probe.py:probe"
SOURCE = """
def probe(sim):
    yield sim.env.timeout(sim.seconds(1))
    sim.record("NA", {value})
    sim.crash(1, restart_after=sim.seconds(0.5))
"""
STUDY = {"sites": SITES, "protocols": ["raft"], "seeds": 1, "duration": 2, "vary": {"process": ["none", SPEC]}}


@pytest.fixture(autouse=True)
def _probe(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    edit("-1e-9")


def edit(value):
    Path("probe.py").write_text(SOURCE.format(value=value))


def run(*processes, **changes):
    result = measure(plan(prepare(small(processes=[*map(process_spec, processes)], **changes)))[0])
    table = result.operations
    assert {check.verdict for check in result.checks} == {"holds"}
    return result.numbers, table


def compare(spec=SPEC):
    return run_prepared(prepare(small(protocols=["raft"], processes=[spec], out="out")))


@pytest.mark.slow
def test_metrics_and_faults_reach_the_folder_and_the_report(monkeypatch):
    skip_rendering(monkeypatch)
    found = load(compare().folder)
    assert found.metrics.to_numpy().tolist() == [["raft", "1", 1.0, "NA", "", -1e-9]]
    assert found.faults[["kind", "target", "start_ms", "end_ms"]].to_numpy().tolist() == [
        ["crash", SITES[1], 1000, 1500]
    ]
    section = next(section for section in sections(found) if section.key == "metrics")
    assert tables_in(section.blocks)[0].rows == [["NA", "Raft", "1", "-1e-09", "-1e-09", "-1e-09"]]
    assert figure_names(section.blocks) == list(draw_metrics(found, Path("figures"))) == ["metric-1"]


@pytest.mark.slow
def test_a_process_may_name_sites_by_city():
    def by_city(sim):
        yield sim.env.timeout(sim.seconds(1))
        sim.set_latency("Oregon", "dublin", sim.milliseconds(7))
        sim.record("latency", sim.latency(1, 2))
        sim.inject("pause:Oregon", sim.seconds(0.1))
        sim.crash("Dublin", sim.seconds(0.2))

    found = load(compare(process_spec(by_city)).folder)
    assert list(found.metrics["value"]) == [7e6]
    assert dict(found.faults[["kind", "target"]].to_numpy()) == {"pause": "us-west-2", "crash": "eu-west-1"}


@pytest.mark.slow
def test_the_source_is_part_of_the_cache_key():
    before = prepare_study(STUDY).runs.keys()
    assert load(compare().folder).metrics.value.tolist() != [2]
    edit("2")
    assert load(compare().folder).metrics.value.tolist() == [2]
    assert len(before & prepare_study(STUDY).runs.keys()) == 1  # the run without a process


def test_a_users_metrics_file_is_kept():
    Path("out").mkdir()
    Path("out/metrics.csv").write_text("mine")
    with pytest.raises(ConfigError, match=r"metrics\.csv"):
        compare()
    assert [path.read_text() for path in Path("out").iterdir()] == ["mine"]


@pytest.mark.parametrize("spec", ["probe.py", "probe.py:other", "missing.py:probe", "os:getcwd"])
def test_invalid_specs_are_rejected_before_any_work(spec):
    with pytest.raises(ConfigError, match=spec):
        compare(spec)
    assert not Path("out").exists()


def test_an_error_in_a_process_is_not_a_protocol_violation():
    edit("1 / 0")
    with pytest.raises(ConfigError, match=r"probe\.py:4.*ZeroDivisionError"):
        compare()


@pytest.mark.parametrize("make", [make_failover, make_throughput])
def test_failover_and_throughput_reject_processes(make):
    with pytest.raises(ConfigError, match="processes"):
        make({"processes": [SPEC]})


def test_closures_partials_and_decorators_are_saved_by_value():
    total, steps = 0, {"a": [np.float64(1), 2]}

    def add(step, *, scale=10):
        nonlocal total
        total += step * scale

    def twice(process):
        @wraps(process)
        def wrapper(*args, **keywords):
            for _ in range(2):
                yield from process(*args, **keywords)

        return wrapper

    @twice
    def count(sim, offset):
        yield sim.env.timeout(1)
        add(steps["a"].pop())
        sim.record("total", np.sum([total, offset]))

    for offset in (1, 1, 5):  # every run starts from the captured values
        numbers, _ = run(partial(count, offset=offset))
        assert [value for *_, value in numbers.metrics] == [20 + offset, 30 + offset]


def test_only_what_is_no_process_is_rejected():
    handle = object()

    def captures(sim):
        yield handle

    assert find_process(process_spec(captures)) is captures  # no file can hold its variable
    for process, cause in [
        (captures(None), "without calling"),
        (lambda sim: None, "generator function"),
        (partial(rolling_restart, speed=2), "argument"),
        (5, "int"),
    ]:
        with pytest.raises(ConfigError, match=cause):
            process_spec(process)


SCRIPT = """
import consensus_bench as cb
for value in (3, 4):
    def probe(sim):
        yield sim.env.timeout(1)
        sim.record("x", value)
    result = cb.compare(processes=[probe], protocols=["raft"], runs=2, duration=1.5, no_sweeps=True, jobs=value - 2)
    print(cb.load(result.folder).metrics.value.tolist())
"""


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("command", [["script.py"], ["-m", "IPython", "--ipython-dir=.", "-c", SCRIPT]], ids=len)
def test_functions_from_a_script_or_a_cell_reach_the_workers(command):
    Path("script.py").write_text(SCRIPT)
    done = subprocess.run([sys.executable, *command], capture_output=True, text=True, timeout=300, check=False)
    assert done.stdout.endswith("[3.0, 3.0]\n[4.0, 4.0]\n"), done.stdout + done.stderr


@pytest.mark.slow
@pytest.mark.xslow
def test_dask_workers_receive_processes_and_traces():
    distributed = pytest.importorskip("distributed")
    Path("t.csv").write_text("time_ms,op,key\n" + "".join(f"{20 * n},put,{n}\n" for n in range(30)))
    study = prepare_study(STUDY | {"workload": "t.csv"})
    Path("t.csv").unlink()
    Path("probe.py").unlink()
    with (
        distributed.LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=None, host="127.0.0.1") as local,
        closing(Cluster(local.scheduler_address)) as cluster,
    ):
        assert run_study(study, "out", cluster=cluster).ok
    rows = pd.read_parquet("out/results").query("site == 'ALL' and metric == 'execute'").set_index("process")
    assert rows["count"].tolist() == [30, 30]
    assert rows.max_ms["none"] < 400 < rows.max_ms[SPEC]


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_rolling_restart_stops_one_replica_at_a_time(protocol):
    numbers, _ = run(rolling_restart, protocols=[protocol], duration=8, leader=SITES[0])
    assert [fault.target for fault in numbers.faults] == [*SITES[1:], SITES[0]]
    assert all(first.end_ns < second.start_ns for first, second in pairwise(numbers.faults))
    assert len(numbers.metrics) == 3


@pytest.mark.slow
def test_follow_the_sun_moves_the_peak():
    _, table = run(follow_the_sun, workload={"rate": 300}, duration=3, warmup=0)
    third = np.rint(table.due_ns / 1e9) % 3
    assert all(np.mean(table.site[third == site] == site) > 0.45 for site in range(3))
    assert len(table) == pytest.approx(900, rel=0.1)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_replication_lag_observes_a_crash_without_changing_the_run(protocol):
    settings = {"protocols": [protocol], "duration": 5, "leader": SITES[0], "faults": [f"crash:{SITES[2]}@1+2"]}
    numbers, table = run(replication_lag, workload={"clients": 2, "conflict": 0}, **settings)
    lag = {time_ns / 1e9: value for time_ns, _, site, value in numbers.metrics if site == SITES[2]}
    assert lag[2.9] > 50 > 15 > max(lag[0.9], lag[4.9])
    assert table == run(workload={"clients": 2, "conflict": 0}, **settings)[1]


def test_a_saved_function_has_a_signature_without_the_names_in_its_annotations():
    def helper(path: Path):
        return path

    def probe(_sim):
        yield list(inspect.signature(helper).parameters)

    spec = process_spec(probe)
    assert "def _helper" in Path(spec.rpartition(":")[0]).read_text()
    assert list(find_process(spec)(None)) == [["path"]]
