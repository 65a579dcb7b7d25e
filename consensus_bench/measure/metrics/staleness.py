"""The staleness of local reads, which verification/local_reads.py defines."""

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.measure.metrics.definition import Metric
from consensus_bench.measure.metrics.intervals import quantile
from consensus_bench.measure.metrics.latency import NS_PER_MS
from consensus_bench.measure.operations import Operations
from consensus_bench.simulation.operations import NEVER
from consensus_bench.verification.local_reads import Staleness, selects_local_reads

if TYPE_CHECKING:
    from consensus_bench.measure.operations import Integers
    from consensus_bench.simulation.world_state import Settings


class StalenessSummary(msgspec.Struct, frozen=True):
    """Statistics of ``count`` local reads, or None if there are none. Percentiles use the nearest-rank method.

    ``outdated_share`` is the fraction that returned a value which had already been overwritten.
    """

    count: int
    p50_ms: float | None = None
    p99_ms: float | None = None
    max_ms: float | None = None
    outdated_share: float | None = None


STALENESS_COLUMNS: Final = (
    "staleness_count",
    "staleness_p50_ms",
    "staleness_p99_ms",
    "staleness_max_ms",
    "outdated_share",
)
"""The fields of ``StalenessSummary`` as columns of ``summary.csv``."""
STALENESS_METRICS: Final = {
    name: Metric("ms" if name.endswith("_ms") else "", "lower", samples=STALENESS_COLUMNS[0])
    for name in STALENESS_COLUMNS[1:]
}


def check_staleness(name: str, runs: Iterable[Settings]) -> None:
    """Raise ``ConfigError`` if ``name`` is a metric of local reads and none of ``runs`` has any."""
    if name in STALENESS_METRICS and not any(map(_has_local_reads, runs)):
        raise ConfigError(f"--limit {name}: there are no local reads; give --read-percent and --set reads=local")


def _has_local_reads(run: Settings) -> bool:
    options = make_options(find_protocol(run.protocol), run.options, len(run.geography.replicas))
    return run.workload.reads > 0 and selects_local_reads(options)


def with_staleness(operations: Operations, served: Mapping[tuple[int, int, int], Staleness]) -> Operations:
    """Add the columns of local reads. A read that several replicas served counts as the one whose response arrived."""
    import numpy as np

    found = [
        served.get(response, (NEVER, NEVER)) for response in operations.tuples("client", "sequence", "executed_ns")
    ]
    return operations.with_staleness(*np.array(found, np.int64).reshape(-1, 2).T)


class LocalReads(NamedTuple):
    """The two columns of a run's local reads, which take less memory than its operations."""

    staleness_ns: Integers
    outdated: Integers


def staleness_samples(operations: Operations) -> LocalReads:
    """Return the local reads among the ``operations``."""
    is_local = operations.is_local_read
    return LocalReads(operations.staleness_ns[is_local], operations.outdated[is_local])


def _pooled(runs: Sequence[LocalReads]) -> StalenessSummary:
    import numpy as np

    staleness_ns, outdated = np.hstack(runs)
    ordered = np.sort(staleness_ns).tolist()
    if not ordered:
        return StalenessSummary(0)
    p50, p99, most = (quantile(ordered, share) / NS_PER_MS for share in (0.5, 0.99, 1))
    return StalenessSummary(len(ordered), p50, p99, most, float(outdated.mean()))


def staleness_cells(runs: Sequence[LocalReads]) -> dict[str, float | None]:
    """Pool the ``staleness_samples`` of ``runs``, and return the values of ``STALENESS_COLUMNS``, if there is a run."""
    return dict(zip(STALENESS_COLUMNS, msgspec.structs.astuple(_pooled(runs)), strict=True)) if runs else {}
