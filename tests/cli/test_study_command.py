"""``study``: flags, study files, output and exit statuses."""

import json
import re
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pandas as pd
import pytest
from blank_figures import skip_rendering, skip_reports
from click.testing import CliRunner, Result
from small import BROKEN, SITES
from text_checks import numbers

from consensus_bench.cli import group
from consensus_bench.cli.running import log_progress
from consensus_bench.contract import ConfigError
from consensus_bench.report.study.curves import PlotSpec
from consensus_bench.report.study.query import curves

QUICK = ["--sites", ",".join(SITES), "--runs", "1", "--duration", "1", "--warmup", "0.2", "--jobs", "1"]


def study(*args: str) -> Result:
    return CliRunner().invoke(group, ["study", *args], catch_exceptions=False)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_saved_study_file_can_be_extended(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    skip_rendering(monkeypatch)
    out = str(tmp_path / "study")
    result = study(*QUICK, "--protocols", "raft", "--vary", "clients=1,2", "--out", out)
    assert result.exit_code == 0
    assert result.stderr.startswith("2 runs (2 ") and result.stderr.count("\n") == 1
    *_, report, following = result.stdout.splitlines()
    rows = re.findall(r"^  (\d+) +((\d+) / \S+)$", result.stdout, re.MULTILINE)
    page = Path(report.removeprefix("Report: ")).read_text("utf-8")
    assert f">{rows[0][1]}<" in page.replace("\N{NO-BREAK SPACE}", " ")
    assert re.search(r"^  clients +Raft$", result.stdout, re.MULTILINE)
    assert following.split()[2:] == ["study", f"{out}/scenario.toml", "--runs", "3"]
    means = curves(out, PlotSpec("clients")).intervals()["raft"]
    assert {int(clients): int(ms) for clients, _, ms in rows} == {key: round(each.mean) for key, each in means.items()}
    again = study(f"{out}/scenario.toml", "--vary", "clients=1,2,3", "--out", out, "--jobs", "1")
    assert re.findall(r"\d+", again.stderr)[:3] == ["3", "3", "2"], "runs, combinations and cached runs"
    assert set(pd.read_parquet(f"{out}/results").clients) == {1, 2, 3}
    ran = CliRunner().invoke(group, ["run", f"{out}/scenario.toml", "--out", out, "--quiet"], catch_exceptions=False)
    assert (ran.exit_code, ran.output) == (0, f"{out}/results\n")


@pytest.mark.slow
def test_latency_under_faults_is_shown_with_availability(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    skip_reports(monkeypatch)
    args = ("--protocols", "raft", "--vary", "clients=1", "--out", str(tmp_path), "--fault", "pause:leader@0.5")
    assert re.search(r"within 1 s +\d+\.\d %$", study(*QUICK, *args, "--duration", "3").stdout, re.MULTILINE)


def test_a_violation_prints_a_replay_command(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    skip_rendering(monkeypatch)
    args = ("--protocols", f"{BROKEN}:Selfish", "--vary", "clients=2", "--out", str(tmp_path), "--json")
    result = study(*QUICK, *args)
    assert result.exit_code == 1
    assert "consensus-bench compare " in result.stderr
    assert [each["purpose"] for each in json.loads(result.stdout)["violations"]] == ["clients=2"]
    again = study(*QUICK, *args[:-1])
    prefixes = [line.partition(":")[0] for line in again.stdout.splitlines() if line]
    assert (again.exit_code, prefixes[-4:]) == (1, ["VIOLATED", "Safety checks", "Report", "Next"]), (
        "a violation suppresses the latencies"
    )


@pytest.mark.skipif(not hasattr(signal, "SIGKILL"), reason="Windows")
@pytest.mark.slow
@pytest.mark.xslow
def test_a_killed_study_leaves_no_workers_and_resumes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    skip_reports(monkeypatch)
    args = [*QUICK, "--runs", "10", "--jobs", "2", "--vary", "clients=1,2", "--out", str(tmp_path), "--quiet"]
    code = "from consensus_bench.cli import main; main()"
    process = subprocess.Popen([sys.executable, "-c", code, "study", *args], stdout=subprocess.PIPE)
    while process.poll() is None and not list(tmp_path.glob("runs/*.msgpack")):  # until the first run is finished
        with suppress(subprocess.TimeoutExpired):
            process.wait(0.02)
    process.kill()
    process.communicate(timeout=60)  # returns once every worker has closed the pipe
    kept = {path: path.stat().st_mtime_ns for path in tmp_path.glob("runs/*.msgpack")}
    assert 0 < len(kept) < 60
    assert study(*args, "--jobs", "1").exit_code == 0
    assert len(list(tmp_path.glob("runs/*.msgpack"))) == 60
    assert {path: path.stat().st_mtime_ns for path in kept} == kept


def test_progress_is_logged_once_per_minute(capsys: pytest.CaptureFixture[str]) -> None:
    seconds = iter([0, 0, 30, 61, 70, 130, 200])
    update = log_progress(lambda: next(seconds))
    for finished in (500, 525, 550, 560, 600, 990):
        update(finished, 1000, finished / 1000)
    lines = capsys.readouterr().err.splitlines()
    assert [numbers(line) for line in lines] == [[550, 1000, 10], [600, 1000, 9], [990, 1000]]
    assert [re.findall(r"minutes?", line) for line in lines] == [["minutes"], ["minutes"], ["minute"]]


@pytest.mark.parametrize(
    ("args", "message"),
    [
        ((), "--vary"),
        (("--vary", "clients=1", "--load-rates", "10"), "--load-rates: a study has no sweeps"),
        (("--vary", "clients=1", "--shard", "4/3", "--out", "x"), "--shard 4/3: .*I/N"),
        (("--vary", "clients=1", "--shard", "1/3"), "--shard 1/3: .*--out"),
        (("--vary", "clients=1", "--jobs", "2", "--dask", "tcp://127.0.0.1:1"), "--jobs and --dask"),
    ],
)
def test_invalid_flags_are_rejected(args: tuple[str, ...], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        study(*args)


@pytest.mark.slow
def test_an_unfinished_shard_leads_to_the_next(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    skip_reports(monkeypatch)
    first = study(*QUICK, "--protocols", "raft", "--vary", "clients=1,2", "--shard", "2/2", "--out", str(tmp_path))
    following = first.stdout.splitlines()[-1].split()[3:]
    assert (following[-2:], "Report" in first.stdout) == (["--shard", "1/2"], False)
    assert "Report" in study(*following, "--jobs", "1").stdout
    assert set(pd.read_parquet(tmp_path / "results").clients) == {1, 2}


def test_no_time_estimate_follows_the_last_run(capsys):
    update = log_progress(iter([0, 0, 90]).__next__)
    update(0, 4, 0.0)
    update(4, 4, 1.0)
    assert capsys.readouterr().err == ""
