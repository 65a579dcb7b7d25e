"""The leader crash in a comparison's report."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from consensus_bench.folder.comparison import (
    FAILOVER_TAIL,
    RECOVERIES,
    SURVIVING_SITES,
    SURVIVING_TAIL,
    SURVIVING_WAIT,
    WAITS,
)
from consensus_bench.measure.metrics.intervals import quantile
from consensus_bench.measure.metrics.plausibility import RESPONDS_EARLY
from consensus_bench.report.common.outcomes.caveats import failover_best_case
from consensus_bench.report.common.outcomes.downtime_phases import BY_PHASE
from consensus_bench.report.common.outcomes.fault_site import users_at
from consensus_bench.report.common.outcomes.impact import DOWNTIME
from consensus_bench.report.common.outcomes.verdicts import not_recovering
from consensus_bench.report.common.places import Places
from consensus_bench.report.common.setup.groups import LONGEST_WAIT, has_several_groups
from consensus_bench.report.common.site_names import named_cause
from consensus_bench.report.compare.crashes import (
    GAPS,
    INTERRUPTED_WAIT,
    OWN_WORKLOAD,
    has_only_gaps,
    has_surviving_sites,
    headline_crashes,
    keeps_workload,
    recovery_notes,
    shows_crashed_site,
    silenced_by_workload,
    surviving_column,
    timed_by_writes,
    times_of,
    waiting_column,
)
from consensus_bench.report.compare.deviations import deviation_notes, deviations_of
from consensus_bench.report.compare.runs import scorecard_column
from consensus_bench.report.compare.samples.too_fast import too_fast
from consensus_bench.report.compare.throughput import has_estimates
from consensus_bench.report.document.blocks import Block, Figure, Fold, Part, method
from consensus_bench.report.document.table import topic_table
from consensus_bench.report.estimates import exact
from consensus_bench.report.frames import Frame, split_by
from consensus_bench.report.load import ComparisonFolder
from consensus_bench.report.memo import remembered
from consensus_bench.report.model import Row, Topic
from consensus_bench.report.notes import as_notes, condition
from consensus_bench.report.samples import MILESTONES, with_milestones
from consensus_bench.report.topics.downtime_notes import (
    family_notes,
    medians_of,
    setting_notes,
    timed,
    with_open_question,
    write_notes,
)
from consensus_bench.report.topics.fault_details import before_and_after
from consensus_bench.report.topics.outage_times import (
    COUNT,
    MAIN,
    PRAISE,
    SECOND_ELECTION,
    doubted,
    explained,
    has_any,
    outcomes,
    phase_rows,
    tail_of,
    times_row,
)
from consensus_bench.report.topics.real_code import failover_caveats, imdea_caveats

_OTHER_SITES, _CRASHED_SITE, _CONTENDED = RECOVERIES
_SURVIVING: Final = (MAIN, "surviving sites", "at surviving sites")
_AT_CRASH: Final = ("fault_site", "the crashed site", "at the crashed site")
_HOT_KEY: Final = ("stopped_key", "hot key, crash mid-write", "on the hot key, if the crash interrupts a write to it")
_NAMES: Final = {
    **dict.fromkeys((_OTHER_SITES, SURVIVING_SITES, WAITS[0], SURVIVING_WAIT), _SURVIVING),
    **dict.fromkeys((_CRASHED_SITE, INTERRUPTED_WAIT), _AT_CRASH),
    **dict.fromkeys((_CONTENDED, WAITS[1]), _HOT_KEY),
    OWN_WORKLOAD: ("own_workload", "with this workload", "at surviving sites with this workload"),
    GAPS[0]: (MAIN, "all sites at once", "of all sites at once"),
    GAPS[1]: ("worst_site", "the worst-hit site", "at the worst-hit site"),
}
"""The condition, the label and the phrase of the row for each column of the scorecard."""


@remembered
def failover_topic(run: ComparisonFolder) -> Topic | None:
    """Judge the surviving sites or, without any, the crashed one. The hot key matters only without a leader."""
    rows = _rows(run)
    if not rows:
        return None
    (_, first), *others = rows.items()
    trials = _deciding_trials(run)
    if not has_only_gaps(run):
        first = _with_minor_details(explained(first, trials, run.recorded, _time(run)))
    for name, times_ms in silenced_by_workload(run).items():
        why = "this workload can stall a surviving site for longer"
        first = doubted(first, name, why, high=quantile(sorted(times_ms), 0.5))

    topic = Topic(
        metric="failover",
        heading=_heading(run),
        praise=PRAISE,
        rows=(first, *(replace(row, is_quoted=True) for column, row in others if _is_shown(run, column, row))),
        data={"outcomes": outcomes(trials, run.recorded, _time(run))},
    )
    return with_open_question(replace(topic, notes=tuple(_notes(run, topic))), tail_flag="")


def _with_minor_details(row: Row) -> Row:
    """The first detail explains the median, and a second election the tail. The headline may quote further ones."""
    details = []
    for at, each in enumerate(each for each in row.details if isinstance(each, Row)):
        is_needed = at == 0 or each.is_quoted or each.measures[0].key.startswith(SECOND_ELECTION)
        details.append(replace(each, is_minor=not is_needed))
    return replace(row, details=tuple(details))


def _time(run: ComparisonFolder) -> str:
    """An outage of some groups shows only in the waits."""
    return "longest_wait_ms" if has_several_groups(run.recorded) else "downtime_ms"


def _heading(run: ComparisonFolder) -> str:
    return timed(_time(run), timed_by_writes(run), run.recorded)


def _trials(run: ComparisonFolder, column: str) -> Frame:
    return times_of(run, column).rename(columns={"value": _time(run)})


def _deciding_trials(run: ComparisonFolder) -> Frame:
    trials = _trials(run, next(iter(_rows(run))))
    return with_milestones(trials, headline_crashes(run), ["protocol", "seed"]).reindex(columns=[*trials, *MILESTONES])


@remembered
def crash_phase_rows(run: ComparisonFolder) -> list[Row]:
    """Return the median and the p95 of the first row, with their parts."""
    return phase_rows(_deciding_trials(run), run.recorded, _time(run)) if _rows(run) else []


@remembered
def _rows(run: ComparisonFolder) -> dict[str, Row]:
    """Return a row for each column of the scorecard that has trials. The first one decides."""
    if has_only_gaps(run):
        columns = [*GAPS]
    elif has_several_groups(run.recorded):
        columns = [waiting_column(run), WAITS[1], INTERRUPTED_WAIT]
    else:
        own_workload = [OWN_WORKLOAD] if silenced_by_workload(run) else []
        columns = [surviving_column(run), *own_workload, _CONTENDED, _CRASHED_SITE]
    measured = {column: trials for column in columns if len(trials := _trials(run, column))}

    crash = "leader crash" if run.recorded.has_leader else "crash"
    rows: dict[str, Row] = {}
    for column, trials in measured.items():
        name, label, phrase = _NAMES[column]
        row = times_row(
            trials,
            run.recorded,
            _time(run),
            condition=name,
            label=label,
            phrase=phrase if rows else f"{phrase} after a {crash}",
            statistics=("p50", tail_of(next(iter(measured.values())))),
            is_ranked=not rows or _NAMES[column] != _AT_CRASH,  # its clients mostly wait for their own timeout
        )
        for protocol in too_fast(run):
            row = doubted(row, protocol, f"the protocol {RESPONDS_EARLY}", low=0, high=math.inf)
        rows[column] = row
    return rows


def _is_shown(run: ComparisonFolder, column: str, row: Row) -> bool:
    if _NAMES[column] == _HOT_KEY:
        return bool(run.recorded.leaderless) and has_any(row)
    return _NAMES[column] != _AT_CRASH or shows_crashed_site(run)


def _notes(run: ComparisonFolder, topic: Topic) -> Iterator[str]:
    manifest = run.recorded
    medians = medians_of(topic.rows[0])
    yield from family_notes(manifest, medians)
    yield from write_notes(timed_by_writes(run), manifest)
    yield from setting_notes(manifest, medians)
    if shows_crashed_site(run) and manifest.crash:
        if has_surviving_sites(run):
            yield condition(users_at("the crashed site", manifest.crashed_share))
        yield condition(f"At the crashed site, the client timeout is {manifest.crash.client_timeout_ms / 1000:g} s.")
    yield from _deviations(run)
    stalls_ms = scorecard_column(run, _CONTENDED).to_dict()
    yield from as_notes([*failover_caveats(manifest, medians, stalls_ms), *imdea_caveats(manifest, medians)], "caveat")


def _deviations(run: ComparisonFolder) -> Sequence[str]:
    """Say how the trials differ from the scenario."""
    measured = {*run.crash_trials.reindex(columns=["metric"])["metric"]}
    parts = {}
    if has_surviving_sites(run):
        beside = SURVIVING_SITES if keeps_workload(run) else _CONTENDED
        parts["The surviving sites were"] = deviations_of(run, _OTHER_SITES, beside)
    if has_surviving_sites(run) and keeps_workload(run) and _CONTENDED in measured:
        parts["The hot key was"] = deviations_of(run, _CONTENDED)
    if shows_crashed_site(run) if has_surviving_sites(run) and keeps_workload(run) else _CRASHED_SITE in measured:
        parts["The crashed site was"] = deviations_of(run, _CRASHED_SITE)
    return deviation_notes(parts, "Measured in separate trials,")


@remembered
def other_failover_topics(run: ComparisonFolder) -> list[Topic]:
    """Return every kind of trial with its number, the phases, and each site's latency."""
    rows = [replace(row, details=(_trial_counts(row),)) for row in _rows(run).values()]
    topics = (
        Topic(metric="failover", heading=_heading(run), rows=tuple(rows), deciding=()),
        Topic(metric="failover", heading="by phase", rows=tuple(crash_phase_rows(run)), deciding=()),
        Topic(metric="failover", heading="mean latency", rows=tuple(_site_rows(run)), deciding=()),
    )
    return [topic for topic in topics if topic.rows]


