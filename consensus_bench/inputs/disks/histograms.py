"""Converts a Prometheus histogram of fsync times to one disk per member."""

import math
import re
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import accumulate, pairwise
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.disks.conditions import Conditions
from consensus_bench.inputs.disks.counters import Histogram, histograms_of, lost_buckets
from consensus_bench.inputs.disks.measurement import MAX_MS, MIN_MS, Disk, Measurement, fitted
from consensus_bench.inputs.disks.query_results import WEEK_QUERY
from consensus_bench.inputs.disks.samples import is_prometheus, read_metrics
from consensus_bench.inputs.disks.stalls import BESIDE_FSYNCS, BesideFsyncs
from consensus_bench.inputs.disks.time_series import TimeSeries
from consensus_bench.simulation.percentiles import Percentiles

_FSYNC: Final = re.compile(r"f(?:data)?sync|sync_log|(?:log|wal)_sync", re.I)
_KNOWN: Final = (
    "etcd_disk_wal_fsync_duration_seconds", "storage_wal_fsync_latency", "raft_engine_sync_log_duration_seconds"
)  # fmt: skip
_SOUGHT: Final = "{}, {} (CockroachDB), {} (TiKV) or another with fsync in its name".format(*_KNOWN)
_OTHER_FILES: Final = re.compile(r"snap|checkpoint|backend|backup|compact|manifest|sst", re.I)
_UNITS: Final = {
    r"_(?:nano_?seconds|nanos|ns)$|storage_wal_fsync_latency$": ("ns", 1e-6),
    r"_(?:micro_?seconds|micros|us)$": ("µs", 1e-3),
    r"_(?:milli_?seconds|millis|ms)$": ("ms", 1.0),
    r"_seconds$|^$": ("s", 1e3),
}
"""Maps patterns of a metric's name to its unit, and that unit in ms. A computed series has no name."""
_MEMBER_LABEL: Final = re.compile(r"instance|pod|node|host|member|server|replica|peer|zone|region|^copy$")
_ALIKE: Final = 1.25
"""Members count as one disk if their means and percentiles are within this factor."""


def read_histogram(text: str, member: str = "") -> Measurement | None:
    """The measurement in ``text``, or None if it has no metrics. ``member`` is a label's value that selects series."""
    if not is_prometheus(text):
        return None
    metrics = read_metrics(text, _FSYNC, BESIDE_FSYNCS)
    metric = _metric(metrics.histograms)
    unit, unit_ms = _unit(metric)
    series = histograms_of(metrics.histograms, metric)
    if not series:
        raise ConfigError(f"{metric or 'the histogram'} has counted no fsync")

    members = _members(series)
    beside = BesideFsyncs(metrics.others, series, metric, unit_ms)
    if member:
        series = [each for name, own in members.items() for each in own if member in (name, *each.labels.values())]
        if not series:
            raise ConfigError(f"has no member {member!r}; it has {', '.join(members) or 'only one, without a name'}")
        members = _members(series)

    disks = {name: _disk(own, metric, unit_ms) for name, own in members.items()}
    reading = f"histogram {metric} in {unit}" if metric else "a computed histogram, in s (assumed)"
    if metric:
        spans = {
            "the increase between scrapes" if each.seconds else "counts since the process started" for each in series
        }
        reading = "; ".join([reading, *sorted(spans), *_conditions(series).described()])
    damage = _damaged_buckets(metrics.strays, [*series, *beside.writes])
    warnings = (*metrics.warnings, *damage, *_repeated_scrapes(series), *beside.warnings)
    stalls = tuple(beside.stalls_of(each, name) for name, own in members.items() for each in own) if metric else ()
    if len(disks) > 1 and not _are_alike(disks.values()):
        return Measurement(f"{reading}; {len(disks)} members", disks, warnings, metric, stalls)
    if len(series) > 1:
        reading += f"; summed over {len(disks)} similar members" if len(disks) > 1 else f"; {len(series)} series summed"
    return Measurement(reading, {"": _disk(series, metric, unit_ms)}, warnings, metric, stalls)


def _conditions(series: Sequence[Histogram]) -> Conditions:
    seconds = max(each.seconds or 0 for each in series)
    return Conditions(syncs=sum(each.counts[math.inf] for each in series), seconds=seconds or None)


def _damaged_buckets(strays: Sequence[TimeSeries], histograms: Sequence[Histogram]) -> tuple[str, ...]:
    lost = lost_buckets(strays, histograms)
    if not lost:
        return ()
    bound = f"le={lost[0].labels['le']!r}" if "le" in lost[0].labels else "without the label le"
    more = f" (and {len(lost) - 1} more)" if len(lost) > 1 else ""
    return (f"the bucket {lost[0].name!r} {bound}{more} belongs to no histogram and is left out; is it damaged?",)


def _repeated_scrapes(series: Sequence[Histogram]) -> tuple[str, ...]:
    """Warn if the copies of a series look like one member at several times. Without times, this is not certain."""
    copies = defaultdict(list)
    for each in series:
        copies[frozenset((each.labels | {"copy": ""}).items())].append(each)
    for own in copies.values():
        if own[0].counts != own[-1].counts and all(later.continues(earlier) for earlier, later in pairwise(own)):
            return (
                f"its {len(own)} copies count as members, but every bucket grows from one to the next, as in scrapes "
                f"of one member over time; if so, add timestamps, or choose one as in FILE#{own[-1].labels['copy']}",
            )
    return ()


