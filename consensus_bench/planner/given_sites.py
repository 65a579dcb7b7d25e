"""Resolves ``--sites`` and the roles' flags to the one placement that the user has stated."""

from collections import Counter
from collections.abc import Sequence
from typing import Final, NamedTuple

from consensus_bench.contract.errors import ConfigError
from consensus_bench.planner.inputs import chosen_sites, named_zones, regions
from consensus_bench.planner.role_sites import RoleSites
from consensus_bench.planner.search import region_of
from consensus_bench.planner.settings import Planning
from consensus_bench.scenario.flag_values import names
from consensus_bench.scenario.scenario import MIN_REPLICAS
from consensus_bench.topology import Topology
from consensus_bench.topology.closed_forms import majority
from consensus_bench.topology.deployment import join_names

SEARCHING: Final = ("replicas", "candidates", "avoid", "per_region", "min_distance_km")
"""The settings that only bound a search."""


class GivenSites(NamedTuple):
    """The sites of the ``full`` voters, and those of the other ``roles``. A site appears once for each replica."""

    full: list[str]
    roles: RoleSites

    @property
    def voters(self) -> int:
        return len(self.full) + len(self.roles.witnesses)

    @property
    def replicas(self) -> list[str]:
        """The full voters, then the witnesses, then the learners."""
        return [*self.full, *self.roles.named]


def given_sites(topology: Topology, given: Planning) -> GivenSites:
    """Raise ``ConfigError`` unless the flags state a cluster. A role's site may be in ``--sites``, or add to it."""
    listed = regions(topology, "--sites", given.sites or ())
    witnesses = _with_role(topology, "--witnesses", given.witnesses, listed)
    learners = _with_role(topology, "--learners", given.learners, listed)
    if both := next((site for site in witnesses if site in learners), None):
        raise ConfigError(f"{both} cannot have both a witness and a learner: name it in one flag")

    full = [site for site in listed if site not in (*witnesses, *learners)]
    found = GivenSites(full, RoleSites(tuple(witnesses), tuple(learners)))
    if found.voters < MIN_REPLICAS:
        raise ConfigError(f"--sites: too few voters ({found.voters}); tolerating a failure requires {MIN_REPLICAS}")
    if len(full) < majority(found.voters):
        raise ConfigError(f"--witnesses: they must be a minority, but are {len(witnesses)} of {found.voters} voters")
    return found


def check_leader(topology: Topology, flag: str, full: Sequence[str], leader: str) -> None:
    """Raise ``ConfigError`` unless a ``full`` voter of ``flag`` is at the site or in the region ``leader``."""
    if {*topology.find(leader)}.isdisjoint(full):
        choices = ", ".join(dict.fromkeys(full))
        raise ConfigError(f"--leader {leader}: {flag} has no full voter there; choose from {choices}")


def own_zones(topology: Topology, given: Planning, replicas: Sequence[str]) -> list[str]:
    """Return the zones that the user has named for the ``replicas`` of a cluster. The leader's comes first."""
    flags = (given.sites, given.witnesses, given.learners) if given.sites else (given.today,)
    listed = [name for each in flags for name in each or () if not chosen_sites(topology, name)]
    of_leader = named_zones(topology, [given.leader] if given.leader else [])
    of_replicas = named_zones(topology, names("--sites", listed))
    found = list(dict.fromkeys(of_leader + of_replicas))
    if of_leader and Counter(region_of(topology, zone) for zone in found) - Counter(replicas):
        raise ConfigError(f"--leader {given.leader}: no replica is there; choose from {', '.join(of_replicas)}")
    return found


def _with_role(topology: Topology, flag: str, given: Sequence[str], listed: Sequence[str]) -> list[str]:
    """Return a site for each replica that gets the role. A name stands for all the ``listed`` replicas there."""
    found: list[str] = []
    for name in join_names(topology, names(flag, given)) if given else ():
        if chosen_sites(topology, name):
            raise ConfigError(f"{flag} {name} cannot be combined with --sites: name a site, or use --candidates")
        there = [site for site in listed if site in topology.matching_sites(name)]
        found += [site for site in there if site not in found] if there else regions(topology, flag, [name])

    for site in dict.fromkeys(listed):
        if site in found and found.count(site) != listed.count(site):
            raise ConfigError(f"{flag}: all replicas in {site} must have the same role; name no zone or count")
    return found
