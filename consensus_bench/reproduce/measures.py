"""Simulates one case of a published experiment, and computes the quantities that the publication reports."""

import math
from collections.abc import Callable
from statistics import fmean, median_low
from typing import Final

import msgspec
import numpy as np

from consensus_bench.contract import PropertyViolated
from consensus_bench.experiments.elections import run as elections
from consensus_bench.experiments.failover.trial import trials
from consensus_bench.folder import elections as election_tables
from consensus_bench.measure.execution import measure
from consensus_bench.measure.impact import ALL
from consensus_bench.measure.metrics import latency
from consensus_bench.measure.metrics.availability import response_gaps
from consensus_bench.measure.metrics.downtime import downtime_of
from consensus_bench.measure.metrics.latency import NS_PER_MS, NS_PER_S
from consensus_bench.measure.metrics.weighted import WEIGHTED, weighted_over_runs
from consensus_bench.measure.operations import Operations, Window, window_of
from consensus_bench.measure.outcome import FaultImpact, Outcome
from consensus_bench.measure.run import Stopped
from consensus_bench.measure.trial import run_trial
from consensus_bench.reproduce.cases import Task
from consensus_bench.scenario.election_setup import Prepared
from consensus_bench.scenario.resolve import Setup
from consensus_bench.scenario.run_list import plan

MAX_OUTAGE_NS: Final = NS_PER_S
"""A run counts as available if every outage in its measured interval is shorter. A longer one is a stall."""


class Simulated(msgspec.Struct, frozen=True, omit_defaults=True):
    """The simulated values of a case, by quantity.

    Undefined and unbounded values are omitted. If a safety check failed, ``violation`` describes it and ``values`` is
    empty.
    """

    values: dict[str, float] = {}
    violation: str = ""


def simulate(task: Task, stop: Callable[[], bool]) -> Simulated:
    """Run every seed of a case. Raises ``Stopped`` once ``stop`` returns true."""
    try:
        if isinstance(task.settings, Setup):
            values = (_failover if task.kind == "failover" else _compare)(task, task.settings, stop)
        else:
            values = _elections(task, task.settings, stop)
    except PropertyViolated as violation:
        return Simulated(violation=str(violation))
    return Simulated({name: round(v, 6) for name, v in values.items() if v is not None and math.isfinite(v)})


def _check(result: Outcome, seed: int) -> None:
    for check in result.checks:
        if check.verdict == "violated":
            raise PropertyViolated(check.property, f"seed {seed}: {check.detail}")


def _compare(task: Task, setup: Setup, stop: Callable[[], bool]) -> dict[str, float | None]:
    runs = plan(setup)
    tables = []
    for run in runs:
        result = measure(run, stop)
        _check(result, run.seed)
        tables.append(result.operations)
    window = window_of(runs[0].settings)
    values = {}
    for quantity, (name, site) in task.quantities.items():
        selected = tables if site is None else [operations.at_site(site) for operations in tables]
        if name in WEIGHTED and site is None:
            values[quantity] = weighted_over_runs([(operations, window) for operations in tables], setup.shares).get(
                name
            )
        else:
            values[quantity] = _from_operations(name, selected, window, task.operations_per_client)
    return values


def _from_operations(name: str, tables: list[Operations], window: Window, per_client: int) -> float | None:
    """Compute the measure ``name`` from ``tables``, which hold the operations of one seed each.

    If ``per_client`` is not 0, latency and the fast-path share count only that many initial operations of each client.
    """
    if name == "throughput_ops":
        return fmean(operations.throughput(window) for operations in tables)
    if name == "available":
        return float(median_low(_is_available(operations, window) for operations in tables))
    if per_client:
        tables = [operations[operations.sequence <= per_client] for operations in tables]
        if any(len(operations) < per_client * len(np.unique(operations.client)) for operations in tables):
            return None  # the run ended before the slowest client had issued ``per_client`` operations
    if name == "fast_path_percent":
        share = Operations.joined(tables).measured(window).fast_share
        return None if share is None else 100 * share
    subject, _, statistic = name.partition("_")
    if subject in ("read", "write"):
        tables = [operations.of_kind(subject) for operations in tables]
    samples = [
        latency.latency_samples(operations, window, "commit" if subject == "commit" else "execute")
        for operations in tables
    ]
    value: float | None = getattr(latency.summarise(latency.pooled(samples)), statistic)
    return value


def _is_available(operations: Operations, window: Window) -> bool:
    begin, end = response_gaps(operations, window)
    return operations.throughput(window) > 0 and bool((end - begin < MAX_OUTAGE_NS).all())


def _failover(task: Task, setup: Setup, stop: Callable[[], bool]) -> dict[str, float | None]:
    costs = []
    for trial in trials(setup):
        result = run_trial(trial, stop)
        _check(result, trial.seed)
        if result.impact is not None:  # otherwise the fault had no effect
            costs.append(result.impact)
    return {
        quantity: _over_trials(name, ALL if site is None else setup.client_sites[site], costs)
        for quantity, (name, site) in task.quantities.items()
        if costs
    }


def _over_trials(name: str, site: str, costs: list[FaultImpact]) -> float | None:
    """If about half of the trials stall, the median of all is a coin toss. The stalls' share and length are stable."""
    times_ms = [_from_trial(name, site, cost) for cost in costs]
    stalls_ms = [ms for ms in times_ms if ms >= MAX_OUTAGE_NS / NS_PER_MS]
    if name == "stalled_percent":
        return 100 * len(stalls_ms) / len(times_ms)
    if name == "stall_ms":
        return median_low(stalls_ms) if stalls_ms else None
    return median_low(times_ms)


def _from_trial(name: str, site: str, cost: FaultImpact) -> float:
    """Return a trial's time until the first commit under a new leader ("recovery_ms") or its downtime, in ms. Return
    infinity if there was no such commit, or if the outage lasted until the end of the run."""
    if name == "recovery_ms":
        return math.inf if cost.elect_ms is None else cost.elect_ms
    outage = cost.outages[site]
    return downtime_of(outage) if outage.ongoing or outage.unavailable_ms is None else outage.unavailable_ms


def _elections(task: Task, prepared: Prepared, stop: Callable[[], bool]) -> dict[str, float | None]:
    times_ms = []
    for number in range(prepared.trials):
        if stop():
            raise Stopped
        time_ns = elections.elect_ns(prepared, number)
        times_ms.append(None if time_ns is None else time_ns / NS_PER_MS)
    summary = {f"election_{name.replace('.', '')}_ms": ms for name, ms in election_tables.summary(times_ms).items()}
    return {quantity: summary[quantity] for quantity in task.quantities}
