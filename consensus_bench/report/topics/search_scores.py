"""The columns of ``scores`` on searches, for ``throughput`` and for each combination of a study."""

from collections.abc import Mapping

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.topics.latency_scores import Scores
from consensus_bench.report.topics.maxima import Maximum


def rate_scores(found: Mapping[str, Maximum], manifest: Manifest) -> Scores:
    """Return the maximum and, under a latency target, that without it."""
    scores = {"max_throughput_ops": {name: round(each.estimate.value, 1) for name, each in found.items()}}
    if manifest.scenario.slo:
        scores["saturation_ops"] = {name: round(each.saturation_ops, 1) for name, each in found.items()}
    return scores


def cpu_scores(found: Mapping[str, Maximum]) -> Scores:
    """Return the CPU times per operation, unless the profile has none."""
    scores = {
        "busiest_cpu_us_per_op": {name: round(each.busiest_cpu_us, 2) for name, each in found.items()},
        "cpu_us_per_op": {name: round(each.cpu_us, 2) for name, each in found.items()},
    }
    return {column: times for column, times in scores.items() if any(us > 0 for us in times.values())}
