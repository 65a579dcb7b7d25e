"""Reads what a comparison prints, by the conditions of its rows."""

from consensus_bench.report.compare.latency import printed_latency
from consensus_bench.report.compare.summary import comparison_topics
from consensus_bench.report.document.table import topic_table
from consensus_bench.report.document.winners import verdicts_as_data
from consensus_bench.report.memo import remembering
from consensus_bench.report.model import Row


@remembering()
def lines(run, metric="latency"):
    """The cells of one topic's table by their label, without the verdicts."""
    [topic] = (each for each in comparison_topics(run) if each.metric == metric)
    return {label.strip(): cells[: len(topic.protocols)] for label, *cells in topic_table(topic).rows}


@remembering()
def printed(run):
    """The values of the latency table and its details, by condition, measure and protocol."""
    rows = [each for row in printed_latency(run).rows for each in (row, *row.details) if isinstance(each, Row)]
    return {
        (row.condition, measure.key): {name: cell[position].value for name, cell in row.cells.items()}
        for row in rows
        for position, measure in enumerate(row.measures)
    }


@remembering()
def verdicts(run):
    """The ``winners`` of a run whose tables a test has edited."""
    return [each for topic in comparison_topics(run) for each in verdicts_as_data(topic)]


def all_winners(run):
    return {name for each in verdicts(run) for name in each["winners"]}
