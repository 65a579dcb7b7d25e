"""Unless the user gives a load, every protocol gets the same requests, at a rate that suits the machines."""

import shlex

import pandas as pd
import pytest
from pytest import approx

import consensus_bench
from consensus_bench.api.scenarios import Source, read_scenario
from consensus_bench.experiments.comparison.leader_crash import crash_runs
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.experiments.variants import with_sweeps
from consensus_bench.folder.comparison import RECOVERIES
from consensus_bench.scenario.command_line import command_line
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.scenario_file import saved_text
from consensus_bench.scenario.study import StudyOptions

THREE = {"sites": "Virginia,Ohio,Oregon"}
COLUMNS = ["due_ns", "site", "kind", "key"]
QUICK = {**THREE, "runs": 1, "jobs": 1}


def settings(kind=Scenario, **given):
    return Source({}).settings(kind, given)


def leader_of(capacity):
    """Machines on which only the execution of a command takes time."""
    return {"base": "zero", "execute_us": 1e6 / capacity}


def saved(scenario, folder, edit=lambda text: text):
    file = folder / "scenario.toml"
    file.write_text(edit(saved_text(prepare(scenario).scenario)))
    return read_scenario(file)


@pytest.mark.parametrize(
    ("capacity", "rate"), [(1e6, 400), (1340, 400), (1330, 100), (330, 25), (80, 6), (19, 1.5), (4.9, 0.4), (1, 0.4)]
)
def test_the_rate_is_at_most_30_percent_of_a_plain_leaders_capacity(capacity, rate):
    assert settings(profile=leader_of(capacity)).workload.rate == rate
    assert settings(Failover, profile=leader_of(capacity)).workload.rate == min(rate, 100)


@pytest.mark.parametrize(
    ("given", "rate"),
    [
        ({"size": 10_000, "profile": {"base": "zero", "bandwidth_mbps": 100}}, 25),  # four copies: 310 ops/s
        ({"size": 10_000, "profile": {"base": "zero", "link_mbps": 100}}, 100),  # one copy: 1,240 ops/s
        ({"size": 10_000, "profile": {"base": "zero", "tcp_window_kb": 100}}, 6),  # 10 per round trip of 216 ms
        ({"profile": {"base": "zero", "sites": {"Tokyo": {"execute_us": 10_000}}}}, 25),
    ],
)
def test_the_slowest_machine_or_link_decides(given, rate):
    assert settings(**given).workload.rate == rate


@pytest.mark.parametrize(
    "given",
    [
        {"protocols": "raft-hashicorp,mencius,raft+groups"},
        {"set": "window=1"},
        {"faults": "slow-cpu:all@0,factor=500"},
        {"limits": "p99_ms=300"},
        {"workload": "ycsb-c", "read_by": "local"},
        {"conflict": 100},
    ],
)
def test_protocols_options_faults_and_limits_do_not_change_the_rate(given):
    workload = settings(**given).workload
    assert (workload.rate, workload.think_ms) == (400, 0)


@pytest.mark.parametrize("kind", [Scenario, Failover])
@pytest.mark.parametrize("given", [{"clients": 10}, {"clients": 4}, {"think_ms": 5}, {"rate": 0}])
def test_a_closed_loop_is_run_saved_and_recorded_on_request(kind, given, tmp_path):
    scenario = settings(kind, **given)
    assert scenario.workload.rate == 0
    assert saved(scenario, tmp_path).settings(kind, {"workload": "ycsb-a"}).workload.rate == 0
    words = shlex.split(command_line(scenario, kind.command, kind()))
    assert "--clients" in words or "workload.think_ms=5" in words


@pytest.mark.parametrize(("line", "rate"), [("", 400), ("target=0", 400), ("threadcount=10", 0), ("target=70", 70)])
def test_a_ycsb_file_may_state_the_load_and_its_saved_scenario_does_not_need_it(line, rate, tmp_path):
    file = tmp_path / "workload"
    file.write_text(f"recordcount=100\n{line}")
    scenario = settings(**THREE, workload=str(file))
    source = saved(scenario, tmp_path)
    file.unlink()
    assert scenario.workload.rate == source.settings(Scenario, {}).workload.rate == rate


@pytest.mark.parametrize(
    ("flags", "rate"), [({}, 400), ({"profile": leader_of(330)}, 25), ({"clients": 5}, 0), ({"rate": 7}, 7)]
)
def test_a_saved_scenario_chooses_its_rate_again(flags, rate, tmp_path):
    repeated = saved(settings(), tmp_path).settings(Scenario, flags)
    assert repeated.workload.rate == rate
    assert repeated.duration == settings(**flags).duration


@pytest.mark.parametrize(("line", "rate"), [("size = 262144", 6), ("clients = 3", 0), ("rate = 50", 50)])
def test_so_does_an_edited_one(line, rate, tmp_path):
    assert saved(settings(), tmp_path, lambda text: f"{line}\n{text}").settings(Scenario, {}).workload.rate == rate


@pytest.mark.parametrize(
    ("text", "rate"), [("", 400), ("workload.clients = 10\nchosen.clients = 10\nload_rates = 'auto'", 0)]
)
def test_a_file_of_an_earlier_release_keeps_only_a_load_that_it_states(text, rate, tmp_path):
    file = tmp_path / "old.toml"
    file.write_text(f"version = 14\nruns = 1\n{text}")
    assert read_scenario(file).settings(Scenario, {"size": 32}).workload.rate == rate


