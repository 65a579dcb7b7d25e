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
from consensus_bench.report.study.tails import tail_measure
from consensus_bench.report.study.values import AVAILABILITY, StudyValues
from consensus_bench.report.study.verdicts import answers_by_point
from consensus_bench.report.winners.decision import Decision
from consensus_bench.report.winners.latency import tail_name

_Answers: TypeAlias = Mapping[Combination, Answer]
_Leaders: TypeAlias = dict[Combination, tuple[str, ...]]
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
    claims = [_qualified(study, f"{condition}{clause}.", leaders) for clause, leaders in _leads(study, answers)]
    for kind in ("tie", "uncertain"):
        if found := {point: answer.decision for point, answer in answers.items() if answer.decision.kind == kind}:
            tied = {point: tuple(decision.ranked) for point, decision in found.items() if kind == "tie"}
            subject = _tie_clause(study, tied, _tied_statistics(study, found)) if tied else "The winner is unclear"
            claims.append(_qualified(study, f"{subject}{grid.where(found)}.", tied))

    doubts = [*_possible_costs(grid, answers), *tail_notes(study)]
    causes = [*_timeouts(study), *_causes(study, answers)]
    caveats = dict.fromkeys(caveat for answer in answers.values() for caveat in answer.caveats)
    has_backlog = any(rows["end_state"].eq("backlogged").any() for rows in study.whole_trials.values())
    findings = [*trial_notes(study), *claims] if has_backlog else [*claims, *trial_notes(study)]
    return [*_saturation(study), *findings, *doubts, *causes, *caveats]


def _tie_clause(study: StudyValues, tied: _Leaders, statistics: str) -> str:
    """A protocol that is not ranked is no part of a tie."""
    first, *others = {frozenset(names) for names in tied.values()}
    if others:
        return f"The ranked protocols tie in their {statistics}"
    names = [name for name in study.protocols if name in first]
    is_everyone = len(names) == len(study.protocols)
    return f"The {statistics} tie" if is_everyone else f"{names_of(names)} tie in their {statistics}"


def _tied_statistics(study: StudyValues, ties: Mapping[Combination, Decision]) -> str:
    if study.kind == "study":
        tails = {*map(tail_name, ties.values())}
        return "means" if len(tails) > 1 or "" in tails else f"mean and {tails.pop()}"
    return "throughputs" if study.kind == "throughput" else "medians"


def _leads(study: StudyValues, answers: _Answers) -> Iterator[tuple[str, _Leaders]]:
    """Yield a clause on each lead, with the leaders at each combination."""
    grid = study.grid
    decisions = {point: answer.decision for point, answer in answers.items()}
    if decisions and study.kind in ("throughput", "failover"):
        best = "highest load that meets the target" if study.has_target else study.headline.best
        winners = {point: decision.winners for point, decision in decisions.items()}
        undecided = {point for point, each in decisions.items() if each.kind != "tie" or each.left_out}
        undecided -= {point for point in winners if winners[point]}
        if clause := grid.leads(winners, f"the {best}", undecided):
            yield clause, winners
        return

    by_statistic = _leaders(study, decisions)
    for statistic, leaders in by_statistic.items():
        same = [name for name, own in by_statistic.items() if own == leaders and name != "availability"]
        if statistic == "availability":
            yield grid.leads(leaders, f"the {AVAILABILITY.best}", study.unclear_in(AVAILABILITY)), leaders
        elif statistic == same[0]:
            yield _lead_in_time(study, same, leaders), leaders


def _leaders(study: StudyValues, decisions: Mapping[Combination, Decision]) -> dict[str, _Leaders]:
    """Return the leaders at each combination that has any, by statistic."""
    found: dict[str, _Leaders] = {}
    for point, decision in decisions.items():
        is_saturated = any((*point, name) in study.growing for name in study.protocols)
        for statistic, leaders in decision.leaders.items():
            if leaders and not (statistic == "availability" and is_saturated):
                found.setdefault(statistic, {})[point] = leaders
    return dict(sorted(found.items()))


def _lead_in_time(study: StudyValues, statistics: list[str], leaders: _Leaders) -> str:
    """Word a lead in latency or election time. Add where it is unclear, unless the whole verdict there says so."""
    first = statistics[0]
    ranked = {point: decision for point, decision in study.decisions.items() if first in decision.leaders}
    measure = study.headline if first in ("mean", "median") else tail_measure(study, first)
    unclear = study.unclear_in(measure) & ranked.keys()
    unranked = {*study.points} - ranked.keys()

    what = f"the {'lower' if len(study.protocols) == 2 else 'lowest'} {' and '.join(statistics)}"
    clause = study.grid.leads(leaders, what, unclear | unranked)
    if any(ranked[point].kind in ("win", "tie") for point in unclear):
        return f"{clause}; the {first} is unclear{study.grid.where(unclear)}"
    return clause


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
