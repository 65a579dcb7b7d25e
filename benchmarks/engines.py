"""Compares the speed of the SimPy and compiled engines, and optionally of another checkout, in commits per CPU second.

In each round, every engine runs a case from this checkout's cases.py in a fresh process. The output is a Markdown table
of medians over the rounds. Ratios are computed within each round before the median is taken.
"""

import argparse
import os
import subprocess
import sys
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

ROOT: Final = Path(__file__).resolve().parent.parent
CASES: Final = ("multi-paxos", "raft", "raft, open loop", "epaxos, 2 % conflicts", "epaxos, 25 % conflicts")
MEASURE: Final = """
import os, sys, time
import consensus_bench
from cases import CASES, world_of
if not os.environ["CONSENSUS_BENCH_PURE"] and not consensus_bench.IS_COMPILED:
    sys.exit(f"error: there is no current build for {os.getcwd()}; run `make fast` there")
best = 0.0
for _ in range(3):
    world = world_of(CASES[sys.argv[1]], int(sys.argv[2]))
    start = time.process_time()
    world.run()
    best = max(best, len(world.operations) / (time.process_time() - start))
    world.close()
print(best)
"""


class Engine(NamedTuple):
    """One engine of one checkout. ``python`` is the interpreter whose environment holds its build."""

    checkout: Path
    python: Path
    compiled: bool

    def rate(self, case: str, commits: int) -> float:
        """Return the commits per CPU second of the fastest of three runs."""
        path = os.pathsep.join(map(str, (self.checkout, ROOT / "benchmarks")))
        environment = os.environ | {"PYTHONPATH": path, "CONSENSUS_BENCH_PURE": "" if self.compiled else "1"}
        command = [str(self.python.absolute()), "-c", MEASURE, case, str(commits)]
        done = subprocess.run(command, env=environment, cwd=self.checkout, stdout=subprocess.PIPE)
        if done.returncode:
            sys.exit(2)
        return float(done.stdout)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="*", default=CASES)
    parser.add_argument("--before", type=Path, help="another checkout, in which `make fast` has run")
    parser.add_argument("--before-python", type=Path, help="its interpreter (default: the one in its .venv)")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--commits", type=int, default=5_000)
    arguments = parser.parse_args()
    python = Path(sys.executable)
    engines = {"SimPy": Engine(ROOT, python, False), "compiled": Engine(ROOT, python, True)}
    ratios = [("compiled", "SimPy")]
    if arguments.before is not None:
        before = arguments.before.resolve()
        python = arguments.before_python or before / ".venv/bin/python"
        if not before.is_dir() or not python.exists():
            parser.error(f"{python if before.is_dir() else before} does not exist")
        engines |= {"uncompiled before": Engine(before, python, False), "compiled before": Engine(before, python, True)}
        ratios += [("SimPy", "uncompiled before"), ("compiled", "compiled before")]
    print("| case", *engines, *map(" / ".join, ratios), sep=" | ", end=" |\n")
    print("|---|" + "--:|" * (len(engines) + len(ratios)))
    for case in arguments.cases:
        rounds = [
            {name: engine.rate(case, arguments.commits) for name, engine in engines.items()}
            for _ in range(arguments.rounds)
        ]
        cells = [f"{median(rates[name] for rates in rounds):,.0f}" for name in engines]
        cells += [f"{median(rates[a] / rates[b] for rates in rounds):.2f}" for a, b in ratios]
        print(f"| {case}", *cells, sep=" | ", end=" |\n", flush=True)


if __name__ == "__main__":
    main()
