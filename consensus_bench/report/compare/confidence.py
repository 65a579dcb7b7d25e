"""The confidence intervals of a comparison's latencies. A seed gives all protocols the same operations."""

import math
from itertools import product
from typing import Final

from consensus_bench.measure.metrics.by_kind import prefixed
from consensus_bench.measure.metrics.intervals import Interval
from consensus_bench.report.common.estimates import plus_minus
from consensus_bench.report.common.outcomes.caveats import has_outage
from consensus_bench.report.compare.runs import latency_runs
from consensus_bench.report.comparison_folder import ComparisonFolder
from consensus_bench.report.document.blocks import Block, Table, Text
from consensus_bench.report.formatting import display_name, number
from consensus_bench.report.frames import records
from consensus_bench.report.intervals import Sample, interval_table
from consensus_bench.report.topics.latency import MIN_SAMPLES, OWN
from consensus_bench.report.topics.latency_doubts import fairness_doubts

_STATISTICS: Final = {"mean_ms": "mean", "p50_ms": "p50", "p90_ms": "p90", "p99_ms": "p99", "p999_ms": "p99.9"}
_METHOD: Final = (
    "These are 95 % confidence intervals over seeds. Each value is computed per seed, so a percentile can differ from "
    "that over all seeds. Differences are paired by seed, and omit a protocol that had another task than its rivals. "
    "After an outage, the estimates are medians, whose interval needs six seeds."
)


def latency_samples(run: ComparisonFolder) -> list[Sample]:
    """Return each statistic by seed: of all operations, and then of any reads and writes."""
    kinds = ("", *latency_runs(run).kinds) if len(run.summary) else ()
    return [sample for kind in kinds for sample in _samples(run, kind)]


def _samples(run: ComparisonFolder, kind: str) -> list[Sample]:
    """A statistic needs enough operations with every seed. It is unbounded if it is so with any."""
    runs = latency_runs(run)
    is_heavy_tailed = len(run.faults) > 0 and has_outage(run.summary)
    samples = []
    for name, column in product(runs.protocols, _STATISTICS):
        ms = runs.by_seed(name, prefixed(kind, column))
        counts = runs.by_seed(name, prefixed(kind, "count")).values()
        if ms and min(counts, default=0) >= MIN_SAMPLES.get(column, 0):
            by_seed = dict.fromkeys(ms, math.inf) if math.inf in ms.values() else ms
            floor = runs.floor(name, prefixed(kind, column))
            samples.append(Sample(name, prefixed(kind or OWN, column), by_seed, is_heavy_tailed, floor=floor))
    return samples


def confidence_blocks(run: ComparisonFolder) -> list[Block]:
    """Tabulate each statistic, and the difference and the ratio of each two means."""
    runs = latency_runs(run)
    if max(map(runs.seeds, runs.protocols)) < 2:
        return [Text("Confidence intervals need at least two seeds (--runs).")]
    blocks: list[Block] = []
    for kind in ("", *runs.kinds):
        samples = _samples(run, kind)
        noun = f"response time of {kind}s" if kind else "response time"
        comparable = [each for each in samples if not any(fairness_doubts(runs, each.protocol, kind))]
        blocks += [_estimates(samples, noun), _differences(comparable, noun)]
    return [*blocks, Text(_METHOD)]


def _estimates(samples: list[Sample], noun: str) -> Table:
    cells: dict[str, dict[str, str]] = {}
    for row in records(interval_table(samples)):
        found = Interval(row["estimate"], row["low"], row["high"])
        statistic = _STATISTICS[row["measure"].partition("_")[2]]
        cells.setdefault(statistic, {})[row["protocol"]] = _cell(found)
    protocols = [*dict.fromkeys(each.protocol for each in samples)]
    rows = [[statistic, *(own.get(name, "") for name in protocols)] for statistic, own in cells.items()]
    return Table("", [f"{noun}, ms", *map(display_name, protocols)], rows)


def _differences(samples: list[Sample], noun: str) -> Table:
    means = [each for each in samples if each.measure.endswith("mean_ms") and math.inf not in each.by_seed.values()]
    rows = []
    for index, baseline in enumerate(means):
        for row in records(interval_table(means[index:], against=baseline.protocol)):
            pair = f"{display_name(row['protocol'])} − {display_name(baseline.protocol)}"
            difference = Interval(row["estimate"], row["low"], row["high"])
            ratio = Interval(row["ratio"], row["ratio_low"], row["ratio_high"])
            rows.append([pair, _cell(difference), _cell(ratio, 2)])
    return Table("", [f"mean {noun}", "difference, ms", "ratio"], rows)


def _cell(found: Interval, digits: int = 1) -> str:
    return plus_minus(found, digits) if math.isfinite(found.mean) else number(found.mean)
