"""Resolves the city and region names in fault specifications to sites of the topology."""

import re
from collections.abc import Sequence
from typing import Any

import msgspec

from consensus_bench.simulation.faults.kinds import ChangeMembers, Fault, HandOver
from consensus_bench.simulation.faults.targets import sites_at, target_name
from consensus_bench.topology.deployment import matching_sites
from consensus_bench.topology.matrix import Topology, split_zone


def resolve_site_names(faults: Sequence[Fault], topology: Topology) -> tuple[Any, ...]:
    """Replace city names in ``faults`` with the topology's site names.

    A name that matches several zones becomes the region's name in a fault's ``target``, the list of those zones in
    the ``members`` of a membership change, and the first zone in the ``to`` of a leadership transfer.
    """
    return tuple(_with_site_names(fault, topology) for fault in faults)


def _with_site_names(fault: Fault, topology: Topology) -> Fault:
    changes = {"target": _resolve_target(fault.target, topology)}
    if isinstance(fault, ChangeMembers):
        changes["members"] = _resolve_members(fault.members, topology)
    if isinstance(fault, HandOver):
        sites = matching_sites(topology, fault.to, topology.sites)
        changes["to"] = sites[0] if sites else fault.to
    return msgspec.structs.replace(fault, **changes)


def _resolve_target(target: str, topology: Topology) -> str:
    """Resolve each name in ``target``. The names are spelled so that parsing the result cannot split them."""

    def resolve(match: re.Match[str]) -> str:
        name = match[0]
        sites = matching_sites(topology, name, topology.sites)
        if not sites or len(sites_at(name, topology.sites)) > len(sites):  # a region whose zones are shared
            return name
        resolved = sites[0] if len(sites) == 1 else split_zone(sites[0])[0]
        return target_name(resolved)

    for site in topology.sites:
        region = split_zone(site)[0]
        target = target.replace(region, target_name(region))
    return re.sub("[^,|>]+", resolve, target)


def _resolve_members(members: str, topology: Topology) -> str:
    """Replace each name in ``members`` with all the sites that it matches."""

    def resolve(match: re.Match[str]) -> str:
        name = match[0]
        sites = matching_sites(topology, name, topology.sites)
        return "+".join(sites) or name

    return re.sub("[^+]+", resolve, members)
