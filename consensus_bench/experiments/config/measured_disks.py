"""Reads the fsync times of a real disk: percentiles that the user gives, fio's output, or a Prometheus histogram."""

from __future__ import annotations

import json
import math
import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from itertools import accumulate, pairwise
from typing import Any, Final

from consensus_bench.contract import ConfigError
from consensus_bench.simulation.percentiles import Percentiles

PERCENTILES_KEY: Final = "fsync_percentiles_ms"
_NAMES: Final = {"min": 0.0, "median": 50.0, "max": 100.0}
_MAX_PERCENTILES: Final = 1000
_MS_PER_UNIT: Final = {"nsec": 1e-6, "usec": 1e-3, "msec": 1.0}
_NUMBER: Final = r"\d+(?:\.\d+)?"
_FIO_SUMMARY: Final = re.compile(
    rf"^[ \t]*sync \(([num]sec)\): min= *({_NUMBER})(k?), max= *({_NUMBER})(k?), avg= *({_NUMBER}), stdev= *({_NUMBER})"
    r"(?:\s+sync percentiles \(([num]sec)\):((?:\s*\|.*)+))?",
    re.MULTILINE,
)
_BUCKET: Final = re.compile(
    r"^(\w*fsync\w*_seconds)_bucket\{(?:[^\n]*, ?)?le=\"([^\"]+)\"[^\n]*\} +(\S+)", re.MULTILINE
)


def parse_percentiles(given: Any) -> Percentiles:
    """Parse a table such as ``{p50 = 3, p999 = 120}``, or the same as the text "p50=3 p999=120"."""
    pairs: Iterable[tuple[Any, Any]]
    if isinstance(given, str):
        words = re.split(r"[\s,]+", re.sub(r"\s*[=:]\s*", "=", given.replace('"', "")).strip("{}, "))
        pairs = [word.partition("=")[::2] for word in words if word]
    elif isinstance(given, Mapping):
        pairs = given.items()
    else:
        raise ConfigError(f"profile.{PERCENTILES_KEY} = {given!r}: expected a table, as in {{ p50 = 3, p99 = 12 }}")
    found = sorted(_point(str(name), value) for name, value in pairs)
    if len(found) > _MAX_PERCENTILES:
        raise ConfigError(f"profile.{PERCENTILES_KEY}: has more than {_MAX_PERCENTILES} percentiles")
    for (low, low_ms), (high, high_ms) in pairwise(found):
        if low == high or low_ms > high_ms:
            problem = "is given twice" if low == high else f"= {high_ms:g} is below {_name(low)} = {low_ms:g}"
            raise ConfigError(f"profile.{PERCENTILES_KEY}: {_name(high)} {problem}")
    return tuple(found)


def format_percentiles(percentiles: Iterable[tuple[float, float]]) -> str:
    """The inverse of ``parse_percentiles``."""
    return " ".join(f"{_name(percentile)}={ms:.12g}" for percentile, ms in percentiles)


def _name(percentile: float) -> str:
    return {0.0: "min", 100.0: "max"}.get(percentile, f"p{percentile:.9f}".rstrip("0").rstrip("."))


def _point(name: str, given: Any) -> tuple[float, float]:
    digits = name.lower().removeprefix("p")
    if re.fullmatch(r"99\d+", digits):  # p999 is the 99.9th percentile
        digits = f"99.{digits[2:]}"
    percentile = round(float(digits), 9) if re.fullmatch(_NUMBER, digits, re.ASCII) else _NAMES.get(name, math.nan)
    if not percentile <= 100:
        raise ConfigError(f"profile.{PERCENTILES_KEY}: {name!r} is not a percentile such as p50, p999, min or max")
    if isinstance(given, Mapping):
        raise ConfigError(f'profile.{PERCENTILES_KEY}.{name}: put a percentile with a dot in quotes, as in "p99.5"')
    if not 0.001 <= (ms := _number(given)) <= 1e6:
        raise ConfigError(f"profile.{PERCENTILES_KEY}.{name} = {given!r}: must be between 0.001 and 1,000,000")
    return percentile, float(f"{ms:.12g}")


def _number(given: Any) -> float:
    try:
        return float(str(given))
    except ValueError:
        return math.nan


