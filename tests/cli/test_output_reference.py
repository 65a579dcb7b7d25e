"""The reference has every file and column that a command writes."""

import re
import shlex
from pathlib import Path

import pandas as pd
import pytest
from blank_figures import skip_panels
from released import invoke

from consensus_bench.cli import COMMANDS

ROOT = Path(__file__).parents[2]
PAGE = "\n".join((ROOT / f"docs/reference/{name}.md").read_text(encoding="utf-8") for name in ("output", "columns"))


def sections(text, marker):
    return dict(section.split("\n", 1) for section in text.split(f"\n{marker} ")[1:])


def row_names(text):
    """Return the names in the first column of the Markdown tables in ``text``."""
    return set(re.findall(r"`([^`]+)`", "".join(re.findall(r"^\|[^|]+", text, re.MULTILINE))))


SECTIONS = sections(PAGE, "##")
COMMON = row_names(SECTIONS["Conventions"])


def columns_by_file(section):
    """Read the tables of ``section``, each of which has its file as a heading."""
    return {heading.strip("`"): row_names(body) for heading, body in sections(section, "###").items()}


def documented(command, file):
    """Return the columns of ``file``, from the command's own section or else from the first that describes it."""
    if own_section := SECTIONS.get(f"`{file}`"):
        return row_names(own_section) | COMMON
    for text in (SECTIONS.get(command, ""), *SECTIONS.values()):
        if columns := columns_by_file(text).get(file):
            return columns | COMMON
    return set()


SITES = "us-east-1,us-west-2,eu-west-1"
SMALL = f"--sites {SITES} --protocols raft --runs 1 --jobs 1"
SHORT = f"{SMALL} --duration 1 --warmup 0.2"
RUNS = {
    "compare": f"{SHORT} --clients 1 --conflict-levels 50 --set profile.receive_us=15000",
    "throughput": f"{SMALL} --set profile.receive_us=15000",
    "failover": f"{SMALL} --clients 1 --fault crash-leader --fault pause-leader",
    "study": f"{SHORT} --vary clients=1",
    "live": f"{SHORT} --clients 1",
    "elections": "--runs 5 --jobs 1",
    "soak": "raft --runs 1 --replicas 3 --jobs 1",
    "reproduce": f"{shlex.quote(str(ROOT / 'docs/examples/experiment.toml'))} --jobs 1",
    "plan": f"--users Dublin --candidates {SITES} --replicas 3 --no-proof",
    "topology": "paxi-wan",
    "break": "one-vote",
    "liveness": "epaxos",
}
READERS = {".csv": pd.read_csv, ".parquet": pd.read_parquet, "checks.json": pd.read_json}
CHECKED_APART = {("study", "results.csv"), ("study", "pooled.parquet")}


def test_every_command_is_listed():
    assert row_names(SECTIONS["Commands"]) == {*COMMANDS}


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("command", RUNS)
def test_written_files_and_columns_are_documented(command, tmp_path, monkeypatch):
    skip_panels(monkeypatch)
    assert invoke(command, *shlex.split(RUNS[command]), "--out", tmp_path / "out").exit_code == 0
    for path in (tmp_path / "out").iterdir():
        assert f"`{path.name}{'/' if path.is_dir() else ''}`" in PAGE, path.name
        read = READERS.get(path.suffix) or READERS.get(path.name)
        if read and (command, path.name) not in CHECKED_APART:
            names = {name for name in read(path) if not re.fullmatch(r"site_\d+", name)}  # one for each replica
            assert names <= documented(command, path.name), path.name
    if command == "study":
        check_study_columns(tmp_path / "out")


def check_study_columns(folder):
    """A study's tables are described in prose, by what they add to others."""
    assert {*pd.read_csv(folder / "results.csv")} - documented("study", "results.csv") == {"clients"}

    added = {"clients", "leader_changes", "below_lower_bound"}
    for keys in ("private", "contended"):
        added |= {f"{keys}_{name}" for name in ("count", "p50_ms", "p90_ms", "p99_ms")}
    shared = documented("compare", "summary.csv") | added
    assert {*pd.read_parquet(folder / "pooled.parquet")} == shared - {"seed"} | {"injected_faults"}

    of_runs = {name for name in documented("compare", "costs.csv") if name.endswith("_per_commit")}
    of_runs |= {"tolerated_failures", "fast_share", "commits", "offered_ops", "busiest_site", "busiest_resource"}
    of_runs |= {"utilisation", "cpu", "network_card", "disk", "lag_commands", "falls_behind"}
    of_runs |= {"groups_led", "groups_hosted", "longest_wait_ms", "outage_ms"}
    of_runs |= {"catch_up_ms", "caught_up", "copies", "complete_copies"}
    assert {*pd.read_parquet(folder / "results")} == shared | of_runs
