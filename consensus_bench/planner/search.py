"""Exhaustive search for the best replica and leader placement, using closed-form latencies.

A *deployment* specifies the replicas' regions and, for Multi-Paxos and Raft, the leader. Latencies follow
``closed_forms`` and exclude queueing, jitter and processing overhead. The computation is vectorized with NumPy because
33 regions allow more than a million deployments of five replicas.

Protocols with the same closed-form latency form a *family*: leader-based or leaderless. A client's *entry replica* is
the nearest one whose role lets it take the request (see ``Demand``), or under the route "any" each such voter in turn.
"""

import heapq
import math
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import chain, combinations, combinations_with_replacement
from string import ascii_lowercase
from typing import Final, Literal, NamedTuple, TypeAlias

import msgspec
import numpy as np
from numpy.typing import NDArray

from consensus_bench.contract import ConfigError
from consensus_bench.contract.replica import NS_PER_MS
from consensus_bench.inputs.latency.loading import named_region
from consensus_bench.planner.role_sites import NO_ROLES, RoleSites
from consensus_bench.planner.turns import Turns, equal_shares
from consensus_bench.topology.closed_forms import DEFAULT_ROUTE, Route, epaxos_fast_quorum, majority
from consensus_bench.topology.geography import check_locations, far_enough
from consensus_bench.topology.matrix import Topology, split_zone, zone_name

Numbers: TypeAlias = NDArray[np.float64]
type Places = NDArray[np.intp]
type Flags = NDArray[np.bool_]
Objective: TypeAlias = Literal["mean", "p99", "worst"]
Loss: TypeAlias = Literal["region", "leader"]
ReadMode: TypeAlias = Literal["log", "index", "lease", "quorum", "local"]

_TIE_MS: Final = 1e-7
"""Round trips that differ by less are equal."""
LEADER_BASED: Final = ("multi-paxos", "raft", "raft-etcd", "raft-hashicorp")
"""The leader-based protocols."""
LEADERLESS: Final = ("epaxos",)
MAX_SETS: Final = 5_000_000
"""The maximum number of region sets to search per cluster size. This many take a few minutes and several gigabytes."""
NEAR_TIE: Final = 0.01
"""Deployments whose objective is within this fraction of the best are tied. The one with the fewest replicas ranks
first, and then the one with the lowest latency after a failure."""
SMALL_LOSS: Final = 0.05
_CLEAR_GAIN: Final = 0.1
"""A small loss in the objective is accepted for a clear gain after a failure, or to keep today's deployment."""
_WIDEST_TIE: Final = (1 + SMALL_LOSS) ** 2
"""With both of these losses, a recommended deployment scores at most this many times the best."""
CHUNK: Final = 4_096
"""The number of region sets per batch, chosen so that the arrays fit in the CPU cache."""


class Demand(msgspec.Struct, frozen=True, kw_only=True):
    """The client workload. ``users`` maps each site to its relative request rate."""

    users: dict[str, float]
    reads: float = 0.0
    """The fraction of operations that are reads."""
    read_by: ReadMode = "log"
    """The read path.

    - "log": reads have the latency of writes.
    - "index": the leader confirms its leadership with a majority (ReadIndex).
    - "lease": the leader serves reads locally.
    - "quorum": the replica that the client contacts queries a majority.
    - "local": the entry replica answers from its own state, which may be stale, under every route.

    For a leaderless protocol, "index" and "lease" stand for ``leaderless_read_by``.
    """
    leaderless_read_by: Literal["log", "quorum"] = "log"
    conflict: float = 0.0
    """The fraction of operations that conflict with one in flight and take the EPaxos slow path."""
    route: Route = DEFAULT_ROUTE
    follower_reads: bool = False
    """Whether the contacted replica serves "index" and "lease" reads, after asking the leader for a read index."""
    has_tie_breakers: bool = False
    """Whether the witnesses are full voters, as in a system that lacks that role."""
    witnesses_serve: bool = False
    """Whether clients contact those too."""
    learners_forward: bool = True
    """If not, clients contact a learner only for "local" reads, as they always do under the route "any"."""

    def read_mode(self, has_leader: bool) -> ReadMode:
        """Return the read path of a protocol with or without a leader."""
        needs_leader = self.read_by in ("index", "lease")
        return self.leaderless_read_by if needs_leader and not has_leader else self.read_by


class LatencyLimit(NamedTuple):
    """The highest latency allowed at any client site, for the operations whose ``kind`` is "read" or "write".

    ``percentile`` is a fraction, or None for the mean. An empty ``kind`` or ``protocol`` stands for all.
    """

    protocol: str
    kind: str
    percentile: float | None
    ms: float


class Deployment(msgspec.Struct, frozen=True, kw_only=True):
    """A placement and its client latencies in ms, which are the same for all of ``protocols``.

    ``mean_ms`` averages over all operations, and ``worst_ms`` is the mean at the slowest site, ``worst_site``.

    ``lost`` is the region whose failure raises the objective (see ``Placement``) most. With ``survive="leader"``, only
    one replica fails (the leader, if there is one), and ``lost`` is its region. ``after_ms`` is the objective after
    that failure, or infinity if no majority remains. A surviving leader stays leader, and a failed one is replaced by
    the best remaining replica.

    ``witnesses`` and ``learners`` are among the ``replicas``. ``preferred_leaders`` starts with the leader or, in a
    cluster that already runs, with its best one. Each further entry is the best leader once the earlier ones have
    failed, for as long as a majority remains. ``read_ms`` and ``write_ms`` are means, or None without such operations.
    ``over_limit_ms`` is the most by which a ``LatencyLimit`` is exceeded.
    """

    protocols: tuple[str, ...]
    replicas: tuple[str, ...]
    leader: str | None
    mean_ms: float
    worst_ms: float
    worst_site: str
    p99_ms: float
    per_site_ms: dict[str, float]
    after_ms: float
    lost: str
    witnesses: tuple[str, ...] = ()
    learners: tuple[str, ...] = ()
    preferred_leaders: tuple[str, ...] = ()
    read_ms: float | None = None
    write_ms: float | None = None
    over_limit_ms: float = 0.0

    @property
    def voters(self) -> tuple[str, ...]:
        """The replicas other than the learners."""
        return tuple(site for site in self.replicas if site not in self.learners)

    @property
    def main_protocol(self) -> str:
        """The one that stands for all of ``protocols``. Raft is preferred, because the planned systems run it."""
        return min(self.protocols, key=lambda name: (name == "multi-paxos", name))


