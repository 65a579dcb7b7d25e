"""The tables of a comparison, and the names in their cells."""

from collections import Counter
from pathlib import Path
from typing import Final, Literal, NamedTuple

from consensus_bench.folder import throughput
from consensus_bench.folder.latency_tables import ALL, read_csv
from consensus_bench.measure.limits import Measurements
from consensus_bench.measure.metrics.by_kind import latency_metrics
from consensus_bench.measure.metrics.by_site import METRICS_BY_SITE
from consensus_bench.measure.metrics.definition import RATE, TIME, Metric
from consensus_bench.measure.metrics.weighted import WEIGHTED_COLUMNS

GIVEN: Final = "given"
"""The name of the scenario's own workload."""
ALL_OPERATIONS: Final = "all"


class Split(NamedTuple):
    """A row of causes.csv, without its last two cells. docs/reference/columns.md describes the columns."""

    protocol: str
    workload: str
    operations: str
    statistic: str
    total_ms: float
    distance_ms: float
    detour_ms: float
    conflicts_ms: float
    other_ms: float
    own_conflicts_ms: float
    conflict_share: float | None
    hottest_key_write_ops: float | None
    throughput_ops: float
    busiest_resource: str
    utilisation: float


KEY_SETTINGS: Final = (
    "workload.name", "workload.keys", "workload.conflict", "workload.records", "workload.hot_keys",
    "workload.hot_move_every", "workload.inserts", "workload.layout", "workload.preloaded", "workload.zipf_constant",
    "workload.locality", "workload.private_keys", "workload.keys_per_command", "workload.written_keys",
    "workload.written_share", "trace",
)  # fmt: skip
"""The settings that decide which keys the clients use."""
HEAVY_LOAD: Final = "heavy_load"
WorkloadName = Literal["hot_key", "best_reads", "best_sites", "heavy_load"]
RECOVERIES: Final = ("failover_other_sites_ms", "failover_crashed_site_ms", "failover_contended_ms")
WAITS: Final = ("failover_longest_wait_ms", "failover_contended_wait_ms")
"""If a protocol has several groups, which hide an outage from gaps, all are compared by the longest wait instead."""
SURVIVING_SITES: Final = "failover_surviving_sites_ms"
"""The downtime at the surviving sites under the scenario's workload. ``RECOVERIES[0]`` is that on private keys."""
SURVIVING_WAIT: Final = "failover_surviving_sites_wait_ms"
TRIAL_METRICS: Final = (*RECOVERIES, *WAITS, SURVIVING_SITES, SURVIVING_WAIT)
SCORECARD_LATENCIES: Final = ("commit_p50_ms", "commit_p99_ms", "execute_p50_ms", "execute_p99_ms")
MAXIMA: Final = ("max_throughput_ops", "max_throughput_batched_ops")
MAXIMA_BY_OPTIONS: Final = ("max_throughput_configured_ops", "max_throughput_best_ops")
FAILOVER_TAIL: Final = "failover_other_sites_p95_ms"
SURVIVING_TAIL: Final = "failover_surviving_sites_p95_ms"
UNDER_WORKLOAD: Final = (SURVIVING_SITES, SURVIVING_TAIL, SURVIVING_WAIT)
DOWNTIMES: Final = (*RECOVERIES, FAILOVER_TAIL, *WAITS, *UNDER_WORKLOAD)


def _pooled_rows(folder: Path) -> list[dict[str, str]]:
    return [row for row in read_csv(folder / "summary.csv") if row["seed"] == ALL and row["metric"] == "execute"]


def _site_rows(folder: Path) -> list[dict[str, str]]:
    return [_as_reported(row) | {"where": row["site"]} for row in _pooled_rows(folder) if row["site"] != ALL]


def _as_reported(row: dict[str, str]) -> dict[str, str]:
    """Replace the latencies over operations with the weighted ones, where ``row`` has them."""
    return row | {plain: row[name] for name, plain in WEIGHTED_COLUMNS.items() if row.get(name)}


def _scorecard_rows(folder: Path) -> list[dict[str, str]]:
    """The rows of the scorecard, with the numbers of samples from the summary, and those of crash trials."""
    pooled = {row["protocol"]: row for row in _pooled_rows(folder) if row["site"] == ALL}
    rows = [pooled.get(row["protocol"], {"count": "0"}) | row for row in read_csv(folder / "scorecard.csv")]

    samples = read_csv(folder / "scorecard_samples.csv")
    trials = Counter(sample["protocol"] for sample in samples if sample["metric"] == SURVIVING_SITES)
    return [row | {"trials": str(trials[row["protocol"]] or "")} for row in rows]


BY_SITE: Final = Measurements(METRICS_BY_SITE, _site_rows)
BY_PROTOCOL: Final = Measurements(
    latency_metrics(SCORECARD_LATENCIES)
    | dict.fromkeys((*MAXIMA, *MAXIMA_BY_OPTIONS), RATE)
    | dict.fromkeys(DOWNTIMES, TIME)
    | {SURVIVING_TAIL: Metric("ms", "lower", samples="trials")}
    | {"leader_changes": Metric("", "lower")},
    _scorecard_rows,
)
OF_THROUGHPUT: Final = tuple(throughput.MEASUREMENTS.metrics)
