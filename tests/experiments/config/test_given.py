"""A scenario follows from what was given, so the recorded command needs no more than that."""

import shlex

import pytest

from consensus_bench.api.scenarios import read_scenario
from consensus_bench.cli import compare, failover, throughput
from consensus_bench.cli.options import given_flags
from consensus_bench.contract import ConfigError
from consensus_bench.lab.manifest import single_run_scenario
from consensus_bench.scenario.chosen import with_chosen
from consensus_bench.scenario.command_line import command_line
from consensus_bench.scenario.failover import Failover
from consensus_bench.scenario.fields import Flags
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import Scenario, scenario_toml
from consensus_bench.scenario.throughput import Throughput

COMMANDS = {Scenario: compare.command, Failover: failover.command, Throughput: throughput.command}
NEARBY = "--sites us-east-1:3 --clients 10"
CASES = [
    (Scenario, ""),
    (Scenario, NEARBY),
    (Scenario, "--sites us-east-1:3 --duration 16 --clients 10"),
    (Scenario, "--rate 10 --runs 3 --fault crash:leader@5"),
    (Scenario, "--size 262144"),
    (Scenario, "--client-sites us-east-1=1000,eu-west-1=1 --limit p99_ms=900"),
    (Scenario, "--protocols raft+groups"),
    (Failover, ""),
    (Failover, f"{NEARBY} --fault pause:leader"),
    (Failover, f"{NEARBY} --fault crash:leader@2"),
    (Failover, "--precision 0 --settle 0"),
    (Failover, "--limit downtime_ms=5000"),
    (Throughput, ""),
    (Throughput, "--seed 7 --fault crash:follower@0"),
]


def setup_of(kind, flags):
    params = COMMANDS[kind].make_context(kind.command, shlex.split(flags)).params
    typed = given_flags({name: value for name, value in params.items() if name not in ("scenario", "as_json", "quiet")})
    return prepare(read_scenario(None).settings(kind, Flags(typed)))


def flags_of(scenario):
    kind = type(scenario)
    return command_line(scenario, kind.command, kind()).removeprefix(f"consensus-bench {kind.command}").strip()


@pytest.mark.parametrize(("kind", "flags"), CASES)
def test_the_recorded_command_is_what_was_given(kind, flags):
    assert flags_of(setup_of(kind, flags).scenario) == flags


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "flags"), CASES)
def test_the_command_of_one_run_keeps_what_was_chosen_for_all(kind, flags):
    setup = setup_of(kind, flags)
    single = single_run_scenario(setup, setup.entries[0].label, seed=2)
    assert setup_of(kind, flags_of(single)).scenario.identity() == single.identity()


@pytest.mark.parametrize("kind", [Scenario, Failover])
def test_the_command_of_an_edited_file_keeps_its_lengths(kind, tmp_path):
    saved = {"kind": kind.command, **with_chosen(setup_of(kind, NEARBY).scenario), "zone_rtt_ms": 40}
    (tmp_path / "saved.toml").write_text(scenario_toml(saved))
    scenario = prepare(read_scenario(tmp_path / "saved.toml").settings(kind, {})).scenario
    assert scenario.warmup == 0.5
    assert setup_of(kind, flags_of(scenario)).scenario.identity() == scenario.identity()


def test_given_is_not_a_key():
    with pytest.raises(ConfigError, match="'given' is unknown"):
        Scenario.of({"given": {}})
