"""Each setting has the same name and meaning as a flag, a keyword and a scenario key."""

import inspect
from pathlib import Path

import click
import numpy as np
import pytest
import tomli_w
from click.testing import CliRunner

import consensus_bench
from consensus_bench import ConfigError
from consensus_bench.api.keywords import REPEATABLE
from consensus_bench.cli import COMMANDS, group
from consensus_bench.experiments.config.scenario import make_scenario
from consensus_bench.experiments.config.setting_names import STORED_NAMES
from consensus_bench.experiments.study.grid import setups

BENCHMARKS = ("compare", "throughput", "failover", "study")
OTHERS = ("elections", "plan", "plot", "soak", "explore", "check-history")
NOT_SETTINGS = {"json", "quiet", "strict", "replay", "world"}
"""Flags without a Python keyword. They control the terminal output, or correspond to the function ``replay``."""
VALUES = {
    "name": "mine", "topology": "gcp-2019", "sites": ["a", "b", "c"], "client_sites": ["d=2", "e"], "leader": "none",
    "protocols": ["raft", "x=epaxos"], "workload": "ycsb-a", "clients": 7, "rate": 9.5, "conflict": 11,
    "read_percent": 25, "size": "2KB", "runs": 4, "seed": 9, "precision": 2, "duration": 12, "warmup": 0.25,
    "jitter": "none", "profile": "zero", "local_rtt": 0.5, "zone_rtt": 3, "client_timeout": 700, "load_rates": [1, 2.5],
    "load_duration": 6, "conflict_levels": [5, 50], "conflict_duration": 8, "sweep_warmup": 0.1, "sweep_runs": 2,
    "no_sweeps": True, "set": ["raft.window=9"], "fault": ["pause:leader@3+1"], "nemesis": ["crash", "pause"],
    "process": ["mine.py:probe"], "jobs": 3, "out": "here", "at": 4, "restart_after": 2, "heartbeat": 40,
    "election_timeout": [300, 700], "background": ["lossy-link:all"], "reroute": {"a": "b"}, "slo": {"p99_ms": 300},
    "table_unit": "us", "table_latency": "one-way", "table_column": "3", "table_source": "from", "table_zero": "keep",
    "table_destination": "to", "table_decimal": "comma", "table_delimiter": "tab", "table_sheet": "links",
    "vary": {"clients": "1,2"}, "sample": 2, "kind": "failover",
}  # fmt: skip
NOT_STORED = {"limit": "speed=1", "shard": "3/2"}
"""Settings that are not stored in a scenario, each with an invalid value."""


def flags(command):
    found = group.get_command(click.Context(group), command).params
    visible = [each for each in found if isinstance(each, click.Option) and not each.hidden]
    return {each.opts[0][2:].replace("-", "_"): each for each in visible}


class Captured(Exception):
    pass


@pytest.fixture
def scenario_of(monkeypatch):
    """Return the scenario that a call would run, without running it."""

    def capture(value, *_):
        raise Captured(value)

    def capture_study(data, *_):
        design = [data.pop(key, None) for key in ("vary", "sample", "kind")]
        capture((design, make_scenario({"name": "study", **data})))

    def call(function, *arguments, **keywords):
        with pytest.raises(Captured) as caught:
            function(*arguments, **keywords)
        return caught.value.args[0]

    monkeypatch.setattr("consensus_bench.experiments.comparison.run.prepare", capture)
    monkeypatch.setattr("consensus_bench.experiments.throughput.run.prepare", capture)
    monkeypatch.setattr("consensus_bench.experiments.failover.run.plan_failover", capture)
    monkeypatch.setattr("consensus_bench.experiments.study.run.prepare_study", capture_study)
    return call


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def as_flag(command, name, value):
    items = [f"{key}={item}" for key, item in value.items()] if isinstance(value, dict) else np.atleast_1d(value)
    args = [] if value is True else [",".join(map(str, items))]
    CliRunner().invoke(group, [command, f"--{name.replace('_', '-')}", *args], catch_exceptions=False)


def as_keyword(command, name, value):
    getattr(consensus_bench, command)(**{name: value})


