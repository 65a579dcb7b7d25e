"""Words a topic's verdict. This module sees only rows, so a headline can quote nothing but its table."""

import math
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from consensus_bench.contract.text import joined
from consensus_bench.report.document.blocks import Headline
from consensus_bench.report.document.table import (
    cell,
    doubt_clauses,
    is_ranked,
    unsaid_doubts,
    with_unit,
)
from consensus_bench.report.formatting import display_name, display_names
from consensus_bench.report.model import Measure, Row, Topic
from consensus_bench.report.ranking import LuckyMeasure, Verdict, gap, side, verdict

_SPOKEN: Final = {0.0: "zero", math.inf: "unbounded"}
"""How a sentence introduces the values for which a table has words, as in "unbounded (no recovery)"."""
_NAMED_VALUES: Final = 3
"""More values than these are quoted as a range."""
_NAMED_ROWS: Final = 3
_MOST_DETAILS: Final = 2
_MOST_WORDS: Final = 30
"""A longer quotation of a row is harder to read than the row."""
NO_WINNER: Final = {
    "tie": "the protocols tie",
    "trade-off": "there is a trade-off",
    "uncertain": "the order is unclear",
    "not ranked": "the protocols are not ranked",
}


class _Quantity(NamedTuple):
    """One measure of one row."""

    row: Row
    position: int

    @property
    def measure(self) -> Measure:
        return self.row.measures[self.position]

    @property
    def noun(self) -> str:
        return self.measure.noun or self.measure.name

    @property
    def subject(self) -> str:
        return f"{self.noun} {self.row.phrase}".rstrip()

    def under_condition(self, clause: str) -> str:
        return f"{self.row.phrase}, {clause}" if self.row.phrase else clause

    def text(self, protocol: str) -> str:
        estimate = self.row.cells[protocol][self.position]
        if math.isnan(estimate.value):
            return "unknown"
        if self.row.form == "count":
            return f"{cell(self.row, protocol)} {self.measure.name}"
        if words := self.measure.words.get(estimate.value):
            quantity = _SPOKEN.get(estimate.value, words)
            return words if quantity == words else f"{quantity} ({words})"
        return with_unit(self.measure, estimate)

    def groups(self, protocols: Iterable[str]) -> dict[str, list[str]]:
        """Group the protocols by their printed value, best first."""
        known = [name for name in protocols if name in self.row.cells]
        sign = -1 if self.measure.better == "higher" else 1
        values = {name: sign * self.row.cells[name][self.position].value for name in known}
        ordered = sorted(known, key=lambda name: (math.isnan(values[name]), values[name]))
        return {text: [name for name in known if self.text(name) == text] for text in map(self.text, ordered)}


def spoken(row: Row, protocol: str) -> str:
    """Give a protocol's first value as a sentence has it."""
    return _Quantity(row, 0).text(protocol)


def headline(topic: Topic) -> Headline:
    """State the verdict with the values on which it rests, and the two sentences that qualify it most."""
    rows = topic.deciding_rows
    if not rows:
        first, *rest = _by_row(topic)
        return Headline(topic.metric, first, tuple(rest))

    found = verdict(rows)
    barred = _barred(rows, found)
    if not any(map(is_ranked, rows)):
        first, *rest = _unranked(rows)
    elif found.winners:
        first, *rest = _win(topic, found)
    else:
        first, *rest = _without_winner(topic, found, barred)
    said = unsaid_doubts(topic, barred)
    doubts = {why: names for why, names in unsaid_doubts(topic, rows).items() if names != said.get(why)}
    caveats = [_sentence("; ".join(doubt_clauses(doubts, topic.protocols)))] if doubts else []
    quotes = [*_quoted(topic)]
    changes = [*_outcomes(topic, _changed(topic), ("wins", "win"))]

    is_reasoned = found.winners or found.kind == "trade-off" or barred
    shown = [*caveats, *(rest if is_reasoned else ()), *changes][:_MOST_DETAILS]
    if len(shown + quotes) <= _MOST_DETAILS and all(len(each.split()) <= _MOST_WORDS for each in quotes):
        shown += quotes  # all or none, because two of them may point different ways
    shown = [*shown, *(() if is_reasoned else rest)][:_MOST_DETAILS]
    sentences = [*rest, *caveats, *quotes, *changes]
    further = [each for each in sentences if each not in shown]
    pairs = () if found.winners else _pairs(rows, found)
    return Headline(topic.metric, first, tuple(each for each in sentences if each in shown), (*further, *pairs))


