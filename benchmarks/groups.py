"""Measures what many groups cost the simulator, and runs them under random faults.

python -m benchmarks.groups cost      CPU time per operation with 1 and 25 groups
python -m benchmarks.groups scale     CPU time and memory from 50 to 500 groups, at a fixed load
python -m benchmarks.groups faults    200 verified runs with random faults; needs a checkout
"""

import argparse
import importlib
import sys
import time
import tracemalloc
from collections import Counter
from pathlib import Path
from typing import Any

from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.run_list import main_settings
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.simulation.world import World

ROUNDS = 3
LOADS: dict[str, dict[str, Any]] = {
    "default": {"duration": 8},
    "500 ops/s": {"rate": 500, "duration": 5},
    "2,000 ops/s": {"rate": 2000, "duration": 3},
}


def _run(protocol: str, groups: int, **keys: Any) -> tuple[float, int]:
    """Return the CPU seconds and the operations of one run on the default sites."""
    setup = prepare(make_scenario({"protocols": [f"{protocol}+groups"], "groups": groups, **keys}))
    start = time.process_time()
    world = World(main_settings(setup, setup.entries[0], 1))
    world.run()
    seconds = time.process_time() - start
    operations = len(world.operations)
    world.close()
    return seconds, operations


def cost() -> None:
    print("protocol     load         us/op with 1 group    with 25   ratio")
    for protocol in ("raft", "multi-paxos"):
        for load, keys in LOADS.items():
            runs = [[_run(protocol, groups, **keys) for groups in (1, 25)] for _ in range(ROUNDS)]
            one, many = (min(1e6 * seconds / count for seconds, count in each) for each in zip(*runs, strict=True))
            print(f"{protocol:12} {load:12} {one:18.0f} {many:10.0f} {many / one:7.2f}")


def scale() -> None:
    print("groups   CPU s   peak MB")
    for groups in (50, 150, 500):
        seconds = min(_run("raft", groups, rate=300, duration=3)[0] for _ in range(2))
        tracemalloc.start()
        _run("raft", groups, rate=300, duration=1.5)
        print(f"{groups:6} {seconds:7.2f} {tracemalloc.get_traced_memory()[1] / 1e6:9.1f}")
        tracemalloc.stop()


def faults(first: int, count: int) -> bool:
    """Run the random scenarios of the tests, and return whether all are clean and converge."""
    sys.path.append(str(Path(__file__).parents[1] / "tests" / "simulation"))
    runs = importlib.import_module("group_runs")
    totals: Counter[str] = Counter()
    for seed in range(first, first + count):
        outcome = runs.random_run(seed)
        world = outcome.world
        if problem := "; ".join(outcome.problems) or runs.unsettled(world):
            print(f"seed {seed}: {problem}", flush=True)
        totals.update(runs=1, failed=bool(problem), operations=len(outcome.table), faults=len(world.fault_log))
        totals.update(elections=len(world.groups.elections), repairs=world.facts["repaired"])
    print(", ".join(f"{name}: {number:,}" for name, number in totals.items()))
    return not totals["failed"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=("cost", "scale", "faults"))
    parser.add_argument("--seed", type=int, default=1, help="the first seed of faults")
    parser.add_argument("--runs", type=int, default=200, help="the number of runs of faults")
    arguments = parser.parse_args()
    if arguments.what == "faults":
        sys.exit(not faults(arguments.seed, arguments.runs))
    {"cost": cost, "scale": scale}[arguments.what]()


if __name__ == "__main__":
    main()
