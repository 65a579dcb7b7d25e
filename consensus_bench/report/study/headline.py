"""Says where in a study which verdict holds. This module sees only rows and their settings."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from consensus_bench.report.document.blocks import Headline
from consensus_bench.report.document.headline import NO_WINNER, spoken
from consensus_bench.report.document.table import is_ranked
from consensus_bench.report.formatting import display_name
from consensus_bench.report.model import Row, Topic
from consensus_bench.report.ranking import verdict
from consensus_bench.report.study.axes import Point
from consensus_bench.report.study.claims import Claim, claim_of
from consensus_bench.report.study.extents import Grid

_WINS: Final = ("wins", "win")


def study_headline(topics: Mapping[Point, Topic], grid: Grid, shown: Sequence[Point]) -> Headline:
    """Sum up the verdicts on all ``topics``. Without rivals, quote the first and the last of those ``shown``."""
    first = next(iter(topics.values()))
    if not any(is_ranked(row) for topic in topics.values() for row in topic.deciding_rows):
        return Headline(first.metric, _ends({at: topics[at].rows[0] for at in (shown[0], shown[-1])}, grid))

    claims = {point: claim_of(each.deciding_rows, verdict(each.deciding_rows)) for point, each in topics.items()}
    opening, *rest = (*_wins(claims, grid, first.praise), *_without_winner(claims, grid))
    phrases = {topic.deciding_rows[0].phrase for topic in topics.values()}
    if len(phrases) == 1 and all(phrases):
        opening = _capitalized(f"{phrases.pop()}, {opening}")
    elif not any(claim.winners for claim in claims.values()):
        opening = _capitalized(opening)
    return Headline(first.metric, f"{opening}.", tuple(f"{_capitalized(clause)}." for clause in rest))


def _ends(rows: Mapping[Point, Row], grid: Grid) -> str:
    """Quote the first measure of each row, which has a single protocol."""
    clauses: dict[str, list[str]] = {}
    for point, row in rows.items():
        measure = row.measures[0]
        for name in row.cells:
            subject = f"Under {display_name(name)}, the {measure.noun or measure.name} {row.phrase}".rstrip()
            clauses.setdefault(subject, []).append(spoken(row, name) + grid.where([point]))
    return " ".join(f"{subject} is {', and '.join(values)}." for subject, values in clauses.items())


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