class Search(msgspec.Struct, frozen=True):
    """The result of a search. ``considered`` is the number of deployments evaluated.

    ``best`` ranks the top deployments of each protocol family by the objective. ``front`` is each family's Pareto front
    over four metrics: the objective, the objective after a failure, the mean latency and the slowest site's latency.
    Both lists start with the recommended deployment (docs/guide/planning.md). ``by_size`` has each family's best
    deployment of each number of voters that can meet the constraints. ``considered_by_family`` counts the deployments
    of the families in ``best``.
    """

    best: list[Deployment]
    front: list[Deployment]
    considered: int
    by_size: list[Deployment] = []
    considered_by_family: list[tuple[tuple[str, ...], int]] = []

    @property
    def ranked(self) -> int:
        """The number of deployments among which ``best`` was chosen. ``for_protocols`` can leave some out."""
        return sum(count for _, count in self.considered_by_family) or self.considered

    def choices(self, most: int) -> list[Deployment]:
        """Return up to ``most`` deployments from each protocol family's Pareto front, best first.

        Each must beat every earlier choice of its family by more than 10 % on some metric.
        """
        chosen: list[Deployment] = []
        for family in dict.fromkeys(each.protocols for each in self.best):
            kept: list[Deployment] = []
            for each in (each for each in self.front if each.protocols == family):
                if len(kept) < most and not any(_nearly_as_good(other, each) for other in kept):
                    kept.append(each)
            chosen += kept
        return chosen

    def for_protocols(self, protocols: Sequence[str]) -> Search:
        """Return the result for some of the searched protocols."""

        def narrowed(deployments: list[Deployment]) -> list[Deployment]:
            own = [(each, tuple(name for name in each.protocols if name in protocols)) for each in deployments]
            return [msgspec.structs.replace(each, protocols=names) for each, names in own if names]

        kept = [(family, count) for family, count in self.considered_by_family if {*family} & {*protocols}]
        return Search(narrowed(self.best), narrowed(self.front), self.considered, narrowed(self.by_size), kept)


_Found: TypeAlias = tuple[tuple[float, ...], list[str], int | None]
"""The scores of a deployment, its sites and the index of its leader."""


class _Distances(NamedTuple):
    """The delays of a batch of replica sets, in ms.

    ``one_way`` and ``rtts`` have the axes (source replica, destination replica, set). The other arrays have the axes
    (client site, replica, set). A client uses the replica with the lowest ``entry_cost``. The first ``full`` replicas
    can lead, and the first ``voters`` vote.
    """

    one_way: Numbers
    rtts: Numbers
    from_client: Numbers
    to_client: Numbers
    entry_cost: Numbers
    full: int
    voters: int


class _Path(NamedTuple):
    """The operations that take one path: their kind, share of all, and latencies by (client site, leader, set).

    With ``turns``, those are means over several entry replicas.
    """

    kind: str
    share: float
    ms: Numbers
    turns: Turns | None


class _Way(NamedTuple):
    """A ``_Path`` within one kind of operation, whether or not the cluster has a majority."""

    share: float
    ms: Numbers
    turns: Turns | None = None