def _trial_counts(row: Row) -> Row:
    cells = {name: (exact(len(median.by_seed)),) for name, (median, _) in row.cells.items()}
    return Row(condition="", label="trials", measures=(COUNT,), cells=cells)


def _site_rows(run: ComparisonFolder) -> Iterator[Row]:
    by_site = split_by(run.crash, "site") if len(run.crash) else {}
    for site in filter(by_site.__contains__, run.client_sites):
        row = before_and_after(by_site[site], run.recorded, Places(run.recorded).city(site))
        yield replace(row, condition=MAIN, site=site, between=" / ")


def failover_scores(run: ComparisonFolder) -> dict[str, dict[str, float]]:
    """Return the columns of ``scores``."""
    if not len(run.scorecard) or not (run.recorded.crash or has_estimates(run)):
        return {}
    if has_several_groups(run.recorded):
        names = [*WAITS, INTERRUPTED_WAIT, SURVIVING_WAIT]
    elif has_only_gaps(run):
        names = [*GAPS]
    else:
        names = [*RECOVERIES, FAILOVER_TAIL, SURVIVING_SITES, SURVIVING_TAIL]
    stored = {name: {str(key): ms for key, ms in scorecard_column(run, name).items()} for name in names}
    return stored | {name: medians_of(row) for name, row in _rows(run).items()}


