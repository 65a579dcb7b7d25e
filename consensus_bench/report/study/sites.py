"""Tabulates a study's metrics by client site."""

from __future__ import annotations

import math
from statistics import median_low
from typing import Final

from consensus_bench.experiments.metrics.latency import rounded
from consensus_bench.report.common.formatting import MISSING, number, percent
from consensus_bench.report.common.outcomes.caveats import TOO_SHORT
from consensus_bench.report.document.blocks import Table
from consensus_bench.report.frames import Frame, Series, split_by
from consensus_bench.report.study.extents import value_words
from consensus_bench.report.study.measures import AVAILABILITY, FAST_PATH, Measure
from consensus_bench.report.study.values import StudyValues
from consensus_bench.report.winners.latency import MIN_SAMPLES

AT_FAULT_SITE: Final = {"other_sites_ms": "downtime_ms", "other_sites_wait_ms": "longest_wait_ms"}
"""These columns are empty at the fault's site, which has its value in another."""
_LATENCIES: Final = ("mean_ms", "p99_ms", "read_p50_ms", "write_p50_ms")
_SHARES: Final = (AVAILABILITY.column, FAST_PATH.column)
_MAX_COMBINATIONS: Final = 100
_RANGE_RATIO: Final = 2
"""A random fault hits a site with only some seeds. Their mean would be a value that the site never has."""


def site_tables(study: StudyValues, measure: Measure) -> list[Table]:
    """Return the table of ``measure`` with a column per client site, if it was measured at several."""
    rows = _site_rows(study, measure)
    sites = [*dict.fromkeys(rows.get("site", ()))]
    if len(sites) < 2 or len(study.points) > _MAX_COMBINATIONS:
        return []

    short = study.too_short(measure)
    lines = []
    has_rough = False
    for case, own in split_by(rows, [*study.keys, "protocol"]).items():
        labels = [value_words(value, key) for key, value in study.settings_at[case[:-1]].items()]
        by_site = split_by(own, "site")
        cells = {site: _marked_cell(study, measure, seeds) for site, seeds in by_site.items()}
        if measure.section == "Latency" and case in study.growing:
            cells = dict.fromkeys(cells, TOO_SHORT if case in short else "saturated")
        elif any(_is_rough(measure, seeds) for seeds in by_site.values()):
            has_rough = True
        lines.append([case[-1], *labels, *(cells.get(site, MISSING) for site in sites)])
    lines.sort(key=lambda line: study.protocols.index(line[0]))

    title = f"{measure.title.replace(' at surviving sites', '')} by site"
    caption = f"{title}: {study.centre(measure)} over seeds, or their range if they differ widely"
    if has_rough:
        caption += f"; ~ from under {MIN_SAMPLES[measure.column]:,} operations"
    columns = ["protocol", *study.shown, *map(study.places.city, sites)]
    texts = 1 + len(study.shown)
    return [Table(caption, columns, _folded(lines, texts), texts, grouped=True, collapsed="By site")]


def _folded(lines: list[list[str]], texts: int) -> list[list[str]]:
    """Merge a protocol's rows with the same values, if one row can list their settings and imply no other."""
    alike: dict[tuple[str, ...], list[list[str]]] = {}
    for line in lines:
        alike.setdefault((line[0], *line[texts:]), []).append(line)

    every = [{line[column] for line in lines} for column in range(1, texts)]
    folded = []
    for line in lines:
        group = alike[line[0], *line[texts:]]
        settings = [dict.fromkeys(each[column] for each in group) for column in range(1, texts)]
        if math.prod(map(len, settings)) != len(group):
            folded.append(line)
        elif line is group[0]:
            pairs = zip(settings, every, strict=True)
            labels = ["any" if len(own) == len(whole) > 1 else "; ".join(own) for own, whole in pairs]
            folded.append([line[0], *labels, *line[texts:]])
    return folded


def _site_rows(study: StudyValues, measure: Measure) -> Frame:
    """Select the client sites' rows. A site that served no operation keeps its latency's column."""
    rows = study.results
    column = measure.column
    if measure is study.headline and column in AT_FAULT_SITE:
        rows = rows[study.has_clients].copy()
        for hit in study.fault_site_trials.values():
            rows.loc[hit.index, column] = hit[AT_FAULT_SITE[column]]
    elif study.kind == "study" and measure.metric == "execute" and column in (*_LATENCIES, *_SHARES):
        rows = rows[rows["metric"] == "execute"]
    else:
        return rows[:0]

    rows = rows[rows["site"] != "ALL"]
    return rows if column in _LATENCIES and rows[column].count() else rows.dropna(subset=column)


def _marked_cell(study: StudyValues, measure: Measure, rows: Frame) -> str:
    """In a closed loop, the slowest sites have the fewest operations, so a rough p99 is marked and not left out."""
    seeds = rows[measure.column].dropna()
    if seeds.empty:
        return MISSING
    return ("~" if _is_rough(measure, rows) else "") + _cell(study, measure, seeds)


def _is_rough(measure: Measure, rows: Frame) -> bool:
    """Whether a site has a finite percentile from too few operations."""
    has_few = "count" in rows and rows["count"].sum() < MIN_SAMPLES.get(measure.column, 0)
    return bool(has_few and rows[measure.column].max() < math.inf)


def _cell(study: StudyValues, measure: Measure, seeds: Series) -> str:
    if measure.column in _SHARES:
        return percent(seeds.mean()) if measure is AVAILABILITY else f"{seeds.mean():.1%}"

    def text(ms: float) -> str:
        if study.kind == "failover":
            return number(ms, 0, "does not recover")
        return rounded(ms) if math.isfinite(ms) else "unbounded"

    if seeds.max() > _RANGE_RATIO * seeds.min():
        return f"{text(seeds.min())} to {text(seeds.max())}"
    return text(median_low(seeds) if study.kind == "failover" else seeds.mean())
