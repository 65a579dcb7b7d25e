"""Closed-form latencies against worked examples: two published topologies and small synthetic matrices."""

import random
from functools import partial

import pytest

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.topology import Topology, closed_forms
from consensus_bench.topology.closed_forms import (
    Delays,
    best_leader,
    entry_replica,
    epaxos_fast_ms,
    epaxos_fast_quorum,
    epaxos_slow_ms,
    floor_ms,
    leader_based_ms,
)

MS = 1_000_000

direct_ms = partial(leader_based_ms, route="direct")


def per_site(topology: Topology, form: str, *arguments: int) -> list[float]:
    functions = {"leader": direct_ms, "fast": epaxos_fast_ms, "slow": epaxos_slow_ms, "floor": floor_ms}
    delays, replicas = topology.delays_ns(), range(len(topology.sites))
    return [functions[form](delays, replicas, client, *arguments) for client in replicas]


def test_paxi_five_regions() -> None:
    # RTTs from CA: OR 28, VA 65, JP 115, IR 137. CA's nearest majority is {CA, OR, VA}, so its quorum RTT is 65.
    # Client latency is RTT(site, CA) + 65: VA 65 + 65, OR 28 + 65, CA 0 + 65, IR 137 + 65, JP 115 + 65.
    # EPaxos' fast quorum is three of five, so its latency is the RTT to the second nearest peer (from VA: 80).
    paxi = load_topology("paxi-wan")
    assert paxi.sites == ("VA", "OR", "CA", "IR", "JP")
    assert per_site(paxi, "leader", 2) == [130, 93, 65, 202, 180]
    assert per_site(paxi, "fast") == [80, 86, 65, 137, 131]
    assert per_site(paxi, "slow") == [160, 172, 130, 274, 262]  # fast and slow quorums are both three of five
    # Every site has a replica and no detour is faster, so the lower bound is the RTT to the nearest majority.
    assert per_site(paxi, "floor") == [80, 86, 65, 137, 131]
    # With the leader in CA, the mean latency is (130 + 93 + 65 + 202 + 180) / 5 = 134. It is 157.4 with the leader
    # in VA, 165.8 in OR, and higher in IR and JP.
    assert best_leader(paxi.delays_ns(), range(5), range(5)) == (2, 134)


def test_epaxos_paper_with_the_leader_in_california() -> None:
    # RTTs from CA: OR 21, VA 85, JP 118, EU 156. The quorum RTT is 85, so the client latencies are
    # VA 85 + 85, CA 85, OR 21 + 85, JP 118 + 85, EU 156 + 85 (SOSP'13 Fig. 4 measures 170, 84, 106, 210, 250).
    paper = load_topology("epaxos-sosp13")
    assert paper.sites == ("VA", "CA", "OR", "JP", "EU")
    assert per_site(paper, "leader", 1) == [170, 85, 106, 203, 241]
    # The fast path takes one round trip to each site's second nearest peer.
    assert per_site(paper, "fast") == [85, 85, 80, 127, 156]


def test_three_sites_of_the_epaxos_paper() -> None:
    # Both quorums are two of three. The RTTs are CA-VA 85, VA-EU 90 and CA-EU 156.
    three = load_topology("epaxos-sosp13").select(["CA", "VA", "EU"])
    assert per_site(three, "fast") == [85, 85, 90]
    assert per_site(three, "leader", 0) == [85, 170, 241]


# One-way delays that differ by direction: a->b 10, b->a 30, a->c 20, c->a 5, b->c 7, c->b 50 (ms).
ASYMMETRIC: Delays = tuple(
    tuple(delay * MS for delay in row) for row in ((0, 10, 20), (30, 0, 7), (5, 50, 0))
)  # fmt: skip


def test_each_leg_uses_its_own_direction() -> None:
    # The leader a has RTTs of 40 to b and 25 to c, so its quorum RTT is 25. Client at b: b->a 30, quorum 25, a->b 10.
    assert direct_ms(ASYMMETRIC, range(3), 1, 0) == 30 + 25 + 10
    # Client at c: c->a 5, quorum 25, a->c 20.
    assert direct_ms(ASYMMETRIC, range(3), 2, 0) == 5 + 25 + 20
    # At b: b-a-b 40, b-c-b 57: the fast quorum is {a, b}.
    assert epaxos_fast_ms(ASYMMETRIC, range(3), 1) == 40


