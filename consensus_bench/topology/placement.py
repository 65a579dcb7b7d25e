"""Exhaustive search for the best replica and leader placement, using closed-form latencies.

A *deployment* specifies the replicas' regions and, for Multi-Paxos and Raft, the leader. Latencies follow
``closed_forms`` and exclude queueing, jitter and processing overhead. The computation is vectorized with NumPy because
33 regions allow more than a million deployments of five replicas.

Protocols with the same closed-form latency form a *family*: leader-based or leaderless. A client's *entry replica* is
the nearest one.
"""

from __future__ import annotations

import heapq
import math
from collections.abc import Iterator, Sequence
from itertools import chain, combinations, combinations_with_replacement
from string import ascii_lowercase
from typing import Final, Literal, NamedTuple, TypeAlias

import msgspec
import numpy as np
from numpy.typing import NDArray

from consensus_bench.contract import ConfigError
from consensus_bench.contract.replica import NS_PER_MS
from consensus_bench.topology.closed_forms import DEFAULT_ROUTE, Route, epaxos_fast_quorum, majority
from consensus_bench.topology.matrix import Topology, split_zone, zone_name

Numbers: TypeAlias = NDArray[np.float64]
Places: TypeAlias = NDArray[np.intp]
Flags: TypeAlias = NDArray[np.bool_]
Objective: TypeAlias = Literal["mean", "p99", "worst"]
Loss: TypeAlias = Literal["region", "leader"]

LEADER_BASED: Final = ("multi-paxos", "raft", "raft-etcd")
"""The leader-based protocols."""
LEADERLESS: Final = ("epaxos",)
MAX_SETS: Final = 5_000_000
"""The maximum number of region sets to search per cluster size. This many take a few minutes and several gigabytes."""
NEAR_TIE: Final = 0.01
"""Deployments whose objective is within this fraction of the best are tied. The one with the fewest replicas ranks
first, and then the one with the lowest latency after a failure."""
CHUNK: Final = 4_096
"""The number of region sets per batch, chosen so that the arrays fit in the CPU cache."""


class Demand(msgspec.Struct, frozen=True, kw_only=True):
    """The client workload. ``users`` maps each site to its relative request rate."""

    users: dict[str, float]
    reads: float = 0.0
    """The fraction of operations that are reads."""
    read_by: Literal["log", "lease", "quorum"] = "log"
    """The read path.

    - "log": reads have the latency of writes. This also models Raft's ReadIndex.
    - "lease": the leader serves reads locally. For a leaderless protocol, this is the same as "log".
    - "quorum": the replica that the client contacts queries a majority.
    """
    conflict: float = 0.0
    """The fraction of operations that conflict with one in flight and take the EPaxos slow path."""
    route: Route = DEFAULT_ROUTE