class Placement:
    """Evaluates deployments for one topology and workload.

    They are ranked by ``objective``: the mean latency, the 99th percentile or the worst site's mean. With ``survive``,
    the objective is also evaluated after the worst failure of a single region ("region") or after a leader crash
    ("leader"), and the higher value counts. Otherwise a badly placed leader would win, because its crash is a gain.
    Only deployments that meet the ``limits`` without a failure are ranked, or else those that come closest.
    """

    def __init__(
        self,
        topology: Topology,
        demand: Demand,
        objective: Objective = "mean",
        survive: Loss | None = None,
        limits: Sequence[LatencyLimit] = (),
        own_zones: Sequence[str] = (),
    ) -> None:
        """Replicas get the names of ``own_zones`` first. Raises ``ConfigError`` for an unknown client site."""
        self.own_zones = own_zones
        self.topology = topology
        self.demand = demand
        self.objective = objective
        self.survive = survive
        self.limits = limits
        self.zone_ms = topology.zone_rtt_ms / 2
        regions = [named_region(site) for site in topology.sites]
        self._regions: Places = np.unique(regions, return_inverse=True)[1]
        self._is_zone: Flags = np.isin(regions, list(zoned_regions(topology)))
        self.delay_ms: Numbers = np.full((len(topology.sites),) * 2, np.nan)
        for source, row in enumerate(topology.measured_delays_ns()):
            self.delay_ms[source, list(row)] = np.array(list(row.values())) / NS_PER_MS
        self.users: Places = np.array([topology.index(site) for site in demand.users])
        weights = np.array([*demand.users.values()], dtype=np.float64)
        self.weights: Numbers = weights / weights.sum()

    def evaluate(
        self,
        protocols: Sequence[str],
        replicas: Sequence[str],
        leader: int | None,
        witnesses: int = 0,
        learners: int = 0,
    ) -> Deployment:
        """Evaluate one deployment of a protocol family.

        ``replicas`` lists each replica's region: first the full voters, then as many ``witnesses``, then as many
        ``learners``. ``leader`` is an index into it, or None for a leaderless protocol.
        """
        sets = np.array([[self.topology.index(site)] for site in replicas])
        if not self._measured(sets).size:
            self._refuse_gaps(replicas)
        has_leader = leader is not None
        column = leader or 0
        distances = self._distances(sets, witnesses, learners)
        by_operation = self._latencies(has_leader, distances, np.ones_like(sets, dtype=bool))
        by_site = _mean_over_operations(by_operation)[:, column, 0]
        after, lost = self._after_loss(has_leader, sets, distances)
        sites = list(self.demand.users)
        names = zones(replicas, self.own_zones)
        by_kind = {
            path.kind: float(self._mean(_statistic(by_operation, path.kind, None))[column, 0]) for path in by_operation
        }
        return Deployment(
            protocols=tuple(protocols),
            replicas=names,
            leader=None if leader is None else names[leader],
            mean_ms=float(self.weights @ by_site),
            worst_ms=float(by_site.max()),
            worst_site=sites[by_site.argmax()],
            p99_ms=float(self._p99(by_operation)[column, 0]),
            per_site_ms=dict(zip(sites, by_site.tolist(), strict=True)),
            after_ms=float(after[column, 0]),
            lost=named_region(replicas[lost[column, 0]]),
            witnesses=names[distances.full : distances.voters],
            learners=names[distances.voters :],
            preferred_leaders=() if leader is None else tuple(names[n] for n in self._succession(distances, leader)),
            read_ms=by_kind.get("read"),
            write_ms=by_kind.get("write"),
            over_limit_ms=float(self._over_limit(protocols, by_operation)[column, 0]),
        )

    def by_site_ms(self, deployment: Deployment, kind: str, percentile: float | None = None) -> dict[str, float]:
        """Return each client site's latency. ``kind`` and ``percentile`` are as in ``LatencyLimit``."""
        sets = np.array([[self.topology.index(region_of(self.topology, site))] for site in deployment.replicas])
        distances = self._distances(sets, len(deployment.witnesses), len(deployment.learners))
        by_operation = self._latencies(deployment.leader is not None, distances, np.ones_like(sets, dtype=bool))
        column = 0 if deployment.leader is None else deployment.replicas.index(deployment.leader)
        return dict(
            zip(self.demand.users, _statistic(by_operation, kind, percentile)[:, column, 0].tolist(), strict=True)
        )

    def _succession(self, distances: _Distances, leader: int) -> list[int]:
        """Return the preferred leaders of a single set."""
        order = [leader]
        alive = np.ones((len(distances.rtts), 1), dtype=bool)
        while len(order) < min(distances.full, distances.voters - majority(distances.voters) + 1):
            alive[order] = False
            by_operation = self._latencies(True, distances, alive)
            scores = self._mean(_mean_over_operations(by_operation)), self._objective(by_operation)
            order.append(next(n for n in np.lexsort(np.round(scores, 6)[..., 0]).tolist() if n not in order))
        return order

    def is_better(self, one: Deployment, other: Deployment) -> bool:
        """Whether ``one`` comes closer to the limits than ``other``, or else has the lower score."""
        return (one.over_limit_ms, self._rank(one)[0]) < (other.over_limit_ms, self._rank(other)[0])

    def _rank(self, each: Deployment) -> tuple[float, ...]:
        """The sort key of one deployment, as in ``_scores``."""
        healthy = getattr(each, f"{self.objective}_ms")
        ranked = (healthy, each.after_ms) if self.survive is None else sorted((healthy, each.after_ms), reverse=True)
        return tuple(round(ms, 6) for ms in (*ranked, each.mean_ms, each.worst_ms))

    def _preferred(self, choices: Sequence[Deployment], best: Deployment) -> Deployment:
        """Break the near-tie between ``choices``. ``best`` is the top-ranked deployment.

        The smaller cluster wins, unless only the larger one survives the loss of a region. Among equal sizes, the lower
        latency after a failure wins.
        """
        tied = [each for each in choices if math.isfinite(each.after_ms) or math.isinf(best.after_ms)]
        return min(tied, key=lambda each: (len(each.replicas), round(each.after_ms, 6), self._rank(each)))

    def _merged(self, families: Sequence[list[Deployment]]) -> list[Deployment]:
        """Merge the rankings of the protocol families, preserving the order within each.

        A family that exceeds the limits by more than another comes last.
        """
        least_ms = min((each[0].over_limit_ms for each in families), default=0.0)
        last = [row for each in families if each[0].over_limit_ms > least_ms for row in each]
        families = [each for each in families if each[0].over_limit_ms == least_ms]
        merged = list(heapq.merge(*families, key=self._rank))
        if not merged:
            return []

        best = min(merged, key=self._rank)
        limit_ms = (1 + NEAR_TIE) * self._rank(best)[0]
        tied = [each[0] for each in families if min(map(self._rank, each))[0] <= limit_ms]
        return _starting_with(self._preferred(tied, best), merged) + last

    def search(
        self,
        candidates: Sequence[str],
        sizes: Sequence[int] = (3, 5),
        protocols: Sequence[str] = ("multi-paxos", "raft", "epaxos"),
        leader: str | None = None,
        per_region: int = 1,
        farthest_ms: float = math.inf,
        most: int = 10,
        roles: RoleSites = NO_ROLES,
        threads: int = 1,
        advance: Callable[[float], None] = lambda _share: None,
        min_distance_km: float = 0.0,
        today: Sequence[str] = (),
        most_zones: int | None = None,
        only: Sequence[str] = (),
        first_only: Collection[str] = (),
    ) -> Search:
        """Return the best deployments of each protocol family, up to ``most`` per family.

        The search covers all clusters of the given ``sizes`` in ``candidates``, with at most ``per_region`` replicas
        per region. ``leader`` fixes the leader's region. It excludes leaderless protocols, and so do ``roles``.
        ``farthest_ms`` limits the RTT between voters, for leader-based protocols only. ``advance`` receives the share
        that is done. ``min_distance_km`` separates the regions of the voters, and none of them then holds a majority.
        The regions of ``today`` are recommended if they meet these constraints, and moving would gain little.
        If the table lists a region's zones, it holds up to ``most_zones`` full voters, and they share a zone only if
        the candidates have too few. ``only`` is the one placement to try instead, ordered as for ``evaluate``.
        If a family has only protocols of ``first_only``, it is searched faster, and only its first result is right.
        Raises ``ConfigError`` if there are no deployments or too many.
        """
        best: list[list[Deployment]] = []
        front: list[list[Deployment]] = []
        by_size: list[Deployment] = []
        considered: dict[tuple[str, ...], int] = {}
        counts = len(roles.witnesses), len(roles.learners)
        if only:
            all_sets = [np.array([[self.topology.index(site)] for site in only])]
        else:
            all_sets = [self._sets(candidates, size, per_region, roles) for size in sizes]
        if self._is_zone.any():
            all_sets = [self._spread_over_zones(sets, most_zones, roles) for sets in all_sets]
        if not any(sets.size for sets in all_sets):
            self._refuse_gaps([*candidates, *roles.named])
            if any(counts):
                raise ConfigError("no region is left for a witness or learner: it cannot share one with another role")
        if min_distance_km:
            all_sets = self._separated(all_sets, sizes, leader, min_distance_km)
        families = [LEADER_BASED] if leader is not None or any(counts) else [LEADER_BASED, LEADERLESS]
        searched = [members for family in families if (members := [name for name in protocols if name in family])]
        chunks = [sets[:, start : start + CHUNK] for sets in all_sets for start in range(0, sets.shape[1], CHUNK)]
        for turn, members in enumerate(searched):
            scan = _Scan(self, members, counts, leader, farthest_ms, most, {*members} <= {*first_only})
            pool = ThreadPoolExecutor(threads)  # NumPy releases the interpreter lock
            try:
                for done, batch in enumerate(pool.map(scan.evaluate, chunks), 1):
                    scan.add(batch)
                    advance((turn + done / len(chunks)) / len(searched))
            finally:
                pool.shutdown(cancel_futures=True)
            found = scan.found
            considered[tuple(members)] = scan.considered
            if not found:
                if math.isinf(farthest_ms):
                    self._refuse_gaps(only or candidates)
                including = "" if leader is None else f", including the leader {leader},"
                near = f"no {min(sizes)} of the candidates{including} are within {farthest_ms:.0f} ms of each other"
                remedy = "lower --min-distance" if min_distance_km else "add candidates"
                raise ConfigError(f"{near}: increase --outage or {remedy}")
            found.sort(key=lambda each: each[0])
            undominated = _undominated(np.array([key[:-1] for key, _, _ in found]).T)
            evaluate = partial(self.evaluate, members, witnesses=counts[0], learners=counts[1])
            first = self._recommended(found, evaluate)
            if today and turn == 0 and not any(counts):  # it has no roles, and runs the first family
                first = self._unless_tied(first, [evaluate(*each[1:]) for each in scan.at(today, chunks)])
            for size in sorted({len(names) for _, names, _ in found}):
                of_size = [each for each in found if len(each[1]) == size]
                by_size.append(self._recommended(of_size, evaluate))
            best.append(_starting_with(first, [evaluate(*each[1:]) for each in found[:most]])[:most])
            front.append(_starting_with(first, [evaluate(*found[n][1:]) for n in undominated]))
        return Search(self._merged(best), self._merged(front), sum(considered.values()), by_size, [*considered.items()])

    def _recommended(self, found: Sequence[_Found], evaluate: Callable[..., Deployment]) -> Deployment:
        """Choose among the ranked ``found``. For each size, try the near-tie that is best after a failure."""
        tied = [each for each in found if each[0][0] <= (1 + NEAR_TIE) * found[0][0][0]]
        tied.sort(key=lambda each: each[0][1 if self.survive is None else 0])
        per_size = {len(each[1]): each for each in reversed(tied)}
        top, *choices = (evaluate(*each[1:]) for each in (found[0], *per_size.values()))
        first = self._preferred([*choices, top], top)

        safer = None if self.survive else _more_resilient(found, first.after_ms)
        return first if safer is None else evaluate(*safer[1:])

    def _unless_tied(self, first: Deployment, current: Sequence[Deployment]) -> Deployment:
        """Return the best of ``current`` that ties with ``first`` before and after a failure, or else ``first``."""
        tied = [each for each in current if self._is_tied(each, first)]
        return min(tied, key=self._rank, default=first)

    def _is_tied(self, one: Deployment, first: Deployment) -> bool:
        objective = f"{self.objective}_ms"
        pairs = [(getattr(one, objective), getattr(first, objective)), (self._rank(one)[0], self._rank(first)[0])]
        is_as_fast = all(own_ms <= (1 + SMALL_LOSS) * first_ms for own_ms, first_ms in pairs)
        return is_as_fast and not is_clearly_lower(first.after_ms, one.after_ms)

    def _sets(self, candidates: Sequence[str], voters: int, per_region: int, roles: RoleSites) -> Places:
        """Enumerate the placements of ``voters`` replicas and the learners, with axes (replica, set)."""
        places = np.array([self.topology.index(site) for site in candidates])
        size = voters - len(roles.witnesses)
        usable_zones = np.minimum(np.bincount(self._regions[places]), per_region).sum()
        has_zone_for_each = self._is_zone[places].all() and size <= usable_zones
        per_region = 1 if has_zone_for_each else roles.per_region(voters, per_region)
        count = math.comb(len(places) + (size - 1 if per_region > 1 else 0), size)
        tried, count = roles.tried(self.topology, list(self.demand.users), count)
        if count > MAX_SETS:
            raise ConfigError(
                f"{count:,} placements of {voters} replicas in {len(places)} regions exceed the limit of {MAX_SETS:,}: "
                "name fewer candidates"
            )
        choose = combinations if per_region == 1 else combinations_with_replacement
        sets = places[np.fromiter(chain.from_iterable(choose(range(len(places)), size)), np.intp).reshape(-1, size)]
        if 1 < per_region < size:
            sets = sets[(sets[:, per_region:] != sets[:, :-per_region]).all(axis=1)]
        return np.ascontiguousarray(self._measured(roles.added_to(sets.T, self.topology, tried)))

    def _spread_over_zones(self, sets: Places, most_zones: int | None, roles: RoleSites) -> Places:
        """Keep the sets that fit the measured zones. With a witness, prefer those that survive any region's loss."""
        voters = len(sets) - len(roles.learners)
        full = sets[: voters - len(roles.witnesses)]
        fits = self._largest_region(full) <= (most_zones or voters)
        pairs_in_a_zone = np.zeros(fits.shape, dtype=np.intp)
        for one, other in combinations(full, 2):
            pairs_in_a_zone += (one == other) & self._is_zone[one]
        fits &= pairs_in_a_zone == pairs_in_a_zone[fits].min(initial=voters**2)

        survives = fits & (self._largest_region(sets[:voters]) <= voters - majority(voters))
        return sets[:, survives if roles.witnesses and survives.any() else fits]

    def _largest_region(self, sets: Places) -> Places:
        """Return the most replicas that each set has in one region."""
        regions = self._regions[sets]
        counts: Places = (regions[:, None] == regions).sum(axis=0).max(axis=0)
        return counts

    def _separated(self, all_sets: list[Places], sizes: Sequence[int], leader: str | None, km: float) -> list[Places]:
        """Keep the sets whose voters' regions are ``km`` apart, if no region holds a majority."""
        topology = self.topology
        kept = []
        places = range(len(topology.sites))
        is_apart = np.array([[far_enough(topology, a, b, km) for b in places] for a in places])
        is_apart |= self._regions[:, None] == self._regions
        for sets, size in zip(all_sets, sizes, strict=True):
            voters = sets[:size]
            check_locations(topology, [topology.sites[place] for place in np.unique(voters)], km)
            is_kept = self._largest_region(voters) <= size - majority(size)
            for one, other in combinations(voters, 2):
                is_kept &= is_apart[one, other]
            if leader is not None:
                is_kept &= _is_at(topology, voters, leader).any(axis=0)
            kept.append(sets[:, is_kept])
        if not any(sets.size for sets in kept) and any(sets.size for sets in all_sets):
            raise ConfigError(f"--min-distance {km:g}: no allowed placement of {min(sizes)} voters is that far apart")
        return kept

    def _measured(self, sets: Places) -> Places:
        """Keep the sets in which each replica has an RTT to every other and to every client site."""
        is_known = ~np.isnan(self.delay_ms)
        if is_known.all():
            return sets
        is_kept = np.isin(sets, np.flatnonzero(is_known[self.users].all(axis=0))).all(axis=0)
        for one, other in combinations(sets, 2):
            is_kept &= is_known[one, other]
        return sets[:, is_kept]

    def _refuse_gaps(self, replicas: Sequence[str]) -> None:
        """Raise a ``ConfigError`` that names a missing RTT of ``replicas``, if there is one."""
        self.topology.select(list(dict.fromkeys(replicas)), list(self.demand.users))

    # Vectorized evaluation. A "set" is a choice of regions. Sets are on the last axis, where NumPy is fastest.

    def _scores(self, has_leader: bool, sets: Places, distances: _Distances, by_operation: Sequence[_Path]) -> Numbers:
        """Return the ranking score and three tie-breakers, with axes (score, leader, set).

        Values are rounded to a nanosecond so that equal latencies compare equal.
        """
        by_site = _mean_over_operations(by_operation)
        healthy = self._objective(by_operation)
        after, _ = self._after_loss(has_leader, sets, distances)
        ranked = (healthy, after) if self.survive is None else (np.maximum(healthy, after), np.minimum(healthy, after))
        scores: Numbers = np.stack((*ranked, self._mean(by_site), by_site.max(axis=0))).round(6)
        return scores

    def _over_limit(self, protocols: Sequence[str], by_operation: Sequence[_Path]) -> Numbers:
        """Return the most by which a limit is exceeded at any site, or 0, with axes (leader, set)."""
        over_ms = np.zeros(by_operation[0].ms.shape[1:])
        for limit in self.limits:
            if limit.protocol in ("", *protocols):
                worst_ms = _statistic(by_operation, limit.kind, limit.percentile).max(axis=0)
                over_ms = np.maximum(over_ms, worst_ms - limit.ms)
        return over_ms.round(6)

    def _objective(self, by_operation: Sequence[_Path]) -> Numbers:
        """Return the objective, with axes (leader, set)."""
        if self.objective == "p99":
            return self._p99(by_operation)
        by_site = _mean_over_operations(by_operation)
        value: Numbers = by_site.max(axis=0) if self.objective == "worst" else self._mean(by_site)
        return value

    def _mean(self, by_site: Numbers) -> Numbers:
        """Return the weighted mean over client sites, with axes (leader, set)."""
        mean: Numbers = np.tensordot(self.weights, by_site, 1)
        return mean

    def _after_loss(self, has_leader: bool, sets: Places, distances: _Distances) -> tuple[Numbers, Places]:
        """Return the objective after the worst failure, and the failed replica, each with axes (leader, set)."""
        regions = self._regions[sets]
        per_failure = []
        for replica in range(len(sets)):
            if self.survive == "leader":
                alive = np.broadcast_to(np.arange(len(sets))[:, None] != replica, sets.shape)
            else:
                alive = regions != regions[replica]
            score = self._objective(self._latencies(has_leader, distances, alive))
            if has_leader:
                other = -np.inf if self.survive == "leader" else score  # ignore follower failures
                score = np.where(alive[: distances.full], other, score.min(axis=0))
            per_failure.append(score)
        losses = np.stack(per_failure)
        return losses.max(axis=0), losses.argmax(axis=0)

    def _distances(self, sets: Places, witnesses: int, learners: int) -> _Distances:
        voters = len(sets) - learners
        full = voters - witnesses
        users = self.users[:, None, None]
        diagonal = range(len(sets))
        one_way = np.where(sets[:, None] == sets, self.zone_ms, self.delay_ms[sets[:, None], sets])
        one_way[diagonal, diagonal] = 0.0
        from_client = self.delay_ms[users, sets]
        to_client = self.delay_ms[sets, users]
        if self.demand.route == "any":  # a region's clients are in the zone of its first replica, but use all
            is_later = np.tril((sets[:, None] == sets).transpose(2, 0, 1), -1).any(axis=2).T
            in_other_zone = (sets == users) & is_later
            from_client = np.where(in_other_zone, self.zone_ms, from_client)
            to_client = np.where(in_other_zone, self.zone_ms, to_client)
        # A client uses its local replica, or else the nearest. Equally near regions rank by name, as in ties.py.
        name_ranks = np.argsort(self.topology.sites).argsort() / len(self.topology.sites)
        entry_cost = np.where(sets == users, -1.0, from_client + to_client + (_TIE_MS * name_ranks)[sets])
        if not self.demand.witnesses_serve:
            entry_cost[:, full:voters] = np.inf
        return _Distances(one_way, one_way + one_way.swapaxes(0, 1), from_client, to_client, entry_cost, full, voters)

    def _latencies(self, has_leader: bool, distances: _Distances, alive: Flags) -> list[_Path]:
        """Return the paths of the operations, given the ``alive`` replicas.

        The leader axis covers the full voters. For leaderless protocols, it has length 1.
        """
        demand = self.demand
        full = distances.full
        size = distances.voters
        rtts = _sorted(np.where(alive[:size], distances.rtts[:, :size], np.inf))
        read_by = demand.read_mode(has_leader) if demand.reads else "log"
        entry_cost = np.where(alive, distances.entry_cost, np.inf)
        if demand.route == "any":
            writes, reads = self._in_turn(has_leader, distances, entry_cost, rtts, read_by)
        else:
            writes, reads = self._through_one(has_leader, distances, entry_cost, rtts, read_by)
        if read_by == "local":
            client_rtt = distances.from_client + distances.to_client
            reads = [_Way(1.0, np.take_along_axis(client_rtt, entry_cost.argmin(axis=1)[:, None], 1))]

        # Without a majority the cluster counts as lost, even if it still answers some reads.
        has_majority = np.isfinite(rtts[:, majority(size) - 1])
        serving = alive[:full] & has_majority[:full] if has_leader else has_majority[:1]
        return [
            _Path(kind, of_kind * share, np.where(serving, ms, np.inf), turns)
            for kind, of_kind, ways in (("write", 1 - demand.reads, writes), ("read", demand.reads, reads))
            for share, ms, turns in ways
            if of_kind * share > 0
        ]

    def _through_one(
        self, has_leader: bool, distances: _Distances, entry_cost: Numbers, rtts: Numbers, read_by: ReadMode
    ) -> tuple[list[_Way], list[_Way]]:
        """Return the ways of writes, and of reads unless they are local, if each client site uses one replica.

        ``rtts`` are each replica's round trips to the live voters, in ascending order.
        """
        demand = self.demand
        full = distances.full
        size = distances.voters
        entry = (entry_cost if demand.learners_forward else entry_cost[:, :size]).argmin(axis=1)[:, None]
        majority_rtt = rtts[:, majority(size) - 1]
        client_rtt = distances.from_client + distances.to_client

        def via_entry(wait: Numbers) -> Numbers:
            """Return the client's RTT to its entry replica plus the time that this replica waits."""
            latency: Numbers = np.take_along_axis(client_rtt + wait, entry, 1)
            return latency

        if has_leader:
            writes = [_Way(1.0, _leader_rtt(distances, entry, demand.route) + majority_rtt[:full])]
        else:
            fast = via_entry(rtts[:, epaxos_fast_quorum(size) - 1])
            accept = np.take_along_axis(majority_rtt[None], entry, 1)
            # Without a fast quorum, every command takes the slow path: two round trips to a majority.
            slow = np.where(np.isinf(fast), via_entry(majority_rtt), fast) + accept
            writes = [_Way(1 - demand.conflict, np.minimum(fast, slow)), _Way(demand.conflict, slow)]

        if read_by in ("log", "local"):
            return writes, writes
        if read_by == "quorum":
            at_leader = has_leader and demand.route == "leader"
            return writes, [_Way(1.0, (client_rtt + majority_rtt)[:, :full] if at_leader else via_entry(majority_rtt))]
        trip = _leader_rtt(distances, entry, demand.route)
        if demand.route == "direct":  # the entry replica responds if it serves the read, as a learner always does
            trip = np.where(demand.follower_reads | (entry >= size), _leader_rtt(distances, entry, "nearest"), trip)
        return writes, [_Way(1.0, trip + majority_rtt[:full] if read_by == "index" else trip)]

    def _in_turn(
        self, has_leader: bool, distances: _Distances, entry_cost: Numbers, rtts: Numbers, read_by: ReadMode
    ) -> tuple[list[_Way], list[_Way]]:
        """Like ``_through_one``, if clients use in turn all live voters that serve them."""
        size = distances.voters
        client_rtt = (distances.from_client + distances.to_client)[:, :size]
        shares = equal_shares(np.isfinite(entry_cost[0, :size]))
        majority_rtt = rtts[:size, majority(size) - 1]
        own_round = majority_rtt[:, None]
        to_leader = distances.rtts[:size, : distances.full]

        def way(share: float, wait: Numbers) -> _Way:
            turns = Turns(client_rtt, wait, shares)
            return _Way(share, turns.mean_ms(), turns)

        if has_leader:
            writes = [way(1.0, to_leader + majority_rtt[: distances.full])]
        else:
            fast = rtts[:size, epaxos_fast_quorum(size) - 1, None]
            slow = np.where(np.isinf(fast), own_round, fast) + own_round
            writes = [way(1 - self.demand.conflict, np.minimum(fast, slow)), way(self.demand.conflict, slow)]

        if read_by in ("quorum", "lease"):
            return writes, [way(1.0, own_round if read_by == "quorum" else to_leader)]
        return writes, writes

    def _p99(self, by_operation: Sequence[_Path]) -> Numbers:
        """Return the 99th percentile over all operations, with axes (leader, set)."""
        latencies, shares = _outcomes(by_operation)
        weights = shares * self.weights[:, None, None]
        return _percentile(latencies.reshape(-1, *latencies.shape[2:]), weights.reshape(-1, *weights.shape[2:]), 0.99)


