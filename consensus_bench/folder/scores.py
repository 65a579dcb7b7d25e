"""Declares the columns of ``scores`` that summarize a table. A command and its studies share them."""

from collections.abc import Iterator
from itertools import product
from typing import Final, get_args

from consensus_bench.folder.comparison import BY_PROTOCOL, MAXIMA, WorkloadName
from consensus_bench.folder.elections import MEASUREMENTS as ELECTIONS
from consensus_bench.folder.elections import TIMES
from consensus_bench.folder.failover import TRIAL_COLUMNS
from consensus_bench.folder.study_columns import COLUMNS, LATENCY_COLUMNS
from consensus_bench.folder.throughput import CAPACITY_COLUMNS
from consensus_bench.measure.metrics.by_kind import OPERATION_KINDS, latency_metrics, prefixed
from consensus_bench.measure.metrics.definition import (
    COST,
    CPU_TIME,
    FAILURES,
    MERIT,
    RATE,
    TIME,
    Column,
    Metric,
    metrics_in,
)

TOLERANCE: Final = {"tolerated_failures": Column(MERIT, "Tolerated failures", section="Availability", digits=0)}


def _labelled(columns: dict[str, Column]) -> dict[str, Column]:
    return {name: each for name, each in columns.items() if each.label}


# Latency


LATENCY_SOURCES: Final = {
    f"{prefix}_{statistic}": (metric, prefixed(kind, statistic))
    for prefix, metric, kind in (
        ("commit", "commit", ""),
        ("execute", "execute", ""),
        *((kind, "execute", kind) for kind in OPERATION_KINDS),
    )
    for statistic in ("p50_ms", "mean_ms", "p90_ms", "p99_ms")
}
"""Each latency, with the metric and the column of ``summary.csv`` that it has."""


def _latency(name: str) -> Column:
    prefix, statistic, _ = name.split("_")
    noun = "Response time" if prefix == "execute" else f"{prefix.capitalize()} latency"
    label = "Mean latency" if name == "execute_mean_ms" else f"{noun}, {statistic}"
    _, column = LATENCY_SOURCES[name]
    return Column(LATENCY_COLUMNS[column].metric, label, section="Latency")


def _on_availability(metric: Metric, label: str, digits: int = 0) -> Column:
    return Column(metric, label, section="Availability", digits=digits)


LATENCY: Final = {
    **{name: _latency(name) for name in LATENCY_SOURCES},
    "staleness_p99_ms": LATENCY_COLUMNS["staleness_p99_ms"]._replace(
        label="Staleness of reads, p99", section="Latency"
    ),
    "in_time_share": _on_availability(MERIT, "Availability (responses within 1 s)", 3),
    "leader_changes": _on_availability(FAILURES, "Most leader changes in a run"),
}
"""The scores of a comparison's main runs of which each run has a value."""
OVER_ALL_RUNS: Final = {
    "silence_ms": _on_availability(TIME, "Longest time without any response"),
    "site_silence_ms": _on_availability(TIME, "Longest time without a response at one site"),
    "outage_ms": _on_availability(TIME, "Longest outage, all sites"),
    "site_outage_ms": _on_availability(TIME, "Longest outage at one site"),
    "longest_wait_ms": _on_availability(TIME, "Longest wait of an operation"),
    "unanswered": _on_availability(FAILURES, "Failed requests, all runs"),
    "failed": _on_availability(FAILURES, "Failed requests per run", 1),
    "given_up": _on_availability(FAILURES, "Abandoned requests"),
    **TOLERANCE,
}
"""The scores of a comparison's main runs that are a maximum, a total or a mean over all of them."""
FURTHER_LATENCY: Final = _labelled(LATENCY_COLUMNS)
"""The scores that only a study has."""


# Throughput and elections


SEARCH: Final = {
    **_labelled(CAPACITY_COLUMNS),
    "saturation_ops": Column(RATE, "Max throughput without the target", section="Throughput", digits=0),
    "busiest_cpu_us_per_op": Column(CPU_TIME, "CPU per operation, busiest replica", section="Resource use"),
    **TOLERANCE,
}
_NEAR_MAXIMUM: Final = latency_metrics(("p50_ms", "p99_ms", "mean_ms"))


