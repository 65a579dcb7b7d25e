"""A row of outages, with the parts and counts that explain it. ``trials`` has a row per protocol and seed."""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final

from msgspec.structs import replace

from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.measure.metrics.election_spread import election_spread_ms
from consensus_bench.measure.metrics.outcomes import two_outcomes
from consensus_bench.measure.metrics.periods import MIN_EXTRA_GAP_MS
from consensus_bench.measure.metrics.tails import TRIALS_FOR_P95, unequal_tails
from consensus_bench.report.common.outcomes.downtime_phases import PARTS, PHASES, UNDIVIDED, parts_at
from consensus_bench.report.common.outcomes.impact import downtime
from consensus_bench.report.estimates import NOT_MEASURED, exact, of_trials
from consensus_bench.report.frames import Frame, Series
from consensus_bench.report.model import Estimate, Measure, Row, Topic
from consensus_bench.report.topics.fault_trials import by_protocol, by_seed

MAIN: Final = "failover"
"""The condition of the average user, of the surviving sites, and of whole trials."""
SECOND_ELECTION: Final = "second_election"
PRAISE: Final = ("fares best", "fare best")
TIME: Final = Measure(
    key="", name="median", number=downtime, unit="s", words={math.inf: "no recovery"},
    resolution=MIN_EXTRA_GAP_MS, paired="sign",
)  # fmt: skip
COUNT: Final = Measure(key="trials", name="trials", number="{:,.0f}".format)
PERCENT: Final = Measure(
    key="",
    name="share",
    number=lambda share: f"{100 * share:.0f}" if share >= 0.01 else f"{100 * share:.1g}",
    unit="%",
)
_QUANTILES: Final = {"p50": ("median", 0.5), "p95": ("p95", 0.95), "max": ("worst", 1.0)}
_AT_SITES: Final = ("downtime_p50_ms", "longest_wait_p50_ms")
_ELECTS: Final = ("elects a leader", "elect a leader")
_RARELY: Final = 0.1
_USUALLY: Final = 0.75
"""A median is typical if the share of trials with an outage is outside these. Hiding an outage is the worse error."""


def tail_of(trials: Frame) -> str:
    """Name the statistic beside the median: "p95" if some protocol has enough trials, and otherwise "max"."""
    return "p95" if trials.groupby("protocol").size().max() >= TRIALS_FOR_P95 else "max"


def times_row(
    trials: Frame,
    manifest: Manifest,
    column: str,
    *,
    condition: str,
    label: str,
    phrase: str = "",
    statistics: Sequence[str] = ("p50", "max"),
    is_ranked: bool = True,
) -> Row:
    """Give nearest-rank quantiles of the times in ``column``. Only the median is ever ranked."""
    stem = column.removesuffix("_ms")
    may_fail = stem == "longest_wait" and manifest.scenario.retries != "unlimited"  # even if the cluster recovers
    measures = tuple(
        replace(
            TIME,
            key=f"{stem}_{each}_ms",
            words={**TIME.words, math.inf: "unbounded"} if may_fail else TIME.words,
            name=_QUANTILES[each][0],
            noun=f"{_QUANTILES[each][0]} {stem.replace('_', ' ')}".replace("median longest", "typical longest"),
            better="lower" if is_ranked and each == "p50" else "",
        )
        for each in statistics
    )
    cells = {
        name: tuple(_quantile(by_seed(own, column), each, spread_ms(manifest, name)) for each in statistics)
        for name, own in by_protocol(trials.dropna(subset=column), manifest).items()
    }
    return Row(condition=condition, label=label, phrase=phrase, measures=measures, cells=cells)


def as_ranked(row: Row) -> Row:
    """Rank a row of times by its median."""
    median, *others = row.measures
    return replace(row, measures=(replace(median, better="lower"), *others))


def site_label(where: str, column: str) -> str:
    """Name the row of some sites in a table of downtimes."""
    return where if column == "downtime_ms" else f"{where}, longest wait"


def surviving_row(topic: Topic) -> Row:
    """Return the row of the surviving sites or, if there are none, of the sites that stand in."""
    return next((row for row in topic.rows if row.measures[0].key in _AT_SITES), topic.rows[0])


def spread_ms(manifest: Manifest, protocol: str) -> float:
    """Return the width of a protocol's range of election timeouts."""
    return election_spread_ms([manifest.options_of(protocol)])


def _quantile(times: Mapping[int, float], statistic: str, spread: float) -> Estimate:
    if statistic == "max":
        return Estimate(max(times.values()), by_seed=times)
    if statistic == "p95" and len(times) < TRIALS_FOR_P95:
        return NOT_MEASURED
    found = of_trials(times, _QUANTILES[statistic][1], spread)
    if found.low == -math.inf:
        return replace(found, low=0)
    # Random timeouts vary the length of an outage, but neither cause one nor remove one.
    return replace(found, low=max(found.low, min(times.values()) / 2), high=found.high if any(times.values()) else 0)


def doubted(row: Row, protocol: str, why: str, **reach: Any) -> Row:
    """Apply a ``Doubt`` to a protocol's first estimate, if it has one."""
    if protocol not in row.cells:
        return row
    first, *rest = row.cells[protocol]
    return replace(row, cells={**row.cells, protocol: (first.doubted(why, **reach), *rest)})


def count_row(trials: Frame, is_counted: Series, manifest: Manifest, key: str, label: str, event: str = "") -> Row:
    """Count the trials that ``is_counted`` marks, as in "8 of 75". The headline quotes an ``event``: "a key stops"."""
    cells = {
        name: (exact(own["is_counted"].sum()), exact(len(own)))
        for name, own in by_protocol(trials.assign(is_counted=is_counted), manifest).items()
    }
    counted = replace(COUNT, key=f"{key}_trials", noun=event)
    measures = (counted, replace(COUNT, key=f"{key}_of_trials"))
    return Row(condition="", label=label, measures=measures, cells=cells, form="count", is_quoted=bool(event))


