"""The Latency section of a comparison report: latency by site, by cause, and over all sites.

Each table says whether its means are over operations or over sites: a closed loop completes more operations at fast
sites, so a mean over operations favours them.
"""

from __future__ import annotations

from itertools import product
from typing import Final

from consensus_bench.experiments.metrics.availability import SITE_METRICS
from consensus_bench.report.common.caveats import coordinated_omission, infinite_labels, offered_load
from consensus_bench.report.common.formatting import Places, display_name, joined, percent
from consensus_bench.report.common.page import Section, Table, number
from consensus_bench.report.compare.significance import MIN_SAMPLES, differences, percentile, speedup_summaries
from consensus_bench.report.compare.stale_reads import labelled, stale_note, staleness_tables
from consensus_bench.report.compare.summary import (
    by_site_and_protocol,
    kinds_of,
    latency_name,
    overall,
    sites_of,
    with_kind,
)
from consensus_bench.report.frames import Frame, Row, indexed_rows, records
from consensus_bench.report.load import Run

CAUSES: Final = {
    "network_ms": "network minimum",
    "queueing_ms": "queueing and disk",
    "slow_path_ms": "slow path",
    "dependencies_ms": "dependency wait",
}
NOTES: Final = (
    "Execution latency: from an operation's arrival until the client has its result. Commit latency omits the time "
    "between commit and execution. A percentile is blank if there are too few samples, and 'unbounded' if it grows "
    "with the length of the run.",
    "Network minimum (closed form): the propagation delay of the protocol's fastest path. Lower bound: the smallest "
    "propagation delay possible for any protocol that must reach a majority.",
    "Queueing and disk: also includes CPU time and jitter. Slow path: the extra time to commit a command that missed "
    "the fast path. Dependency wait: the time from commit to execution.",
)


def latency_section(run: Run) -> Section:
    """Build the Latency section. The run's summary must not be empty."""
    significance = differences(run)
    figures = [
        ("breakdown", "Median latency by cause."),
        ("breakdown_p99", "Tail latency by cause."),
        ("distribution", "Latency distribution over operations, and its tail."),
    ]
    notes = [*NOTES, *(metric.meaning for metric in SITE_METRICS.values() if metric.meaning)]
    kinds = kinds_of(run)
    breakdowns = [table for part in kinds or [run] for table in _breakdowns(part)]
    tables = [
        _all_sites(run),
        *map(_of_kind, kinds),
        *staleness_tables(run),
        _by_site(run),
        *breakdowns,
        *significance.tables,
    ]
    text = [f"{ranking}." for ranking in speedup_summaries(run)] + stale_note(run)
    text += coordinated_omission(run.recorded.settings, injected=len(run.faults) > 0)
    return Section(
        "sites",
        "Latency",
        text + _breakdown_caveats(run),
        tables,
        figures,
        notes=notes + offered_load(run) + significance.text,
    )


def _breakdown_caveats(run: Run) -> list[str]:
    """Return notes on where this run's breakdown is inexact, such as downtime that it counts as queueing."""
    text = ["The latency breakdown counts downtime, retries and rerouting as queueing."] if len(run.faults) else []
    if run.recorded.scenario.processes:
        text.append("The network minimum and the lower bound ignore any link latency that a user process changed.")
    if len(unknown := run.bounds.loc[run.bounds["bound_ms"].isna(), "protocol"].unique()):
        names = joined(map(display_name, unknown))
        text.append(f"No closed form for {names}: propagation delay above the lower bound counts as queueing.")
    return text


def breakdown_at(run: Run, name: str) -> Frame:
    """The rows of the breakdown for "p50" or "p99" that have enough samples."""
    rows = run.breakdown
    return rows[(rows["percentile"] == name) & (rows["count"] >= MIN_SAMPLES.get(f"{name}_ms", 0))]


