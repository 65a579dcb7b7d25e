"""``scorecard.csv``: latency, maximum throughput and downtime of a comparison, one row per protocol."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from consensus_bench.experiments.comparison.leader_crash import RECOVERIES, recoveries
from consensus_bench.experiments.comparison.limits import SCORECARD_LATENCIES
from consensus_bench.experiments.config.resolve import Setup
from consensus_bench.experiments.config.run_list import Run, two_digits
from consensus_bench.experiments.metrics.by_kind import (
    OPERATION_KINDS,
    for_each_kind,
    kinds_in,
    prefixed,
    samples_by_kind,
    variants,
)
from consensus_bench.experiments.metrics.intervals import quantile
from consensus_bench.experiments.metrics.latency import (
    METRICS,
    LatencySamples,
    column,
    pooled,
    summarise,
    weighted_percentile_ms,
    with_stalls,
)
from consensus_bench.experiments.runs.checkpoints import Checkpoints
from consensus_bench.experiments.runs.measure import ANSWERED, NO_ERROR, Result, window_of
from consensus_bench.experiments.runs.tables import ALL, Row, read_csv, write_csv
from consensus_bench.experiments.throughput.search import Capacity
from consensus_bench.experiments.throughput.tables import maximum
from consensus_bench.experiments.throughput.tasks import Findings

if TYPE_CHECKING:
    from consensus_bench.experiments.metrics.latency import Table

SCORECARD_FILE: Final = "scorecard.csv"
SCORECARD: Final = (
    "protocol", *SCORECARD_LATENCIES, "max_throughput_ops",
    "max_throughput_batched_ops", "bottleneck", "failover_ms", "failover_worst_site_ms", "bottleneck_batched",
    "worst_site", "batch_size", "cpu_us_per_op", "flip_factor", "safety", *RECOVERIES, *variants(SCORECARD_LATENCIES),
)  # fmt: skip
SAMPLES_FILE: Final = "scorecard_samples.csv"
SAMPLES: Final = ("protocol", "seed", "metric", "value")
_PERCENTILES: Final = {"p50_ms": 0.5, "p99_ms": 0.99}


def write_scorecard(
    folder: Path,
    setup: Setup,
    runs: Sequence[Run],
    results: Mapping[str, Result],
    findings: Sequence[Findings],
) -> None:
    """Write the scorecard from the throughput searches in ``findings`` and the tables that are already in ``folder``.

    A cell is empty if its metric was not measured.
    """
    rows: dict[str, dict[str, Any]] = {entry.label: {"protocol": entry.label} for entry in setup.entries}
    for line in read_csv(folder / "summary.csv"):
        if line["seed"] == line["site"] == ALL:
            rows[line["protocol"]] |= {
                prefixed(kind, f"{line['metric']}_{name}"): line.get(prefixed(kind, name))
                for kind in ("", *OPERATION_KINDS)
                for name in _PERCENTILES
            }
    samples: dict[tuple[str, str], list[float]] = {}
    for line in read_csv(folder / SAMPLES_FILE):
        if line["seed"] == ALL or line["metric"] in RECOVERIES:
            samples.setdefault((line["protocol"], line["metric"]), []).append(float(line["value"]))
    for (label, name), values in samples.items():
        rows[label][name] = quantile(sorted(values), 0.5)
    crashes = read_csv(folder / "crash.csv")
    unbatched: dict[str, Capacity] = {}
    for label, row in rows.items():
        row["safety"] = _safety([results[run.key] for run in runs if run.protocol == label and run.key in results])
        row |= _downtime([line for line in crashes if line["protocol"] == label])
        own = [each for each in findings if each.search.entry.label == label]
        if found := maximum([each for each in own if each.search.variant == "unbatched"]):
            unbatched[label] = next(e.capacity for e in own if e.capacity and e.search.variant == "unbatched")
            row |= {"max_throughput_ops": two_digits(found.max_throughput_ops), "bottleneck": found.bottleneck}
            row["cpu_us_per_op"] = found.cpu_us_per_op
        if batched := [each for each in own if each.search.variant == "batched"]:
            row["batch_size"] = batched[0].search.batch_size
        if found := maximum(batched):
            row["max_throughput_batched_ops"] = two_digits(found.max_throughput_ops)
            row["bottleneck_batched"] = found.bottleneck
    if len(unbatched) > 1:
        *_, second, first = sorted(unbatched, key=lambda label: unbatched[label].ops)
        rows[first]["flip_factor"] = flip_factor(unbatched[first], unbatched[second].ops)
    write_csv(folder / SCORECARD_FILE, SCORECARD, ([row.get(name) for name in SCORECARD] for row in rows.values()))


def write_samples(setup: Setup, runs: Sequence[Run], results: Mapping[str, Result], parts: Checkpoints[Result]) -> None:
    """Write the scorecard's latencies and recovery times for each seed, and its latencies over all seeds."""
    rows: list[Row] = []
    for entry in () if setup.workload.keys == "trace" else setup.entries:  # a replayed trace has its own mix of sites
        main = [run for run in runs if run.purpose == "main" and run.protocol == entry.label]
        tables = [(run, parts.table(run.key)) for run in main if run.key in results and results[run.key].numbers]
        rows += [(entry.label, *row) for row in _weighted_latencies(tables, setup.shares)]
    rows += recoveries(setup, [run for run in runs if run.purpose == "crash"], results, parts)
    write_csv(parts.folder / SAMPLES_FILE, SAMPLES, rows)


