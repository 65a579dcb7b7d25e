"""Lays out a topic as a table: a column per protocol, and each row's verdict."""

import math
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from consensus_bench.report.document.blocks import BEST, Table
from consensus_bench.report.formatting import MISSING, display_name, display_names
from consensus_bench.report.model import Estimate, Facts, Measure, Row, Topic
from consensus_bench.report.ranking import Verdict, favoured, verdict

DOUBT_MARK: Final = "*"
_INDENT: Final = "  "
_INTERVALS: Final = "A range is the 95 % confidence interval of an uncertain percentile."
_WITHOUT_WINNER: Final = {"uncertain": "unclear"}
_LONGEST_NAMES: Final = 17
_PARTS_ERROR: Final = 0.02
"""Parts that miss their total by more than this share are not rounded to fit it."""
_SEPARATORS: Final = {"list": " / ", "count": " of ", "change": " → ", "range": " to "}
"""What separates the values in a cell, by ``Row.form``."""


def topic_table(topic: Topic) -> Table:
    """The heading names the measures and the unit of the first row. Rows with others name their own."""
    protocols = topic.protocols
    usual = headed(topic)
    said = doubts(topic.deciding_rows)
    lines: list[list[str]] = []
    best: set[tuple[int, int, int]] = set()

    rows = [row for row in topic.rows if not (topic.is_abridged and row.is_minor)]
    for row in rows:
        found = verdict([row]) if is_ranked(row) else None
        if found:
            best |= {(len(lines), 1 + protocols.index(name), position) for name, position in leads(row, found)}
        cells = [cell(row, name, usual) + DOUBT_MARK * _has_other_doubt(row, name, said) for name in protocols]
        lines.append([row_label(row, usual), *cells, outcome(found, [*row.cells]) if found else ""])
        lines += [[*line, ""] for line in detail_lines(row, protocols, usual, is_abridged=topic.is_abridged)]

    columns = [heading(topic), *map(display_name, protocols), BEST]
    if not any(line[-1] for line in lines):
        columns, lines = columns[:-1], [line[:-1] for line in lines]
    others = doubts(row for row in rows if any(_has_other_doubt(row, name, said) for name in row.cells))
    footnote = " ".join([DOUBT_MARK, *doubt_sentences(others, protocols)]) if others else ""
    if any(each.shows_interval for row in rows for own in row.cells.values() for each in own):
        footnote = f"{footnote} {_INTERVALS}".lstrip()
    return Table("", columns, lines, footnote=footnote, best=frozenset(best), pairs=True)


def stacked_table(titled: Sequence[tuple[str, Topic]]) -> Table:
    """Put topics below each other, each under its title, for a paper. It has no verdicts, parts or recorded text."""
    names = [*dict.fromkeys(display_name(name) for _, topic in titled for name in topic.protocols)]
    lines: list[list[str]] = []
    best: set[tuple[int, int, int]] = set()
    footnotes = []
    for title, topic in titled:
        table = topic_table(replace(topic, rows=tuple(map(_only_numbers, topic.rows))))
        heading, *columns = table.columns
        lines.append([f"{title}: {heading}", *[""] * len(names)])
        best |= {(len(lines) + row, 1 + names.index(columns[column - 1]), at) for row, column, at in table.best}
        for label, *cells in table.rows:
            by_name = dict(zip(columns, cells, strict=True))
            lines.append([_INDENT + label, *(by_name.get(name, MISSING) for name in names)])
        footnotes.append(table.footnote)
    return Table("", ["", *names], lines, footnote=" ".join(filter(None, footnotes)), best=frozenset(best), pairs=True)


def _only_numbers(row: Row) -> Row:
    return replace(row, details=tuple(each for each in row.details if isinstance(each, Row) and not each.is_part))


def is_ranked(row: Row) -> bool:
    """Whether a row can have a verdict."""
    return len(row.cells) > 1 and any(measure.better for measure in row.measures)


def outcome(found: Verdict, protocols: Sequence[str]) -> str:
    """Name the winners, or the kind of a verdict that has none."""
    names = ", ".join(map(display_name, found.winners))
    losers = [name for name in protocols if name not in found.winners]
    if len(names) > _LONGEST_NAMES and len(found.winners) > 1 and len(losers) == 1:
        return f"all but {display_name(losers[0])}"
    return names or _WITHOUT_WINNER.get(found.kind, found.kind)