def test_a_scenario_object_without_a_load_gets_the_default():
    assert read_scenario(Scenario()).settings(Scenario, {}).workload.rate == 400
    assert read_scenario(settings(clients=10)).settings(Scenario, {}).workload.rate == 0


def test_all_rows_of_a_study_get_the_rate_and_length_of_the_slowest_comparison():
    study = prepare_study(settings(StudyOptions, protocols="raft", vary={"size": [16, 262_144]}).data)
    rows = {(run.scenario.workload.rate, run.scenario.duration) for run in study.runs.values()}
    assert study.has_default_load and rows == {(6, settings(size=262_144).duration)}


@pytest.mark.parametrize(
    ("given", "timeout_ms"),
    [({}, 10_000), ({"faults": "crash:leader@5"}, 3000), ({"nemesis": "safe"}, 3000), ({"client_timeout": 700}, 700)],
)
def test_runs_with_faults_have_one_client_timeout(given, timeout_ms, tmp_path):
    assert settings(**given).client_timeout_ms == timeout_ms
    assert saved(settings(), tmp_path).settings(Scenario, given).client_timeout_ms == timeout_ms


def test_the_crashed_site_of_a_comparison_has_the_load_and_timeout_of_failover():
    trial = crash_runs(prepare(settings(protocols="raft")))[0].settings
    own = settings(Failover)
    assert (trial.workload, trial.client_timeout_ms) == (
        settings(rate=own.workload.rate).workload,
        own.client_timeout_ms,
    )


@pytest.mark.parametrize(("rate", "at_s"), [(100, 2), (5, 5), (0.01, 61)])
def test_a_trial_has_20_operations_before_its_fault(rate, at_s):
    assert settings(Failover, rate=rate).faults[0].time_ns("at") == at_s * 1e9


@pytest.mark.parametrize("purpose", ["load", "conflict"])
def test_a_level_of_a_sweep_at_a_low_rate_is_an_open_loop_with_a_p99(purpose):
    runs = with_sweeps(prepare(settings(protocols="epaxos", rate=10, load_rates=[10])))
    levels = [run.settings for run in runs if run.purpose == purpose]
    assert {round(each.workload.rate * (each.duration_s - each.warmup_s)) for each in levels} == {1100}


@pytest.mark.slow
@pytest.mark.parametrize("command", ["compare", "failover"])
def test_the_protocols_get_the_same_requests(command, tmp_path):
    given = {"no_sweeps": True, "duration": 2} if command == "compare" else {"duration": 4, "at": 1.5}
    shares = {"client_sites": "Virginia=6,Ohio=3,Oregon", "read_percent": 50}
    result = getattr(consensus_bench, command)(**QUICK, **shares, **given, out=tmp_path)
    operations = pd.read_parquet(result.folder / "operations.parquet")
    sent = [sorted(map(tuple, own[COLUMNS].to_numpy())) for _, own in operations.groupby("protocol", observed=True)]
    assert len(sent) == 3 and sent[0] == sent[1] == sent[2]


@pytest.mark.slow
def test_a_protocol_that_does_not_keep_up_fails_its_limit_and_the_others_are_ranked(tmp_path):
    """Two commands in flight, and a quorum about 14 ms away, carry about 140 ops/s."""
    given = {"set": "multi-paxos.window=2", "leader": "Ohio", "limits": "p99_ms=350", "duration": 4}
    result = consensus_bench.compare(**QUICK, **given, no_sweeps=True, out=tmp_path)
    assert {each.protocol: each.verdict for each in result.limits if each.verdict != "passed"} == {
        "multi-paxos": "exceeded"
    }
    answer = result.winners[0]
    assert [*answer["winners"]] == ["epaxos"]
    [advice] = [text for text in answer["notes"] if "--rate" in text]
    assert float(advice.rstrip(".").split()[-1]) == approx(70, rel=0.2)


@pytest.mark.slow
@pytest.mark.xslow
def test_diff_does_not_compare_a_rate_that_the_command_changed(tmp_path):
    def run(name, **given):
        quick = QUICK | {"protocols": "raft", "duration": 2, "no_sweeps": True}
        return consensus_bench.compare(**quick, **given, out=tmp_path / name)

    slower = {"profile": {"execute_us": 1000}}
    before = run("before")
    refused = consensus_bench.diff(before, run("chosen", **slower))
    assert refused.exit_status == 3 and refused.warnings[0].endswith("--rate 400")
    assert consensus_bench.diff(before, run("same", **slower, rate=400)).exit_status == 1
    assert consensus_bench.diff(run("closed", clients=2), before).warnings[0].endswith("--clients 2")


@pytest.mark.parametrize(
    ("load", "rate"),
    [({}, 100), ({"rate": 30}, 30), ({"rate": 700}, 700), ({"rate": 9000}, 1000), ({"clients": 5}, 100)],
)
def test_the_verdict_on_a_crash_has_the_users_rate_if_it_is_affordable(load, rate):
    runs = crash_runs(prepare(settings(protocols="raft", runs=1, **load)))
    assert {run.settings.workload.rate for run in runs if run.row == RECOVERIES[1]} == {rate}