def as_key(command, name, value):
    file = Path(f"{command}.toml")
    kind = "compare" if command == "study" else command
    file.write_text(tomli_w.dumps({"version": 2, "kind": kind, name: value}))
    getattr(consensus_bench, command)(file)


FORMS = (as_flag, as_keyword, as_key)


@pytest.mark.parametrize("command", BENCHMARKS)
def test_flag_keyword_and_key_give_the_same_scenario(command, scenario_of):
    default = scenario_of(getattr(consensus_bench, command))
    for name in sorted(flags(command).keys() - NOT_SETTINGS - {*NOT_STORED, "dask"}):
        spellings = {name, STORED_NAMES.get(name, name)}
        first, *rest = [scenario_of(form, command, each, VALUES[name]) for form in FORMS for each in spellings]
        assert first != default and all(each == first for each in rest), name


@pytest.mark.parametrize("form", FORMS)
def test_settings_outside_the_scenario_are_validated(form):
    for command in BENCHMARKS:
        for name in flags(command).keys() & NOT_STORED:
            with pytest.raises(ConfigError, match=f"{name} {NOT_STORED[name]}"):
                form(command, name, NOT_STORED[name])


@pytest.mark.parametrize("command", [*BENCHMARKS, *OTHERS])
def test_every_flag_is_in_the_signature_with_the_same_default(command):
    parameters = inspect.signature(getattr(consensus_bench, command.replace("-", "_"))).parameters
    for name, flag in flags(command).items():
        if name not in NOT_SETTINGS and not flag.required:
            default = parameters["table" if name.startswith("table_") else REPEATABLE.get(name, name)].default
            default = ",".join(map(str, default)) if isinstance(default, tuple) else default
            assert (default or None) == (flag.to_info_dict()["default"] or None), name


@pytest.mark.parametrize("command", COMMANDS)
def test_every_flag_has_a_help_text(command):
    help_text = CliRunner().invoke(group, [command, "--help"], catch_exceptions=False).stdout
    assert [name for name, flag in flags(command).items() if not flag.help or flag.opts[0] not in help_text] == []


def test_keywords_override_a_file_under_either_name(scenario_of):
    Path("mine.toml").write_text("version = 2\nruns = 5\nlocal_rtt_ms = 2\nclients = 3\n[workload]\nread_percent = 10")
    found = scenario_of(consensus_bench.compare, "mine.toml", seeds=2, local_rtt=4, workload={"clients": 6}, rate=None)
    assert (found.seeds, found.local_rtt_ms, found.workload.clients, found.workload.reads) == ((1, 2), 4, 6, 0.1)


def test_numpy_values_and_ranges_are_accepted(scenario_of):
    found = scenario_of(consensus_bench.compare, clients=np.int64(3), load_rates=np.arange(1, 3), runs=range(4, 6))
    assert (found.workload.clients, found.load_rates, found.seeds) == (3, (1, 2), (4, 5))


def test_a_study_varies_settings_by_their_names():
    point = {"heartbeat": 40, "election_timeout": "300,700", "client_timeout": 900}
    [(_, setup)] = setups({"kind": "failover", "protocols": ["raft"]}, [point])
    options = setup.scenario.options["raft"]
    assert (options["heartbeat_ms"], [*options["election_timeout_ms"]]) == (40, [300, 700])
    assert setup.scenario.client_timeout_ms == 900


@pytest.mark.parametrize("command", ["compare", "throughput", "failover"])
@pytest.mark.parametrize("value", [5, -1.5, True, "?", [5], [[]], {"a": 5}], ids=repr)
def test_a_value_of_the_wrong_type_is_never_an_internal_error(command, value, scenario_of):
    for name in (*VALUES, "options", "table", "limits"):
        for form in (as_keyword, as_key):
            with pytest.raises((ConfigError, Captured)):
                form(command, name, value)


def test_two_names_of_one_setting_are_rejected():
    with pytest.raises(ConfigError, match="runs and seeds"):
        consensus_bench.compare(runs=1, seeds=2)


def test_a_misspelled_name_gets_a_suggestion():
    with pytest.raises(ConfigError, match="'read_percent'"):
        consensus_bench.compare(read_precent=1)


def test_a_file_cannot_name_a_dask_scheduler():
    with pytest.raises(ConfigError, match="--dask"):
        as_key("study", "dask", "")