def has_any(row: Row) -> bool:
    """Whether some protocol's first value is above zero."""
    return any(first.value > 0 for first, *_ in row.cells.values())


def explained(row: Row, trials: Frame, manifest: Manifest, column: str, front: Collection[str]) -> Row:
    """Add the parts of the median, and count the trials for which it does not speak. The ``front`` fares best."""
    has_outage = count_row(
        trials, trials[column] > 0, manifest, "outage", "trials with an outage", "there is an outage"
    )
    is_untypical = any(_RARELY <= some.value / of.value <= _USUALLY for some, of in has_outage.cells.values())

    details = [*_parts(trials, manifest)] if column == "downtime_ms" else []
    reasons = dict.fromkeys(_electing(row, details), _ELECTS)
    details += [has_outage] if is_untypical else []
    details += filter(has_any, _unusual_trials(trials, manifest, column))
    details += _long_outages(trials, manifest, column, front)
    return replace(row, details=(*details, *row.details), reasons=reasons)


def _electing(row: Row, parts: Sequence[Row]) -> list[str]:
    """Return the protocols that spend most of their median downtime until a new leader is elected."""
    until_elected = [part.cells for part in parts if part.label in PHASES[:2]]
    spent_ms = {name: sum(part[name][0].value for part in until_elected if name in part) for name in row.cells}
    return [name for name, ms in spent_ms.items() if ms > row.cells[name][0].value / 2]


def _long_outages(trials: Frame, manifest: Manifest, column: str, front: Collection[str]) -> Iterator[Row]:
    """Count the outages beyond a rival's p95, if they are significantly more. They can break a tie at the top."""
    times = {name: [*own[column].dropna()] for name, own in by_protocol(trials, manifest).items()}
    tails = [tail for tail in unequal_tails(times) if tail.is_significant]
    for quick, long_ms in {tail.quick: tail.long_ms for tail in tails}.items():
        slow = {tail.slow for tail in tails if tail.quick == quick}
        own = trials[trials["protocol"].isin([quick, *slow])]
        limit = f"over {downtime(long_ms)} s"
        event = f"the outage lasts {limit}" if slow.intersection(front) else ""
        yield count_row(own, own[column] > long_ms, manifest, f"long_outage_vs_{quick}", f"trials {limit}", event)


def phase_rows(trials: Frame, manifest: Manifest, column: str) -> list[Row]:
    """Return the median and, with enough trials, the p95, each with its parts."""
    rows = []
    for statistic in ("p50", "p95") if tail_of(trials) == "p95" else ("p50",):
        label = _QUANTILES[statistic][0]
        row = times_row(trials, manifest, column, condition=MAIN, label=label, statistics=[statistic], is_ranked=False)
        cells = {name: cell for name, cell in row.cells.items() if not math.isnan(cell[0].value)}
        parts = (
            _parts(trials[trials["protocol"].isin([*cells])], manifest, statistic) if column == "downtime_ms" else ()
        )
        rows.append(replace(row, cells=cells, details=tuple(parts)))
    return rows


def _parts(trials: Frame, manifest: Manifest, statistic: str = "p50") -> Iterator[Row]:
    found = {name: parts_at(own, _QUANTILES[statistic][1]) for name, own in by_protocol(trials, manifest).items()}
    found = {name: parts for name, parts in found.items() if parts.keys() - {UNDIVIDED}}
    for part, key in PARTS.items():
        if any(part in parts for parts in found.values()):
            cells = {name: (exact(parts.get(part, 0)),) for name, parts in found.items()}
            measure = replace(TIME, key=f"downtime_{statistic}_{key}_ms", name=part, words={})
            yield Row(condition="", label=part, measures=(measure,), cells=cells, is_part=True)


def _unusual_trials(trials: Frame, manifest: Manifest, column: str) -> Iterator[Row]:
    elected = trials[trials["election_rounds"].notna()]
    if column == "downtime_ms":
        own = trials[trials["protocol"].isin(elected["protocol"])]
        yield count_row(own, own["election_rounds"] > 1, manifest, SECOND_ELECTION, "trials with 2+ elections")

    slow_from_ms = {name: slow["low_ms"] for name, (_, slow) in outcomes(trials, manifest, column).items()}
    is_slow = trials[column] >= trials["protocol"].map(slow_from_ms).astype(float)
    if (~is_slow & trials[column].gt(0) & trials["protocol"].isin([*slow_from_ms])).any():  # or it counts any outage
        yield count_row(trials, is_slow, manifest, "slow_group", "far longer trials", "the outage is far longer")

    is_down = trials[column].eq(math.inf)
    if is_down.groupby(trials["protocol"]).nunique().gt(1).any():
        yield count_row(trials, is_down, manifest, "unrecovered", "trials without recovery", "there is no recovery")


def outcomes(trials: Frame, manifest: Manifest, column: str) -> dict[str, list[dict[str, Any]]]:
    """Describe the quick trials and the slow ones, for each protocol whose times fall into two such groups."""
    times = {name: [*own[column].dropna()] for name, own in by_protocol(trials, manifest).items()}
    groups = {name: two_outcomes(own) for name, own in times.items() if math.inf not in own}
    return {
        name: [{"trials": len(ms), "low_ms": ms[0], "high_ms": ms[-1]} for ms in own]
        for name, own in groups.items()
        if own
    }
