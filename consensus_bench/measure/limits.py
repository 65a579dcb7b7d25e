"""Checks a finished run against ``--limit`` thresholds, for use in CI (docs/guide/ci.md)."""

import math
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import cache
from pathlib import Path
from typing import Any, Final, Literal, NamedTuple

import msgspec

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.contract.quantities import FRACTION, unit_in_name
from consensus_bench.inputs.notices import Doubt, warn_once
from consensus_bench.inputs.tabular.numbers import float_or_nan
from consensus_bench.measure.metrics.definition import Metric, is_open_gap, samples_needed
from consensus_bench.measure.metrics.plausibility import BELOW_BOUND_COLUMN, RESPONDS_EARLY
from consensus_bench.migrations.removed import removal

_ONE_REGION_MS: Final = 5.0
_MAY_BE_NEGATIVE: Final = ("latency_rise_ms",)
LONGEST_OUTAGES: Final = ("downtime_ms", "other_sites_ms", "unavailable_ms", "write_unavailable_ms")
"""These give only one gap, so a failover trial whose outages repeat passes no limit on them."""
_WAITS: Final = ("longest_wait_ms", "other_sites_wait_ms")
_OUTAGES: Final = (*LONGEST_OUTAGES, *_WAITS, "total_downtime_ms")
"""A backlogged trial passes no limit on these."""
_JUDGED_COLUMNS: Final = {"downtime_ms": ("downtime_ms", "reported_downtime_ms", "other_sites_ms")}
"""Local reads hide an outage of writes from the first column."""
_AVAILABILITY: Final = ("in_time_share", "silence_ms", "site_silence_ms", "outage_ms", "site_outage_ms", "unanswered")
_AVAILABILITY_SAMPLES: Final = (100, 1000)
"""With fewer per site, an outage can pass between two requests. A share needs those of its percentile, up to these."""
BUSY_THINK_MS: Final = 100
"""Closed-loop clients that pause for no longer notice every outage, however few their operations."""
DOUBTS: Final = "doubts"
"""A row's cell that says, by metric, why its value cannot pass a limit."""
_SEVERITY: Final = ("not measured", "passed", "inconclusive", "exceeded")


class Measurements(NamedTuple):
    """A table to which limits apply, and its metrics by column.

    ``rows`` reads the table from a run folder. Besides the metrics, a row has a ``protocol``, a description of
    ``where`` it was measured if the protocol has several rows, and the number of samples behind any percentiles.
    """

    metrics: Mapping[str, Metric]
    rows: Callable[[Path], Iterable[Mapping[str, Any]]]


class Limit(NamedTuple):
    """A threshold on one metric: a minimum if higher values are better, and otherwise a maximum.

    If ``protocol`` is empty, the limit applies to all protocols.
    """

    protocol: str
    measure: str
    value: float


class LimitVerdict(msgspec.Struct, frozen=True):
    """The verdict on one limit for one protocol. ``value`` is the measurement that decides it, taken at ``where``."""

    protocol: str
    measure: str
    unit: str
    bound: Literal["maximum", "minimum"]
    limit: float
    verdict: Literal["not measured", "passed", "inconclusive", "exceeded"]
    value: float | Literal["unbounded"] | None = None
    where: str = ""
    reason: str = ""
    """Why the verdict is inconclusive, or does not follow from the value."""

    def __str__(self) -> str:
        value = f"{self.value:.6g}" if isinstance(self.value, float) else self.value or "unknown"
        where = ", ".join(filter(None, (self.protocol, self.where)))
        return f"{where}: {self.measure} is {value}, the limit is {self.limit:g}" + (self.reason and f"; {self.reason}")


class LimitCaveats(NamedTuple):
    """What the model omits from the limited metrics: ``notes`` for the folder, and ``database_pauses_ms``."""

    notes: tuple[str, ...] = ()
    etcd_pauses_ms: Mapping[str, float] = {}


NO_CAVEATS: Final = LimitCaveats()


def exit_status(ok: bool, found: Iterable[LimitVerdict]) -> int:
    """Return 1 unless ``ok`` or if a limit is exceeded, 3 if one is inconclusive, and otherwise 0."""
    words = {each.verdict for each in found}
    if not ok or "exceeded" in words:
        return 1
    return 3 if "inconclusive" in words else 0


