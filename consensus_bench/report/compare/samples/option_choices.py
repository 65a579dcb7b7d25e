"""The choices of options under which a comparison ranks the maximum throughput."""

from __future__ import annotations

from typing import Literal, TypeAlias

from consensus_bench.report.common.capacities import capacities
from consensus_bench.report.compare.samples.searches import limited_by_key
from consensus_bench.report.frames import Frame
from consensus_bench.report.load import ComparisonFolder
from consensus_bench.report.memo import remembered
from consensus_bench.report.winners.decision import ESTIMATE_ERROR
from consensus_bench.report.winners.throughput import Capacity

Choice: TypeAlias = Literal["best", "configured", "unbatched", "thrifty", "batched", "forwarded"]
"""All but the first two are variants of the search (docs/throughput.md#estimates)."""


@remembered
def searches_by_choice(run: ComparisonFolder) -> dict[Choice, Frame]:
    """Return the rows of ``capacity.csv`` for each choice. If no others were searched, there is only the "best"."""
    searches = run.capacity
    configured = searches[searches["as_configured"] == 1]
    if len(configured) == len(searches):
        return {"best": searches}

    variant = searches["variant"]
    has_thrifty = searches["protocol"].isin(searches.loc[variant == "thrifty", "protocol"])
    return {
        "best": searches,
        "configured": configured,
        "unbatched": searches[variant == "unbatched"],
        "thrifty": searches[(variant == "thrifty") | ((variant == "unbatched") & ~has_thrifty)],
        "batched": searches[variant == "batched"],
        "forwarded": searches[variant == "forwarded"],
    }


def maxima_of(run: ComparisonFolder, searches: Frame) -> dict[str, Capacity]:
    """Return each protocol's highest estimate among ``searches``."""
    return capacities(searches, run.protocols, rough=limited_by_key(searches))


def backfires(run: ComparisonFolder, choice: Choice) -> bool:
    """Whether an option that the user did not choose lowers a protocol's throughput. Nobody would run it that way."""
    searches = searches_by_choice(run)
    if choice in ("best", "configured"):
        return False
    plain = maxima_of(run, searches["unbatched"])
    tuned = maxima_of(run, searches[choice])
    return any((1 + ESTIMATE_ERROR) * tuned[name].ops < plain[name].ops for name in plain.keys() & tuned.keys())


def followers_batch(run: ComparisonFolder, choice: Choice) -> bool:
    """Whether every leader that was searched both ways owes its estimate with ``choice`` to its followers' batches."""
    searches = run.capacity[~run.capacity["protocol"].isin(run.recorded.leaderless)]
    alone = maxima_of(run, searches[searches["variant"] == "batched"])
    forwarded = maxima_of(run, searches[searches["variant"] == "forwarded"])
    chosen = maxima_of(run, searches_by_choice(run)[choice])

    leaders = alone.keys() & forwarded.keys() & chosen.keys()
    gains = [min(forwarded[name].ops, chosen[name].ops) > (1 + ESTIMATE_ERROR) * alone[name].ops for name in leaders]
    return bool(gains) and all(gains)
