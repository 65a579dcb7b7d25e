"""Keeps a pair's verdict where a third protocol makes a topic rank by other rows than the pair would alone."""

from collections.abc import Collection, Iterable, Sequence
from itertools import combinations

from msgspec.structs import replace

from consensus_bench.report.model import Row, Topic
from consensus_bench.report.ranking import duel


def pairs_of(protocols: Iterable[str]) -> frozenset[frozenset[str]]:
    """Return all pairs, as ``Row.skips`` has them."""
    return frozenset(map(frozenset, combinations(protocols, 2)))


def decided_by(topic: Topic, pairs: Collection[tuple[str, str]], rows: Sequence[Row]) -> Topic:
    """Rank ``pairs`` by ``rows`` alone, if that changes a verdict. Rows that the topic lacks are added to it."""
    before, after = ([duel(each, *pair)._replace(leads=()) for pair in pairs] for each in (topic.deciding_rows, rows))
    if before == after:
        return topic

    ours = frozenset(map(frozenset, pairs))
    others = pairs_of(topic.protocols) - ours
    table = [*topic.rows, *(row for row in rows if not any(row is each for each in topic.rows))]
    chosen = {index for index, row in enumerate(table) if any(row is each for each in rows)}
    for index in chosen.symmetric_difference(topic.deciding):
        table[index] = replace(table[index], skips=table[index].skips | (others if index in chosen else ours))
    return replace(topic, rows=tuple(table), deciding=(*topic.deciding, *sorted(chosen - {*topic.deciding})))
