"""Lays out the rows of a study's combinations as tables. This module sees only rows and their settings."""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from consensus_bench.report.document.blocks import BEST, Table
from consensus_bench.report.document.table import (
    DOUBT_MARK,
    cell,
    detail_lines,
    headed,
    heading,
    is_ranked,
    leads,
    outcome,
    row_label,
)
from consensus_bench.report.formatting import MISSING, display_name
from consensus_bench.report.model import Measure, Row, Topic
from consensus_bench.report.ranking import verdict

type Labels = tuple[str, ...]
"""The values of a combination's settings, as text."""
_INDENT: Final = "  "


def verdict_table(keys: Sequence[str], topics: Mapping[Labels, Topic], protocols: Sequence[str]) -> Table:
    """Give each combination a line with its settings and its verdict, and each further row a line below that.

    The first lines all have the measures of the caption. A first row with other measures moves to a line of its own.
    """
    first = next(iter(topics.values()))
    usual = headed(first)
    blank = [""] * (len(keys) - 1)
    lines: list[list[str]] = []
    best: set[tuple[int, int, int]] = set()

    for labels, topic in topics.items():
        found = verdict(topic.deciding_rows)
        start = len(lines)
        for index, row in enumerate(topic.rows):
            is_usual = _keys(row.measures) == _keys(usual)
            if not index and not is_usual:
                lines.append([*labels, *[""] * len(protocols), ""])
            if index in topic.deciding:
                best |= {(len(lines), len(keys) + protocols.index(name), at) for name, at in leads(row, found)}
            label = row_label(row, usual) if index else f"{topic.heading}: {row_label(row, usual)}"
            own = labels if is_usual and not index else [_INDENT + label, *blank]
            lines.append([*own, *(_marked(row, name, usual) for name in protocols), ""])
            lines += [[label, *blank, *cells, ""] for label, *cells in detail_lines(row, protocols, usual)]
        if any(map(is_ranked, topic.deciding_rows)):
            lines[start][-1] = outcome(found, topic.protocols)

    columns = [*keys, *map(display_name, protocols), BEST]
    if not any(line[-1] for line in lines):
        columns, lines = columns[:-1], [line[:-1] for line in lines]
    has_doubts = any(text.endswith(DOUBT_MARK) for line in lines for text in line[len(keys) :])
    footnote = f"{DOUBT_MARK} The notes say why this value may mislead." if has_doubts else ""
    return Table(_caption(topics), columns, lines, len(keys), footnote=footnote, best=frozenset(best), pairs=True)


def _keys(measures: Sequence[Measure]) -> list[str]:
    return [measure.key for measure in measures]


def _marked(row: Row, protocol: str, usual: Sequence[Measure]) -> str:
    return cell(row, protocol, usual) + DOUBT_MARK * any(each.doubts for each in row.cells.get(protocol, ()))


def _caption(topics: Mapping[Labels, Topic]) -> str:
    phrases = {topic.rows[0].phrase for topic in topics.values()}
    return ", ".join(filter(None, [heading(next(iter(topics.values()))), phrases.pop() if len(phrases) == 1 else ""]))


def score_table(
    caption: str, keys: Sequence[str], rows: Mapping[Labels, Row], protocols: Sequence[str], measure: Measure
) -> Table:
    """Tabulate one ``measure`` by combination and protocol. The caption has its unit."""
    lines = [[*labels, *(_score_cell(row, name, measure) for name in protocols)] for labels, row in rows.items()]
    return Table(caption, [*keys, *map(display_name, protocols)], lines, len(keys))


def _score_cell(row: Row, protocol: str, measure: Measure) -> str:
    return cell(Row(condition="", label="", measures=(measure,), cells=row.cells), protocol, [measure])


def site_tables(
    keys: Sequence[str], rows: Mapping[Labels, Sequence[Row]], protocols: Sequence[str], city: Callable[[str], str]
) -> Iterator[Table]:
    """Yield a table with a column per site for the rows that share a condition and a caption, at several sites."""
    alike: dict[tuple[str, str], dict[Labels, dict[str, Row]]] = {}
    for labels, own in rows.items():
        for row in own:
            caption = ": ".join(filter(None, [row.label, heading(Topic(metric="", rows=(row,)))]))
            alike.setdefault((row.condition, caption), {}).setdefault(labels, {})[row.site] = row

    for (_, caption), by_labels in alike.items():
        sites = [*dict.fromkeys(site for own in by_labels.values() for site in own)]
        lines = [
            [name, *labels, *(cell(own[site], name, own[site].measures) if site in own else MISSING for site in sites)]
            for name in protocols
            for labels, own in by_labels.items()
            if any(name in row.cells for row in own.values())
        ]
        if len(sites) > 1:
            texts = 1 + len(keys)
            columns = ["protocol", *keys, *map(city, sites)]
            yield Table(f"By site, {caption}", columns, _folded(lines, texts), texts, grouped=True)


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
