"""The row on availability, with the outages and the counts that explain it."""

import math
from collections.abc import Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from consensus_bench.folder.failover import CATCH_UP, TRIAL_COLUMNS
from consensus_bench.measure.metrics.election_spread import SHARE_RESOLUTION, election_spread_ms, share_after_elections
from consensus_bench.measure.metrics.intervals import interval
from consensus_bench.report.common.outcomes.caveats import FULL_AVAILABILITY, OUTAGE_MS, has_sparse_requests
from consensus_bench.report.common.outcomes.impact import downtime
from consensus_bench.report.estimates import exact
from consensus_bench.report.formatting import mean_count
from consensus_bench.report.model import ALL_SITES, Estimate, Measure, Row
from consensus_bench.report.topics.catch_up import NOTABLE_MS
from consensus_bench.report.topics.latency_doubts import FEW_ELECTIONS, fairness_doubts, rests_on_few_elections
from consensus_bench.report.topics.latency_runs import LatencyRuns

AVAILABILITY: Final = "availability"
_LUCKY_OUTAGE: Final = 1.25
"""Random timeouts alone can make an outage this many times as long, or as short."""


def _percent(share: float) -> str:
    """Round down, so that only 1 gives 100."""
    return "100" if share >= 1 else f"{math.floor(share * 1000) / 10:.1f}"


IN_TIME: Final = Measure(
    key="in_time_share", name="availability", number=_percent, unit="%", better="higher", least=0,
    resolution=SHARE_RESOLUTION, alike=0, paired="t", is_decisive=True,
)  # fmt: skip
FAILED_PER_RUN: Final = "failed requests per run"
_OUTAGE: Final = Measure(key="outage_ms", name="longest outage", number=downtime, unit="s")
_COUNT: Final = Measure(key="count", name="count", number=mean_count)


def is_degraded(runs: LatencyRuns) -> bool:
    """Whether the runs had faults, or slow or missing responses at any site."""
    if runs.manifest.scenario.faults or "injected_faults" in runs.rows:
        return True
    return any(
        runs.value(name, IN_TIME.key, site) < FULL_AVAILABILITY
        or runs.most(name, "silence_ms", site) >= OUTAGE_MS
        or runs.total(name, "unanswered", site) > 0
        for name in runs.protocols
        for site in runs.sites
    )


def availability_row(runs: LatencyRuns, site: str = ALL_SITES, *, has_details: bool = True) -> Row:
    """Return the share of the responses within 1 s or, in a closed loop, of the time with such responses."""
    workload = runs.manifest.workload
    label = "responses within 1 s" if workload.rate or workload.keys == "trace" else "time served within 1 s"
    return Row(
        condition=AVAILABILITY,
        label=label,
        measures=(replace(IN_TIME, noun=f"share of {label}"),),
        cells={name: (_availability(runs, name, site),) for name in runs.protocols},
        site=site,
        details=(*_outages(runs), *_catch_up(runs), *_counts(runs)) if has_details and site == ALL_SITES else (),
    )


def _availability(runs: LatencyRuns, protocol: str, site: str) -> Estimate:
    share = runs.value(protocol, IN_TIME.key, site)
    by_seed = runs.by_seed(protocol, IN_TIME.key, site)
    if math.isnan(share):
        return Estimate(share)

    luck = max(runs.luck(protocol), _LUCKY_OUTAGE)
    if len(by_seed) > 1:
        _, low, high = interval([*by_seed.values()])
    elif math.isinf(luck):
        low, high = 0.0, 1.0
    else:
        low, high = 1 - (1 - share) * luck, 1 - (1 - share) / luck
    found = Estimate(share, min(share, max(low, 0.0)), max(share, min(high, 1.0)), by_seed)
    if len(by_seed) < 2:  # its range is a guess
        found = replace(found, interval=(-math.inf, math.inf))

    for doubt in fairness_doubts(runs, protocol):  # what could raise a latency could lower the availability
        least = 0.0 if doubt.high == math.inf else math.inf
        most = 1.0 if doubt.low == 0 else -math.inf
        found = found.doubted(doubt.why, least, most, doubt.rivals)
    if runs.value(protocol, "p50_ms", site) == math.inf:
        found = found.doubted("latency grows with the run", low=0.0)
    if len(by_seed) > 1 and rests_on_few_elections(runs, protocol):
        scenario = runs.manifest.scenario
        spread_ms = election_spread_ms([runs.manifest.options_of(protocol)])
        _, low, high = share_after_elections([*by_seed.values()], spread_ms, scenario.duration - scenario.warmup)
        found = found.doubted(FEW_ELECTIONS.why, max(low, 0.0), min(high, 1.0))
    return found


