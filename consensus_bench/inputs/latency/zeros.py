"""Finds the zeros of a latency table that stand for missing measurements.

A true 0 says that two sites are in one place. They then have the same round trip to every other site, and so has any
further site that is 0 from one of them.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Final

from consensus_bench.inputs.latency.plausibility import (
    CITY_KM,
    SAME_PLACE_MS,
    SAME_PLACE_SHARE,
    Places,
    RoundTrips,
    first_with_count,
    km_between,
)

type _Reasons = dict[tuple[str, str], str]
_REMEDY: Final = "treated as missing; --table-zero keep overrides this"
_COMPARISONS_PER_CELL: Final = 16
"""Bounds the work on single pairs. Any contradiction that this leaves is found in the pair's whole group."""
_RESOLUTIONS_MS: Final = (1, 0.1, 0.01)


def without_false_zeros(rtt_ms: RoundTrips, places: Places, zero: str) -> tuple[RoundTrips, list[str]]:
    """Drop the zeros that count as missing, and return the warnings too. ``zero`` is the value of --table-zero."""
    zeros = [(a, b) for (a, b), ms in rtt_ms.items() if ms == 0 and a != b]
    if zero == "keep" or not zeros:
        return rtt_ms, []
    if zero == "missing":
        return {(a, b): ms for (a, b), ms in rtt_ms.items() if ms or a == b}, []

    one_sided = {(a, b): f"that of the reverse is {rtt_ms[b, a]:g} ms" for a, b in zeros if rtt_ms.get((b, a))}
    kept = {pair: ms for pair, ms in rtt_ms.items() if pair not in one_sided}
    reasons = implausible_zeros(kept, places)
    kept = {pair: ms for pair, ms in kept.items() if pair not in reasons}

    # Give one reason for both directions of a pair.
    findings = [reason for (a, b), reason in reasons.items() if a < b or (b, a) not in reasons]
    is_padded_triangle = not any(ms and a != b and rtt_ms.get((b, a)) for (a, b), ms in rtt_ms.items())
    if not is_padded_triangle:
        findings += [f"the RTT from {a} to {b} is 0, but {reason}" for (a, b), reason in one_sided.items()]
    return kept, [f"{first_with_count(findings)}: {_REMEDY}"] if findings else []


def implausible_zeros(rtt_ms: RoundTrips, places: Places) -> _Reasons:
    """Find the pairs whose RTT is 0 although their sites cannot be colocated. Map each pair to an explanation.

    The tests that can tell which zeros are false come first, so that sites that really share a place keep their 0.
    """
    zeros = [(a, b) for (a, b), ms in rtt_ms.items() if ms == 0 and a != b]
    evidence = _Evidence(rtt_ms, places)

    reasons = evidence.against_sites(zeros) | evidence.against_pairs(zeros)
    reasons |= evidence.against_groups([pair for pair in zeros if pair not in reasons])
    return {(a, b): f"the RTT between {a} and {b} is 0, but {reasons[a, b]}" for a, b in zeros if (a, b) in reasons}


