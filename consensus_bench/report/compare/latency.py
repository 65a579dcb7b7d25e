"""A comparison's topics on latency: the one that it prints, and those that only its report shows."""

import math
from collections.abc import Iterator, Sequence
from typing import Literal

from msgspec.structs import replace

from consensus_bench.folder.comparison import HEAVY_LOAD
from consensus_bench.measure.metrics.weighted import mean_by_share
from consensus_bench.report.compare.circumstances import circumstances, without_retries
from consensus_bench.report.compare.deviations import deviation_notes, deviations_of
from consensus_bench.report.compare.rough_tails import with_rough_tails
from consensus_bench.report.compare.runs import latency_runs
from consensus_bench.report.compare.samples.latency_rows import conflict_levels, fast_shares
from consensus_bench.report.compare.samples.summary import load_sweep
from consensus_bench.report.comparison_folder import ComparisonFolder, own_floors
from consensus_bench.report.formatting import display_names
from consensus_bench.report.memo import remembered
from consensus_bench.report.model import ALL_SITES, Row, Topic
from consensus_bench.report.notes import as_notes
from consensus_bench.report.ranking import Verdict, verdict
from consensus_bench.report.topics.availability import AVAILABILITY, availability_row
from consensus_bench.report.topics.latency import (
    CHOSEN,
    P99,
    closed_loop_rows,
    commit_row,
    latency_topic,
    median_row,
    percentile_row,
)
from consensus_bench.report.topics.latency_notes import latency_notes, seed_questions
from consensus_bench.report.topics.latency_parts import TRIP, Causes, with_unsplit
from consensus_bench.report.topics.real_code import latency_caveats, leader_disk_caveats, variant_caveats
from consensus_bench.report.topics.sweeps import conflict_topic, load_topic
from consensus_bench.report.topics.workloads import other_workload_rows


@remembered
def causes_of(run: ComparisonFolder) -> Causes:
    """Return the recorded parts of the run's latencies."""
    return Causes(run.causes, run.recorded)


@remembered
def _of_main_runs(run: ComparisonFolder) -> Topic:
    topic = latency_topic(latency_runs(run))
    return replace(topic, rows=tuple(with_rough_tails(run, row) for row in topic.rows))


@remembered
def _of_other_workloads(run: ComparisonFolder) -> list[Row]:
    return other_workload_rows(run.workloads, latency_runs(run))


@remembered
def printed_latency(run: ComparisonFolder) -> Topic:
    """Return the first topic of the scorecard. The summary must not be empty.

    The scenario's own row has its parts, which a first screen omits if it has other workloads. A row with another
    verdict says how much of it is due to conflicts.
    """
    topic = _of_main_runs(run)
    causes = causes_of(run)
    own, *others = (*topic.rows, *_of_other_workloads(run))
    found = verdict(topic.deciding_rows)
    differing = [row for row in others if row.condition != AVAILABILITY and verdict([row]).winners != found.winners]

    medians = [median_row(latency_runs(run))] if len(topic.deciding) > 1 else []
    parts = _parts(run, own, found)
    if _of_other_workloads(run) or _awaits_other_workloads(run):
        own = replace(own, phrase=f"with {CHOSEN}") if own.label == CHOSEN else own
        parts = tuple(replace(each, is_minor=True) for each in parts)
    rows = [
        replace(
            own, details=(*own.details, *closed_loop_rows(latency_runs(run)), *medians, *without_retries(run), *parts)
        )
    ]
    for row in others:
        if row in differing:
            rows.append(replace(row, details=causes.conflicts(row)))
        else:  # the optimal placement is another cluster than the user's
            rows.append(replace(row, is_minor=row.condition == "best_sites"))
    listed = [index for index, row in enumerate(rows) if index and row.condition not in (AVAILABILITY, HEAVY_LOAD)]
    return replace(
        topic, rows=tuple(rows), listed=tuple(listed), by_site=(), notes=tuple(_notes(run, topic, differing))
    )


def _awaits_other_workloads(run: ComparisonFolder) -> bool:
    """Whether an unfinished comparison will get such rows. Its first row must not be renamed then."""
    scenario = run.recorded.scenario
    return not run.recorded.complete and scenario.load_rates == "auto" and not scenario.faults


def _parts(run: ComparisonFolder, own: Row, found: Verdict) -> tuple[Row, ...]:
    """Split the mean, and also the p99 if the verdict rests on it and every protocol has that split."""
    causes = causes_of(run)
    duels = (duel for (name, _), duel in found.duels.items() if name in found.front and duel.leads)
    if any(duel.leads[0].measure == P99 for duel in duels):
        parts = causes.parts(own, measures=2)
        if parts and parts[0].cells.keys() == own.cells.keys():
            return parts
    return with_unsplit(causes.parts(own), own, _floors_ms(run))


def _floors_ms(run: ComparisonFolder) -> dict[str, float]:
    """Return each protocol's mean round trip to the nearest quorum, unless its reads bypass the log."""
    if not len(run.bounds):
        return {}
    manifest = run.recorded
    rows = run.bounds.assign(ms=own_floors(run.bounds)).query("metric == 'execute'")
    means = mean_by_share(rows, "ms", rows["site"].map(run.shares).astype(float), ["protocol"])
    return {
        name: means.get(name, math.nan)
        for name in run.protocols
        if not manifest.workload.reads or manifest.options_of(name).get("reads", "log") == "log"
    }


