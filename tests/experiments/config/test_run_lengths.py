"""Default lengths follow the round trips. Here a round takes 5 ms: 3 ms between zones, and two fsyncs of 1 ms."""

import shlex

import pytest
from four_sites import setup_with
from pytest import approx

from consensus_bench.api.scenarios import read_scenario
from consensus_bench.experiments.comparison.workloads import alternatives
from consensus_bench.experiments.config.command_line import command_line
from consensus_bench.experiments.config.resolve import prepare
from consensus_bench.experiments.config.run_list import plan, rate_of
from consensus_bench.experiments.config.scenario import Scenario, scenario_toml
from consensus_bench.experiments.failover.scenario import Failover

DISK = {"base": "zero", "fsync_ms": 1}
ZONES = {"sites": ["Virginia:3"], "zone_rtt": 3, "profile": DISK}
FULL = (16, 1, 16)


def settings(kind=Scenario, file=None, **changes):
    return read_scenario(file).settings(kind, ZONES | changes)


def lengths(scenario):
    return scenario.duration, scenario.warmup, scenario.conflict_duration


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, (2.5, 0.5, 1.3)),
        ({"clients": 500}, (2.5, 0.5, 1.3)),
        ({"clients": 5}, (4.5, 0.5, 2.1)),
        ({"zone_rtt": 0.1}, (2, 0.5, 1.1)),
        ({"zone_rtt": 23}, (11, 1, 4.5)),
        ({"options": {"raft": {"batch_size": 10, "batch_ms": 5}}}, (4.5, 0.5, 2.1)),
        ({"workload": {"think_ms": 5}}, (4.5, 0.5, 2.1)),
        ({"profile": DISK | {"execute_us": 1000}}, (13, 1, 5.3)),  # 30 clients queue for 30 ms
        ({"warmup": 3, "conflict_duration": 9}, (5, 3, 9)),
        ({"conflict_levels": [5]}, (2.5, 0.5, 2.5)),
        ({"no_sweeps": True}, (2.5, 0.5, 16)),
        ({"rate": 100}, (16, 1, 1.3)),
        ({"faults": ["crash:leader@10"]}, (16, 1, 1.3)),
        ({"nemesis": "safe"}, (16, 1, 1.3)),
        ({"processes": ["own.py:process"]}, (16, 1, 1.3)),
        ({"duration": 16}, FULL),
        ({"leader": "none"}, (16, 3, 16)),
        ({"profile": {"fsync_percentiles_ms": {"p50": 1, "p99": 2, "max": 2000}}}, FULL),
        ({"options": {"raft": {"snapshot_every": 50_000}}}, FULL),
        ({"client_sites": ["Tokyo"]}, FULL),
        ({"sites": ["Frankfurt", "London", "Paris"]}, FULL),
        ({"sites": ["Virginia:2", "Ohio"], "clients": 100}, FULL),
        ({"sites": ["Virginia", "Ohio", "Oregon"], "clients": 500}, FULL),
    ],
)
def test_a_comparison_is_measured_for_400_rounds(changes, expected):
    assert lengths(settings(**changes)) == expected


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
        ({"sites": ["Virginia:2", "Ohio"]}, (1, 2, 2)),
        ({"rate": 100}, (1, 2, 2)),
        ({"at": 3}, (1, 3, 2)),
        ({"faults": ["crash:leader@2"]}, (1, 2, 2)),
        ({"restart_after": 4}, (1, 2, 2)),
        ({"faults": ["partition:leader|*"]}, (1, 2, 2)),
        ({"duration": 20}, (1, 5, 0)),
    ],
)
def test_only_the_steady_parts_of_a_trial_are_shortened(changes, expected):
    scenario = settings(Failover, **changes)
    assert (scenario.warmup, scenario.faults[0].time_ns("at") / 1e9, scenario.settle) == expected
    assert scenario.duration == 20


@pytest.mark.parametrize("version", [4, 8])
def test_an_earlier_file_keeps_the_lengths_that_it_does_not_state(version, tmp_path):
    file = tmp_path / "old.toml"
    file.write_text(f"version = {version}")
    setup = prepare(settings(file=file))
    runs = plan(setup) + [run for each in alternatives(setup) for run in each.runs]
    assert {run.settings.duration_s for run in runs} == {16, 6.5, 1 + 15 / 4, 1 + 15 / 8}
    assert settings(Failover, file).at == 2
    assert settings(file=file, faults=["crash:leader@5"], election_timeout=(2000, 3000)).duration == 24


def test_a_current_file_is_shortened_once(tmp_path):
    file = tmp_path / "new.toml"
    file.write_text("version = 9")
    file.write_text(scenario_toml(settings(file=file).identity()))
    assert lengths(settings(file=file, zone_rtt=1)) == (2.5, 0.5, 1.3)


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
    assert settings(kind, **{name: float(flags[name]) for name in numbers}) == scenario


@pytest.mark.parametrize(("reads", "at_a_ms", "at_b_ms"), [("log", 40, 80), ("lease", 10, 50), ("local", 10, 20)])
def test_the_rate_of_a_closed_loop_follows_from_the_latency_of_each_site(reads, at_a_ms, at_b_ms):
    [run] = plan(setup_with(client_sites="A,B", read_percent=75, read_by=reads))
    assert rate_of(run.settings) == approx(1000 / (100 + at_a_ms) + 1000 / (100 + at_b_ms))
