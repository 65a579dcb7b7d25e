"""The staleness of local reads, which verification/local_reads.py defines.

The operations of a run with local reads have the columns ``_LOCAL_READ_COLUMNS`` after ``COLUMNS``. They are ``NEVER``
for every other operation.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import find_protocol, make_options
from consensus_bench.measure.metrics.definition import Metric
from consensus_bench.measure.metrics.latency import NS_PER_MS, ROUNDING, column
from consensus_bench.simulation.operations import COLUMNS, NEVER
from consensus_bench.verification.local_reads import Staleness, selects_local_reads

if TYPE_CHECKING:
    from consensus_bench.measure.metrics.latency import Table
    from consensus_bench.simulation.world_state import Settings

_LOCAL_READ_COLUMNS: Final = ("staleness_ns", "outdated")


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


def with_staleness(table: Table, served: Mapping[tuple[int, int, int], Staleness]) -> Table:
    """Append ``_LOCAL_READ_COLUMNS``. A read that several replicas served counts as the one whose response arrived."""
    import numpy as np

    responses = zip(*(column(table, name).tolist() for name in ("client", "sequence", "executed_ns")), strict=True)
    found = np.array([served.get(response, (NEVER, NEVER)) for response in responses], dtype=np.int64)
    return np.hstack([table, found.reshape(-1, len(_LOCAL_READ_COLUMNS))])


def local_read_column(table: Table, name: str) -> Table:
    """Return one of ``_LOCAL_READ_COLUMNS``, also for the operations of a run without local reads."""
    import numpy as np

    if table.shape[1] == len(COLUMNS):
        return np.full(len(table), NEVER, np.int64)
    values: Table = table[:, len(COLUMNS) + _LOCAL_READ_COLUMNS.index(name)]
    return values


def staleness_samples(table: Table) -> Table:
    """Return ``_LOCAL_READ_COLUMNS`` for the local reads among the operations."""
    import numpy as np

    samples = np.column_stack([local_read_column(table, name) for name in _LOCAL_READ_COLUMNS])
    local: Table = samples[samples[:, 0] != NEVER]
    return local


def _pooled(runs: Sequence[Table]) -> StalenessSummary:
    import numpy as np

    staleness_ns, outdated = np.concatenate(runs).T
    ordered = np.sort(staleness_ns)
    if not len(ordered):
        return StalenessSummary(0)
    p50, p99, most = (int(ordered[math.ceil(q * len(ordered) - ROUNDING) - 1]) / NS_PER_MS for q in (0.5, 0.99, 1))
    return StalenessSummary(len(ordered), p50, p99, most, float(outdated.mean()))


def staleness_cells(runs: Sequence[Table]) -> dict[str, float | None]:
    """Pool the ``staleness_samples`` of ``runs``, and return the values of ``STALENESS_COLUMNS``, if there is a run."""
    return dict(zip(STALENESS_COLUMNS, msgspec.structs.astuple(_pooled(runs)), strict=True)) if runs else {}
