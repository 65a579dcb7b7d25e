"""The staleness of local reads, which verification/local_reads.py defines.

The operations of a run with local reads have the columns ``_LOCAL_READ_COLUMNS`` after ``COLUMNS``. They are ``NEVER``
for every other operation.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

import msgspec

from consensus_bench.experiments.metrics.latency import NS_PER_MS, ROUNDING, column
from consensus_bench.simulation.operations import COLUMNS, NEVER
from consensus_bench.verification.local_reads import Staleness

if TYPE_CHECKING:
    from consensus_bench.experiments.metrics.latency import Table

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


def summarise_staleness(table: Table) -> StalenessSummary:
    """Summarize the local reads among the operations, such as those that ``latency.measured`` selects."""
    import numpy as np

    staleness_ns = local_read_column(table, "staleness_ns")
    is_local = staleness_ns != NEVER
    ordered = np.sort(staleness_ns[is_local])
    if not len(ordered):
        return StalenessSummary(0)
    p50, p99, most = (int(ordered[math.ceil(q * len(ordered) - ROUNDING) - 1]) / NS_PER_MS for q in (0.5, 0.99, 1))
    return StalenessSummary(len(ordered), p50, p99, most, float(local_read_column(table, "outdated")[is_local].mean()))
