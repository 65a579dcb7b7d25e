"""Default lengths follow the samples and, in a closed loop, the round trips.

Here a round takes 5 ms: 3 ms between zones, and two fsyncs of 1 ms."""

import shlex
import tomllib

import pytest
from four_sites import setup_with
from pytest import approx

from consensus_bench.api.running import run_experiment
from consensus_bench.api.scenarios import read_scenario
from consensus_bench.experiments.comparison.workloads import alternatives
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.files.toml import to_toml
from consensus_bench.live.scenario import prepare_live
from consensus_bench.scenario.command_line import command_line
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan, rate_of
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.scenario_file import saved_text, scenario_toml
from consensus_bench.scenario.study import StudyOptions

DISK = {"base": "zero", "fsync_ms": 1}
ZONES = {"sites": ["Virginia:3"], "zone_rtt": 3, "profile": DISK, "clients": 10}
FULL = (16, 1, 16)


def settings(kind=Scenario, file=None, **changes):
    return read_scenario(file).settings(kind, ZONES | changes)


def lengths(scenario):
    return scenario.duration, scenario.warmup, scenario.conflict_duration


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, (2, 0.5, 1.1)),
        ({"clients": 500}, (2, 0.5, 1.1)),
        ({"clients": 1}, (3.4, 0.5, 1.7)),  # 367 operations of 8 ms
        ({"zone_rtt": 23}, (3.5, 1, 1.5)),
        ({"options": {"raft": {"batch_size": 10, "batch_ms": 13}}}, (2.3, 0.5, 1.2)),
        ({"workload": {"think_ms": 13}}, (2.3, 0.5, 1.2)),
        ({"profile": DISK | {"execute_us": 1000}}, (4, 1, 1.7)),  # 30 clients queue for 30 ms
        ({"warmup": 3, "conflict_duration": 9}, (4.5, 3, 9)),
        ({"conflict_levels": [5]}, (2, 0.5, 2)),
        ({"no_sweeps": True}, (2, 0.5, 16)),
        ({"rate": 100}, FULL),
        ({"faults": ["crash:leader@10"]}, (18, 1, 16)),
        ({"nemesis": "safe"}, FULL),
        ({"processes": ["own.py:process"]}, FULL),
        ({"duration": 16}, FULL),
        ({"leader": "none"}, (16, 3, 16)),
        ({"profile": {"fsync_percentiles_ms": {"p50": 1, "p99": 2, "max": 2000}}}, FULL),
        ({"options": {"raft": {"snapshot_every": 50_000}}}, FULL),
        ({"client_sites": ["Singapore"]}, FULL),
        ({"read_percent": 98}, (4.6, 0.5, 2.1)),  # 90 writes/s
        ({"read_percent": 2}, (4.6, 0.5, 2.1)),
        ({"read_percent": 99.9}, (7.9, 0.5, 3.5)),  # 100,000 operations at 4,500 ops/s
        ({"read_percent": 100}, (2, 0.5, 1.1)),
        ({"limits": ["p999_ms=50"], "clients": 1, "runs": 1}, (9.5, 0.5, 4.1)),  # 1,126 operations of 8 ms
    ],
)
def test_a_closed_loop_is_measured_for_100_rounds_and_until_it_has_its_samples(changes, expected):
    assert lengths(settings(**changes)) == expected


@pytest.fixture
def regions(tmp_path):
    """Three regions at which a round takes 40 ms."""
    table = tmp_path / "regions.csv"
    table.write_text("source,destination,rtt_ms\nA,B,38\nA,C,38\nB,C,38\n")
    return {"topology": str(table), "sites": ["A", "B", "C"]}


@pytest.mark.parametrize(
    ("changes", "measured_s"),
    [
        ({}, 4),
        ({"clients": 500}, 3.9),  # 100,000 operations
        ({"clients": 2}, 14.3),  # 367 operations at the two sites that take 78 ms
        ({"clients": 2, "runs": 15}, 14.3),
        ({"clients": 1}, 15),
    ],
)
def test_between_regions_100_rounds_suffice_unless_a_tail_needs_more(changes, measured_s, regions):
    assert lengths(settings(**regions, **changes))[:2] == (1 + measured_s, 1)


def test_the_default_comparison_keeps_its_lengths():
    assert lengths(read_scenario(None).settings(Scenario, {})) == FULL


