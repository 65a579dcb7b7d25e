"""Pairwise test of the command line: no combination of two option values may cause an internal error.

The options come from click, and their values from ``option_samples.py``. A *row* is one set of option values to run.
"""

import shlex
from collections.abc import Iterator
from importlib import import_module
from itertools import combinations, product
from pathlib import Path
from pkgutil import walk_packages
from random import Random

import click
import pytest
from blank_figures import skip_rendering
from click.testing import CliRunner
from option_samples import FILES, MODES, REPORTED, RUNS, SHARED, SUFFIXES, Mode, Sample

from consensus_bench import api, experiments, report
from consensus_bench.checking import soak
from consensus_bench.cli import COMMANDS, group
from consensus_bench.contract import ConfigError, PropertyViolated

Setting = tuple[str, Sample]
Row = dict[str, Sample]

CHEAP = {
    "lab.cpu_limit.cores": lambda: 1,
    "measure.metrics.intervals.MIN_RUNS": 2,
    "planner.simulations.trials.TRIALS": 1,
    "planner.simulations.scenarios.CRASHES": 2,
    "planner.simulations.trials.ELECTION_TRIALS": 1,
    "planner.simulations.steady_state._TAIL_SAMPLES": 10,
    "planner.simulations.steady_state._SAVED_SECONDS": 1,
    "planner.simulations.traffic._OPERATIONS": 10,
    "planner.report.text.SHOWN": 1,
    "checking.soak.scenarios.MAX_OPERATIONS": 50,
    "checking.soak.schedules.SCHEDULES": 1,
    "checking.soak.schedules._LATE_READS": 1,
    "checking.soak.schedules._COMEBACKS": 1,
    "checking.soak.schedules._REPLACEMENTS": 1,
}


def parameters(mode: Mode) -> dict[str, click.Parameter]:
    command = group.get_command(click.Context(group), mode.command)
    assert command is not None
    return {parameter.opts[0]: parameter for parameter in command.params}


def samples(mode: Mode) -> dict[str, list[Sample]]:
    """Return the sample values of each option. Options without samples are omitted."""
    listed, found = SHARED | mode.samples, {}
    for name, parameter in parameters(mode).items():
        if name in listed:
            found[name] = listed[name]
        elif isinstance(parameter, click.Option) and parameter.is_flag:
            found[name] = [None, True]
        elif isinstance(parameter.type, click.Choice):
            others = [choice for choice in parameter.type.choices if choice != parameter.default]
            found[name] = others if parameter.required else [None, *others]
    return found


def conflicts(mode: Mode) -> list[tuple[Setting, Setting]]:
    values = samples(mode)

    def settings(side: str) -> list[Setting]:
        name, _, wanted = side.partition("=")
        return [(name, value) for value in values[name] if (str(value) == wanted if wanted else value is not None)]

    has_keys = {"--keys-per-command", "--workload"} <= values.keys() - {*mode.rejects.split()}
    listed = (*mode.conflicts, *["--keys-per-command --workload=None"] * has_keys)  # several keys need a workload
    return [pair for conflict in listed for pair in product(*map(settings, conflict.split()))]


def covering_array(values: dict[str, list[Sample]], excluded: list[tuple[Setting, Setting]]) -> Iterator[Row]:
    """Yield rows that together contain every pair of settings except the ``excluded`` ones.

    The algorithm is greedy: among several random rows, it picks the one that covers the most new pairs.
    """
    rng = Random(0)
    settings = [(name, value) for name in values for value in values[name]]
    banned = {*excluded, *((b, a) for a, b in excluded)}
    pairs = [(a, b) for a, b in product(settings, repeat=2) if (a == b or a[0] != b[0]) and (a, b) not in banned]
    missing = set(pairs)

    def complete(row: Row) -> Row:
        for name in rng.sample(list(values), len(values)):
            if name not in row:
                gains = {
                    value: sum(((name, value), other) in missing for other in row.items()) + rng.random()
                    for value in values[name]
                    if banned.isdisjoint(((name, value), other) for other in row.items())
                }
                if not gains:
                    return {}
                row[name] = max(gains, key=gains.__getitem__)
        return row

    for pair in pairs:
        if pair in missing:
            tries = [complete(dict(pair)) for _ in range(15)]
            row = max(tries, key=lambda row: len(missing.intersection(product(row.items(), repeat=2))))
            assert row, f"{pair} fit in no row: list them as a conflict"
            missing.difference_update(product(row.items(), repeat=2))
            yield row


def rows_to_report(rows: list[Row]) -> list[Row]:
    """Choose few of ``rows`` that still contain every setting, and every pair of the ``REPORTED`` ones."""

    def pairs(row: Row) -> set[tuple[Setting, Setting]]:
        return {(a, b) for a, b in product(row.items(), repeat=2) if a == b or {a[0], b[0]} <= REPORTED}

    missing, chosen = set().union(*map(pairs, rows)), []
    while missing or not chosen:
        chosen.append(max(rows, key=lambda row: len(missing & pairs(row))))
        missing -= pairs(chosen[-1])
    return chosen


