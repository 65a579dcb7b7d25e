"""The scorecard that opens a comparison's output: one table and at most three sentences."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final

from consensus_bench.experiments.metrics.latency import rounded
from consensus_bench.report.common.caveats import (
    FULL_AVAILABILITY,
    OUTAGE_MS,
    TOO_SHORT,
    coordinated_omission,
    infinite_labels,
    peak,
    too_short_for,
)
from consensus_bench.report.common.checks import alerts, safety
from consensus_bench.report.common.formatting import Places, display_name, joined, percent, plural
from consensus_bench.report.common.impact import downtime
from consensus_bench.report.common.page import MISSING, Section, Table, number
from consensus_bench.report.compare.capacity import (
    bottleneck,
    estimate,
    forwarded_note,
    has_estimates,
    sensitivity,
    sweep_bottleneck,
)
from consensus_bench.report.compare.recovery import HEADING, recovery_notes, recovery_rows
from consensus_bench.report.compare.significance import MAX_AVAILABILITY_GAP, MIN_SAMPLES
from consensus_bench.report.compare.summary import overall, rank_with_ties, sites_of
from consensus_bench.report.load import Frame, Run

MAX_SENTENCES: Final = 3
_MAX_LISTED: Final = 7
SIMILAR: Final = 0.1
"""Throughput estimates within this relative difference count as a tie."""


def summary(run: Run) -> Section:
    """Build the opening section of the report."""
    figures = [
        ("latency_by_site", "Latency by site."),
        ("load", "Latency against throughput (unbatched unless batch_size is set). Open markers: saturated."),
        ("crash", "Throughput around a leader crash. With closed-loop clients, throughput falls as latency rises."),
    ]
    if len(run.faults):
        figures.insert(0, ("timeline", "Throughput over time. Shaded: injected faults."))
    return Section("answer", "Scorecard", sentences(run), figures=figures, headline=[scorecard(run)])


def scorecard(run: Run) -> Table:
    """Build the table, with one column per protocol. Metrics that were not measured are omitted."""
    rows = {**_availability(run), **_latency(run)} if len(run.summary) else {}
    rows |= {**_throughput(run), **recovery_rows(run), "Safety checks": [safety(run, name) for name in run.protocols]}
    footnotes = ["~ marks an estimate"] if has_estimates(run) else []
    footnotes += [*_seed_note(run), *forwarded_note(run), *recovery_notes(run)]
    if len(run.summary) and (overall(run)["count"] < MIN_SAMPLES["p99_ms"]).any():
        footnotes.append(f"p99 is based on fewer than {MIN_SAMPLES['p99_ms']:,} operations")
    if run.replayed and (has_estimates(run) or len(run.crash)):
        footnotes.append("throughput and failover use the trace's operations, not its timing")
    if coordinated_omission(run.manifest["scenario"], injected=len(run.faults) > 0):
        footnotes.append("closed-loop latency understates outages")
    cells = [[name, *(cell or ("" if name == HEADING else MISSING) for cell in row)] for name, row in rows.items()]
    return Table(_conditions(run), ["", *map(display_name, run.protocols)], cells, footnote="; ".join(footnotes))


def _conditions(run: Run) -> str:
    """State the sites, leader, load, conflict rate and hardware in one line."""
    manifest, places = run.manifest, Places(run.manifest)
    workload, sites = manifest["workload"], manifest["sites"]
    leaders = dict.fromkeys(places.city(site) for site in manifest["leaders"].values() if site)
    where = f"Replicas in {_listed(sites, places)}"
    if set(run.client_sites) != set(sites):
        where += f"; clients in {_listed(run.client_sites, places)}"
    load = f"{workload['rate']:,g} ops/s" if workload["rate"] else f"{plural(workload['clients'], 'client')} per site"
    keys = f"{workload['conflict']:g} % conflicts" if workload["keys"] == "conflict" else f"workload {workload['name']}"
    route = manifest["scenario"].get("route")
    parts = [
        where,
        f"leader in {joined(leaders)}" if leaders else "no fixed leader",
        "a replayed trace" if run.replayed else load,
        keys,
        *([f"route {route}"] if route else []),
        f"hardware {manifest['profile']['name']}",
    ]
    return "; ".join(parts)


def _listed(sites: Sequence[str], places: Places) -> str:
    return joined(map(places.city, sites)) if len(sites) <= _MAX_LISTED else plural(len(sites), "site")


def degraded(run: Run) -> bool:
    """Whether to show availability next to latency: the run had faults, or slow or missing responses."""
    sites = sites_of(run)
    affected = (
        (sites["in_time_share"] < FULL_AVAILABILITY) | (sites["silence_ms"] >= OUTAGE_MS) | (sites["unanswered"] > 0)
    )
    return bool(len(run.faults) or run.manifest["scenario"].get("faults") or affected.any())


def _availability(run: Run) -> dict[str, list[str]]:
    if not degraded(run):
        return {}
    table, worst = overall(run), sites_of(run).groupby("protocol")["silence_ms"].max().reindex(run.protocols)
    rows = {
        "Availability (responses within 1 s)": [*map(percent, table["in_time_share"])],
        "Longest gap in responses (s)": [*map(downtime, table["silence_ms"])],
        "  at any one client site (s)": [*map(downtime, worst)],
    }
    counts = {"unanswered": "Operations without a response", "given_up": "Abandoned operations"}
    return rows | {name: [number(n, 0) for n in table[key]] for key, name in counts.items() if table[key].any()}


def _latency(run: Run) -> dict[str, list[str]]:
    labels = infinite_labels(run)

    def cell(protocol: str, row: Frame) -> str:
        p50, p99 = (number(row[name], infinite=labels[protocol]) for name in ("p50_ms", "p99_ms"))
        return f"{p50} / {p99}" if math.isfinite(row["p50_ms"]) else p50

    return {
        f"{name} latency, p50 / p99 (ms)": [cell(*pair) for pair in _percentiles(run, metric).iterrows()]
        for metric, name in (("commit", "Commit"), ("execute", "Execution"))
    }


def _percentiles(run: Run, metric: str) -> Frame:
    """Return p50 and p99 by protocol. Folders without samples have them only over all operations."""
    if not len(run.scorecard_samples):
        return overall(run, metric)
    return run.by_protocol(run.scorecard).rename(columns=lambda name: name.removeprefix(f"{metric}_"))


def _seed_note(run: Run) -> list[str]:
    """Give the range of each execution p99 that differs between seeds by more than ``SIMILAR``."""
    samples = run.scorecard_samples
    if not len(samples):
        return []
    by_seed = samples.query("metric == 'execute_p99_ms' and seed != 'ALL'").groupby("protocol", sort=False)["value"]
    ranges = [
        f"{display_name(name)} {rounded(ms.min())} to {rounded(ms.max())} ms"
        for name, ms in by_seed
        if (1 + SIMILAR) * ms.min() < ms.max() < math.inf
    ]
    return [f"execution p99 follows the seed ({', '.join(ranges)})"] if ranges else []


def _throughput(run: Run) -> dict[str, list[str]]:
    if has_estimates(run):
        card = run.by_protocol(run.scorecard)
        to_leader = bool(forwarded_note(run))
        return {
            "Max throughput, unbatched (ops/s)": [*map(estimate, card["max_throughput_ops"], card["bottleneck"])],
            "  batched, with --route leader" if to_leader else "Max throughput, batched (ops/s)": [
                *map(estimate, card["max_throughput_batched_ops"], card["bottleneck_batched"])
            ],
            "Bottleneck, unbatched": [bottleneck(text) for text in card["bottleneck"]],
        }
    if not len(run.load):
        return {}
    swept = {*run.load["protocol"]}
    return {
        "Peak throughput in the sweep (ops/s)": [str(peak(run, p)) if p in swept else "" for p in run.protocols],
        "Bottleneck": [sweep_bottleneck(run, p) if p in swept else "" for p in run.protocols],
    }


def sentences(run: Run) -> list[str]:
    """Return the text beside the scorecard: warnings first, then rankings."""
    if not len(run.summary):
        return [*alerts(run), "No results: no latency run finished and passed its checks."]
    return [*alerts(run), *_no_mean(run), *_fastest(run), *_highest_throughput(run), *sensitivity(run)][:MAX_SENTENCES]


def first_paragraph(run: Run) -> str:
    """Join ``sentences`` into one paragraph."""
    return " ".join(sentences(run))


def _no_mean(run: Run) -> list[str]:
    """Explain why protocols have no finite mean latency, in one sentence per cause."""
    short, by_cause = too_short_for(run), dict[str, list[str]]()
    for protocol, row in overall(run).iterrows():
        if math.isnan(row["count"]):
            cause = "no run finished and passed its checks"
        elif math.isnan(row["sites_mean_ms"]):
            cause = "a site has no measured operation"
        elif math.isinf(row["sites_mean_ms"]):
            cause = f"{TOO_SHORT}, increase --duration" if protocol in short else "latency grows with the run length"
        else:
            continue
        by_cause.setdefault(cause, []).append(display_name(protocol))
    return [f"No mean latency for {joined(names)}: {cause}." for cause, names in by_cause.items()]


def _fastest(run: Run) -> list[str]:
    """Rank the protocols by latency or, if their availability differs, name the most available ones instead.

    A protocol that rarely responds could otherwise appear fastest.
    """
    table = overall(run)
    behind = table["in_time_share"] < table["in_time_share"].max() - MAX_AVAILABILITY_GAP
    means = {display_name(name): ms for name, ms in table.loc[~behind, "sites_mean_ms"].items() if math.isfinite(ms)}
    if behind.any():
        return [f"Highest availability: {joined(map(display_name, table.index[~behind & table['count'].notna()]))}."]
    ranking = [
        f"{joined(names)} {rounded(means[names[0]])} ms{' (a tie)' * (len(names) > 1)}"
        for names in rank_with_ties(means)
    ]
    return [f"Mean latency over client sites: {', '.join(ranking)}."] if ranking else []


def _highest_throughput(run: Run) -> list[str]:
    modes: dict[str, list[str]] = {}
    batched = "batched with --route leader" if forwarded_note(run) else "batched"
    for mode, column in (("unbatched", "max_throughput_ops"), (batched, "max_throughput_batched_ops")):
        if has_estimates(run) and len(ops := run.by_protocol(run.scorecard)[column].dropna()) > 1:
            best = ops.index[ops * (1 + SIMILAR) >= ops.max()]
            modes.setdefault(joined(map(display_name, best)) if len(best) < len(ops) else "a tie", []).append(mode)
    winners = [f"{names} ({joined(where)})" for names, where in modes.items()]
    return [f"Highest throughput: {', '.join(winners)}."] if winners else []
