"""A verdict without its numbers, so that the combinations that share it can be described together."""

from collections.abc import Sequence
from typing import NamedTuple

from consensus_bench.report.formatting import display_names
from consensus_bench.report.model import Measure, Row
from consensus_bench.report.ranking import Kind, Verdict, side


class Claim(NamedTuple):
    """``by`` names the measure of a win that is not in the first one. The ``sides`` of a trade-off are in words."""

    kind: Kind
    winners: tuple[str, ...] = ()
    by: str = ""
    sides: tuple[str, ...] = ()


def claim_of(rows: Sequence[Row], found: Verdict) -> Claim:
    """Describe the verdict on ``rows``."""
    if found.kind == "trade-off":
        return Claim(found.kind, sides=_sides(rows, found))
    if not found.winners:
        return Claim(found.kind)
    first = next(measure for row in rows for measure in row.measures if measure.better)
    reasons = dict.fromkeys(found.duels[pair].leads[0].measure.key for pair in _wins(found))
    nouns = {measure.key: _noun(measure) for row in rows for measure in row.measures}
    by = "" if [*reasons] == [first.key] else " and ".join(nouns[key] for key in reasons)
    return Claim(found.kind, found.winners, by)


def margins(found: Verdict) -> dict[str, float]:
    """Return the smallest lead of the winners, for each measure in which they lead all others."""
    leads = [{_noun(lead.measure): lead.margin for lead in found.duels[pair].leads} for pair in _wins(found)]
    shared = [noun for each in leads[:1] for noun in each if all(noun in other for other in leads)]
    return {noun: min(each[noun] for each in leads) for noun in shared}


def is_confirmed(found: Verdict) -> bool:
    """Whether noise explains neither side of a trade-off."""
    duels = (duel for (one, other), duel in found.duels.items() if one in found.front and other in found.front)
    return all(duel.leads for duel in duels if duel.kind == "trade-off")


def _wins(found: Verdict) -> list[tuple[str, str]]:
    return [(one, other) for one, other in found.duels if one in found.winners and other not in found.winners]


def _sides(rows: Sequence[Row], found: Verdict) -> tuple[str, ...]:
    sides = []
    for row in rows:
        for position, measure in enumerate(row.measures):
            names = side(row, position, found.front) if measure.better else found.front
            if len(names) < len(found.front):
                sides.append(f"the {_noun(measure)} favours {display_names(names)}")
    return tuple(sides)


def _noun(measure: Measure) -> str:
    return measure.noun or measure.name