def _election_time(name: str) -> Column:
    statistic = name.removesuffix("_ms").replace("p999", "p99.9")
    return Column(ELECTIONS.metrics[name], f"Election time, {statistic}", section="Elections")


ELECTION: Final = {
    **{name: _election_time(name) for name in ("p50_ms", "p99_ms", *TIMES)},
    "without_leader": Column(FAILURES, "Trials without a leader", section="Elections", digits=0),
    "trials": Column(MERIT, "Trials", section="Elections", digits=0),
}


# Faults


TAILS: Final = ("p95_ms", "max_ms")
_SITE_GROUPS: Final = ("fault_site", "remaining_sites", "stopped_key")


def _of_trials() -> Iterator[tuple[str, Metric]]:
    """A time in ``failover.csv`` has its quantiles over the trials, and any other number with a label its mean."""
    for name, column in TRIAL_COLUMNS.items():
        if name.endswith("_ms") and (column.metric or column.label):
            yield from dict.fromkeys(_quantiles(name.removesuffix("_ms")), TIME).items()
        elif column.label:
            yield name, column.metric or COST


def _quantiles(stem: str) -> list[str]:
    return [f"{stem}_{statistic}" for statistic in ("p50_ms", *TAILS)]


FAULT: Final = {
    **dict(_of_trials()),
    **{f"{group}_{time}_p50_ms": TIME for group, time in product(_SITE_GROUPS, ("downtime", "longest_wait"))},
    **{
        prefixed(group, prefixed(kind, f"mean_{when}_ms")): TIME
        for group, kind, when in product(("", "fault_site", "other_sites"), ("", *OPERATION_KINDS), ("before", "after"))
    },
    **dict.fromkeys(("outages_p50", "down_share_p50", "delayed_share", "delayed_ops_share", "stalled_trials"), COST),
    **metrics_in(TOLERANCE),
    **dict.fromkeys(("latency_rise_ms", "mean_meanwhile_ms", "fault_site_mean_meanwhile_ms"), TIME),
    **dict.fromkeys(("failed", "failed_p50", "failed_p95", "failed_max"), FAILURES),
    "leader_changes": FAILURES,
    "trials": MERIT,
}
"""The names that the rows on a fault can give. The settings and the outcome decide which of them a run has."""

OF_WORKLOADS: Final = {
    f"{workload}_{name}_ms": TIME for workload, name in product(get_args(WorkloadName), ("mean", "p90", "p99"))
}
OF_SWEEPS: Final = {
    **OF_WORKLOADS,
    **dict.fromkeys((*MAXIMA, "max_throughput_thrifty_ops", "max_throughput_forwarded_ops"), RATE),
    **dict.fromkeys(("failover_crashed_site_wait_ms", "failover_own_workload_ms"), TIME),
    **{f"{time}_{name}_ms": TIME for time, name in product(("downtime", "longest_wait"), ("p50", "p95"))},
    **{name: FAULT[name] for name in ("average_downtime_p50_ms", "latency_rise_ms", "failed_p50")},
}
"""The scores that a comparison has only with its default sweeps, besides the columns of its scorecard."""

WITHOUT_SWEEPS: Final = {
    "compare": metrics_in(LATENCY | OVER_ALL_RUNS),
    "throughput": metrics_in(SEARCH),
    "failover": FAULT,
    "elections": metrics_in(ELECTION),
}
"""By command, the unit and direction of each score that it shares with its studies."""
OF_STUDY: Final = WITHOUT_SWEEPS | {"compare": WITHOUT_SWEEPS["compare"] | metrics_in(FURTHER_LATENCY)}
OF_COMMAND: Final = WITHOUT_SWEEPS | {
    "compare": {**WITHOUT_SWEEPS["compare"], **BY_PROTOCOL.metrics, **OF_SWEEPS, "peak_ops": RATE},
    "throughput": WITHOUT_SWEEPS["throughput"] | _NEAR_MAXIMUM,
}
_METRICS: Final = {name: each for table in (*OF_STUDY.values(), metrics_in(COLUMNS)) for name, each in table.items()}


def unit_of(name: str) -> str:
    """Return the unit of a study's column or score, or "" for a count, a share or a column that is no metric."""
    return _METRICS[name].unit if name in _METRICS else ""
