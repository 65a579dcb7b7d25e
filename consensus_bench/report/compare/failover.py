"""The leader crash in a comparison's report."""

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
from consensus_bench.measure.metrics.periods import MIN_EXTRA_GAP_MS
from consensus_bench.measure.metrics.plausibility import RESPONDS_EARLY
from consensus_bench.migrations.crashes import GAPS
from consensus_bench.report.common.outcomes.caveats import failover_best_case
from consensus_bench.report.common.outcomes.downtime_phases import BY_PHASE
from consensus_bench.report.common.outcomes.impact import AVERAGE_USER, DOWNTIME, median_trial
from consensus_bench.report.common.outcomes.verdicts import not_recovering
from consensus_bench.report.common.places import Places
from consensus_bench.report.common.setup.groups import LONGEST_WAIT, has_several_groups
from consensus_bench.report.common.site_names import named_cause
from consensus_bench.report.compare.crashes import (
    INTERRUPTED_WAIT,
    OWN_WORKLOAD,
    detecting_trials,
    has_surviving_sites,
    headline_crashes,
    method_of,
    recovery_notes,
    silenced_by_workload,
    surviving_column,
    timed_by_writes,
    times_of,
    trials_with_retries,
    waiting_column,
)
from consensus_bench.report.compare.deviations import deviation_notes, deviations_of
from consensus_bench.report.compare.runs import scorecard_column
from consensus_bench.report.compare.samples.too_fast import too_fast
from consensus_bench.report.compare.throughput import has_estimates
from consensus_bench.report.comparison_folder import ComparisonFolder
from consensus_bench.report.document.blocks import Block, Figure, Fold, Part, method
from consensus_bench.report.document.table import topic_table
from consensus_bench.report.estimates import exact
from consensus_bench.report.formatting import display_names
from consensus_bench.report.frames import Frame, split_by
from consensus_bench.report.memo import remembered
from consensus_bench.report.model import Row, Topic
from consensus_bench.report.notes import as_notes, condition
from consensus_bench.report.ranking import verdict
from consensus_bench.report.samples import MILESTONES, with_milestones
from consensus_bench.report.topics.downtime_notes import (
    NEARLY,
    average_notes,
    family_notes,
    medians_of,
    setting_notes,
    timed,
    with_open_question,
    write_notes,
)
from consensus_bench.report.topics.failed_requests import failed_row, has_failed_requests
from consensus_bench.report.topics.fault_details import before_and_after
from consensus_bench.report.topics.fault_rule import deciding_rows, point_different_ways
from consensus_bench.report.topics.fault_trials import by_protocol
from consensus_bench.report.topics.outage_times import (
    COUNT,
    MAIN,
    PRAISE,
    as_ranked,
    doubted,
    explained,
    has_any,
    outcomes,
    phase_rows,
    site_label,
    surviving_row,
    tail_of,
    times_row,
)
from consensus_bench.report.topics.real_code import failover_caveats, imdea_caveats

_OTHER_SITES, _CRASHED_SITE, _CONTENDED = RECOVERIES
_SURVIVING: Final = (MAIN, "surviving sites", "at surviving sites")
_AT_CRASH: Final = ("fault_site", "the crashed site", "at the crashed site")
_WORST_HIT: Final = ("the worst-hit site", "at the worst-hit site")
_HOT_KEY: Final = ("stopped_key", "hot key, crash mid-write", "on the hot key, if the crash interrupts a write to it")
_NAMES: Final = {
    **dict.fromkeys((_OTHER_SITES, SURVIVING_SITES, WAITS[0], SURVIVING_WAIT), _SURVIVING),
    **dict.fromkeys((_CRASHED_SITE, INTERRUPTED_WAIT), _AT_CRASH),
    **dict.fromkeys((_CONTENDED, WAITS[1]), _HOT_KEY),
    OWN_WORKLOAD: ("own_workload", "with this workload", "at surviving sites with this workload"),
    GAPS[0]: (MAIN, "all sites at once", "of all sites at once"),
    GAPS[1]: ("worst_site", *_WORST_HIT),
}
"""The condition, the label and the phrase of the row for each column of the scorecard."""
_MOST_TRIALS: Final = 0.75
"""A load lengthens the downtime if its median is beyond this quantile of the trials under a light load."""


