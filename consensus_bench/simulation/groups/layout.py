"""Where each group runs, which machine should lead it, and which keys it owns."""

from typing import Any, Final, Literal

from consensus_bench.contract import ConfigError
from consensus_bench.simulation.network import Geography
from consensus_bench.topology.matrix import split_zone

GROUP_OPTIONS: Final[dict[str, tuple[Any, Any]]] = {
    "groups": (int, 25),
    "leaders": (Literal["spread", "one-site", "home"], "spread"),
    "group_size": (int, 0),
    "survive": (Literal["region", "zone"], "region"),
    "coalesce": (bool, False),
}
"""The type and default of each option that groups add to a protocol."""
_MASK: Final = (1 << 64) - 1


def _mixed(key: int) -> int:
    """The finalizer of SplitMix64. A plain multiplication would leave evenly spaced keys in a few groups."""
    key = (key + 0x9E3779B97F4A7C15) & _MASK
    key = (key ^ key >> 30) * 0xBF58476D1CE4E5B9 & _MASK
    key = (key ^ key >> 27) * 0x94D049BB133111EB & _MASK
    return key ^ key >> 31


class Layout:
    """The placement that ``options`` describe. It is the same for every seed.

    ``members`` lists the machines of each group in ascending order, and ``homes`` the machine that should lead it.
    The ``reference`` group stands for the cluster wherever one leader is meant, as in the fault target ``leader``.
    Machines take turns in the geography's ``tie_order``, so the order in which the sites are listed has no effect.
    """

    def __init__(self, geography: Geography, options: Any, first_leader: int | None) -> None:
        self.count: int = options.groups
        self.returns_home: bool = options.groups > 1 or options.leaders != "spread"
        """Whether each home is its group's preferred leader. One "spread" group is the plain protocol."""
        self._geography = geography
        self._sites = len(geography.clients)
        self._by_home: bool = options.leaders == "home"
        self._regions = [split_zone(geography.places[place])[0] for place in geography.replicas]
        self.machines = machines = len(geography.replicas)
        self._ring = geography.tie_order or tuple(range(machines))
        first = self._ring[0] if first_leader is None else first_leader
        if self._by_home and self.count < self._sites:
            raise ConfigError(
                f"groups = {self.count}: leaders = home needs a group for each of the {self._sites} client sites"
            )
        if self._by_home:
            self.homes = [self._near(group % self._sites, group // self._sites) for group in range(self.count)]
        elif options.leaders == "spread":
            self.homes = [self._after(first, group) for group in range(self.count)]
        else:
            self.homes = [first] * self.count
        self._followed = [0] * machines
        self.members = [self._choose(home, options.group_size or machines, options.survive) for home in self.homes]
        self.reference = self.homes.index(first) if first in self.homes else 0

    def _after(self, machine: int, steps: int) -> int:
        """Return the machine that comes ``steps`` turns after another."""
        return self._ring[(self._ring.index(machine) + steps) % len(self._ring)]

    def _near(self, site: int, turn: int) -> int:
        """Return the machine at a client site or, if it has none, those of the nearest region in turn."""
        geography = self._geography
        contacts = geography.contacts(site)
        if geography.replicas[contacts[0]] == geography.clients[site]:
            return contacts[0]
        near = [machine for machine in contacts if self._regions[machine] == self._regions[contacts[0]]]
        return near[turn % len(near)]

    def _choose(self, home: int, size: int, survive: str) -> tuple[int, ...]:
        """Add the nearest machines, the least loaded first. To survive a region, prefer regions with fewer members."""
        delay_ns = self._geography.one_way_ns
        places = self._geography.replicas
        if size == len(places):
            return tuple(range(size))
        chosen = [home]
        while len(chosen) < size:
            regions = [self._regions[machine] for machine in chosen] if survive == "region" else []
            ranks = []
            for step in range(1, len(places)):
                machine = self._after(home, step)
                if machine not in chosen:
                    rtt_ns = delay_ns[places[home]][places[machine]] + delay_ns[places[machine]][places[home]]
                    ranks.append((regions.count(self._regions[machine]), rtt_ns, self._followed[machine], step))
            chosen.append(self._after(home, min(ranks)[3]))
            self._followed[chosen[-1]] += 1
        return tuple(sorted(chosen))

    def groups_at(self, site: int) -> list[int]:
        """Return the groups that own the keys whose home is a client site. Each owns about as many of them."""
        return list(range(site, self.count, self._sites) if self._by_home else range(self.count))

    def group_of(self, key: int) -> int:
        """Return the group that owns ``key``. A key's home site is its remainder, as in ``workload.with_locality``."""
        if not self._by_home:
            return _mixed(key) % self.count
        site = key % self._sites
        groups = (self.count - site - 1) // self._sites + 1
        return site + _mixed(key // self._sites) % groups * self._sites
