"""docs/reference/output.md documents every file and column that a command writes."""

import re
import shlex
from pathlib import Path

import pandas as pd
import pytest
from blank_figures import skip_panels
from released import invoke

from consensus_bench.checking.soak.tables import RUNS_CSV
from consensus_bench.cli import COMMANDS
from consensus_bench.experiments.comparison import crash_tables, crash_trials, scorecard, workloads
from consensus_bench.experiments.failover import tables as failover
from consensus_bench.experiments.study.parts import columns as study_columns
from consensus_bench.experiments.throughput import tables as throughput
from consensus_bench.folder import latency_tables as compare
from consensus_bench.folder.throughput import CAPACITY_COLUMNS
from consensus_bench.live.deviation import COLUMNS as DEVIATION

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs/reference/output.md").read_text(encoding="utf-8")


def sections(text, marker):
    return dict(section.split("\n", 1) for section in text.split(f"\n{marker} ")[1:])


def row_names(text):
    """Return the names in the first column of the Markdown tables in ``text``."""
    return set(re.findall(r"`([^`]+)`", "".join(re.findall(r"^\|[^|]+", text, re.MULTILINE))))


SECTIONS = sections(PAGE, "##")
COMMON = row_names(SECTIONS["Conventions"])


def columns_by_file(section):
    """Read the tables of ``section``. A file is named by a heading, or in the first column of a table of several."""
    found = {}
    for heading, body in sections(section, "###").items():
        found |= dict.fromkeys(re.findall(r"`([^`]+)`", heading), row_names(body))
    for table in re.findall(r"^\| File \| Column .*\n.*\n((?:\|.*\n)+)", section, re.MULTILINE):
        for row in table.splitlines():
            _, file, columns, _ = row.split("|", 3)
            if file.strip():
                names = found[file.split("`")[1]] = set()
            names.update(re.findall(r"`([^`]+)`", columns))
    return found


def documented(command, file):
    """Return the columns of ``file``, from the command's own section or else from the first that describes it."""
    if own_section := SECTIONS.get(f"`{file}`"):
        return row_names(own_section) | COMMON
    for text in (SECTIONS.get(command, ""), *SECTIONS.values()):
        if columns := columns_by_file(text).get(file):
            return columns | COMMON
    return set()


SCHEMAS = {
    ("compare", "summary.csv"): compare.SUMMARY,
    ("compare", "load.csv"): compare.LOAD,
    ("compare", "conflict.csv"): compare.CONFLICT,
    ("compare", "costs.csv"): compare.COSTS,
    ("compare", "resources.csv"): compare.RESOURCES,
    ("compare", "bounds.csv"): (*compare.BOUNDS, compare.COUNTING_FLOOR),
    ("compare", "faults.csv"): compare.FAULTS,
    ("compare", "metrics.csv"): compare.RECORDED,
    ("compare", "scorecard.csv"): scorecard.SCORECARD,
    ("compare", "scorecard_samples.csv"): scorecard.SAMPLES,
    ("compare", "workloads.csv"): (
        *workloads.WORKLOADS,
        "site_1",
        "site_2",
        "site_3",
        *workloads.TAILS,
        "offered_ops",
        "fastest_ms",
        "fast_share",
    ),
    ("compare", "crash_trials.csv"): crash_trials.CrashTrial.__struct_fields__,
    ("compare", "crash.csv"): crash_tables.CRASH,
    ("compare", "crash_timeline.csv"): crash_tables.CRASH_TIMELINE,
    ("throughput", "capacity.csv"): tuple(CAPACITY_COLUMNS),
    ("throughput", "probes.csv"): throughput.PROBES,
    ("throughput", "lag.csv"): throughput.LAG,
    ("failover", "failover.csv"): failover.FAILOVER,
    ("failover", "outages.csv"): failover.OUTAGES,
    ("failover", "summary.csv"): failover.SUMMARY,
    ("study", "results/"): study_columns("elections"),
    ("live", "deviation.csv"): DEVIATION,
    ("soak", "runs.csv"): RUNS_CSV,
}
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


@pytest.mark.parametrize(("command", "file"), SCHEMAS)
def test_documented_columns_equal_the_schema(command, file):
    assert documented(command, file) == {*SCHEMAS[command, file]} | COMMON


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
            assert {*read(path)} <= documented(command, path.name), path.name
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
    assert {*pd.read_parquet(folder / "results")} == shared | of_runs
