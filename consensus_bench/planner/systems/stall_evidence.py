"""Pools the stalls of a cluster's members, and says how far their counts can be trusted.

Times are in seconds. A *stall* is a slow fsync or a slow write to the WAL, which both keep a leader from sending.
"""

import math
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from consensus_bench.inputs.disks.stalls import MemberStalls, Stalls

DAY: Final = 86_400
ABOUT_A_DAY: Final = 0.95 * DAY
"""A query for a day loses a step at its ends."""
ASSUMED_FSYNCS_PER_S: Final = 10
CLEARLY: Final = 2
"""Figures within this factor are tied, because the bounds of etcd's buckets double."""
_TAIL: Final = 0.05
"""The probability beyond each end of a count's range."""


class Member(msgspec.Struct, frozen=True):
    """What one member counted in ``seconds``. The slow fsyncs and writes are those over ``Evidence.slow_s``.

    A member that ``is_worse`` than another soon loses the leadership to it, so its stalls are not pooled.
    """

    name: str
    seconds: float
    fsyncs: float
    slow_fsyncs: float
    slow_writes: float | None
    leader_changes: float | None
    is_worse: bool


class Evidence(msgspec.Struct, frozen=True):
    """A scrape's ``members``. At least one pooled member was observed in ``seconds``.

    ``assumed_fsyncs_per_s`` gives the time of the members that have no uptime, if there are any.
    """

    seconds: float
    slow_s: float
    members: list[Member]
    assumed_fsyncs_per_s: float | None


class Rates(NamedTuple):
    """A rate per second, and the ends of its range."""

    low: float
    mid: float
    high: float


class Pool(NamedTuple):
    """The ``rates`` of the stalls above each time, for a typical member."""

    rates: dict[float, Rates]
    fsyncs_per_s: float
    evidence: Evidence


class _Observed(NamedTuple):
    """A member's counts in the ``seconds`` up to ``end``. ``above`` has all its stalls."""

    disk: MemberStalls
    above: dict[float, float]
    seconds: float
    end: float


def rates_of(count: float, seconds: float) -> Rates:
    """The Poisson interval of a count. A burst is no evidence for the rest of its day, so the lower end assumes one."""
    from scipy.special import gammaincinv

    least = float(gammaincinv(count, _TAIL)) if count > 0 else 0.0
    most = float(gammaincinv(count + 1, 1 - _TAIL))
    return Rates(min(least, count) / max(seconds, DAY), count / seconds, most / seconds)


def pooled(disks: Sequence[Stalls]) -> Pool:
    """Divide the members' total counts by their total time.

    Members share their load and often their storage, so three that ran for the same day are one day of evidence.
    """
    fsyncs_per_s = _fsyncs_per_s(disks)
    observed = _observed([*map(MemberStalls.of, disks)], fsyncs_per_s)
    slow_s = _bound_nearest_a_second(observed[0])
    members = _members(observed, slow_s)

    pool = [each for each, member in zip(observed, members, strict=True) if not member.is_worse]
    assumed = None if all(disk.seconds for disk in disks) else fsyncs_per_s
    return _pool(pool, Evidence(_time_of_any(pool), slow_s, members, assumed))


def _bound_nearest_a_second(member: _Observed) -> float:
    """Nearness is a ratio, because the bounds of the buckets double: 0.5 s is as near as 2 s."""
    return min(member.above, key=lambda bound: abs(math.log(bound)), default=1.0)


def _members(observed: Sequence[_Observed], slow_s: float) -> list[Member]:
    """Judge each member by its rate of stalls over ``slow_s``."""
    slow = [(each, rates_of(_count_above(each.above, slow_s), each.seconds)) for each in observed]
    return [_member(each, slow_s, _is_worse(each, rates, slow)) for each, rates in slow]


def _pool(pool: Sequence[_Observed], evidence: Evidence) -> Pool:
    """Scale the total counts to those of one member that ran for all the time of the ``evidence``."""
    total_s = sum(each.seconds for each in pool)
    counts = {bound: sum(_count_above(each.above, bound) for each in pool) for bound in _shared_bounds(pool)}
    rates = {bound: rates_of(count * evidence.seconds / total_s, evidence.seconds) for bound, count in counts.items()}
    return Pool(rates, sum(each.disk.fsyncs for each in pool) / total_s, evidence)


def _fsyncs_per_s(disks: Sequence[Stalls]) -> float:
    """All members sync the same log, so those with an uptime give the rate of the others."""
    timed = [(disk.fsyncs, disk.seconds) for disk in disks if disk.seconds and disk.fsyncs]
    if not timed:
        return ASSUMED_FSYNCS_PER_S
    return sum(fsyncs for fsyncs, _ in timed) / sum(seconds for _, seconds in timed)


def _observed(disks: Sequence[MemberStalls], fsyncs_per_s: float) -> list[_Observed]:
    latest = max(disk.scraped_at or 0 for disk in disks)
    found = []
    for disk in disks:
        above = {bound: count + _count_above(disk.writes_above or {}, bound) for bound, count in disk.above.items()}
        found.append(_Observed(disk, above, disk.seconds or disk.fsyncs / fsyncs_per_s, disk.scraped_at or latest))
    return found


def _count_above(above: Mapping[float, float], length: float) -> float:
    """The number of stalls that certainly exceed ``length``."""
    return next((count for bound, count in above.items() if bound >= length), 0)


def _shared_bounds(pool: Sequence[_Observed]) -> list[float]:
    """The bounds that every member has. If they share none, those of all members."""
    bounds = [set(each.above) for each in pool]
    return sorted(set.intersection(*bounds) or set.union(*bounds))


def _is_worse(member: _Observed, rates: Rates, others: Sequence[tuple[_Observed, Rates]]) -> bool:
    """Whether a clearly better member could take over, unlike one that ran only before or after ``member``."""
    for other, other_rates in others:
        is_concurrent = other.end >= member.end - member.seconds / 2 and other.end - other.seconds < member.end
        if is_concurrent and rates.low > CLEARLY * other_rates.high:
            return True
    return False


def _member(each: _Observed, slow_s: float, is_worse: bool) -> Member:
    disk = each.disk
    return Member(
        name=disk.name,
        seconds=each.seconds,
        fsyncs=disk.fsyncs,
        slow_fsyncs=_count_above(disk.above, slow_s),
        slow_writes=None if disk.writes_above is None else _count_above(disk.writes_above, slow_s),
        leader_changes=disk.leader_changes,
        is_worse=is_worse,
    )


def _time_of_any(pool: Sequence[_Observed]) -> float:
    """The time in which any member was observed. A pod that restarts may go on under other labels."""
    seconds = 0.0
    earliest = math.inf
    for each in sorted(pool, key=lambda each: each.end, reverse=True):
        seconds += max(0, each.seconds - max(0, each.end - earliest))
        earliest = min(earliest, each.end - each.seconds)
    return seconds