def _outages(runs: LatencyRuns) -> Iterator[Row]:
    """An outage of some groups shows only in the waits. With sparse requests, one site's may pass for that of all."""
    if "longest_wait_ms" in runs.rows:
        waits_ms = {name: runs.most(name, "longest_wait_ms") for name in runs.protocols}
        yield _outage_row(runs, "longest_wait_ms", "longest wait", waits_ms)
        return

    if not has_sparse_requests(runs.manifest.workload, runs.rows[runs.rows["site"] != ALL_SITES]):
        outages_ms = {name: longest_outage_ms(runs, name) for name in runs.protocols}
        yield _outage_row(runs, "outage_ms", "longest outage, all sites", outages_ms)
    worst_ms = {name: worst_site_outage_ms(runs, name) for name in runs.protocols}
    yield _outage_row(runs, "site_outage_ms", "longest outage at one site", worst_ms)


def longest_outage_ms(runs: LatencyRuns, protocol: str, site: str = ALL_SITES) -> float:
    """Return the longest outage of any run. Where a folder cannot show it, the longest gap stands in."""
    outage_ms = runs.most(protocol, "outage_ms", site)
    return runs.most(protocol, "silence_ms", site) if math.isnan(outage_ms) else outage_ms


def worst_site_outage_ms(runs: LatencyRuns, protocol: str) -> float:
    """Return the longest outage of any one site."""
    outages_ms = (longest_outage_ms(runs, protocol, site) for site in runs.sites)
    return max((ms for ms in outages_ms if not math.isnan(ms)), default=math.nan)


def is_stuck(runs: LatencyRuns, protocol: str, site: str) -> bool:
    """Whether an outage at ``site`` has no end, and leaves requests without even a late response."""
    return longest_outage_ms(runs, protocol, site) == math.inf and runs.total(protocol, "unanswered", site) > 0


def has_stuck_site(runs: LatencyRuns, protocol: str) -> bool:
    """Whether any site ``is_stuck``."""
    return any(is_stuck(runs, protocol, site) for site in runs.sites)


def failed_per_run(runs: LatencyRuns, protocol: str) -> float:
    """Return the mean number of requests without a response. Protocols can have unequally many runs."""
    return runs.total(protocol, "unanswered") / max(runs.seeds(protocol), 1)


def _outage_row(runs: LatencyRuns, key: str, label: str, longest_ms: Mapping[str, float]) -> Row:
    """A longest wait or gap omits the requests that still wait. A site that is only late may yet recover."""
    cells = {}
    for name, ms in longest_ms.items():
        is_stand_in = key == "longest_wait_ms" or math.isnan(runs.most(name, "outage_ms"))
        is_open = is_stand_in and runs.total(name, "unanswered") > 0
        cells[name] = (Estimate(ms, is_least=is_open),)
    is_any_stuck = any(has_stuck_site(runs, name) for name in runs.protocols)
    words = {math.inf: "no recovery" if is_any_stuck else "to the end"}
    return Row(condition=AVAILABILITY, label=label, measures=(replace(_OUTAGE, key=key, words=words),), cells=cells)


def _catch_up(runs: LatencyRuns) -> Iterator[Row]:
    """Yield the longest time of a replica that returned, if it is notable under some protocol."""
    cells = {}
    for name in runs.protocols:
        ms = runs.most(name, CATCH_UP)
        if not math.isnan(ms):
            is_cut_short = runs.value(name, "caught_up", combine=min) == 0 and ms < math.inf
            cells[name] = (Estimate(ms, is_least=is_cut_short),)
    if any(each.value >= NOTABLE_MS for (each,) in cells.values()):
        measure = replace(_OUTAGE, key=CATCH_UP, name="time to catch up", words={math.inf: "never"})
        yield Row(condition=AVAILABILITY, label=TRIAL_COLUMNS[CATCH_UP].label, measures=(measure,), cells=cells)


def _counts(runs: LatencyRuns) -> Iterator[Row]:
    """Yield the counts that are not zero under every protocol."""
    changes = "most leader changes" if any(runs.seeds(name) > 1 for name in runs.protocols) else "leader changes"
    rows = (
        ("failed", FAILED_PER_RUN, {name: failed_per_run(runs, name) for name in runs.protocols}),
        ("given_up", "abandoned requests", {name: runs.total(name, "given_up") for name in runs.protocols}),
        ("leader_changes", changes, {name: runs.most(name, "leader_changes") for name in runs.protocols}),
    )
    for key, label, counts in rows:
        if any(count > 0 for count in counts.values()):
            cells = {name: (exact(count),) for name, count in counts.items() if not math.isnan(count)}
            yield Row(condition=AVAILABILITY, label=label, measures=(replace(_COUNT, key=key),), cells=cells)