def _barred(rows: Sequence[Row], found: Verdict) -> list[Row]:
    """Select the deciding rows of which the headline says why they are not ranked."""
    if found.winners or found.kind == "trade-off" or not any(map(is_ranked, rows)):
        return []
    unranked = [row for row in rows if is_ranked(row) and verdict([row]).kind == "not ranked"]
    if _has_order(found):
        return unranked if len(unranked) < len(_firsts(rows)) else []
    return [*rows] if found.kind == "not ranked" else unranked


def _win(topic: Topic, found: Verdict) -> Iterator[str]:
    """Quote the first measure of each deciding row, and any other without which a loser would not be beaten."""
    losers = [name for name in _protocols(topic.deciding_rows) if name not in found.winners]
    leads = [found.duels[winner, loser].leads[0] for winner in found.winners for loser in losers]
    ranked = _ranked(topic.deciding_rows)
    reasons = [each for each in ranked if any(each.row is lead.row and each.measure == lead.measure for lead in leads)]
    quoted = [each for each in ranked if each in reasons or each == _ranked([each.row])[0]]
    quoted = [each for each in quoted if each in reasons or not isinstance(each.measure, LuckyMeasure)]

    if len(reasons) > 1:
        claim, reasons = _with_common_condition(_wins(found), reasons)
        yield f"{claim}: {', and '.join(_beaten_by(each, found, losers) for each in reasons)}."
        quoted = _with_common_condition("", quoted)[1]
    else:
        [main] = reasons
        quoted.remove(main)
        quoted = _with_common_condition("", [main, *quoted])[1][1:]
        claim = _wins(found, topic.praise) if main == ranked[0] else _wins(found)
        ours = f"{'its' if len(found.winners) == 1 else 'their'} {main.noun} is {_span(main, found.winners)}"
        why = _cause(main, found.winners) or _reason_of_losers(main.row, found.winners, losers)
        yield f"{claim}: {main.under_condition(ours)}, against {_of_losers(main, losers)}{why}."
    yield from (_sentence(_quote(each)) for each in quoted)


def _with_common_condition(claim: str, quantities: Sequence[_Quantity]) -> tuple[str, list[_Quantity]]:
    """If one row has all ``quantities``, move its condition from them to the ``claim``."""
    if not quantities or any(each.row is not quantities[0].row for each in quantities):
        return claim, [*quantities]
    bare = [each._replace(row=replace(each.row, phrase="")) for each in quantities]
    return f"{claim} {quantities[0].row.phrase}".rstrip(), bare


def _beaten_by(reason: _Quantity, found: Verdict, losers: Sequence[str]) -> str:
    """Say whom the winners beat by one measure."""
    beaten = [
        loser
        for loser in losers
        if any(found.duels[winner, loser].leads[0].measure == reason.measure for winner in found.winners)
    ]
    return f"over {display_names(beaten)} by the {reason.subject}"