@remembered
def failover_topic(run: ComparisonFolder) -> Topic | None:
    """Judge the crash as ``failover`` does. The probe trials add the surviving sites' tail, and the hot key."""
    by_column = _rows(run)
    if not by_column:
        return None
    (_, surviving), *others = by_column.items()
    ruled = _ruled_rows(run)
    deciding = ruled or [_with_doubts(run, as_ranked(surviving))]  # a folder may lack the average user
    surviving = surviving if ruled else deciding[0]

    trials = _surviving_trials(run)
    if not method_of(run).gaps:
        surviving = _with_minor_details(explained(surviving, trials, run.recorded, _time(run), verdict(deciding).front))
    at_sites = [surviving, *(row for column, row in others if _NAMES[column] == _AT_CRASH)]
    further = [replace(as_ranked(row), is_quoted=True) for column, row in others if _is_further(run, column, row)]
    if ruled and point_different_ways([ruled[0], *at_sites]):
        at_sites = [replace(row, is_quoted=True) for row in at_sites]
    spared = _without_election(run)  # their note gives the reason
    average = [replace(row, reasons={} if spared else surviving.reasons) for row in ruled[:1]]

    rows = (*average, *at_sites, *further, *_failed_rows(run), *ruled[1:])
    topic = Topic(
        metric="failover",
        heading=timed("downtime_ms", timed_by_writes(run), run.recorded),
        praise=PRAISE,
        rows=rows,
        deciding=(0, len(rows) - 1)[: len(deciding)],
        data={"outcomes": outcomes(trials, run.recorded, _time(run))},
    )
    return with_open_question(replace(topic, notes=tuple(_notes(run, topic))), tail_flag="")


@remembered
def _ruled_rows(run: ComparisonFolder) -> list[Row]:
    """Return the average user's downtime, and the rise in latency."""
    rows = [_with_doubts(run, row) for row in deciding_rows(trials_with_retries(run), run.recorded, _statistics(run))]
    return [*(replace(row, phrase=f"{row.phrase} after a {_crash(run)}") for row in rows[:1]), *rows[1:]]


def _failed_rows(run: ComparisonFolder) -> list[Row]:
    trials = trials_with_retries(run)
    if not has_failed_requests(trials):
        return []
    return [replace(failed_row(trials, run.recorded, _statistics(run)), details=())]


def _with_doubts(run: ComparisonFolder, row: Row) -> Row:
    for name in too_fast(run):
        row = doubted(row, name, f"the protocol {RESPONDS_EARLY}", low=0, high=math.inf)
    for name, extra_ms in _longer_under_workload(run).items():
        high_ms = row.cells[name][0].high + extra_ms if name in row.cells and row.measures[0].unit == "s" else -math.inf
        row = doubted(row, name, "this workload stops the surviving sites for longer", high=high_ms)
    return row


def _longer_under_workload(run: ComparisonFolder) -> dict[str, float]:
    """Return how much longer the surviving sites are down under the user's load than in the trials that decide."""
    if method_of(run).is_light:
        return {name: quantile(sorted(times_ms), 0.5) for name, times_ms in silenced_by_workload(run).items()}
    trials = run.crash_trials.reindex(columns=["protocol", "metric", "downtime_ms", "surviving_sites_ms"])
    loaded = by_protocol(trials[trials["metric"] == SURVIVING_SITES].dropna(subset="downtime_ms"), run.recorded)
    light = by_protocol(trials.dropna(subset="surviving_sites_ms"), run.recorded)

    found = {}
    for name in (name for name in loaded if name in light):
        loaded_ms = median_trial(loaded[name]["downtime_ms"])
        light_ms = light[name]["surviving_sites_ms"]
        if loaded_ms >= light_ms.quantile(_MOST_TRIALS, interpolation="lower") + MIN_EXTRA_GAP_MS:
            found[name] = loaded_ms - median_trial(light_ms)
    return found


def _crash(run: ComparisonFolder) -> str:
    return "leader crash" if run.recorded.has_leader else "crash"


def _with_minor_details(row: Row) -> Row:
    """The first screen has only the details that the headline quotes."""
    details = (each for each in row.details if isinstance(each, Row))
    return replace(row, details=tuple(replace(each, is_minor=not each.is_quoted) for each in details))


def _time(run: ComparisonFolder) -> str:
    """An outage of some groups shows only in the waits."""
    return "longest_wait_ms" if has_several_groups(run.recorded) else "downtime_ms"


