"""Chooses the replica sites when a study varies the number of replicas."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import cycle, islice
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.scenario.resolve import default_sites
from consensus_bench.scenario.scenario import DEFAULT_SITES, MIN_REPLICAS
from consensus_bench.topology import Topology
from consensus_bench.topology.deployment import resolve_sites
from consensus_bench.topology.matrix import split_zone

FURTHER_SITES: Final = ("eu-central-1", "us-east-2", "ap-south-1", "us-west-1")
"""The sites of replicas six to nine. The first five are at ``DEFAULT_SITES``."""
MAX_REPLICAS: Final = 99


def sites_for(count: object, topology: Topology, given: Sequence[str]) -> list[str]:
    """Return the first ``count`` of the ``given`` or default sites.

    If there are too few, add replicas in further availability zones, round-robin over the regions.
    """
    if type(count) is not int or not MIN_REPLICAS <= count <= MAX_REPLICAS:
        raise ConfigError(f"vary replicas: {count} is not a whole number between {MIN_REPLICAS} and {MAX_REPLICAS}")
    sites = resolve_sites(topology, given)[0] if given else default_sites(topology)
    if not given and sites == DEFAULT_SITES:
        sites += tuple(site for site in FURTHER_SITES if site in topology.sites)
    regions = dict.fromkeys(site if site in topology.sites else split_zone(site)[0] for site in sites)
    return [*sites[:count], *islice(cycle(regions), max(0, count - len(sites)))]
