"""The hardware and the system's settings under which a planned deployment is simulated and saved."""

from typing import Any, NamedTuple

import msgspec

from consensus_bench.inputs.disks.members import MEMBER
from consensus_bench.planner.search import Deployment
from consensus_bench.planner.systems.settings import SystemSettings
from consensus_bench.planner.timeouts import Timeouts
from consensus_bench.scenario.given import merged
from consensus_bench.scenario.profile_tables import resolved
from consensus_bench.simulation.profiles import DEFAULT_PROFILE, Profile, find_profile
from consensus_bench.topology import Topology
from consensus_bench.topology.deployment import matching_sites


class Conditions(NamedTuple):
    """``system`` is None for this project's own protocols."""

    profile: str | Profile = DEFAULT_PROFILE
    system: SystemSettings | None = None
    has_witnesses: bool = True
    """If not, a tie-breaker is a full voter, as in every system."""
    contacts_tie_breakers: bool = True

    @property
    def timeouts(self) -> Timeouts | None:
        if self.system is None:
            return None
        shortest_ms = self.system.election_timeout_ms
        return Timeouts(self.system.heartbeat_ms, (shortest_ms, 2 * shortest_ms))

    def changes(self, topology: Topology, deployment: Deployment) -> dict[str, Any]:
        """Return the keys to merge into the deployment's scenario."""
        profile = find_profile(self.profile)
        if profile.sites:  # it may describe sites that this deployment does not use
            rows = tuple(row for row in profile.sites if matching_sites(topology, row[0], deployment.replicas))
            profile = msgspec.structs.replace(profile, sites=rows or msgspec.UNSET)
        changes: dict[str, Any] = {"profile": resolved(profile)}
        if timeouts := self.timeouts:
            changes["options"] = dict.fromkeys(deployment.protocols, timeouts.options())
        if self.system and (client := self.system.client):
            changes |= {"client_timeout_ms": client.timeout_ms, "drop_after_ms": client.drop_after_ms}
        if deployment.witnesses and not self.has_witnesses:
            changes = merged(changes, self._tie_breakers(deployment))
        if self.system and self.system.protocol:  # only CockroachDB has them
            changes["preferred_leaders"] = []
        return changes

    def _tie_breakers(self, deployment: Deployment) -> dict[str, Any]:
        """Return the keys that make the witnesses full voters. Clients avoid the sites that a scenario names so."""
        if self.contacts_tie_breakers:
            return {"witnesses": []}
        return {"options": {protocol: {"witnesses": []} for protocol in deployment.protocols}}


def slowest_member(profile: Profile) -> tuple[str, Profile]:
    """Give all replicas the disk of a measured cluster's slowest member, and name it. Any of them may get that disk."""
    members = dict.fromkeys(name for name, _, _ in profile.sites or () if name.startswith(MEMBER))
    if not members:
        return "", profile
    slowest = max(members, key=lambda name: profile.at(name).fsync_ms)
    others = tuple(row for row in profile.sites or () if row[0] not in members)
    return slowest.removeprefix(MEMBER), msgspec.structs.replace(profile.at(slowest), sites=others or msgspec.UNSET)