def _cause(quantity: _Quantity, ahead: Sequence[str]) -> str:
    """Name the part in which those ``ahead`` lead by the most, if it is the same against every rival."""
    row, position = quantity
    parts = [each for each in row.details if isinstance(each, Row) and each.is_part and each.measures[position:]]
    if not parts or any(each.cells.keys() != row.cells.keys() for each in parts):
        return ""

    def main_cause(name: str, rival: str) -> str:
        """If a loss in one part offsets the largest lead, a second part may also make up most of the difference."""
        leads = [(each.cells[rival][position].value - each.cells[name][position].value, each.phrase) for each in parts]
        (_, phrase), *others = sorted(leads, reverse=True)
        difference = sum(lead for lead, _ in leads)
        return "" if any(lead > difference / 2 for lead, _ in others) else phrase

    causes = {main_cause(name, rival) for name in ahead for rival in row.cells if rival not in ahead}
    return f", mainly due to {causes.pop()}" if len(causes) == 1 and all(causes) else ""


def _shared_reason(row: Row, protocols: Sequence[str]) -> str:
    """Return the reason that all of ``protocols`` have, or ""."""
    reasons = {row.reasons.get(name, ("", "")) for name in protocols}
    return reasons.pop()[len(protocols) > 1] if len(reasons) == 1 else ""


def _reason_of_losers(row: Row, winners: Sequence[str], losers: Sequence[str]) -> str:
    """Give the losers' reason, unless a winner has it too."""
    reason = _shared_reason(row, losers)
    return f", which {reason}" if reason and not any(_shared_reason(row, [name, *losers]) for name in winners) else ""


def _without_winner(topic: Topic, found: Verdict, barred: Sequence[Row]) -> Iterator[str]:
    """Quote the deciding rows, first one that has no winner either, and say why the ``barred`` ones are not ranked."""
    rows = topic.deciding_rows
    if found.kind == "trade-off":
        yield from _trade_off(_ranked(rows), found)
        return

    apart = barred if len(barred) < len(_firsts(rows)) else []
    first, *others = sorted(_firsts(rows), key=lambda each: (bool(verdict([each.row]).winners), each.row in apart))
    if _has_order(found):
        yield _sentence(f"no protocol clearly beats all others: {_quote(first)}")
    elif found.kind == "tie":
        yield f"A tie: {first.under_condition(f'the {first.noun} is {_span(first, found.front)}')}."
        if reason := _shared_reason(first.row, found.front):
            yield f"{'Both' if len(found.front) == 2 else 'All'} {reason}."
    else:
        yield _sentence(f"{NO_WINNER[found.kind]}{'' if apart else _because(topic, barred)}: {_quote(first)}")
    yield from (_sentence(f"the {each.subject} is not ranked{_because(topic, [each.row])}") for each in _firsts(apart))
    yield from (_sentence(_quote(each)) for each in others if each.row not in apart)


def _has_order(found: Verdict) -> bool:
    return any(each.kind == "win" for each in found.duels.values())


def _because(topic: Topic, rows: Sequence[Row]) -> str:
    clauses = doubt_clauses(unsaid_doubts(topic, rows), topic.protocols)
    return f", because {', and '.join(clauses)}" if clauses else ""


def _trade_off(ranked: Sequence[_Quantity], found: Verdict) -> Iterator[str]:
    """Name the measures that set the unbeaten protocols apart. If one row has them all, name its condition once."""
    sides = [each for each in ranked if len(side(each.row, each.position, found.front)) < len(found.front)]
    claim, sides = _with_common_condition("a trade-off", sides)
    ahead = [side(each.row, each.position, found.front) for each in sides]
    clauses = [f"the {each.subject} favours {display_names(names)}" for each, names in zip(sides, ahead, strict=True)]
    yield _sentence(f"{claim}: {'; '.join(clauses)}")
    yield from (_sentence(_quote(each) + _cause(each, names)) for each, names in zip(sides, ahead, strict=True))


