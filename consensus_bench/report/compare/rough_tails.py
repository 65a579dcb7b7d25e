"""Marks the uncertain tails of a comparison by its stored operations, which tell more than a few seeds."""

from __future__ import annotations

import math
from typing import Final

from msgspec.structs import replace

from consensus_bench.measure.metrics.by_kind import OPERATION_KINDS
from consensus_bench.measure.metrics.latency import NS_PER_MS, NS_PER_S
from consensus_bench.measure.metrics.weighted import operation_weights
from consensus_bench.report.frames import Frame, split_by
from consensus_bench.report.load import ComparisonFolder
from consensus_bench.report.memo import remembered
from consensus_bench.report.model import ALL_SITES, Row
from consensus_bench.report.noisy_tails import is_wide, percentile_interval
from consensus_bench.report.topics.latency import COMMIT, MIN_SAMPLES, OWN, P99

_STALENESS: Final = "staleness"
_SHARES: Final = {"p90_ms": 0.9, "p99_ms": 0.99, "p999_ms": 0.999}


def with_rough_tails(run: ComparisonFolder, row: Row) -> Row:
    """Mark each p99 of the main runs in ``row`` and its details whose confidence interval is wide."""
    details = tuple(with_rough_tails(run, each) if isinstance(each, Row) else each for each in row.details)
    tail = row.measures[-1].key
    if not len(run.operations) or not tail.endswith(P99.key):
        return replace(row, details=details)

    key = _STALENESS if tail.startswith(_STALENESS) else row.condition
    cells = {}
    for name, (*others, estimate) in row.cells.items():
        is_rough = _is_rough(run, name, key, P99.key, row.site) if 0 < estimate.value < math.inf else None
        cells[name] = (*others, estimate if is_rough is None else replace(estimate, is_rough=is_rough))
    return replace(row, cells=cells, details=details)


def marked(run: ComparisonFolder, protocol: str, column: str, cell: str, site: str = ALL_SITES) -> str:
    """Add the mark to a ``cell`` of the summary's ``column``, such as "p99_ms", if it is an uncertain number."""
    key = _STALENESS if column.startswith(_STALENESS) else OWN
    percentile = column.removeprefix(f"{_STALENESS}_")
    is_tail = percentile in _SHARES and cell[:1].isdigit() and len(run.operations)
    return f"~{cell}" if is_tail and _is_rough(run, protocol, key, percentile, site) else cell


def _is_rough(run: ComparisonFolder, protocol: str, key: str, percentile: str, site: str) -> bool | None:
    """Return None if there are too few operations for the ``percentile``."""
    samples = _samples(run, key).get(protocol)
    if samples is not None and site != ALL_SITES:
        samples = samples[samples["site"] == site]
    if samples is None or len(samples) < MIN_SAMPLES[percentile] or not samples["weight"].sum():
        return None
    weights, batches = samples["weight"], samples["batch"]
    return is_wide(percentile_interval(samples["ms"], _SHARES[percentile], weights=weights, batches=batches))


@remembered
def _samples(run: ComparisonFolder, key: str) -> dict[str, Frame]:
    """Return each protocol's measured operations, weighted as in the summary. One second of one run is a batch."""
    rows = run.operations[run.operations["measured"]]
    if key in OPERATION_KINDS:
        rows = rows[rows["kind"].eq("get") == (key == "read")]
    ns = rows["staleness_ns"] if key == _STALENESS else rows["answered_ns"] - rows["due_ns"]
    if key == COMMIT:
        ns -= rows["executed_ns"] - rows["committed_ns"]

    batch = rows.groupby([rows["seed"], rows["due_ns"] // NS_PER_S]).ngroup()
    samples = rows[["protocol", "seed", "site"]].assign(ms=ns.astype(float) / NS_PER_MS, batch=batch).dropna()
    is_weighted = key != _STALENESS and not run.replayed
    samples["weight"] = operation_weights(samples, run.shares) if is_weighted else 1.0
    return split_by(samples, "protocol")
