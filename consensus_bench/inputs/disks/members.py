"""Assigns the members of a measured cluster to the replicas of a scenario."""

import re
from collections.abc import Collection, Sequence
from typing import Final

from consensus_bench.contract import ConfigError
from consensus_bench.files.shell import quoted
from consensus_bench.topology.deployment import matching_sites
from consensus_bench.topology.matrix import Topology

MEMBER: Final = "member:"
"""In ``profile.sites``, this starts the name of a member whose site is not known."""


def assigned(members: Collection[str], topology: Topology, replicas: Sequence[str], file: str) -> dict[str, str]:
    """Map each member to a replica: one that its labels name, or else the next in order."""
    ordered = sorted(members, key=_natural_order)
    if len(members) != len(replicas):
        raise ConfigError(f"{file}: there are {len(replicas)} replicas, but it {several_disks(ordered, file)}")
    named = {member: _named_replicas(member, topology, replicas) for member in ordered}
    found: dict[str, str] = {}
    for member in sorted(ordered, key=lambda member: len(named[member])):
        free = [replica for replica in (*named[member], *replicas) if replica not in found.values()]
        found[member] = free[0]
    return {member: found[member] for member in ordered}


def several_disks(members: Sequence[str], file: str) -> str:
    """The end of an error message that lists ``members`` and says how to choose among them."""
    for_all = quoted(f"{file}#{members[0]}")
    for_site = quoted(f"profile.sites.SITE={file}#{members[-1]}")
    return (
        f"has the different disks of {len(members)} members ({', '.join(members)}); choose one for all replicas with "
        f"--profile {for_all}, and for a site with --set {for_site}"
    )


def _natural_order(name: str) -> list[str]:
    return [part.zfill(20) if part.isdecimal() else part for part in re.split(r"(\d+)", name)]


def _named_replicas(member: str, topology: Topology, replicas: Sequence[str]) -> Sequence[str]:
    """The fewest replicas that a label of ``member`` or a part of its host name matches, or else all."""
    names = [name for name in re.split(r"[/:.]", member) if len(name) > 2 and not name.isdecimal()]
    return min(filter(None, (matching_sites(topology, name, replicas) for name in names)), key=len, default=replicas)
