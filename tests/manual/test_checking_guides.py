"""The examples in the pages on options, faults and the checkers work as documented."""

import json
import re
import shlex
from pathlib import Path

import pandas as pd
import pytest
from blank_figures import skip_rendering, skip_reports
from released import invoke

from consensus_bench.contract import PropertyViolated, Replica

DOCS = Path(__file__).parents[2] / "docs"
ONE_LIGHT_RUN = ("--runs", 1, "--no-sweeps", "--clients", 1, "--jobs", 1, "--out", "out")


def page(name):
    return next(DOCS.glob(f"*/{name}.md")).read_text(encoding="utf-8")


def commands(text):
    """Return the arguments of each command in the code blocks of ``text``."""
    lines = re.findall(r"^ {4}consensus-bench (.+)", text.replace("\\\n", ""), re.MULTILINE)
    return [shlex.split(line, comments=True) for line in lines]


def section(name, heading):
    return page(name).split(f"## {heading}\n")[1].split("\n#")[0]


@pytest.fixture(autouse=True)
def _folder_with_the_examples(tmp_path, monkeypatch):
    (tmp_path / "docs").symlink_to(DOCS)
    monkeypatch.chdir(tmp_path)
    skip_rendering(monkeypatch)
    skip_reports(monkeypatch)


@pytest.mark.slow
@pytest.mark.xslow
def test_the_searches_find_only_the_missing_election_restriction():
    for command in commands(page("exploring")):
        if "found.json" in command:
            with pytest.raises(PropertyViolated, match="committed entry 1"):
                invoke(*command)
        else:
            assert invoke(*command).exit_code == 0
    assert Path("found.svg").is_file()


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("command", commands(page("soak")), ids=" ".join)
def test_the_soaks_pass(command):
    assert invoke(*command, "--runs", 1, "--jobs", 1).exit_code == 0


def test_the_python_of_the_soak_guide_runs(capsys):
    script = re.findall(r"^ {4}((?:from|print).+)", page("soak-checks"), re.MULTILINE)
    exec("\n".join(script).replace("range(1000)", "range(1)"), {})
    assert capsys.readouterr().out

    names = {"Replica": Replica}
    [exemption] = re.findall(r"^ {4}exempt_from = .+", page("soak"), re.MULTILINE)
    exec(f"class Exempt(Replica):\n    __slots__ = ()\n{exemption}", names)
    assert list(names["Exempt"].exempt_from) == ["slow replicas"]


@pytest.mark.slow
@pytest.mark.xslow
def test_the_example_host_passes():
    compare, soak = commands(section("hosts", "Writing a host"))
    assert invoke(*compare, *ONE_LIGHT_RUN).exit_code == 0
    assert invoke(*soak, "--runs", 1, "--jobs", 1).exit_code == 0


@pytest.mark.slow
@pytest.mark.xslow
def test_the_faults_take_effect():
    scripted, _ = commands(page("faults"))
    assert invoke(*scripted, *ONE_LIGHT_RUN, "--protocols", "raft", "--duration", 16).exit_code == 0
    faults = pd.read_csv("out/faults.csv")
    assert faults[["kind", "outcome"]].to_numpy().tolist() == [["partition", "took effect"], ["crash", "took effect"]]


@pytest.mark.slow
def test_the_nemesis_injects_faults():
    _, nemesis = commands(page("faults"))
    assert invoke(*nemesis, *ONE_LIGHT_RUN, "--protocols", "raft", "--duration", 10).exit_code == 0
    assert "took effect" in set(pd.read_csv("out/faults.csv")["outcome"])


@pytest.mark.slow
def test_lease_reads_are_faster_than_reads_through_the_log():
    [command] = commands(section("options", "Reads"))
    assert invoke(*command, *ONE_LIGHT_RUN, "--duration", 3).exit_code == 0
    latency = pd.read_csv("out/summary.csv").query("site == 'ALL'").groupby("protocol")["read_p50_ms"].max()
    assert latency["lease"] < latency["log"]


@pytest.mark.slow
def test_the_membership_change_takes_effect():
    [command] = commands(section("options", "Membership changes"))
    assert invoke(*command, *ONE_LIGHT_RUN, "--duration", 12).exit_code == 0
    assert pd.read_csv("out/faults.csv")["outcome"].item().startswith("took effect")


def test_the_example_records_are_linearizable():
    [command] = commands(page("check-history"))
    records = re.findall(r"^ {4}(\{.+)", page("check-history"), re.MULTILINE)
    assert len(records) == 2
    Path(command[1]).write_text("\n".join(records), encoding="utf-8")
    assert invoke(*command).exit_code == 0

    stale = {**json.loads(records[1]), "value": "0"}
    Path(command[1]).write_text(f"{records[0]}\n{json.dumps(stale)}", encoding="utf-8")
    assert invoke(*command).exit_code == 1
