"""A comparison's ``scores``. The settings decide the columns, whatever the sample size and the printed rows."""

import math

from consensus_bench.folder.scores import OF_SWEEPS
from consensus_bench.report.common.outcomes.verdicts import notable_tolerance
from consensus_bench.report.compare.failover import failover_scores, failover_topic
from consensus_bench.report.compare.runs import latency_runs
from consensus_bench.report.compare.throughput import throughput_scores
from consensus_bench.report.comparison_folder import ComparisonFolder
from consensus_bench.report.frames import Frame, protocol_table, records
from consensus_bench.report.memo import remembering
from consensus_bench.report.model import Row
from consensus_bench.report.topics.downtime_scores import single_measures, values_of
from consensus_bench.report.topics.latency_scores import Scores, if_supported, latency_scores, outage_scores


@remembering()
def comparison_scores(run: ComparisonFolder) -> Frame:
    """Return a row per protocol. A value is NaN if the run has too few samples for it."""
    columns: Scores = {}
    if len(run.summary):
        runs = latency_runs(run)
        columns = latency_scores(runs) | _of_other_workloads(run) | outage_scores(runs)
    columns |= {**throughput_scores(run), **failover_scores(run), **_crash_columns(run)}
    if counts := notable_tolerance(run.recorded):
        columns["tolerated_failures"] = {**counts}
    return protocol_table(columns, run.protocols)


def _of_other_workloads(run: ComparisonFolder) -> Scores:
    columns: Scores = {}
    for row in records(run.workloads):
        for statistic in ("mean_ms", "p90_ms", "p99_ms") if row["seed"] == "ALL" else ():
            value = if_supported(statistic, row.get(f"sites_{statistic}", math.nan), row.get("count", math.nan))
            columns.setdefault(f"{row['workload']}_{statistic}", {})[row["protocol"]] = value
    return columns


def crash_scores(run: ComparisonFolder) -> dict[str, Row]:
    """Return the rows on the leader crash under the names that ``failover`` gives them."""
    topic = failover_topic(run)
    found = single_measures(topic.rows if topic else ())
    return {name: row for name, row in found.items() if name in OF_SWEEPS}


def _crash_columns(run: ComparisonFolder) -> Scores:
    """The surviving sites have a p95 column, even if the trials are too few for it."""
    columns = values_of(crash_scores(run))
    for stem in (stem for stem in ("downtime", "longest_wait") if f"{stem}_p50_ms" in columns):
        columns.setdefault(f"{stem}_p95_ms", {})
    return columns