def measured_disk(text: str) -> dict[str, Any] | None:
    """Return the profile keys of the disk that ``text`` measures, or None if it is not a measurement."""
    if buckets := _BUCKET.findall(text):
        return _from_histogram(buckets)
    if summaries := _FIO_SUMMARY.findall(text):
        return _from_fio_text(*_only(summaries))
    if '"fio version"' in text:
        return _from_fio_json(text[text.find("{") :])
    if re.search(r"^fio-\d|^[^\s#]+: \(groupid=\d", text, re.MULTILINE):
        _only([])
    return None


def _only(jobs: list[Any]) -> Any:
    if len(jobs) != 1:
        remedy = "keep one job or use --group_reporting" if jobs else "run fio 3.5 or later with --fdatasync=1"
        raise ConfigError(f"has the fsync times of {len(jobs)} fio jobs; {remedy}")
    return jobs[0]


def _from_fio_text(
    unit: str, low: str, low_k: str, high: str, high_k: str, mean: str, deviation: str, rows_unit: str, rows: str
) -> dict[str, Any]:
    summary = (
        float(low) * (1000 if low_k else 1),
        float(high) * (1000 if high_k else 1),
        float(mean),
        float(deviation),
    )
    points = re.findall(rf"({_NUMBER})th=\[ *(\d+)\]", rows)
    percentiles = {float(percentile): float(time) * _MS_PER_UNIT[rows_unit] for percentile, time in points}
    return _from_fio(percentiles, *(value * _MS_PER_UNIT[unit] for value in summary))


def _from_fio_json(text: str) -> dict[str, Any]:
    try:
        jobs = [job.get("sync", {}).get("lat_ns", {}) for job in json.loads(text)["jobs"]]
        times = _only([job for job in jobs if job.get("mean")])
        percentiles = {float(percentile): ns / 1e6 for percentile, ns in times.get("percentile", {}).items()}
        return _from_fio(percentiles, *(times[key] / 1e6 for key in ("min", "max", "mean", "stddev")))
    except ConfigError:
        raise
    except (ValueError, KeyError, TypeError, AttributeError, OverflowError, RecursionError) as error:
        raise ConfigError("is not the complete output of fio --output-format=json") from error


def _from_fio(
    percentiles: dict[float, float], low: float, high: float, mean: float, deviation: float
) -> dict[str, Any]:
    """Use the percentiles if fio printed them. They are rounded, so they can lie outside its minimum and maximum."""
    if not percentiles:
        return {"fsync_ms": round(mean, 3), "fsync_cv": min(10.0, round(deviation / (mean or 1), 3))}
    points = sorted(({0.0: min(low, *percentiles.values()), 100.0: high} | percentiles).items())
    times = accumulate((max(0.001, round(ms, 3)) for _, ms in points), max)
    return {PERCENTILES_KEY: format_percentiles(zip((percentile for percentile, _ in points), times, strict=True))}


def _from_histogram(buckets: list[tuple[str, str, str]]) -> dict[str, Any]:
    """Convert cumulative buckets, summed over all labels. Of several metrics, use that of the write-ahead log."""
    names = sorted({name for name, _, _ in buckets})
    chosen = [name for name in names if "wal" in name] or names
    if len(chosen) > 1:
        raise ConfigError(f"has several fsync histograms ({', '.join(chosen)}); keep one")
    counts: dict[float, float] = defaultdict(float)
    for name, bound, count in buckets:
        if name == chosen[0]:
            if not (_number(bound) > 0 and 0 <= _number(count) < 1e30):
                raise ConfigError(f"{name}: the bucket le={bound!r} with the count {count!r} is invalid")
            counts[1000 * _number(bound)] += _number(count)
    bounds = sorted(counts)
    if len(bounds) < 2 or not counts.get(math.inf) or any(counts[a] > counts[b] for a, b in pairwise(bounds)):
        raise ConfigError(f'{chosen[0]}: expected cumulative counts that end with a nonzero bucket le="+Inf"')
    # The first bucket has no lower bound and the last no upper one. Assume a factor of two, as between etcd's buckets.
    points: dict[float, float] = {}
    for low_ms, high_ms in pairwise([bounds[0] / 2, *bounds]):
        start, end = (round(100 * counts[ms] / counts[math.inf], 8) for ms in (low_ms, high_ms))
        if end > start:
            if points.setdefault(start, low_ms) < low_ms:  # skip the empty buckets before this one
                points[start + 1e-9] = low_ms
            points[end] = min(high_ms, 2 * bounds[-2])
    return {PERCENTILES_KEY: format_percentiles(points.items())}