def _pairs(rows: Sequence[Row], found: Verdict) -> Iterator[str]:
    """Say whom the unbeaten protocols beat, by which of several ``rows``, and against whom more data may decide."""
    protocols = _protocols(rows)
    winners: dict[tuple[str, ...], list[str]] = {}
    for name in protocols:
        kinds = {rival: found.duels[name, rival].kind for rival in protocols if rival != name}
        beaten = tuple(rival for rival, kind in kinds.items() if kind == "win")
        if beaten and "loss" not in kinds.values():
            winners.setdefault(beaten, []).append(name)
    for beaten, names in winners.items():
        claim = f"{display_names(names)} {'beats' if len(names) == 1 else 'beat'} {display_names(beaten)}"
        measures = (found.duels[name, rival].leads[0].measure for name in names for rival in beaten)
        if len(rows) > 1:
            claim += f" by the {joined(dict.fromkeys(each.noun or each.name for each in measures), 'or')}"
        rivals = (rival for rival in protocols if rival not in names)
        unclear = [rival for rival in rivals if all(found.duels[name, rival].kind == "uncertain" for name in names)]
        yield f"{claim}; against {display_names(unclear)}, {NO_WINNER['uncertain']}." if unclear else f"{claim}."


def _unranked(rows: Sequence[Row]) -> Iterator[str]:
    """Quote a single protocol, or measures that have no direction."""
    for row in rows:
        quantities = _ranked([row]) or [_Quantity(row, 0)]
        if len(row.cells) != 1:
            yield _sentence(_quote(quantities[0]))
            continue
        [name] = row.cells
        first, *others = quantities
        clauses = [f"the {first.subject} is {first.text(name)}", *(f"the {e.noun} {e.text(name)}" for e in others)]
        yield _sentence(f"under {display_name(name)}, {joined(clauses)}")


def _quoted(topic: Topic) -> Iterator[str]:
    named = [row for row, _ in _changed(topic)]
    rows = (each for row in topic.rows for each in (row, *row.details) if isinstance(each, Row) and each.is_quoted)
    return (_sentence(_quote(_main_quantity(row))) for row in rows if row not in named)


def _main_quantity(row: Row) -> _Quantity:
    """Return the first ranked measure or, without any, the first one. Of a change, it is the later value."""
    return [*_ranked([row]), _Quantity(row, len(row.measures) - 1 if row.form == "change" else 0)][0]


def exceptions(topic: Topic) -> Iterator[tuple[Row, Verdict]]:
    """Yield the other rows that have other winners, and those that clearly deny the winners their win.

    A tie in another kind of quantity denies nothing: a faster protocol is still faster if all are fully available.
    """
    units = {each.measure.unit for each in _ranked(topic.deciding_rows)}
    found = verdict(topic.deciding_rows)
    for index, row in enumerate(topic.rows):
        if index not in topic.deciding and is_ranked(row):
            own = verdict([row])
            is_level = own.kind == "tie" and any(each.measure.unit in units for each in _ranked([row]))
            if own.winners != found.winners and (own.kind in ("win", "trade-off") or is_level):
                yield row, own


def _changed(topic: Topic) -> list[tuple[Row, Verdict]]:
    """Select the ``exceptions`` whose verdict a headline states, those with other winners first.

    If there are such, a brief one leaves the rest to its table, and it needs no values for a tie.
    """
    changed = [
        (row, own) for row, own in exceptions(topic) if not row.is_quoted or (topic.is_brief and own.kind == "tie")
    ]
    won = [each for each in changed if each[1].winners]
    others = [each for each in changed if not each[1].winners]
    return won if won and topic.is_brief else won + others


def _by_row(topic: Topic) -> list[str]:
    """Describe a topic of which no row decides."""
    verdicts = [(row, verdict([row])) for row in topic.rows if is_ranked(row)]
    if not verdicts:
        return [_extent(topic)]
    if len({(each.kind, each.winners) for _, each in verdicts}) == 1:
        scope = "every row" if len(verdicts) == len(topic.rows) else "every ranked row"
        return [f"In {scope}, {_outcome(verdicts[0][1], topic.praise)}."]
    return [" ".join(_outcomes(topic, verdicts, topic.praise))]


def _extent(topic: Topic) -> str:
    ends = [_Quantity(row, 0) for row in (topic.rows[0], topic.rows[-1])[: len(topic.rows)]]
    return " ".join(_sentence(_quote(each)) for each in ends)