def _heading(run: ComparisonFolder) -> str:
    return timed(_time(run), timed_by_writes(run), run.recorded)


def _trials(run: ComparisonFolder, column: str) -> Frame:
    return times_of(run, column).rename(columns={"value": _time(run)})


def _surviving_trials(run: ComparisonFolder) -> Frame:
    trials = _trials(run, next(iter(_rows(run))))
    return with_milestones(trials, headline_crashes(run), ["protocol", "seed"]).reindex(columns=[*trials, *MILESTONES])


@remembered
def crash_phase_rows(run: ComparisonFolder) -> list[Row]:
    """Return the median and the p95 of the surviving sites, with their parts."""
    return phase_rows(_surviving_trials(run), run.recorded, _time(run)) if _rows(run) else []


def crash_phase_name(run: ComparisonFolder) -> str:
    """Say what ``crash_phase_rows`` divide, because it is not the average user's downtime."""
    time = "longest wait" if has_several_groups(run.recorded) else "downtime"
    return next((f"{time} {_names(run, column)[2]}" for column in _rows(run)), time)


def _names(run: ComparisonFolder, column: str) -> tuple[str, str, str]:
    """Under the route "any", every site uses the crashed replica."""
    if _NAMES[column] == _AT_CRASH and run.recorded.scenario.route == "any":
        return _AT_CRASH[0], *_WORST_HIT
    return _NAMES[column]


@remembered
def _rows(run: ComparisonFolder) -> dict[str, Row]:
    """Return a row for each column of the scorecard that has trials, the surviving sites first."""
    rows: dict[str, Row] = {}
    for column, trials in _measured(run).items():
        name, label, phrase = _names(run, column)
        rows[column] = times_row(
            trials,
            run.recorded,
            _time(run),
            condition=name,
            label=site_label(label, _time(run)),
            phrase=phrase if rows or _ruled_rows(run) else f"{phrase} after a {_crash(run)}",
            statistics=_statistics(run),
            is_ranked=False,
        )
    return rows


def _statistics(run: ComparisonFolder) -> tuple[str, str]:
    return "p50", next(map(tail_of, _measured(run).values()), "max")


@remembered
def _measured(run: ComparisonFolder) -> dict[str, Frame]:
    if method_of(run).gaps:
        columns = [*method_of(run).gaps]
    elif has_several_groups(run.recorded):
        columns = [waiting_column(run), WAITS[1], INTERRUPTED_WAIT]
    else:
        own_workload = [OWN_WORKLOAD] if silenced_by_workload(run) else []
        columns = [surviving_column(run), *own_workload, _CONTENDED, _CRASHED_SITE]
    return {column: trials for column in columns if len(trials := _trials(run, column))}


def _is_further(run: ComparisonFolder, column: str, row: Row) -> bool:
    """Whether a row is shown below those of the sites. The hot key matters only without a leader."""
    if _NAMES[column] == _HOT_KEY:
        return bool(run.recorded.leaderless) and has_any(row)
    return _NAMES[column] != _AT_CRASH


def _notes(run: ComparisonFolder, topic: Topic) -> Iterator[str]:
    manifest = run.recorded
    medians = medians_of(surviving_row(topic))
    yield from average_notes(topic)
    if not _without_election(run):
        yield from family_notes(manifest, medians)
    yield from write_notes(timed_by_writes(run), manifest)
    yield from setting_notes(manifest, medians)
    yield from _timeout_notes(run)
    yield from _deviations(run)
    stalls_ms = scorecard_column(run, _CONTENDED).to_dict()
    yield from as_notes([*failover_caveats(manifest, medians, stalls_ms), *imdea_caveats(manifest, medians)], "caveat")


def _without_election(run: ComparisonFolder) -> list[str]:
    """Return the leaderless protocols under which only the crashed site is down, until its clients time out."""
    manifest = run.recorded
    medians = {row.condition: medians_of(row) for row in _rows(run).values()}
    if not manifest.crash or manifest.scenario.route == "any":
        return []
    least_ms = NEARLY * manifest.crash.client_timeout_ms
    timed_out = [name for name, ms in medians.get(_AT_CRASH[0], {}).items() if least_ms <= ms < math.inf]
    return [name for name in timed_out if name in manifest.leaderless and medians.get(MAIN, {}).get(name) == 0]


