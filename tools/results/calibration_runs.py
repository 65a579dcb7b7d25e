"""The pools of runs that the result ``calibration`` resamples. Each has the default settings and many seeds."""

from pathlib import Path
from typing import Final

import consensus_bench
from consensus_bench.scenario.scenario import Scenario
from tools.results.runs import checked

COMPARISONS: Final = 8
SEED_STEP: Final = 1000
"""Comparison n starts at seed n * SEED_STEP + 1, so that no two share a crash trial."""


def _steady(folder: Path) -> None:
    checked(consensus_bench.compare(protocols="raft,epaxos", runs=40, no_sweeps=True, out=folder / "steady"))


def _crash(folder: Path) -> None:
    checked(
        consensus_bench.compare(
            protocols="raft", faults=["crash:leader@5"], runs=80, no_sweeps=True, out=folder / "crash"
        )
    )


def _failover(folder: Path) -> None:
    protocols = "multi-paxos,raft,slow=raft"
    options = {"slow": {"election_timeout_ms": [1150, 2300]}}
    checked(consensus_bench.failover(protocols=protocols, options=options, runs=300, out=folder / "failover"))


def _searches(folder: Path) -> None:
    checked(consensus_bench.throughput(protocols="raft", runs=8, no_sweeps=True, out=folder / "searches"))


def _target(folder: Path) -> None:
    slo = {"p99_ms": 300}
    checked(consensus_bench.throughput(protocols="raft", slo=slo, runs=8, no_sweeps=True, out=folder / "target"))


def _comparisons(folder: Path) -> None:
    for number in range(COMPARISONS):
        out = folder / "comparisons" / str(number)
        checked(
            consensus_bench.compare(
                seed=number * SEED_STEP + 1, runs=len(Scenario().seeds), conflict_levels="off", out=out
            )
        )


POOLS: Final = {
    "steady": _steady,
    "crash": _crash,
    "failover": _failover,
    "searches": _searches,
    "target": _target,
    "comparisons": _comparisons,
}
