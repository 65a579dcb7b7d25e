"""Says where in a study which verdict holds. This module sees only rows and their settings."""

import math
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from consensus_bench.report.document.blocks import Headline
from consensus_bench.report.document.headline import NO_WINNER, spoken
from consensus_bench.report.document.table import is_ranked, outcome
from consensus_bench.report.formatting import display_name
from consensus_bench.report.model import Row, Topic
from consensus_bench.report.ranking import verdict
from consensus_bench.report.study.axes import Point
from consensus_bench.report.study.claims import Claim, claim_of
from consensus_bench.report.study.extents import Grid

_WINS: Final = ("wins", "win")


def study_headline(topics: Mapping[Point, Topic], grid: Grid) -> Headline:
    """Sum up the verdicts on all ``topics``. Without rivals, give the range of their first measure."""
    first = next(iter(topics.values()))
    if not _has_rivals(topics):
        return Headline(first.metric, " ".join(_ranges(topics, grid)))

    claims = _claims(topics)
    opening, *rest = (*_wins(claims, grid, first.praise), *_without_winner(claims, grid))
    phrases = {topic.deciding_rows[0].phrase for topic in topics.values()}
    if len(phrases) == 1 and all(phrases):
        opening = _capitalized(f"{phrases.pop()}, {opening}")
    elif not any(claim.winners for claim in claims.values()):
        opening = _capitalized(opening)
    return Headline(first.metric, f"{opening}.", tuple(f"{_capitalized(clause)}." for clause in rest))


def tally(topics: Mapping[Point, Topic]) -> str:
    """Count the verdicts, for a table that shows only some of them."""
    if not _has_rivals(topics):
        return ""
    best = Counter(outcome(verdict(each.deciding_rows), each.protocols) for each in topics.values())
    measures = Counter(claim.by for claim in _claims(topics).values() if claim.by)
    counts = "; ".join(f"{name} {count:,}" for name, count in best.items())
    wins = (f"Wins by the {noun}: {count:,}." for noun, count in measures.items())
    return " ".join([f"Best, in all {len(topics):,} combinations: {counts}.", *wins])


def _has_rivals(topics: Mapping[Point, Topic]) -> bool:
    return any(is_ranked(row) for topic in topics.values() for row in topic.deciding_rows)


def _claims(topics: Mapping[Point, Topic]) -> dict[Point, Claim]:
    return {point: claim_of(each.deciding_rows, verdict(each.deciding_rows)) for point, each in topics.items()}


def _ranges(topics: Mapping[Point, Topic], grid: Grid) -> Iterator[str]:
    """Quote the lowest and the highest value of each protocol."""
    alike: dict[tuple[str, str], dict[Point, Row]] = {}
    for point, topic in topics.items():
        row = topic.rows[0]
        for name in row.cells:
            subject = f"{row.measures[0].noun or row.measures[0].name} {row.phrase}".rstrip()
            alike.setdefault((name, subject), {})[point] = row

    for (name, subject), rows in alike.items():
        values = {point: row.cells[name][0].value for point, row in rows.items()}
        known = sorted((point for point in rows if not math.isnan(values[point])), key=values.__getitem__) or [*rows]
        ends = {spoken(rows[point], name): point for point in (known[0], known[-1])}
        for point in ends.values():
            grid.cite([point])
        if len(ends) == 1:
            extent = f"is {next(iter(ends))}{grid.where(known if len(known) == len(topics) else known[-1:])}"
        else:
            extent = "ranges from " + " to ".join(text + grid.where([point]) for text, point in ends.items())
        yield f"Under {display_name(name)}, the {subject} {extent}."


def _wins(claims: Mapping[Point, Claim], grid: Grid, praise: tuple[str, str]) -> Iterator[str]:
    """The praise is for the first measure, so a win by another one names that."""
    winners = {point: claim.winners for point, claim in claims.items() if claim.winners}
    if not winners:
        return
    by_measure: dict[str, list[Point]] = {}
    for point in winners:
        by_measure.setdefault(claims[point].by, []).append(point)

    undecided = {point for point, claim in claims.items() if claim.kind in ("uncertain", "not ranked")}
    [by, *others] = by_measure
    if others:
        yield grid.leads(winners, _WINS, undecided)
        yield from (f"{grid.where(at).strip()}, the win is by the {noun}" for noun, at in by_measure.items() if noun)
    else:
        yield grid.leads(winners, (f"wins by the {by}", f"win by the {by}") if by else praise, undecided)


def _without_winner(claims: Mapping[Point, Claim], grid: Grid) -> Iterator[str]:
    for kind, words in NO_WINNER.items():
        if points := [point for point, claim in claims.items() if claim.kind == kind]:
            sides = {claims[point].sides for point in points}
            detail = "; ".join(sides.pop()) if len(sides) == 1 else ""
            yield f"{grid.where(points).strip()}, {words}{f': {detail}' if detail else ''}"


def _capitalized(clause: str) -> str:
    return clause[0].upper() + clause[1:]
