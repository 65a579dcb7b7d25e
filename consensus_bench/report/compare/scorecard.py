"""The scorecard that opens a comparison's output: one table and a few sentences."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Final, NamedTuple

from consensus_bench.experiments.metrics.latency import rounded
from consensus_bench.experiments.runs.typed_manifest import RecordedWorkload
from consensus_bench.report.common.caveats import (
    FULL_AVAILABILITY,
    NOT_SATURATED,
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
from consensus_bench.report.common.lag import falling_behind
from consensus_bench.report.common.page import MISSING, Section, Table, number
from consensus_bench.report.common.roles import leadership_lines, role_lines
from consensus_bench.report.compare.best import fastest, highest, lowest
from consensus_bench.report.compare.capacity import (
    bottleneck,
    estimate,
    forwarded_note,
    has_estimates,
    sensitivity,
    sweep_bottleneck,
)
from consensus_bench.report.compare.recovery import HEADING, recovery_notes, recovery_rows, recovery_winners
from consensus_bench.report.compare.significance import MAX_AVAILABILITY_GAP, MIN_SAMPLES, milliseconds
from consensus_bench.report.compare.stale_reads import (
    is_comparable,
    labelled,
    stale_note,
    stale_protocols,
    staleness_rows,
)
from consensus_bench.report.compare.summary import kinds_of, latency_name, overall, rank_with_ties, sites_of
from consensus_bench.report.frames import Frame, Row, Series, indexed_rows, split_by
from consensus_bench.report.load import Run

MAX_SENTENCES: Final = 3
_MAX_LISTED: Final = 7
_GAP_RESOLUTION_MS: Final = 100
SIMILAR: Final = 0.1
"""Throughput estimates within this relative difference count as a tie."""


class _Row(NamedTuple):
    """A cell per protocol, and for each value in a cell the protocol with the best one."""

    cells: list[str]
    best: Sequence[str | None] = ()


def summary(run: Run) -> Section:
    """Build the opening section of the report."""
    figures = [
        ("latency_by_site", "Latency by site."),
        ("load", "Latency against throughput (unbatched unless batch_size is set). Open markers: saturated."),
        ("crash", "Throughput around a leader crash. With closed-loop clients, throughput falls as latency rises."),
    ]
    if len(run.faults):
        figures.insert(0, ("timeline", "Throughput over time. Shaded: injected faults."))
    text = [*sentences(run), *falling_behind(run), *role_lines(run.recorded), *leadership_lines(run.recorded)]
    return Section("answer", "Scorecard", text, figures=figures, headline=[scorecard(run)])


def scorecard(run: Run) -> Table:
    """Build the table, with one column per protocol. Metrics that were not measured are omitted."""
    rows = {**_availability(run), **_latency(run)} if len(run.summary) else {}
    rows |= _throughput(run)
    winners = recovery_winners(run)
    rows |= {name: _Row(cells, [winners.get(name)]) for name, cells in recovery_rows(run).items()}
    rows["Safety checks"] = _Row([safety(run, name) for name in run.protocols])
    cells, best = [], set()
    for row_number, (name, row) in enumerate(rows.items()):
        blank = "" if name == HEADING else MISSING
        cells.append([name, *(cell or blank for cell in row.cells)])
        for position, protocol in enumerate(row.best):
            if protocol:
                best.add((row_number, 1 + run.protocols.index(protocol), position))
    columns = ["", *map(display_name, run.protocols)]
    return Table(_conditions(run), columns, cells, footnote="; ".join(_footnotes(run)), best=frozenset(best))


def _footnotes(run: Run) -> list[str]:
    footnotes = ["~ marks an estimate"] if has_estimates(run) else []
    footnotes += [*_seed_note(run), *_library_note(run), *forwarded_note(run), *recovery_notes(run), *_few_samples(run)]
    if stale_protocols(run):
        crash_has_reads = len(run.crash) and run.recorded.workload.keys.startswith("trace")
        if len(run.faults) or crash_has_reads:
            footnotes.append("local reads need no quorum, so they count as responses while writes are down")
        elif len(run.crash):
            footnotes.append("the leader crash has only writes")
    if not is_comparable(run):
        footnotes.append("stale and linearizable reads are not comparable, so rows that include reads have no best")
    if run.replayed and (has_estimates(run) or len(run.crash)):
        footnotes.append("throughput and failover use the trace's operations, not its timing")
    if coordinated_omission(run.recorded.settings, injected=len(run.faults) > 0):
        footnotes.append("closed-loop latency understates outages")
    return footnotes


def _few_samples(run: Run) -> list[str]:
    least = MIN_SAMPLES["p99_ms"]
    parts = [part for part in (run, *kinds_of(run)) if len(part.summary) and (overall(part)["count"] < least).any()]
    if run in parts:
        return [f"p99 is based on fewer than {least:,} operations"]
    return [f"{part.operation_kind} p99 is based on fewer than {least:,} operations" for part in parts]


def _libraries(run: Run) -> list[str]:
    return [name for name in run.protocols if name in run.recorded.code.hosts]


def _library_note(run: Run) -> list[str]:
    if not (has_estimates(run) and _libraries(run)):
        return []
    return [
        f"a library ({', '.join(map(display_name, _libraries(run)))}) may send many entries per message once its limit "
        "on messages in flight is reached, so its unbatched throughput is not strictly unbatched"
    ]


def _conditions(run: Run) -> str:
    """State the sites, leader, load, conflict rate and hardware in one line."""
    manifest, workload, places = run.recorded, run.recorded.workload, Places(run.recorded)
    parts = [f"Replicas in {_listed(manifest.sites, places)}"]
    if set(run.client_sites) != set(manifest.sites):
        parts.append(f"clients in {_listed(run.client_sites, places)}")
    leaders = dict.fromkeys(places.city(site) for site in manifest.leaders.values() if site)
    parts.append(f"leader in {joined(leaders)}" if leaders else "no fixed leader")
    parts.append("a replayed trace" if run.replayed else _load(workload))
    parts.append(f"{workload.conflict:g} % conflicts" if workload.keys == "conflict" else f"workload {workload.name}")
    if workload.reads:
        parts.append(f"{100 * workload.reads:.4g} % reads")
    if manifest.scenario.route:
        parts.append(f"route {manifest.scenario.route}")
    parts.append(f"hardware {manifest.profile.name}")
    return "; ".join(parts)


def _load(workload: RecordedWorkload) -> str:
    if workload.rate:
        return f"{workload.rate:,g} ops/s"
    clients = f"{plural(workload.clients, 'client')} per site"
    return f"{clients} with a think time of {workload.think_ms:g} ms" if workload.think_ms else clients


def _listed(sites: Sequence[str], places: Places) -> str:
    return joined(map(places.city, sites)) if len(sites) <= _MAX_LISTED else plural(len(sites), "site")


def degraded(run: Run) -> bool:
    """Whether to show availability next to latency: the run had faults, or slow or missing responses."""
    sites = sites_of(run)
    affected = (
        (sites["in_time_share"] < FULL_AVAILABILITY) | (sites["silence_ms"] >= OUTAGE_MS) | (sites["unanswered"] > 0)
    )
    return bool(len(run.faults) or run.recorded.scenario.faults or affected.any())


def _availability(run: Run) -> dict[str, _Row]:
    if not degraded(run):
        return {}
    table, worst = overall(run), sites_of(run).groupby("protocol")["silence_ms"].max().reindex(run.protocols)
    shares = table["in_time_share"]

    def gaps(ms: Series) -> _Row:
        return _Row([*map(downtime, ms)], _if_comparable(run, lowest(ms, SIMILAR, _GAP_RESOLUTION_MS)))

    rows = {
        "Availability (responses within 1 s)": _Row(
            [*map(percent, shares)], _if_comparable(run, lowest(-shares, resolution=MAX_AVAILABILITY_GAP))
        ),
        "Longest gap in responses (s)": gaps(table["silence_ms"]),
        "  at any one client site (s)": gaps(worst),
    }
    counts = {"unanswered": "Operations without a response", "given_up": "Abandoned operations"}
    return rows | {name: _Row([number(n, 0) for n in table[key]]) for key, name in counts.items() if table[key].any()}


def _if_comparable(run: Run, *best: str | None) -> Sequence[str | None]:
    return best if is_comparable(run) else ()


def _latency(run: Run) -> dict[str, _Row]:
    rows = {"Commit latency, p50 / p99 (ms)": _latency_row(run, "commit")}
    rows |= {f"{latency_name(part)}, p50 / p99 (ms)": _latency_row(part, "execute") for part in (run, *kinds_of(run))}
    return rows | {name: _Row(cells) for name, cells in staleness_rows(run).items()}


def _latency_row(run: Run, metric: str) -> _Row:
    labels, table, names = infinite_labels(run), _percentiles(run, metric), ("p50_ms", "p99_ms")

    def cell(protocol: str, row: Row) -> str:
        p50, p99 = (milliseconds(row[name], labels[protocol]) for name in names)
        return f"{p50} / {p99}" if math.isfinite(row["p50_ms"]) else p50

    best = _if_comparable(run, *(fastest(run, table[name], metric, name) for name in names))
    return _Row([cell(protocol, row) for protocol, row in indexed_rows(table).items()], best)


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
    ranges = []
    for name, rows in split_by(samples.query("metric == 'execute_p99_ms' and seed != 'ALL'"), "protocol").items():
        low, high = rows["value"].min(), rows["value"].max()
        if (1 + SIMILAR) * low < high < math.inf:
            ranges.append(f"{display_name(name)} {rounded(low)} to {rounded(high)} ms")
    return [f"execution p99 follows the seed ({', '.join(ranges)})"] if ranges else []


def _throughput(run: Run) -> dict[str, _Row]:
    places = Places(run.recorded)
    if has_estimates(run):
        card = run.by_protocol(run.scorecard)
        unbatched = _estimates(run, card["max_throughput_ops"], card["bottleneck"])
        batched = "  batched, with --route leader" if forwarded_note(run) else "Max throughput, batched (ops/s)"
        limits = [places.named(bottleneck(text)).partition(" at ") for text in card["bottleneck"]]
        return {
            "Max throughput, unbatched (ops/s)": _Row(unbatched.cells) if _libraries(run) else unbatched,
            batched: _estimates(run, card["max_throughput_batched_ops"], card["bottleneck_batched"]),
            "Bottleneck, unbatched": _Row([resource for resource, _, _ in limits]),
            "  at the replica in": _Row([site for _, _, site in limits]),
        }
    if not len(run.load):
        return {}
    peaks = {name: peak(run, name) for name in run.load["protocol"].unique()}
    unsaturated = [name for name, each in peaks.items() if not each.saturated]
    best = highest(run.load.groupby("protocol")["throughput_ops"].max(), SIMILAR, unsaturated)
    return {
        "Peak throughput in the sweep (ops/s)": _Row(
            [str(peaks.get(p, "")) for p in run.protocols], _if_comparable(run, best)
        ),
        "Bottleneck": _Row([places.named(sweep_bottleneck(run, p)) if p in peaks else "" for p in run.protocols]),
    }


def _estimates(run: Run, ops: Series, limits: Series) -> _Row:
    best = highest(ops, SIMILAR, limits.index[limits == NOT_SATURATED])
    return _Row([*map(estimate, ops, limits)], _if_comparable(run, best))


def sentences(run: Run) -> list[str]:
    """Return the text beside the scorecard: warnings first, then rankings. A note on stale reads is never left out."""
    if not len(run.summary):
        return [*alerts(run), "No results: no latency run finished and passed its checks."]
    text = [*alerts(run), *_no_mean(run), *_fastest(run), *_highest_throughput(run), *sensitivity(run)]
    return [*text[:MAX_SENTENCES], *stale_note(run)]


def first_paragraph(run: Run) -> str:
    """Join ``sentences`` into one paragraph."""
    return " ".join(sentences(run))


def _no_mean(run: Run) -> list[str]:
    """Explain why protocols have no finite mean latency, in one sentence per cause."""
    short, by_cause = too_short_for(run), dict[str, list[str]]()
    for protocol, row in indexed_rows(overall(run)).items():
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
    if behind.any():
        names = (labelled(run, name) for name in table.index[~behind & table["count"].notna()])
        return [f"Highest availability: {joined(names)}."]
    return [sentence for part in kinds_of(run) or [run] for sentence in _ranking(part)]


def _ranking(run: Run) -> list[str]:
    all_means = zip(run.protocols, overall(run)["sites_mean_ms"], strict=True)
    means = {labelled(run, name): ms for name, ms in all_means if math.isfinite(ms)}
    ranking = []
    for names in rank_with_ties(means):
        place = f"{joined(names)} {rounded(means[names[0]])} ms"
        ranking.append(f"{place} (a tie)" if len(names) > 1 else place)
    what = f"{run.operation_kind} latency".strip()
    return [f"Mean {what} over client sites: {', '.join(ranking)}."] if ranking else []


def _highest_throughput(run: Run) -> list[str]:
    modes: dict[str, list[str]] = {}
    batched = "batched with --route leader" if forwarded_note(run) else "batched"
    for mode, column in (("unbatched", "max_throughput_ops"), (batched, "max_throughput_batched_ops")):
        if has_estimates(run) and len(ops := run.by_protocol(run.scorecard)[column].dropna()) > 1:
            best = ops.index[ops * (1 + SIMILAR) >= ops.max()]
            names = joined(labelled(run, name) for name in best) if len(best) < len(ops) else "a tie"
            modes.setdefault(names, []).append(mode)
    winners = [f"{names} ({joined(where)})" for names, where in modes.items()]
    return [f"Highest throughput: {', '.join(winners)}."] if winners else []
