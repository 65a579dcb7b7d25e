"""Latency is not ranked at a saturation that the user did not ask for."""

import re

import pytest
from consensus_bench.experiments.comparison.saturation import relieving_clients
from model_system import ROUND, probe
from msgspec.structs import replace
from small import search_only

import consensus_bench
from consensus_bench.api.scenarios import Source, read_scenario
from consensus_bench.experiments.config.chosen import has_default_clients, with_chosen
from consensus_bench.experiments.config.resolve import prepare
from consensus_bench.experiments.config.run_list import plan
from consensus_bench.experiments.config.scenario import Scenario, scenario_toml
from consensus_bench.experiments.failover.scenario import Failover
from consensus_bench.experiments.metrics.lag import Lag
from consensus_bench.report import load
from consensus_bench.report.compare.plots.main_charts import latency_groups
from consensus_bench.report.compare.samples.workloads import by_workload
from consensus_bench.report.compare.text.conclusions import main_answers
from consensus_bench.report.study.notes import unranked_notes
from consensus_bench.report.study.values import StudyValues
from consensus_bench.report.winners.latency import Latencies, Standing, decide_latency

ZONES = {"sites": ["us-east-1:3"], "protocols": ["raft", "epaxos"], "jobs": 1}
SHORT = ZONES | {"runs": 1, "duration": 0.8, "warmup": 0.3}


def planned(**settings):
    return plan(prepare(Source({}).settings(Scenario, settings)))


def compared(folder, **settings):
    consensus_bench.compare(**SHORT | {"load_rates": [], "conflict_levels": [], "out": folder} | settings)
    return load(folder)


@pytest.mark.parametrize(
    ("served", "cpu", "changes", "clients"),
    [
        (600, 1.0, {}, 3),
        (100, 1.0, {}, 1),
        (80, 1.0, {}, 0),
        (600, 0.8, {}, None),
        (400, 0.8, {}, 2),
        (400, 0.7, {}, None),
        (600, 1.0, {"rate": 600}, None),
        (600, 1.0, {"faults": ["slow-cpu:A@0"]}, None),
    ],
)
def test_a_light_load_needs_half_of_what_was_served(served, cpu, changes, clients):
    """Writes take 20, 40 and 80 ms, so one client per site issues 87.5 per second."""
    settings = planned(**ROUND | changes)[0].settings
    assert relieving_clients(settings, probe(served, cpu=cpu).numbers) == clients


def test_a_replica_that_falls_behind_does_not_set_the_pace():
    numbers = replace(probe(600, cpu=1.0).numbers, lags=[Lag(9, grows=True), Lag(0), Lag(0)])
    assert relieving_clients(planned(**ROUND)[0].settings, numbers) is None


def test_only_a_fault_ranks_saturated_protocols_and_then_by_availability():
    mean = Latencies("mean", {"a": 1, "b": 2}, {"a": {1: 1}, "b": {1: 2}})
    outage = Standing(saturated=["b"], availability={"a": 0.5, "b": 1})
    standings = [Standing(), Standing(saturated=["b"]), outage, replace(outage, loads={"a": 9, "b": 9})]
    assert [decide_latency(mean, None, each).winners for each in standings] == [("a",), (), ("b",), ()]


@pytest.mark.parametrize(
    ("changes", "rate", "clients"),
    [
        ({"size": 16}, 0, 10),
        ({"size": "16KB"}, 0, 2),
        ({"size": "16KB", "clients": 10}, 0, 10),
        ({"size": "256KB"}, 50, 10),
    ],
)
def test_the_conflict_sweep_of_an_open_loop_does_not_saturate(changes, rate, clients):
    workloads = [run.settings.workload for run in planned(**ZONES, rate=50, **changes) if run.purpose == "conflict"]
    assert {(each.rate, each.clients) for each in workloads} == {(rate, clients)}


@pytest.mark.parametrize("given", [{}, {"clients": 10}])
def test_a_saved_scenario_remembers_who_chose_the_clients(given, tmp_path):
    path = tmp_path / "scenario.toml"
    path.write_text(scenario_toml(with_chosen(prepare(Source({}).settings(Scenario, ZONES | given)).scenario)))
    saved = read_scenario(path)
    found = [has_default_clients(saved.settings(Scenario, flags)) for flags in ({}, {"size": 99}, {"clients": 10})]
    assert found == [not given, not given, False]
    assert saved.settings(Failover, {}).workload.clients == 10


