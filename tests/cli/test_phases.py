"""Long steps other than simulated runs appear in the progress display."""

import io
import math
import threading
from contextlib import nullcontext

import pytest
from blank_figures import skip_rendering
from click.testing import CliRunner
from rich.console import Console
from rich.text import Text

import consensus_bench
from consensus_bench.cli import group, running
from consensus_bench.cli.bar import LaidOut
from consensus_bench.contract.phases import phase, showing_phases
from consensus_bench.experiments.comparison.early_scorecard import early_scorecard
from consensus_bench.folder.tables import Results
from consensus_bench.lab.output_folder import Interrupted, OutputFolder, conduct
from consensus_bench.lab.workers import Processes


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


def test_a_preview_is_erased_before_the_table_is_printed(monkeypatch):
    terminal = Terminal()
    monkeypatch.setattr("sys.stderr", terminal)
    monkeypatch.setenv("TERM", "xterm")
    with running.show_progress(hidden=False) as progress:
        progress(1, 4, 0.25)
        bar = running._bar.get()
        bar.preview = "first rows"
        bar.refresh()
        with running.without_bar():
            before = terminal.getvalue()
        bar.refresh()
    assert "first rows" in before and "first rows" not in terminal.getvalue().removeprefix(before)


def test_a_preview_is_laid_out_once_for_each_width():
    widths = []

    class Counted:
        def __rich_console__(self, console, options):
            widths.append(options.max_width)
            yield Text("first rows")

    preview = LaidOut(Counted())
    console = Console(file=io.StringIO())
    for width in (20, 20, 6, 20):
        console.print(preview, width=width)
    assert widths == [20, 6]
    assert [*map(str.strip, console.file.getvalue().splitlines())] == [
        *["first rows"] * 2,
        "first",
        "rows",
        "first rows",
    ]


@pytest.mark.slow
@pytest.mark.parametrize("sweeps", ["--no-sweeps", "--load-rates 20 --load-duration 2 --conflict-levels 50"])
def test_redirected_output_has_the_table_once_and_before_the_report(sweeps, tmp_path, monkeypatch):
    def write_report(result, jobs):
        print("REPORT")
        return result.folder

    monkeypatch.setattr("consensus_bench.api.results.Comparison.write_report_with", write_report)
    line = f"compare --protocols raft --clients 1 --duration 2 --runs 1 --jobs 1 --out {tmp_path} {sweeps}"
    before, after = CliRunner().invoke(group, line.split(), catch_exceptions=False).stdout.split("REPORT\n")
    assert (before.count("mean: trip to leader"), before.count("safety"), len(after.splitlines())) == (1, 1, 2)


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


def test_the_time_left_counts_down_between_runs():
    now = [10.0]
    left = running._TimeLeft(lambda: now[0])
    assert (left.update(0, 0.0, 0.0), str(left)) == (math.inf, "")
    assert (left.update(1, 0.125, 10.0), str(left)) == (70, "about 1:10 left")
    now[0] = 45.0
    assert str(left) == "about 0:35 left"
    now[0] = 90.0
    assert str(left) == ""
    left.update(0, 0.0, 100.0)  # another series of runs, as in plan
    assert left.update(1, 0.5, 104.0) == 4


def test_the_step_after_the_last_run_is_a_phase(tmp_path):
    seen = []
    results = Results({"table": lambda _path: seen.append("written")}, {}, 0)
    with showing_phases(lambda description: nullcontext(seen.append(description))):
        conduct(lambda _lab: results, OutputFolder("x", {}, {"sha256": ""}, tmp_path), Processes(1))
    assert seen == ["writing the tables", "written"]


@pytest.mark.slow
def test_an_interruption_has_the_total_of_the_progress_bar(tmp_path):
    totals = set()

    def interrupt(finished, planned, _fraction):
        totals.add(planned)
        if finished == 1:
            raise KeyboardInterrupt

    with early_scorecard(print), pytest.raises(Interrupted) as stop:
        consensus_bench.compare(clients=1, duration=2, runs=1, jobs=1, out=tmp_path, progress=interrupt)
    assert (stop.value.finished, {stop.value.planned}) == (1, totals)