class _Batch(NamedTuple):
    """The best of the ``considered`` deployments of some sets. Each exceeds the limits by ``over_ms``."""

    considered: int
    over_ms: float
    found: list[_Found]


class _Scan(msgspec.Struct):
    """Collects the best deployments of one protocol family. Several threads may ``evaluate``, and one may ``add``."""

    placement: Placement
    protocols: Sequence[str]
    role_counts: tuple[int, int]
    leader: str | None
    farthest_ms: float
    most: int
    is_first_only: bool
    found: list[_Found] = []
    considered: int = 0
    least: tuple[float, float] = (math.inf, math.inf)
    """The least excess over the limits so far, and the best score with that excess."""

    def evaluate(self, sets: Places) -> _Batch:
        placement = self.placement
        topology = self.placement.topology
        has_leader = self.protocols[0] in LEADER_BASED
        distances = placement._distances(sets, *self.role_counts)
        by_operation = placement._latencies(has_leader, distances, np.ones_like(sets, dtype=bool))
        over_ms = placement._over_limit(self.protocols, by_operation)
        allowed = np.ones(over_ms.shape, dtype=bool)
        if self.leader is not None:
            allowed = _is_at(topology, sets[: distances.full], self.leader)
        diameter_ms = distances.rtts[: distances.voters, : distances.voters].max(axis=(0, 1))
        if has_leader:
            allowed = allowed & (diameter_ms <= self.farthest_ms)
        batch = _Batch(int(allowed.sum()), over_ms[allowed].min(initial=math.inf), [])
        least_over_ms, least_ms = self.least
        if not batch.considered or batch.over_ms > least_over_ms:  # ``add`` would discard the scores
            return batch

        allowed = allowed & (over_ms == batch.over_ms)
        if self.is_first_only and batch.over_ms == least_over_ms:  # the failures take most of the time
            is_near = (allowed & (placement._objective(by_operation) <= _WIDEST_TIE * least_ms + _TIE_MS)).any(axis=0)
            if not is_near.any():
                return batch
            sets, allowed, diameter_ms = sets[:, is_near], allowed[:, is_near], diameter_ms[is_near]
            distances = placement._distances(sets, *self.role_counts)
            by_operation = placement._latencies(has_leader, distances, np.ones_like(sets, dtype=bool))

        leaders, columns = np.nonzero(allowed)
        points = placement._scores(has_leader, sets, distances, by_operation)[:, leaders, columns]
        for number in np.union1d(_lowest_scores(points, self.most), _undominated(points)):
            names = [topology.sites[place] for place in sets[:, columns[number]]]
            # Break ties by the largest RTT between voters: a compact cluster allows shorter timeouts.
            key = (*points[:, number], diameter_ms[columns[number]])
            batch.found.append((key, names, int(leaders[number]) if has_leader else None))
        return batch

    def add(self, batch: _Batch) -> None:
        self.considered += batch.considered
        if batch.over_ms < self.least[0]:
            self.found = []
        if batch.over_ms <= self.least[0]:
            self.found += batch.found
        self.least = min([self.least, *((batch.over_ms, scores[0]) for scores, _, _ in batch.found)])

    def at(self, regions: Sequence[str], chunks: Sequence[Places]) -> list[_Found]:
        """After the scan of ``chunks``, return the deployments in exactly ``regions`` that it could have chosen."""
        wanted = np.sort([self.placement.topology.index(site) for site in regions])[:, None]
        for sets in (each for each in chunks if len(each) == len(wanted)):
            is_wanted = (np.sort(sets, axis=0) == wanted).all(axis=0)
            if is_wanted.any():
                return self.evaluate(sets[:, is_wanted]).found
        return []