@pytest.mark.parametrize(
    ("faults", "timeout_ms", "duration"),
    [
        (["crash:follower@6"], 10_000, 21),
        (["crash:follower@2", "partition:leader|*@7.5"], 10_000, 23),
        (["pause:leader@3+12"], 10_000, 20),
        (["crash:follower@12"], 3000, 20),
        (["crash:follower@6"], 3000, 16),
        (["crash:follower@6+2"], 10_000, 16),
        (["hand-over:follower@6"], 10_000, 16),
        (["crash:follower@6"], 1e9, 16),
    ],
)
def test_a_run_continues_for_5_s_after_the_retry_that_a_fault_causes(faults, timeout_ms, duration):
    assert settings(faults=faults, client_timeout=timeout_ms).duration == duration


@pytest.mark.parametrize(
    ("faults", "duration"),
    [
        (["crash:follower@5+20"], 30),
        (["crash:follower@5+6"], 16),
        (["pause:follower@5+25", "slow-link:leader|*@10+15"], 35),
        (["crash:follower@30+0.5"], 36),
        (["crash:follower@2+1,every=5,times=6"], 33),
        (["crash:follower@2+1,every=5"], 16),
        (["hand-over:follower@14"], 19),
        (["crash:follower@5+20", "partition:leader|*@28"], 36),
    ],
)
def test_a_run_continues_for_5_s_after_the_end_of_each_fault(faults, duration):
    assert settings(faults=faults).duration == duration
    assert settings(faults=faults[:1], duration=40).duration == 40


def test_a_trial_outlasts_the_last_repetition_of_its_fault():
    assert settings(Failover, faults=["crash:leader@5+1,every=10,times=6"]).duration > 56 + 5


def test_a_study_waits_for_the_retry(tmp_path):
    file = tmp_path / "study.toml"
    file.write_text('seeds = 1\nfaults = ["crash:follower@6"]\nvary."fault.at_ms" = [9000, 11000]')
    for _ in ("as written", "as saved"):
        study = prepare_study(read_scenario(file).settings(StudyOptions, {}).data)
        assert {run.scenario.duration for run in study.runs.values()} == {19}
        file.write_text(scenario_toml(study.identity()))


def test_a_trace_is_replayed_in_full(tmp_path):
    trace = tmp_path / "trace.csv"
    trace.write_text("time_s,op,key\n0,put,a\n9,put,b\n")
    assert settings(workload=str(trace)).duration >= 10


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, (0.5, 1, 1)),
        ({"faults": ["pause:leader"]}, (0.5, 1, 1)),
        ({"zone_rtt": 30}, (1, 2, 2)),
        ({"sites": ["Virginia:2", "Ohio"]}, (0.5, 1, 1)),
        ({"sites": ["Virginia:2", "Oregon"]}, (1, 2, 2)),
        ({"rate": 100}, (1, 2, 2)),
        ({"at": 3}, (1, 3, 2)),
        ({"faults": ["crash:leader@2"]}, (1, 2, 2)),
        ({"restart_after": 4}, (1, 2, 2)),
        ({"faults": ["partition:leader|*"]}, (0.5, 1, 2)),
        ({"faults": ["crash-leader", "disk-stall-leader"]}, (0.5, 1, 2)),
        ({"faults": ["slow-fsync:leader"]}, (1, 2, 2)),
        ({"duration": 20}, (1, 5, 0)),
    ],
)
def test_only_the_steady_parts_of_a_trial_are_shortened(changes, expected):
    scenario = settings(Failover, **changes)
    assert (scenario.warmup, scenario.faults[0].time_ns("at") / 1e9, scenario.settle) == expected
    assert scenario.duration == 20


def saved(scenario, folder, **edits):
    file = folder / "saved.toml"
    file.write_text(to_toml(tomllib.loads(saved_text(scenario)) | edits))
    return read_scenario(file)


@pytest.mark.parametrize("kind", [Scenario, Failover])
@pytest.mark.parametrize("original", [{}, {"zone_rtt": 200}, {"duration": 12}, {"faults": ["crash:leader@6"]}])
@pytest.mark.parametrize(
    "flag", [{}, {"faults": ["deaf-leader@5"]}, {"sites": ["Ohio", "Paris", "Tokyo"]}, {"zone_rtt": 1}, {"duration": 9}]
)
def test_a_saved_scenario_with_a_flag_runs_like_the_command_with_it(kind, original, flag, tmp_path):
    repeated = saved(settings(kind, **original), tmp_path).settings(kind, flag)
    direct = settings(kind, **original | flag)
    assert repeated == direct


