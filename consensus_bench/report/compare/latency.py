"""The Latency section of a comparison report: latency by site, by phase, and over all sites."""

from __future__ import annotations

import math
from itertools import product
from typing import Final

from msgspec.structs import replace

from consensus_bench.experiments.metrics.availability import SITE_METRICS
from consensus_bench.experiments.metrics.definition import is_open_gap
from consensus_bench.experiments.runs.tables import COUNTING_FLOOR
from consensus_bench.report.common.caveats import infinite_labels
from consensus_bench.report.common.formatting import Places, percent
from consensus_bench.report.common.members import membership_changes
from consensus_bench.report.common.page import Section, Table, collapsed, number
from consensus_bench.report.common.roles import counting_notes
from consensus_bench.report.compare.significance import MIN_SAMPLES, differences, percentile
from consensus_bench.report.compare.stale_reads import labelled, staleness_tables
from consensus_bench.report.compare.summary import (
    by_site_and_protocol,
    conflict_sweeps,
    kinds_of,
    latency_name,
    overall,
    sites_of,
)
from consensus_bench.report.frames import Frame, Row, indexed_rows, records, split_by
from consensus_bench.report.load import ComparisonFolder, bounds_of_each_operation
from consensus_bench.report.memo import remembered

CAUSES: Final = {
    "network_ms": "network minimum",
    "queueing_ms": "queueing and disk",
    "slow_path_ms": "slow path",
    "dependencies_ms": "dependency wait",
}
UNATTRIBUTED: Final = {"unattributed_ms": "not attributed"}
"""Replaces queueing where that remainder also holds downtime, conflicts or an unknown propagation delay."""
BY_SITE: Final = ("latency_by_site", "Latency at each client site.")
NOTES: Final = (
    "Response time, or execution latency: from an operation's arrival until the client has its result. "
    "Commit latency omits the time between commit and execution. Each site counts by its share of the clients. "
    "A percentile is blank if there are too few samples, and 'unbounded' if it grows with the length of the run.",
    "Closed form: the propagation delay of a lone command on the protocol's fastest path. Network minimum: the same, "
    "but at most the measured latency. Lower bound: the smallest propagation delay possible for any protocol that "
    "must reach a majority. Local and lease reads need no majority.",
    "Queueing and disk: also includes CPU time and jitter. Slow path: the extra time to commit a command that missed "
    "the fast path. Dependency wait: the time from commit to execution. Not attributed: a remainder that may also hold "
    "distance, conflicts or downtime.",
)


def latency_section(run: ComparisonFolder) -> Section:
    """Build the Latency section. The run's summary must not be empty."""
    significance = differences(run)
    runs_by_kind = kinds_of(run)
    parts = runs_by_kind or [run]  # reads and writes apart, if the run has both

    section = Section("sites", "Latency", figures=[BY_SITE])
    figures = [
        ("distribution", "CDF and CCDF over all sites."),
        ("breakdown", "Median latency at each site, by phase."),
        ("breakdown_p99", "Tail latency at each site, by phase."),
    ]
    section.subsections = [Section("distribution", "Distribution and phases", figures=figures)]

    section.tables = [collapsed(table, "Percentiles") for table in (_all_sites(run), _by_site(run))]
    for part in runs_by_kind:
        heading = f"{part.operation_kind.capitalize()}s"
        section.tables.append(collapsed(_of_kind(part), heading))
    section.tables += [collapsed(table, "Staleness") for table in staleness_tables(run)]
    for part in parts:
        section.tables += _breakdowns(part)
    section.tables += [replace(table, collapsed="Significance") for table in significance.tables]

    section.notes = _notes(run)
    section.notes += [metric.meaning for metric in SITE_METRICS.values() if metric.meaning]
    section.notes += significance.text
    return section


def _notes(run: ComparisonFolder) -> list[str]:
    if not run.recorded.counts_replies:
        return [*NOTES]
    latency, minima, causes = NOTES
    floors = (
        "Clients that count replies have their own lower bound, a round trip to their nearest majority. Charts mark "
        "the lowest bound. The others assume that a client contacts one replica."
    )
    return [latency, f"{minima} {floors}", causes, *counting_notes(run.recorded)]


def has_commits(run: ComparisonFolder) -> bool:
    """Whether the operations are all writes. A read need not be committed, so it has no commit latency."""
    return run.operation_kind == "write" or not run.recorded.workload.reads


