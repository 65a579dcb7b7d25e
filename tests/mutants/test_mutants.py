"""Mutation tests: every known bug is detected, and the correct protocol passes the same test.

Each ``<protocol>_mutants.py`` has a tuple ``MUTANTS`` of subclasses that each have one bug. Optional attributes:

- ``settings``, ``replicas``: the options and cluster size that expose the bug (default: none, 3).
- ``guards``: the property that the bug violates if it is not safety: "liveness" or "epochs".
- ``fault_profile``: the entry of ``FAULT_PROFILES`` under which random runs kill the mutant (default: try all). The
  seed that kills it is stored in seeds.json.
- ``killed_by``: a directed test, as ``tests/folder/test_file.py::test_name``, for a bug that random runs rarely find.
"""

import importlib
import sys
from functools import cache, partial
from pathlib import Path
from types import CodeType
from typing import Any

import pytest
from checking_helpers import slow_if, violation_in
from mutant_catalog import MODULES, MUTANTS, correct
from stored_seeds import first_hit

from consensus_bench.checking.random_runs import (
    Comebacks,
    Episodes,
    Faults,
    Load,
    RandomRun,
    Replacements,
    Scheduler,
    ScheduleViolated,
    Splits,
)
from consensus_bench.checking.random_runs.faults import AnyFaults
from consensus_bench.contract import Replica
from consensus_bench.contract.registry import find_protocol, make_options

ROOT = Path(__file__).parents[2]

FAULT_PROFILES: dict[str, tuple[type[RandomRun[Any]], AnyFaults | None, Load | None]] = {
    "default": (Scheduler, None, None),
    "episodes": (Episodes, None, None),
    "splits": (Splits, None, None),
    "comebacks": (Comebacks, None, None),
    "replacements": (Replacements, None, None),
    "elections": (
        Scheduler,
        Faults(
            timer=0.03,
            early=1.0,
            late=0.02,
            crash=0.015,
            restart=0.1,
            sync=0.2,
            request=0.1,
            drop=0.0,
            duplicate=0.02,
            partition=0.01,
            steps=800,
        ),
        Load(commands=30, clients=4),
    ),
    "competing_leaders": (
        Scheduler,
        Faults(
            timer=0.1,
            early=0.8,
            late=0.15,
            crash=0.03,
            restart=0.1,
            crashed_at_most=3,
            sync=0.25,
            request=0.1,
            drop=0.0,
            duplicate=0.05,
            partition=0.01,
            heal=0.05,
            steps=600,
        ),
        Load(commands=30, clients=4),
    ),
    "recoveries": (Scheduler, Faults(timer=0.2, early=1.0, late=0.1, crash=0.01, sync=0.2, steps=600), Load()),
    "full_outages": (
        Scheduler,
        Faults(timer=0.15, early=0.7, late=0.1, crash=0.04, restart=0.04, crashed_at_most=3, sync=0.06, steps=400),
        Load(commands=8, keys=1, reads=0.1),
    ),
    "late_messages": (
        Scheduler,
        Faults(timer=0.2, early=1.0, late=0.15, crash=0.0, drop=0.03, duplicate=0.05, sync=0.2, steps=600),
        Load(),
    ),
    "reads": (Scheduler, Faults(timer=0.15, early=0.4, late=0.1, crash=0.01, request=0.1, sync=0.2), None),
    "admin_commands": (
        Scheduler,
        Faults(
            order=0.03, timer=0.04, early=0.3, crash=0.0, sync=0.2, request=0.08, drop=0.0, partition=0.0, heal=0.01
        ),
        Load(commands=40, clients=4),
    ),
}
"""The scheduler, fault rates and load of each kind of random run. None selects the scheduler's default."""
_ANY_PROTOCOL = [name for name in FAULT_PROFILES if name not in ("splits", "comebacks", "replacements")]
SEEDS = 300
"""The number of seeds to try for each fault profile."""
OUTDATED_MUTANT_ERRORS = (AttributeError, NameError, TypeError)
"""Errors that show a mutant to be out of date with the protocol's names or signatures. They do not count as kills."""


def name_of(mutant: type[Replica]) -> str:
    return f"{mutant.__module__}.{mutant.__name__}"


RANDOMIZED = [mutant for mutant in MUTANTS if not hasattr(mutant, "killed_by")]
DIRECTED = [mutant for mutant in MUTANTS if hasattr(mutant, "killed_by")]


def test_mutants_have_unique_names_and_docstrings() -> None:
    assert len(RANDOMIZED) >= 10
    assert len({name_of(mutant) for mutant in MUTANTS}) == len(MUTANTS)
    assert all(mutant.__doc__ for mutant in MUTANTS), "the docstring must state the bug"


@pytest.mark.parametrize("module", MODULES, ids=lambda module: module.__name__)
def test_former_names_still_load_the_mutants(module: Any) -> None:
    """Traces and results of earlier releases name a mutant as ``FILE.py:CLASS``."""
    current_names = {mutant.__name__ for mutant in module.MUTANTS}
    assert set(module.FORMER_NAMES.values()) <= current_names and current_names.isdisjoint(module.FORMER_NAMES)
    for former, current in module.FORMER_NAMES.items():
        assert find_protocol(f"{module.__file__}:{former}").__name__ == current


