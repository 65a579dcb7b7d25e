"""Says which question a decision leaves open for lack of data, and which flag decides it."""

from __future__ import annotations

from consensus_bench.experiments.metrics.tails import TRIALS_FOR_P95
from consensus_bench.experiments.runs.typed_manifest import Manifest
from consensus_bench.report.common.notes import Note, open_question
from consensus_bench.report.winners.decision import Decision
from consensus_bench.report.winners.latency import tail_name


def operations_flag(manifest: Manifest) -> str:
    """Return the flag that adds operations. A longer run would dilute a fault, and a trace has a fixed end."""
    has_faults = any(key.startswith("fault") for key in manifest.scenario.vary) or manifest.settings.get("faults")
    return "--runs" if has_faults or manifest.workload.keys == "trace" else "--duration"


def open_in_latency(manifest: Manifest, decision: Decision, where: str = "") -> tuple[Note, ...]:
    """``where`` is a phrase such as "with 90 % reads". A single seed has a warning of its own."""
    if not decision.undecided:
        return ()
    topic = "availability" if "availability" in decision.leaders else "latency"
    claim = "confirm the trade-off" if decision.kind == "trade-off" else f"rank the {topic}"
    question = f"{'compare the p99s' if decision.undecided == 'tail' else claim} {where}".strip()
    if decision.undecided == "tail" or not tail_name(decision):
        return (open_question("operations", question, operations_flag(manifest)),)
    return (open_question("seeds", question),) if decision.samples > 1 else ()


def open_in_downtime(decision: Decision, tail_flag: str = f"--runs {TRIALS_FOR_P95}") -> tuple[Note, ...]:
    """Say if the trials were too few for the medians, or for the tails of those that tie."""
    if decision.undecided in ("tail", "long outages"):
        flag = tail_flag if decision.undecided == "tail" else "--runs"
        return (open_question("trials", "compare the long outages", flag),)
    return (open_question("trials", "rank the downtimes"),) if decision.undecided else ()