def _metric(series: Sequence[TimeSeries]) -> str:
    """The name of the histogram. Of several, use that of the write-ahead log."""
    names = sorted({each.name.removesuffix("_bucket") for each in series if "le" in each.labels})
    logs = [name for name in names if not _OTHER_FILES.search(name)]
    if names and not logs:
        raise ConfigError(f"{names[0]} does not time the fsyncs of a log; use {_SOUGHT}")
    chosen = [name for name in logs if name.endswith(_KNOWN)]
    chosen = chosen or [name for name in logs if not name or re.search("wal|log", name)] or logs
    if len(chosen) > 1:
        raise ConfigError(f"has several fsync histograms ({', '.join(chosen)}); keep one")
    if not chosen and any(not each.name for each in series):
        raise ConfigError(f"the query's result has no buckets (label le); for etcd, use: {WEEK_QUERY}")
    if not chosen:
        raise ConfigError(
            f"has Prometheus metrics, but no buckets (label le) of a histogram of fsync times: {_SOUGHT}; "
            "give quantiles as profile.fsync_percentiles_ms"
        )
    return chosen[0]


def _unit(metric: str) -> tuple[str, float]:
    for pattern, unit in _UNITS.items():
        if re.search(pattern, metric):
            return unit
    raise ConfigError(f"the unit of {metric} is unknown; add _seconds, _ms, _us or _ns to that name")


def _members(series: Sequence[Histogram]) -> dict[str, list[Histogram]]:
    """Group the series by the labels that tell machines apart or, if there are none, by all that differ."""
    names = sorted({name for each in series for name in each.labels})
    differing = [name for name in names if len({each.labels.get(name) for each in series}) > 1]
    identifying = [name for name in differing if _MEMBER_LABEL.search(name)] or differing
    members = defaultdict(list)
    for each in series:
        members["/".join(each.labels.get(name, "") for name in identifying)].append(each)
    return members


def _are_alike(disks: Iterable[Disk]) -> bool:
    statistics = [(disk.mean_ms, disk.at(50), disk.at(99), disk.at(99.9)) for disk in disks]
    return all(max(values) <= _ALIKE * min(values) for values in zip(*statistics, strict=True))


def _disk(series: Sequence[Histogram], metric: str, unit_ms: float) -> Disk:
    """The distribution of the sum of ``series``."""
    bounds = sorted(bound for bound in set.intersection(*(set(each.counts) for each in series)) if bound)
    if len(bounds) < 2:
        raise ConfigError(f"{metric}: the series have no bucket in common; keep one series")
    counts = list(accumulate((sum(each.counts[bound] for each in series) for bound in bounds), max))
    percentiles = {bound * unit_ms: 100 * count / counts[-1] for bound, count in zip(bounds, counts, strict=True)}
    totals = [each.total for each in series if each.total]
    mean = unit_ms * sum(totals) / counts[-1] if len(totals) == len(series) else None
    first_ms, last_ms = bounds[0] * unit_ms, bounds[-2] * unit_ms
    below = percentiles[first_ms]
    above = 100 - percentiles[last_ms]
    disk = fitted(_points(percentiles), mean, open_below=below > 0, open_above=above >= 0.1)
    warnings = list(disk.warnings)
    if below > 50 and mean is None:
        warnings.append(
            f"{below:.3g} % of the fsyncs are in the first bucket, and are assumed to take {first_ms / 2:g} to "
            f"{first_ms:g} ms; add the histogram's _sum, in case the disk is faster"
        )
    if above > 1:
        warnings.append(
            f"{above:.3g} % of the fsyncs take over {last_ms:g} ms, the last bound, so their times are guessed"
        )
    if metric:  # a computed histogram has rates, not counts
        warnings += _conditions(series).checked("measure for longer, under load")
    return disk._replace(warnings=tuple(warnings))


def _points(percentiles: dict[float, float]) -> Percentiles:
    """Convert the percentile at each bucket's upper bound to the times at the ends of the non-empty buckets."""
    bounds = list(percentiles)
    points: dict[float, float] = {}
    # The first bucket has no lower bound and the last no upper one. Assume a factor of two, as between etcd's buckets.
    for low_ms, high_ms in pairwise([bounds[0] / 2, *bounds]):
        start, end = (round(percentiles.get(ms, 0), 8) for ms in (low_ms, high_ms))
        if end > start:
            if points.setdefault(start, low_ms) < low_ms:  # skip the empty buckets before this one
                points[start + 1e-9] = low_ms
            points[end] = min(high_ms, 2 * bounds[-2])
    if max(points.values()) > MAX_MS:
        raise ConfigError(f"has fsync times of {max(points.values()) / 1000:,.0f} s; check the unit of its buckets")
    return tuple((percentile, max(MIN_MS, ms)) for percentile, ms in points.items())
