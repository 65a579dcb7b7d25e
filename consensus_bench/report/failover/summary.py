"""The topics of a failover experiment, and its first screen."""

import math
from collections.abc import Iterator, Sequence
from functools import partial

from msgspec.structs import replace

from consensus_bench.contract.text import joined
from consensus_bench.folder.failover import CONTENDED_PERCENT, TRIALS_FOR_STALLS
from consensus_bench.measure.metrics.downtime import is_precise
from consensus_bench.measure.metrics.treatment import missed
from consensus_bench.migrations.tables import migrate_harms
from consensus_bench.report.common.outcomes.verdicts import injected_rows
from consensus_bench.report.common.setup.cluster_lines import cluster_lines
from consensus_bench.report.common.setup.conditions import run_lines
from consensus_bench.report.common.setup.fault_names import fault_heading
from consensus_bench.report.document.blocks import Block
from consensus_bench.report.document.headline import exceptions, headline
from consensus_bench.report.document.screens import topic_blocks, topic_notes
from consensus_bench.report.document.table import topic_table
from consensus_bench.report.failover.operations import harms_of_operations
from consensus_bench.report.failover.results import FailoverResults
from consensus_bench.report.formatting import display_names
from consensus_bench.report.memo import remembered
from consensus_bench.report.model import Row, Topic
from consensus_bench.report.notes import Note, as_notes, condition, open_question
from consensus_bench.report.topics.downtime import downtime_topic, further_rows
from consensus_bench.report.topics.downtime_notes import average_notes, timed
from consensus_bench.report.topics.failed_requests import MEDIAN_FAILED
from consensus_bench.report.topics.fault_details import event_rows, new_leader_rows, site_operation_rows
from consensus_bench.report.topics.fault_trials import FaultTrials
from consensus_bench.report.topics.outage_times import phase_rows, surviving_row
from consensus_bench.simulation.faults.kinds import Crash, MachineFault


@remembered
def fault_trials(run: FailoverResults, fault: str) -> FaultTrials:
    """Return the trials of one of the ``faults``."""
    tested = run.definition(fault)
    trials = migrate_harms(run.trials_of(fault), partial(harms_of_operations, run, fault))

    violated = {each.protocol for each in run.recorded.violations}
    log = run.injected[run.injected["fault"] == fault]
    unaffected = {*log.loc[log["kind"] == tested.kind, "protocol"]} - {*trials["protocol"]} - violated

    kinds = injected_rows(log).groupby("protocol")["kind"].agg(set)
    return FaultTrials(
        trials,
        run.recorded,
        tested,
        unaffected=[name for name in run.protocols if name in unaffected],
        missed=missed({name: kinds.get(name, ()) for name in run.protocols if name not in violated}),
    )


@remembered
def fault_topic(run: FailoverResults, fault: str) -> Topic:
    """Return the table and the notes on one fault."""
    topic = downtime_topic(fault_trials(run, fault))
    notes = (*_beyond_budget(run, fault, topic), *average_notes(topic), *topic.notes)
    return replace(topic, rows=_of(fault, topic.rows), by_site=_of(fault, topic.by_site), notes=notes)


@remembered
def detail_topics(run: FailoverResults, fault: str) -> dict[str, Topic]:
    """Return the tables on one fault that its first screen lacks, by their title."""
    trials = fault_trials(run, fault)
    main = fault_topic(run, fault)
    shown = {(row.condition, row.label) for row in main.rows}
    at_sites = timed(trials.column, trials.timed_by_writes, run.recorded)
    tables = {
        "By site": (at_sites, main.by_site),
        "New leaders": ("leader at the end", [*new_leader_rows(trials, with_latency=True)]),
        "From detection to recovery": ("time after the fault", [*event_rows(trials)]),
        "Phases": (at_sites, _phase_rows(run, fault) if has_phases(run, fault) else []),
        "Further measures": (
            at_sites,
            [row for row in further_rows(trials) if (row.condition, row.label) not in shown],
        ),
        "Operations by site": ("longest gap", site_operation_rows(trials)),
    }
    return {
        title: Topic(metric="failover", heading=heading, rows=_of(fault, rows), deciding=(), is_abridged=True)
        for title, (heading, rows) in tables.items()
        if any(row.cells for row in rows)
    }


@remembered
def _phase_rows(run: FailoverResults, fault: str) -> list[Row]:
    trials = fault_trials(run, fault)
    return phase_rows(trials.worst, run.recorded, trials.column)


def has_phases(run: FailoverResults, fault: str) -> bool:
    """Whether any downtime can be divided into phases."""
    return any(row.details for row in _phase_rows(run, fault))


