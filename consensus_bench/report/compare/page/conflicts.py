"""The parts of a comparison's report on conflicts: the sweep over their rate, and the latency on the hot key."""

from __future__ import annotations

import math
from itertools import groupby
from typing import Any, Final

from consensus_bench.report.common.setup.roles import counting_notes
from consensus_bench.report.compare.deviations import sweep_deviation_lines
from consensus_bench.report.compare.latency import sweep_topic
from consensus_bench.report.compare.page.significance import percentile
from consensus_bench.report.compare.plots.distributions import contended_median_ms
from consensus_bench.report.compare.samples.latency_rows import conflict_levels, has_commits
from consensus_bench.report.compare.samples.summary import kinds_of, with_kind
from consensus_bench.report.document.blocks import Block, Figure, Table, Text, paragraphs
from consensus_bench.report.document.screens import topic_blocks
from consensus_bench.report.formatting import display_name, latency_cell, under_each
from consensus_bench.report.frames import records
from consensus_bench.report.load import ComparisonFolder
from consensus_bench.report.topics.latency import MIN_SAMPLES

CONFLICT_FIGURES: Final = (
    Figure("conflict", "Mean latency by conflict rate."),
    Figure("conflict_p99", "Tail latency by conflict rate."),
)
_CONFLICTS: Final = "Without a leader, a conflict may cost a second round trip (the slow path) or a dependency wait."
_SAMPLES_BY_KEY: Final = {"p50": 20, "p90": 100, "p99": MIN_SAMPLES["p99_ms"]}
_OWN_ORDER: Final = (
    "The default execution order is this project's own; no published measurement validates it. The papers' order "
    "(--set execution_order=published) executes a dependency cycle as a whole, which can starve a hot key."
)


def conflict_blocks(run: ComparisonFolder) -> list[Block]:
    """Return the verdict at each level of the conflict sweep, its other measurements, and what explains them."""
    topic = sweep_topic(run, "conflict")
    has_own_order = any(options.get("execution_order") == "pairwise" for options in run.recorded.options.values())
    notes = [*sweep_deviation_lines(run, "conflict"), _CONFLICTS, _OWN_ORDER * has_own_order]
    return [
        *(topic_blocks(topic) if topic else ()),
        *map(_conflict_table, (run, *kinds_of(run, "conflict"))),
        *paragraphs([*notes, *counting_notes(run.recorded)]),
    ]


def key_blocks(run: ComparisonFolder) -> list[Block]:
    """Compare the hot key with the others."""
    figure = Figure("keys", f"Latency by key, with {run.recorded.workload.conflict:g} % on the hot key.")
    if (by_key := _by_key(run)).rows:
        return [figure, by_key]
    medians = {protocol: latency_cell(contended_median_ms(run, protocol)) for protocol in run.protocols}
    return [figure, Text(f"Median latency on the hot key: {under_each(medians)}.")]


def _by_key(run: ComparisonFolder) -> Table:
    """Tabulate the percentiles on the hot key and on the others for which every protocol has enough samples."""
    rows = []
    for keys, label in (("private", "Other keys"), ("contended", "Hot key")):
        if f"{keys}_count" in run.scorecard:
            card = run.by_protocol(run.scorecard)
            for name, least in _SAMPLES_BY_KEY.items():
                if card[f"{keys}_count"].min() >= least:
                    rows.append([f"{label}, {name}", *map(latency_cell, card[f"{keys}_{name}_ms"])])
    return Table("", ["Response time", *map(display_name, run.protocols)], rows)


def _conflict_table(run: ComparisonFolder) -> Table:
    metrics = {"commit": "commit latency"} if has_commits(run) else {}
    metrics["execute"] = "response time"
    wide: dict[tuple[str, str, float], dict[str, Any]] = {}
    for r in records(conflict_levels(run)):
        cell = wide.setdefault((str(r["protocol"]), str(r["seed"]), float(r["conflict_percent"])), {})
        cell[str(r["metric"])] = r
    seeds = run.conflict["seed"].unique()
    rows = []
    for (protocol, seed, level), cell in wide.items():
        fast = cell["commit"]["fast_share"]
        row = [protocol, seed] if len(seeds) > 1 else [protocol]
        row += [f"{level:g}", "" if math.isnan(fast) else f"{fast:.1%}"]
        for metric in metrics:
            row += [percentile(cell[metric], "mean_ms"), percentile(cell[metric], "p99_ms")]
        rows.append(row)
    columns = ["protocol", *(["seed"] if len(seeds) > 1 else []), "conflict rate %", "fast path"]
    columns += [f"{metric}, {name} ms" for metric in metrics.values() for name in ("mean", "p99")]
    rows = _merged(rows, columns.index("conflict rate %"))
    return Table(f"{with_kind(run, 'Latency by conflict rate')}.", columns, rows, grouped=True)


def _merged(rows: list[list[str]], level: int) -> list[list[str]]:
    """Merge adjacent rows that differ only in column ``level`` into one row with a range, such as "0 to 100"."""
    groups = [list(group) for _, group in groupby(rows, lambda row: row[:level] + row[level + 1 :])]
    for group in groups:
        if len(group) > 1:
            group[0][level] = f"{group[0][level]} to {group[-1][level]}"
    return [group[0] for group in groups]