@remembered
def conflict_levels(run: ComparisonFolder) -> Frame:
    """Return ``conflict_sweeps`` with the latencies of the main runs where a level is only a shorter one of those.

    That is the scenario's own conflict rate, and every rate for a protocol that ignores keys. The scorecard's other
    rate gets its mean and, from enough operations, its p99. The original execution order has no longer runs, so it is
    left out at these two rates: a difference would only be one between the samples.
    """
    sweeps = conflict_sweeps(run).reset_index(drop=True)
    recorded = run.recorded
    is_disturbed = len(run.faults) or recorded.scenario.processes or recorded.settings.get("leader") == "none"
    if is_disturbed or recorded.workload.rate or not len(run.summary) or sweeps["seed"].nunique() > 1:
        return sweeps

    _copy_main_runs(run, sweeps)
    longer = [recorded.workload.conflict]
    if not run.operation_kind:
        _copy_hot_key_runs(run, sweeps)
        longer += [row["conflict_percent"] for row in records(run.workloads) if row["workload"] == "hot_key"]
    return sweeps[sweeps["protocol"].isin(run.protocols) | ~sweeps["conflict_percent"].isin(longer)]


def _copy_main_runs(run: ComparisonFolder, sweeps: Frame) -> None:
    """Overwrite the levels of ``sweeps`` that repeat the main runs."""
    columns = ["count", "mean_ms", "p50_ms", "p99_ms"]
    for (protocol, metric), rows in split_by(sweeps, ["protocol", "metric"]).items():
        if protocol not in run.protocols:
            continue
        ignores_keys = len(rows) > 1 and rows["mean_ms"].nunique() == 1
        is_main = rows["conflict_percent"].eq(run.recorded.workload.conflict) | ignores_keys
        main = overall(run, metric).loc[protocol, columns]
        if main.notna().all():
            sweeps.loc[rows.index[is_main], columns] = main.to_numpy(float)


def _copy_hot_key_runs(run: ComparisonFolder, sweeps: Frame) -> None:
    """Overwrite the level of ``sweeps`` that repeats the scorecard's runs at its other conflict rate."""
    for row in records(run.workloads):
        if row["workload"] != "hot_key" or row["seed"] != "ALL":
            continue
        is_same = sweeps["protocol"].eq(row["protocol"]) & sweeps["conflict_percent"].eq(row["conflict_percent"])
        is_same &= sweeps["metric"].eq("execute")
        sweeps.loc[is_same, "mean_ms"] = row["sites_mean_ms"]
        if row.get("count", 0) >= MIN_SAMPLES["p99_ms"]:
            sweeps.loc[is_same, ["count", "p99_ms"]] = [row["count"], row["sites_p99_ms"]]


@remembered
def breakdown_at(run: ComparisonFolder, name: str) -> Frame:
    """The rows of the breakdown for "p50" or "p99" that have enough samples.

    There are none if the membership changed, because the network minimum assumes the first members.
    """
    rows = run.breakdown.iloc[:0] if len(membership_changes(run)) else run.breakdown
    has_enough_samples = rows["count"] >= MIN_SAMPLES.get(f"{name}_ms", 0)
    rows = rows[(rows["percentile"] == name) & has_enough_samples]

    without_bound: list[str] = []
    if len(rows):
        bounds = bounds_of_each_operation(run)
        without_bound = [*bounds.loc[bounds["bound_ms"].isna(), "protocol"]]
    is_disturbed = len(run.faults) > 0 or bool(run.recorded.scenario.processes)
    # At such a site, the closed form may be that of the slow path, and no fast operation shows what that path costs.
    is_all_slow = rows["protocol"].isin(run.recorded.counts_replies) & rows["slow_share"].eq(1)
    is_mixed = rows["protocol"].isin([*without_bound, *_with_hidden_waits(run)]) | is_disturbed

    remainder = rows["queueing_ms"] + rows["slow_path_ms"].where(is_all_slow, 0)
    return rows.assign(
        queueing_ms=remainder.mask(is_mixed),
        slow_path_ms=rows["slow_path_ms"].mask(is_all_slow),
        unattributed_ms=remainder.where(is_mixed),
    )


def _with_hidden_waits(run: ComparisonFolder) -> list[str]:
    """Return the protocols whose operations can wait for conflicts or distant replicas without recording it.

    A quorum read waits for the writes in flight. A client that counts replies may need those of farther replicas.
    """
    recorded = run.recorded
    by_quorum = [name for name in run.protocols if recorded.options_of(name).get("reads") == "quorum"]
    return [*recorded.counts_replies, *([] if has_commits(run) else by_quorum)]