def _on_leaders(run: ComparisonFolder, topic: Topic, differing: Sequence[Row]) -> Iterator[str]:
    """Say how the families differ, as far as that explains a verdict."""
    leaderless = [name for name in topic.protocols if name in run.recorded.leaderless]
    if not 0 < len(leaderless) < len(topic.protocols):
        return
    causes = causes_of(run)
    own = topic.rows[0]
    found = verdict(topic.deciding_rows)
    has_trip = any(part.measures[0].name == TRIP for part in causes.parts(own))
    saves_trip = has_trip and any(name in leaderless for name in found.winners)
    lost = [row for row in (own, *differing) if {*leaderless}.isdisjoint(verdict([row]).winners)]
    pays_conflicts = any(verdict([row]).kind in ("win", "trade-off") and causes.conflicts(row) for row in lost)

    names = display_names(leaderless)
    has, its = ("has", "its") if len(leaderless) == 1 else ("have", "their")
    if saves_trip and pays_conflicts:
        yield f"{names} {has} no leader to reach, but {its} writes to one key delay each other."
    elif saves_trip:
        yield f"{names} {has} no leader to reach."
    elif pays_conflicts:
        yield f"Under {names}, writes to one key delay each other."


def _notes(run: ComparisonFolder, topic: Topic, differing: Sequence[Row]) -> Iterator[str]:
    manifest = run.recorded
    others = _of_other_workloads(run)
    yield from _on_leaders(run, topic, differing)

    runs = latency_runs(run)
    yield from latency_notes(runs, topic.deciding_rows)
    yield from circumstances(run, runs)
    for row in others:
        if row in differing:
            yield from seed_questions([row], row.phrase)
    parts = {f'The row "{row.label}" was': deviations_of(run, row.condition) for row in (topic.rows[0], *others)}
    yield from deviation_notes(parts)

    found = verdict(topic.deciding_rows)
    winners = [*found.winners, *(name for row in differing for name in verdict([row]).winners)]
    on_disks = leader_disk_caveats(manifest, found.front, manifest.scenario.faults)
    yield from variant_caveats(manifest, found, fast_shares(run))
    yield from as_notes([*latency_caveats(manifest, winners), *on_disks], "caveat")


@remembered
def workload_rows(run: ComparisonFolder) -> list[Row]:
    """Return the mean and the p99 under each workload, the scenario's first. The details are the mean's parts."""
    if not len(run.summary):
        return []
    rows = [row for row in (*_of_main_runs(run).rows, *_of_other_workloads(run)) if row.condition != AVAILABILITY]
    return [replace(row, details=causes_of(run).parts(row)) for row in rows]


@remembered
def tail_rows(run: ComparisonFolder) -> list[Row]:
    """Return the p99 alone under each workload, with its parts. It is not ranked without the mean."""
    rows = []
    for row in workload_rows(run):
        if P99 in row.measures:
            tail = replace(row, measures=(replace(P99, better=""),), cells={n: own[1:] for n, own in row.cells.items()})
            rows.append(replace(tail, details=causes_of(run).parts(tail)))
    return rows


@remembered
def site_rows(run: ComparisonFolder) -> list[Row]:
    """Return each site's latency, also of its reads and writes, and any loss of availability there."""
    return [with_rough_tails(run, row) for row in _of_main_runs(run).by_site]


@remembered
def sweep_topic(run: ComparisonFolder, sweep: Literal["conflict", "load"]) -> Topic | None:
    """Return the levels of a sweep at which every protocol ran, if there are any."""
    if not len(run.summary) or not len(getattr(run, sweep)):
        return None
    runs = latency_runs(run)
    topic = conflict_topic(conflict_levels(run), runs) if sweep == "conflict" else load_topic(load_sweep(run), runs)
    return replace(topic, rows=tuple(_with_all_seeds(run, row) for row in topic.rows)) if topic.rows else None


def _with_all_seeds(run: ComparisonFolder, level: Row) -> Row:
    """A level that repeats a row of the scorecard has that row's means. Give it its ranges too, and so its verdict."""

    def means(row: Row) -> dict[str, float]:
        return {name: cell[0].value for name, cell in row.cells.items()}

    same = (row for row in workload_rows(run) if row.measures == level.measures and means(row) == means(level))
    return replace(level, cells=next(same, level).cells)


def other_latency_topics(run: ComparisonFolder) -> list[Topic]:
    """Return the numbers on latency that the first screen does not have."""
    if not len(run.summary):
        return []
    runs = latency_runs(run)
    rows = [*workload_rows(run), *tail_rows(run), availability_row(runs)]
    for site in (ALL_SITES, *runs.sites):
        percentiles = (with_rough_tails(run, percentile_row(runs, kind, site)) for kind in ("", *runs.kinds))
        rows += [commit_row(runs, site), *percentiles]

    by_site = tuple(site_rows(run))
    conflicts = sweep_topic(run, "conflict")
    return [Topic(metric="latency", rows=tuple(rows), deciding=(), by_site=by_site), *filter(None, [conflicts])]