def _weighted_latencies(tables: Sequence[tuple[Run, Table]], shares: Sequence[float]) -> Iterator[Row]:
    """Yield (seed, metric, value)."""
    kinds = sorted({kind for _, table in tables for kind in kinds_in(table)})
    for metric in METRICS if tables else ():
        by_seed: dict[int | str, list[dict[str, LatencySamples]]] = {}
        for run, table in tables:
            groups = [*(table[column(table, "site") == site] for site in range(len(shares))), table]
            window = with_stalls(window_of(run.settings), table)
            by_seed[run.seed] = [samples_by_kind(rows, window, metric, kinds) for rows in groups]
        by_seed[ALL] = [
            {kind: pooled([run[kind] for run in runs]) for kind in runs[0]}
            for runs in zip(*by_seed.values(), strict=True)
        ]
        for seed, samples in by_seed.items():
            for kind, values in for_each_kind(kinds, partial(_weighted_percentiles, samples, shares)).items():
                yield from ((seed, prefixed(kind, f"{metric}_{name}"), ms) for name, ms in values.items())


def _weighted_percentiles(
    samples: Sequence[Mapping[str, LatencySamples]], shares: Sequence[float], kind: str
) -> dict[str, float]:
    """``samples`` are those of each site, and last those of all. A percentile that is unbounded there stays so."""
    *sites, together = (each[kind] for each in samples)
    unweighted = summarise(together)
    return {
        name: ms if math.isinf(ms) else weighted_percentile_ms(sites, shares, percentile)
        for name, percentile in _PERCENTILES.items()
        if (ms := getattr(unweighted, name)) is not None
    }


def flip_factor(winner: Capacity, runner_up_ops: float) -> float | None:
    """Return how many times more CPU the fastest protocol's messages could cost before it ties with the runner-up.

    This shows how sensitive the throughput ranking is to the machine profile. It assumes that CPU utilization is
    proportional to throughput. Returns None if the lead over the runner-up is at most 5 % or messages cost no CPU.
    """
    if winner.probe is None or not 0 < 1.05 * runner_up_ops < winner.ops:
        return None
    budget = winner.probe.served_ops / runner_up_ops
    factors = [
        1 + (budget - usage.cpu) / usage.message_cpu for usage in winner.probe.numbers.usage if usage.message_cpu
    ]
    return round(min(factors), 2) if factors else None


def _downtime(trials: Sequence[Mapping[str, str]]) -> dict[str, Any]:
    times: dict[str, list[float]] = {}
    for line in trials:
        times.setdefault(line["site"], []).append(float(line["downtime_ms"]))
    medians = {site: quantile(sorted(values), 0.5) for site, values in times.items()}
    if not medians:
        return {}
    overall = medians.pop(ALL)
    worst = max(medians, key=medians.__getitem__)
    return {"failover_ms": overall, "failover_worst_site_ms": medians[worst], "worst_site": worst}


def _safety(results: Sequence[Result]) -> str | None:
    if any(result.violated for result in results):
        return "violated"
    verdicts = {c.verdict for result in results for c in result.checks if c.property not in (ANSWERED, NO_ERROR)}
    return "not decided" if "not decided" in verdicts else "passed" if verdicts else None
