"""Measure how many of the protocols with one deliberate safety bug a short soak finds.

Each mutant runs with the options and the cluster size that expose its bug. Run this with CONSENSUS_BENCH_PURE=1.
"""

import argparse
import inspect
import sys
from importlib import import_module
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import consensus_bench
from consensus_bench.contract import Replica


def safety_mutants() -> list[type[Replica]]:
    """Leave out single-decree Paxos, which cannot serve a soak's workload."""
    sys.path.insert(0, str(Path(__file__).parents[1] / "tests" / "mutants"))
    mutants = [each for each in import_module("mutant_catalog").MUTANTS if each.__module__ != "basic_paxos_mutants"]
    return [mutant for mutant in mutants if getattr(mutant, "guards", "safety") == "safety"]


def violated_property(mutant: type[Replica], runs: int) -> str:
    """Return the first property that a soak finds violated, or ""."""
    with TemporaryDirectory() as folder:
        result = consensus_bench.soak(
            f"{inspect.getfile(mutant)}:{mutant.__name__}",
            runs=runs,
            replicas=getattr(mutant, "replicas", None),
            options=getattr(mutant, "settings", None),
            shrink=0,
            fail_fast=True,
            jobs=1,
            out=folder,
        )
    return next((failure.property for failure in result.failures), "")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tools.soak_mutants", description=__doc__)
    parser.add_argument("--sample", type=int, default=30, help="draw this many mutants")
    parser.add_argument("--runs", type=int, default=20, help="give each this many runs")
    parser.add_argument("--seed", type=int, default=1, help="draw the mutants with this seed")
    options = parser.parse_args()

    mutants = safety_mutants()
    found = 0
    for mutant in Random(options.seed).sample(mutants, options.sample):
        violated = violated_property(mutant, options.runs)
        found += bool(violated)
        print(f"{mutant.__module__}.{mutant.__name__}: {violated or 'not found'}", flush=True)
    print(f"Found {found} of {options.sample}, drawn from {len(mutants)}.")


if __name__ == "__main__":
    main()