def parse_limits(lines: Iterable[str], measures: Collection[str], protocols: Collection[str]) -> list[Limit]:
    """Parse ``--limit`` arguments of the form ``[PROTOCOL.]MEASURE=VALUE``."""
    limits = []
    for line in lines:
        name, _, text = line.partition("=")
        protocol, _, measure = name.strip().rpartition(".")
        if not text.strip() or measure.endswith(("<", ">")):
            raise ConfigError(f"--limit {line}: write [PROTOCOL.]MEASURE=NUMBER, as in {next(iter(measures))}=300")
        if measure not in measures:
            hint = did_you_mean(measure, measures)
            raise ConfigError(f"--limit {line}: " + (removal(measure) or f"unknown metric '{measure}'{hint}"))
        if protocol and protocol not in protocols:
            raise ConfigError(f"--limit {line}: '{protocol}' is not in this run{did_you_mean(protocol, protocols)}")
        limits.append(Limit(protocol, measure, _threshold(line, measure, text.strip())))
    return limits


def _threshold(line: str, measure: str, text: str) -> float:
    """Parse a limit's value. One outside the measure's range would give every run the same verdict."""
    unit = unit_in_name(measure)
    value = unit.parse(f"--limit {measure} =", text) if unit else float_or_nan(text)
    if not math.isfinite(value):
        raise ConfigError(f"--limit {line}: write [PROTOCOL.]MEASURE=NUMBER, as in {measure}=1")
    if unit is FRACTION and not 0 <= value <= 1:
        remedy = f"; write {measure}={text}%" if 1 < value <= 100 and not text.endswith("%") else ""
        raise ConfigError(f"--limit {line}: a share lies between 0 and 1, or 0% and 100%{remedy}")
    if value < 0 and measure not in _MAY_BE_NEGATIVE:
        raise ConfigError(f"--limit {line}: {measure} cannot be negative")
    return value


def warn_of_short_tails(limits: Iterable[Limit], majority_rtt_ms: float) -> list[Doubt]:
    """Warn of limits on a p99 or beyond, if even the slowest client site's RTT to a majority is that of one region."""
    warnings = [
        Doubt(
            f"--limit {limit.measure}: the model has no pauses, so within one region its value is too low",
            f"The model has no pauses, so within one region its {limit.measure} is too low.",
        )
        for limit in limits
        if majority_rtt_ms < _ONE_REGION_MS and samples_needed(limit.measure) >= samples_needed("p99_ms")
    ]
    for warning in warnings:
        warn_once(str(warning))
    return warnings


def metrics_of(tables: Iterable[Measurements]) -> dict[str, Metric]:
    """Return the metrics of all ``tables`` by name."""
    return {name: metric for table in tables for name, metric in table.metrics.items()}


def verdicts(
    folder: Path, limits: Iterable[Limit], tables: Collection[Measurements], manifest: Mapping[str, Any] = {}
) -> Iterator[LimitVerdict]:
    """Yield the verdict on each limit for each protocol, which is the worst verdict of the protocol's rows.

    A metric need not exist for every protocol, such as the election time without a leader. If no protocol has a value,
    however, the limit is inconclusive. The first of the ``tables`` that has the metric decides. With the run's
    ``manifest``, a limit that lacks samples says how to get them.
    """
    read = cache(lambda rows_in: [*rows_in(folder)])
    for limit in limits:
        *stored, last = (each for each in tables if limit.measure in each.metrics)
        table = next((each for each in stored if any(limit.measure in row for row in read(each.rows))), last)
        metric = table.metrics[limit.measure]
        bound: Literal["maximum", "minimum"] = "maximum" if metric.better == "lower" else "minimum"
        protocol = limit.protocol or "all"
        blank = LimitVerdict(protocol, limit.measure, metric.unit, bound, limit.value, "not measured")

        rows = [row for row in read(table.rows) if limit.protocol in ("", row["protocol"])]
        counts = (_number(row.get(metric.samples)) for row in rows)
        fewest = min((count for count in counts if count > 0), default=math.inf)
        needed = samples_for(limit, manifest)
        remedy = _remedy(manifest, fewest, needed, _load_flag(limit, manifest, rows))
        found = _worst_of_each_protocol(rows, metric, blank, needed, remedy)
        if all(each.verdict == "not measured" for each in found):
            found = [msgspec.structs.replace(blank, verdict="inconclusive", reason="nothing was measured")]
        yield from found


def _workload(manifest: Mapping[str, Any]) -> Mapping[str, Any]:
    """A study's lacks the values that vary."""
    workload: Mapping[str, Any] = manifest.get("setup", manifest).get("workload", {})
    return workload


def samples_for(limit: Limit, manifest: Mapping[str, Any]) -> int:
    """Return the samples that a row needs to pass ``limit``. An empty ``manifest`` stands for an open loop."""
    if limit.measure not in _AVAILABILITY:
        return samples_needed(limit.measure)
    workload = _workload(manifest)
    is_closed_loop = workload.get("rate") == 0 and workload.get("keys") != "trace"
    if is_closed_loop and workload.get("think_ms", math.inf) <= BUSY_THINK_MS:
        return 0

    least, most = _AVAILABILITY_SAMPLES
    late_share = 1 - limit.value if limit.measure == "in_time_share" else 1
    return max(least, round(1 / max(late_share, 1 / most)))


