"""The command line of ``python -m benchmarks``."""

import importlib
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from consensus_bench.cli import COMMANDS


def test_help_names_the_cases(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.syspath_prepend(Path(__file__).parents[2])
    monkeypatch.setattr(sys, "argv", ["benchmarks", "--help"])
    with pytest.raises(SystemExit) as ended:
        importlib.import_module("benchmarks.__main__").main()
    assert ended.value.code == 0
    assert "epaxos, 2 % conflicts" in " ".join(capsys.readouterr().out.split())


def test_the_checkouts_take_turns_and_each_ratio_is_new_over_old(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(Path(__file__).parents[2])
    commands = importlib.import_module("benchmarks.commands")
    order = []

    def checkout(cpu_s, peak_mb):
        return SimpleNamespace(cost=lambda _case: order.append(cpu_s) or commands.Cost(cpu_s, peak_mb))

    row = commands.measure(commands.Case("list", "list"), checkout(10, 200), checkout(9, 300), range(2))
    assert (row.cpu_before_s, row.cpu_now_s, row.cpu_ratio, row.peak_ratio) == (10, 9, 0.9, 1.5)
    assert order == [10, 9, 9, 10]
    assert str(row).endswith("missed")


def test_every_command_but_the_compiler_is_timed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(Path(__file__).parents[2])
    cases = importlib.import_module("benchmarks.command_cases").CASES
    assert {*COMMANDS} - {case.program.split()[0] for case in cases} == {"compile"}