def _is_at(topology: Topology, sets: Places, name: str) -> Flags:
    """Whether each replica is at the site ``name``, or in a zone of that region."""
    return np.isin(sets, [topology.index(site) for site in topology.find(name)])


def is_clearly_lower(after_ms: float, other_ms: float) -> bool:
    """Whether one latency after a failure is so far below another that it is worth a ``SMALL_LOSS``."""
    return after_ms < (1 - _CLEAR_GAIN) * other_ms


def _more_resilient(found: Sequence[_Found], after_ms: float) -> _Found | None:
    """Find a deployment that is nearly as fast as the first of the ranked ``found``, and clearly beats ``after_ms``.

    Among those that no other clearly beats after a failure, the smallest and then the fastest wins.
    """
    near = [each for each in found if each[0][0] <= (1 + SMALL_LOSS) * found[0][0][0]]
    lowest_ms = min(scores[1] for scores, _, _ in near)
    safer = [each for each in near if is_clearly_lower(each[0][1], after_ms)]
    safest = [each for each in safer if not is_clearly_lower(lowest_ms, each[0][1])]
    return min(safest, key=lambda each: len(each[1]), default=None)


def _leader_rtt(distances: _Distances, entry: Places, route: Route) -> Numbers:
    """Return the delay of the route to the leader and back, with axes (client site, leader, set)."""
    one_way, rtts, from_client, to_client, entry_cost, full, _ = distances
    if route == "leader":
        return (from_client + to_client)[:, :full]

    farther_ms = entry_cost[:, :full] - np.take_along_axis(entry_cost, entry, 1)
    is_tied = (farther_ms > 0) & (farther_ms < _TIE_MS)
    if is_tied.any():  # the leader's region is as near as the entry's, so the client enters there
        entry = np.where(is_tied, np.arange(full)[:, None], entry)

    to_leader = entry, np.arange(full)[:, None], np.arange(one_way.shape[2])
    if route == "nearest":
        return np.take_along_axis(from_client + to_client, entry, 1) + rtts[to_leader]
    return np.take_along_axis(from_client, entry, 1) + one_way[to_leader] + to_client[:, :full]