def _load_flag(limit: Limit, manifest: Mapping[str, Any], rows: Iterable[Mapping[str, Any]]) -> str:
    """Return the flag that adds load, if that is the way to more samples. A longer run would dilute a fault."""
    if manifest.get("kind") == "study":
        needs_load = any(isinstance(row.get("injected_faults"), str) for row in rows)
    else:  # further seeds would do too, but it may take thousands
        needs_load = limit.measure in _AVAILABILITY and bool(manifest.get("scenario", {}).get("faults"))
    if not needs_load or _workload(manifest).get("keys") == "trace":
        return ""
    return "--clients" if _workload(manifest).get("rate") == 0 else "--rate"


def _remedy(manifest: Mapping[str, Any], count: float, needed: int, load_flag: str) -> str:
    """Name the flag that turns ``count`` samples into the ``needed`` ones."""
    if not manifest or count >= needed:
        return ""
    if manifest.get("kind") == "elections":
        return f"; use --runs {needed}"
    if manifest["scenario"].get("kind") == "elections":
        return f"; use --elections-per-seed {needed}"

    factor = needed / count * (1 + 2 / math.sqrt(count))  # a random count may be two standard deviations too high
    if load_flag:
        return f"; make {load_flag} {math.ceil(factor)} times as high"
    if manifest.get("kind") == "study":
        return f"; make --duration {math.ceil(factor)} times as long"
    return f"; use --runs {math.ceil(factor * len(manifest['seeds']))}"


def _worst_of_each_protocol(
    rows: Iterable[Mapping[str, Any]], metric: Metric, blank: LimitVerdict, needed: int, remedy: str
) -> list[LimitVerdict]:
    judged: dict[str, list[tuple[tuple[int, float], LimitVerdict]]] = {}
    for row in rows:
        judged.setdefault(row["protocol"], []).append(_judged(row, metric, blank, needed, remedy))
    worst = (max(own, key=lambda each: each[0]) for own in judged.values())
    return [verdict for _, verdict in worst]


def _number(cell: Any) -> float:
    return math.nan if cell is None or cell == "" else float(cell)


def _of_one_outage(row: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the measures of the downtime in ``row``. With several groups, the longest waits stand for it."""
    return _WAITS if math.isnan(_number(row.get("unavailable_ms"))) else LONGEST_OUTAGES


def _judged(
    row: Mapping[str, Any], metric: Metric, blank: LimitVerdict, needed: int, remedy: str
) -> tuple[tuple[int, float], LimitVerdict]:
    """Return a key that sorts the worst row last, and the verdict on ``row``."""
    value = max(_number(row.get(name)) for name in _JUDGED_COLUMNS.get(blank.measure, (blank.measure,)))
    value = math.inf if math.isnan(value) and metric.empty_is_unbounded else value
    sign = 1 if metric.better == "lower" else -1
    count = _number(row.get(metric.samples))
    found: dict[str, Any] = {"verdict": "passed", "where": row.get("where", "")}
    if sign * value > sign * blank.limit:
        found["verdict"] = "exceeded"
    elif count < needed:
        reason = f"{count:,.0f} sample{'' if count == 1 else 's'}, but {needed:,} are needed"
        found |= {"verdict": "inconclusive", "reason": reason + remedy if count else reason}
    elif doubt := row.get(DOUBTS, {}).get(blank.measure):
        found |= {"verdict": "inconclusive", "reason": doubt}
    elif _number(row.get("copies")) > 0 and math.isnan(_number(row.get("catch_up_ms"))):
        found |= {"verdict": "inconclusive", "reason": "the trial ended during a copy of the state; use --runs 3"}
    elif math.isnan(value):
        found = {"verdict": "not measured"}
    elif blank.measure in _OUTAGES and row.get("end_state") == "backlogged":
        found |= {"verdict": "exceeded", "reason": "the cluster did not catch up with the load"}
    elif row.get("end_state") == "unstable" and blank.measure in _of_one_outage(row):
        found |= {"verdict": "exceeded", "reason": "the outages repeat"}
    elif is_open_gap(row, blank.measure):
        found |= {"verdict": "inconclusive", "reason": "a lower bound, because the gap may not have ended"}
    elif _number(row.get(BELOW_BOUND_COLUMN)) > 0:
        found |= {"verdict": "inconclusive", "reason": f"it {RESPONDS_EARLY}"}
    if not math.isnan(value):
        found["value"] = value if math.isfinite(value) else "unbounded"
    key = _SEVERITY.index(found["verdict"]), -math.inf if math.isnan(value) else sign * value
    return key, msgspec.structs.replace(blank, protocol=row["protocol"], **found)
