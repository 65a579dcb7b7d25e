"""Where a client retries: at the next nearest replica, drawn among equals. Simulated and live clients share this rule.

The draw does not know which replicas have crashed, just as a real client does not notice a silent host.
"""

from collections.abc import Sequence
from itertools import groupby

from consensus_bench.simulation.randomness import plain_stream
from consensus_bench.simulation.world_state import Settings


class Retries:
    """The draws of one client site."""

    def __init__(self, settings: Settings, site: int) -> None:
        geography = settings.geography
        sites = geography.sites()
        rerouted = dict(settings.reroute).get(site)
        replicas = range(len(geography.replicas))
        self._ranks = [(r == rerouted, sites.distance_ns(geography.clients[site], r)) for r in replicas]
        self._has_ties = bool(geography.tie_order) and len(set(self._ranks)) < len(replicas)
        self._random = plain_stream(settings.seed, "retries", site)

    def own_order(self, contacts: Sequence[int]) -> tuple[int, ...]:
        """Return ``contacts`` in the order in which one session falls back on them. The first stays first."""
        return (contacts[0], *self._drawn(contacts[1:]))

    def after(self, contacts: Sequence[int], current: int) -> list[int]:
        """Return the indices of a request's next attempts: each of ``contacts`` once, and ``current`` last."""
        ahead = [contacts.index(replica) for replica in self._drawn(contacts[current + 1 :])]
        return [*ahead, *range(current + 1)]

    def _drawn(self, replicas: Sequence[int]) -> Sequence[int]:
        if not self._has_ties:
            return replicas
        drawn = []
        for _, group in groupby(replicas, self._ranks.__getitem__):
            equals = list(group)
            drawn += self._random.sample(equals, len(equals))
        return drawn
