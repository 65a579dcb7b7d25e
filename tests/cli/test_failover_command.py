"""``consensus-bench failover`` and ``report`` on its folder."""

import json
import re
import shlex
from pathlib import Path

import pytest
from blank_figures import skip_rendering, skip_reports
from click.testing import CliRunner

from consensus_bench.cli import group
from consensus_bench.contract import ConfigError

QUICK = ("--sites", "us-east-1,us-west-2,eu-west-1", "--protocols", "raft", "--clients", "1", "--duration", "9", "--at",
         "3", "--runs", "1", "--jobs", "1")  # fmt: skip


@pytest.fixture
def no_report(monkeypatch: pytest.MonkeyPatch) -> None:
    skip_reports(monkeypatch)


def invoke(*args: str) -> tuple[int, str]:
    result = CliRunner().invoke(group, args, catch_exceptions=True)
    if isinstance(result.exception, ConfigError):
        raise result.exception
    return result.exit_code, result.stdout


@pytest.mark.slow
@pytest.mark.xslow
def test_the_report_can_be_regenerated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    skip_rendering(monkeypatch)
    status, output = invoke("failover", *QUICK, "--out", str(tmp_path / "run"))
    assert status == 0
    assert len(output.splitlines()) <= 24 and "retried" not in output
    checks = json.loads((tmp_path / "run" / "checks.json").read_bytes())
    assert {check["verdict"] for check in checks if check["property"] == "exactly once"} == {"holds"}
    assert output.splitlines()[-2] == f"Report: {tmp_path / 'run' / 'report.html'}"
    (tmp_path / "run" / "report.html").unlink()
    assert re.search(r"throughput recovered +~?\d", invoke("report", str(tmp_path / "run"), "--details")[1])
    assert (tmp_path / "run" / "report.html").is_file()


@pytest.mark.usefixtures("no_report")
def test_json_and_limits(tmp_path: Path) -> None:
    found = json.loads(invoke("failover", *QUICK, "--out", str(tmp_path / "run"), "--json")[1])
    assert {row["metric"] for row in found["summary"]} == {"detect", "elect", "unavailable", "recovered"}
    assert (
        invoke("failover", *QUICK, "--out", str(tmp_path / "run"), "--quiet", "--limit", "unavailable_ms=60000")[0] == 0
    )
    assert invoke("failover", *QUICK, "--out", str(tmp_path / "run"), "--limit", "unavailable_ms=100")[0] == 1


@pytest.mark.slow
@pytest.mark.usefixtures("no_report")
def test_report_names_a_missing_table(tmp_path: Path) -> None:
    invoke("failover", *QUICK, "--quiet", "--out", str(tmp_path / "run"))
    (tmp_path / "run" / "outages.csv").unlink()
    with pytest.raises(ConfigError, match=r"outages.csv"):
        invoke("report", str(tmp_path / "run"))


ALL_FLAGS = ("--protocols", "mine=raft,epaxos", "--at", "4", "--restart-after", "2", "--election-timeout", "700,900",
              "--heartbeat", "80", "--client-timeout", "1500", "--reroute", "us-east-1=eu-west-1", "--reroute",
              "eu-west-1=us-west-2", "--background", "lossy-link:all,rate=0.01", "--fault", "pause:leader", "--fault",
              "crash-site:eu-west-1", "--rate", "20", "--conflict", "5", "--set", "mine.heartbeat_ms=60")  # fmt: skip


