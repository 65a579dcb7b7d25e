"""The soak command: output files, minimized failures, resumption and bad input."""

import csv
import json
import shlex
import sys
from pathlib import Path
from typing import Any

import pytest
from checking_helpers import MUTANTS, mutant
from click.testing import CliRunner
from stored_seeds import first_hit

from consensus_bench.checking.harness.trace import Trace, TraceStep, write_trace
from consensus_bench.checking.report.soak import draw_failure
from consensus_bench.checking.soak import campaign as soak_module
from consensus_bench.checking.soak import schedules as soak_schedules
from consensus_bench.checking.soak.campaign import Soak, run_seed, run_soak
from consensus_bench.checking.soak.scenarios import Fixed
from consensus_bench.cli import main
from consensus_bench.cli.soak import command
from consensus_bench.contract import PropertyViolated
from consensus_bench.lab.output_folder import Interrupted
from consensus_bench.scenario.scenario import Scenario


def rows(folder: Path) -> list[dict[str, str]]:
    with (folder / "runs.csv").open(encoding="utf-8", newline="") as file:
        return list(csv.DictReader(file))


def soak_of(name: str, out: Path, seed: int) -> tuple[Any, dict[str, Any]]:
    spec = f"{MUTANTS / 'raft_mutants.py'}:{name}"
    arguments = [spec, "--runs", "1", "--seed", str(seed), "--jobs", "1", "--out", str(out), "--json"]
    result = CliRunner().invoke(command, arguments, standalone_mode=False, catch_exceptions=False)
    return result, json.loads(result.stdout)


def seed_with_failing_schedule(name: str, expected: str, first: int = 1) -> int:
    """Return a seed whose scenario passes and one of whose schedules violates ``expected``."""

    def attempt(seed: int) -> int | None:
        found = run_seed(mutant(name, "raft"), seed, Fixed())
        return seed if found.schedule and found.property == expected else None

    return first_hit(f"soak {name}: {expected}", attempt, range(first, 61))


@pytest.mark.slow
@pytest.mark.xslow
def test_a_failed_schedule_is_saved_as_a_minimal_trace(tmp_path: Path) -> None:
    seed = seed_with_failing_schedule(
        "KeepsConflicts", "agreement", first=31
    )  # its counterexample is short enough to draw
    result, output = soak_of("KeepsConflicts", tmp_path / "soak", seed)
    assert result.return_value == 1
    [failure] = output["violations"]
    assert failure["schedule"] >= 1
    assert 5 < failure["steps"] < failure["taken"]
    assert f"{failure['steps']} of {failure['taken']} steps" in result.stderr
    assert failure["file"] == f"failures/seed-{seed}.json"
    file = tmp_path / "soak" / failure["file"]
    assert file.with_suffix(".png").stat().st_size > 0
    assert file.with_suffix(".svg").stat().st_size > 0
    [row] = rows(tmp_path / "soak")
    assert (row["property"], row["schedule"]) == ("agreement", str(failure["schedule"]))
    assert output["summary"]["violations_in_schedules"] == 1
    for quiet in ([], ["--quiet"]):
        again = CliRunner().invoke(command, [str(file), *quiet], standalone_mode=False)
        assert isinstance(again.exception, PropertyViolated)
        assert again.exception.name == "agreement"
        assert bool(again.stdout) != bool(quiet)


def test_a_very_long_trace_is_not_drawn(tmp_path: Path) -> None:
    """A diagram of 700 steps would be 70,000 pixels wide."""
    steps = [TraceStep(number=n + 1, kind="start", replica=n, text="") for n in range(3)]
    steps += [TraceStep(number=n, kind="timer", replica=0, text="", timer="tick") for n in range(4, 704)]
    write_trace(tmp_path / "seed-1.json", Trace(protocol="raft", replicas=3, length=700, steps=tuple(steps)))
    assert draw_failure(tmp_path / "seed-1.json") is None
    assert not (tmp_path / "seed-1.png").exists()


@pytest.mark.slow
@pytest.mark.xslow
def test_a_stuck_schedule_is_saved_as_a_transcript(tmp_path: Path) -> None:
    seed = seed_with_failing_schedule("OmitsInitialNoop", "progress")
    result, output = soak_of("OmitsInitialNoop", tmp_path / "soak", seed)
    [failure] = output["violations"]
    assert failure["file"] == f"failures/seed-{seed}.txt"
    lines = (tmp_path / "soak" / failure["file"]).read_text(encoding="utf-8").splitlines()
    assert lines[0].startswith("progress: ")
    assert "style=Episodes" in lines[2]
    assert lines[-1].startswith("progress: step ")
    assert failure["file"] in result.stderr