def _outcomes(paths: Sequence[_Path]) -> tuple[Numbers, Numbers]:
    """Return the latency on each path and through each entry replica, and its share of the operations.

    The axes are (outcome, client site, leader, set). In the shares, the two in the middle have length 1.
    """
    latencies = []
    shares = []
    for path in paths:
        if path.turns is None:
            latencies.append(path.ms[None])
            shares.append(np.full((1, path.ms.shape[2]), path.share))
        else:
            latencies.append(np.where(np.isinf(path.ms), np.inf, path.turns.by_entry_ms()))
            shares.append(path.share * path.turns.shares)
    return np.concatenate(latencies), np.concatenate(shares)[:, None, None]


def _percentile(latencies: Numbers, weights: Numbers, percentile: float) -> Numbers:
    """Return a percentile along the first axis. The ``weights`` broadcast to the ``latencies``."""
    order = latencies.argsort(axis=0)
    enough = np.take_along_axis(weights, order, 0).cumsum(axis=0) >= percentile - 1e-9
    found: Numbers = np.take_along_axis(latencies, np.take_along_axis(order, enough.argmax(axis=0)[None], 0), 0)[0]
    return found


def _statistic(by_operation: Sequence[_Path], kind: str, percentile: float | None) -> Numbers:
    """Return the mean or a percentile of the operations of ``kind``, with axes (client site, leader, set)."""
    paths = [path for path in by_operation if kind in ("", path.kind)]
    if len(paths) == 1 and (percentile is None or paths[0].turns is None):
        return paths[0].ms
    of_kind = np.sum([path.share for path in paths])
    if percentile is None:
        mean: Numbers = _mean_over_operations(paths) / of_kind
        return mean
    latencies, shares = _outcomes(paths)
    return _percentile(latencies, shares / of_kind, percentile)


