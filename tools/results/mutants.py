"""Access to tests/mutants, and the command line of the two mutation score generators."""

import argparse
import importlib
import inspect
import sys
from collections.abc import Collection
from pathlib import Path
from typing import Any, Final

from tools.results.pages import ROOT

MUTANTS: Final = Path("tests/mutants")


def mutants_of(module: str, of_leases: bool = False) -> list[Any]:
    """Return a protocol's mutants of lease reads, or all others.

    Only simulated scenarios can test leases. Neither the model checker nor a random schedule has a clock.
    """
    if str(ROOT / MUTANTS) not in sys.path:
        sys.path.insert(0, str(ROOT / MUTANTS))
    files = sorted((ROOT / MUTANTS).glob(f"{module}*_mutants.py"))
    mutants = [mutant for file in files for mutant in importlib.import_module(file.stem).MUTANTS]
    return [mutant for mutant in mutants if (getattr(mutant, "settings", {}).get("reads") == "lease") == of_leases]


def spec_of(mutant: type) -> str:
    """Return the mutant's name on the command line."""
    return f"{MUTANTS}/{mutant.__module__}.py:{mutant.__name__}"


def bug_description(mutant: type) -> str:
    """Return the mutant's docstring on one line."""
    return " ".join((inspect.getdoc(mutant) or "").split())


def selection(description: str | None, names: Collection[str]) -> Collection[str]:
    """Parse the command line and return the names of the mutants to run: all by default, and none with --render."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("mutants", nargs="*", metavar="PROTOCOL-MUTANT", help="run only these; other rows are kept")
    parser.add_argument("--render", action="store_true", help="only rewrite the page from the CSV file")
    arguments = parser.parse_args()
    if unknown := set(arguments.mutants) - set(names):
        parser.error(f"unknown mutants: {', '.join(sorted(unknown))}")
    return () if arguments.render else arguments.mutants or names


def print_progress(finished: int, planned: int, _share: float) -> None:
    print(f"{finished} of {planned}", flush=True)