@pytest.mark.slow
@pytest.mark.xslow
def test_a_failed_scenario_is_minimized_and_reproduces(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(soak_schedules, "SCHEDULES", 0)
    monkeypatch.setattr(soak_schedules, "_LATE_READS", 0)
    monkeypatch.setattr(soak_schedules, "_COMEBACKS", 0)
    monkeypatch.setattr(soak_schedules, "_REPLACEMENTS", 0)
    monkeypatch.chdir(MUTANTS.parent)  # a path is saved relative to the working directory
    spec = "mutants/raft_mutants.py:ExecutesRetries"  # nearly every run shows it
    out = tmp_path / "soak"
    arguments = [str(MUTANTS.parent / spec), "--runs", "1", "--jobs", "1", "--shrink", "1", "--out", str(out), "--json"]
    result = CliRunner().invoke(command, arguments, standalone_mode=False, catch_exceptions=False)
    assert result.return_value == 1
    output = json.loads(result.stdout)
    [failure] = output["violations"]
    violated = failure["property"]
    assert f"violated: {violated}: seed {failure['seed']}" in result.stderr
    assert failure["replay"] == f"consensus-bench soak {shlex.quote(spec)} --runs 1 --seed {failure['seed']}"
    assert [row["property"] for row in rows(out)].count(violated) == 1
    assert failure.get("faults", 0) <= failure["drawn"]  # this mutant may fail without any fault
    again = CliRunner().invoke(command, [str(out / failure["file"])], standalone_mode=False, catch_exceptions=False)
    assert again.return_value == 1
    assert f"violated: {violated}" in again.stderr
    assert (out / failure["file"]).with_suffix(".png").stat().st_size > 0
    assert failure["replay"] in (out / "summary.md").read_text(encoding="utf-8")


@pytest.mark.slow
@pytest.mark.xslow
def test_an_interrupted_soak_resumes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(soak_schedules, "SCHEDULES", 1)
    monkeypatch.setattr(soak_schedules, "_LATE_READS", 0)
    monkeypatch.setattr(soak_schedules, "_COMEBACKS", 0)
    monkeypatch.setattr(soak_schedules, "_REPLACEMENTS", 0)
    done: list[int] = []
    uninterrupted = run_soak(Soak(protocol="raft", runs=4), tmp_path / "whole", jobs=1)
    real = soak_module.run_scenario

    def interrupted(scenario: Scenario, *more: Any) -> Any:
        if len(done) == 2:
            done.append(0)
            raise KeyboardInterrupt
        done.append(scenario.seeds[0])
        return real(scenario, *more)

    monkeypatch.setattr(soak_module, "run_scenario", interrupted)
    with pytest.raises(Interrupted):
        run_soak(Soak(protocol="raft", runs=4), tmp_path / "soak", jobs=1)
    outcome = run_soak(Soak(protocol="raft", runs=4), tmp_path / "soak", jobs=1)
    assert done == [1, 1, 0, 2, 2, 3, 3, 4, 4], "each seed has a liveness scenario too"
    assert outcome.summary == uninterrupted.summary
    assert (tmp_path / "soak" / "runs.csv").read_bytes() == (tmp_path / "whole" / "runs.csv").read_bytes()
    assert run_soak(Soak(protocol="raft", runs=4), tmp_path / "soak", jobs=1).reused


@pytest.mark.parametrize(
    ("arguments", "cause"),
    [
        (["raft", "--runs", "0"], "--runs 0: must be between"),
        (["raft", "--seed", "-1"], "--seed -1"),
        (["raft", "--strict"], "--strict"),
        (["rafft"], "protocol 'rafft' is unknown"),
        (["basic-paxos"], "decides a single command"),
        (["raft", "--replicas", "2"], "--replicas 2"),
        (["raft", "--set", "windo=3"], "did you mean 'window'"),
        (["raft", "--set", "window=0"], "window = 0"),
        (["epaxos", "--set", "batch_size=many"], "batch_size"),
        (["multi-paxos", "--set", "phase1_quorum=4", "--replicas", "3"], "from 3 replicas"),
        (["multi-paxos", "--set", "phase1_quorum=8"], "quorum of 8 cannot be formed"),
        (["nowhere.toml"], "no such file"),
        (["nowhere.json"], "No such file"),
        (["nowhere.json", "--runs", "3"], "--runs"),
        (["nowhere.toml", "--json"], "--json"),
        (["nowhere.json", "--set", "window=1"], "--set"),
        (["failures/seed-1.txt"], "transcript"),
    ],
)
def test_bad_input_is_one_line_and_status_2(
    arguments: list[str], cause: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "argv", ["consensus-bench", "soak", *arguments])
    with pytest.raises(SystemExit) as stop:
        main()
    assert stop.value.code == 2
    [line] = capsys.readouterr().err.splitlines()
    assert cause in line


def test_a_handwritten_scenario_is_replayed_without_its_sweeps(tmp_path: Path) -> None:
    path = tmp_path / "mine.toml"
    lines = ['protocols = ["raft"]', 'sites = ["us-east-1", "us-west-2", "eu-west-1"]', "seeds = [1]", "duration = 2"]
    path.write_text("\n".join([*lines, "[workload]", "clients = 1"]), encoding="utf-8")
    _, [verdict] = soak_module.replay(path)
    assert verdict.operations > 0 and not verdict.property
