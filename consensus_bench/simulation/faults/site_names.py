"""Resolves the city and region names in fault specifications to sites of the topology."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

import msgspec

from consensus_bench.simulation.faults.kinds import ChangeMembers, Fault, HandOver
from consensus_bench.topology.deployment import matching_sites
from consensus_bench.topology.matrix import Topology, split_zone


def resolve_site_names(faults: Sequence[Fault], topology: Topology) -> tuple[Any, ...]:
    """Replace city names in ``faults`` with the topology's site names.

    A name that matches several zones becomes the region's name in a fault's ``target``, the list of those zones in
    the ``members`` of a membership change, and the first zone in the ``to`` of a leadership transfer.
    """

    def resolve_all(text: str, separators: str, expand_zones: bool = False) -> str:
        def resolve_one(match: re.Match[str]) -> str:
            matches = matching_sites(topology, match[0], topology.sites)
            if len(matches) > 1 and not expand_zones:
                matches = (split_zone(matches[0])[0],)
            return separators[0].join(site if expand_zones else site.replace(",", "") for site in matches) or match[0]

        if not expand_zones:  # in a target, commas separate sites
            for site in topology.sites:
                region = split_zone(site)[0]
                text = text.replace(region, region.replace(",", ""))
        return re.sub(f"[^{separators}]+", resolve_one, text)

    def renamed(fault: Fault) -> Fault:
        changes = {"target": resolve_all(fault.target, ",|>")}
        if isinstance(fault, ChangeMembers):
            changes["members"] = resolve_all(fault.members, "+", expand_zones=True)
        if isinstance(fault, HandOver):
            changes["to"] = next(iter(matching_sites(topology, fault.to, topology.sites)), fault.to)
        return msgspec.structs.replace(fault, **changes)

    return tuple(map(renamed, faults))
