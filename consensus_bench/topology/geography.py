"""Great-circle distances, speed-of-light bounds on RTT, and triangle inequality violations."""

import math
from collections.abc import Sequence
from itertools import combinations
from typing import Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.topology.matrix import Location, Topology

EARTH_RADIUS_KM: Final = 6371.0
"""Mean radius (IUGG)."""
FIBRE_KM_PER_MS: Final = 200.0
"""The speed of light in fibre, at a refractive index of 1.5."""


def distance_km(a: Location, b: Location) -> float:
    """Great-circle distance (haversine)."""
    latitude_a = math.radians(a.latitude)
    latitude_b = math.radians(b.latitude)
    across = math.sin(math.radians(b.longitude - a.longitude) / 2) ** 2
    along = math.sin((latitude_b - latitude_a) / 2) ** 2
    chord = along + math.cos(latitude_a) * math.cos(latitude_b) * across
    return 2 * EARTH_RADIUS_KM * math.asin(min(1.0, math.sqrt(chord)))


def far_enough(topology: Topology, a: int, b: int, min_km: float) -> bool:
    """Whether the sites with these indices are known to be at least ``min_km`` apart. Any are if that is 0."""
    here = topology.locations[a]
    there = topology.locations[b]
    return not min_km or (here is not None and there is not None and distance_km(here, there) >= min_km)


def too_close(topology: Topology, sites: Sequence[str], min_km: float) -> str:
    """Describe two of ``sites`` that are known to be less than ``min_km`` apart, or return ""."""
    located = {site: place for site in sites if (place := topology.place(site))}
    for a, b in combinations(located, 2):
        if (km := distance_km(located[a], located[b])) < min_km:
            return f"{a} and {b} are {math.floor(km):,} km apart"
    return ""


def check_locations(topology: Topology, sites: Sequence[str], min_km: float) -> None:
    """Raise ``ConfigError`` if ``min_km`` applies, and the location of one of ``sites`` is unknown."""
    if min_km and (unknown := [site for site in sites if topology.place(site) is None]):
        named = unknown[0] + (f" and {len(unknown) - 1} more" if unknown[1:] else "")
        raise ConfigError(
            f"--min-distance {min_km:g}: the table has no location for {named} (docs/reference/input-formats.md)"
        )


def fibre_floor_ms(a: Location, b: Location) -> float:
    """The shortest possible round trip through fibre laid along the great circle."""
    return 2 * distance_km(a, b) / FIBRE_KM_PER_MS


class Detour(msgspec.Struct, frozen=True):
    """A triangle inequality violation: the route through ``via`` is faster than the direct link."""

    source: str
    via: str
    destination: str
    direct_ms: float
    indirect_ms: float

    @property
    def excess(self) -> float:
        """The relative slowdown of the direct link; 0.1 means 10 % slower."""
        return self.direct_ms / self.indirect_ms - 1 if self.indirect_ms > 0 else math.inf


def triangle_violations(topology: Topology, tolerance: float = 0.01) -> list[Detour]:
    """List the ordered pairs whose RTT exceeds 1 + ``tolerance`` times that of the best two-hop route, worst first."""
    rtt = topology.rtt_ms
    sites = topology.sites
    found = []
    for a, row in enumerate(rtt):
        for b, direct in enumerate(row):
            routes = [(row[via] + rtt[via][b], via) for via in range(len(sites)) if via not in (a, b)]
            routes = [route for route in routes if not math.isnan(route[0])]
            if a == b or math.isnan(direct) or not routes:
                continue
            indirect, via = min(routes)
            if direct > indirect * (1 + tolerance):
                found.append(Detour(sites[a], sites[via], sites[b], direct, indirect))
    return sorted(found, key=lambda d: (-d.excess, d.source, d.destination))