def test_settings_are_valid_for_the_declared_cluster_size() -> None:
    """``make_options`` raises if, for example, a quorum is larger than the cluster."""
    for mutant in MUTANTS:
        make_options(mutant, getattr(mutant, "settings", {}), getattr(mutant, "replicas", 3))


COSTLY = {
    "epaxos_recovery_mutants", "swift_raft_mutants", "AcceptsBelowItsPromise", "IgnoresPossibleFastCommit",
    "IgnoresUnknownDependencies", "IgnoresHigherSeqDependencies", "IgnoresPromises", "ProposesLowestBallotValue",
    "ServesDuringRecovery", "CommitsStaleAcceptedValue", "EPaxosRejoinsWithoutState",
}  # fmt: skip
"""The modules and mutants whose killing runs are too long for the fast tier."""


def is_costly(mutant: type[Replica]) -> bool:
    return getattr(mutant, "guards", "") == "liveness" or mutant.__module__ in COSTLY or mutant.__name__ in COSTLY


@pytest.mark.parametrize("mutant", [slow_if(is_costly(each), each) for each in RANDOMIZED], ids=name_of)
def test_a_mutant_is_caught_and_the_protocol_is_not(mutant: Any) -> None:
    size, settings = getattr(mutant, "replicas", 3), getattr(mutant, "settings", {})
    safe = {} if any(key.startswith("unsafe_") for key in settings) else settings
    profiles = [mutant.fault_profile] if hasattr(mutant, "fault_profile") else _ANY_PROTOCOL

    def attempt(candidate: tuple[str, int]) -> ScheduleViolated | None:
        fault_profile, seed = candidate
        style, faults, load = FAULT_PROFILES[fault_profile]
        run = partial(violation_in, seed=seed, size=size, style=style, faults=faults, load=load)
        if caught := run(mutant, settings=settings):
            assert not isinstance(caught.__cause__, OUTDATED_MUTANT_ERRORS), f"the mutant is out of date: {caught}"
            assert run(correct(mutant), settings=safe) is None
        return caught

    first_hit(name_of(mutant), attempt, ((fault_profile, seed) for seed in range(SEEDS) for fault_profile in profiles))


class CallsARemovedMethod(find_protocol("raft")):  # type: ignore[misc]
    __slots__ = ()

    def on_append_entries(self, ctx: Any, source: int, message: Any) -> None:
        self.method_of_an_earlier_version(ctx)


def test_a_mutant_that_only_crashes_is_not_caught() -> None:
    with pytest.raises(AssertionError, match="out of date"):
        test_a_mutant_is_caught_and_the_protocol_is_not(CallsARemovedMethod)


@cache
def compiled(file: str) -> CodeType:
    return compile((ROOT / file).read_text(encoding="utf-8"), ROOT / file, "exec")


def cases_of(test: Any) -> list[dict[str, Any]]:
    """Expand the ``parametrize`` marks of a test function into keyword arguments."""
    cases: list[dict[str, Any]] = [{}]
    for names, rows in (mark.args for mark in getattr(test, "pytestmark", []) if mark.name == "parametrize"):
        names = names.replace(",", " ").split() if isinstance(names, str) else names
        rows = [row.values if hasattr(row, "marks") else row if len(names) > 1 else [row] for row in rows]
        cases = [case | dict(zip(names, row, strict=True)) for case in cases for row in rows]
    return cases


def without_bug(mutant: Any) -> type[Replica]:
    """Return a correct protocol with the mutant's name and settings.

    It and its components are new subclasses, so a test that compares classes with ``is`` still treats it as the mutant.
    """
    protocol = correct(mutant)
    attributes = {name: getattr(mutant, name) for name in ("settings", "replicas", "guards") if hasattr(mutant, name)}
    for name, part in vars(mutant).items():
        if isinstance(part, type) and hasattr(protocol, name) and name != "options_type":
            attributes[name] = type(part.__name__, (getattr(protocol, name),), {"__slots__": ()})
    return type(mutant.__name__, (protocol,), {"__slots__": (), "__module__": __name__, **attributes})


@pytest.mark.slow
@pytest.mark.parametrize("mutant", DIRECTED, ids=name_of)
def test_a_directed_test_depends_on_the_bug(mutant: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    """A directed test asserts that its mutant misbehaves, so it must fail once the mutant's bug is fixed."""
    fixed = without_bug(mutant)
    file, _, name = mutant.killed_by.partition("::")
    monkeypatch.syspath_prepend((ROOT / file).parent)
    importlib.import_module(Path(file).stem)  # so that the modules it imports keep the real mutant
    find_protocol(f"{mutant.__module__}:{mutant.__name__}")  # may reload the module, which would undo the patch
    monkeypatch.setattr(sys.modules[mutant.__module__], mutant.__name__, fixed)
    namespace: dict[str, Any] = {"__name__": Path(file).stem, "__file__": str(ROOT / file)}
    exec(compiled(file), namespace)
    cases = cases_of(namespace[name])
    with pytest.raises((AssertionError, pytest.fail.Exception)):
        for case in [case for case in cases if fixed in case.values()] or cases:
            namespace[name](**case)
