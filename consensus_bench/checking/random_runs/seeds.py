"""Runs a protocol under many random schedules."""

from collections.abc import Iterable, Mapping
from typing import Any

from consensus_bench.checking.harness.observer import Summary
from consensus_bench.checking.random_runs.faults import AnyFaults, Load
from consensus_bench.checking.random_runs.random_run import RandomRun
from consensus_bench.checking.random_runs.scheduler import Scheduler
from consensus_bench.contract import Replica
from consensus_bench.contract.registry import find_protocol, make_options


def run_seeds(
    protocol: str | type[Replica],
    seeds: Iterable[int],
    *,
    size: int = 3,
    settings: Mapping[str, Any] | None = None,
    style: type[RandomRun[Any]] = Scheduler,
    faults: AnyFaults | None = None,
    load: Load | None = None,
    **more: Any,
) -> Summary:
    """Run every seed and return the total event counts, or raise ``ScheduleViolated`` at the first violation.

    ``protocol`` is a class, a registered name or ``path/to/file.py:ClassName``, and ``settings`` are its options.
    ``style`` is the class that generates the schedule, ``Scheduler``, ``Episodes`` or ``Splits``. Its constructor
    receives ``faults``, ``load`` and ``more``. Without ``faults``, the fault probabilities are drawn for each seed.
    """
    found = find_protocol(protocol) if isinstance(protocol, str) else protocol
    options = make_options(found, dict(settings or {}), size)
    total = Summary()
    for seed in seeds:
        total.runs += 1
        total.add(style(found, options, size, seed, faults=faults, load=load, **more).run())
    return total
