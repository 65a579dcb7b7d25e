"""The counts of slow fsyncs and WAL writes in a scrape, and the time in which they happened."""

import math
import re
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.disks.counters import Histogram, histograms_of
from consensus_bench.inputs.disks.samples import Sample, samples_of
from consensus_bench.inputs.disks.time_series import TimeSeries

_STARTED: Final = "process_start_time_seconds"
_LAST_GC: Final = "go_memstats_last_gc_time_seconds"
_LEADER_CHANGES: Final = "etcd_server_leader_changes_seen_total"
_GAUGES: Final = (_STARTED, _LAST_GC, _LEADER_CHANGES)
_FSYNCS: Final = "etcd_disk_wal_fsync_duration_seconds"
_WRITES: Final = "etcd_disk_wal_write_duration_seconds"
BESIDE_FSYNCS: Final = re.compile(rf"^(?:{'|'.join(_GAUGES)})$|{_WRITES}_bucket$")
"""The names of the other metrics that describe a member's stalls."""


class Stalls(NamedTuple):
    """The fsyncs of one member. ``above`` maps ascending times in seconds to the number that took longer.

    ``seconds`` is the time that the counts cover, and ``leader_changes`` are those that etcd saw in it. Each is None
    if the scrape does not give it.
    """

    above: dict[float, float]
    fsyncs: float
    seconds: float | None = None
    leader_changes: float | None = None


class MemberStalls(Stalls):
    """``Stalls`` with more attributes. They are not fields, because programs may unpack the tuple.

    ``name`` is empty for a file's only member. ``writes_above`` is like ``above``, for the writes to etcd's WAL.
    """

    name: str = ""
    writes_above: dict[float, float] | None = None
    scraped_at: float | None = None

    @classmethod
    def of(cls, stalls: Stalls) -> MemberStalls:
        return stalls if isinstance(stalls, MemberStalls) else cls(*stalls)


class BesideFsyncs:
    """The ``series`` that a file has beside its histograms of ``fsyncs``, which have the name ``metric``."""

    def __init__(self, series: Sequence[TimeSeries], fsyncs: Sequence[Histogram], metric: str, unit_ms: float) -> None:
        self.warnings: list[str] = []
        self._unit_ms = unit_ms
        self._copies = _last_copy(fsyncs)
        self._gauges = [each for each in series if each.name in _GAUGES]
        self.writes: list[Histogram] = []
        if metric.endswith(_FSYNCS):
            try:
                self.writes = _checked_writes(histograms_of(series, metric.replace(_FSYNCS, _WRITES)), fsyncs)
            except ConfigError as error:
                self.warnings.append(f"slow WAL writes are not counted: {error}")

    def stalls_of(self, fsyncs: Histogram, name: str) -> MemberStalls:
        """The stalls of the member ``name``, which has these ``fsyncs``."""
        own = samples_of(each for each in self._gauges if each.labels.items() <= fsyncs.labels.items())
        gauges = _gauges_of(fsyncs.labels, self._copies, own)
        stalls = Stalls(self._above(fsyncs), fsyncs.counts[math.inf])
        if fsyncs.seconds:
            stalls = _between_scrapes(stalls, gauges, fsyncs.seconds)
        else:
            stalls = _since_start(stalls, gauges, fsyncs.scraped_at)

        found = MemberStalls.of(stalls)
        found.name = name
        found.scraped_at = fsyncs.scraped_at
        found.writes_above = next((self._above(each) for each in self.writes if each.labels == fsyncs.labels), None)
        return found

    def _above(self, histogram: Histogram) -> dict[float, float]:
        counts = histogram.counts
        bounds = [bound for bound in counts if 0 < bound < math.inf]
        return {bound * self._unit_ms / 1000: max(0, counts[math.inf] - counts[bound]) for bound in bounds}


def _last_copy(histograms: Sequence[Histogram]) -> int:
    return max(int(each.labels["copy"]) for each in histograms)


def _checked_writes(writes: list[Histogram], fsyncs: Sequence[Histogram]) -> list[Histogram]:
    """Raise ``ConfigError`` unless the ``writes`` can be added to the ``fsyncs`` that have their labels."""
    if writes and _last_copy(writes) != _last_copy(fsyncs):
        raise ConfigError(f"only some of the concatenated scrapes have {_WRITES}")
    for each in writes:
        own = next((other for other in fsyncs if other.labels == each.labels), None)
        if own is not None and (own.seconds is None) != (each.seconds is None):
            raise ConfigError(f"{_WRITES} covers another period than the fsyncs")
    return writes


def _gauges_of(labels: Mapping[str, str], copies: int, samples: Sequence[Sample]) -> dict[str, list[float]]:
    """Return the values over time of the process with these ``labels``.

    The label "copy" numbers the ``copies`` in concatenated scrapes. If one lacks a value, the others' are ambiguous.
    """
    repeated: dict[tuple[str, float], list[float]] = {}
    for sample in samples:
        repeated.setdefault((sample.name, sample.time or 0), []).append(sample.value)
    found: dict[str, list[float]] = {name: [] for name in _GAUGES}
    for (name, _), values in sorted(repeated.items()):
        if len(values) == copies and 0 <= (own := values[int(labels["copy"]) - 1]) < math.inf:
            found[name].append(own)
    return found


def _since_start(stalls: Stalls, gauges: Mapping[str, list[float]], scraped_at: float | None) -> Stalls:
    """Add the uptime. A plain scrape has no time of its own, but Go collects garbage at least every two minutes."""
    now = scraped_at or max(gauges[_LAST_GC], default=0)
    uptime = now - max(gauges[_STARTED], default=0)
    if not any(gauges[_STARTED]) or uptime <= 0:
        return stalls
    seen = gauges[_LEADER_CHANGES]  # it counts the first leader too
    return stalls._replace(seconds=uptime, leader_changes=max(0, seen[-1] - 1) if seen else None)


def _between_scrapes(stalls: Stalls, gauges: Mapping[str, list[float]], seconds: float) -> Stalls:
    """Add the leader changes between the first and the last scrape. A restart resets their count."""
    steps = [new - old if new >= old else max(0, new - 1) for old, new in pairwise(gauges[_LEADER_CHANGES])]
    return stalls._replace(seconds=seconds, leader_changes=sum(steps) if steps else None)
