"""Adds witnesses and learners to the sets of regions that the placement search ranks."""

import math
from collections.abc import Sequence
from itertools import combinations
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from consensus_bench.topology.closed_forms import majority
from consensus_bench.topology.matrix import Topology

_QUICK_SETS: Final = 300_000
"""If trying a learner in every region exceeds this many sets, only the regions nearest to the users are tried."""


class RoleSites(NamedTuple):
    """The regions of the witnesses and of the learners. The search replaces each None by one of ``choices``.

    A region has replicas of one role only. Witnesses count towards the size of a cluster, and learners are added to it.
    """

    witnesses: tuple[str | None, ...] = ()
    learners: tuple[str | None, ...] = ()
    choices: tuple[str, ...] = ()

    @property
    def named(self) -> list[str]:
        """The regions that the user has fixed."""
        return [site for site in (*self.witnesses, *self.learners) if site is not None]

    def per_region(self, size: int, allowed: int) -> int:
        """Return the most voters in one region. With a witness, a majority must survive the loss of any region."""
        return min(allowed, size - majority(size)) if self.witnesses else allowed

    def tried(self, topology: Topology, users: Sequence[str], count: int) -> tuple[list[list[str]], int]:
        """Return the regions to try for a witness and for a learner, and a bound on the number of resulting sets.

        ``count`` is the number of sets of full voters.
        """
        free = [site for site in self.choices if site not in self.named]
        count *= math.comb(len(free), self.witnesses.count(None))
        learners = self.learners.count(None)
        by_distance = [sorted(free, key=lambda site: (site != user, topology.rtt(user, site))) for user in users]
        nearest = list(dict.fromkeys(site for rank in zip(*by_distance, strict=True) for site in rank))
        while len(nearest) > max(len(users), learners) and count * math.comb(len(nearest), learners) > _QUICK_SETS:
            nearest.pop()
        return [free, nearest], count * math.comb(len(nearest), learners)

    def added_to(self, sets: NDArray[np.intp], topology: Topology, tried: Sequence[Sequence[str]]) -> NDArray[np.intp]:
        """Extend ``sets``, with axes (replica, set), by each placement of the witnesses and then of the learners."""
        for wanted, regions in zip((self.witnesses, self.learners), tried, strict=True):
            if not wanted:
                continue
            extended = [np.empty((len(sets) + len(wanted), 0), dtype=np.intp)]
            for chosen in combinations(regions, wanted.count(None)):
                places = np.array([topology.index(site) for site in (*filter(None, wanted), *chosen)])
                apart = sets[:, ~np.isin(sets, places).any(axis=0)]
                extended.append(np.vstack([apart, np.repeat(places[:, None], apart.shape[1], axis=1)]))
            sets = np.hstack(extended)
        return sets


NO_ROLES: Final = RoleSites()
