"""What a comparison shows, in a few sentences that each make one claim."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, Literal, NamedTuple

from consensus_bench.experiments.comparison.leader_crash import RECOVERIES, WAITS
from consensus_bench.experiments.metrics.by_kind import OPERATION_KINDS
from consensus_bench.report.answers.answer import ONE_SEED, Answer, with_verb
from consensus_bench.report.answers.bottlenecks import operation_name, short_causes
from consensus_bench.report.answers.downtime import downtime_verdict
from consensus_bench.report.answers.latency import latency_verdict, shared_verdict
from consensus_bench.report.answers.throughput import maximum_verdict
from consensus_bench.report.common.groups import has_several_groups
from consensus_bench.report.common.maxima import printed_maxima
from consensus_bench.report.common.verdicts import weaker, with_tolerance
from consensus_bench.report.compare.best import latency_leaders, throughput_decision, throughput_leaders
from consensus_bench.report.compare.capacity import has_estimates
from consensus_bench.report.compare.causes import cause_sentences
from consensus_bench.report.compare.lead_limits import standings
from consensus_bench.report.compare.recovery import crash_causes, downtime_decision
from consensus_bench.report.compare.rows import Topic, scorecard_column, throughput_cell
from consensus_bench.report.compare.stale_reads import is_comparable
from consensus_bench.report.compare.verdicts import without_too_fast, without_unranked
from consensus_bench.report.compare.workloads import Latency, decided_workloads
from consensus_bench.report.load import ComparisonFolder
from consensus_bench.report.memo import remembered
from consensus_bench.report.winners.decision import Decision
from consensus_bench.report.winners.latency import deciding_statistic, tail_name

_MOST: Final = 3


class _Conclusion(NamedTuple):
    """A sentence, the protocols whose lead it states (none in a tie), and the sentences that say why."""

    topic: Topic
    text: str
    winners: tuple[str, ...] = ()
    causes: tuple[str, ...] = ()


def answers(run: ComparisonFolder) -> list[Answer]:
    """Return the verdict on each metric that was measured. Latency has one per workload, the scenario's first."""
    found = []
    for row, decision in decided_workloads(run) if len(run.summary) else ():
        found.append(Answer("latency", decision, latency_verdict(decision, row.phrase), {"workload": row.key}))

    decision = throughput_decision(run)
    if decision.values["maximum"]:
        found.append(Answer("throughput", decision, _maximum_verdict(run)))
    return [*found, *_crash_answers(run)]


def seed_notes(run: ComparisonFolder) -> list[str]:
    """Say if the protocols were ranked by the latency of a single seed."""
    decisions = [decision for _, decision in decided_workloads(run)] if len(run.summary) else []
    return [ONE_SEED] if any(each.tiers and each.samples == 1 for each in decisions[:1]) else []


@remembered
def conclusions(run: ComparisonFolder) -> list[_Conclusion]:
    """Return the first few of: the leads in latency, the other leads, and the ties. A single protocol has none.

    A lead in throughput is never left out. Where a lead ends is stated only if the user chose the levels of a
    sweep, which then replaces the other workloads.
    """
    if len(run.protocols) < 2 or not len(run.summary):
        return []
    ranked = without_unranked(run)
    first = _latency(ranked) if len(ranked.summary) else []
    limits = [] if has_estimates(run) else limits_of_lead(run)
    others = sorted([*throughput_verdict(run), *_failover(run)], key=lambda each: not each.winners)
    less_tolerant = weaker(run.recorded.tolerates)
    return [
        each._replace(text=with_tolerance(each.text, [name for name in each.winners if name in less_tolerant]))
        for index, each in enumerate([*first, *limits, *others])
        if index < _MOST or (each.topic == "throughput" and each.winners)
    ]


def _latency(run: ComparisonFolder) -> list[_Conclusion]:
    """Write a sentence for each outcome, and that on ties last unless it covers the scenario's workload.

    Reads and writes are named only if their outcome differs from that of their mix.
    """
    workloads = decided_workloads(run)
    _, own = workloads[0]
    if "availability" in own.leaders:
        return [_Conclusion("availability", latency_verdict(own), own.winners)]

    by_claim: dict[_Claim, list[tuple[Latency, Decision]]] = {}
    for row, decision in sorted(workloads, key=lambda each: each[0].key in OPERATION_KINDS):
        claim = _claim(decision)
        repeats_the_mix = row.key in OPERATION_KINDS and claim == _claim(own)
        if claim and not repeats_the_mix:
            by_claim.setdefault(claim, []).append((row, decision))

    found = []
    for claim in sorted(by_claim, key=lambda claim: claim == _Claim() and claim != _claim(own)):
        text = shared_verdict({row.phrase: decision for row, decision in by_claim[claim]})
        found.append(_Conclusion("latency", text, claim.winners, latency_causes(run, *by_claim[claim][0])))
    return found