class Deployment(msgspec.Struct, frozen=True, kw_only=True):
    """A placement and its client latencies in ms, which are the same for all of ``protocols``.

    ``mean_ms`` averages over all operations, and ``worst_ms`` is the mean at the slowest site, ``worst_site``.

    ``lost`` is the region whose failure raises the objective (see ``Placement``) most. With ``survive="leader"``, only
    one replica fails (the leader, if there is one), and ``lost`` is its region. ``after_ms`` is the objective after
    that failure, or infinity if no majority remains. A surviving leader stays leader, and a failed one is replaced by
    the best remaining replica.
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


class Search(msgspec.Struct, frozen=True):
    """The result of a search. ``considered`` is the number of deployments evaluated.

    ``best`` ranks the top deployments of each protocol family by the objective. ``front`` is each family's Pareto front
    over four metrics: the objective, the objective after a failure, the mean latency and the slowest site's latency.
    Both lists start with the recommended deployment (see ``NEAR_TIE``).
    """

    best: list[Deployment]
    front: list[Deployment]
    considered: int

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


class _Distances(NamedTuple):
    """The delays of a batch of replica sets, in ms.

    ``one_way`` and ``rtts`` have the axes (source replica, destination replica, set). The other arrays have the axes
    (client site, replica, set). A client uses the replica with the lowest ``entry_cost``.
    """

    one_way: Numbers
    rtts: Numbers
    from_client: Numbers
    to_client: Numbers
    entry_cost: Numbers


class Placement:
    """Evaluates deployments for one topology and workload.

    They are ranked by ``objective``: the mean latency, the 99th percentile or the worst site's mean. With ``survive``,
    the objective is evaluated after the worst failure of a single region ("region") or after a leader crash ("leader").
    """

    def __init__(
        self, topology: Topology, demand: Demand, objective: Objective = "mean", survive: Loss | None = None
    ) -> None:
        """Raises ``ConfigError`` if a client site is not in the topology."""
        self.topology, self.demand, self.objective, self.survive = topology, demand, objective, survive
        self.zone_ms = topology.zone_rtt_ms / 2
        self.delay_ms: Numbers = np.array(topology.delays_ns(), dtype=np.float64) / NS_PER_MS
        self.users: Places = np.array([topology.index(site) for site in demand.users])
        weights = np.array([*demand.users.values()], dtype=np.float64)
        self.weights: Numbers = weights / weights.sum()

    def evaluate(self, protocols: Sequence[str], replicas: Sequence[str], leader: int | None) -> Deployment:
        """Evaluate one deployment of a protocol family.

        ``replicas`` lists each replica's region. ``leader`` is an index into it, or None for a leaderless protocol.
        """
        sets = np.array([[self.topology.index(site)] for site in replicas])
        has_leader, column = leader is not None, leader or 0
        distances = self._distances(sets)
        by_operation = self._latencies(has_leader, distances, np.ones_like(sets, dtype=bool))
        by_site = _mean_over_operations(by_operation)[:, column, 0]
        after, lost = self._after_loss(has_leader, sets, distances)
        sites, names = list(self.demand.users), zones(replicas)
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
            lost=replicas[lost[column, 0]],
        )

    def with_best_leader(self, protocols: Sequence[str], replicas: Sequence[str]) -> Deployment:
        """Evaluate ``replicas`` with the best leader, or without one if all ``protocols`` are leaderless."""
        leader_based = [name for name in protocols if name in LEADER_BASED]
        leaders = range(len(replicas)) if leader_based else [None]
        choices = [self.evaluate(leader_based or protocols, replicas, leader) for leader in leaders]
        return min(choices, key=self._rank)

    def _rank(self, each: Deployment) -> tuple[float, ...]:
        """The sort key of one deployment, as in ``_scores``."""
        healthy = getattr(each, f"{self.objective}_ms")
        ranked = (healthy, each.after_ms) if self.survive is None else (each.after_ms, healthy)
        return tuple(round(ms, 6) for ms in (*ranked, each.mean_ms, each.worst_ms))

    def _preferred(self, choices: Sequence[Deployment], best: Deployment) -> Deployment:
        """Break the near-tie between those of ``choices`` that are close to ``best``, the top-ranked deployment.

        The smaller cluster wins, unless only the larger one survives the loss of a region. Among equal sizes, the lower
        latency after a failure wins.
        """
        tied = [
            each
            for each in choices
            if self._rank(each)[0] <= (1 + NEAR_TIE) * self._rank(best)[0]
            and (math.isfinite(each.after_ms) or math.isinf(best.after_ms))
        ]
        return min(tied, key=lambda each: (len(each.replicas), round(each.after_ms, 6), self._rank(each)))

    def _merged(self, families: Sequence[list[Deployment]]) -> list[Deployment]:
        """Merge the rankings of the protocol families, preserving the order within each."""
        merged = list(heapq.merge(*families, key=self._rank))
        if not merged:
            return []
        return _starting_with(self._preferred([each[0] for each in families], min(merged, key=self._rank)), merged)

    def search(
        self,
        candidates: Sequence[str],
        sizes: Sequence[int] = (3, 5),
        protocols: Sequence[str] = ("multi-paxos", "raft", "epaxos"),
        leader: str | None = None,
        per_region: int = 1,
        farthest_ms: float = math.inf,
        most: int = 10,
    ) -> Search:
        """Return the best deployments of each protocol family, up to ``most`` per family.

        The search covers all clusters of the given ``sizes`` in ``candidates``, with at most ``per_region`` replicas
        per region. ``leader`` fixes the leader's region and excludes leaderless protocols. ``farthest_ms`` limits the
        RTT between replicas, for leader-based protocols only. Raises ``ConfigError`` if there are no deployments or too
        many.
        """
        best: list[list[Deployment]] = []
        front: list[list[Deployment]] = []
        considered = 0
        all_sets = [self._sets(candidates, size, per_region) for size in sizes]
        for family in (LEADER_BASED, LEADERLESS):
            members = [name for name in protocols if name in family]
            if not members or (leader is not None and family is LEADERLESS):
                continue
            found: list[tuple[tuple[float, ...], list[str], int | None]] = []
            for chunk in chain.from_iterable(map(_chunks, all_sets)):
                scores = self._scores(family is LEADER_BASED, chunk)
                allowed = np.ones(scores.shape[1:], dtype=bool)
                if leader is not None:
                    allowed = chunk == self.topology.index(leader)
                diameter_ms = self._distances(chunk).rtts.max(axis=(0, 1))
                if family is LEADER_BASED:
                    allowed = allowed & (diameter_ms <= farthest_ms)
                leaders, columns = np.nonzero(allowed)
                if not len(columns):
                    continue
                points = scores[:, leaders, columns]
                considered += len(columns)
                for number in np.union1d(_lowest_scores(points, most), _undominated(points)):
                    names = [self.topology.sites[place] for place in chunk[:, columns[number]]]
                    # Break ties by the largest RTT between replicas: a compact cluster allows shorter timeouts.
                    key = (*points[:, number], diameter_ms[columns[number]])
                    found.append((key, names, int(leaders[number]) if family is LEADER_BASED else None))
            if not found:
                including = "" if leader is None else f", including the leader {leader},"
                near = f"no {min(sizes)} of the candidates{including} are within {farthest_ms:.0f} ms of each other"
                raise ConfigError(f"{near}: increase --outage or add candidates")
            found.sort(key=lambda each: each[0])
            undominated = _undominated(np.array([key[:-1] for key, _, _ in found]).T)
            # For each cluster size, find the nearly tied deployment with the lowest latency after a failure.
            tied = [each for each in found if each[0][0] <= (1 + NEAR_TIE) * found[0][0][0]]
            tied.sort(key=lambda each: each[0][1 if self.survive is None else 0])
            per_size = {len(each[1]): each for each in reversed(tied)}
            top, *choices = (self.evaluate(members, *each[1:]) for each in (found[0], *per_size.values()))
            first = self._preferred([*choices, top], top)
            best.append(_starting_with(first, [self.evaluate(members, *each[1:]) for each in found[:most]])[:most])
            front.append(_starting_with(first, [self.evaluate(members, *found[n][1:]) for n in undominated]))
        return Search(self._merged(best), self._merged(front), considered)

    def _sets(self, candidates: Sequence[str], size: int, per_region: int) -> Places:
        """Enumerate the placements of ``size`` replicas, with axes (replica, set)."""
        places = np.array([self.topology.index(site) for site in candidates])
        count = math.comb(len(places) + (size - 1 if per_region > 1 else 0), size)
        if count > MAX_SETS:
            raise ConfigError(
                f"{count:,} placements of {size} replicas in {len(places)} regions exceed the limit of {MAX_SETS:,}: "
                "name fewer candidates"
            )
        choose = combinations if per_region == 1 else combinations_with_replacement
        sets = places[np.fromiter(chain.from_iterable(choose(range(len(places)), size)), np.intp).reshape(-1, size)]
        if 1 < per_region < size:
            sets = sets[(sets[:, per_region:] != sets[:, :-per_region]).all(axis=1)]
        return np.ascontiguousarray(sets.T)

    # Vectorized evaluation. A "set" is a choice of regions. Sets are on the last axis, where NumPy is fastest.

    def _scores(self, has_leader: bool, sets: Places) -> Numbers:
        """Return the ranking score and three tie-breakers, with axes (score, leader, set).

        Values are rounded to a nanosecond so that equal latencies compare equal.
        """
        distances = self._distances(sets)
        by_operation = self._latencies(has_leader, distances, np.ones_like(sets, dtype=bool))
        by_site = _mean_over_operations(by_operation)
        healthy, (after, _) = self._objective(by_operation), self._after_loss(has_leader, sets, distances)
        ranked = (healthy, after) if self.survive is None else (after, healthy)
        scores: Numbers = np.stack((*ranked, self._mean(by_site), by_site.max(axis=0))).round(6)
        return scores

    def _objective(self, by_operation: Sequence[tuple[float, Numbers]]) -> Numbers:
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
        per_failure = []
        for replica in range(len(sets)):
            if self.survive == "leader":
                alive = np.broadcast_to(np.arange(len(sets))[:, None] != replica, sets.shape)
            else:
                alive = sets != sets[replica]
            score = self._objective(self._latencies(has_leader, distances, alive))
            if has_leader:
                other = -np.inf if self.survive == "leader" else score  # ignore follower failures
                score = np.where(alive, other, score.min(axis=0))
            per_failure.append(score)
        losses = np.stack(per_failure)
        return losses.max(axis=0), losses.argmax(axis=0)

    def _distances(self, sets: Places) -> _Distances:
        users, diagonal = self.users[:, None, None], range(len(sets))
        one_way = np.where(sets[:, None] == sets, self.zone_ms, self.delay_ms[sets[:, None], sets])
        one_way[diagonal, diagonal] = 0.0
        from_client, to_client = self.delay_ms[users, sets], self.delay_ms[sets, users]
        # A client uses its local replica, or else the nearest.
        entry_cost = np.where(sets == users, -1.0, from_client + to_client)
        return _Distances(one_way, one_way + one_way.swapaxes(0, 1), from_client, to_client, entry_cost)

    def _latencies(self, has_leader: bool, distances: _Distances, alive: Flags) -> list[tuple[float, Numbers]]:
        """Return the share and latencies of each operation type, given the ``alive`` replicas.

        Latencies have the axes (client site, leader, set). For leaderless protocols, the leader axis has length 1.
        """
        one_way, rtts, from_client, to_client, entry_cost = distances
        size = len(one_way)
        rtts = _sorted(np.where(alive, rtts, np.inf))
        entry = np.where(alive, entry_cost, np.inf).argmin(axis=1)[:, None]
        majority_rtt = rtts[:, majority(size) - 1]
        reads, read_by = self.demand.reads, self.demand.read_by

        def via_entry(quorum: int) -> Numbers:
            """Return the client's RTT to its entry replica plus that replica's RTT to a quorum."""
            latency: Numbers = np.take_along_axis(from_client + to_client + rtts[:, quorum - 1], entry, 1)
            return latency

        if has_leader:
            leader_rtt = np.where(alive, self._leader_rtt(distances, entry), np.inf)
            write = leader_rtt + majority_rtt
            at_leader = self.demand.route == "leader"
            quorum_read = write if at_leader else np.broadcast_to(via_entry(majority(size)), write.shape)
            by_operation = [
                (1 - reads, write),
                (reads, {"log": write, "lease": leader_rtt, "quorum": quorum_read}[read_by]),
            ]
        else:
            ordered = 1 - reads if read_by == "quorum" else 1.0
            fast = via_entry(epaxos_fast_quorum(size))
            accept = np.take_along_axis(majority_rtt[None], entry, 1)
            # Without a fast quorum, every command takes the slow path: two round trips to a majority.
            slow = np.where(np.isinf(fast), via_entry(majority(size)), fast) + accept
            fast = np.minimum(fast, slow)
            conflict = self.demand.conflict
            by_operation = [
                (ordered * (1 - conflict), fast),
                (ordered * conflict, slow),
                (1 - ordered, via_entry(majority(size))),
            ]
        return [(share, each) for share, each in by_operation if share > 0]

    def _leader_rtt(self, distances: _Distances, entry: Places) -> Numbers:
        """Return the delay of the route to the leader and back, with axes (client site, leader, set)."""
        one_way, rtts, from_client, to_client, _ = distances
        if self.demand.route == "leader":
            return from_client + to_client
        to_leader = entry, np.arange(len(one_way))[:, None], np.arange(one_way.shape[2])
        if self.demand.route == "nearest":
            return np.take_along_axis(from_client + to_client, entry, 1) + rtts[to_leader]
        return np.take_along_axis(from_client, entry, 1) + one_way[to_leader] + to_client

    def _p99(self, by_operation: Sequence[tuple[float, Numbers]]) -> Numbers:
        """Return the 99th percentile over all operations, with axes (leader, set)."""
        latencies = np.concatenate([each for _, each in by_operation])
        weights = np.concatenate([share * self.weights for share, _ in by_operation])
        order = latencies.argsort(axis=0)
        enough = weights[order].cumsum(axis=0) >= 0.99 - 1e-9
        found: Numbers = np.take_along_axis(latencies, np.take_along_axis(order, enough.argmax(axis=0)[None], 0), 0)[0]
        return found


def _starting_with(first: Deployment, others: Sequence[Deployment]) -> list[Deployment]:
    return [first, *(each for each in others if each != first)]


def _nearly_as_good(one: Deployment, other: Deployment) -> bool:
    """Return whether ``one`` is at most 10 % slower than ``other`` on every metric."""
    pairs = [(getattr(one, name), getattr(other, name)) for name in ("mean_ms", "p99_ms", "worst_ms", "after_ms")]
    return all(own_ms <= 1.1 * other_ms for own_ms, other_ms in pairs)


def region_of(topology: Topology, site: str) -> str:
    """Return the site of ``topology`` that contains ``site``, which may be a zone."""
    return site if site in topology.sites else split_zone(site)[0]


def zones(regions: Sequence[str]) -> tuple[str, ...]:
    """Name each replica after its region, or after a zone if the region has several replicas."""
    letters = {region: iter(ascii_lowercase) for region in regions}
    return tuple(zone_name(each, next(letters[each])) if regions.count(each) > 1 else each for each in regions)


def _mean_over_operations(by_operation: Sequence[tuple[float, Numbers]]) -> Numbers:
    """Return the weighted mean over operation types, with axes (client site, leader, set)."""
    total: Numbers = sum((share * each for share, each in by_operation[1:]), by_operation[0][0] * by_operation[0][1])
    return total


def _sorted(rtts: Numbers) -> Numbers:
    """Sort ``rtts`` in place along axis 1 with odd-even transposition sort.

    For thousands of very short rows, this is much faster than sorting each row.
    """
    for turn in range(rtts.shape[1]):
        pairs = rtts.shape[1] - turn % 2 & ~1
        low, high = rtts[:, turn % 2 : turn % 2 + pairs : 2], rtts[:, turn % 2 + 1 : turn % 2 + 1 + pairs : 2]
        low[:], high[:] = np.minimum(low, high), np.maximum(low, high)
    return rtts


def _chunks(sets: Places) -> Iterator[Places]:
    for start in range(0, sets.shape[1], CHUNK):
        yield sets[:, start : start + CHUNK]


def _lowest_scores(points: Numbers, most: int) -> Places:
    """Return the indices of the columns that score lowest in row 0. Their number is ``most``, plus any ties."""
    bound = np.partition(points[0], min(most, points.shape[1]) - 1)[:most].max()
    return np.flatnonzero(points[0] <= bound)


def _undominated(points: Numbers) -> Places:
    """Return the Pareto-optimal columns in lexicographic order, without duplicates."""
    pivot = points[:, [points.sum(axis=0).argmin()]]
    remaining = np.flatnonzero((points <= pivot).any(axis=0))  # discard most dominated columns before sorting
    remaining, found = remaining[np.lexsort(points[::-1, remaining])], []
    while len(remaining):
        found.append(remaining[0])
        remaining = remaining[(points[:, remaining] < points[:, remaining[:1]]).any(axis=0)]
    return np.array(found, dtype=np.intp)
