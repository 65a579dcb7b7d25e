"""Printed commands can be pasted into the platform's shells."""

import re
import shlex
import sys
from pathlib import Path, PurePosixPath, PureWindowsPath

import pytest

from consensus_bench.files.shell import quoted

PACKAGE = Path(__file__).parents[2] / "consensus_bench"
WINDOWS = {
    "raft.pre_vote=true": "raft.pre_vote=true",
    "São": "São",
    "": '""',
    "Jo's runs": '"Jo\'s runs"',
    "raft,epaxos": '"raft,epaxos"',  # a list in PowerShell
    "@5": '"@5"',
    "p99_ms<200": '"p99_ms<200"',
    "R&D": '"R&D"',
    "a;b|c": '"a;b|c"',
    r"runs\one": r'"runs\one"',
    "my runs\\": r'"my runs\\"',
    '"text"': '"""text"""',
    r"a\"b": r'"a\\""b"',
}


@pytest.mark.parametrize(("word", "expected"), WINDOWS.items())
def test_windows_gets_double_quotes(monkeypatch, word, expected):
    monkeypatch.setattr(sys, "platform", "win32")
    assert quoted("report", word) == f"report {expected}"


def test_a_windows_path_gets_forward_slashes(monkeypatch):
    monkeypatch.setattr(sys, "platform", "win32")
    assert quoted(PureWindowsPath(r"runs\one"), PureWindowsPath(r"C:\my runs\two")) == 'runs/one "C:/my runs/two"'


def test_a_posix_shell_reads_the_same_words(monkeypatch):
    monkeypatch.setattr(sys, "platform", "linux")
    assert shlex.split(quoted(*WINDOWS)) == list(WINDOWS)
    assert quoted("report", PurePosixPath(r"runs/a\b")) == r"report 'runs/a\b'"


def test_no_other_module_quotes_commands():
    quoting = re.compile(rb"shlex\.(quote|join)|from shlex")
    assert [path.name for path in PACKAGE.rglob("*.py") if quoting.search(path.read_bytes())] == ["shell.py"]
