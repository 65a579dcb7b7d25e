"""Generate results/real-code: the response time of two models of real code, for docs/guide/leaderless.md.

These are the runs behind three rows of ``compare --protocols raft-etcd,epaxos-imdea --clients 10 --runs 9``.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pandas as pd

from consensus_bench.experiments.comparison.workloads import alternatives
from consensus_bench.folder.comparison import GIVEN, HEAVY_LOAD
from consensus_bench.folder.tables import write_csv
from consensus_bench.measure.execution import measure
from consensus_bench.measure.metrics.weighted import weighted_over_runs
from consensus_bench.measure.operations import window_of
from consensus_bench.measure.run import Run
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import make_scenario
from tools.results.pages import RESULTS, table

FILE: Final = RESULTS / "real-code/latency.csv"
_SEEDS: Final = 9
_CLIENTS: Final = 10
_PROTOCOLS: Final = ("raft-etcd", "epaxos-imdea")
_WORKLOADS: Final = (GIVEN, HEAVY_LOAD, "hot_key")
_STEADY: Final = 0.05
"""A mean is marked as uncertain if a seed differs from it by more than this fraction."""
_COLUMNS: Final = ("protocol", "workload", "offered_ops", "conflict_percent", "seed", "sites_mean_ms", "sites_p99_ms")


def _runs(seeds: int) -> Iterator[tuple[str, Run]]:
    """Yield each run with its workload. Raft has none on the hot key, because its keys do not matter."""
    setup = prepare(make_scenario({"protocols": [*_PROTOCOLS], "clients": _CLIENTS, "seeds": seeds}))
    yield from ((GIVEN, run) for run in plan(setup) if run.purpose == "main")
    for row in alternatives(setup):
        if row.name in _WORKLOADS:
            yield from ((row.name, run) for run in row.runs)


def simulate(file: Path, seeds: int = _SEEDS) -> None:
    """Write the latency of each run to the CSV ``file``."""
    rows = []
    for name, run in _runs(seeds):
        result = measure(run)
        operations = result.operations
        if result.numbers is None:
            raise RuntimeError(f"{run.name} failed a check")
        ms = weighted_over_runs([(operations, window_of(run.settings))], run.shares)
        workload = run.settings.workload
        conditions = (run.protocol, name, workload.rate or None, workload.conflict, run.seed)
        rows.append((*conditions, round(ms["sites_mean_ms"], 1), round(ms["sites_p99_ms"], 1)))
    write_csv(file, _COLUMNS, rows)


def _cell(seeds_ms: pd.Series[float]) -> str:
    mean_ms = seeds_ms.mean()
    is_uncertain = (seeds_ms - mean_ms).abs().max() > _STEADY * mean_ms
    return f"{'~' if is_uncertain else ''}{mean_ms:.0f}"


def real_code_table(runs: pd.DataFrame) -> str:
    """Give the mean of all seeds. The p99 of ``epaxos-imdea`` varies too much between seeds to be quoted."""
    rows = []
    for protocol in _PROTOCOLS:
        cells = runs[runs["protocol"] == protocol].groupby("workload")["sites_mean_ms"].agg(_cell)
        rows.append([f"`{protocol}`", *(cells.get(name, cells[GIVEN]) for name in _WORKLOADS)])

    loads = (
        f"{_CLIENTS} clients per site",
        f"{runs['offered_ops'].max():,.0f} ops/s",
        f"{runs['conflict_percent'].max():g} % hot key",
    )
    seeds = runs["seed"].nunique()
    caption = f"Two models of real code, by mean response time in ms ({seeds} seeds, `make results NAME=real-code`):"
    return f"{caption}\n\n{table(['', *loads], rows)}"


if __name__ == "__main__":
    FILE.parent.mkdir(exist_ok=True)
    simulate(FILE)
