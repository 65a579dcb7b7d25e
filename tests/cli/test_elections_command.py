"""``consensus-bench elections``: its files, and how it rejects bad input."""

import csv
import json
import re
import sys
from pathlib import Path

import pytest
from blank_figures import skip_rendering
from click.testing import CliRunner

from consensus_bench.cli import main
from consensus_bench.cli.elections import command

QUICK = ("--one-way", "constant:5", "--runs", "30", "--jobs", "1")


def test_the_folder_holds_trials_quantiles_figure_and_report(tmp_path: Path) -> None:
    out = tmp_path / "run"
    arguments = [*QUICK, "--protocol", "multi-paxos", "--out", str(out), "--json"]
    result = CliRunner().invoke(command, arguments, catch_exceptions=False)
    assert result.exit_code == 0
    output = json.loads(result.output)
    with (out / "elections.csv").open() as file:
        rows = list(csv.DictReader(file))
    assert [int(row["trial"]) for row in rows] == list(range(30))
    times = sorted(float(row["elect_ms"]) for row in rows)
    assert output["summary"]["p50"] == times[14]
    assert output["summary"]["max"] == times[-1]
    assert output["scenario"]["protocol"] == "multi-paxos"
    for name in ("manifest.json", "quantiles.csv", "report.md", "report.html", "figures/elections.png"):
        assert (out / name).stat().st_size > 0


@pytest.mark.parametrize(
    ("flags", "named"),
    [
        ("--down 2 --one-way uniform:5,8 --set pre_vote=true", ["5 servers, 2 down", "5 to 8 ms", "logs, PreVote"]),
        ("--sites Ohio,Dublin,Tokyo --vote-write 2,4", ["with Tokyo (ap-northeast-1) down", "2 to 4 ms", "no PreVote"]),
    ],
)
def test_the_output_gives_the_setup_and_only_percentiles_with_enough_trials(tmp_path, flags, named):
    arguments = [*flags.split(), "--runs", "10", "--jobs", "1", "--no-report", "--out", str(tmp_path / "run")]
    text = CliRunner().invoke(command, arguments, catch_exceptions=False).stdout
    setup = " ".join(text.partition("\n\n")[0].split())
    assert [each for each in ("Raft", "300 to 600 ms", *named) if each not in setup] == []
    assert re.findall(r"^  (median|p[\d.]+)", text, re.MULTILINE) == ["median", "p10", "p90"]


@pytest.mark.slow
def test_the_report_names_the_protocol_and_the_cities(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    skip_rendering(monkeypatch)
    arguments = ["--sites", "us-east-2:2,Dublin", "--runs", "3", "--jobs", "1", "--out", str(tmp_path / "run")]
    assert CliRunner().invoke(command, arguments, catch_exceptions=False).exit_code == 0
    markdown = (tmp_path / "run" / "report.md").read_text(encoding="utf-8")
    rows = dict(re.findall(r"^\| (.*?) \| (.*?) \|$", markdown, re.MULTILINE))
    assert (rows["protocol"], rows["election timeout (ms)"]) == ("Raft", "300, 600")
    assert rows["sites"] == "Ohio (us-east-2a), Ohio (us-east-2b), Dublin (eu-west-1)"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("--down", "3"), "at most 2"),
        (("--replicas", "4", "--down", "2"), "at most 1"),
        (("--down", "-1"), "negative"),
        (("--replicas", "0"), "--replicas 0: must be at least 1"),
        (("--runs", "0"), "--runs 0"),
        (("--election-timeout", "600,300"), "300,600"),
        (("--election-timeout", "0,300"), "above 0"),
        (("--election-timeout", "x"), "LOW,HIGH"),
        (("--vote-write", "-1,2"), "negative"),
        (("--candidate-write", "2,1"), "1,2"),
        (("--one-way", "uniform:9,3"), "3,9"),
        (("--one-way", "normal:3"), "constant:MS"),
        (("--one-way", "constant:nan"), "two times"),
        (("--one-way", "constant:3", "--topology", "aws-2025"), "either"),
        (("--topology", "aws-2025"), "--sites"),
        (("--sites", "atlantis"), "atlantis"),
        (("--protocol", "epaxos"), "no leader"),
        (("--protocol", "viewstamped"), "unknown"),
        (("--logs", "odd"), "staggered"),
        (("--since", "monday"), "crash"),
        (("--set", "colour=red"), "colour"),
    ],
)
def test_bad_input_is_rejected_in_one_line_before_any_work(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    tmp_path: Path,
    arguments: tuple[str, ...],
    message: str,
) -> None:
    out = tmp_path / "run"
    monkeypatch.setattr(sys, "argv", ["consensus-bench", "elections", *arguments, "--out", str(out)])
    with pytest.raises(SystemExit) as stop:
        main()
    captured = capsys.readouterr()
    assert (stop.value.code, captured.out, captured.err.count("\n")) == (2, "", 1)
    assert message in captured.err
    assert not out.exists()
