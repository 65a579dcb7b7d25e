"""Declares the tables of each kind of run for type checkers. The readers in ``report`` supply them on first use."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from matplotlib.figure import Figure
    from pandas import DataFrame


class ThroughputTables:
    """The tables of a search for the maximum throughput."""

    __slots__ = ()
    protocols: list[str]
    """The protocols' labels."""
    client_sites: list[str]
    """The sites that have clients."""
    throughput: DataFrame
    """A row per protocol, with the maximum that ``throughput`` measured. It is empty in a comparison."""
    capacity: DataFrame
    """A row per search for the maximum throughput."""
    probes: DataFrame
    """A row per run of those searches."""
    load: DataFrame
    """Latency and throughput by offered load."""
    checks: DataFrame
    """Verdicts by protocol, seed, purpose of the run and property."""


class ComparisonTables(ThroughputTables):
    """The tables of a comparison."""

    __slots__ = ()
    scorecard: DataFrame
    """A row per protocol, with its latency, maximum throughput and downtime."""
    summary: DataFrame
    """Latency and throughput by protocol, seed, site and metric. Rows marked "ALL" pool all seeds or all sites."""
    operations: DataFrame
    """A row per client operation, with times in ns."""
    breakdown: DataFrame
    """The p50 and p99 of latency by site and protocol, split by cause."""
    timeline: DataFrame
    """Completed operations by protocol, seed, site and simulated second."""
    conflict: DataFrame
    """Latency and fast-path share by conflict rate."""
    costs: DataFrame
    """Messages, bytes and fsyncs per committed command."""
    resources: DataFrame
    """The utilization of each replica's CPU, NIC and disk."""
    bounds: DataFrame
    """Latency computed from network delays alone."""
    faults: DataFrame
    """The injected faults."""
    crash: DataFrame
    """Downtime and latency around a leader crash, by protocol, seed and site."""
    crash_timeline: DataFrame
    """Throughput over time around that crash."""
    metrics: DataFrame
    """The samples that user processes recorded."""


class FailoverTables:
    """The tables of a failover experiment."""

    __slots__ = ()
    protocols: list[str]
    """The protocols' labels."""
    sites: list[str]
    """The sites that have clients."""
    faults: list[str]
    """The faults that had an effect."""
    summary: DataFrame
    """Quantiles of detection time, election time, downtime and recovery time over the trials."""
    failover: DataFrame
    """Those times by trial and site."""
    outages: DataFrame
    """Latency, throughput and delayed operations around the outage, by trial and site."""
    trials: DataFrame
    """The columns of both ``failover`` and ``outages``."""
    timeline: DataFrame
    """Operations completed in each second."""
    injected: DataFrame
    """The injected faults with their actual targets and times."""


class AnyRun(ComparisonTables, FailoverTables):
    """The static type of a folder whose kind is not stated. It has the tables of every kind, so that a type checker
    rejects only names that no run has."""

    folder: Path
    manifest: dict[str, Any]
    faults: Any
    results: DataFrame
    runs: DataFrame
    values: DataFrame
    deployments: DataFrame
    elect_ms: list[float | None]
    figure: Callable[..., Figure]
