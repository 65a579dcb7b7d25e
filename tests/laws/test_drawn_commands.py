"""The generated commands have every setting, each with what makes it matter."""

import re
from functools import cache
from itertools import islice

import click
import pytest

from consensus_bench import cli
from consensus_bench.simulation.faults.kinds import KINDS
from tools.combinations.command import Command
from tools.combinations.factors import CHEAP, FACTORS, WITHOUT_FACTOR
from tools.combinations.generate import commands, with_flags

SEED = 801
EXCUSED = {*" ".join(WITHOUT_FACTOR.values()).split()}


@cache
def drawn():
    return [*islice(commands(SEED), 50)]


def factor_text(*names):
    kinds = [kind for kind, line in CHEAP.items() if line.split()[0] in names]
    return " ".join(text for kind in kinds for values in ([CHEAP[kind]], *FACTORS[kind].values()) for text in values)


def flags_of(name):
    options = (each for each in cli.group.get_command(None, name).params if isinstance(each, click.Option))
    return {max(each.opts, key=len) for each in options}


def test_every_flag_has_a_factor():
    """The benchmarks share their flags, and each refuses those that only the others use."""
    benchmarks = ("compare", "failover", "throughput", "study", "elections")
    for names in (benchmarks, ("plan",)):
        flags = set().union(*map(flags_of, names))
        assert flags - {*factor_text(*names).split()} - EXCUSED == set()


def test_every_kind_of_fault_has_a_factor():
    assert {*KINDS} - {*re.findall(r"([a-z-]+):", factor_text("failover"))} - EXCUSED == set()


def test_only_existing_settings_are_excused():
    assert flags_of("study") | flags_of("plan") | {*KINDS} >= EXCUSED


def test_a_seed_determines_the_commands():
    assert [*islice(commands(SEED), 3)] == drawn()[:3] != [*islice(commands(SEED + 1), 3)]


def test_the_sample_has_every_command_and_names_its_sites():
    assert {command.name for command in drawn()} == {line.split()[0] for line in CHEAP.values()}
    assert [command for command in drawn() if "{" in str(command)] == []


@pytest.mark.parametrize(
    ("flag", "needed"),
    [("--state-size", "disk=lose"), ("--retries", "--client-timeout"), ("--keys-per-command", "--conflict|--workload")],
)
def test_a_setting_comes_with_what_makes_it_matter(flag, needed):
    lines = [str(command) for command in drawn() if command.name == "failover" and command.values(flag)]
    assert lines
    assert [line for line in lines if not re.search(needed, line)] == []


def test_a_flag_replaces_those_that_set_the_same():
    command = Command.parse("compare --clients 2 --set a=1 --set b=2 --fault 'partition:leader|*' --no-sweeps")
    changed = with_flags(command, "--rate 5 --set a=3")
    assert str(changed) == "compare --set b=2 --fault 'partition:leader|*' --no-sweeps --rate 5 --set a=3"
