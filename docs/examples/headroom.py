"""A new kind of experiment: by how much can the load grow before the median latency doubles?

    python docs/examples/headroom.py FOLDER

docs/internals/architecture.md explains what the kind gets for free.
"""

import sys
from typing import ClassVar

from msgspec.structs import replace

from consensus_bench.api.running import run_experiment
from consensus_bench.experiments.table_kinds import TableKind, add_kind
from consensus_bench.measure.metrics.definition import RATE
from consensus_bench.scenario.run_list import plan_run
from consensus_bench.scenario.scenario import Levels, Scenario

MOST_DOUBLINGS = 6


class Headroom(Scenario, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The settings of a comparison, without its sweeps."""

    command: ClassVar[str] = "headroom"
    name: str = "headroom"
    load_rates: Levels = ()
    conflict_levels: Levels = ()

    def identity(self):
        return {"kind": self.command} | super().identity()


def doubling(store, first):
    """Double the load of the run ``first`` until it is slow. Return the runs, and the last load that was not."""
    finished = []
    good_ops = 0.0
    for doublings in range(MOST_DOUBLINGS + 1):
        rate = first.level * 2**doublings
        workload = replace(first.settings.workload, rate=rate)
        run = replace(first, level=rate, settings=replace(first.settings, workload=workload))
        outcome = store.outcome(run)
        if outcome is None:  # after Ctrl-C
            return finished, None
        finished.append((run, outcome))
        if outcome.numbers is None or outcome.numbers.execute.p50_ms > 2 * finished[0][1].numbers.execute.p50_ms:
            break
        good_ops = rate
    return finished, good_ops


def headroom(setup, lab):
    """Search for each protocol and seed."""
    rate = setup.workload.rate
    firsts = [plan_run(setup, "load", entry, seed, rate) for seed in setup.scenario.seeds for entry in setup.entries]
    found = lab.map(doubling, firsts)
    rows = [(run.protocol, run.seed, ops) for run, (_, ops) in zip(firsts, found, strict=True) if ops is not None]
    return rows, [pair for finished, _ in found for pair in finished]


add_kind(TableKind(Headroom, headroom, {"headroom_ops": RATE}))

if __name__ == "__main__":
    settings = {"protocols": ["raft"], "sites": "us-east-1:3", "rate": 50, "runs": 2, "limits": ["headroom_ops=150"]}
    slow = {"base": "m5-large", "execute_us": 4000}
    result = run_experiment("headroom", None, settings | {"profile": slow, "out": sys.argv[1]})
    print(result.results, *result.limits, sep="\n")