def _outcomes(topic: Topic, verdicts: Iterable[tuple[Row, Verdict]], praise: tuple[str, str]) -> Iterator[str]:
    rows: dict[str, list[Row]] = {}
    for row, found in verdicts:
        rows.setdefault(_outcome(found, praise), []).append(row)
    return (_sentence(f"{_where(topic, own)}, {outcome}") for outcome, own in rows.items())


def _outcome(found: Verdict, praise: tuple[str, str]) -> str:
    return _wins(found, praise) if found.winners else NO_WINNER[found.kind]


def _where(topic: Topic, rows: Sequence[Row]) -> str:
    if len(rows) <= _NAMED_ROWS:
        return joined([row.phrase or f'in the row "{row.label}"' for row in rows])
    start = topic.rows.index(rows[0])
    if topic.rows[start : start + len(rows)] == tuple(rows):
        return f"from {rows[0].label} to {rows[-1].label}"
    return f"in {'most' if 2 * len(rows) > len(topic.rows) else 'some'} rows"


def _quote(quantity: _Quantity) -> str:
    """Give one measure of every protocol."""
    groups = quantity.groups(quantity.row.cells)
    if not groups:
        return f"the {quantity.subject} was not measured"
    values = _each(groups)
    if len(groups) == 1 and len(quantity.row.cells) > 1:
        values = f"{next(iter(groups))} for {'both' if len(quantity.row.cells) == 2 else 'all'}"
    if quantity.row.form == "count":  # the noun of a count is the event that it counts
        return f"{quantity.subject} in {values}"
    return quantity.under_condition(f"the {quantity.noun} is {values}")


def _of_losers(quantity: _Quantity, losers: Sequence[str]) -> str:
    """Values that are alike are quoted as a range, because their order means nothing."""
    groups = quantity.groups(losers)
    values = [quantity.row.cells[name][quantity.position].value for names in groups.values() for name in names]
    are_alike = all(gap(value, values[0]) <= quantity.measure.alike for value in values) and "unknown" not in groups
    if len(losers) > 1 and (are_alike or len(groups) >= _NAMED_VALUES):
        return f"{_span(quantity, losers)} for the others"
    return _each(groups)


def _each(groups: dict[str, list[str]]) -> str:
    clauses = [f"{text} for {display_names(names)}" for text, names in groups.items()]
    if len(clauses) > 1 and any(len(names) > 1 for names in groups.values()):
        return f"{', '.join(clauses[:-1])}, and {clauses[-1]}"
    return joined(clauses)


def _span(quantity: _Quantity, protocols: Sequence[str]) -> str:
    texts = [*quantity.groups(protocols)]
    if len({text.removeprefix("~") for text in texts}) == 1:
        return max(texts, key=len)  # with the mark, if any value has it
    low, high = (texts[-1], texts[0]) if quantity.measure.better == "higher" else (texts[0], texts[-1])
    unit = f" {quantity.measure.unit}"
    return f"{low.removesuffix(unit) if high.endswith(unit) else low} to {high}"


def _ranked(rows: Iterable[Row]) -> list[_Quantity]:
    return [_Quantity(row, position) for row in rows for position, each in enumerate(row.measures) if each.better]


def _firsts(rows: Iterable[Row]) -> list[_Quantity]:
    """Return the first ranked measure of each row that has one."""
    return [each for row in rows for each in _ranked([row])[:1]]


def _protocols(rows: Iterable[Row]) -> list[str]:
    return [*dict.fromkeys(name for row in rows for name in row.cells)]


def _wins(found: Verdict, verbs: tuple[str, str] = ("wins", "win")) -> str:
    return f"{display_names(found.winners)} {verbs[len(found.winners) > 1]}"


def _sentence(clause: str) -> str:
    return f"{clause[0].upper()}{clause[1:]}."
