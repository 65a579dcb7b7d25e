"""The README's findings, with their numbers from results/. A claim that the results do not support is an error."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import pandas as pd

from consensus_bench.report.common.estimates import ESTIMATE_ERROR, TIE
from consensus_bench.report.compare.best import throughput_leaders
from consensus_bench.report.compare.rows import ScoreRow, score_rows
from consensus_bench.report.load import ComparisonFolder, load
from tools.results import groups
from tools.results.pages import RESULTS

_COMPARE: Final = "consensus-bench compare"


def _require(claim: str, holds: bool) -> str:
    if not holds:
        raise ValueError(f"the results do not support: {claim}")
    return f"**{claim}.**"


def _lead(row: ScoreRow, leader: str, other: str) -> str:
    return f"{100 * (1 - row.values[leader] / row.values[other]):.0f} %"


def _placement(rows: Mapping[str, ScoreRow]) -> str:
    given, placed = rows["execute_mean_ms"], rows["best_sites_mean_ms"]
    gain_ms, lead_ms = (given.values["raft"] - placed.values["raft"], placed.values["raft"] - placed.values["epaxos"])
    claim = _require("Most of EPaxos' latency lead comes from placement", placed.best == "epaxos" and gain_ms > lead_ms)
    return (
        f"{claim} With a replica at each client site, it leads Raft by {_lead(given, 'epaxos', 'raft')} for writes "
        f"with rare conflicts. With each at its best sites, the lead is {_lead(placed, 'epaxos', 'raft')}, because "
        "Raft's leader then has a quorum nearby."
    )


def _hot_key(run: ComparisonFolder, rows: Mapping[str, ScoreRow]) -> str:
    claim = _require("A busy hot key removes that lead", not rows["hot_key_mean_ms"].leaders)
    return (
        f"{claim} Concurrent writes to it need a second round trip and wait for each other. With "
        f"{run.recorded.workload.clients} clients per site and 25 % of their writes on one key, the protocols tie. "
        "A [lighter load](results/baselines/baselines.md) favours EPaxos, and a "
        "[heavier one](docs/measures.md#sensitivity) the others."
    )


def _reads(rows: Mapping[str, ScoreRow]) -> str:
    row = rows["best_reads_mean_ms"]
    claim = _require("Reads reverse it", row.leaders == ("multi-paxos", "raft"))
    return (
        f"{claim} A leader with a lease reads alone, while EPaxos asks a quorum. With 90 % reads, and its leader "
        f"placed for them, Raft leads by {_lead(row, 'raft', 'epaxos')}."
    )


def _throughput(run: ComparisonFolder, rows: Mapping[str, ScoreRow]) -> str:
    row = rows["max_throughput_best_ops"]
    low, high = (row.cells[pick(row.values, key=row.values.__getitem__)] for pick in (min, max))
    is_tie = max(row.values.values()) <= (1 + ESTIMATE_ERROR) * min(row.values.values())
    claim = _require("No protocol leads in write throughput", is_tie and not throughput_leaders(run).protocols)
    return (
        f"{claim} Batching spreads the cost of the leader's messages over many writes. With it and thrifty quorums, "
        f"the estimates are {low} to {high}, with an error of {100 * ESTIMATE_ERROR:g} %."
    )


def _failover() -> str:
    table = pd.read_csv(RESULTS / "failover/tie_break.csv").query("setting == 'default'").set_index("protocol")
    paxos, raft, variant = table["downtime_p95_ms"][["multi-paxos", "raft", "tie-break-raft"]] / 1000
    holds = paxos < (1 - TIE) * raft and paxos > (1 - TIE) * variant
    claim = _require("Split votes lengthen the tail of Raft's failover on a WAN", holds)
    return (
        f"{claim} In {table['trials']['raft']} crashes, the p95 downtime is {raft:.1f} s, against {paxos:.1f} s for "
        f"Multi-Paxos. A [tie-break](docs/examples/tie_break.py) brings it to {variant:.1f} s."
    )


def _groups() -> str:
    means = groups.best_means(RESULTS / "groups")
    writes = [groups.tie_locality(means, each, "groups") for each in groups.WORKLOADS if each != groups.READS]
    return (
        "**Sharded Raft needs local keys to tie with EPaxos.** A write to a remote key travels to that group's leader. "
        f"With five replicas per group, {min(writes):.0f} to {max(writes):.0f} % of the writes must be local, "
        "depending on the conflicts."
    )


def _libraries() -> str:
    median_s = pd.read_csv(RESULTS / "failover/presets.csv", index_col="protocol")["downtime_p50_ms"] / 1000
    etcd, hashicorp = median_s["raft-etcd"], median_s["raft-hashicorp"]
    claim = _require("Raft libraries differ at the same timeouts", hashicorp > 1.25 * etcd)
    return (
        f"{claim} A simulated leader crash stops the etcd preset for {etcd:.1f} s. The HashiCorp preset takes "
        f"{hashicorp:.1f} s, because its election waits for a majority of the timers."
    )


def findings() -> str:
    """Return a Markdown list with each finding and the command that measures it."""
    run = load(RESULTS / "reference")
    rows = {row.key: row for row in score_rows(run)}
    measured = {
        _placement(rows): _COMPARE,
        _hot_key(run, rows): _COMPARE,
        _reads(rows): _COMPARE,
        _throughput(run, rows): _COMPARE,
        _failover(): "make failover ARGS=tie-break",
        _groups(): "make groups",
        _libraries(): "make failover ARGS=presets",
    }
    return "\n".join(f"- {finding} (`{command}`)" for finding, command in measured.items())