def number(measure: Measure, estimate: Estimate) -> str:
    """Format one value without its unit. Tables, headlines and charts all use this."""
    if math.isnan(estimate.value):
        return MISSING
    if estimate.shows_interval and not estimate.is_least:
        return "\N{EN DASH}".join(map(measure.number, estimate.confidence))
    return measure.words.get(estimate.value) or sign(estimate) + measure.number(estimate.value)


def sign(estimate: Estimate) -> str:
    """Return what precedes a value that is only a lower bound, or uncertain."""
    return "≥ " if estimate.is_least else "~" * estimate.is_rough


def with_unit(measure: Measure, estimate: Estimate) -> str:
    """Format one value, and add the unit unless it is a word."""
    text = number(measure, estimate)
    return f"{text} {measure.unit}".rstrip() if _is_number(measure, estimate) else text


def cell(row: Row, protocol: str, usual: Sequence[Measure] = ()) -> str:
    """Format one protocol's values. The unit is omitted if it is that of the ``usual`` measures."""
    if protocol not in row.cells:
        return MISSING
    pairs = [*zip(row.measures, row.cells[protocol], strict=True)]
    while len(pairs) > 1 and row.form == "list" and not pairs[-1][0].better and math.isnan(pairs[-1][1].value):
        pairs.pop()
    texts = [number(*each) for each in pairs]
    numbers = [index for index, each in enumerate(pairs) if _is_number(*each)]
    if not numbers:
        return _SEPARATORS[row.form].join(dict.fromkeys(texts))

    unit = _unit(row.measures)
    if not unit or unit != _unit(usual):
        for index in numbers[-1:] if unit else numbers:
            texts[index] = with_unit(*pairs[index])
    return _SEPARATORS[row.form].join(texts)


def detail_lines(
    row: Row, protocols: Sequence[str], usual: Sequence[Measure] = (), *, is_abridged: bool = False
) -> Iterator[list[str]]:
    """Yield the label and the cells of each detail. Parts add up to their total as printed."""
    parts = [each for each in row.details if isinstance(each, Row) and each.is_part]
    shares = {name: rounded_parts(row, parts, name, usual) for name in protocols}
    for detail in row.details:
        if is_abridged and detail.is_minor:
            continue
        if isinstance(detail, Facts):
            yield [_INDENT + detail.label, *(detail.cells.get(name, "") for name in protocols)]
        elif detail.is_part:
            yield [_INDENT + detail.label, *(shares[name][parts.index(detail)] for name in protocols)]
        else:
            cells = (cell(detail, name, usual) if name in detail.cells else "" for name in protocols)
            yield [_INDENT + row_label(detail, usual), *cells]
            yield from ([_INDENT + label, *rest] for label, *rest in detail_lines(detail, protocols, usual))


def doubts(rows: Iterable[Row]) -> dict[str, list[str]]:
    """Return the protocols to which each doubt in ``rows`` applies."""
    found: dict[str, dict[str, None]] = {}
    for row in rows:
        for name, estimates in row.cells.items():
            for why in (why for each in estimates for why in each.doubts):
                found.setdefault(why, {})[name] = None
    return {doubt: [*names] for doubt, names in found.items()}


def doubt_clauses(found: Mapping[str, Sequence[str]], protocols: Collection[str]) -> list[str]:
    """State each doubt, and whom it concerns unless it concerns all."""
    return [
        doubt if len(names) == len(protocols) else f"under {display_names(names)}, {doubt}"
        for doubt, names in found.items()
    ]


def doubt_sentences(found: Mapping[str, Sequence[str]], protocols: Collection[str]) -> list[str]:
    """Make each of the ``doubt_clauses`` a sentence."""
    return [f"{clause[0].upper()}{clause[1:]}." for clause in doubt_clauses(found, protocols)]


def unsaid_doubts(topic: Topic, rows: Iterable[Row]) -> dict[str, list[str]]:
    """Return the ``doubts`` in ``rows`` that no note states. A note that names no protocol concerns all."""

    def is_said(doubt: str, names: Sequence[str]) -> bool:
        notes = (note for note in topic.notes if doubt in note.lower())
        named = ({name for name in topic.protocols if display_name(name) in note} for note in notes)
        return any({*names} <= (each or {*topic.protocols}) for each in named)

    return {doubt: names for doubt, names in doubts(rows).items() if not is_said(doubt, names)}


