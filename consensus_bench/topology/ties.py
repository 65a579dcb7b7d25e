"""Chooses among equally near replicas, such as the zones of one region, for the simulator and the closed forms.

The choice starts from the initial leader, so moving the leader between equal zones only renames the replicas. It never
depends on the order in which the sites are listed.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from consensus_bench.topology.matrix import split_zone


class Sites(NamedTuple):
    """A deployment. ``replicas`` and ``clients`` are indices into ``names`` and ``delay_ns``."""

    names: Sequence[str]
    delay_ns: Sequence[Sequence[int] | Mapping[int, int]]
    replicas: Sequence[int]
    clients: Sequence[int]

    def tie_order(self, leader: int | None) -> tuple[int, ...]:
        """Return the replica numbers with ``leader`` first, and the others by name."""
        numbers = range(len(self.replicas))
        return tuple(sorted(numbers, key=lambda replica: (replica != leader, self.names[self.replicas[replica]])))

    def distance_ns(self, client: int, replica: int) -> int:
        """Return the RTT from a site to the replica with this number, or -1 if it is the local one."""
        place = self.replicas[replica]
        return -1 if place == client else self.delay_ns[client][place] + self.delay_ns[place][client]

    def nearest(self, client: int, order: Sequence[int]) -> list[int]:
        """Return those of the replica numbers ``order`` that are nearest to a site."""
        least_ns = min(self.distance_ns(client, replica) for replica in order)
        return [replica for replica in order if self.distance_ns(client, replica) == least_ns]

    def entry(self, client: int, order: Sequence[int]) -> int:
        """Return the replica at which a client site enters. ``order`` is the ``tie_order`` of those that serve.

        The zones of one client region take the nearest replicas in turn.
        """
        nearest = self.nearest(client, order)
        if len(nearest) == 1:
            return nearest[0]

        zones = [site for site in self.clients if self._region(site) == self._region(client)]
        earlier = [site for site in zones if self.names[site] < self.names[client]]
        turn = sum(self.nearest(site, order) == nearest for site in earlier)
        return nearest[turn % len(nearest)]

    def entries(self, leader: int) -> list[int]:
        """Return the site at which each client site enters, given the leader's site, if all replicas serve."""
        order = self.tie_order(self.replicas.index(leader))
        return [self.replicas[self.entry(client, order)] for client in self.clients]

    def _region(self, site: int) -> str:
        return split_zone(self.names[site])[0]