def _starting_with(first: Deployment, others: Sequence[Deployment]) -> list[Deployment]:
    return [first, *(each for each in others if each != first)]


def _nearly_as_good(one: Deployment, other: Deployment) -> bool:
    """Return whether ``one`` is at most 10 % slower than ``other`` on every metric."""
    pairs = [(getattr(one, name), getattr(other, name)) for name in ("mean_ms", "p99_ms", "worst_ms", "after_ms")]
    return all(own_ms <= 1.1 * other_ms for own_ms, other_ms in pairs)


def region_of(topology: Topology, site: str) -> str:
    """Return the site of ``topology`` that contains ``site``, which may be a zone. See also ``failure_region``."""
    return site if site in topology.sites else split_zone(site)[0]


def failure_region(topology: Topology, site: str) -> str:
    """Return the region with which ``site`` fails, whether the table lists that region or its zones."""
    return named_region(region_of(topology, site))


def zoned_regions(topology: Topology) -> set[str]:
    """Return the regions of which the table lists a zone."""
    return {named_region(site) for site in topology.sites if named_region(site) != site}


def zones(regions: Sequence[str], own: Sequence[str] = ()) -> tuple[str, ...]:
    """Name each replica after one of the user's ``own`` zones, or else its region, or a zone if it has several."""
    names = {}
    for region in regions:
        others = [zone_name(region, letter) for letter in ascii_lowercase] if regions.count(region) > 1 else [region]
        names[region] = iter(dict.fromkeys([*(zone for zone in own if split_zone(zone)[0] == region), *others]))
    return tuple(next(names[region]) for region in regions)