def test_a_length_that_the_user_wrote_is_not_chosen_again(tmp_path):
    assert saved(settings(), tmp_path, duration=7.0).settings(Scenario, {"zone_rtt": 1}).duration == 7
    timed = saved(settings(Failover, faults=["crash:leader@2"]), tmp_path)
    assert timed.settings(Failover, {"zone_rtt": 1}).faults[0].time_ns("at") == 2e9


@pytest.mark.parametrize(("given", "first"), [({}, "eu-west-3a"), ({"client_sites": ["Virginia:3"]}, "us-east-1a")])
def test_saved_clients_move_with_the_replicas_unless_they_were_placed(given, first, tmp_path):
    source = saved(prepare(settings(**given)).scenario, tmp_path)
    assert prepare(source.settings(Scenario, {"sites": ["Paris:3"]})).client_sites[0] == first


@pytest.mark.parametrize("flag", [{}, {"runs": 2}])
def test_an_edit_has_one_meaning_with_and_without_a_flag(flag, tmp_path):
    source = saved(prepare(settings()).scenario, tmp_path, sites=["Paris:3"])
    assert prepare(source.settings(Scenario, flag)).client_sites[0] == "eu-west-3a"
    source = saved(settings(Failover, faults=["crash:leader"]), tmp_path, at=4.0)
    assert source.settings(Failover, flag).faults[0].time_ns("at") == 4e9


@pytest.fixture
def planned(tmp_path):
    file = tmp_path / "plan.toml"
    file.write_text("version = 10\nworkload.rate = 5\nduration = 600\nchosen.duration = 600")
    return read_scenario(file)


def test_a_plans_lengths_hold_only_for_its_own_runs(planned, tmp_path):
    assert planned.settings(Scenario, {"runs": 1, "no_sweeps": True}).duration == 600
    assert saved(planned.settings(Scenario, {}), tmp_path).settings(Scenario, {"runs": 1}).duration == 600
    assert planned.settings(Scenario, {"conflict": 10}).duration == 75  # 1,100 operations of 3 runs at 5 ops/s

    for flag in ({"rate": 5000}, {"clients": 10}):
        assert planned.settings(Scenario, flag).duration == 16
    assert planned.settings(Scenario, {"workload": "ycsb-a"}).duration == 148  # 1,100 writes of 3 runs at 5 ops/s
    assert planned.settings(Scenario, {"faults": ["crash:leader@12"]}).duration == 20
    assert planned.settings(Failover, {}).duration == 20


@pytest.mark.parametrize("name", ["clients", "workload.clients"])
def test_varied_clients_replace_a_plans_rate(name, planned):
    assert planned.settings(StudyOptions, {"vary": {name: [1, 2]}}).data["workload"]["rate"] == 0


def test_a_live_run_of_a_plan_has_its_own_length_and_may_have_clients(planned):
    scenario = prepare_live(planned.data, {"workload": {"clients": 2}}, resolved=planned.resolved).simulated.scenario
    assert (scenario.duration, scenario.workload.rate, scenario.workload.clients) == (16, 0, 2)


def test_a_run_saves_which_lengths_it_chose(tmp_path):
    brief = {"protocols": ["raft"], "runs": 1, "no_sweeps": True, "rate": 2, "jobs": 1, "out": tmp_path}
    run_experiment("compare", None, ZONES | brief)
    source = read_scenario(tmp_path / "scenario.toml")
    assert source.settings(Scenario, {"faults": ["crash:leader@12"]}).duration == 20
    assert source.settings(StudyOptions, {}).data.keys().isdisjoint({"duration", "resolved"})


@pytest.mark.parametrize(
    ("kind", "changes"),
    [
        (Scenario, {}),
        (Scenario, {"duration": 16}),
        (Scenario, {"rate": 100}),
        (Scenario, {"rate": 100, "duration": 16}),
        (Failover, {}),
        (Failover, {"at": 2}),
    ],
)
def test_the_recorded_command_repeats_the_lengths(kind, changes):
    scenario = settings(kind, **changes)
    words = shlex.split(command_line(scenario, kind.command, kind()))
    flags = {flag[2:].replace("-", "_"): value for flag, value in zip(words[2::2], words[3::2], strict=True)}
    numbers = flags.keys() & {"duration", "warmup", "conflict_duration", "at", "settle", "rate"}
    assert settings(kind, **{name: float(flags[name]) for name in numbers}).identity() == scenario.identity()


