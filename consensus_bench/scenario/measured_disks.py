"""Reads the fsync times of a real disk: percentiles that the user gives, or the report of a measurement."""

import math
import re
from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

from consensus_bench.contract import ConfigError
from consensus_bench.contract.quantities import MS
from consensus_bench.files.documents import read_document
from consensus_bench.files.toml import MAX_BYTES
from consensus_bench.inputs.disks.fio import read_fio
from consensus_bench.inputs.disks.histograms import read_histogram
from consensus_bench.inputs.disks.measurement import MAX_MS, MIN_MS, Disk, Measurement
from consensus_bench.inputs.disks.members import MEMBER
from consensus_bench.inputs.disks.postgres import read_pg_test_fsync
from consensus_bench.inputs.disks.prefixes import without_prefixes
from consensus_bench.inputs.disks.samples import is_prometheus
from consensus_bench.inputs.latency.notices import log_parsing
from consensus_bench.inputs.notices import warn_once
from consensus_bench.inputs.tabular.files import normalized
from consensus_bench.simulation.percentiles import Percentiles

PERCENTILES_KEY: Final = "fsync_percentiles_ms"
MAX_METRICS_BYTES: Final = 512_000_000
"""A dump of five members at one sample a minute takes about half of this per week."""
_NAMES: Final = {"min": 0.0, "median": 50.0, "max": 100.0}
_MAX_PERCENTILES: Final = 1000
_NUMBER: Final = re.compile(r"\d+(?:\.\d+)?|\.\d+", re.ASCII)
_PLAUSIBLE_MS: Final = (0.01, 200)
"""The range of a disk's median fsync time."""


def parse_percentiles(given: Any) -> Percentiles:
    """Parse a table such as ``{p50 = 3, p999 = 120}``, or the same as the text "p50=3 p999=120".

    If the keys that are plain numbers are all at most 1, they are quantiles, as in Prometheus.
    """
    pairs: Iterable[tuple[Any, Any]]
    if isinstance(given, str):
        words = re.split(r"[\s,]+", re.sub(r"\s*[=:]\s*", "=", given.replace('"', "")).strip("{}, "))
        pairs = [word.partition("=")[::2] for word in words if word]
    elif isinstance(given, Mapping):
        pairs = given.items()
    else:
        raise ConfigError(f"profile.{PERCENTILES_KEY} = {given!r}: expected a table, as in {{ p50 = 3, p99 = 12 }}")
    named = [(str(name), value) for name, value in pairs]
    are_quantiles = all(float(name) <= 1 for name, _ in named if _NUMBER.fullmatch(name))
    found = sorted(_point(name, value, are_quantiles) for name, value in named)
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


def _percentile(name: str, are_quantiles: bool) -> float:
    if are_quantiles and _NUMBER.fullmatch(name):
        return round(100 * float(name), 9)
    digits = re.sub(r"^p|(?:%|th)$", "", name.lower())
    if re.fullmatch(r"99\d+", digits):  # p999 is the 99.9th percentile
        digits = f"99.{digits[2:]}"
    return round(float(digits), 9) if _NUMBER.fullmatch(digits) else _NAMES.get(name.lower(), math.nan)


def _point(name: str, given: Any, are_quantiles: bool) -> tuple[float, float]:
    percentile = _percentile(name, are_quantiles)
    if not percentile <= 100:
        raise ConfigError(f"profile.{PERCENTILES_KEY}: {name!r} is not a percentile such as p50, p999, min or max")
    if isinstance(given, Mapping):
        raise ConfigError(f'profile.{PERCENTILES_KEY}.{name}: put a percentile with a dot in quotes, as in "p99.5"')
    ms = float(MS.amount(str(given)) or 0)
    if not MIN_MS <= ms <= MAX_MS:
        expected = "a time between 0.001 and 1,000,000 ms"
        raise ConfigError(f"profile.{PERCENTILES_KEY}.{name} = {given!r}: must be {expected}")
    return percentile, float(f"{ms:.12g}")


def read_profile_file(path: Path, expected: str) -> str:
    """The text of a profile or a measurement. Only Prometheus metrics may be larger than a scenario."""
    text = read_document(path, expected, MAX_METRICS_BYTES)
    if len(text) > MAX_BYTES and not is_prometheus(without_prefixes(text[:MAX_BYTES])):
        raise ConfigError(f"{path}: is larger than {MAX_BYTES / 1e6:g} MB, which only Prometheus metrics may be")
    return text


def read_measurement(text: str, member: str = "") -> Measurement | None:
    """The disks that ``text`` measures, or None if it is not a measurement. ``member`` selects one of several."""
    text = without_prefixes(normalized(text))  # pasted output may have colours and no-break spaces
    if found := read_histogram(text, member):
        return found
    if member:
        raise ConfigError(f"#{member} selects a member, but only a Prometheus histogram has members")
    return read_fio(text) or read_pg_test_fsync(text)


def profile_keys(measurement: Measurement) -> dict[str, Any]:
    """The keys of a profile with these disks. Of several, the median one also stands for a machine without a site."""
    disks = sorted(measurement.disks.values(), key=lambda disk: disk.mean_ms)
    sites = {MEMBER + name: _disk_keys(disk) for name, disk in sorted(measurement.disks.items())}
    return _disk_keys(disks[len(disks) // 2]) | ({"sites": sites} if len(disks) > 1 else {})


def _disk_keys(disk: Disk) -> dict[str, Any]:
    if disk.percentiles:
        return {PERCENTILES_KEY: format_percentiles(disk.percentiles)}
    return {"fsync_ms": disk.mean_ms, "fsync_cv": disk.cv}


def announce_measurement(file: str, measurement: Measurement) -> None:
    """Log how ``file`` was read, and warn of what is doubtful in it."""
    summaries = (f"{name or 'fsync'}: {disk.summary()}" for name, disk in measurement.disks.items())
    log_parsing(file, "; ".join([measurement.reading, *summaries]), ())
    for warning in measurement.warnings:
        warn_once(f"{file}: {warning}")
    for name, disk in measurement.disks.items():
        doubts = () if disk.percentiles else implausible_times(disk)  # percentiles are checked wherever they come from
        for warning in (*disk.warnings, *doubts):
            warn_once(f"{file}#{name}: {warning}" if name else f"{file}: {warning}")


def implausible_times(disk: Disk) -> Iterator[str]:
    """Warn if the median is not that of any disk, or if the percentiles do not determine it."""
    median = disk.at(50)
    given = [percentile for percentile, _ in disk.percentiles] or [50]
    if given[0] > 50:
        yield f"the lowest percentile is {_name(given[0])}, so the median fsync takes {median:g} ms too; add p50"
    elif given[-1] < 50:
        yield f"the highest percentile is {_name(given[-1])}, so the median fsync takes {median:g} ms too; add p50"
    if median < _PLAUSIBLE_MS[0]:
        yield f"a median fsync of {median:.3g} ms is faster than a disk; check the unit, and that a disk was measured"
    elif median > _PLAUSIBLE_MS[1]:
        yield f"a median fsync of {median:,.0f} ms is slower than a working disk; check the unit"
