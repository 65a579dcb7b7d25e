"""What a comparison shows, in one sentence each on latency, throughput and failover."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from consensus_bench.experiments.comparison.leader_crash import RECOVERIES, WAITS
from consensus_bench.report.common.formatting import display_name, joined, under_each
from consensus_bench.report.common.groups import has_several_groups
from consensus_bench.report.common.impact import outage_text
from consensus_bench.report.compare._verdicts import growing, without_spared
from consensus_bench.report.compare.best import latency_leaders, throughput_leaders
from consensus_bench.report.compare.lead_limits import LeadLimits, lead_limits
from consensus_bench.report.compare.recovery import first_to_recover, has_recoveries, longer_tails
from consensus_bench.report.compare.rows import Topic
from consensus_bench.report.compare.significance import MAX_AVAILABILITY_GAP
from consensus_bench.report.compare.stale_reads import is_comparable, labelled
from consensus_bench.report.compare.summary import kinds_of, overall
from consensus_bench.report.load import Run


class _Conclusion(NamedTuple):
    """A sentence, and the protocols whose lead it states. There are none in a tie."""

    topic: Topic
    text: str
    winners: tuple[str, ...] = ()


def conclusions(run: Run) -> list[_Conclusion]:
    """Return at most one conclusion per topic. A single protocol has none."""
    if len(run.protocols) < 2 or not len(run.summary):
        return []
    ranked = without_spared(run)
    first = _availability(ranked) or _latency(ranked) if len(ranked.summary) else []
    return [*first, *_throughput(run), *_failover(run)]


def _names(protocols: Iterable[str]) -> str:
    return joined(map(display_name, protocols))


def _with_verb(protocols: Sequence[str], singular: str, plural: str) -> str:
    return f"{_names(protocols)} {singular if len(protocols) == 1 else plural}"


def _availability(run: Run) -> list[_Conclusion]:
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


def _latency(run: Run) -> list[_Conclusion]:
    """Compare latency, for reads and writes separately. Stale and linearizable reads are not ranked."""
    clauses, leaders, tied = [], [], []
    for part in kinds_of(run) or [run]:
        means = overall(part)["sites_mean_ms"].dropna()
        if is_comparable(part) and len(means) > 1 and math.isfinite(means.min()):
            leaders.append(latency_leaders(part))
            if leaders[-1]:
                clauses.append(_lead_clause(part, leaders[-1]))
            else:
                tied.append(part)
    if tied:
        clauses.append(_tie_clause(tied, is_first=not clauses))
    if not clauses:
        return []
    winners = tuple(name for name in run.protocols if all(name in group for group in leaders))
    return [_Conclusion("latency", f"{'; '.join(clauses)}.", winners)]


def _mean_latency(parts: Sequence[Run]) -> str:
    kinds = [part.operation_kind for part in parts if part.operation_kind]
    return f"mean {joined(kinds, 'or')} latency" if kinds else "mean latency"


def _tie_clause(parts: Sequence[Run], *, is_first: bool) -> str:
    protocols = overall(parts[0])["sites_mean_ms"].dropna().index
    if len(protocols) == 2 and len(parts) == 1:
        return f"{_names(protocols)} tie in {_mean_latency(parts)}"
    return f"{'No' if is_first else 'no'} protocol leads in {_mean_latency(parts)}"


def _lead_clause(run: Run, leaders: list[str]) -> str:
    means = overall(run)["sites_mean_ms"].dropna()
    text = f"{_with_verb(leaders, 'has', 'have')} the lowest {_mean_latency([run])}"
    if math.isfinite(rival_ms := means.drop(leaders).min()):
        text += f", by {100 * (1 - means[leaders].max() / rival_ms):.0f} %"
    return text + _limits_clause(lead_limits(run, leaders), is_plural=len(leaders) > 1)


def _limits_clause(limits: LeadLimits, *, is_plural: bool) -> str:
    clauses = []
    if lead_ends := _levels(limits.mean_conflict, limits.mean_ops):
        clauses.append(f"{'lose' if is_plural else 'loses'} that lead at {lead_ends}")
    if tail_turns := _levels(limits.tail_conflict, limits.tail_ops):
        clauses.append(f"{'have' if is_plural else 'has'} the worst p99 at {tail_turns}")
    return f", but {', and '.join(clauses)}" if clauses else ""


def _levels(conflict_percent: float | None, ops: float | None) -> str:
    levels = [] if conflict_percent is None else [f"{conflict_percent:g} % conflicts"]
    return " or ".join(levels if ops is None else [*levels, f"{ops:,.9g} ops/s"])


def _throughput(run: Run) -> Iterator[_Conclusion]:
    leaders, verdict = throughput_leaders(run)
    if verdict == "unknown" or not is_comparable(run):
        return
    text = {
        "tie": "Throughput is a tie.",
        "options": "Throughput has no winner: the order depends on the options.",
        "uncertain": "Throughput has no winner: the lead is within the uncertainty of the estimates.",
    }.get(verdict) or f"{_with_verb(leaders, 'has', 'have')} the highest throughput, whatever the options."
    yield _Conclusion("throughput", text, tuple(leaders))


def _waits(run: Run) -> Iterator[_Conclusion]:
    """Compare the longest waits, which is how an outage of some groups shows."""
    if len(run.scorecard) and (medians := run.by_protocol(run.scorecard)[WAITS[0]].dropna()).size > 1:
        times = under_each({str(name): outage_text(ms) for name, ms in medians.items()})
        text = f"After a leader crash, the longest wait at the other sites is {times}."
        yield _Conclusion("failover", text, tuple(first_to_recover(run, WAITS[0])))


def _failover(run: Run) -> Iterator[_Conclusion]:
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
        text = f"only {_with_verb(first, 'keeps', 'keep')} serving the other sites"
        text += ", except on the contended key" if card[contended][first].max() > 0 else ""
    else:
        text = f"{_with_verb(first, 'recovers', 'recover')} first, in {outage_text(medians[first].max())}"
    if longer := longer_tails(run):
        slow, quick = longer[0]
        text += f"; {display_name(slow)} has more long outages than {display_name(quick)}"
    yield _Conclusion("failover", f"After a leader crash, {text}.", tuple(first))