@pytest.mark.slow
@pytest.mark.xslow
def test_a_site_crash_stops_all_its_replicas(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    skip_rendering(monkeypatch)
    where = ("--sites", "Virginia:2,eu-west-1:2,us-west-2", "--leader", "Oregon", "--fault", "crash-site:Ashburn")
    assert invoke("failover", *QUICK, *where, "--out", str(tmp_path / "run"))[0] == 0
    assert '"us-east-1a,us-east-1b"' in (tmp_path / "run" / "faults.csv").read_text()
    summary, section = (tmp_path / "run" / "report.md").read_text().split("\n## Downtime")
    section = section.partition("\n## ")[0]
    assert re.search(r"Northern Virginia.* fails\b.* clients", summary)
    assert "| Northern Virginia" not in section and "| Dublin a" in section, "a failed site has no downtime row"
    command = json.loads((tmp_path / "run" / "manifest.json").read_bytes())["command"]
    assert "--sites us-east-1:2,eu-west-1:2,us-west-2 " in command
    assert "nothing was run" in invoke(*shlex.split(command)[1:], "--jobs", "1", "--out", str(tmp_path / "run"))[1]


@pytest.mark.usefixtures("no_report")
@pytest.mark.slow
@pytest.mark.xslow
def test_the_manifest_command_and_the_saved_file_repeat_the_run(tmp_path: Path) -> None:
    """Both include every flag that is specific to failover. ``failover`` and ``run`` both read the file."""
    assert invoke("failover", *QUICK, *ALL_FLAGS, "--out", str(tmp_path / "run"))[0] == 0
    before = json.loads((tmp_path / "run" / "manifest.json").read_bytes())
    program, *args = shlex.split(before["command"])
    assert program == "consensus-bench"
    output = invoke(*args, "--jobs", "1", "--out", str(tmp_path / "run"))[1]
    assert "nothing was run" in output, "the same settings must hit the cache"
    saved = tmp_path / "run" / "scenario.toml"
    for command in ("failover", "run"):
        assert "nothing was run" in invoke(command, str(saved), "--out", str(tmp_path / "run"))[1]


@pytest.mark.slow
@pytest.mark.usefixtures("no_report")
def test_a_scenario_file_matches_the_flags(tmp_path: Path) -> None:
    """A handwritten file needs no ``kind``."""
    mine = tmp_path / "failover.toml"
    mine.write_text(
        'sites = ["us-east-1", "us-west-2", "eu-west-1"]\nprotocols = ["raft"]\nseeds = 1\nat = 3\nduration = 9\n'
        'restart_after = 2\nelection_timeout_ms = [500, 600]\nfaults = ["crash-leader"]\n'
        '[workload]\nclients = 1\n[reroute]\nus-east-1 = "eu-west-1"\n'
    )
    invoke("run", str(mine), "--jobs", "1", "--quiet", "--out", str(tmp_path / "file"))
    flags = ("--restart-after", "2", "--election-timeout", "500,600", "--reroute", "us-east-1=eu-west-1")
    invoke("failover", *QUICK, *flags, "--quiet", "--out", str(tmp_path / "flags"))
    for name in ("failover.csv", "timeline.csv", "outages.csv"):
        assert (tmp_path / "file" / name).read_bytes() == (tmp_path / "flags" / name).read_bytes()


@pytest.mark.parametrize(
    ("args", "cause"),
    [
        (("--election-timeout", "5,6,7"), "--election-timeout 5,6,7: expected LOW,HIGH"),
        (("--reroute", "us-east-1"), "--reroute us-east-1: expected SITE=SITE"),
        (("--fault", "crash:mars"), "mars"),
        (("--background", "lossy-link:mars|us-east-1"), "mars"),
        (("--fault", "crash-leader@0.5"), "fault 'crash:leader@500ms'"),
        (("--fault", "crash-leader@19.5", "--duration", "20"), "(20 s)"),
        (("--fault", "hand-over:leader", "--protocols", "epaxos"), "epaxos"),
        (
            ("--background", "hand-over:leader", "--protocols", "epaxos"),
            "epaxos",
        ),
        (("missing.toml",), "there is no such file"),
        (("--no-sweeps",), "--no-sweeps"),
        (("--sweep-warmup", "0"), "--sweep-warmup: failover has no sweeps"),
        (("--nemesis", "safe"), "nemesis"),
        (("--runs", "0"), "seeds = 0"),
        (("--at", "nan"), "at = nan"),
    ],
)
def test_bad_input(args: tuple[str, ...], cause: str) -> None:
    with pytest.raises(ConfigError) as refused:
        invoke("failover", *args)
    assert cause in str(refused.value)
    assert "\n" not in str(refused.value)


def test_the_help_shows_failover_defaults_and_no_sweeps(capsys: pytest.CaptureFixture[str]) -> None:
    helps = {}
    for name in ("failover", "compare"):
        group.main([name, "--help"], standalone_mode=False)
        helps[name] = " ".join(capsys.readouterr().out.split())
    assert "another replica after this time. [default: 3000]" in helps["failover"] and "sweep" not in helps["failover"]
    assert "after this time. [default: 10000, or" in helps["compare"] and "--sweep-warmup" in helps["compare"]


@pytest.mark.slow
@pytest.mark.xslow
def test_the_next_command_changes_only_the_faults(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    skip_rendering(monkeypatch)
    output = invoke("failover", *QUICK, "--election-timeout", "500,900", "--out", str(tmp_path / "a"))[1]
    invoke(*shlex.split(output.splitlines()[-1])[2:], "--jobs", "1", "--out", str(tmp_path / "b"))
    first, second = (json.loads((tmp_path / name / "manifest.json").read_bytes())["scenario"] for name in "ab")
    assert [key for key in first | second if first.get(key) != second.get(key)] == ["faults"]
    assert [fault["kind"] for fault in second["faults"]] == ["stalling-disk", "partition"]


@pytest.mark.parametrize("fault", ["crash", "crash-site", "pause:nowhere"])
def test_an_error_quotes_the_fault_as_typed(fault: str) -> None:
    with pytest.raises(ConfigError, match=f"fault '{fault}':"):
        invoke("failover", "--fault", "crash-leader", "--fault", fault)
