"""The verdict on outages that repeat. ``trials`` are the rows ``ALL`` of one fault, from ``failover`` or a study."""

from __future__ import annotations

import math
from typing import Final

from msgspec.structs import replace

from consensus_bench.report.answers.answer import with_verb
from consensus_bench.report.common.outcomes.impact import median_trial, outage_text, share_text, times_by_seed
from consensus_bench.report.frames import Frame, split_by
from consensus_bench.report.winners.decision import Decision, Reason
from consensus_bench.report.winners.downtime import decide_downtime

SHARE: Final = "down_share"
_OF_ONE_OUTAGE: Final = ("client timeout", "stops at times", "unstable")
"""These reasons say only that the longest outage must not rank a protocol."""


def ranks_by_share(trials: Frame) -> bool:
    """Whether some protocol's outages repeat in at least half of its trials. Several groups have no such share."""
    rows = trials.reindex(columns=["protocol", "end_state", SHARE])
    repeats = rows["end_state"].eq("unstable").groupby(rows["protocol"]).mean()
    return bool(repeats.ge(0.5).any() and rows[SHARE].notna().all())


def decide_share(trials: Frame, by_downtime: Decision, spread_ms: float) -> Decision:
    """Rank the protocols of ``by_downtime`` by their time down. All trials are given about the same time."""
    medians = by_downtime.values["median"]
    unaffected = dict.fromkeys(map(int, trials["seed"]), 0.0)  # such a protocol has no trials
    totals = dict.fromkeys(medians, unaffected) | times_by_seed(trials, "total_downtime_ms", medians)
    left_out: dict[str, Reason] = {name: why for name, why in by_downtime.left_out.items() if why not in _OF_ONE_OUTAGE}
    found = decide_downtime(totals, spread_ms=spread_ms, left_out=left_out)

    shares = {name: median_trial(own[SHARE]) for name, own in split_by(trials, "protocol").items()}
    return replace(
        found,
        values={
            "median": medians,
            SHARE: dict.fromkeys(medians, 0.0) | shares,
            "total_downtime_ms": found.values["median"],
        },
        leaders={SHARE: found.winners},
        margins={SHARE: found.margins["median"]} if found.margins else {},
        outcomes={},
        undecided="order" if found.undecided == "order" else "",
    )


def share_clauses(decision: Decision, trials: Frame) -> list[str]:
    """Say how often, and for what share of the time, each tier is down. The most stable comes first."""
    totals = {name: ms for name, ms in decision.values["total_downtime_ms"].items() if name not in decision.left_out}
    counts = {name: median_trial(own["outages"]) for name, own in split_by(trials, "protocol").items()}
    span_ms = median_trial(trials["total_downtime_ms"].replace(math.inf, math.nan) / trials[SHARE])
    clauses = []
    for tier in decision.tiers or [(name,) for name in totals]:
        by_text: dict[tuple[str, str], list[str]] = {}
        for name in sorted(tier, key=totals.__getitem__):
            verbs = _verbs(counts.get(name, 0), totals[name], decision.values[SHARE][name], span_ms)
            by_text.setdefault(verbs, []).append(name)
        clauses += [with_verb(names, *verbs) for verbs, names in by_text.items()]
    return clauses


def _verbs(count: float, total_ms: float, share: float, span_ms: float) -> tuple[str, str]:
    """Return what one protocol does, and what several do."""
    if math.isinf(total_ms):
        return "does not recover", "do not recover"
    if not total_ms:
        return "has no downtime", "have no downtime"
    how_often = "once" if count == 1 else f"{count:g} times"
    rest = f"down {how_often} in {outage_text(span_ms)}, for {share_text(share)} of the time"
    return f"goes {rest}", f"go {rest}"
