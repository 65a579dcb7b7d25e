"""Words a decision on latency."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from consensus_bench.report.answers.answer import names_of, with_verb, without_ranking
from consensus_bench.report.common.formatting import joined
from consensus_bench.report.common.page import latency_cell
from consensus_bench.report.winners.decision import Decision
from consensus_bench.report.winners.latency import deciding_statistic, tail_name


def latency_verdict(decision: Decision, where: str = "") -> str:
    """Say who is faster. ``where`` is a phrase such as "with few conflicts"."""
    suffix = f" {where}" if where else ""
    winners = decision.winners
    if "availability" in decision.leaders:
        return f"Highest availability: {names_of(winners)}." if winners else "No protocol leads in availability."
    if decision.kind == "not ranked":
        return without_ranking(decision, f"mean latency{suffix}", decision.values["mean"], latency_cell)
    if decision.kind == "trade-off":
        opening = f"{where[0].upper()}{where[1:]}, " if where else ""
        return opening + _trade_off(decision)
    if not winners:
        return f"No protocol has a clear lead in latency{suffix}."

    claim = f"{with_verb(winners, 'is', 'are')} faster{suffix}"
    lead = _lead(decision)
    owner = "its" if len(winners) == 1 else "their"
    return f"{claim}: {owner} {deciding_statistic(decision)} is {lead} lower." if lead else f"{claim}."


def shared_verdict(decisions: Mapping[str, Decision]) -> str:
    """Word the same outcome under some workloads, given by their phrases, in one sentence."""
    first, *_ = decisions.values()
    if first.winners:
        return f"{with_verb(first.winners, 'is', 'are')} faster {joined(_with_leads(decisions))}."
    return latency_verdict(first, joined(decisions, "and" if first.kind == "trade-off" else "or"))


def _trade_off(decision: Decision) -> str:
    tail = tail_name(decision)
    by_mean = decision.leaders["mean"]
    by_tail = decision.leaders.get(tail, ())
    subject = with_verb(by_mean or by_tail, "has", "have")
    if by_mean and by_tail:
        return f"{subject} the lower mean, {names_of(by_tail)} the lower {tail}."
    lower, other = ("mean", tail) if by_mean else (tail, "mean")
    return f"{subject} the lower {lower}, but may have the higher {other}."


def _lead(decision: Decision) -> str:
    """Format the lead over all other protocols. There is none if one that does not win keeps up."""
    statistic = deciding_statistic(decision)
    lead = decision.margins[statistic]
    return f"{100 * lead:.0f} %" if lead < 1 and decision.leaders[statistic] == decision.winners else ""


def _with_leads(decisions: Mapping[str, Decision]) -> Iterator[str]:
    """Yield each phrase with its lead. The statistic is named unless it is that of the previous phrase."""
    previous = ""
    for phrase, decision in decisions.items():
        statistic = deciding_statistic(decision)
        lead = _lead(decision)
        by = "" if statistic == previous else f"{statistic} by "
        yield f"{phrase} ({by}{lead})" if lead else phrase
        previous = statistic if lead else ""
