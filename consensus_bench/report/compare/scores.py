"""A comparison's ``scores``. The settings decide the columns, whatever the sample size and the printed rows."""

from __future__ import annotations

import math

from consensus_bench.report.common.outcomes.verdicts import notable_tolerance
from consensus_bench.report.common.setup.groups import has_several_groups
from consensus_bench.report.compare.failover import failover_scores
from consensus_bench.report.compare.runs import latency_runs
from consensus_bench.report.compare.throughput import throughput_scores
from consensus_bench.report.frames import Frame, protocol_table, records
from consensus_bench.report.load import ComparisonFolder
from consensus_bench.report.memo import remembering
from consensus_bench.report.topics.availability import longest_gap_ms, worst_site_gap_ms
from consensus_bench.report.topics.latency_runs import LatencyRuns
from consensus_bench.report.topics.latency_scores import Scores, if_supported, latency_scores


@remembering()
def comparison_scores(run: ComparisonFolder) -> Frame:
    """Return a row per protocol. A value is NaN if the run has too few samples for it."""
    columns: Scores = {}
    if len(run.summary):
        runs = latency_runs(run)
        columns = latency_scores(runs) | _of_other_workloads(run) | _outages(runs) | _counts(runs)
    columns |= {**throughput_scores(run), **failover_scores(run)}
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


def _outages(runs: LatencyRuns) -> Scores:
    """A silence is unbounded if its outage is. Gaps would not show an outage of some groups."""
    protocols = runs.protocols
    if has_several_groups(runs.manifest):
        return {"longest_wait_ms": {name: runs.most(name, "longest_wait_ms") for name in protocols}}

    def silence_ms(name: str, site: str) -> float:
        return math.inf if longest_gap_ms(runs, name, site) == math.inf else runs.most(name, "silence_ms", site)

    def worst_silence_ms(name: str) -> float:
        return max((ms for site in runs.sites if not math.isnan(ms := silence_ms(name, site))), default=math.nan)

    return {
        "silence_ms": {name: silence_ms(name, "ALL") for name in protocols},
        "site_silence_ms": {name: worst_silence_ms(name) for name in protocols},
        "outage_ms": {name: longest_gap_ms(runs, name) for name in protocols},
        "site_outage_ms": {name: worst_site_gap_ms(runs, name) for name in protocols},
    }


def _counts(runs: LatencyRuns) -> Scores:
    columns = ("unanswered", "given_up", "leader_changes")
    return {column: {name: runs.value(name, column) for name in runs.protocols} for column in columns}
