"""The rows on detection, election and recovery in the published tables of failover."""

import math
from collections.abc import Sequence
from typing import Final

from consensus_bench.folder.latency_tables import ALL
from consensus_bench.measure.metrics.intervals import quantile
from consensus_bench.report.common.outcomes.caveats import TOO_SHORT
from consensus_bench.report.common.outcomes.impact import (
    downtime,
    surviving_rows,
)
from consensus_bench.report.common.setup.groups import with_several_groups
from consensus_bench.report.failover.results import FailoverResults
from consensus_bench.report.formatting import MISSING, number
from consensus_bench.report.frames import Frame, records
from consensus_bench.report.noisy_tails import tail_mark

METRICS: Final = {
    "detect": "time until a replica reacted to the fault ('none' if no replica did)",
    "elect": "time until a command was committed under a new leader",
    "longest gap": "the longest time without a response at the worst-hit site, even if it is an ordinary gap",
    "recovered": "time until throughput reached 90 % of its pre-fault or final level, whichever is lower",
}
COLUMNS: Final = ("median_ms", "p99_ms", "worst_ms")
_SHARES: Final = dict(zip(COLUMNS, (0.5, 0.99, 1.0), strict=True))


def metrics_of(run: FailoverResults) -> dict[str, str]:
    """Return the ``METRICS`` that apply to some protocol."""
    return {name: meaning for name, meaning in METRICS.items() if name != "elect" or run.recorded.has_leader}


def shown(value: float, never: str) -> str:
    """Format milliseconds, or return ``never`` if the event did not occur."""
    return never if value is None or math.isnan(value) else number(value, 0)


def rows_of(run: FailoverResults, fault: str, columns: Sequence[str] = COLUMNS) -> list[list[str]]:
    """Return a row per protocol with the quantiles ``columns`` of each metric and the throughput after recovery.

    The gap is that of the worst-hit site. The other metrics cover all sites together.
    """
    rows = []
    outages = run.outages[(run.outages["fault"] == fault) & (run.outages["site"] == ALL)]
    for protocol in run.protocols:
        selected = run.summary[(run.summary["protocol"] == protocol) & (run.summary["fault"] == fault)]
        if not len(selected):
            rows.append([protocol, run.without_trials(protocol), *[""] * len(metrics_of(run))])
            continue
        cells = [_phase_cell(run, fault, protocol, selected, metric, columns) for metric in metrics_of(run)]
        rows.append([protocol, *cells, _relative_throughput(outages[outages["protocol"] == protocol])])
    return rows


def _phase_cell(
    run: FailoverResults, fault: str, protocol: str, summary: Frame, metric: str, columns: Sequence[str]
) -> str:
    """Format the quantiles ``columns`` of one metric. ``summary`` has the rows of this fault and protocol."""
    if metric == "elect" and protocol in run.recorded.leaderless:
        return "no leader"
    if metric in ("elect", "longest gap") and protocol in with_several_groups(run.recorded):
        return MISSING
    if metric == "longest gap":
        gaps_ms = _worst_gaps_ms(run, fault, protocol)
        shares = [_SHARES[name] for name in columns] if gaps_ms else []
        values = [tail_mark(gaps_ms, share) + _gap(quantile(gaps_ms, share)) for share in shares]
    else:
        found = summary[(summary["site"] == ALL) & (summary["metric"] == metric) & (summary["trials"] > 0)]
        never = "none" if metric in ("detect", "elect") else "never"
        values = [shown(row[name], never) for row in records(found) for name in columns]
    return " / ".join(values if len(set(values)) > 1 else values[:1])


def _worst_gaps_ms(run: FailoverResults, fault: str, protocol: str) -> list[float]:
    """Return the sorted gaps of the site with the longest median gap."""
    trials = run.trials_of(fault)
    by_site = (_gaps_ms(surviving_rows(trials[trials["protocol"] == protocol], [site])) for site in run.sites)
    return max(filter(None, by_site), key=lambda gaps_ms: quantile(gaps_ms, 0.5), default=[])


def _gaps_ms(trials: Frame) -> list[float]:
    """Return the longest gaps after the fault, sorted. One that outlasted its trial is infinite."""
    return sorted(trials["unavailable_ms"].mask(trials["ongoing"].eq(True), math.inf).dropna())


def _gap(ms: float) -> str:
    return number(ms, 0, infinite=downtime(math.inf))


def _relative_throughput(outages: Frame) -> str:
    before, after = outages["before_ops"], outages["after_ops"]
    if not before.any():
        return "no response"
    return TOO_SHORT if after.isna().mean() > 0.5 else f"{after.mean() / before.mean():.0%}"
