"""Derives the ``read_`` and ``write_`` variant of each latency metric.

A read is a get. Every other operation changes the store and so is a write, including a read-modify-write.
"""

import math
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from consensus_bench.contract import ConfigError
from consensus_bench.measure.metrics.definition import TIME, Metric, samples_needed
from consensus_bench.measure.metrics.latency import (
    METRICS,
    NS_PER_S,
    Latencies,
    LatencySamples,
    latency_samples,
    pooled,
    summarise,
    with_stalls,
)
from consensus_bench.measure.operations import Operations, Window

if TYPE_CHECKING:
    from consensus_bench.measure.metrics import latency
    from consensus_bench.simulation.workload import Workload

OPERATION_KINDS: Final = ("read", "write")
"""Each is a prefix of metric names. Where a function takes or returns a kind, "" stands for all operations."""


def prefixed(kind: str, name: str) -> str:
    """Return the name of a metric's variant, such as ``read_p99_ms``."""
    return f"{kind}_{name}" if kind else name


def split_kind(name: str) -> tuple[str, str]:
    """The inverse of ``prefixed``."""
    kind, _, rest = name.partition("_")
    return (kind, rest) if kind in OPERATION_KINDS else ("", name)


def variants(names: Collection[str]) -> tuple[str, ...]:
    """Return the read variants of ``names``, followed by the write variants."""
    return tuple(prefixed(kind, name) for kind in OPERATION_KINDS for name in names)


def latency_metrics(names: Collection[str]) -> dict[str, Metric]:
    """Declare the latencies ``names`` and their variants. Each variant has its own number of samples."""
    return {name: TIME._replace(samples=prefixed(split_kind(name)[0], "count")) for name in (*names, *variants(names))}


def _share_of(kind: str, workload: Workload) -> float:
    """The fraction of the workload's operations that are of ``kind``."""
    return {"read": workload.reads, "write": 1 - workload.reads, "": 1.0}[kind]


def check_kind(flag: str, name: str, workloads: Iterable[Workload]) -> None:
    """Raise ``ConfigError`` if the metric ``name`` describes a kind of operation that none of ``workloads`` has."""
    kind, _ = split_kind(name)
    if not any(_share_of(kind, workload) for workload in workloads):
        raise ConfigError(f"{flag} {name}: the workload has no {kind}s; see --read-percent and --workload")


def operations_needed(names: Iterable[str], workload: Workload) -> float:
    """Return how many operations almost surely include enough samples for each variant among the metrics ``names``."""
    needs = [(samples_needed(name), _share_of(kind, workload)) for name in names if (kind := split_kind(name)[0])]
    return max(((count + 5 * math.sqrt(count) + 10) / share for count, share in needs), default=0.0)


def kinds_in(operations: Operations) -> tuple[str, ...]:
    """The kinds that occur among ``operations``."""
    is_present = {"read": operations.is_read.any(), "write": operations.is_write.any()}
    return tuple(kind for kind in OPERATION_KINDS if is_present[kind])


def for_each_kind[T](kinds: Collection[str], compute: Callable[[str], T]) -> dict[str, T]:
    """Compute a value for all operations and for each of ``kinds``. A single kind needs no computation of its own."""
    whole = compute("")
    return {"": whole} | {kind: compute(kind) if len(kinds) > 1 else whole for kind in kinds}


def samples_by_kind(
    operations: Operations, window: Window, metric: latency.Metric, kinds: Collection[str]
) -> dict[str, LatencySamples]:
    """Return the samples of all ``operations`` and of each of ``kinds``, which must include every kind among them."""
    window = with_stalls(window, operations)
    found = for_each_kind(
        kinds, lambda kind: latency_samples(operations.of_kind(kind) if kind else operations, window, metric)
    )
    if len(kinds) > 1:
        found |= {kind: _uncensored_if_rare(found[kind]) for kind in kinds}
    # A long pause between two operations of a rare kind is not an outage.
    return {kind: sample._replace(steady=found[""].steady, held_up=found[""].held_up) for kind, sample in found.items()}


def _uncensored_if_rare(sample: LatencySamples) -> LatencySamples:
    """Count all operations as completed if most were in flight at the end by chance, and all took under a second."""
    count = len(sample.elapsed_ns)
    latency_ns = sample.latency_ns
    is_chance = 2 * sample.completed.sum() <= count == len(latency_ns) and latency_ns.max(initial=0) < NS_PER_S
    if not is_chance or sample.rising:
        return sample
    return sample._replace(elapsed_ns=latency_ns, completed=latency_ns >= 0)


def latencies_by_kind(operations: Operations, window: Window) -> dict[str, Latencies]:
    """Return a run's statistics under "commit", "execute" and their variants for the kinds that it has."""
    window = with_stalls(window, operations)
    kinds = kinds_in(operations)
    found = dict[str, Latencies]()
    for metric in METRICS:
        summaries = summarise_by_kind([samples_by_kind(operations, window, metric, kinds)])
        found |= {prefixed(kind, metric): each for kind, each in summaries.items()}
    return found


def summarise_by_kind(runs: Sequence[Mapping[str, LatencySamples]]) -> dict[str, Latencies]:
    """Pool the samples of ``runs`` and return the statistics of each kind that any of them has."""
    kinds = [kind for kind in OPERATION_KINDS if any(kind in run for run in runs)]
    return for_each_kind(kinds, lambda kind: summarise(pooled([run[kind] for run in runs if kind in run])))
