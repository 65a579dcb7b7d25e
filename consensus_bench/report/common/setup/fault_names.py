"""Describes faults and admin commands in English, for captions."""

from collections.abc import Mapping, Sequence
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.contract.text import joined
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.report.common.places import Places
from consensus_bench.report.common.site_names import (
    Named,
    named_fault,
)
from consensus_bench.simulation.faults.kinds import LinkFault
from consensus_bench.simulation.faults.parsing import parse_fault
from consensus_bench.simulation.faults.targets import (
    CLIENTS,
    REPLICAS,
    REST,
    Selector,
    parse_links,
    parse_selector,
    sites_at,
)

ROLES: Final = {
    "leader": "the leader",
    "follower": "a follower",
    "followers": "every follower",
    "minority": "a minority of the replicas",
    "majority": "a majority of the replicas",
    "all": "every replica",
    REST: "all other sites",
    REPLICAS: "the other replicas",
    CLIENTS: "the clients",
}
"""Descriptions of the targets that are not site names."""
_WITHOUT_LEADER: Final = ROLES | {
    "leader": "a replica",
    "follower": "a random replica",
    "followers": "every replica but one",
}
LEADER: Final = {
    "deaf-leader": "the leader cannot receive from other replicas",
    "mute-leader": "the leader cannot send to other replicas",
}
"""Fault presets that have their own description."""


def fault_heading(name: str, manifest: Manifest, has_leader: bool) -> str:
    """Describe a fault with cities, and with a capital unless it begins with the name of a site."""
    named = Places(manifest).with_code
    text = describe_fault(name, manifest.sites, has_leader, named)
    masked = describe_fault(name, named=lambda word: "?" if sites_at(word, manifest.sites) else word)
    return text if masked.startswith("?") else text[:1].upper() + text[1:]


def describe_fault(name: str, sites: Sequence[str] = (), has_leader: bool = True, named: Named = str) -> str:
    """Describe the fault spec or preset ``name``, given the replicas' ``sites``. An unknown name is returned as is."""
    roles = ROLES if has_leader else _WITHOUT_LEADER
    if name in LEADER:
        return LEADER[name].replace(ROLES["leader"], roles["leader"])
    try:
        fault = parse_fault(name)
        if isinstance(fault, LinkFault):
            target = _links(fault.target, roles, named)
        else:
            target = _replicas(fault.target, sites, roles, named)
        description = named_fault(fault, named).caption(target)
    except ConfigError:
        return name
    times = {"at": "at {}", "when": "when {}", "after": "{} later", "every": "every {}", "duration": "for {}"}
    timing = [template.format(getattr(fault, key)) for key, template in times.items() if getattr(fault, key)]
    if fault.times:
        timing.append(f"{fault.times} times")
    return f"{description or name} ({', '.join(timing)})" if description and timing else description or name


def _replicas(target: str, sites: Sequence[str], roles: Mapping[str, str], named: Named) -> str:
    """Describe the target of a replica fault."""
    selector = parse_selector(target)
    if selector.role != "sites":
        return _describe(selector, roles, named)
    article = "every" if sum(len(sites_at(site, sites)) for site in selector.sites) > 1 else "the"
    return f"{article} replica in {_describe(selector, roles, named)}"


def _links(target: str, roles: Mapping[str, str], named: Named) -> str:
    """Describe the target of a link fault."""
    links = parse_links(target)
    if links.sides[0].role == "all":
        return "between all sites"
    sides = [_describe(side, roles, named, " + ") for side in links.sides]
    return f"from {sides[0]} to {sides[1]}" if links.one_way else f"between {joined(sides)}"


def _describe(selector: Selector, roles: Mapping[str, str], named: Named, between: str = "") -> str:
    """Describe a target. ``between`` replaces the usual separators in a list of sites."""
    if selector.role == "sites":
        names = [*map(named, selector.sites)]
        return between.join(names) if between else joined(names)
    if selector.role == "any":
        return "one replica" if selector.many == 1 else f"a group of {selector.many} replicas"
    return roles[selector.role]
