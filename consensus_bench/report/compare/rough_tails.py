"""Marks the uncertain tails of a comparison by its stored operations, which tell more than a few seeds."""

from __future__ import annotations

import math
from typing import Final

from msgspec.structs import replace

from consensus_bench.experiments.metrics.by_kind import OPERATION_KINDS
from consensus_bench.experiments.metrics.latency import NS_PER_MS, NS_PER_S
from consensus_bench.experiments.metrics.weighted import operation_weights
from consensus_bench.report.common.noisy_tails import is_wide, percentile_interval
from consensus_bench.report.frames import Frame, split_by
from consensus_bench.report.load import ComparisonFolder
from consensus_bench.report.memo import remembered
from consensus_bench.report.model import ALL_SITES, Estimate, Row
from consensus_bench.report.topics.latency import COMMIT, MIN_SAMPLES, P99

_STALENESS: Final = "staleness"


def with_rough_tails(run: ComparisonFolder, row: Row) -> Row:
    """Mark each p99 of the main runs in ``row`` and its details whose confidence interval is wide."""
    details = tuple(with_rough_tails(run, each) if isinstance(each, Row) else each for each in row.details)
    tail = row.measures[-1].key
    if not len(run.operations) or not tail.endswith(P99.key):
        return replace(row, details=details)

    samples = _samples(run, _STALENESS if tail.startswith(_STALENESS) else row.condition)
    cells = dict(row.cells)
    for name in cells.keys() & samples.keys():
        own = samples[name] if row.site == ALL_SITES else samples[name][samples[name]["site"] == row.site]
        cells[name] = (*cells[name][:-1], _marked(cells[name][-1], own))
    return replace(row, cells=cells, details=details)


def _marked(tail: Estimate, samples: Frame) -> Estimate:
    if len(samples) < MIN_SAMPLES[P99.key] or not 0 < tail.value < math.inf or not samples["weight"].sum():
        return tail
    found = percentile_interval(samples["ms"], 0.99, weights=samples["weight"], batches=samples["batch"])
    return replace(tail, is_rough=is_wide(found))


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