class _Evidence:
    """The positive round trips and the locations of a table. Each test takes time in proportion to its cells."""

    def __init__(self, rtt_ms: RoundTrips, places: Places) -> None:
        self._places = places
        self._cells = len(rtt_ms)
        self._rounding_ms = _rounding_ms(rtt_ms)
        self._rtts_from: dict[str, dict[str, float]] = defaultdict(dict)
        for (a, b), ms in rtt_ms.items():
            if ms and a != b:
                self._rtts_from[a][b] = ms
                self._rtts_from[b].setdefault(a, ms)

    def against_sites(self, zeros: Sequence[tuple[str, str]]) -> _Reasons:
        """Reject all zeros of a site that has mostly zeros, if they lead to places that are apart."""
        by_site = {}
        for site, partners in _partners(zeros).items():
            measured = len(self._rtts_from[site])
            if len(partners) <= measured:
                continue
            tolerance_ms = SAME_PLACE_MS if measured else self._rounding_ms
            best_known = max(partners, key=lambda partner: len(self._rtts_from[partner]))
            rtts = self._rtts_from[best_known]
            farthest = max(partners, key=lambda partner: rtts.get(partner, 0))
            if rtts.get(farthest, 0) > tolerance_ms:
                by_site[site] = f"{site} cannot be at both {best_known} and {farthest}, {rtts[farthest]:g} ms apart"
        return {(a, b): by_site.get(a) or by_site[b] for a, b in zeros if a in by_site or b in by_site}

    def against_pairs(self, zeros: Sequence[tuple[str, str]]) -> _Reasons:
        """Reject a zero between two sites whose locations, or round trips to a third site, differ."""
        most = _COMPARISONS_PER_CELL * self._cells // max(1, len(zeros))
        reasons = {(a, b): self._against_pair(a, b, most) for a, b in zeros}
        return {pair: reason for pair, reason in reasons.items() if reason}

    def _against_pair(self, a: str, b: str, most_third_sites: int) -> str:
        third_sites = min(self._rtts_from[a], self._rtts_from[b], key=len)  # only sites in both count
        for third in islice(third_sites, most_third_sites):
            from_a = self._rtts_from[a].get(third)
            from_b = self._rtts_from[b].get(third)
            if from_a and from_b and _differ(from_a, from_b):
                return f"their RTTs to {third} are {from_a:g} and {from_b:g} ms"
        km = km_between(self._places, a, b)
        return f"they are {km:,.0f} km apart" if km > CITY_KM else ""

    def against_groups(self, zeros: Sequence[tuple[str, str]]) -> _Reasons:
        """Reject all zeros of a group of sites that they join, if those sites cannot be in one place."""
        by_site: dict[str, str] = {}
        for group in _groups(_partners(zeros)):
            contradiction = next(self._contradictions(group), "")
            if contradiction:
                by_site |= dict.fromkeys(group, f"zeros then join {contradiction}")
        return {(a, b): by_site[a] for a, b in zeros if a in by_site}

    def _contradictions(self, group: Sequence[str]) -> Iterator[str]:
        members = set(group)
        to_third: dict[str, list[tuple[float, str]]] = defaultdict(list)
        for site in group:
            for other, ms in self._rtts_from[site].items():
                if other not in members:
                    to_third[other].append((ms, site))
                elif ms > SAME_PLACE_MS:
                    yield f"{site} and {other}, which are {ms:g} ms apart"

        for third, rtts in to_third.items():
            (low_ms, near), (high_ms, far) = min(rtts), max(rtts)
            if _differ(low_ms, high_ms):
                yield f"{near} and {far}, whose RTTs to {third} are {low_ms:g} and {high_ms:g} ms"

        located = [site for site in group if self._places[site]]
        for site in located[1:]:
            km = km_between(self._places, located[0], site)
            if km > CITY_KM:
                yield f"{located[0]} and {site}, which are {km:,.0f} km apart"


def _differ(one_ms: float, other_ms: float) -> bool:
    return abs(one_ms - other_ms) > SAME_PLACE_MS + SAME_PLACE_SHARE * min(one_ms, other_ms)


def _rounding_ms(rtt_ms: RoundTrips) -> float:
    """The most that two zeros can add up to, given the decimals of the table."""
    values = set(rtt_ms.values())
    for decimals, resolution_ms in enumerate(_RESOLUTIONS_MS):
        if all(round(ms, decimals) == ms for ms in values):
            return 2 * resolution_ms
    return _RESOLUTIONS_MS[-1]


def _partners(zeros: Sequence[tuple[str, str]]) -> dict[str, list[str]]:
    """Map each site to those that it has a zero with, in the order of the table."""
    partners: dict[str, list[str]] = defaultdict(list)
    for a, b in zeros:
        partners[a].append(b)
        partners[b].append(a)
    return {site: list(dict.fromkeys(others)) for site, others in partners.items()}


def _groups(partners: dict[str, list[str]]) -> Iterator[list[str]]:
    """Yield the connected components of ``partners``."""
    seen: set[str] = set()
    for first in partners:
        if first in seen:
            continue
        seen.add(first)
        group = [first]
        for site in group:  # it grows meanwhile
            joined = [other for other in partners[site] if other not in seen]
            seen.update(joined)
            group += joined
        yield group
