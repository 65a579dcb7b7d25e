"""The tables of capacity searches: ``capacity.csv``, ``probes.csv`` and the rows of ``throughput.csv``."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from statistics import fmean, mode
from typing import Final, NamedTuple

from consensus_bench.experiments.metrics.definition import RATE, Metric
from consensus_bench.experiments.runs.limits import Measurements
from consensus_bench.experiments.runs.tables import Row, read_csv, write_csv
from consensus_bench.experiments.throughput.tasks import Findings


class Maximum(NamedTuple):
    """The result of a throughput search. ``cpu_us_per_op`` is summed over replicas. ``max_throughput_ops`` respects any
    latency target (``--slo``), and ``saturation_ops`` is the maximum without one."""

    max_throughput_ops: float
    bottleneck: str
    bottleneck_resource: str
    bottleneck_site: str | None
    cpu_us_per_op: float | None
    busiest_cpu_us_per_op: float | None
    saturation_ops: float


THROUGHPUT: Final = ("protocol", *Maximum._fields)
CAPACITY: Final = ("protocol", "seed", "variant", *Maximum._fields, "slowdown", "probes")
PROBES: Final = ("protocol", "seed", "variant", "slowdown", "offered_ops", "throughput_ops", "utilisation", "saturated")
CAPACITY_FILES: Final = ("capacity.csv", "probes.csv")
MEASUREMENTS: Final = Measurements(
    {"max_throughput_ops": RATE, "cpu_us_per_op": Metric("µs", "lower")},
    lambda folder: read_csv(folder / "throughput.csv"),
)


def maximum(seeds: Sequence[Findings]) -> Maximum | None:
    """Average one protocol's finished searches and take the most frequent bottleneck. None if none finished."""
    found = [each.capacity for each in seeds if each.capacity]
    if not found:
        return None
    resource, replica = mode((each.resource, each.replica) for each in found)
    site = None if replica is None else seeds[0].search.setup.sites[replica]
    cpu = [each.probe.cpu_us_per_op for each in found if each.probe]
    return Maximum(
        round(fmean(each.ops for each in found), 1),
        f"{resource} at {site}" if site else resource,
        resource,
        site,
        round(fmean(map(sum, cpu)), 2) if cpu else None,
        round(fmean(map(max, cpu)), 2) if cpu else None,
        round(fmean(each.saturation.ops for each in seeds if each.saturation), 1),
    )


def write_capacity(folder: Path, findings: Sequence[Findings]) -> None:
    """Write ``capacity.csv`` with a row per finished search, and ``probes.csv`` with a row per probe."""
    write_csv(folder / "capacity.csv", CAPACITY, _searches(findings))
    rows = (
        (*_name(each), probe.slowdown, probe.offered_ops, probe.served_ops, probe.utilization, int(probe.saturated))
        for each in findings
        for probe in each.probes
    )
    write_csv(folder / "probes.csv", PROBES, rows)


def _searches(findings: Iterable[Findings]) -> Iterator[Row]:
    for each in findings:
        if found := maximum([each]):
            yield (*_name(each), *found, each.probes[-1].slowdown, len(each.probes))


def _name(findings: Findings) -> tuple[str, int, str]:
    return findings.search.entry.label, findings.search.seed, findings.search.variant