def _of(fault: str, rows: Sequence[Row]) -> tuple[Row, ...]:
    return tuple(replace(row, where={"fault": fault}) for row in rows)


def _beyond_budget(run: FailoverResults, fault: str, topic: Topic) -> Iterator[Note]:
    """With a precision, trials are added until all questions are settled, unless the budget ends first."""
    percent = run.recorded.settings.get("precision", 0) if run.recorded.complete else 0
    if not percent:
        return
    medians = {name: cell[0] for name, cell in topic.rows[0].cells.items() if name not in topic.data["outcomes"]}
    rough = [
        name for name, each in medians.items() if each.by_seed and not is_precise([*each.by_seed.values()], percent)
    ]
    if rough:
        yield open_question("trials", f"give the median of {display_names(rough)} within {percent:g} %")

    stalls = fault_trials(run, fault).whole.groupby("protocol")["key_stall_ms"].agg(["count", "min"])
    is_open = stalls["count"].between(1, TRIALS_FOR_STALLS - 1) & stalls["min"].eq(0)
    if is_open.any() and run.recorded.workload.conflict >= CONTENDED_PERCENT:
        yield open_question("trials", "tell how often a key stops")


def findings(run: FailoverResults) -> list[Block]:
    """Show one fault in full. Each of several gets the rows of its headline, and they share their common notes."""
    topics = {fault: fault_topic(run, fault) for fault in run.faults}
    if len(topics) == 1:
        return topic_blocks(topics[run.faults[0]])

    notes = [note for topic in topics.values() for note in as_notes(topic.notes, "condition")]
    common = [note for note in dict.fromkeys(notes) if notes.count(note) == len(topics) or note.kind == "caveat"]
    blocks: list[Block] = []
    for fault, topic in topics.items():
        brief = _brief(topic)
        said = headline(brief)
        own = [note for note in topic_notes(topic) if note not in common]
        blocks += [
            replace(said, text=f"With {fault}: {said.text}"),
            topic_table(brief),
            *own,
        ]
    return [*blocks, *common]


def _brief(topic: Topic) -> Topic:
    """Keep the rows of the groups of sites and of failed requests, and those that the headline rests on or names."""
    named = [surviving_row(topic), *topic.deciding_rows, *(row for row, _ in exceptions(topic))]
    named += [row for row in topic.rows if row.condition == "fault_site" or row.measures[0].key == MEDIAN_FAILED]
    kept = [index for index, row in enumerate(topic.rows) if row in named or row.is_quoted]
    rows = (
        replace(row, details=tuple(each for each in row.details if isinstance(each, Row) and each.is_quoted))
        for row in map(topic.rows.__getitem__, kept)
    )
    return replace(topic, rows=tuple(rows), deciding=tuple(map(kept.index, topic.deciding)))


def setup_lines(run: FailoverResults) -> list[str]:
    """State what was simulated. Several faults are named beside their results instead."""
    sites, load, *disturbances = run_lines(run.recorded)
    if len(run.faults) == 1:
        disturbances[:0] = [f"{fault_title(run, run.faults[0])}.", *_targets(run, run.faults[0])]
    return [sites, load, *disturbances, *cluster_lines(run.recorded)]


def _targets(run: FailoverResults, fault: str) -> list[str]:
    """Name the sites that the role "follower" stood for."""
    tested = run.definition(fault)
    if not isinstance(tested, Crash | MachineFault) or tested.target != "follower":
        return []
    log = run.injected[(run.injected["fault"] == fault) & (run.injected["kind"] == tested.kind)]
    cities = [run.places.city(site) for site in run.recorded.sites if site in {*log["target"]}]
    varies = ", depending on the trial" if len(cities) > 1 else ""
    return [condition(f"That replica is in {joined(cities, 'or')}{varies}.")] if cities else []


def fault_title(run: FailoverResults, fault: str, protocol: str = "") -> str:
    """Describe ``fault`` in words, for one protocol or for all."""
    has_leader = run.recorded.has_leader and protocol not in run.recorded.leaderless
    return fault_heading(fault, run.recorded, has_leader)


def has_downtime(run: FailoverResults, fault: str) -> bool:
    """Whether any site was down in any trial. With several groups, any wait counts."""
    trials = fault_trials(run, fault)
    return bool(trials.rows[trials.column].any())


def worst_faults(run: FailoverResults) -> list[str]:
    """Order the faults by their longest median downtime."""

    def longest_ms(fault: str) -> float:
        return max((cell[0].value for cell in fault_topic(run, fault).rows[0].cells.values()), default=-math.inf)

    return sorted(run.faults, key=longest_ms, reverse=True)