def _timeout_notes(run: ComparisonFolder) -> Iterator[str]:
    """State the client timeout, without which the crashed site's downtime looks like a property of the protocols."""
    manifest = run.recorded
    if not manifest.crash:
        return
    timeout = f"{manifest.crash.client_timeout_ms / 1000:g} s"
    if names := _without_election(run):
        are_alike = {*run.client_sites} == {*manifest.sites} and len({run.shares[site] for site in manifest.sites}) == 1
        who = f"1 site in {len(manifest.sites)}" if are_alike else "the crashed site"
        needs = "needs" if len(names) == 1 else "need"
        yield condition(f"{display_names(names)} {needs} no election: {who} waits for the client timeout of {timeout}.")
    else:
        yield condition(f"The client timeout is {timeout}.")


def _deviations(run: ComparisonFolder) -> Sequence[str]:
    """Say how the trials differ from the scenario."""
    measured = {*run.crash_trials.reindex(columns=["metric"])["metric"]}
    parts = {}
    if has_surviving_sites(run):
        beside = _CONTENDED if method_of(run).is_light else SURVIVING_SITES
        parts["The surviving sites were"] = deviations_of(run, _OTHER_SITES, beside)
    if has_surviving_sites(run) and not method_of(run).is_light and _CONTENDED in measured:
        parts["The hot key was"] = deviations_of(run, _CONTENDED)
    if _CRASHED_SITE in measured:
        subject = "The average user" if _ruled_rows(run) else "The crashed site"
        parts[f"{subject} was"] = deviations_of(run, _CRASHED_SITE)
    return deviation_notes(parts, "Measured in separate trials,")


@remembered
def other_failover_topics(run: ComparisonFolder) -> list[Topic]:
    """Return every kind of trial with its number, the phases, and each site's latency."""
    rows = [replace(row, details=(_trial_counts(row),)) for row in (*_rows(run).values(), *_ruled_rows(run))]
    rows = _with_detection(run, rows)
    topics = (
        Topic(metric="failover", heading=_heading(run), rows=tuple(rows), deciding=()),
        Topic(metric="failover", heading="by phase", rows=tuple(crash_phase_rows(run)), deciding=()),
        Topic(metric="failover", heading="mean latency", rows=tuple(_site_rows(run)), deciding=()),
    )
    return [topic for topic in topics if topic.rows]


def _with_detection(run: ComparisonFolder, rows: Sequence[Row]) -> list[Row]:
    """Add the time to detect the crash to the hot key, where every protocol waits for it, or else to the first row."""
    trials = detecting_trials(run)
    if not (rows and len(trials)):
        return [*rows]
    detection = times_row(
        trials, run.recorded, "detect_ms", condition="", label="time to detect", statistics=["p50"], is_ranked=False
    )
    explained_row = next((row for row in rows if row.condition == _HOT_KEY[0]), rows[0])
    return [replace(row, details=(detection, *row.details)) if row is explained_row else row for row in rows]


def _trial_counts(row: Row) -> Row:
    cells = {name: (exact(len(first.by_seed)),) for name, (first, *_) in row.cells.items()}
    return Row(condition="", label="trials", measures=(COUNT,), cells=cells)


def _site_rows(run: ComparisonFolder) -> Iterator[Row]:
    by_site = split_by(run.crash, "site") if len(run.crash) else {}
    for site in filter(by_site.__contains__, run.client_sites):
        row = before_and_after(by_site[site], run.recorded, Places(run.recorded).city(site))
        yield replace(row, condition=MAIN, site=site, form="list")


def failover_scores(run: ComparisonFolder) -> dict[str, dict[str, float]]:
    """Return the columns of ``scores``."""
    if not len(run.scorecard) or not (run.recorded.crash or has_estimates(run)):
        return {}
    if has_several_groups(run.recorded):
        names = [*WAITS, INTERRUPTED_WAIT, SURVIVING_WAIT]
    elif method_of(run).gaps:
        names = [*method_of(run).gaps]
    else:
        names = [*RECOVERIES, FAILOVER_TAIL, SURVIVING_SITES, SURVIVING_TAIL]
    stored = {name: {str(key): ms for key, ms in scorecard_column(run, name).items()} for name in names}
    ruled = {row.measures[0].key: medians_of(row) for row in _ruled_rows(run)}
    return stored | {name: medians_of(row) for name, row in _rows(run).items()} | ruled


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
        AVERAGE_USER if _ruled_rows(run) else "",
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