def test_remote_client_uses_the_nearest_replica_and_the_leader_responds() -> None:
    # The replicas are at a, b and c. The client at x is 4 ms from b and 90 ms from the others, so it contacts b.
    delays = [[0, 10, 20, 90], [30, 0, 7, 4], [5, 50, 0, 90], [90, 4, 90, 0]]
    with_client = [[delay * MS for delay in row] for row in delays]
    assert entry_replica(with_client, (0, 1, 2), 3) == 1
    # x->b 4, b->a 30, a's quorum RTT 25, a->x 90.
    assert direct_ms(with_client, (0, 1, 2), 3, 0) == 4 + 30 + 25 + 90
    # x->b 4, b's quorum RTT 40, b->x 4. If b is the leader, it does not forward the request.
    assert epaxos_fast_ms(with_client, (0, 1, 2), 3) == 4 + 40 + 4
    assert direct_ms(with_client, (0, 1, 2), 3, 1) == 4 + 40 + 4


def test_local_rtt_applies_only_between_client_and_replica() -> None:
    delays = load_topology("paxi-wan").delays_ns(local_rtt_ms=0.5)
    assert epaxos_fast_ms(delays, range(5), 2) == 65.5  # client at CA: 0.25 + 65 + 0.25
    assert direct_ms(delays, range(5), 2, 2) == 65.5  # the leader is at the client's site
    assert direct_ms(delays, range(5), 0, 2) == 130.25  # VA: 0.25 to its replica; CA responds directly


def test_flexible_quorums_reduce_commit_latency() -> None:
    # FPaxos: a phase-2 quorum of two of five needs only CA's nearest, OR at 28.
    delays = load_topology("paxi-wan").delays_ns()
    assert direct_ms(delays, range(5), 0, 2, quorum=2) == 65 + 28


def test_flexible_quorums_reduce_the_lower_bound() -> None:
    # With a quorum of two, the bound is each site's RTT to its nearest peer.
    paxi = load_topology("paxi-wan")
    assert per_site(paxi, "floor", 2) == [65, 28, 28, 80, 115]


@pytest.mark.parametrize("quorum", [0, 6])
def test_a_quorum_that_cannot_be_formed_is_rejected(quorum: int) -> None:
    delays = load_topology("paxi-wan").delays_ns()
    with pytest.raises(ConfigError, match=rf"quorum of {quorum}"):
        direct_ms(delays, range(5), 0, 2, quorum=quorum)
    with pytest.raises(ConfigError, match=rf"quorum of {quorum}"):
        floor_ms(delays, range(5), 0, quorum=quorum)


def test_sizes_of_epaxos_fast_quorums() -> None:
    assert [epaxos_fast_quorum(n) for n in range(1, 11)] == [1, 2, 2, 3, 3, 4, 5, 5, 6, 7]


def test_lower_bound_allows_another_replica_to_respond() -> None:
    # x is 10 ms from both r and s, which are 20 ms apart. The path x -> r -> s -> x reaches a majority in 10 + 20 + 10
    # ms. A response from r would take 10 + 40 + 10 ms.
    delays = [[0, 20, 500, 10], [20, 0, 500, 10], [500, 500, 0, 500], [10, 10, 500, 0]]
    assert floor_ms([[delay * MS for delay in row] for row in delays], (0, 1, 2), 3) == 40


def test_no_closed_form_is_below_the_lower_bound() -> None:
    rng = random.Random(11)
    aws = load_topology("aws-2025")  # it is asymmetric and violates the triangle inequality
    for _ in range(100):
        sites = rng.sample(aws.sites, 8)
        replicas, clients = range(5), range(8)  # three client sites have no replica
        delays = aws.delays_ns(sites)
        for client in clients:
            floor = floor_ms(delays, replicas, client)
            assert epaxos_fast_ms(delays, replicas, client) >= floor
            assert all(direct_ms(delays, replicas, client, leader) >= floor for leader in replicas)


def test_the_lower_bounds_of_all_clients_share_their_paths() -> None:
    delays = [[abs(a - b) * 7 * MS for b in range(5)] for a in range(5)]
    caches = (closed_forms._floyd_warshall, closed_forms._paths_via_quorum)
    for cache in caches:
        cache.cache_clear()
    assert [floor_ms(delays, range(5), client) for client in range(5)] == [28, 14, 14, 14, 28]
    assert [cache.cache_info().misses for cache in caches] == [1, 1]
    assert floor_ms(delays, range(5), 2, quorum=5) == 28