def _mean_over_operations(by_operation: Sequence[_Path]) -> Numbers:
    """Return the weighted mean over operation types, with axes (client site, leader, set)."""
    first, *others = by_operation
    total: Numbers = sum((path.share * path.ms for path in others), first.share * first.ms)
    return total


def _sorted(rtts: Numbers) -> Numbers:
    """Sort ``rtts`` in place along axis 1 with odd-even transposition sort.

    For thousands of very short rows, this is much faster than sorting each row.
    """
    for turn in range(rtts.shape[1]):
        start = turn % 2
        end = start + (rtts.shape[1] - start) // 2 * 2
        low = rtts[:, start:end:2]
        high = rtts[:, start + 1 : end : 2]
        low[:], high[:] = np.minimum(low, high), np.maximum(low, high)
    return rtts


def _lowest_scores(points: Numbers, most: int) -> Places:
    """Return the indices of the columns that score lowest in row 0. Their number is ``most``, plus any ties."""
    bound = np.partition(points[0], min(most, points.shape[1]) - 1)[:most].max()
    return np.flatnonzero(points[0] <= bound)


def _undominated(points: Numbers) -> Places:
    """Return the Pareto-optimal columns in lexicographic order, without duplicates."""
    pivot = points[:, [points.sum(axis=0).argmin()]]
    remaining = np.flatnonzero((points <= pivot).any(axis=0))  # discard most dominated columns before sorting
    remaining = remaining[np.lexsort(points[::-1, remaining])]
    found = []
    while len(remaining):
        found.append(remaining[0])
        remaining = remaining[(points[:, remaining] < points[:, remaining[:1]]).any(axis=0)]
    return np.array(found, dtype=np.intp)
