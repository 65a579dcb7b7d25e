"""Sums up the answers at all combinations of a study. It ranks nothing itself."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, TypeAlias

from consensus_bench.report.answers.answer import Answer, names_of, with_verb
from consensus_bench.report.answers.bottlenecks import fault_clauses
from consensus_bench.report.answers.downtime import span_of
from consensus_bench.report.answers.throughput import batching_condition
from consensus_bench.report.common.verdicts import weaker, with_tolerance
from consensus_bench.report.study.bottlenecks import maxima_of
from consensus_bench.report.study.extents import Grid
from consensus_bench.report.study.notes import tail_notes, trial_notes
from consensus_bench.report.study.ranking import Combination, conditions
from consensus_bench.report.study.values import AVAILABILITY, StudyValues
from consensus_bench.report.study.verdicts import answers_by_point
from consensus_bench.report.winners.latency import tail_name

_Answers: TypeAlias = Mapping[Combination, Answer]
_Leaders: TypeAlias = dict[Combination, tuple[str, ...]]
_WITHOUT_WINNER: Final = {"tie": "The protocols tie", "uncertain": "The winner is unclear"}
_MAX_EXPLAINED: Final = 3


def summary(study: StudyValues) -> list[str]:
    """Say who leads where, and why. A single combination gets the whole verdict of its command."""
    answers = answers_by_point(study)
    grid = study.grid
    if len(grid.points) == len(answers) == 1:
        [answer] = answers.values()
        return [answer.text, *answer.explanation]

    sizes = [each.batch_size for maxima in maxima_of(study).values() for each in maxima.values()]
    condition = f"{batching_condition(sizes)}, " if sizes else ""
    claims = [
        _qualified(study, f"{condition}{clause}.", leaders)
        for what, leaders in _leaders(study, answers).items()
        if (clause := grid.leads(leaders, what))
    ]
    for kind, clause in _WITHOUT_WINNER.items():
        if found := {point: answer.decision for point, answer in answers.items() if answer.decision.kind == kind}:
            tied = {point: tuple(decision.ranked) for point, decision in found.items() if kind == "tie"}
            subject = _tie_clause(study, tied) if tied else clause
            claims.append(_qualified(study, f"{subject}{grid.where(found)}.", tied))

    doubts = [*_possible_costs(grid, answers), *tail_notes(study)]
    causes = [*_timeouts(study), *_causes(study, answers)]
    caveats = dict.fromkeys(caveat for answer in answers.values() for caveat in answer.caveats)
    return [*trial_notes(study), *_saturation(study), *claims, *doubts, *causes, *caveats]


def _tie_clause(study: StudyValues, tied: _Leaders) -> str:
    """A protocol that is not ranked is no part of a tie."""
    first, *others = {frozenset(names) for names in tied.values()}
    if others:
        return "The ranked protocols tie"
    names = [name for name in study.protocols if name in first]
    return _WITHOUT_WINNER["tie"] if len(names) == len(study.protocols) else f"{names_of(names)} tie"


def _leaders(study: StudyValues, answers: _Answers) -> dict[str, _Leaders]:
    """Return the leaders at each combination, by the phrase for what they have."""
    if not answers:
        return {}
    if study.kind != "study":
        best = "highest load that meets the target" if study.has_target else study.headline.best
        return {f"the {best}": {point: answer.decision.winners for point, answer in answers.items()}}

    by_statistic: dict[str, _Leaders] = {}
    for point, answer in answers.items():
        for statistic, leaders in answer.decision.leaders.items():
            is_explained = statistic == "availability" and any(
                (*point, name) in study.growing for name in study.protocols
            )
            if leaders and not is_explained:
                by_statistic.setdefault(statistic, {})[point] = leaders

    found = {f"the {AVAILABILITY.best}": by_statistic.pop("availability", {})}
    lower = "lower" if len(study.protocols) == 2 else "lowest"
    for leaders_at in (by_statistic[name] for name in sorted(by_statistic)):
        same = [name for name in sorted(by_statistic) if by_statistic[name] == leaders_at]
        found[f"the {lower} {' and '.join(same)}"] = leaders_at
    return found


def _qualified(study: StudyValues, claim: str, favoured: _Leaders) -> str:
    """Add which of the ``favoured`` protocols tolerate fewer failures."""
    is_weaker: dict[str, list[bool]] = {}
    for point, names in favoured.items():
        for name in names:
            is_weaker.setdefault(name, []).append(name in weaker(study.tolerates.get(point, {})))
    fewer = [name for name, at_each in is_weaker.items() if any(at_each)]
    return with_tolerance(claim, fewer, "" if all(all(is_weaker[name]) for name in fewer) else " in some combinations")


def _possible_costs(grid: Grid, answers: _Answers) -> Iterator[str]:
    """Name the trade-offs of which only one side is confirmed."""
    found: dict[tuple[tuple[str, ...], str], list[Combination]] = {}
    for point, answer in answers.items():
        decision = answer.decision
        led = [statistic for statistic, leaders in decision.leaders.items() if leaders]
        if decision.kind == "trade-off" and len(led) == 1:
            other = tail_name(decision) if led == ["mean"] else "mean"
            found.setdefault((decision.leaders[led[0]], other), []).append(point)
    for (names, other), points in found.items():
        yield f"{names_of(names)} may have the higher {other}{grid.where(points)}."


def _saturation(study: StudyValues) -> Iterator[str]:
    """Say where latency grows with the run. If only the rate varies, give the two between which that begins."""
    grid = study.grid
    by_points: dict[frozenset[Combination], list[str]] = {}
    for name in study.protocols if study.kind == "study" else ():
        points = frozenset(point for point in grid.points if (*point, name) in study.growing)
        by_points.setdefault(points, []).append(name)

    unsaturated = by_points.pop(frozenset(), [])
    is_by_rate = study.keys in (["rate"], ["workload.rate"])
    for points, names in by_points.items():
        where = grid.where(points)
        sustained = {*grid.points} - points
        if is_by_rate and sustained and max(sustained) < min(points):
            where = f" between {max(sustained)[0]:,.9g} and {min(points)[0]:,.9g} ops/s"
        yield f"{with_verb(names, 'saturates', 'saturate')}{where}."
    if is_by_rate and by_points and unsaturated:
        yield f"{with_verb(unsaturated, 'sustains', 'sustain')} {max(grid.points)[0]:,.9g} ops/s."


def _timeouts(study: StudyValues) -> Iterator[str]:
    """Say where the downtime is that of the client timeout, and not that of the protocol."""
    by_points: dict[tuple[Combination, ...], list[str]] = {}
    for name in study.protocols:
        points = tuple(point for point, names in study.timed_out.items() if name in names)
        by_points.setdefault(points, []).append(name)
    by_points.pop((), None)

    for points, names in by_points.items():
        sentence = f"The client timeout sets the downtime of {names_of(names)}{study.grid.where(points)}"
        elections_ms = [ms for point in points for name, ms in study.elections_ms[point].items() if name in names]
        yield (
            f"{sentence}, although there is a new leader after {span_of(elections_ms)}."
            if elections_ms
            else f"{sentence}."
        )
    if by_points:
        timeouts_ms = {study.client_timeout_ms(point) for points in by_points for point in points}
        yield f"Clients wait {span_of(timeouts_ms)} before they retry (--client-timeout)."


def _causes(study: StudyValues, answers: _Answers) -> Iterator[str]:
    """Explain the first combination that has causes, and the next few in which a bottleneck is new."""
    searched = maxima_of(study)
    found: dict[tuple[str, ...], str] = {}
    for point, answer in answers.items():
        if answer.causes:
            where = conditions(study.keys, point).removeprefix(", ")
            maxima = searched.get(point, {})
            limits = (*(each.resource for each in maxima.values()), *fault_clauses(maxima))
            found.setdefault(limits, f"With {where}: {' '.join(answer.causes)}")
    yield from [*found.values()][:_MAX_EXPLAINED]
