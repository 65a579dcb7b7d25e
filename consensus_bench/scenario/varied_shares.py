"""The key ``share.SITE`` of a study, which varies one site's percentage of the users."""

from __future__ import annotations

from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.scenario.resolve import shares_by_site
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.topology import Topology
from consensus_bench.topology.deployment import matching_sites, share_entry

_PREFIX: Final = "share."


def site_of_share(key: str) -> str:
    """Return the site whose share ``key`` varies, or "" for any other key."""
    return key.removeprefix(_PREFIX) if key.startswith(_PREFIX) else ""


def with_share(scenario: Scenario, topology: Topology, key: str, percent: float | str) -> list[str]:
    """Return the client sites with ``percent`` for the site of ``key``. The others keep their proportions."""
    if isinstance(percent, str | bool) or not 0 < percent < 100:
        raise ConfigError(f"vary {key}: {percent} must be a number above 0 and below 100, such as 80 for 80 %")

    shares = shares_by_site(scenario, topology)
    named = matching_sites(topology.submatrix(shares), site_of_share(key), [*shares])
    if not 0 < len(named) < len(shares):
        raise ConfigError(f"vary {key}: name one of several client sites; they are {', '.join(shares)}")

    own = sum(shares[site] for site in named)
    rest = sum(share for site, share in shares.items() if site not in named)
    factors = {site: percent / own if site in named else (100 - percent) / rest for site in shares}
    return [share_entry(topology, site, share * factors[site]) for site, share in shares.items()]
