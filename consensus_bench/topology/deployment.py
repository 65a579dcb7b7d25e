"""Parses lists of replica and client sites, such as ``us-east-1:2,Frankfurt``.

A site is identified by its name in the matrix or by its city. ``us-east-1:2``, ``us-east-1*2`` or a repeated name
places two replicas in separate availability zones, which become the sites ``us-east-1a`` and ``us-east-1b``.
"""

import math
import re
from collections.abc import Iterable, Sequence
from itertools import groupby
from string import ascii_lowercase
from typing import Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.topology.matrix import Topology, folded, names_in, split_zone, zone_name

MAX_ZONES: Final = len(ascii_lowercase)
_COUNTED: Final = re.compile(r"(.+?)\s*[:*×]\s*(\d+)")


class _SiteRequest(NamedTuple):
    """The requested site of a replica or client group.

    ``region`` lists the topology's sites that match the name. ``zone`` is empty if any zone is acceptable.
    """

    region: tuple[str, ...]
    zone: str = ""


def resolve_sites(
    topology: Topology, replicas: Iterable[str], client_sites: Iterable[str] = ()
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Resolve the replica and client sites to unique names that ``Topology.select`` accepts.

    A region with several replicas or client groups is divided into zones. Clients prefer zones that have a replica.
    """
    replica_places = _parse_entries(topology, replicas)
    client_places = _parse_entries(topology, client_sites)
    divided = _divided_regions(replica_places) | _divided_regions(client_places)

    replica_names = _unique_names(topology, replica_places, divided, occupied=())
    client_names = _unique_names(topology, client_places, divided, occupied=replica_names)
    return replica_names, client_names


def _parse_entries(topology: Topology, entries: Iterable[str]) -> list[_SiteRequest]:
    return [place for entry in join_names(topology, entries) for place in _parse_entry(topology, entry)]


def _divided_regions(places: Sequence[_SiteRequest]) -> set[tuple[str, ...]]:
    """Return the regions that are requested with a zone, or more than once."""
    return {place.region for place in places if place.zone or places.count(place) > 1}


def _unique_names(
    topology: Topology, places: Sequence[_SiteRequest], divided: set[tuple[str, ...]], occupied: Sequence[str]
) -> tuple[str, ...]:
    """Name the site of each request. A request that needs a zone gets a free one, preferably an ``occupied`` one."""
    requested_zones = {place.zone for place in places}
    names: list[str] = []
    for region, zone in places:
        if zone:
            name = zone
        elif region in divided or len(region) > 1:
            zones = _zones(topology, region, occupied=occupied)
            free = [each for each in zones if each not in requested_zones and each not in names]
            if not free:
                raise ConfigError(f"site '{region[0]}': the count exceeds the number of zones ({len(zones)})")
            name = free[0]
        else:
            name = region[0]

        if name in names:
            raise ConfigError(f"site '{name}' is named twice")
        names.append(name)
    return tuple(names)


def join_names(topology: Topology, words: Iterable[str]) -> list[str]:
    """Rejoin site names that contain a comma, such as "Portland, OR=5", after a flag was split at commas."""
    remaining = list(words)
    commas = {folded(site): site.count(",") for site in topology.sites if "," in site}

    def is_one_site(parts: Sequence[str]) -> bool:
        whole = ", ".join(parts)
        bare = re.sub(r"(?:[:*]\s*\d+\s*)?(?:=[^,=]*)?$", "", whole)
        keys = {folded(form) for name in (whole, bare) for form in (name, split_zone(name)[0])}
        are_sites = any(all(part in topology.sites for part in names) for names in (parts, bare.split(", ")))
        return not keys.isdisjoint(commas) and not are_sites

    joined = []
    lengths = range(max(commas.values(), default=0) + 1, 1, -1)
    while remaining:
        count = next((count for count in lengths if is_one_site(remaining[:count])), 1)
        joined.append(", ".join(remaining[:count]))
        del remaining[:count]
    return joined


def split_share(entry: str, topology: Topology | None = None) -> tuple[str, float]:
    """Split "Frankfurt=5" into the site and its share of users. The default share is 1.

    An entry that is the whole name of a site of ``topology``, such as "region=east" or "rack=2", is that site.
    """
    name, _, text = (part.strip() for part in entry.rpartition("="))
    if not name.strip("'="):  # a name may begin with "=" or "'="
        return entry.strip(), 1.0
    names_with_equals = _names_with_equals(topology) if topology else set()
    if _equals_key(entry) in names_with_equals:
        return entry.strip(), 1.0

    try:
        share = float(text)
    except ValueError:
        if names_with_equals or name.lstrip("'").startswith("="):  # a formula may contain another "="
            return entry.strip(), 1.0
        share = math.nan
    if not 0 < share < math.inf:
        raise ConfigError(f"{entry}: the share must be a number above 0, as in {name}=5")
    return name, share


def _equals_key(name: str) -> tuple[str, ...]:
    """Like ``folded``, but "East US=2" differs from "East US 2"."""
    return tuple(map(folded, name.split("=")))


def _names_with_equals(topology: Topology) -> set[tuple[str, ...]]:
    """The keys of the sites whose names contain "=", of their regions, and of the parts of their names."""
    sites = [site for site in topology.sites if "=" in site]
    return {_equals_key(name) for site in sites for name in (site, split_zone(site)[0], *names_in(site))}


def share_entry(topology: Topology, site: str, share: float | None, digits: int = 15) -> str:
    """Write a resolved site with its share, if any, so that ``split_share`` and ``saved_share`` both return them."""
    if share is None and saved_share(site) == (site, 1):
        return site
    number = "1" if share is None else f"{share:.{digits}g}"
    taken = _names_with_equals(topology)
    while _equals_key(f"{site}={number}") in taken:  # "rack=2" may be another site
        number = f"0{number}"
    return f"{site}={number}"


def saved_share(entry: str) -> tuple[str, float]:
    """Split an entry of ``share_entry``, which needs no topology."""
    try:
        return split_share(entry)
    except ConfigError:
        return entry, 1.0


def abbreviate_zones(sites: Sequence[str]) -> list[str]:
    """Abbreviate consecutive zones: us-east-1a and us-east-1b become ``us-east-1:2``.

    Names that are not clearly cloud zones, such as "node-a", are not abbreviated.
    """
    short: list[str] = []
    for region, group in groupby(sites, lambda site: split_zone(site)[0]):
        zones = list(group)
        first = [zone_name(region, letter) for letter in ascii_lowercase[: len(zones)]]
        short += [f"{region}:{len(zones)}"] if len(zones) > 1 and zones == first and region[-1:].isdigit() else zones
    return short


def one_zone_each(topology: Topology) -> Topology:
    """Keep one zone per region, plus any further zones whose RTTs to the kept zones were measured, not assumed."""
    return topology.submatrix(distinct_sites(topology))


def distinct_sites(topology: Topology) -> list[str]:
    """The sites of ``one_zone_each``."""
    assumed = {frozenset(pair) for pair in topology.inferred}
    kept: list[str] = []
    by_region: dict[str, list[str]] = {}
    for site in topology.sites:
        zones = by_region.setdefault(split_zone(site)[0], [])
        if not any({site, other} in assumed for other in zones):
            zones.append(site)
            kept.append(site)
    return kept


def matching_sites(topology: Topology, name: str, among: Sequence[str]) -> tuple[str, ...]:
    """Return the sites in ``among`` that match a site, region or city name.

    The result is empty if the name matches several regions or no site at all, such as the fault target "leader".
    """
    if name.strip() in among:
        return (name.strip(),)
    found = topology.matching_sites(name)  # ``find`` would search every built-in matrix for the hint of its error
    regions = {split_zone(site)[0] for site in found}
    return tuple(site for site in found if site in among) if len(regions) == 1 else ()


def _parse_entry(topology: Topology, entry: str) -> list[_SiteRequest]:
    entry = topology.printed_site(entry) or entry
    region, letter = split_zone(entry)
    if letter and (entry in topology.sites or region in topology.sites):
        return [_SiteRequest(topology.find(region), entry)]
    counted = None if entry in topology.sites else _COUNTED.fullmatch(entry)
    name, count = (counted[1], int(counted[2])) if counted else (entry, 1)
    if not 1 <= count <= MAX_ZONES:
        raise ConfigError(f"site '{entry}': a region holds 1 to {MAX_ZONES} replicas")
    return [_SiteRequest(topology.find(name))] * count


def _zones(topology: Topology, region: tuple[str, ...], occupied: Sequence[str]) -> list[str]:
    """List a region's zones, occupied ones first. If the matrix has no zones, generate one per letter."""
    names = list(region) if len(region) > 1 else [zone_name(region[0], letter) for letter in ascii_lowercase]
    own = [name for name in names if name in region or name not in topology.sites]
    return sorted(own, key=lambda name: name not in occupied)
