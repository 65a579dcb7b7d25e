"""Latency in which each client site counts by its configured share, however many operations it completes.

This is the weighting of every report. In a closed loop, a statistic over operations would favour the fastest sites.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final

from consensus_bench.experiments.metrics.by_kind import for_each_kind, kinds_in, prefixed, samples_by_kind
from consensus_bench.experiments.metrics.latency import (
    Latencies,
    LatencySamples,
    Metric,
    Window,
    column,
    latency_samples,
    pooled,
    summarise,
    weighted_percentiles_ms,
    with_stalls,
)

if TYPE_CHECKING:
    from consensus_bench.experiments.metrics.latency import Table

_PERCENTILES: Final = {"p50_ms": 0.5, "p90_ms": 0.9, "p99_ms": 0.99, "p999_ms": 0.999}
WEIGHTED: Final = {f"sites_{name}": name for name in ("mean_ms", *_PERCENTILES)}
"""The weighted columns, each with the column that has the same statistic over operations."""


def weighted(sites: Sequence[LatencySamples], shares: Sequence[float], together: Latencies) -> dict[str, float]:
    """Return the statistics of the samples of ``sites`` under the names in ``WEIGHTED``.

    A statistic that is unbounded for all operations ``together`` stays so. The mean needs samples from every site.
    """
    if together.mean_ms is None:
        return {}
    found = {}
    means = [summarise(site).mean_ms for site in sites]
    if None not in means:
        mean_ms = sum(share * (ms or 0) for share, ms in zip(shares, means, strict=True)) / sum(shares)
        found["sites_mean_ms"] = math.inf if math.isinf(together.mean_ms) else mean_ms

    bounded = {name: share for name, share in _PERCENTILES.items() if not math.isinf(getattr(together, name))}
    percentiles_ms = weighted_percentiles_ms(sites, shares, bounded.values()) if bounded else []
    found |= {f"sites_{name}": math.inf for name in _PERCENTILES}
    found |= {f"sites_{name}": ms for name, ms in zip(bounded, percentiles_ms, strict=True)}
    return found


def weighted_by_kind(
    sites: Sequence[Mapping[str, LatencySamples]], shares: Sequence[float], together: Mapping[str, Latencies]
) -> dict[str, float]:
    """Like ``weighted``, with the variants for each kind of operation that ``together`` has."""
    kinds = [kind for kind in together if kind]
    found = for_each_kind(kinds, lambda kind: weighted([site[kind] for site in sites], shares, together[kind]))
    return {prefixed(kind, name): ms for kind, values in found.items() for name, ms in values.items()}


def weighted_in_run(table: Table, window: Window, metric: Metric, shares: Sequence[float]) -> dict[str, float]:
    """Return ``weighted_by_kind`` for the operations of one run of a sweep.

    Such a run may be hardly longer than an operation of its slowest site, whose own samples would then look stuck.
    Whether operations are stuck is therefore decided for all sites together.
    """
    window = with_stalls(window, table)
    kinds = kinds_in(table)
    samples = samples_by_kind(table, window, metric, kinds)
    together = for_each_kind(kinds, lambda kind: summarise(samples[kind]))
    sites = [samples_by_kind(table[column(table, "site") == n], window, metric, kinds) for n in range(len(shares))]
    if not together[""].stuck_share:
        sites = [{kind: _uncensored(sample) for kind, sample in site.items()} for site in sites]
    return weighted_by_kind(sites, shares, together)


def weighted_over_runs(runs: Sequence[tuple[Table, Window]], shares: Sequence[float]) -> dict[str, float]:
    """Like ``weighted_in_run``, for the pooled response times of ``runs``, and with their count."""
    runs = [(table, with_stalls(window, table)) for table, window in runs]
    together = summarise(pooled([latency_samples(table, window, "execute") for table, window in runs]))
    sites = [
        pooled([latency_samples(table[column(table, "site") == n], window, "execute") for table, window in runs])
        for n in range(len(shares))
    ]
    if not together.stuck_share:
        sites = [_uncensored(site) for site in sites]
    return {"count": together.count, **weighted(sites, shares, together)}


def _uncensored(sample: LatencySamples) -> LatencySamples:
    return sample._replace(elapsed_ns=sample.latency_ns, completed=sample.latency_ns >= 0, rising=False, half=None)
