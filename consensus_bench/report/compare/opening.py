"""The first screen of a comparison's report: the conclusions, the scorecard, and a chart for each of its topics."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from consensus_bench.experiments.comparison.leader_crash import RECOVERIES
from consensus_bench.report.common.caveats import failover_best_case
from consensus_bench.report.common.checks import tally
from consensus_bench.report.common.estimates import ESTIMATE_ERROR
from consensus_bench.report.common.formatting import display_name, joined, plural, under_each
from consensus_bench.report.common.page import Card, Section, Table
from consensus_bench.report.compare.capacity import has_estimates, has_key_limit
from consensus_bench.report.compare.causes_section import cause_cards
from consensus_bench.report.compare.conclusions import conclusions
from consensus_bench.report.compare.distributions import trial_times
from consensus_bench.report.compare.figures import FIGURES
from consensus_bench.report.compare.rows import ScoreRow, score_rows
from consensus_bench.report.compare.rows import row_table as row_table
from consensus_bench.report.compare.scorecard import setup_lines, warnings
from consensus_bench.report.compare.workloads import choices_tables
from consensus_bench.report.load import ComparisonFolder

LOAD_CAPTION: Final = "Latency by load."
_CARDS_IN_A_ROW: Final = 3
_MAX_COLUMNS: Final = 3
"""A card with more protocols than this has a row for each, unless that would make it wider."""


class _Topic(NamedTuple):
    """A card, which links to ``section``."""

    title: str
    section: str
    figure: str
    caption: str


TIMELINES: Final = {
    "timeline": "Throughput over time. Faults are shaded.",
    "latency_timeline": "Latency over time. Red: a fault. Triangle: a new leader.",
}
"""The captions of the figures over time."""


def _topics(run: ComparisonFolder) -> dict[str, _Topic]:
    """Return the cards by topic. An open loop's timeline shows latency, since its throughput follows the arrivals."""
    timeline = "latency_timeline" if run.recorded.workload.rate or run.replayed else "timeline"
    keys = ", on private keys" if len(trial_times(run, RECOVERIES[0])) else ""
    return {
        "availability": _Topic("Availability", "faults", timeline, TIMELINES[timeline]),
        "latency": _Topic("Latency", "sites", "latency_by_site", "Latency at each client site."),
        "throughput": _Topic("Throughput", "load", "latency_by_load", LOAD_CAPTION),
        "failover": _Topic("Failover", "failover", "crash", f"Recovery from a crash{keys}."),
    }


def opening(run: ComparisonFolder) -> Section:
    """Build the first section. A topic that the run did not measure has no card."""
    rows = score_rows(run)
    topics = _topics(run)
    table = row_table(run.protocols, rows)
    table.columns[0] = "" if run.recorded.live else "Simulated"

    findings = conclusions(run)
    texts = [" ".join([each.text, *each.causes]) for each in findings]
    has_two_on_latency = [each.topic for each in findings[:2]] == ["latency", "latency"]
    result_sentences = 2 if has_two_on_latency else 1
    section = Section("answer", "Scorecard", texts[result_sentences:], warnings=warnings(run))
    results = findings[:result_sentences]
    section.result = " ".join(each.text for each in results)
    if any(each.causes for each in results):
        section.explained = [(each.text, " ".join(each.causes)) for each in results]
    section.text += [*_setup(run), *_terms(run, rows)]
    section.headline = [table] if rows else []

    section.setup.append(f"Safety: {tally(run)}.")
    if has_estimates(run):
        section.setup.append(f"Throughput estimates have an error of up to {100 * ESTIMATE_ERROR:g} %.")
        if has_key_limit(run):
            section.setup.append("Those that the hot key limits are accurate only to a factor of two.")
    if any(row.topic == "failover" for row in rows):
        section.setup += failover_best_case(run.recorded)

    for name, topic in topics.items():
        _, has_data = FIGURES[topic.figure]
        if any(row.topic == name for row in rows) and has_data(run):
            section.cards.append(Card(topic.title, Table("", [], []), topic.figure, topic.caption, topic.section))
    room = max(0, _CARDS_IN_A_ROW - len(section.cards))
    section.cards += cause_cards(run)[:room]
    section.tables = choices_tables(run)

    if not section.result:  # there is no rival
        first_rows = [first_row(run, name) for name in topics]
        section.result = " ".join(filter(None, first_rows))
    return section


def _setup(run: ComparisonFolder) -> list[str]:
    """Tell a reader who did not run the comparison what it is."""
    recorded = run.recorded
    setup = " ".join(setup_lines(run))
    if recorded.live:
        return [setup]
    model = f"the round trips of {recorded.topology.name} and the hardware profile {recorded.profile.name}"
    runs = f"{plural(len(recorded.seeds), 'run')} of {recorded.scenario.duration:g} s per protocol"
    return [setup, f"No real system was measured. The simulation uses {model}, in {runs}.", *_best_case(run)]


def _best_case(run: ComparisonFolder) -> Iterator[str]:
    """Say which protocols execute commands sooner than the code of EPaxos' authors does."""
    names = []
    for name in run.protocols:
        options = run.recorded.options_of(name)
        if options.get("execution_order") == "pairwise" and options.get("waits_for") != "rows":
            names.append(display_name(name))
    if names:
        subject = "is the best case: it has" if len(names) == 1 else "are the best case: each has"
        yield (
            f"{joined(names)} {subject} this project's own execution order, and waits only for conflicts. "
            "The preset epaxos-imdea predicts a real EPaxos code base."
        )


def _terms(run: ComparisonFolder, rows: Sequence[ScoreRow]) -> Iterator[str]:
    if run.recorded.workload.keys == "conflict":
        yield "Hot key: one key that all clients share, so writes to it conflict. Other operations use private keys."
    if any(row.key == "best_sites_mean_ms" for row in rows):
        yield "Best sites: each protocol gets the replica sites with its lowest mean latency for the same clients."


def card_table(protocols: Sequence[str], rows: Sequence[ScoreRow]) -> Table:
    """Tabulate ``rows`` for a card, with a column per protocol unless there are too many."""
    table = row_table(protocols, rows)
    if len(protocols) <= _MAX_COLUMNS or len(rows) > len(protocols):
        return table
    columns, *lines = ([cell.strip() for cell in line] for line in zip(table.columns, *table.rows, strict=True))
    return Table("", columns, lines, best=frozenset((column - 1, row + 1, 0) for row, column, _ in table.best))


def first_row(run: ComparisonFolder, topic: str) -> str:
    """Return the scorecard's first row on ``topic`` as a sentence, or return "" if it has none."""
    row = next((row for row in score_rows(run) if row.topic == topic), None)
    if row is None:
        return ""
    label = f"{row.heading} ({row.label.strip()})" if row.heading else row.label
    return f"{label}{' is' if topic == 'failover' else ':'} {under_each(row.cells)}."
