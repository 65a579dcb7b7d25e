"""The charts of a comparison that show rows of estimates. Each function selects the rows."""

import math
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, Literal

from msgspec.structs import replace

from consensus_bench.folder.comparison import HEAVY_LOAD
from consensus_bench.measure.metrics.by_kind import OPERATION_KINDS
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.report.common.drawing.row_chart import RowChart, too_few_trials
from consensus_bench.report.common.drawing.style import NOT_MEASURED
from consensus_bench.report.common.places import Places
from consensus_bench.report.compare.failover import crash_phase_name, crash_phase_rows, failover_topic
from consensus_bench.report.compare.latency import tail_rows, workload_rows
from consensus_bench.report.compare.plots.distributions import response_time
from consensus_bench.report.compare.runs import infinite_label
from consensus_bench.report.compare.samples.latency_rows import breakdown_at, phase_names
from consensus_bench.report.compare.samples.stale_reads import labelled
from consensus_bench.report.compare.samples.summary import by_site_and_protocol, sites_of
from consensus_bench.report.compare.throughput import throughput_topic
from consensus_bench.report.comparison_folder import ComparisonFolder
from consensus_bench.report.estimates import exact
from consensus_bench.report.frames import Frame, split_by
from consensus_bench.report.frames import Series as Column
from consensus_bench.report.memo import remembered
from consensus_bench.report.model import Measure, Row
from consensus_bench.report.ranking import gap
from consensus_bench.report.topics.latency import MEAN, MIN_SAMPLES
from consensus_bench.report.topics.resources import cost_topic, utilization_topic
from consensus_bench.report.topics.throughput import ESTIMATED, OPTIONS, searched_topic

_MAX_REPLICAS: Final = 5
_TO_ALL: Final = "batched, sent to the leader or to all"
_CPU_TIME: Final = Measure(key="cpu_us_per_op", name="CPU time", number=rounded, unit="µs")
_CPU_LABEL: Final = "CPU time per operation, µs"


def _chart(
    run: ComparisonFolder, rows: Sequence[Row], label: str, marks: Literal["bars", "ranges", "trials"] = "bars"
) -> RowChart:
    return RowChart(rows, label, run.protocols, marks, partial(labelled, run))


def _first_values(row: Row) -> dict[str, float]:
    return {name: cell[0].value for name, cell in row.cells.items() if not math.isnan(cell[0].value)}


# The charts that open the report


@remembered
def latency(run: ComparisonFolder) -> RowChart:
    """Show the scenario's workload, also under a higher load, and the first other one that changes a mean.

    Without such a workload, its reads and writes follow.
    """
    rows = workload_rows(run)
    if run.operation_kind:  # the other workloads mix reads and writes
        rows = [replace(row, label=f"{run.operation_kind}s") for row in rows[:1]]
    elif rows:
        own, *others = rows
        heavy = [replace(row, label=f"{own.label}, {row.label}") for row in others if row.condition == HEAVY_LOAD]
        kinds = [row for row in others if row.condition in OPERATION_KINDS]
        changed = [row for row in others if row.condition not in (*OPERATION_KINDS, HEAVY_LOAD) and _differs(row, own)]
        rows = [own, *heavy, changed[0]] if changed else [own, *kinds, *heavy]
    return _chart(run, rows, "mean response time, ms")


def _differs(row: Row, other: Row) -> bool:
    values, others = _first_values(row), _first_values(other)
    return any(gap(values[name], others[name]) > row.measures[0].least for name in values.keys() & others.keys())


@remembered
def throughput(run: ComparisonFolder) -> RowChart:
    """Show the maxima of ``throughput`` or ``compare``, with their ranges."""
    if len(run.throughput):
        rows = searched_topic(run.capacity if len(run.capacity) else run.throughput, run.recorded).rows
    else:
        rows = topic.rows if (topic := throughput_topic(run)) else ()

    def why_missing(_row: Row, protocol: str) -> str:
        cannot_batch = protocol in _first_values(rows[0]) and "batch_size" not in run.recorded.options_of(protocol)
        return "not implemented" if cannot_batch else NOT_MEASURED

    return _chart(run, rows, "throughput, ops/s", "ranges")._replace(why_missing=why_missing)


def range_caption(run: ComparisonFolder) -> str:
    """Explain the whiskers of ``throughput``, if it has any."""
    errors = "errors in the latency" if run.recorded.scenario.slo else "CPU costs"
    return f"Whiskers: the range over seeds and plausible {errors}." if throughput(run).has_whiskers else ""


@remembered
def failover(run: ComparisonFolder) -> RowChart:
    """Show the trials behind the scorecard's downtimes. Three rows fit beside the other headline charts."""
    topic = failover_topic(run)
    rows = [row for row in topic.rows if row.measures[0].unit == "s"] if topic else []
    if len(rows) > 3:  # the average user includes the crashed site
        rows = [row for row in rows if row.condition != "fault_site"]
    return RowChart(rows, "downtime after a crash, s", run.protocols, "trials")


def downtime_by_phase(run: ComparisonFolder) -> RowChart:
    """Show the parts of the median and the p95 of the surviving sites."""
    return RowChart(crash_phase_rows(run), f"{crash_phase_name(run)}, s", run.protocols, why_missing=too_few_trials)


# Parts of the latency


def causes(run: ComparisonFolder, *, tail: bool = False) -> RowChart:
    """Show the parts of the mean or the p99 under each workload."""
    rows = [row for row in (tail_rows if tail else workload_rows)(run) if row.details]
    return _chart(run, [*map(_first_measure, rows)], f"{'p99' if tail else 'mean'} response time, ms")


