"""The metrics that a comparison has for each site, and the samples that a quiet site gets."""

from typing import Final

from consensus_bench.measure.metrics.availability import SITE_METRICS
from consensus_bench.measure.metrics.by_kind import latency_metrics
from consensus_bench.measure.metrics.latency import Latencies
from consensus_bench.measure.metrics.staleness import STALENESS_METRICS

METRICS_BY_SITE: Final = (
    latency_metrics([name for name in Latencies.__struct_fields__ if name.endswith("_ms")])
    | {name: each.metric for name, each in SITE_METRICS.items() if each.metric}
    | STALENESS_METRICS
)
SAMPLES_PER_RUN: Final = 2.0
"""More would distort the other sites' latencies, because the operations of a leaderless protocol conflict."""