def _breakdowns(run: Run) -> list[Table]:
    places, tables = Places(run.recorded), []
    for name in ("p50", "p99"):
        rows = []
        for r in records(breakdown_at(run, name)):
            parts = [number(r[column]) for column in ("total_ms", *CAUSES)]
            rows.append([places.both(r["site"]), r["protocol"], *parts, f"{r['slow_share']:.2%}"])
        columns = ["site", "protocol", name, *CAUSES.values(), "slow ops"]
        caption = (
            f"Breakdown of {name} {latency_name(run).lower()}, ms. Slow ops: the share of operations on the slow path."
        )
        label = with_kind(run, f"Breakdown of {name}")
        if rows:
            tables.append(Table(caption, columns, rows, 2, grouped=True, collapsed=label))
    return tables


def _of_kind(run: Run) -> Table:
    """Tabulate the latency of the reads or the writes, by site and for all sites."""
    found = by_site_and_protocol(run.summary.query("seed == 'ALL' and metric == 'execute'"))
    places, labels = Places(run.recorded), infinite_labels(run)
    names = {"mean_ms": "mean ms", "p50_ms": "p50 ms", "p99_ms": "p99 ms", "p999_ms": "p99.9 ms"}
    rows = []
    for site, protocol in product(("ALL", *run.client_sites), run.protocols):
        if r := found.get((site, protocol)):
            where = "All sites, unweighted" if site == "ALL" else places.both(site)
            latencies = [percentile(r, name, labels[protocol]) for name in names]
            rows.append([where, labelled(run, protocol), number(r["count"], 0), *latencies])
    columns = ["site", "protocol", f"{run.operation_kind}s", *names.values()]
    caption = f"{latency_name(run)} by site. Each mean is taken over operations."
    footnote = "Blank: too few operations for that percentile." if any("" in row for row in rows) else ""
    return Table(caption, columns, rows, texts=2, grouped=True, footnote=footnote)


def _by_site(run: Run) -> Table:
    found = by_site_and_protocol(sites_of(run))
    bounds = by_site_and_protocol(run.bounds[run.bounds["metric"] == "execute"])
    places, labels, rows = Places(run.recorded), infinite_labels(run), []
    for site, protocol in product(run.client_sites, run.protocols):
        if r := found.get((site, protocol)):
            latencies = [percentile(r, name, labels[protocol]) for name in ("mean_ms", "p50_ms", "p99_ms")]
            least = [number(bounds[site, protocol][name]) for name in ("bound_ms", "floor_ms")]
            rows.append(
                [places.both(site), protocol, *_site_metrics(r), *latencies, *least, number(r["throughput_ops"])]
            )
    columns = ["site", "protocol", *_headings(), "mean ms", "p50 ms", "p99 ms", "closed form ms", "lower bound ms"]
    caption = "Execution latency by site. Each mean is taken over operations."
    modes = {options.get("reads") for options in run.recorded.options.values()}
    footnote = ""
    if run.recorded.workload.reads and modes & {"local", "lease"}:
        footnote = "The closed form and the lower bound apply to writes; local and lease reads need no quorum."
    return Table(caption, [*columns, "ops/s"], rows, texts=2, grouped=True, footnote=footnote)


def _all_sites(run: Run) -> Table:
    names = {
        "sites_mean_ms": "mean over sites ms", "p50_ms": "p50 ms", "p99_ms": "p99 ms", "p999_ms": "p99.9 ms",
        "mean_ms": "mean ms",
    }  # fmt: skip
    labels = infinite_labels(run)
    rows = [
        [p, *_site_metrics(r), *(percentile(r, name, labels[p]) for name in names), number(r["throughput_ops"], 0)]
        for p, r in indexed_rows(overall(run)).items()
    ]
    caption = "Execution latency of all sites. Statistics are over operations, except for the mean over sites."
    if len(run.scorecard_samples):
        caption += " The scorecard's percentiles can differ, because they weight each site by its configured share."
    return Table(caption, ["protocol", *_headings(), *names.values(), "ops/s"], rows)


def _headings() -> list[str]:
    return [metric.heading for metric in SITE_METRICS.values() if metric.heading]


def _site_metrics(row: Row) -> list[str]:
    shown = [name for name, metric in SITE_METRICS.items() if metric.heading]
    return [percent(row[name]) if name.endswith("_share") else number(row[name], 0) for name in shown]
