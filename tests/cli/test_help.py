"""The help leads to its short form, and states the defaults that apply."""

import re
import sys

import pytest
from click.testing import CliRunner

from consensus_bench.cli import COMMANDS, group, main
from consensus_bench.experiments.study.spec import prepare_study
from consensus_bench.scenario.fields import as_text
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.study import StudyOptions

pytestmark = pytest.mark.usefixtures("fresh_help_flags")


def help_of(*words):
    return CliRunner().invoke(group, words, terminal_width=200, catch_exceptions=False).stdout


@pytest.mark.parametrize("command", COMMANDS)
def test_the_long_help_names_the_short_one_at_its_top_if_they_differ(command):
    short = help_of(command, "-h")
    long = help_of(command, "--help")
    assert (f"{command} -h" in long.splitlines()[1]) == (short != long)
    assert f"{command} -h" not in short


def test_a_usage_error_names_the_short_help(monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["consensus-bench", "compare", "--no-such-flag"])
    with pytest.raises(SystemExit, match="2"):
        main()
    assert "`consensus-bench compare -h`" in capsys.readouterr().err


@pytest.mark.parametrize("command", ["compare", "throughput", "failover"])
def test_the_short_help_offers_reads_with_the_way_to_serve_them(command):
    assert {"--read-percent", "--read-by"} <= {*re.findall(r"^  (--[\w-]+)", help_of(command, "-h"), re.MULTILINE)}


def test_the_short_help_has_the_flags_of_the_tutorial():
    assert {"--rate", "--leader"} <= {*re.findall(r"^  (--[\w-]+)", help_of("compare", "-h"), re.MULTILINE)}


def test_only_topology_describes_the_flags_of_a_table():
    description = Scenario.setting("table_unit").help
    assert [command for command in COMMANDS if description in help_of(command, "--help")] == ["topology"]


def stated_default(flag, kind):
    """Read "[default: 3; failover: 100]" from the help of ``study``."""
    first, *others = re.search(
        rf"^  {flag} .*?\[default: (.*?)\]", help_of("study", "--help"), re.MULTILINE | re.DOTALL
    )[1].split("; ")
    stated = dict(each.split(": ") for each in others).get(kind, first)
    return stated.removeprefix("up to ").partition(", or ")[0]


def planned_work(kind, **settings):
    vary = {"down": [1]} if kind == "elections" else {"size": [16]}
    study = prepare_study(StudyOptions.of({"kind": kind, "vary": vary, **settings}).data)
    return [*study.runs.values()]


@pytest.mark.parametrize("kind", ["compare", "throughput", "failover", "elections"])
def test_a_study_plans_the_runs_that_its_help_promises(kind):
    work = planned_work(kind)
    assert len({each.seed for each in work}) == int(stated_default("--runs", kind))
    assert ",".join(dict.fromkeys(each.protocol for each in work)) == stated_default("--protocols", kind)


@pytest.mark.parametrize("kind", ["compare", "failover"])
def test_a_study_has_the_load_and_lengths_that_its_help_promises(kind):
    scenario = planned_work(kind, seeds=[1], protocols=["raft"])[0].scenario
    values = {
        "--duration": scenario.duration,
        "--warmup": scenario.warmup,
        "--precision": scenario.precision,
        "--rate": scenario.workload.rate,
        "--client-timeout": scenario.client_timeout_ms,
    }
    assert {flag: stated_default(flag, kind) for flag in values} == {flag: as_text(values[flag]) for flag in values}


def test_a_study_of_elections_has_the_timeout_that_its_help_promises():
    settings = planned_work("elections")[0].scenario
    assert as_text(settings.election_timeout) == stated_default("--election-timeout", "elections")
