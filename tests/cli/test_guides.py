"""The examples of the guides work. A long one stops at its first simulation, when all its input has been checked."""

import re
import shlex
import shutil
import tomllib
from pathlib import Path

import click
import pandas as pd
import pytest
from blank_figures import skip_panels, skip_reports
from released import invoke

from consensus_bench.cli import group
from consensus_bench.lab import cpu_limit
from consensus_bench.lab.lab import Lab
from consensus_bench.migrations.scenarios import SCENARIO_VERSION
from consensus_bench.report.comparison_folder import load

ROOT = Path(__file__).parents[2]
GUIDES = ("tutorial", "ci", "planning", "failover", "throughput", "studies", "workloads", "live", "player")
FILES = {
    "pings.csv": ("tutorial", "csv"),
    "prices.csv": ("input-formats", "csv"),
    "STUDY.toml": ("studies", "toml"),
    "trace.csv": ("workloads", "csv"),
    "chaos.py": ("workloads", "python"),
}
"""The page and the language of each file that the guides show."""
BUCKETS = {0.002: 0, 0.004: 9990, 0.512: 9999, "+Inf": 10_000}
SHORT = ("--runs", "1", "--duration", "3", "--no-sweeps", "--quiet")


class Started(BaseException):
    """A command has reached its first simulation."""


def page(name):
    return next(ROOT.glob(f"docs/*/{name}.md")).read_text(encoding="utf-8")


def commands(name):
    lines = re.findall(r"^ {4}consensus-bench (.*)", page(name).replace("\\\n", ""), re.MULTILINE)
    return [shlex.split(line, comments=True) for line in lines]


def status(*command):
    return invoke(*command).exit_code


@pytest.fixture(autouse=True)
def _readers_folder(tmp_path, monkeypatch):
    """Work in a folder with the files that the guides show or name, in one process and without HTML reports."""
    for file, (name, language) in FILES.items():
        (tmp_path / file).write_text(page(name).split(f"```{language}\n")[1].partition("```")[0], encoding="utf-8")
    rows = (f"{row // 2 / 10},{row // 2},write,key{row % 7}" for row in range(200))
    (tmp_path / "transactions.csv").write_text("\n".join(["time,txn_id,op,key", *rows]), encoding="utf-8")
    (tmp_path / "docs").symlink_to(ROOT / "docs")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(cpu_limit, "cores", lambda: 1)
    skip_reports(monkeypatch)
    skip_panels(monkeypatch)


@pytest.mark.slow
@pytest.mark.xslow
def test_the_tutorial():
    first, regions, load_of_mine, repeated, own_table = commands("tutorial")
    for name, command in {"first": first, "regions": regions, "own": own_table}.items():
        assert status(*command, *SHORT, "--clients", "1", "--out", name) == 0
    assert status(*load_of_mine, *SHORT) == status(*repeated, "--out", "repeated") == 0
    assert "Dublin (leader)" in invoke("report", "regions").output
    assert list(load(Path("own")).recorded.sites) == ["elm", "fir", "oak"]
    assert "Mumbai (leader)" in invoke("report", "repeated").output


@pytest.mark.slow
@pytest.mark.xslow
def test_the_limits_pass_with_enough_writes():
    assert status(*commands("ci")[0], "--out", "run") == 0
    sites = pd.read_csv("run/summary.csv").query("site != 'ALL' and metric == 'execute'")
    assert sites["write_count"].mean() == pytest.approx(1300, rel=0.05)


@pytest.mark.slow
@pytest.mark.parametrize(("change", "expected"), [("--set profile.fsync_ms=15", 1), ("", 3)], ids=["slow", "short"])
def test_the_limits_do_not_pass_with_a_slow_disk_or_too_few_samples(change, expected):
    assert status(*commands("ci")[0], *change.split(), "--duration", "3") == expected


@pytest.mark.slow
@pytest.mark.xslow
def test_diff_finds_the_slower_disk():
    assert [status(*command) for command in commands("ci")[1:]] == [0, 0, 1]


def examples(*names):
    found = [command for guide in GUIDES[2:] for command in commands(guide) if command[0] in names]
    return pytest.mark.parametrize("command", found, ids=" ".join)


@pytest.mark.slow
@examples("compare", "failover", "throughput", "study", "elections")
def test_a_long_example_starts(command, monkeypatch):
    def stop(*_):
        raise Started

    monkeypatch.setattr(Lab, "_finish_one", stop)
    if "--dask" in command:  # the example's scheduler does not exist
        command = command[: command.index("--dask")]
    if command[0] == "study" and "--kind" not in command:  # test_study_command.py covers this kind's time estimate
        command = [*command, "--quiet"]
    with pytest.raises(Started):
        invoke(*command, "--out", "run")


@pytest.mark.slow
@examples("plan")
def test_a_plan_finds_a_deployment(command):
    buckets = (f'etcd_disk_wal_fsync_duration_seconds_bucket{{le="{le}"}} {n}\n' for le, n in BUCKETS.items())
    Path("week.json").write_text("".join(buckets))
    few = [] if {"--replicas", "--sites"} & {*command} else ["--replicas", "3"]
    assert status(*command, *few, "--no-proof", "--prices", "prices.csv") == 0


@examples("live", "reproduce")
def test_the_flags_of_a_real_system_are_valid(command):
    """Running them is left to the tests of the two commands."""
    name, *arguments = command
    assert group.get_command(click.Context(group), name).make_context(name, arguments).args == []


@pytest.mark.slow
def test_the_process_crashes_a_leader():
    [command] = [each for each in commands("workloads") if "--process" in each]
    assert status(*command, "--protocols", "raft", "--runs", "1", "--duration", "6", "--out", "run") == 0
    first, second, *_ = pd.read_csv("run/metrics.csv").itertuples()
    assert second.value != first.value and second.time_s > first.time_s + 2


@pytest.mark.slow
@pytest.mark.xslow
def test_the_pages_and_the_figure_are_written():
    shutil.copytree(ROOT / "results/break-even", "results/break-even")
    assert status("compare", *SHORT, "--clients", "1", "--out", "results/reference") == 0
    plots = [each for each in commands("studies") if each[0] == "plot" and Path(each[1]).exists()]
    assert plots
    for command in (*commands("player"), *plots):
        assert status(*command) == 0, command


def test_the_study_file_has_the_current_version():
    assert tomllib.loads(Path("STUDY.toml").read_text(encoding="utf-8"))["version"] == SCENARIO_VERSION
