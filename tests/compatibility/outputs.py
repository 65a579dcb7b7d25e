"""Small runs of each kind, and the names in their output on which a user's program may rely."""

import shlex
from pathlib import Path

import pandas as pd
from click.testing import CliRunner

_SITES = "--sites us-east-1,us-west-2,eu-west-1 --runs 1 --jobs 1 --no-report"
_BOTH = f"{_SITES} --protocols raft,epaxos"
_SLOW_MACHINES = "--set profile.receive_us=2000"
COMMANDS = {
    "compare": f"compare {_BOTH} {_SLOW_MACHINES} --clients 4 --duration 6 --conflict-levels 50 --conflict-duration 1",
    "faults": f"compare {_BOTH} --clients 1 --duration 3 --reads 0.5 --fault pause:leader@1+0.5 --no-sweeps",
    "failover": f"failover {_BOTH} --clients 1 --at 2 --duration 8",
    "throughput": f"throughput {_SITES} --protocols raft {_SLOW_MACHINES} --duration 2",
    "elections": "elections --protocol multi-paxos --trials 5 --jobs 1 --no-report",
    "study": f"study {_BOTH} --clients 1 --duration 2 --vary conflict=0,50",
    "failover-study": f"study {_BOTH} --kind failover --vary clients=1,2",
    "plan": "plan --users us-east-1 --candidates us-east-1,us-west-2,eu-west-1 --replicas 3 --no-proof",
}
_KEYS = ("protocol", "fault", "site", "metric", "workload", "variant", "percentile", "statistic", "replica", "quantile")
"""The columns that identify a fixed row. Seeds and loads may be chosen adaptively."""
_ADAPTIVE = ("probes.csv", "lag.csv", "crash_trials.csv")


def outputs(name, folder):
    """Run a command, and map each of its files, its ``scores`` and the data of each chart to its columns and rows."""
    import consensus_bench
    from consensus_bench.cli import group

    arguments = [*shlex.split(COMMANDS[name]), "--out", str(folder)]
    CliRunner().invoke(group, arguments, catch_exceptions=False, standalone_mode=False)
    found = {path.name: _in_file(path) for path in sorted(Path(folder).glob("[!.]*"))}

    if name.endswith("study"):
        from consensus_bench.report.study.sections import StudyReport

        found["plot"] = [*consensus_bench.plot(folder).points]
        return found | {"scores": _names(StudyReport(folder).scores.reset_index())}

    run = consensus_bench.load(folder)
    if name != "plan":
        charts = consensus_bench.plot(folder, charts=[*run.drawings()]).charts
        found |= {f"plot {stem}": [*chart.points] for stem, chart in charts.items()}
    return found | {"scores": _names(run.scores.reset_index())}


def _in_file(path):
    if path.suffix == ".csv":
        table = pd.read_csv(path, dtype=str, keep_default_na=False)
        return [*table] if path.name in _ADAPTIVE else _names(table)
    return _names(pd.read_parquet(path)) if path.suffix == ".parquet" or path.name == "results" else []


def _names(table):
    keys = table.filter(_KEYS)
    if "seed" in table:
        keys = keys.assign(seed=table["seed"].astype(str).eq("ALL").map({True: "pooled", False: "by seed"}))
    return [*table, *sorted({"row " + "/".join(map(str, row)) for row in keys.itertuples(index=False)})]
