"""The rows on the latency of one scenario's runs, for a comparison and for each combination of a study."""

import math
from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from consensus_bench.folder.typed_manifest import Manifest, RecordedWorkload
from consensus_bench.measure.metrics.by_kind import prefixed
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.report.common.outcomes.caveats import FULL_AVAILABILITY
from consensus_bench.report.common.setup.cluster_lines import read_modes
from consensus_bench.report.estimates import NOT_MEASURED
from consensus_bench.report.model import ALL_SITES, Estimate, Measure, Row, Topic
from consensus_bench.report.ranking import gap
from consensus_bench.report.topics.availability import availability_row, is_degraded
from consensus_bench.report.topics.latency_doubts import TOO_SHORT, latency_doubts, widened
from consensus_bench.report.topics.latency_runs import LatencyRuns
from consensus_bench.report.topics.pairs import pairs_of
from consensus_bench.scenario.scenario import Scenario

OWN: Final = "execute"
"""The condition of the scenario's own workload. As in ``scores``, it has the files' name for the response time."""
CHOSEN: Final = "your workload"
COMMIT: Final = "commit"
PRAISE: Final = ("is fastest", "are fastest")
MIN_SAMPLES: Final = {"p90_ms": 100, "p99_ms": 1_000, "p999_ms": 10_000}
"""With fewer samples, fewer than ten operations lie above a percentile."""

MEAN: Final = Measure(key="mean_ms", name="mean", number=rounded, unit="ms", better="lower", alike=0.05, paired="t")
P99: Final = replace(MEAN, key="p99_ms", name="p99", alike=0.1)
MEDIAN: Final = replace(MEAN, key="p50_ms", name="median", better="")
_PERCENTILES: Final = (MEDIAN, replace(MEDIAN, key="p90_ms", name="p90"), replace(MEDIAN, key="p999_ms", name="p99.9"))
_ACHIEVED: Final = Measure(key="throughput_ops", name="", number=rounded, unit="ops/s")
_STALENESS: Final = replace(P99, key="staleness_p99_ms", better="")
_CHOICES: Final = ("keys", "conflict", "reads", "swaps", "size")


def latency_topic(runs: LatencyRuns) -> Topic:
    """Return the latency of the scenario's workload, of its reads and writes, and any loss of availability.

    A difference in availability decides instead of the first row, because latency would favour a protocol that rarely
    responds.
    """
    own = latency_row(runs)
    rows = [replace(own, details=(*_commit_only(runs), *_staleness(runs)))]
    rows += [latency_row(runs, kind) for kind in runs.kinds]
    by_site = [latency_row(runs, kind, site) for kind in ("", *runs.kinds) for site in runs.sites]
    deciding = [0]

    availability = availability_row(runs)
    if any(share.value < FULL_AVAILABILITY for (share,) in availability.cells.values()):
        deciding.append(len(rows))
        available = [name for name, (share,) in availability.cells.items() if not share.value < FULL_AVAILABILITY]
        availability = replace(availability, skips=pairs_of(available))
    if deciding[1:] or is_degraded(runs) or any(runs.most(name, "leader_changes") > 0 for name in runs.protocols):
        rows.append(availability)
        by_site += [availability_row(runs, site) for site in runs.sites]
    return Topic(
        metric="latency",
        praise=PRAISE,
        rows=tuple(rows),
        deciding=tuple(deciding),
        listed=tuple(range(1, 1 + len(runs.kinds))),
        by_site=tuple(by_site),
    )


def latency_row(runs: LatencyRuns, kind: str = "", site: str = ALL_SITES) -> Row:
    """Return the mean and the p99 of the response time, for all operations or for one ``kind``."""
    label, phrase = (f"only the {kind}s", f"for {kind}s") if kind else own_names(runs.manifest)
    return Row(
        condition=kind or OWN,
        label=label,
        phrase=phrase,
        measures=(MEAN, P99),
        cells={name: _mean_and_p99(runs, name, kind, site, "execute") for name in runs.protocols},
        site=site,
        where={"workload": kind or OWN},
    )


def commit_row(runs: LatencyRuns, site: str = ALL_SITES) -> Row:
    """Return the commit latency. It is not ranked, because no client sees it."""
    cells = {name: _mean_and_p99(runs, name, "", site, "commit") for name in runs.protocols}
    measures = (replace(MEAN, better=""), replace(P99, better=""))
    return Row(condition=COMMIT, label="commit only", measures=measures, cells=cells, site=site)


def is_closed_loop(manifest: Manifest) -> bool:
    """Whether a number of clients sets the load."""
    return not manifest.workload.rate and manifest.workload.keys != "trace"


