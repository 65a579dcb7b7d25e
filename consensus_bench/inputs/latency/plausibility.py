"""Detects implausible RTTs: faster than light, as long as a timeout, or in another unit."""

from collections.abc import Iterator, Mapping, Sequence
from statistics import median
from typing import Final

from consensus_bench.topology.geography import distance_km, fibre_floor_ms
from consensus_bench.topology.matrix import ZONE_RTT_MS, Location, is_region_code, split_zone

SAME_PLACE_MS: Final = 2.0
"""The RTTs from two colocated sites to any third site differ by at most this much plus ``SAME_PLACE_SHARE``."""
SAME_PLACE_SHARE: Final = 0.1
"""The relative part of that tolerance, as a fraction of the smaller RTT."""
LIGHT_KM_PER_MS: Final = 299.792458
CITY_KM: Final = 200.0
"""Allowance for locations that are only known to the nearest city."""
TIMEOUT_MS: Final = 5_000
_MAX_DETOUR: Final = 30
"""A typical RTT is less than this many times that of a straight fibre plus the RTT between two zones."""
_SUBSECOND: Final = 0.3
"""Most RTTs on Earth are below this many seconds."""

type RoundTrips = Mapping[tuple[str, str], float]
type Places = Mapping[str, Location | None]


def implausible(rtt_ms: RoundTrips, places: Places) -> Iterator[str]:
    """Yield one warning if any RTT is faster than light, and one if any looks like a timeout."""
    fast = [
        f"{a} to {b} in {value:g} ms is faster than light over {km:,.0f} km and back"
        for (a, b), value in rtt_ms.items()
        if value < 2 * ((km := km_between(places, a, b)) - CITY_KM) / LIGHT_KM_PER_MS
    ]
    if fast:
        yield f"{first_with_count(fast)}: check the names, --table-unit and --table-latency"
    if slow := [f"{a} to {b} takes {value:,g} ms" for (a, b), value in rtt_ms.items() if value >= TIMEOUT_MS]:
        yield f"{first_with_count(slow)}: check --table-unit, and leave timeouts blank"


def not_milliseconds(rtt_ms: RoundTrips, places: Places) -> str:
    """Say why numbers that were assumed to be ms may have another unit, or return "" if they fit.

    The sites' locations decide if they are known. Otherwise, the numbers may be seconds with a few outliers.
    """
    links = {(a, b): value for (a, b), value in rtt_ms.items() if value and a != b}
    ratios = sorted((value / least, a, b) for (a, b), value in links.items() if (least := _least_ms(places, a, b)))
    if ratios:
        odd = [(a, b) for ratio, a, b in ratios if not 1 / _MAX_DETOUR < ratio < _MAX_DETOUR]
        may_be_timeout = len(odd) == 1 and links[odd[0]] >= TIMEOUT_MS
        if 2 * len(odd) > len(ratios) and not may_be_timeout:
            a, b = odd[len(odd) // 2]
            km = km_between(places, a, b)
            apart = f"{km:,.0f} km apart" if km > CITY_KM else "in one region"
            return f"{links[a, b]:,g} ms is implausible between {a} and {b}, which are {apart}"
    elif links and (typical := median(links.values())) <= _SUBSECOND and _are_outliers(links):
        return f"most values are near {typical:g}, so they may be seconds"
    return ""


def _least_ms(places: Places, a: str, b: str) -> float:
    """About the lowest RTT to expect between two sites, or 0 if their distance is unknown."""
    here = places[a]
    there = places[b]
    if here and there:
        return fibre_floor_ms(here, there) + ZONE_RTT_MS
    region, _ = split_zone(a)
    return ZONE_RTT_MS if is_region_code(region) and region == split_zone(b)[0] else 0.0


def _are_outliers(links: RoundTrips) -> bool:
    """Whether the values from 1 are few, and are not the milliseconds to a site that is far from all others."""
    large = {pair for pair, value in links.items() if value >= 1}
    near = {site for pair in links.keys() - large for site in pair}
    remote = [links[pair] for pair in large if not near.issuperset(pair)]
    return 3 * len(large) <= len(links) and not (remote and 1000 * median(remote) > TIMEOUT_MS)


def first_with_count(findings: Sequence[str]) -> str:
    """Format the first of ``findings`` and the number of remaining ones."""
    return findings[0] + (f" (and {len(findings) - 1:,} more)" if len(findings) > 1 else "")


def km_between(places: Places, a: str, b: str) -> float:
    """The distance between two sites, or 0 if it is unknown."""
    here = places[a]
    there = places[b]
    return distance_km(here, there) if here and there else 0.0
