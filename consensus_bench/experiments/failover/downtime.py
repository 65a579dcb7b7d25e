"""The definition of downtime that ``compare``, ``failover`` and ``plan`` share (docs/measures.md)."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.metrics.latency import NS_PER_MS
from consensus_bench.experiments.metrics.outage import DELAYED_NS, Outage

if TYPE_CHECKING:
    from consensus_bench.experiments.config.resolve import Setup
    from consensus_bench.experiments.runs.limits import Limit

MIN_EXTRA_GAP_MS: Final = 100
"""A gap between responses is downtime if it exceeds an ordinary gap by this much."""


def downtime_ms(gap_ms: float, usual_ms: float, after_ms: float | None) -> float:
    """Return a site's longest gap between responses after a fault, in full, or 0 if that gap is an ordinary one.

    An ordinary gap is the longest one before the fault, ``usual_ms``. If the mean latency after recovery is longer but
    below a second, it is that latency: a site that has to use a more distant quorum is slower, but not down.
    """
    slower_ms = after_ms if after_ms is not None and after_ms < DELAYED_NS / NS_PER_MS else 0.0
    return gap_ms if gap_ms - max(usual_ms, slower_ms) >= MIN_EXTRA_GAP_MS else 0.0


def downtime_of(outage: Outage) -> float:
    """Like ``downtime_ms``, but infinite if the outage outlasted the trial.

    With several groups, the others keep responding. The longest wait of an operation then stands for the downtime.
    """
    if outage.unavailable_ms is None or outage.usual_ms is None:
        return outage.longest_wait_ms or 0.0
    return math.inf if outage.ongoing else downtime_ms(outage.unavailable_ms, outage.usual_ms, outage.after_ms)


def refuse_gap_limit(setup: Setup, limit: Limit, instead: str) -> None:
    """Raise ``ConfigError`` if ``limit``, which is on a gap between responses, applies to several groups."""
    for entry in setup.entries:
        if limit.protocol in ("", entry.label) and setup.has_several_groups(entry):
            raise ConfigError(f"--limit {limit.measure}: not measured for the groups of {entry.label}; use {instead}")


class Recovery(NamedTuple):
    """The longest downtime in one trial among the sites whose nearest replica survived, and among the rest.

    A value is None if there is no such site.
    """

    other_sites_ms: float | None
    crashed_site_ms: float | None


def recovery(downtimes: Mapping[str, float], crashed: Collection[str]) -> Recovery:
    """Summarize the ``downtimes`` of one trial by client site. ``crashed`` are the sites that lost their replica."""
    return Recovery(
        max((ms for site, ms in downtimes.items() if site not in crashed), default=None),
        max((ms for site, ms in downtimes.items() if site in crashed), default=None),
    )


def crashed_sites(nearest: Mapping[str, str], target: str) -> list[str]:
    """Return the client sites whose ``nearest`` replica is listed in ``target``, the target of a logged crash."""
    return [site for site, replica in nearest.items() if f",{replica}," in f",{target},"]
