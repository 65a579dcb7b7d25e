"""Long steps other than simulated runs appear in the progress display."""

import io
import threading
from contextlib import nullcontext

import pytest
from blank_figures import skip_rendering

import consensus_bench
from consensus_bench.cli import running
from consensus_bench.contract.phases import phase, showing_phases


class Terminal(io.StringIO):
    def isatty(self):
        return True


@pytest.mark.parametrize("hidden", [False, True])
def test_a_terminal_shows_the_phase(monkeypatch, hidden):
    terminal = Terminal()
    monkeypatch.setattr("sys.stderr", terminal)
    monkeypatch.setenv("TERM", "xterm")
    with running.show_progress(hidden), phase("sorting"):
        pass
    assert ("sorting" in terminal.getvalue()) != hidden


def test_a_log_names_only_a_long_phase(monkeypatch):
    lines, printed = [], threading.Event()
    monkeypatch.setattr(running, "print_error", lambda line: (lines.append(line), printed.set()))
    with running.show_progress(hidden=False):
        with phase("counting"):
            pass
        monkeypatch.setattr(running, "_LONG_PHASE_S", 0)
        with phase("sorting"):
            printed.wait(60)
    assert lines == ["still sorting"]


@pytest.mark.slow
def test_plans_and_reports_have_phases(tmp_path, monkeypatch):
    skip_rendering(monkeypatch)
    seen = []
    with showing_phases(lambda description: nullcontext(seen.append(description))):
        consensus_bench.plan(["Dublin"], candidates=["Dublin", "London", "Paris"], no_proof=True, out=tmp_path / "plan")
        consensus_bench.elections(runs=2, jobs=1, out=tmp_path / "elections").write_report()
    assert {"drawing the map", "writing the report"} <= set(seen)
