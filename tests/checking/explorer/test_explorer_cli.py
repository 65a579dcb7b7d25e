"""The explore command: counterexample files, replay and argument checks."""

import re
from pathlib import Path

import msgspec
import pytest
from checking_helpers import MUTANTS, mutant

from consensus_bench.checking.harness.trace import read_trace, write_trace
from consensus_bench.cli import explore as cli
from consensus_bench.contract import ConfigError, PropertyViolated


def run_command(arguments: list[str]) -> None:
    cli.command.main(arguments, standalone_mode=False)


@pytest.mark.slow
def test_the_command_writes_draws_and_replays_a_trace(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "found.json"
    with pytest.raises(PropertyViolated, match="agreement"):
        run_command([mutant("SkipsPhase1"), "--trace", str(file), "--draw"])
    assert read_trace(file).length == 6 and "6 steps" in capsys.readouterr().out
    drawn = file.with_suffix(".svg").read_bytes()
    file.with_suffix(".svg").unlink()
    with pytest.raises(PropertyViolated, match="agreement"):
        run_command(["--replay", str(file), "--draw", "--strict"])
    assert "inconclusive" not in capsys.readouterr().out
    assert file.with_suffix(".svg").read_bytes() == drawn and file.with_suffix(".png").stat().st_size > 10_000


def test_a_replay_after_a_fix_is_inconclusive(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "found.json"
    with pytest.raises(PropertyViolated, match="agreement"):
        run_command([mutant("SkipsPhase1"), "--trace", str(file)])
    write_trace(file, msgspec.structs.replace(read_trace(file), protocol="basic-paxos"))
    capsys.readouterr()
    run_command(["--replay", str(file)])
    output = capsys.readouterr().out
    assert re.search(r"step \d+ .*replay.* basic-paxos", output)
    assert output.splitlines()[-1].startswith("inconclusive")


def test_the_command_fails_on_an_unreachable_property() -> None:
    with pytest.raises(PropertyViolated, match="leader changed"):
        run_command(["basic-paxos", "--ballots", "1", "--commands", "1", "--property", "leader-changed"])


@pytest.mark.parametrize(
    ("extra", "cause"),
    [
        (["--after", "x"], "--after and --replay"),
        (["raft"], "PROTOCOL and --replay"),
        (["--json"], "--json and --replay"),
    ],
)
def test_search_arguments_are_rejected_with_replay(extra: list[str], cause: str) -> None:
    with pytest.raises(ConfigError, match=cause.replace(" and ", ".*")):
        cli.command.main(["--replay", "t.json", *extra], standalone_mode=False)


def test_the_report_shows_the_configuration_of_the_prefix(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    name = "multi-paxos-IgnoresBallotInChosen"
    arguments = [
        f"{MUTANTS}/multi_paxos_mutants.py:IgnoresBallotInChosen", "--after", f"{MUTANTS}/executions/{name}.json:38",
        "--proposers", "5", "--requests", "anywhere", "--trace", str(tmp_path / "t.json"),
    ]  # fmt: skip
    with pytest.raises(PropertyViolated):
        cli.command.main(arguments, standalone_mode=False)
    output = capsys.readouterr().out
    assert all(value in output for value in ("38 steps", "5 replicas", "5 proposers", "4 commands", "39 steps"))
    assert read_trace(tmp_path / "t.json").length == 39


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        (["--after", "nowhere.json"], "cannot be read"),
        (["--after", "{file}:0"], "choose 1 to"),
        (["--after", "{file}:999"], "choose 1 to"),
        (["--after", "{file}", "--replicas", "3"], "--replicas.*--after"),
        (["--after", "{file}", "--first-leader", "0"], "--first-leader.*--after"),
    ],
)
def test_invalid_after_arguments_are_rejected(arguments: list[str], cause: str) -> None:
    file = MUTANTS / "executions" / "multi-paxos-AcceptsWithoutPromising.json"
    with pytest.raises(ConfigError, match=cause):
        cli.command.main(["multi-paxos", *(a.format(file=file) for a in arguments)], standalone_mode=False)
