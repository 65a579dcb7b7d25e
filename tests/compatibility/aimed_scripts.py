"""Scripts that are each aimed at one change between releases. record.py runs them with the release before it."""

import json
import shlex
from pathlib import Path

import pandas as pd
from click.testing import CliRunner

_QUIET = "--jobs 1 --no-report"
_RAFT = f"--sites Virginia,Oregon,Dublin --protocols raft {_QUIET}"
_TINY = f"{_RAFT} --client-sites Dublin=9998,Virginia,Ohio --leader Virginia --rate 300 --duration 3"
_COMPARE = f"compare {_TINY} --no-sweeps"
_STUDY = f"study {_TINY} --runs 1 --vary size=16"
_FAILOVER = f"failover {_RAFT} --rate 30 --runs 5"
_NO_QUORUM = f"failover {_RAFT} --rate 30 --runs 1 --fault crash:majority --at 2 --duration 6"
_SHORT = "--clients 1 --runs 1 --duration 3"
_REGION = f"compare --sites Frankfurt:3 --protocols raft,epaxos {_QUIET} --clients 1 --runs 2 --duration 2 --no-sweeps"
_BEST_READS = f"--sites Virginia,Oregon,Dublin --protocols raft-hashicorp {_QUIET} {_SHORT} --reads 0.9 --read-by best"
_PLAN = "plan --no-proof --jobs 1 --json"

SCRIPTS = {
    "sparse-failover": (
        _FAILOVER,
        f"{_FAILOVER} --limit failed=0 --out same",
        "diff baseline same --json",
        f"{_FAILOVER} --set election_timeout_ms=3000,6000 --out slower",
        "diff baseline slower",
        f"{_NO_QUORUM} --limit failed=120 --out down",
        f"{_NO_QUORUM} --limit failed=45 --out down",
        f"{_NO_QUORUM} --limit failed=30 --out down",
    ),
    "tiny-share": (
        _COMPARE,
        f"{_COMPARE} --out same",
        "diff baseline same",
        f"{_COMPARE} --limit p90_ms=400 --out limited --json",
        "diff same limited --json",
        f"{_COMPARE} --set profile.fsync_ms=40 --out slower",
        "diff baseline slower",
    ),
    "finished-study": (
        _STUDY,
        f"{_STUDY} --out finished",
        f"{_STUDY} --limit p90_ms=400 --out finished --json",
        f"{_STUDY} --limit p90_ms=40 --out finished",
        f"study baseline/scenario.toml {_QUIET} --set profile.fsync_ms=40 --out slower",
        "diff baseline slower --json",
    ),
    "varied-share": (
        "",
        f"study --topology offices.csv --protocols raft {_SHORT} {_QUIET} --vary share.R&D#1=0.1,0.5 --out run --json",
        "plot run --out figures",
    ),
    "short-sweep": (
        "",
        f"compare {_RAFT} {_SHORT} --load-rates 20 --conflict-levels 0,50 --conflict-duration 1 --out run --json",
        "plot run conflict_p99 --out figures",
    ),
    "one-region": (
        _REGION,
        f"{_REGION} --out same --json",
        "diff baseline same --json",
        f"{_REGION} --limit p50_ms=100 --out same",
        "plot same --out figures",
    ),
    "timeline": (
        f"failover {_RAFT} --rate 100 --runs 2 --at 2 --duration 10",
        "plot baseline timeline --out figures",
        f"failover baseline/scenario.toml {_QUIET} --out same --json",
        "diff baseline same --json",
    ),
    "best-reads": (
        f"study {_BEST_READS} --vary size=16",
        f"study baseline/scenario.toml {_QUIET} --out same",
        "diff baseline same",
    ),
    "plan": (
        "",
        f"{_PLAN} --topology zones.csv --users dc1a --protocols raft --per-region 2 --out zones",
        f"{_PLAN} --users Virginia --candidates Virginia,Ohio,Montreal --system consul --outage 2 --out consul",
    ),
}
"""Name -> the command that writes the folder ``baseline``, if there is one, and then the steps."""


def write_inputs():
    for file, (a, b, c) in {"offices.csv": ("R&D#1", "b", "c"), "zones.csv": ("dc1a", "dc2a", "dc3a")}.items():
        Path(file).write_text(f"source,destination,rtt_ms\n{a},{b},20\n{a},{c},30\n{b},{c},40\n", encoding="utf-8")


def outcome_of(line):
    """Run a command in this process, and return what a script may rely on."""
    from consensus_bench.cli import group

    result = CliRunner().invoke(group, shlex.split(line), catch_exceptions=False, standalone_mode=False)
    found = {"status": result.exit_code or result.return_value or 0}
    if "--json" in line:
        printed = json.loads(result.stdout)
        found["warns"] = bool(printed.get("warnings"))
        found["winners"] = [each["winners"] for each in printed.get("winners", ())]
        if line.startswith("plan"):
            found["rows"] = len(printed["scores"])
    if line.startswith("plot"):
        found["rows"] = {file.name: len(pd.read_csv(file)) for file in Path("figures").glob("*.csv")}
    return found
