"""What a comparison shows, in at most three sentences that each make one claim."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from consensus_bench.experiments.comparison.leader_crash import RECOVERIES, WAITS
from consensus_bench.experiments.metrics.by_kind import OPERATION_KINDS
from consensus_bench.report._memo import remembered
from consensus_bench.report.common._verdicts import weaker, with_tolerance
from consensus_bench.report.common.formatting import display_name, joined, under_each
from consensus_bench.report.common.groups import has_several_groups
from consensus_bench.report.common.impact import outage_text
from consensus_bench.report.compare._verdicts import growing, without_spared
from consensus_bench.report.compare._workloads import Means, means_by_workload
from consensus_bench.report.compare.best import latency_leaders, throughput_leaders
from consensus_bench.report.compare.capacity import has_estimates
from consensus_bench.report.compare.lead_limits import brackets
from consensus_bench.report.compare.recovery import first_to_recover, has_recoveries
from consensus_bench.report.compare.rows import Topic
from consensus_bench.report.compare.significance import MAX_AVAILABILITY_GAP
from consensus_bench.report.compare.stale_reads import is_comparable, labelled
from consensus_bench.report.compare.summary import overall
from consensus_bench.report.load import ComparisonFolder

_MOST: Final = 3


class _Conclusion(NamedTuple):
    """A sentence, and the protocols whose lead it states. There are none in a tie."""

    topic: Topic
    text: str
    winners: tuple[str, ...] = ()


@remembered
def conclusions(run: ComparisonFolder) -> list[_Conclusion]:
    """Return the first few of: the leads in latency, the other leads, and the ties. A single protocol has none.

    Where a lead ends is stated only if the user chose the levels of a sweep, which then replaces the other workloads.
    """
    if len(run.protocols) < 2 or not len(run.summary):
        return []
    ranked = without_spared(run)
    first = _availability(ranked) or _latency(ranked) if len(ranked.summary) else []
    limits = [] if has_estimates(run) else limits_of_lead(run)
    others = sorted([*_throughput(run), *_failover(run)], key=lambda each: not each.winners)
    less_tolerant = weaker(run.recorded.tolerates)
    return [
        each._replace(text=with_tolerance(each.text, [name for name in each.winners if name in less_tolerant]))
        for each in [*first, *limits, *others][:_MOST]
    ]


def _names(protocols: Iterable[str]) -> str:
    return joined(map(display_name, protocols))


def _with_verb(protocols: Sequence[str], singular: str, plural: str) -> str:
    return f"{_names(protocols)} {singular if len(protocols) == 1 else plural}"


def _availability(run: ComparisonFolder) -> list[_Conclusion]:
    """Compare availability. A difference replaces latency, which would favour a protocol that rarely responds."""
    table = overall(run)
    behind = table["in_time_share"] < table["in_time_share"].max() - MAX_AVAILABILITY_GAP
    winners = tuple(table.index[~behind & table["count"].notna() & ~table.index.isin(growing(run))])
    if not behind.any():
        return []
    if not winners:
        return [_Conclusion("availability", "No protocol leads in availability.")]
    names = joined(labelled(run, name) for name in winners)
    return [_Conclusion("availability", f"Highest availability: {names}.", winners)]


def _latency(run: ComparisonFolder) -> list[_Conclusion]:
    """Write a sentence for each set of leaders. Reads and writes are named only if they have other leaders."""
    own, *others = means_by_workload(run)
    kinds = [f"{kind}_mean_ms" for kind in OPERATION_KINDS]
    by_leaders: dict[tuple[str, ...], list[Means]] = {}
    of_one_kind = [each for each in others if each.key in kinds and each.leaders != own.leaders]
    for means in (own, *(each for each in others if each.key not in kinds), *of_one_kind):
        if means.leaders is not None:
            by_leaders.setdefault(tuple(means.leaders), []).append(means)
    return [_Conclusion("latency", _lead(leaders, rows), leaders) for leaders, rows in by_leaders.items()]


def _lead(leaders: Sequence[str], rows: Sequence[Means]) -> str:
    if not leaders:
        return f"No protocol has a clear lead in mean latency {joined((means.phrase for means in rows), 'or')}."
    phrases = []
    for means in rows:
        lead = 1 - means.ms[[*leaders]].max() / means.ms.drop([*leaders]).min()
        phrases.append(f"{means.phrase} (by {100 * lead:.0f} %)" if lead < 1 else means.phrase)
    return f"{_with_verb(leaders, 'has', 'have')} the lowest mean latency {joined(phrases)}."


@remembered
def limits_of_lead(run: ComparisonFolder) -> list[_Conclusion]:
    """Say between which levels of the sweeps the leaders in mean latency lose that lead, and get the worst p99."""
    if not (len(run.conflict) or len(run.load)) or not is_comparable(run) or not (leaders := latency_leaders(run)):
        return []
    found, sentences = brackets(run, leaders), []
    for claim, percent, ops in (
        (f"{_with_verb(leaders, 'loses', 'lose')} the lead in mean latency", *found[:2]),
        (f"{_with_verb(leaders, 'gets', 'get')} the worst p99", *found[2:]),
    ):
        spans = [f"between {percent[0]:g} and {percent[1]:g} % on the hot key"] if percent else []
        spans += [f"between {ops[0]:,.9g} and {ops[1]:,.9g} ops/s"] if ops else []
        if spans:
            sentences.append(_Conclusion("latency", f"{claim} {joined(spans, 'or')}."))
    return sentences


def _throughput(run: ComparisonFolder) -> Iterator[_Conclusion]:
    leaders, verdict = throughput_leaders(run)
    if verdict == "unknown" or not is_comparable(run):
        return
    text = {
        "tie": "Throughput is a tie.",
        "options": "Throughput has no winner: the order depends on the options.",
        "uncertain": "Throughput has no winner: the lead is within the uncertainty of the estimates.",
    }.get(verdict) or f"{_with_verb(leaders, 'has', 'have')} the highest throughput, whatever the options."
    yield _Conclusion("throughput", text, tuple(leaders))


def _waits(run: ComparisonFolder) -> Iterator[_Conclusion]:
    """Compare the longest waits, which is how an outage of some groups shows."""
    if len(run.scorecard) and (medians := run.by_protocol(run.scorecard)[WAITS[0]].dropna()).size > 1:
        times = under_each({str(name): outage_text(ms) for name, ms in medians.items()})
        text = f"After a crash, the longest wait at the other sites is {times}."
        yield _Conclusion("failover", text, tuple(first_to_recover(run, WAITS[0])))


def _failover(run: ComparisonFolder) -> Iterator[_Conclusion]:
    if has_several_groups(run.recorded):
        yield from _waits(run)
        return
    if not has_recoveries(run):
        return
    other_sites, _, contended = RECOVERIES
    card = run.by_protocol(run.scorecard)
    medians, first = card[other_sites].dropna(), first_to_recover(run, other_sites)
    if len(medians) < 2:
        return
    if math.isinf(medians.min()):
        text = "no protocol recovers"
    elif medians.max() == 0:
        text = "no protocol has an outage at the other sites"
    elif not first:
        text = "the median downtime is a tie"
    elif medians[first].max() == 0:
        keys = " on private keys" if card[contended][first].max() > 0 else ""
        text = f"only {_with_verb(first, 'keeps', 'keep')} serving the other sites{keys}"
    else:
        text = f"{_with_verb(first, 'recovers', 'recover')} first, in {outage_text(medians[first].max())}"
    yield _Conclusion("failover", f"After a crash, {text}.", tuple(first))