@pytest.mark.slow
@pytest.mark.xslow
def test_the_verdict_is_that_of_a_run_with_fewer_clients(tmp_path):
    default = compared(tmp_path / "default", size="32KB", conflict_levels=[0], conflict_duration=0.8)
    few, ten = (compared(tmp_path / str(count), size="32KB", clients=count) for count in (1, 10))
    assert [main_answers(run)["latency"].winners for run in (default, few, ten)] == [("raft",), ("raft",), ("epaxos",)]
    assert default.summary.equals(ten.summary)
    assert "--clients 10" in ten.recorded.command and "--clients" not in default.recorded.command

    saturated, light = by_workload(default)
    assert saturated.mean.leaders is None
    assert [*light.mean.ms] == pytest.approx([*by_workload(few)[0].mean.ms], rel=1e-3)
    assert [float(row.cells[0]) for row in latency_groups(default)[0].rows] == [*light.mean.ms.round(1)]
    assert [*default.conflict.query("metric == 'execute'")["mean_ms"]] == pytest.approx([*light.mean.ms], rel=0.1)


@pytest.mark.slow
def test_if_one_client_saturates_the_advised_rate_half_fills_the_network_card(tmp_path):
    answer = main_answers(compared(tmp_path, size="256KB"))["latency"]
    [rate] = re.findall(r"--rate (\d+)", " ".join(answer.causes))
    assert answer.decision.kind == "not ranked"
    assert int(rate) == pytest.approx(980e6 / 8 / (2 * 256 * 1024) / 2, rel=0.1)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_study_advises_a_load_with_which_it_ranks_every_row(tmp_path):
    def studied(name, **load):
        consensus_bench.study(**SHORT, vary={"size": [32_000, 48_000]}, out=tmp_path / name, **load)
        return StudyValues(tmp_path / name)

    default = studied("default")
    assert {each.kind for each in default.decisions.values()} == {"not ranked"}

    [clients] = re.findall(r"--clients (\d+)", " ".join(unranked_notes(default)))
    advised = studied("advised", clients=int(clients))
    assert advised.results["light_clients"].isna().all()
    assert {each.winners for each in advised.decisions.values()} == {("raft",)}
    assert {each.winners for each in studied("chosen", clients=10).decisions.values()} == {("epaxos",)}


@pytest.mark.slow
@pytest.mark.xslow
def test_the_other_workloads_have_the_light_load(tmp_path, monkeypatch):
    search_only(monkeypatch)
    europe = {"sites": ["Frankfurt", "Paris", "London"], "size": "128KB", "duration": 2, "protocols": ["raft"]}
    run = compared(tmp_path, load_rates="auto", **europe)
    ms = {row.key: row.mean.ms["raft"] for row in by_workload(run)}
    assert ms["light_load"] < ms["execute"] / 2
    assert [ms["hot_key"], ms["best_sites"]] == pytest.approx([ms["light_load"]] * 2, rel=0.1)


@pytest.mark.parametrize("threads", ["", "threadcount=10"])
def test_a_ycsb_file_may_choose_the_clients_and_its_saved_scenario_does_not_need_it(threads, tmp_path):
    ycsb, path = tmp_path / "workload", tmp_path / "scenario.toml"
    ycsb.write_text(f"recordcount=100\n{threads}")
    scenario = prepare(Source({}).settings(Scenario, ZONES | {"workload": str(ycsb)})).scenario
    path.write_text(scenario_toml(with_chosen(scenario)))
    ycsb.unlink()

    saved = read_scenario(path).settings(Scenario, {})
    assert saved.workload == scenario.workload
    assert has_default_clients(saved) == has_default_clients(scenario) == (not threads)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_folder_is_not_reused_if_someone_else_chose_its_clients(tmp_path):
    for given in ({}, {"clients": 10}, {}):
        run = compared(tmp_path, size="256KB", **given)
        assert bool(run.recorded.saturated) == bool(len(run.workloads)) == (not given)
    assert compared(tmp_path, size="256KB").manifest == run.manifest