def _has_other_doubt(row: Row, protocol: str, said: Mapping[str, Sequence[str]]) -> bool:
    return any(protocol not in said.get(why, ()) for each in row.cells.get(protocol, ()) for why in each.doubts)


def leads(row: Row, found: Verdict) -> Iterator[tuple[str, int]]:
    """Yield each protocol with the position of each measure in which it has a confirmed lead over all its rivals.

    Those of a winner are the losers. In a trade-off, they are all whom that measure does not favour.
    """
    for position, measure in enumerate(row.measures):
        is_traded = found.kind == "trade-off" and measure.better
        ahead = favoured(row, position, [*row.cells]) if is_traded else found.winners
        rivals = [name for name in row.cells if name not in ahead]
        for name in ahead if rivals else ():
            if all(any(lead.measure == measure for lead in found.duels[name, rival].leads) for rival in rivals):
                yield name, position


def _is_number(measure: Measure, estimate: Estimate) -> bool:
    return not math.isnan(estimate.value) and estimate.value not in measure.words


def _unit(measures: Iterable[Measure]) -> str:
    units = {measure.unit for measure in measures}
    return units.pop() if len(units) == 1 else ""


def _names(measures: Iterable[Measure]) -> str:
    return " / ".join(measure.name for measure in measures)


def headed(topic: Topic) -> tuple[Measure, ...]:
    """Return the first row's measures. Over seconds and milliseconds, a heading has no unit, and each cell its own."""
    first = topic.rows[0]
    rows = (each for row in topic.rows for each in (row, *row.details) if isinstance(each, Row))
    if _unit(first.measures) == "s" and any(_unit(row.measures) == "ms" for row in rows):
        return tuple(replace(measure, unit="") for measure in first.measures)
    return first.measures


def heading(topic: Topic) -> str:
    """Name what a table shows, with the measures and the unit of its first row."""
    measures = headed(topic)[:1] if topic.rows[0].form == "count" else headed(topic)  # both count the same things
    statistics = ", ".join(filter(None, [_names(measures), _unit(measures)]))
    return f"{topic.heading} ({statistics})" if topic.heading and statistics else topic.heading or statistics


def row_label(row: Row, usual: Sequence[Measure]) -> str:
    """Return a row's label, with the names of its measures unless they are the ``usual`` ones."""
    is_plain = len(row.measures) == 1 or row.form != "list" or _names(row.measures) == _names(usual)
    return row.label if is_plain else f"{row.label} ({_names(row.measures)})"


def rounded_parts(whole: Row, parts: Sequence[Row], protocol: str, usual: Sequence[Measure]) -> list[str]:
    """Return a protocol's cell in each of ``parts``, rounded so that they add up to their totals as printed."""
    own = [part for part in parts if protocol in part.cells]
    if not own or protocol not in whole.cells:
        return [""] * len(parts)
    by_measure = zip(*(part.cells[protocol] for part in own), strict=True)
    rounded = [*map(_adding_up, whole.measures, whole.cells[protocol], by_measure)]
    unit = "" if whole.measures[0].unit == _unit(usual) else whole.measures[0].unit
    texts = (f"{' / '.join(each)} {unit}".rstrip() for each in zip(*rounded, strict=False))
    cells = texts if all(rounded) else (cell(part, protocol, usual) for part in own)
    return [next(cells) if protocol in part.cells else "" for part in parts]


def _adding_up(measure: Measure, total: Estimate, parts: Sequence[Estimate]) -> list[str]:
    """Round ``parts`` to the last digit of their ``total``, the largest remainders up. Return none if they miss it."""
    values = [part.value for part in parts]
    printed = re.fullmatch(r"~?([\d,]+)\.?(\d*)", number(measure, total))
    if not (printed and total.value and math.isclose(sum(values), total.value, rel_tol=_PARTS_ERROR)):
        return []

    steps = int(printed[1].replace(",", "") + printed[2])
    exact = [steps * value / sum(values) for value in values]
    counts = [math.floor(each) for each in exact]
    for index in sorted(range(len(exact)), key=lambda index: counts[index] - exact[index])[: steps - sum(counts)]:
        counts[index] += 1
    digits = len(printed[2])
    texts = (f"{count / 10**digits:,.{digits}f}" for count in counts)
    return ["≥ " * part.is_least + text for part, text in zip(parts, texts, strict=True)]
