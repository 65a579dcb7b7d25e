"""Names the sites in faults and in the texts that a run folder stores. Only a place that holds sites is renamed."""

import re
from collections.abc import Callable, Iterable

from msgspec.structs import replace

from consensus_bench.measure.metrics.outage_causes import SITES_OF_CAUSE
from consensus_bench.simulation.faults.kinds import ChangeMembers, Fault, HandOver

type Named = Callable[[str], str]
"""Gives the reader's name for one site, and returns any other word unchanged."""


def named_target(target: str, named: Named) -> str:
    """Rename the sites of a fault's target, such as "a,b | c"."""
    if named(target) != target:  # the name of one site may contain a separator
        return named(target)
    return "".join(map(named, re.split(r"( ?[,|>] ?| and | or )", target)))


def named_fault(fault: Fault, named: Named) -> Fault:
    """Return a copy for display, with its sites renamed."""
    if isinstance(fault, ChangeMembers):
        fault = replace(fault, members="+".join(map(named, fault.sites())))
    if isinstance(fault, HandOver):
        fault = replace(fault, to=named(fault.to))
    return replace(fault, target=named_target(fault.target, named))


def named_cause(cause: str, named: Named) -> str:
    """Rename the sites in a cell of the column ``cause``."""
    return SITES_OF_CAUSE.sub(lambda sites: named_target(sites[0], named), cause)


def named_bottleneck(bottleneck: str, named: Named) -> str:
    """Rename the site in a cell of the column ``bottleneck``."""
    resource, at, site = bottleneck.partition(" at ")
    return resource + at + named(site)


def named_choice(choice: str, sites: Iterable[str], named: Named) -> str:
    """Rename the site with which a manifest's ``leader_choice`` begins."""
    leader = max((site for site in sites if choice.startswith(f"{site} ")), key=len, default="")
    return named(leader) + choice.removeprefix(leader)