def failover_warnings(run: ComparisonFolder) -> list[str]:
    """Say which protocols do not recover, and why."""
    crashes = scorecard_column(run, "failover_cause").dropna()
    after_crash = {str(name): named_cause(cause, Places(run.recorded).city) for name, cause in crashes.items()}
    return not_recovering(after_crash, " from a crash")


def failover_caption(run: ComparisonFolder) -> str:
    """Describe the opening's chart."""
    crashed = "a replica"
    if run.recorded.has_leader and not has_several_groups(run.recorded):
        crashed = "the leader, or of a replica if no one leads" if run.recorded.leaderless else "the leader"
    return " ".join([f"Each dot is one crash of {crashed}.", *failover_best_case(run.recorded)])


def failover_details(run: ComparisonFolder) -> list[Block]:
    """Tabulate every kind of trial, for ``--details``."""
    caption = "; ".join(recovery_notes(run)).capitalize()
    return [replace(topic_table(other_failover_topics(run)[0]), caption=caption)] if _rows(run) else []


def failover_part(run: ComparisonFolder) -> Part:
    """Build the page's section."""
    timeouts = ", ".join(recovery_notes(run)).capitalize()
    notes = [
        LONGEST_WAIT if has_several_groups(run.recorded) else DOWNTIME,
        f"{timeouts}." if timeouts else "",
        "In a leaderless protocol, the replica at the site of --leader crashes. The command "
        "'consensus-bench failover' runs other faults.",
    ]
    blocks: list[Block] = [
        Figure("downtime_by_phase", BY_PHASE),
        Figure("crash", "Recovery from a crash."),
        Fold("Trials, phases and sites", [*map(topic_table, other_failover_topics(run))]),
        method(notes),
    ]
    return Part("failover", "Failover", blocks)