class _Claim(NamedTuple):
    """The ``winners`` of a workload, or else the sides of a trade-off and the name of its tail. A tie has none."""

    winners: tuple[str, ...] = ()
    by_mean: tuple[str, ...] = ()
    by_tail: tuple[str, ...] = ()
    tail: str = ""


def _claim(decision: Decision) -> _Claim | None:
    if decision.kind == "not ranked" or "availability" in decision.leaders:
        return None
    if decision.kind == "trade-off":
        tail = tail_name(decision)
        return _Claim((), decision.leaders["mean"], decision.leaders.get(tail, ()), tail)
    return _Claim(decision.winners)


def latency_causes(run: ComparisonFolder, row: Latency, decision: Decision) -> tuple[str, ...]:
    """Explain the lead that the verdict on ``row`` states, or each side of a trade-off."""
    claim = _claim(decision) or _Claim()
    if claim.winners:
        statistic = row.mean if deciding_statistic(decision) == "mean" else row.tail
        return tuple(cause_sentences(run, row, statistic, claim.winners))
    of_mean = cause_sentences(run, row, row.mean, claim.by_mean, is_trade_off=True)
    of_tail = cause_sentences(run, row, row.tail, claim.by_tail, is_trade_off=True)
    return (*of_mean, *of_tail)


def sweep_sentences(run: ComparisonFolder, sweep: Literal["conflict", "load"]) -> dict[str, bool]:
    """Say where the leaders in mean latency are ahead or behind in a sweep, and whether their standing changes."""
    if not len(getattr(run, sweep)) or not is_comparable(run):
        return {}
    leaders = latency_leaders(run)
    if not leaders:
        return {}
    subject = with_verb(leaders, "has", "have")
    return {f"{subject} {text}.": changes for text, changes in standings(without_too_fast(run), sweep, leaders)}


@remembered
def limits_of_lead(run: ComparisonFolder) -> list[_Conclusion]:
    """Say at which levels of the sweeps the leaders in mean latency lose that lead, or have the highest p99."""
    sentences = sweep_sentences(run, "conflict") | sweep_sentences(run, "load")
    return [_Conclusion("latency", text) for text, changes in sentences.items() if changes]


def throughput_verdict(run: ComparisonFolder) -> Iterator[_Conclusion]:
    decision = throughput_decision(run)
    if decision.tiers:
        causes = throughput_causes(run) if decision.winners else ()
        yield _Conclusion("throughput", _maximum_verdict(run), decision.winners, tuple(causes))


def _maximum_verdict(run: ComparisonFolder) -> str:
    return maximum_verdict(throughput_decision(run), throughput_cell, has_reads=run.recorded.workload.reads > 0)


def throughput_causes(run: ComparisonFolder) -> list[str]:
    """Explain the maxima with the scenario's options, or the best ones if only these give a winner."""
    maxima = printed_maxima(run, best=throughput_leaders(run).verdict == "best")
    return short_causes(maxima, operation_name(maxima, run.recorded.workload.reads))


def _failover(run: ComparisonFolder) -> Iterator[_Conclusion]:
    for answer in _crash_answers(run):
        decision = answer.decision
        if len(decision.values["median"].keys() - decision.left_out) > 1:
            yield _Conclusion("failover", answer.text, decision.winners, tuple(crash_causes(run)))


def _crash_answers(run: ComparisonFolder) -> list[Answer]:
    """Judge the surviving sites or, without any, the crashed one. An outage of some groups shows only in the waits."""
    other_sites, crashed_site, contended = RECOVERIES
    is_wait = has_several_groups(run.recorded)
    for column in WAITS[:1] if is_wait else (other_sites, crashed_site):
        decision = downtime_decision(run, column)
        if decision.values["median"]:
            serving = [name for name, ms in decision.values["median"].items() if not ms]
            exception = "on the hot key" if scorecard_column(run, contended)[serving].max() > 0 else ""
            return [Answer("failover", decision, downtime_verdict(decision, exception=exception, is_wait=is_wait))]
    return []
