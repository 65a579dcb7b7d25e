"""What the terminal and the report say first about each metric of a comparison: a verdict and its causes."""

from __future__ import annotations

from typing import Literal

import msgspec

from consensus_bench.report.compare.conclusions import answers, latency_causes, throughput_causes
from consensus_bench.report.compare.workloads import decided_workloads
from consensus_bench.report.load import ComparisonFolder
from consensus_bench.report.memo import remembered


class Finding(msgspec.Struct, frozen=True):
    """The sentences on one metric. ``exceptions`` name the workloads under which the ``verdict`` does not hold."""

    metric: Literal["latency", "throughput", "failover"]
    verdict: str
    causes: tuple[str, ...] = ()
    exceptions: tuple[str, ...] = ()


@remembered
def findings(run: ComparisonFolder) -> dict[str, Finding]:
    """Return a finding for each metric that was measured, also in a tie or for a single protocol."""
    found: dict[str, Finding] = {}
    for answer in answers(run):
        if answer.metric not in found:
            found[answer.metric] = Finding(answer.metric, answer.text, _causes(run, answer.metric))
    return found


def _causes(run: ComparisonFolder, metric: str) -> tuple[str, ...]:
    if metric == "latency":
        return latency_causes(run, *decided_workloads(run)[0])
    return tuple(throughput_causes(run)) if metric == "throughput" else ()