@pytest.mark.parametrize(("reads", "at_a_ms", "at_b_ms"), [("log", 40, 80), ("lease", 10, 50), ("local", 10, 20)])
def test_the_rate_of_a_closed_loop_follows_from_the_latency_of_each_site(reads, at_a_ms, at_b_ms):
    [run] = plan(setup_with(client_sites="A,B", read_percent=75, read_by=reads))
    assert rate_of(run.settings) == approx(1000 / (100 + at_a_ms) + 1000 / (100 + at_b_ms))


@pytest.mark.parametrize(
    ("changes", "duration"),
    [
        ({"rate": 25}, 16),
        ({"rate": 20}, 20),  # 3 seeds of 19 s have 1,140 operations
        ({"rate": 1}, 368),
        ({"rate": 1, "runs": 30}, 368),
        ({"rate": 1, "leader": "none"}, 370),  # its warm-up is longer
        ({"rate": 0.01}, 401),
        ({"rate": 400, "read_percent": 95}, 20),  # 20 writes/s
        ({"rate": 400, "read_percent": 99.9}, 85),  # 100,000 operations
        ({"rate": 1, "duration": 16}, 16),
        ({"rate": 1, "faults": ["pause:leader@5+1"]}, 16),
        ({"rate": 1, "protocols": ["raft+groups"]}, 134),  # 250 heartbeats/s count as operations
    ],
)
def test_a_low_rate_gets_the_operations_for_a_p99(changes, duration):
    scenario = settings(**changes)
    assert scenario.duration == duration


@pytest.mark.parametrize(
    ("changes", "seeds"),
    [
        ({"rate": 400, "duration": 2}, 3),
        ({"rate": 10, "duration": 11}, 11),
        ({"rate": 10, "faults": ["pause:leader@5+1"]}, 8),
        ({"rate": 10, "duration": 11, "runs": 2}, 2),
        ({"rate": 10, "duration": 11, "seed": 7}, 1),
        ({"rate": 0.1, "duration": 2}, 100),
        ({"rate": 30, "duration": 11, "limits": ["p999_ms=50"]}, 12),  # 1,126 operations at 10 ops/s
        ({"rate": 0, "clients": 1, "duration": 1.1}, 3),
    ],
)
def test_an_open_loop_of_a_fixed_length_gets_more_seeds(changes, seeds):
    scenario = settings(**changes)
    assert len(scenario.seeds) == seeds


def test_the_recorded_command_keeps_the_default_seeds_where_the_rule_would_add_some():
    assert "--runs 3" in command_line(settings(rate=10, duration=11, runs=3))


def test_the_other_workloads_of_a_low_rate_get_as_many():
    planned = alternatives(prepare(settings(rate=2)))
    runs = [run.settings for each in planned if each.name == "hot_key" for run in each.runs]
    assert [3 * 2 * (each.duration_s - each.warmup_s) for each in runs] == approx([1100] * 3)


def test_a_study_lengthens_only_its_light_rows(tmp_path):
    file = tmp_path / "study.toml"
    file.write_text("protocols = ['raft']\nruns = 1\nvary.rate = [2, 50]")
    study = prepare_study(read_scenario(file).data)
    assert [run.subject.settings.duration_s for run in study.runs.values()] == [185, 16]


LEASES = {"sites": ["Paris", "London", "Montreal"], "workload": "ycsb-b", "read_by": "best", "clients": 10}


def test_lease_reads_cannot_flood_a_run():
    scenario = read_scenario(None).settings(Scenario, LEASES | {"workload": "ycsb-c"})
    [run] = [run for run in plan(prepare(scenario)) if run.name == "main-raft-seed1"]
    assert rate_of(run.settings) * (scenario.duration - scenario.warmup) == approx(100_000, rel=0.02)


def test_leases_without_reads_change_no_length():
    writes = {"sites": LEASES["sites"], "clients": 200}
    with_leases, without = (read_scenario(None).settings(Scenario, writes | each) for each in ({"read_by": "best"}, {}))
    assert lengths(with_leases) == lengths(without)