def _breakdowns(run: ComparisonFolder) -> list[Table]:
    places = Places(run.recorded)
    tables = []
    for name in ("p50", "p99"):
        found = breakdown_at(run, name)
        rows = []
        causes = {column: label for column, label in (CAUSES | UNATTRIBUTED).items() if found[column].count()}
        for r in records(found):
            parts = [number(r[column]) for column in ("total_ms", *causes)]
            rows.append([places.both(r["site"]), r["protocol"], *parts, f"{r['slow_share']:.2%}"])
        columns = ["site", "protocol", name, *causes.values(), "slow ops"]
        caption = (
            f"Breakdown of {name} {latency_name(run).lower()}, ms. Slow ops: the share of operations on the slow path."
        )
        if rows:
            tables.append(
                Table(caption, columns, rows, 2, grouped=True, collapsed="By phase", data_file="operations.parquet")
            )
    return tables


def _of_kind(run: ComparisonFolder) -> Table:
    """Tabulate the latency of the reads or the writes, by site and for all sites."""
    found = by_site_and_protocol(sites_of(run))
    found |= {("ALL", protocol): {**row} for protocol, row in indexed_rows(overall(run)).items() if row["count"] >= 0}
    places = Places(run.recorded)
    labels = infinite_labels(run)
    names = {"mean_ms": "mean ms", "p50_ms": "p50 ms", "p99_ms": "p99 ms", "p999_ms": "p99.9 ms"}
    rows = []
    for site, protocol in product(("ALL", *run.client_sites), run.protocols):
        if r := found.get((site, protocol)):
            where = "All sites" if site == "ALL" else places.both(site)
            latencies = [percentile(r, name, labels[protocol]) for name in names]
            rows.append([where, labelled(run, protocol), number(r["count"], 0), *latencies])
    columns = ["site", "protocol", f"{run.operation_kind}s", *names.values()]
    return Table(f"{latency_name(run)} by site.", columns, rows, texts=2, grouped=True, data_file="summary.csv")


def _by_site(run: ComparisonFolder) -> Table:
    found = by_site_and_protocol(sites_of(run))
    bounds = by_site_and_protocol(run.bounds[run.bounds["metric"] == "execute"])
    places = Places(run.recorded)
    labels = infinite_labels(run)
    rows = []
    minima = {} if len(membership_changes(run)) else {"bound_ms": "closed form ms", "floor_ms": "lower bound ms"}
    if minima and (counting := run.recorded.counts_replies):
        minima[COUNTING_FLOOR] = "lower bound, counted replies ms"
        bounds |= {key: row | {"floor_ms": math.nan} for key, row in bounds.items() if row["protocol"] in counting}
    for site, protocol in product(run.client_sites, run.protocols):
        if r := found.get((site, protocol)):
            latencies = [percentile(r, name, labels[protocol]) for name in ("mean_ms", "p50_ms", "p99_ms")]
            least = [number(bounds[site, protocol][name]) for name in minima]
            rows.append(
                [places.both(site), protocol, *_site_metrics(r), *latencies, *least, number(r["throughput_ops"])]
            )
    columns = ["site", "protocol", *_headings(), "mean ms", "p50 ms", "p99 ms", *minima.values(), "ops/s"]
    return Table("Execution latency by site.", columns, rows, texts=2, grouped=True, data_file="summary.csv")


def _all_sites(run: ComparisonFolder) -> Table:
    names = {"sites_mean_ms": "mean ms", "p50_ms": "p50 ms", "p99_ms": "p99 ms", "p999_ms": "p99.9 ms"}
    labels = infinite_labels(run)
    rows = [
        [p, *_site_metrics(r), *(percentile(r, name, labels[p]) for name in names), number(r["throughput_ops"], 0)]
        for p, r in indexed_rows(overall(run)).items()
    ]
    caption = "Execution latency of all sites, and their throughput at this load."
    return Table(caption, ["protocol", *_headings(), *names.values(), "ops/s"], rows)


def _headings() -> list[str]:
    return [metric.heading for metric in SITE_METRICS.values() if metric.heading]


def _site_metrics(row: Row) -> list[str]:
    return [_site_metric(row, name) for name, metric in SITE_METRICS.items() if metric.heading]


def _site_metric(row: Row, name: str) -> str:
    if name.endswith("_share"):
        return percent(row[name])
    text = number(row[name], 0)
    return f"≥ {text}" if is_open_gap(dict(row), name) else text
