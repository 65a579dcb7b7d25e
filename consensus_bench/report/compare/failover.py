"""The leader crash in a comparison's report."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from consensus_bench.experiments.metrics.election_spread import election_spread_ms
from consensus_bench.experiments.metrics.latency import rounded
from consensus_bench.folder.comparison import RECOVERIES, WAITS
from consensus_bench.report.common.formatting import display_name, under_each
from consensus_bench.report.common.outcomes.caveats import failover_best_case
from consensus_bench.report.common.outcomes.downtime_phases import BY_PHASE
from consensus_bench.report.common.outcomes.impact import DOWNTIME, crash_table
from consensus_bench.report.common.outcomes.verdicts import not_recovering
from consensus_bench.report.common.pages.page import Section, as_part
from consensus_bench.report.common.places import Places
from consensus_bench.report.common.setup.groups import LONGEST_WAIT, has_several_groups
from consensus_bench.report.common.site_names import named_cause
from consensus_bench.report.compare.plots.distributions import trial_times
from consensus_bench.report.compare.runs import scorecard_column
from consensus_bench.report.compare.samples.recovery import (
    has_only_gaps,
    recovery_notes,
    recovery_rows,
    surviving_column,
    trial_downtimes,
    waiting_column,
)
from consensus_bench.report.compare.text.conclusions import main_answers
from consensus_bench.report.compare.text.rows import printed_rows, score_rows, topic_rows
from consensus_bench.report.compare.text.scores import comparison_scores
from consensus_bench.report.document.blocks import Block, Part, Table
from consensus_bench.report.estimates import of_trials
from consensus_bench.report.load import ComparisonFolder
from consensus_bench.report.model import Measure, Row, Topic

_MEDIAN: Final = Measure(
    key="downtime_p50_ms",
    name="median",
    noun="median downtime",
    number=lambda ms: rounded(ms / 1000),
    unit="s",
    words={0: "none", math.inf: "does not recover"},
    better="lower",
    resolution=100,
    paired="sign",
)


def failover_topic(run: ComparisonFolder) -> Topic | None:
    spread_ms = election_spread_ms(run.recorded.options.values())
    rows = []
    for each in printed_rows(topic_rows(run, "failover")):
        trials = {name: times for name, times in trial_downtimes(run, each.key).items() if times}
        cells = {name: (of_trials(dict(enumerate(times)), 0.5, spread_ms),) for name, times in trials.items()}
        if cells:
            rows.append(Row(condition=each.key, label=each.label.strip(), measures=(_MEDIAN,), cells=cells))
    answer = main_answers(run).get("failover") if rows else None
    return Topic(metric="failover", rows=tuple(rows), notes=tuple(answer.notes if answer else ())) if rows else None


def other_failover_topics(_run: ComparisonFolder) -> list[Topic]:
    return []


def failover_scores(run: ComparisonFolder) -> dict[str, dict[str, float]]:
    return {str(name): column.to_dict() for name, column in comparison_scores(run).filter(regex="^failover_").items()}


def failover_warnings(run: ComparisonFolder) -> list[str]:
    crashes = scorecard_column(run, "failover_cause").dropna()
    after_crash = {str(name): named_cause(cause, Places(run.recorded).city) for name, cause in crashes.items()}
    return not_recovering(after_crash, " from a crash")


def failover_caption(run: ComparisonFolder) -> str:
    crashed = "a replica"
    if run.recorded.has_leader and not has_several_groups(run.recorded):
        crashed = "the leader, or of a replica if no one leads" if run.recorded.leaderless else "the leader"
    return " ".join([f"Each dot is one crash of {crashed}.", *failover_best_case(run.recorded)])


def failover_details(run: ComparisonFolder) -> list[Block]:
    rows = [[name, *cells] for name, cells in recovery_rows(run).items()]
    return [Table("; ".join(recovery_notes(run)).capitalize(), ["", *map(display_name, run.protocols)], rows)]


def failover_part(run: ComparisonFolder) -> Part:
    return as_part(_failover(run))


def _trial_counts(run: ComparisonFolder) -> Iterator[str]:
    columns = {
        surviving_column(run): "at the surviving sites",
        RECOVERIES[1]: "of interrupted operations",
        RECOVERIES[2]: "on the hot key",
        waiting_column(run): "of the longest wait",
        WAITS[1]: "on the hot key",
    }
    for column, where in columns.items():
        trials = trial_times(run, column)
        if len(trials):
            counts = {name: str((trials["protocol"] == name).sum()) for name in run.protocols}
            yield f"Trials {where}: {under_each(counts)}."


def _downtimes(run: ComparisonFolder) -> list[str]:
    """State the scorecard's first row on the crash."""
    rows = [row for row in score_rows(run) if row.topic == "failover" and row.heading]
    return [f"The {row.heading} ({row.label.strip()}) is {under_each(row.cells)}." for row in rows]


def _failover(run: ComparisonFolder) -> Section:
    section = Section("failover", "Failover", text=_downtimes(run))
    section.figures = [
        ("downtime_by_phase", BY_PHASE),
        ("crash", "Recovery from a crash."),
    ]
    section.tables.append(replace(_crashes_by_site(run), collapsed="By site", data_file="crash.csv"))

    timeouts = recovery_notes(run)
    setup = [f"{', '.join(timeouts).capitalize()}."] if timeouts else []
    definition = LONGEST_WAIT if has_several_groups(run.recorded) else DOWNTIME
    section.notes += [
        definition,
        " ".join([*setup, *_trial_counts(run)]),
        "In a leaderless protocol, the replica at the site of --leader crashes. The command "
        "'consensus-bench failover' runs other faults.",
    ]
    return section


def _crashes_by_site(run: ComparisonFolder) -> Table:
    cities = {site: Places(run.recorded).city(site) for site in run.client_sites}
    table = crash_table(run.in_order(run.crash), cities)
    if has_only_gaps(run):
        return table

    def without_gap(cells: Sequence[str]) -> list[str]:  # the gaps of these few trials would be a second downtime
        gap_column = 2
        return [cell for column, cell in enumerate(cells) if column != gap_column]

    caption = "Mean latency before the crash and after the recovery."
    rows = [without_gap(row) for row in table.rows]
    return Table(caption, without_gap(table.columns), rows, texts=2, grouped=True)
