"""The columns of ``scores`` on latency and availability, for a comparison and for each combination of a study."""

import math
from typing import Any, Final

from consensus_bench.folder.scores import LATENCY_SOURCES
from consensus_bench.measure.metrics.by_kind import prefixed, split_kind, variants
from consensus_bench.measure.metrics.plausibility import BELOW_BOUND_COLUMN
from consensus_bench.report.common.setup.groups import has_several_groups
from consensus_bench.report.topics.availability import failed_per_run, is_stuck, longest_outage_ms, worst_site_outage_ms
from consensus_bench.report.topics.latency import MIN_SAMPLES
from consensus_bench.report.topics.latency_runs import LatencyRuns

type Scores = dict[str, dict[str, float]]
"""By column and protocol."""

_SAMPLES: Final = ("count", *variants(["count"]), "staleness_count")


def latency_scores(runs: LatencyRuns) -> Scores:
    """A value is NaN if there are too few operations for it, or none of its kind."""
    scores: Scores = {}
    for score, (metric, column) in LATENCY_SOURCES.items():
        kind, statistic = split_kind(column)
        scores[score] = {
            name: if_supported(
                statistic, runs.value(name, column, metric=metric), runs.total(name, prefixed(kind, "count"))
            )
            for name in runs.protocols
        }
    for column in ("staleness_p99_ms", "in_time_share"):
        scores[column] = {name: runs.value(name, column) for name in runs.protocols}
    return scores


def if_supported(statistic: str, value: float, count: float) -> float:
    """Return ``value`` if ``count`` operations are enough for the ``statistic``, and otherwise NaN."""
    return value if statistic not in MIN_SAMPLES or count >= MIN_SAMPLES[statistic] else math.nan


def outage_scores(runs: LatencyRuns) -> Scores:
    """Return the longest gaps and outages of any run, and the counts."""
    counts = {"unanswered": runs.total, "given_up": runs.total, "leader_changes": runs.most}
    scores = {key: {name: over(name, key) for name in runs.protocols} for key, over in counts.items()}
    return _gaps(runs) | scores | {"failed": {name: failed_per_run(runs, name) for name in runs.protocols}}


def _gaps(runs: LatencyRuns) -> Scores:
    """A silence is unbounded if its site is stuck. Gaps would not show an outage of some groups."""
    protocols = runs.protocols
    if has_several_groups(runs.manifest):
        return {"longest_wait_ms": {name: runs.most(name, "longest_wait_ms") for name in protocols}}

    def silence_ms(name: str, site: str) -> float:
        return math.inf if is_stuck(runs, name, site) else runs.most(name, "silence_ms", site)

    def worst_silence_ms(name: str) -> float:
        return max((ms for site in runs.sites if not math.isnan(ms := silence_ms(name, site))), default=math.nan)

    return {
        "silence_ms": {name: silence_ms(name, "ALL") for name in protocols},
        "site_silence_ms": {name: worst_silence_ms(name) for name in protocols},
        "outage_ms": {name: longest_outage_ms(runs, name) for name in protocols},
        "site_outage_ms": {name: worst_site_outage_ms(runs, name) for name in protocols},
    }


def latency_evidence(runs: LatencyRuns, protocol: str) -> dict[str, Any]:
    """Return what a limit on these scores needs: the numbers of samples, and the latencies however few those are."""
    latencies = {
        name: runs.value(protocol, column, metric=metric) for name, (metric, column) in LATENCY_SOURCES.items()
    }
    samples = {column: runs.total(protocol, column) for column in _SAMPLES}
    return {**latencies, **samples, BELOW_BOUND_COLUMN: protocol in runs.too_fast}
