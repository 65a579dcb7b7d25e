"""Names the sites of a run by their cities."""

import math
import re
from collections.abc import Iterable, Sequence

from consensus_bench.contract import ConfigError
from consensus_bench.folder.typed_manifest import Manifest, RecordedTopology
from consensus_bench.inputs.latency.loading import known_location, known_locations
from consensus_bench.topology.matrix import Topology, names_in, place_words, split_zone


def _has_several_names(site: str) -> bool:
    """Whether ``site`` already includes its city, as in "Frankfurt (eu-central-1)"."""
    return len(names_in(site)) > 1


def _city(site: str, place: str) -> str:
    """Return the city of ``place``. A compound name is shortened only if it includes its city or a known region."""
    if place == site:
        return site
    if not _has_several_names(site):
        return re.sub(r" \(.*\)$", "", place)
    first = names_in(site)[0]
    return first if known_location(site) or place_words(first) & place_words(place) else site


def _cloud_cities(sites: Iterable[str]) -> dict[str, str]:
    known = known_locations()
    regions = (split_zone(site)[0] for site in sites)
    return {region: _city(region, known[region].name) for region in regions if region in known}


class Places:
    """Maps the sites in a run's manifest to city names, and any cloud regions among ``others``."""

    def __init__(self, manifest: Manifest, others: Iterable[str] = ()) -> None:
        cities = _cloud_cities(others) if others else {}
        for site, location in manifest.topology.sites.items():
            # An availability zone is stored under its region: us-east-1a under us-east-1.
            name = site if location.place == site else split_zone(site)[0]
            cities[name] = _city(name, location.place)
        known = list(cities.values())
        self.cities = {site: city if known.count(city) == 1 else site for site, city in cities.items()}

    def city(self, site: str) -> str:
        """Return the city and any zone letter, or the site's name if the city is unknown or has several regions."""
        region, zone = split_zone(site)
        city = self.cities.get(region, region)
        return self.cities.get(site, site if city == region else f"{city} {zone}".rstrip())

    def both(self, site: str, between: str = " ") -> str:
        """Return the city followed by the site's name, as in "Dublin eu-west-1"."""
        region = split_zone(site)[0]
        city = self.cities.get(site, self.city(region))
        return site if city in (site, region) or _has_several_names(site) else f"{city}{between}{site}"

    def with_code(self, site: str) -> str:
        """Return the city with the site's name in parentheses, as in "Dublin (eu-west-1)"."""
        return site if self.city(site) == site or _has_several_names(site) else f"{self.city(site)} ({site})"


def client_site(name: str, sites: Sequence[str], recorded: RecordedTopology) -> str:
    """Return the one of ``sites`` that ``--site`` stands for. As in other commands, its ``name`` may be a city."""
    city = Places(Manifest(topology=recorded), sites).city
    found = [site for site in sites if name.casefold() in (site.casefold(), city(site).casefold())]
    found = found or located(recorded, sites).matching_sites(name)
    if len(found) != 1:
        problem = "matches several sites" if found else "no run has clients there"
        raise ConfigError(f"--site {name}: {problem}; choose from {', '.join(map(city, found or sites))}")
    return found[0]


def located(recorded: RecordedTopology, sites: Sequence[str]) -> Topology:
    """Return ``sites`` with their locations, and with their round-trip times if these are recorded."""
    known = {*recorded.rtt_ms.sites}
    rtt_ms = tuple(tuple(recorded.rtt(a, b) if {a, b} <= known else math.nan for b in sites) for a in sites)
    locations = (recorded.location(site) if site in recorded.sites else known_location(site) for site in sites)
    return Topology(
        name=recorded.name, sites=tuple(sites), columns=("rtt",), values=(rtt_ms,), source=recorded.source,
        date=recorded.date, licence=recorded.licence, statistic=recorded.statistic, locations=tuple(locations),
    )  # fmt: skip
