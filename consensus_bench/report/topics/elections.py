"""The statistics of the election time, as rows."""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import batched
from statistics import fmean
from typing import Any, Final

from msgspec.structs import replace

from consensus_bench.folder.elections import QUANTILES, TIMES, summary
from consensus_bench.measure.metrics.definition import samples_needed
from consensus_bench.measure.metrics.intervals import quantile, student_interval
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.report.estimates import exact, of_seeds, of_trials
from consensus_bench.report.model import Estimate, Measure, Row, Topic

_LABELS: Final = {"p50": "median", "min": "shortest", "max": "longest"}
_SHARES: Final = {f"p{100 * share:g}": share for share in QUANTILES}
_MEDIAN: Final = Measure(
    key="p50_ms", name="median", number=rounded, unit="ms", words={math.inf: "timed out"}, better="lower", paired="t"
)
_TAIL: Final = replace(_MEDIAN, key="p99_ms", name="p99")
_EXTREMES: Final[dict[str, Callable[[list[float]], float]]] = {"min_ms": min, "max_ms": max}


def series_topic(series: Iterable[Mapping[str, Any]]) -> Topic:
    """Rank protocols by the statistics that each seed's series of trials has. An empty one has timed out."""
    times: dict[str, dict[int, Mapping[str, Any]]] = {}
    for each in series:
        times.setdefault(each["protocol"], {})[each["seed"]] = each

    def estimate(seeds: Mapping[int, Mapping[str, Any]], measure: Measure) -> Estimate:
        stored = {seed: each[measure.key] for seed, each in seeds.items() if measure.key in each}
        by_seed = {seed: math.inf if math.isnan(ms) else ms for seed, ms in stored.items()}
        return of_seeds(by_seed, is_steady=True, is_tail=measure is _TAIL)

    cells = {name: (estimate(seeds, _MEDIAN), estimate(seeds, _TAIL)) for name, seeds in times.items()}
    row = Row(condition="election", label="", measures=(_MEDIAN, _TAIL), cells=cells)
    praise = ("elects a leader soonest", "elect a leader soonest")
    return Topic(metric="elections", heading="time to elect a leader", praise=praise, rows=(row,))


def series_scores(series: Iterable[Mapping[str, Any]]) -> dict[str, dict[str, float]]:
    """Return the ``scores`` of ``elections`` over all seeds: the totals, the extremes, and the means of the others."""
    by_protocol: dict[str, list[Mapping[str, Any]]] = {}
    for each in series:
        by_protocol.setdefault(each["protocol"], []).append(each)

    scores: dict[str, dict[str, float]] = {}
    for protocol, own in by_protocol.items():
        for name, column in {"trials": "elections", "without_leader": "without_leader"}.items():
            scores.setdefault(name, {})[protocol] = sum(each.get(column, math.nan) for each in own)
        for name in (name for name in TIMES if name in own[0]):
            times = [math.inf if math.isnan(each[name]) else each[name] for each in own]
            scores.setdefault(name, {})[protocol] = _EXTREMES.get(name, fmean)(times)
    return scores


def election_topic(protocol: str, elect_ms: Sequence[float | None], series: int = 1) -> Topic:
    """A trial that timed out, whose time is None, counts as infinite."""
    rows = {row.measures[0].key: row for row in _times(protocol, elect_ms, series)}
    timed_out = elect_ms.count(None)
    counts = (
        _count(protocol, "trials", "trials", len(elect_ms)),
        _count(protocol, "without_leader", "trials without a leader", timed_out),
    )
    ordered = (rows.pop("p50_ms"), *rows.values(), *counts)
    deciding = (0, len(ordered) - 1) if timed_out else (0,)
    return Topic(metric="elections", rows=ordered, deciding=deciding)


def _times(protocol: str, elect_ms: Sequence[float | None], series: int) -> Iterator[Row]:
    """Leave out the percentiles that are just the maximum, for lack of trials."""
    by_trial = {trial: math.inf if ms is None else ms for trial, ms in enumerate(elect_ms)}
    statistics = [*summary(elect_ms, series).items()][-len(TIMES) :]
    for key, (name, ms) in zip(TIMES, statistics, strict=True):
        if key != "p50_ms" and samples_needed(key) > len(elect_ms) // series:
            continue
        if name in _SHARES and series > 1:
            parts = enumerate(batched(by_trial.values(), len(elect_ms) // series, strict=True))
            by_series = {number: quantile(sorted(times), _SHARES[name]) for number, times in parts}
            estimate = of_seeds(by_series, is_steady=True)
        elif name in _SHARES:
            estimate = of_trials(by_trial, _SHARES[name])
        elif name == "mean":
            estimate = _mean(by_trial)
        else:
            estimate = exact(math.inf if ms is None else ms)

        label = _LABELS.get(name, name)
        measure = Measure(
            key=key,
            name="time",
            noun=f"{label} time to elect a leader",
            number="{:,.1f}".format,
            unit="ms",
            words={math.inf: "timed out"},
        )
        yield _row(protocol, label, measure, estimate)


def _mean(by_trial: Mapping[int, float]) -> Estimate:
    mean, low, high = student_interval([*by_trial.values()]).within()
    return Estimate(mean, min(by_trial.values()) if math.isinf(mean) else low, high, by_trial)


def _count(protocol: str, key: str, label: str, count: int) -> Row:
    measure = Measure(key=key, name="count", noun=f"number of {label}", number="{:,.0f}".format)
    return _row(protocol, label, measure, exact(count))


def _row(protocol: str, label: str, measure: Measure, estimate: Estimate) -> Row:
    return Row(condition="election", label=label, measures=(measure,), cells={protocol: (estimate,)})