def _first_measure(row: Row) -> Row:
    return replace(row, measures=row.measures[:1], cells={name: cell[:1] for name, cell in row.cells.items()})


def breakdown(run: ComparisonFolder, name: str) -> RowChart:
    """Show the parts of the percentile ``name`` at each client site."""
    found = breakdown_at(run, name)
    by_site = split_by(found, "site") if len(found) else {}
    rows = [_breakdown_row(run, name, site, by_site.get(site, found[:0])) for site in run.client_sites if by_site]
    chart = _chart(run, rows, f"{name} {response_time(run)}, ms")
    return chart._replace(why_missing=partial(_why_no_breakdown, run))


def _breakdown_row(run: ComparisonFolder, name: str, site: str, stored: Frame) -> Row:
    whole = replace(MEAN, key=f"{name}_ms", name=name)
    by_protocol = stored.set_index("protocol")
    parts = (
        _row(label, replace(whole, key=f"{name}_{column}", name=label), by_protocol[column].fillna(0))
        for column, label in phase_names(run).items()
    )
    row = _row(Places(run.recorded).city(site), whole, by_protocol["total_ms"])
    return replace(row, site=site, details=tuple(replace(part, is_part=True) for part in parts))


def _why_no_breakdown(run: ComparisonFolder, row: Row, protocol: str) -> str:
    key = row.measures[0].key
    measured = by_site_and_protocol(sites_of(run)).get((row.site, protocol))
    if not measured:
        return NOT_MEASURED
    if math.isinf(measured[key]):
        return infinite_label(run, protocol)
    completed = by_site_and_protocol(run.breakdown).get((row.site, protocol), measured)["count"]
    least = MIN_SAMPLES.get(key, 0)
    return f"under {least:,} operations" if completed < least else NOT_MEASURED


# Searches and resources


def _row(label: str, measure: Measure, by_protocol: Column) -> Row:
    cells = {str(name): (exact(value),) for name, value in by_protocol.items()}
    return Row(condition="", label=label, measures=(measure,), cells=cells)


def _by_variant(run: ComparisonFolder, column: str, measure: Measure) -> list[Row]:
    """Return a ``column`` of the searches as means over the seeds, for each set of options."""
    if not len(run.capacity):
        return []
    found = run.capacity.groupby(["variant", "protocol"], sort=False)[column].mean()
    labels = {variant: label for variant, (label, _) in OPTIONS.items()}
    labels |= {"batched": _TO_ALL} if run.recorded.counts_replies else {}
    return [_row(label, measure, found[variant]) for variant, label in labels.items() if variant in found]


def searches(run: ComparisonFolder) -> RowChart:
    """Show the result of each kind of search for the maximum throughput."""
    return _chart(run, _by_variant(run, "max_throughput_ops", ESTIMATED), "throughput, ops/s")


def _has_cpu_costs(run: ComparisonFolder) -> bool:
    return len(run.capacity) > 0 and bool(run.capacity["cpu_us_per_op"].sum() > 0)


def cpu_by_options(run: ComparisonFolder) -> RowChart:
    """Show the busiest replica's CPU time per operation at each maximum of ``searches``."""
    return _chart(run, _by_variant(run, "busiest_cpu_us_per_op", _CPU_TIME) if _has_cpu_costs(run) else [], _CPU_LABEL)


def cpu(run: ComparisonFolder) -> RowChart:
    """Show the CPU time per operation at the maximum throughput, without batching if there is a choice."""
    if not _has_cpu_costs(run):
        return _chart(run, [], _CPU_LABEL)
    is_only_variant = run.capacity.groupby("protocol")["variant"].transform("nunique") == 1
    found = run.capacity[is_only_variant | run.capacity["variant"].eq("unbatched")].groupby("protocol")
    columns = {"busiest replica": "busiest_cpu_us_per_op", "all replicas": "cpu_us_per_op"}
    return _chart(run, [_row(label, _CPU_TIME, found[column].mean()) for label, column in columns.items()], _CPU_LABEL)


def messages(run: ComparisonFolder) -> RowChart:
    """Show the messages per committed command."""
    costs = cost_topic(run.costs, run.protocols).rows if len(run.costs) else ()
    rows = [row for row in costs if "messages" in row.measures[0].key and _first_values(row)]
    rows = [replace(row, measures=(replace(row.measures[0], name="mean"),)) for row in rows]
    return _chart(run, rows, "messages per committed command")


def utilization(run: ComparisonFolder) -> RowChart:
    """Show the CPU utilization of each replica, or of the busiest ones if there are many."""
    is_used = len(run.resources) and run.resources["cpu"].sum() > 0
    rows = utilization_topic(run.resources, run.protocols, Places(run.recorded).city).rows if is_used else ()
    busiest = sorted(rows, key=lambda row: -max(_first_values(row).values(), default=0))[:_MAX_REPLICAS]
    return _chart(run, [_first_measure(row) for row in rows if row in busiest], "CPU utilization, %")


ROW_CHARTS: Final[Mapping[str, Callable[[ComparisonFolder], RowChart]]] = {
    "latency": latency,
    "throughput": throughput,
    "failover": failover,
    "downtime_by_phase": downtime_by_phase,
    "causes": causes,
    "causes_tail": partial(causes, tail=True),
    "breakdown": partial(breakdown, name="p50"),
    "breakdown_p99": partial(breakdown, name="p99"),
    "searches": searches,
    "cpu": cpu,
    "cpu_by_options": cpu_by_options,
    "messages": messages,
    "utilization": utilization,
}
"""By name. A run without the data for a chart gives one without rows."""
