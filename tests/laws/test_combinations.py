"""Ordinary commands give their pinned output, and what they advise runs."""

import os
import subprocess
import sys

import pytest
from pinned_commands import COMMANDS, PINS

from tools.combinations import forked
from tools.combinations.checks import Check
from tools.combinations.command import Command
from tools.results.pages import ROOT


@pytest.mark.parametrize(
    ("status", "out", "err", "problems"),
    [
        (0, "The mean is 12 ms.", "", 0),
        (0, "The mean is nan ms.", "", 1),
        (2, "", "error: option 'raft.reads' = quorum: choose from log, index, lease, local", 0),
        (2, "", "error: lease_ms must be below the election timeout", 1),
        (4, "", "Traceback", 1),
        (forked.CAPPED, "", "", 1),
    ],
)
def test_a_crash_a_wrong_refusal_and_broken_text_are_problems(status, out, err, problems, tmp_path, monkeypatch):
    monkeypatch.setattr(forked, "run", lambda *_: forked.Outcome(status, out, err, 0.0))
    check = Check(Command.parse("plan"), tmp_path, number=6)
    check.run()
    assert len(check.problems) == problems


@pytest.mark.slow
@pytest.mark.parametrize("name", COMMANDS)
def test_an_ordinary_command_gives_its_pinned_output(name, tmp_path, golden):
    """A pin shows a change, not an error. The commit that changes one says why the new value is right."""
    done = subprocess.run(
        [sys.executable, "-m", "tests.pinned_commands", name, tmp_path],
        cwd=ROOT,
        env=os.environ | {"CONSENSUS_BENCH_PURE": "", "COLUMNS": "80"},  # use the compiled engine if it is built
        capture_output=True,
        encoding="utf-8",
    )
    assert done.returncode == 0, done.stdout + done.stderr

    pins = {pin: (tmp_path / "pins" / pin).read_text(encoding="utf-8") for pin in PINS}
    assert pins["terminal.txt"].endswith("[status 0]\n")
    for pin, text in pins.items():
        golden(f"commands/{name}/{pin}", text)