def closed_loop_rows(runs: LatencyRuns) -> list[Row]:
    """Return the throughput of a closed loop. It is not ranked, because it follows from the latency."""
    if not is_closed_loop(runs.manifest):
        return []
    cells = {name: (Estimate(runs.value(name, _ACHIEVED.key)),) for name in runs.protocols}
    return [Row(condition=OWN, label="throughput", measures=(_ACHIEVED,), cells=cells)]


def median_row(runs: LatencyRuns) -> Row:
    """Return the median response time, which an outage hardly moves."""
    cells = {name: (runs.estimate(name, MEDIAN.key),) for name in runs.protocols}
    return Row(condition=OWN, label="median", measures=(MEDIAN,), cells=cells)


def percentile_row(runs: LatencyRuns, kind: str = "", site: str = ALL_SITES) -> Row:
    """Return the percentiles besides the p99 for which there are enough operations."""
    cells = {}
    for name in runs.protocols:
        count = runs.total(name, prefixed(kind, "count"), site)
        cells[name] = tuple(
            runs.estimate(name, each.key, kind=kind, site=site)
            if count >= MIN_SAMPLES.get(each.key, 0)
            else NOT_MEASURED
            for each in _PERCENTILES
        )
    return Row(condition=kind or OWN, label="percentiles", measures=_PERCENTILES, cells=cells, site=site)


def _workload_label(manifest: Manifest) -> str:
    """Name the workload by what matters most to its latency, as in "2 % on the hot key"."""
    workload = manifest.workload
    if workload.keys == "conflict" and not workload.reads:
        return f"{workload.conflict:g} % on the hot key"
    return {0.0: "writes", 1.0: "reads"}.get(workload.reads) or f"{100 * workload.reads:.3g} % reads"


def own_names(manifest: Manifest) -> tuple[str, str]:
    """Return the label and the phrase of the scenario's own row. A fault matters more than the workload."""
    faults = manifest.scenario.faults
    if len(faults) > 1 or manifest.settings.get("nemesis") is not None:
        return "with the faults", "with the faults"
    if faults:
        return "with the fault", "with the fault"
    label = _workload_label(manifest)
    phrase = f"{'for' if label in ('reads', 'writes') else 'with'} {label}"
    modes = {*read_modes(manifest).values()}
    name = label if _is_default(manifest.workload) else CHOSEN
    return name, f"{phrase} {modes.pop()}" if len(modes) == 1 else phrase


def _is_default(workload: RecordedWorkload) -> bool:
    """Whether the user chose nothing about the requests, except perhaps how many there are."""
    default = Scenario().workload
    has_plain_keys = workload.keys_per_command == 1 and workload.locality is None
    return has_plain_keys and all(getattr(workload, name) == getattr(default, name) for name in _CHOICES)


def marked_tail(tail: Estimate, operations: float) -> Estimate:
    """Mark a p99 that rests on few ``operations``, or on which the seeds disagree."""
    is_rough = operations < MIN_SAMPLES[P99.key] or tail.is_rough
    return replace(tail, is_rough=is_rough and 0 < tail.value < math.inf)


def _mean_and_p99(runs: LatencyRuns, protocol: str, kind: str, site: str, metric: str) -> tuple[Estimate, Estimate]:
    doubts = latency_doubts(runs, protocol, kind, site)
    mean, tail = (runs.estimate(protocol, each.key, kind=kind, site=site, metric=metric) for each in (MEAN, P99))
    if TOO_SHORT in doubts:  # its latency is not unbounded, but unknown
        mean, tail = (
            Estimate(math.nan, doubt=TOO_SHORT.why) if math.isinf(each.value) else each for each in (mean, tail)
        )
    tail = marked_tail(tail, runs.total(protocol, prefixed(kind, "count"), site))
    return widened(mean, doubts), widened(tail, doubts)


def _commit_only(runs: LatencyRuns) -> Iterator[Row]:
    """Yield the commit latency of a workload of writes, if it differs as printed. Alike means make it minor."""
    if runs.manifest.workload.reads:
        return

    def pairs(key: str) -> list[tuple[float, float]]:
        both = ((runs.value(name, key), runs.value(name, key, metric="commit")) for name in runs.protocols)
        return [pair for pair in both if math.isfinite(sum(pair))]

    if any(rounded(one) != rounded(other) for one, other in (*pairs(MEAN.key), *pairs(P99.key))):
        yield replace(commit_row(runs), is_minor=all(gap(*pair) < MEAN.least for pair in pairs(MEAN.key)))


def _staleness(runs: LatencyRuns) -> Iterator[Row]:
    if not runs.stale:
        return
    cells = dict.fromkeys(runs.protocols, (Estimate(0.0, 0.0, 0.0),))
    for name in runs.stale:
        cells[name] = (marked_tail(runs.estimate(name, _STALENESS.key), runs.total(name, "staleness_count")),)
    yield Row(condition=OWN, label="staleness of reads, p99", measures=(_STALENESS,), cells=cells)