class Inputs(dict[str, Path]):
    """Maps the placeholders in samples to paths. Each file or run is created on first use."""

    def __missing__(self, name: str) -> Path:
        path = self["folder"] / (name + SUFFIXES.get(name, ""))
        if name in FILES:
            path.write_text(FILES[name], encoding="utf-8")
        else:
            result = CliRunner().invoke(group, [*RUNS[name].split(), "--out", str(path)], catch_exceptions=False)
            assert result.exit_code == 0, result.output
        return self.setdefault(name, path)


@pytest.fixture(scope="module")
def inputs(tmp_path_factory: pytest.TempPathFactory) -> Inputs:
    folder = tmp_path_factory.mktemp("inputs")
    trace = folder / "one-vote.json"  # a copy, because a replay draws its diagram beside the trace
    trace.write_bytes((Path(__file__).parents[2] / "results/break/traces" / trace.name).read_bytes())
    return Inputs(folder=folder, trace=trace)


@pytest.fixture
def cheap_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Reduce the trial counts and other work that no command-line option controls."""
    # Import first: a module that copies a patched name while it is imported would keep it for later tests.
    for package in (api, experiments, report, soak):
        for module in walk_packages(package.__path__, f"{package.__name__}."):
            import_module(module.name)
    for name, value in CHEAP.items():
        monkeypatch.setattr(f"consensus_bench.{name}", value)
    skip_rendering(monkeypatch)


def command_line(mode: Mode, row: Row, inputs: Inputs) -> list[str]:
    args = [mode.command]
    for name, parameter in parameters(mode).items():
        value = row.get(name)
        if value is True:
            args.append(parameter.secondary_opts[0] if parameter.default is True else name)
        elif value:
            for each in [value] if isinstance(value, str) else value:
                args += [name] * isinstance(parameter, click.Option) + [each.format_map(inputs)]
    return args


def input_error(args: list[str]) -> str | None:
    """Run a command. Return its error message if it rejects the input, or else None. Internal errors propagate."""
    try:
        result = CliRunner().invoke(group, args, catch_exceptions=False, standalone_mode=False)
    except (ConfigError, click.UsageError) as error:
        return str(error)
    except PropertyViolated:
        return None
    assert (result.exit_code or result.return_value) in (None, 0, 1, 3), result.output
    return None


@pytest.mark.parametrize("command", [name for name in COMMANDS if name != "compile"])  # it changes the installation
def test_every_option_has_sample_values(command: str) -> None:
    modes = [mode for mode in MODES.values() if mode.command == command]
    assert modes, f"add the command {command} to MODES in tests/cli/option_samples.py"
    for mode in modes:
        missing = parameters(mode).keys() - samples(mode).keys()
        assert not missing, f"add sample values for {command} {sorted(missing)} to tests/cli/option_samples.py"
        stale = {*mode.samples, *mode.rejects.split()} - parameters(mode).keys()
        assert not stale, f"{command} has no {sorted(stale)}: remove them from tests/cli/option_samples.py"


def test_the_rows_cover_every_pair_that_is_not_excluded() -> None:
    values: dict[str, list[Sample]] = {name: [None, "1", "2"] for name in "abcdef"}
    rows = list(covering_array(values, [(("a", "1"), ("b", "2"))]))
    covered = {(a, row[a], b, row[b]) for row in rows for a, b in combinations(values, 2)}
    assert len(covered) == 15 * 9 - 1
    assert ("a", "1", "b", "2") not in covered


def test_the_reported_rows_cover_every_pair_that_affects_a_report() -> None:
    names = ("--fault", "--rate", "--size", "--seed")
    rows: list[Row] = [dict(zip(names, each, strict=True)) for each in product([None, "1"], repeat=4)]
    chosen = rows_to_report(rows)
    assert len(chosen) == len({(row["--fault"], row["--rate"]) for row in chosen}) == 4
    assert len({setting for row in chosen for setting in row.items()}) == 8
    assert {name for mode in MODES.values() for name in parameters(mode)} >= REPORTED


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("name", MODES)
@pytest.mark.usefixtures("cheap_runs")
def test_no_pair_of_options_ends_in_an_internal_error(
    name: str, inputs: Inputs, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    mode = MODES[name]
    if mode.command == "live":  # only the settings are validated; tests/live starts real clusters
        monkeypatch.setattr("consensus_bench.live.experiment.run_live", lambda *_: click.get_current_context().exit(0))
    values, excluded = samples(mode), conflicts(mode)
    rejected = [{option: values.pop(option)[-1]} for option in mode.rejects.split()]
    values.pop("--no-report", None)  # every row that is not reported gets it, so that no other row loses its report
    plain = {option: each[0] for option, each in values.items()}
    valid = list(covering_array(values, excluded))
    reported = [] if mode.command == "run" else rows_to_report(valid)  # `run` writes the report of "compare"
    errors: list[Exception] = []
    for row in [*valid, *(plain | dict(settings) for settings in (*rejected, *excluded))]:
        monkeypatch.chdir(tmp_path_factory.mktemp("row"))
        args = command_line(mode, row | {"--no-report": row not in reported}, inputs)
        try:
            message = input_error(args)
            assert message is None or row not in valid, (
                f"a valid row was rejected, so its pairs are untested: {message}"
            )
        except Exception as error:
            error.add_note(f"consensus-bench {shlex.join(args)}")
            errors.append(error)
    if errors:
        raise ExceptionGroup(f"{name}: see tests/cli/option_samples.py for samples and conflicts", errors)
