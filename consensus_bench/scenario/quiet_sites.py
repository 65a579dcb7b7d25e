"""Finds the samples that limits need at each site, and gives some to the site with the smallest share."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from typing import Any, Final

from msgspec.structs import replace

from consensus_bench.inputs.tabular.numbers import float_or_nan
from consensus_bench.measure.limits import Limit, parse_limits, samples_for
from consensus_bench.measure.metrics.by_kind import split_kind
from consensus_bench.measure.metrics.by_site import METRICS_BY_SITE, SAMPLES_PER_RUN
from consensus_bench.measure.metrics.staleness import STALENESS_METRICS
from consensus_bench.scenario.resolve import Outline
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.site_loads import site_loads

_DEVIATIONS: Final = 4
"""A count of random arrivals is taken to lie within this many standard deviations of its mean."""
_FEWEST_FOR_LIMIT: Final = 10
"""A limit that needs a single sample must not depend on luck."""


def operations_for_limits(scenario: Scenario, outline: Outline) -> float:
    """Return the operations that each site needs, from all seeds together, to decide every limit."""
    reads = outline.workload_of(scenario).reads
    needed = [0.0]
    for limit in _limits_on_sites(scenario.limits):
        if share := _counted_share(limit, reads):
            samples = max(_FEWEST_FOR_LIMIT, samples_for(limit, {}))
            needed.append((samples + _DEVIATIONS * math.sqrt(samples)) / share)
    return max(needed)


def samples_for_quiet_sites(scenario: Scenario, outline: Outline, lengths: Mapping[str, Any]) -> dict[str, float]:
    """Return ``least_samples``, if a site has so tiny a share that it matters in runs of the chosen ``lengths``."""
    if "least_samples" in scenario.unused or scenario.workload.equal_loads is True:
        return {}
    sized = replace(scenario, least_samples=SAMPLES_PER_RUN, duration=lengths.get("duration", scenario.duration))
    if sized.site_loads(outline.shares) == site_loads(outline.shares):
        return {}

    per_run = math.ceil(operations_for_limits(scenario, outline) / lengths.get("seeds", len(scenario.seeds)))
    return {"least_samples": float(max(SAMPLES_PER_RUN, per_run))}


def _counted_share(limit: Limit, reads: float) -> float:
    """Return the share of the operations that are samples for ``limit``."""
    kind = "read" if limit.measure in STALENESS_METRICS else split_kind(limit.measure)[0]
    return {"read": reads, "write": 1 - reads, "": 1}[kind]


def _limits_on_sites(lines: Iterable[str]) -> Iterable[Limit]:
    """Invalid limits are left for the command to report."""
    for line in lines:
        name, _, value = line.partition("=")
        protocol, _, measure = name.strip().rpartition(".")
        if measure in METRICS_BY_SITE and not math.isnan(float_or_nan(value)):
            yield from parse_limits([line], [measure], [protocol])
