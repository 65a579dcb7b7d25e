"""Arranges topics as a first screen, or as the opening of a page."""

from collections.abc import Iterable, Sequence

from consensus_bench.report.document.blocks import Block, Figure, Part, Table, Text, walk
from consensus_bench.report.document.headline import headline
from consensus_bench.report.document.table import topic_table
from consensus_bench.report.model import Topic
from consensus_bench.report.noisy_tails import legend_for
from consensus_bench.report.notes import Note, as_notes


def topic_blocks(topic: Topic) -> list[Block]:
    """Return a topic's headline, its table and its notes."""
    return [headline(topic), topic_table(topic), *topic_notes(topic)]


def further_verdicts(topic: Topic) -> list[Block]:
    """Return what a topic's headline leaves to ``--details``."""
    further = headline(topic).further
    return [Text(f"{topic.metric.capitalize()}: {' '.join(further)}")] if further else []


def topic_notes(topic: Topic) -> list[Note]:
    """Return the sentences below a topic's table."""
    return [*as_notes(topic.notes, "condition", topic.metric)]


def topic_column(topic: Topic, key: str, figures: Sequence[Figure]) -> Part:
    """Return a topic's headline above its charts, for ``Columns``. Its title links to the part ``key``."""
    return Part(key, topic.metric.capitalize(), [headline(topic), *topic_notes(topic), *figures])


def legend(blocks: Iterable[Block]) -> list[str]:
    """Explain the mark ~, if a table among ``blocks`` has it."""
    return legend_for(row for block in walk(blocks) if isinstance(block, Table) for row in block.rows)
