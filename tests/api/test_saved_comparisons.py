"""Every command that takes a scenario accepts the one that ``compare`` saved."""

from pathlib import Path

import pytest

from consensus_bench.api.kinds import experiment
from consensus_bench.api.scenarios import read_scenario
from consensus_bench.inputs.notices import kept_warnings
from consensus_bench.live.scenario import prepare_live
from consensus_bench.scenario.elections import Elections
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.scenario_file import scenario_toml
from consensus_bench.scenario.throughput import Throughput

REFERENCE = Path(__file__).parents[2] / "results/reference/scenario.toml"
SITES = ("us-east-1", "us-west-2", "eu-west-1")
VARY = {"vary": {"raft.pre_vote": [True]}, "protocols": ["raft"]}
COMMANDS = [
    ("failover", {}),
    ("throughput", {}),
    ("elections", {}),
    ("study", VARY),
    *(("study", VARY | {"kind": kind}) for kind in ("failover", "throughput", "elections")),
]


def saved(folder, **settings):
    file = folder / "scenario.toml"
    file.write_text(scenario_toml(read_scenario(None).settings(Scenario, {"sites": SITES, **settings}).identity()))
    return read_scenario(file)


def plan(source, command, overrides):
    kind = experiment(command)
    read = source.setup if issubclass(kind.settings, Scenario) else source.settings
    return kind.plan(read(kind.settings, overrides), "", lambda _note: None)


@pytest.mark.parametrize(("command", "overrides"), COMMANDS)
def test_the_default_comparison_is_accepted(command, overrides):
    assert plan(read_scenario(REFERENCE), command, overrides)


@pytest.mark.slow
@pytest.mark.parametrize(
    "settings",
    [
        {"duration": 3, "no_sweeps": True},
        {"load_rates": [100], "conflict_levels": [0, 50], "precision": 5},
        {"faults": ["lossy-link:all@0,rate=0.01", "crash:follower@3"], "rate": 50},
        {"nemesis": {"kinds": ["crash"]}},
        {"protocols": ["raft+groups", "raft"], "groups": 3},
        {"protocols": ["raft"], "read_percent": 90, "read_by": "lease"},
        {"protocols": ["epaxos", "raft"], "options": {"epaxos": {"thrifty": True}, "election_timeout_ms": [400, 800]}},
    ],
)
@pytest.mark.parametrize(("command", "overrides"), COMMANDS)
def test_other_comparisons_are_accepted(command, overrides, settings, tmp_path):
    assert plan(saved(tmp_path, **settings), command, overrides | {"protocols": None} if command == "study" else {})


def test_live_takes_the_seeds_of_a_comparison_with_a_precision(tmp_path):
    scenario = prepare_live(saved(tmp_path, precision=5).data, {}).simulated.scenario
    assert (scenario.sites, scenario.precision, scenario.load_rates) == (SITES, 0, ())


def test_failover_keeps_all_but_the_sweeps_and_a_duration_that_is_too_short(tmp_path):
    chosen = read_scenario(REFERENCE).settings(Failover, {})  # the comparison stated no load, timeout or seeds
    assert (chosen.duration, chosen.workload.rate, chosen.load_rates) == (20, 100, ())
    found = read_scenario(REFERENCE).settings(Failover, {"clients": 10, "client_timeout": 10_000})
    assert (found.duration, found.workload.clients, found.load_rates) == (4 * (10 + 2), 10, ())
    assert saved(tmp_path, seeds=2).settings(Failover, {}).seeds == (1, 2)
    assert saved(tmp_path, duration=16).settings(Failover, {}).duration == 16  # given, so the timeouts do not decide
    assert saved(tmp_path, duration=3).settings(Failover, {}).duration >= Failover().duration


def test_a_fault_from_the_start_becomes_the_background_of_failover(tmp_path):
    found = saved(tmp_path, faults=["lossy-link:all@0,rate=0.01"]).settings(Failover, {})
    assert [fault.kind for fault in found.background] == ["lossy-link"]
    assert [fault.kind for fault in found.faults] == ["crash"]


@pytest.mark.parametrize(
    ("kind", "key", "value"), [(Failover, "nemesis", {"kinds": ["crash"]}), (Throughput, "faults", ["slow-cpu:all@0"])]
)
def test_a_command_says_which_faults_it_drops(kind, key, value, tmp_path):
    source = saved(tmp_path, **{key: value})
    with kept_warnings() as warnings:
        assert not getattr(source.settings(kind, {}), key)
    assert [key in text for text in warnings] == [True]


@pytest.mark.parametrize(("given", "think_ms"), [({}, 0), ({"think_ms": 30}, 30)])
def test_failover_takes_no_name_or_think_time_that_compare_chose(given, think_ms, tmp_path):
    found = saved(tmp_path, read_percent=90, read_by="local", **given).settings(Failover, {})
    assert (found.name, found.workload.think_ms) == ("failover", think_ms)


def test_elections_keep_the_sites_and_the_options_of_their_protocol(tmp_path):
    options = {"multi-paxos": {"election_timeout_ms": [400, 800], "pre_vote": False}, "raft": {"retry_ms": 50}}
    found = saved(tmp_path, options=options).settings(Elections, {"protocol": "multi-paxos"})
    assert (found.protocol, found.sites, found.election_timeout) == ("multi-paxos", SITES, (400, 800))
    assert found.options["pre_vote"] is False and "retry_ms" not in found.options

    default = read_scenario(REFERENCE).settings(Elections, {})
    assert (default.protocol, default.election_timeout, default.options["heartbeat_ms"]) == ("raft", (1000, 2000), 100)
