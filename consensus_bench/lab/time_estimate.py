"""Says beforehand that an experiment will take minutes. It multiplies the tasks' weights by a timed sample."""

import math
from collections.abc import Sequence
from statistics import fmean
from time import perf_counter
from typing import Final

from msgspec.structs import replace

from consensus_bench.fast.loader import engine_name
from consensus_bench.lab.cpu_limit import pool_size
from consensus_bench.lab.lab import Lab, Notify
from consensus_bench.measure.execution import measure
from consensus_bench.measure.metrics.intervals import MIN_RUNS
from consensus_bench.measure.rates import leader_capacity
from consensus_bench.measure.run import Run
from consensus_bench.scenario.protocol_entry import ProtocolEntry
from consensus_bench.scenario.resolve import Setup
from consensus_bench.scenario.run_list import plan_run
from consensus_bench.scenario.scenario import Scenario

LONG_S: Final = 120
"""Work that takes this long is worth advice on how to shorten it."""
_SLOW_OPERATION_S: Final = 0.001
"""Work that is short even at this time per operation is not worth a sample."""
_SAMPLE_OPERATIONS: Final = 1000
_WITH_ANALYSIS: Final = 1.2
"""The tables and the report add about a fifth to the time of the runs."""


def announce_runs(lab: Lab, setup: Setup, likely: Sequence[Run] = ()) -> None:
    """Like ``announce``, for the lab's unfinished tasks and the ``likely`` further runs. Weights count operations."""
    if lab.notify is None:
        return
    jobs = setup.scenario.jobs
    stored = lab.store.closed()
    operations = [task.weight for task in (*lab.unfinished, *(run for run in likely if not stored.outcome(run)))]
    if _estimated_s(operations, _SLOW_OPERATION_S, jobs) < LONG_S:
        return

    _seconds_per_operation(setup, setup.entries[0], 20)  # so that imports do not distort the timings
    each_s = fmean(_seconds_per_operation(setup, entry, _SAMPLE_OPERATIONS) for entry in setup.entries)
    announce(lab.notify, operations, _WITH_ANALYSIS * each_s, jobs, _shorter_flags(setup.scenario))


def announce(notify: Notify, weights: Sequence[float], each_s: float, jobs: int, flags: Sequence[str]) -> None:
    """Give ``notify`` one line if tasks with these ``weights``, at ``each_s`` per unit, take long."""
    seconds = _estimated_s(weights, each_s, jobs)
    if notify is None or seconds < LONG_S:
        return

    remedies = [*flags, "`consensus-bench compile`"] if engine_name() == "simpy" else flags
    advice = f"; to shorten it, use {' or '.join(remedies)}" if remedies else ""
    notify(f"this takes {running_time(seconds, pool_size(jobs, len(weights)))}{advice}")


def running_time(seconds: float, processes: int) -> str:
    """Describe a running time, as in "about 3 minutes in 2 processes"."""
    workers = f"{processes} processes" if processes > 1 else "one process"
    return f"{_duration(seconds)} in {workers}"


def _duration(seconds: float) -> str:
    for unit, length in (("days", 86_400), ("hours", 3600), ("minutes", 60)):
        if seconds >= 2 * length:
            return f"about {seconds / length:.0f} {unit}"
    return f"about {seconds:.0f} s" if seconds >= 10 else "a few seconds"


def _estimated_s(weights: Sequence[float], each_s: float, jobs: int) -> float:
    if not weights:
        return 0.0
    return each_s * max(sum(weights) / pool_size(jobs, len(weights)), *weights)


def _seconds_per_operation(setup: Setup, entry: ProtocolEntry, operations: int) -> float:
    """Time a light open loop, without faults and user processes."""
    workload = setup.workload
    capacity = leader_capacity(setup.profile, len(setup.sites), workload.size_per_key, workload.key_count) or math.inf
    rate = min(_SAMPLE_OPERATIONS, capacity / 2)
    short = replace(setup.scenario, sweep_warmup=0.0, load_duration=operations / rate)
    run = plan_run(replace(setup, scenario=short), "load", entry, short.seeds[0], rate)

    started = perf_counter()
    measure(run)
    return (perf_counter() - started) / run.weight


def _shorter_flags(scenario: Scenario) -> list[str]:
    flags = []
    if scenario.load_rates or scenario.conflict_levels:
        flags.append("--no-sweeps")

    is_failover = scenario.command == "failover"
    fewest = MIN_RUNS if is_failover else 1
    if len(scenario.seeds) > fewest or (is_failover and scenario.precision):
        flags.append(f"--runs {fewest}")
    if not flags and scenario.command == "compare":
        flags.append("a shorter --duration")
    return flags
