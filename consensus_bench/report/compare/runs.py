"""Joins a comparison's summary with what its other tables say about each run, as a study stores it."""

import math
from typing import Final

from consensus_bench.measure.metrics.plausibility import BELOW_BOUND_COLUMN
from consensus_bench.measure.metrics.treatment import load_start_s
from consensus_bench.report.common.outcomes.caveats import TOO_SHORT
from consensus_bench.report.common.outcomes.verdicts import injected_rows
from consensus_bench.report.common.setup.groups import has_several_groups, longest_waits_ms
from consensus_bench.report.compare.samples.too_fast import too_fast
from consensus_bench.report.comparison_folder import ComparisonFolder
from consensus_bench.report.frames import Frame, Series
from consensus_bench.report.memo import remembered
from consensus_bench.report.topics.latency_runs import LatencyRuns
from consensus_bench.simulation.faults.parsing import fault_line, parse_fault

_SITE_OF_RUN: Final = ["protocol", "seed", "site"]


@remembered
def latency_runs(run: ComparisonFolder) -> LatencyRuns:
    """Return the runs of the scenario's own workload. The summary must not be empty."""
    rows = run.summary.merge(run.outages[[*_SITE_OF_RUN, "outage_ms"]], how="left", on=_SITE_OF_RUN)
    rows[BELOW_BOUND_COLUMN] = rows["protocol"].isin(too_fast(run))
    rows["leader_changes"] = rows["protocol"].map(scorecard_column(run, "leader_changes"))
    rows["cause"] = rows["protocol"].map(scorecard_column(run, "cause"))
    rows["falls_behind"] = _falls_behind(run, rows)
    if "caught_up" in run.resources:
        rows = rows.join(_slowest_returns(run), on="protocol")
    if len(run.faults):
        rows["injected_faults"] = _injected_faults(run, rows)
    if has_several_groups(run.recorded):
        has_waits = len(run.operations) > 0
        rows["longest_wait_ms"] = rows["protocol"].map(longest_waits_ms(run.operations)) if has_waits else math.nan
    return LatencyRuns(rows, run.recorded)


def scorecard_column(run: ComparisonFolder, name: str) -> Series:
    """Return a column of ``scorecard.csv`` by protocol. It is NaN if the folder lacks it."""
    return run.by_protocol(run.scorecard.reindex(columns=["protocol", name]))[name]


def _falls_behind(run: ComparisonFolder, rows: Frame) -> list[bool]:
    replicas = run.resources.reindex(columns=["protocol", "site", "falls_behind"]).query("falls_behind == 1")
    behind = {*zip(replicas["protocol"], replicas["site"], strict=True)}
    return [key in behind for key in zip(rows["protocol"], rows["site"], strict=True)]


def _slowest_returns(run: ComparisonFolder) -> Frame:
    """Return the worst values of any seed and replica, by protocol."""
    worst = {"catch_up_ms": "max", "caught_up": "min", "copies": "max", "complete_copies": "max"}
    return run.resources.groupby("protocol").agg(worst).astype(float)


def _injected_faults(run: ComparisonFolder, rows: Frame) -> list[str]:
    """Faults that the scenario does not list count by their kind."""
    scenario = run.recorded.scenario
    workload = run.recorded.workload
    listed = [fault_line(parse_fault(fault)) for fault in scenario.faults]
    faults = injected_rows(run.faults, load_start_s(workload.keys, workload.rate, scenario.warmup))
    faults = faults.assign(fault=faults["fault"].where(faults["fault"].isin(listed), faults["kind"]))
    by_run = faults.groupby(["protocol", "seed"])["fault"].agg("; ".join).to_dict()
    return [by_run.get(key, "") for key in zip(rows["protocol"], rows["seed"], strict=True)]


def infinite_label(run: ComparisonFolder, protocol: str) -> str:
    """Return the words for an infinite latency."""
    return TOO_SHORT if protocol in latency_runs(getattr(run, "whole", run)).too_short else "unbounded"
