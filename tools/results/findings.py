"""The README's findings, with their numbers from results/. A claim that the results do not support is an error."""

from __future__ import annotations

from typing import Final

import pandas as pd

from consensus_bench.report.compare.best import latency_leaders, throughput_leaders
from consensus_bench.report.compare.lead_limits import lead_limits
from consensus_bench.report.compare.rows import score_rows
from consensus_bench.report.load import Run, load
from tools.results import groups
from tools.results.pages import RESULTS

_COMPARE: Final = "consensus-bench compare"


def _require(claim: str, holds: bool) -> str:
    if not holds:
        raise ValueError(f"the results do not support: {claim}")
    return f"**{claim}:**"


def _cells(run: Run, key: str) -> dict[str, str]:
    return next(row.cells for row in score_rows(run) if row.key == key)


def _latency(run: Run) -> str:
    limits = lead_limits(run, ["epaxos"])
    has_limits = limits.tail_conflict is not None and limits.mean_conflict is not None
    claim = _require("EPaxos' latency lead needs rare conflicts", latency_leaders(run) == ["epaxos"] and has_limits)
    return (
        f"{claim} with {run.recorded.workload.clients} clients per site, it has the worst p99 at "
        f"{limits.tail_conflict:g} % conflicts, and no lead in the mean at {limits.mean_conflict:g} %."
    )


def _throughput(run: Run) -> str:
    best = _cells(run, "max_throughput_best_ops")
    claim = _require("No protocol leads in throughput", not throughput_leaders(run).protocols)
    return (
        f"{claim} at their best options, Multi-Paxos reaches {best['multi-paxos']}, Raft {best['raft']} "
        f"and EPaxos {best['epaxos']}."
    )


def _failover(run: Run) -> str:
    tail_ms = run.scorecard.set_index("protocol")["failover_other_sites_p95_ms"]
    claim = _require("Raft's failover has a longer tail than Multi-Paxos'", tail_ms["raft"] > tail_ms["multi-paxos"])
    return f"{claim} the p95 downtime is {tail_ms['raft'] / 1000:.1f} s against {tail_ms['multi-paxos'] / 1000:.1f} s."


def _groups() -> str:
    means = groups.best_means(RESULTS / "groups")
    rare, common = (groups.locality_to_match(means, f"{percent} % conflicts", "groups") for percent in (2, 25))
    return (
        f"**Sharded Raft matches EPaxos' latency only with local keys:** it needs {rare} locality at 2 % conflicts, "
        f"and {common} at 25 %."
    )


def _libraries() -> str:
    median_s = pd.read_csv(RESULTS / "failover/presets.csv", index_col="protocol")["downtime_p50_ms"] / 1000
    etcd, hashicorp = median_s["raft-etcd"], median_s["raft-hashicorp"]
    claim = _require("Raft libraries differ at the same timeouts", hashicorp > 1.25 * etcd)
    return f"{claim} a leader crash stops etcd's for {etcd:.1f} s, and HashiCorp's for {hashicorp:.1f} s."


def findings() -> str:
    """Return a Markdown list with each finding and the command that measures it."""
    run = load(RESULTS / "reference")
    measured = {
        _latency(run): _COMPARE,
        _throughput(run): _COMPARE,
        _failover(run): _COMPARE,
        _groups(): "make groups",
        _libraries(): "make failover ARGS=presets",
    }
    return "\n".join(f"- {finding} (`{command}`)" for finding, command in measured.items())
