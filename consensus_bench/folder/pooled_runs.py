"""Gives a study the rows of ``summary.csv`` that pool the seeds, although it stores no operations.

Each run keeps histograms instead. The samples restored from them go through the same functions as a comparison's.
"""

import zlib
from collections.abc import Iterator, Mapping, Sequence
from statistics import fmean
from typing import Any, Final, NamedTuple

import msgspec

from consensus_bench.folder.latency_tables import ALL, SUMMARY, latency_cells, samples_by_site, sites_of
from consensus_bench.measure.metrics.availability import over_runs
from consensus_bench.measure.metrics.by_kind import for_each_kind
from consensus_bench.measure.metrics.histograms import Histogram, LatencyHistograms
from consensus_bench.measure.metrics.latency import (
    METRICS,
    NS_PER_MS,
    ROUNDING,
    LatencySamples,
    Metric,
    survival_curve,
    with_stalls,
)
from consensus_bench.measure.metrics.plausibility import BELOW_BOUND_COLUMN
from consensus_bench.measure.metrics.populations import (
    POPULATION_COLUMNS,
    has_populations,
    population_cells,
    population_samples,
)
from consensus_bench.measure.metrics.staleness import STALENESS_COLUMNS, staleness_samples
from consensus_bench.measure.metrics.weighted import WEIGHTED_COLUMNS
from consensus_bench.measure.operations import Operations, window_of
from consensus_bench.measure.run import Run

_OF_WORST_RUN: Final = (BELOW_BOUND_COLUMN, "leader_changes")
_OF_SUMMARY: Final = tuple(name for name in SUMMARY if name != "seed")
POOLED_COLUMNS: Final = (*_OF_SUMMARY, *POPULATION_COLUMNS, *_OF_WORST_RUN, "injected_faults")
POOLED_STATISTICS: Final = (
    *WEIGHTED_COLUMNS.values(), "staleness_p50_ms", "staleness_p99_ms",
    *(name for name in POPULATION_COLUMNS if name.endswith("_ms")),
)  # fmt: skip
"""The reports take these from the pooled rows, because the values of the single runs do not determine them."""


class _Histograms(msgspec.Struct, frozen=True, array_like=True):
    """Those of one run. ``shares`` is empty if the sites are not weighted."""

    shares: Sequence[float]
    latencies: dict[Metric, dict[str, dict[str, LatencyHistograms]]]
    """By metric, site and kind of operation."""
    staleness: dict[str, Histogram]
    """By site, that of the local reads. Empty if the run has none."""
    populations: dict[str, list[LatencyHistograms]]
    """The ``population_samples``, if the workload has populations."""


class StoredRun(NamedTuple):
    """A run's rows by column, and the result of ``histograms_of``."""

    rows: Sequence[Mapping[str, Any]]
    histograms: bytes


def histograms_of(run: Run, operations: Operations) -> bytes:
    """Return what ``pooled_rows`` needs of the ``operations`` of ``run``."""
    window = with_stalls(window_of(run.settings), operations)
    by_site = operations.by_site(sites_of(run)) | {ALL: operations}

    latencies: dict[Metric, dict[str, dict[str, LatencyHistograms]]] = {metric: {} for metric in METRICS}
    for (site, metric), samples in samples_by_site(by_site, window, open_loop=run.settings.workload.rate > 0).items():
        latencies[metric][site] = _compressed(samples)

    staleness = {}
    if operations.is_local_read.any():
        for site, own in by_site.items():
            staleness[site] = Histogram.of(staleness_samples(own.measured(window)).staleness_ns)

    populations = {}
    if has_populations(run):
        for keys, own_samples in population_samples(operations, window, len(run.shares)).items():
            populations[keys] = [*map(LatencyHistograms.of, own_samples)]

    shares = () if window.replayed else run.shares
    return zlib.compress(msgspec.msgpack.encode(_Histograms(shares, latencies, staleness, populations)))


def _compressed(samples: Mapping[str, LatencySamples]) -> dict[str, LatencyHistograms]:
    return for_each_kind([*filter(None, samples)], lambda kind: LatencyHistograms.of(samples[kind]))


def _restored(histograms: Mapping[str, LatencyHistograms]) -> dict[str, LatencySamples]:
    return for_each_kind([*filter(None, histograms)], lambda kind: histograms[kind].samples())


def pooled_rows(runs: Sequence[StoredRun]) -> Iterator[Mapping[str, Any]]:
    """Yield a row for each site and metric of ``runs``, which have one protocol and differ only in their seeds."""
    if len(runs) == 1:
        yield from runs[0].rows
        return

    stored = [msgspec.msgpack.decode(zlib.decompress(run.histograms), type=_Histograms) for run in runs]
    latencies = {(site, metric): cells for metric in METRICS for site, cells in _latencies(stored, metric)}
    populations = _populations(stored)
    for rows in zip(*(run.rows for run in runs), strict=True):
        first = rows[0]
        yield {
            **{name: first[name] for name in ("protocol", "site", "metric")},
            **latencies[first["site"], first["metric"]],
            **(populations if first["site"] == ALL else {}),
            **over_runs([dict(row) for row in rows]),
            **_staleness(stored, rows),
            **{name: None if first[name] is None else max(row[name] for row in rows) for name in _OF_WORST_RUN},
            "throughput_ops": fmean(row["throughput_ops"] for row in rows),
            "injected_faults": next(filter(None, (row.get("injected_faults") for row in rows)), None),
        }


def _latencies(runs: Sequence[_Histograms], metric: Metric) -> Iterator[tuple[str, dict[str, Any]]]:
    samples = {site: [_restored(run.latencies[metric][site]) for run in runs] for site in runs[0].latencies[metric]}
    for site in samples:
        yield site, latency_cells(samples, site, runs[0].shares)


def _populations(runs: Sequence[_Histograms]) -> dict[str, float]:
    stored = (run.populations for run in runs if run.populations)
    samples = [{keys: [each.samples() for each in own] for keys, own in run.items()} for run in stored]
    return dict(population_cells(samples, runs[0].shares))


def _staleness(runs: Sequence[_Histograms], rows: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    """``rows`` are those of one site."""
    import numpy as np

    counted = [row for row in rows if row["staleness_count"]]
    if not counted:
        return {"staleness_count": rows[0]["staleness_count"]}

    site = rows[0]["site"]
    staleness_ns, counts = np.hstack([run.staleness[site].buckets() for run in runs if run.staleness])
    ordered_ns, survival = survival_curve(staleness_ns, counts > 0, counts)
    p50_ms, p99_ms = (int(ordered_ns[(survival > 1 - share + ROUNDING).sum()]) / NS_PER_MS for share in (0.5, 0.99))
    longest_ms = max(row["staleness_max_ms"] for row in counted)
    outdated = fmean([row["outdated_share"] for row in counted], [row["staleness_count"] for row in counted])
    return dict(zip(STALENESS_COLUMNS, (int(counts.sum()), p50_ms, p99_ms, longest_ms, outdated), strict=True))
