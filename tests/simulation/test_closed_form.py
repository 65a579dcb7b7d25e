"""Without jitter and machine costs, simulated latency equals a closed form of the RTT matrix.

Example: the five sites of the EPaxos paper (VA, CA, OR, JP, EU), with its published RTTs and three inferred ones.

With a Multi-Paxos or Raft leader in CA, the RTTs to OR, VA, JP and EU are 21, 85, 118 and 156 ms. A majority is CA and
two others, so a commit takes 85 ms. Each client adds its own RTT to CA. An EPaxos fast quorum is the client's local
replica and two others, so a commit takes the RTT to the second nearest peer. All values are in ms:

    Site   Leader in CA      In the paper   Two nearest peers   EPaxos
    VA      85 + 85 = 170    170             80,  85             85
    CA       0 + 85 =  85     84             21,  85             85
    OR      21 + 85 = 106    106             21,  80             80
    JP     118 + 85 = 203    210            118, 127            127
    EU     156 + 85 = 241    250             90, 156            156
"""

import random

import numpy as np
import pytest
from msgspec.structs import replace
from worlds import NS_PER_MS, geography_of, quorum_ms, round_trip_ms

from consensus_bench.inputs.latency.loading import load_topology, topology_names
from consensus_bench.measure.operations import operations_of
from consensus_bench.simulation.network import Geography
from consensus_bench.simulation.profiles import find_profile
from consensus_bench.simulation.workload import Workload
from consensus_bench.simulation.world import World
from consensus_bench.simulation.world_state import Settings
from consensus_bench.topology import Topology, summarise
from consensus_bench.topology.deployment import resolve_sites

TOLERANCE_MS = 0.01
SUBSETS = 15


def medians_ms(protocol: str, geography: Geography, leader: int | None) -> list[float]:
    """Each client site's median commit latency, in a run without jitter and costs."""
    slowest_ns = max(map(max, geography.one_way_ns))
    world = World(
        Settings(
            protocol=protocol, geography=geography, workload=Workload(clients=1, conflict=0.0),
            profile=find_profile("zero"), seed=1, first_leader=leader, warmup_s=1.0,
            duration_s=1.0 + 12e-9 * slowest_ns,
        )
    )  # fmt: skip
    world.run()
    world.close()
    operations = operations_of(world)
    latency = operations.answered_ns - operations.execution_delay_ns - operations.due_ns
    measured = (operations.due_ns > world.warmup_ns) & (operations.answered_ns > 0)
    sites = range(len(geography.clients))
    return [float(np.median(latency[measured & (operations.site == i)])) / NS_PER_MS for i in sites]


def leader_ms(g: Geography, client: int, leader: int) -> float:
    return round_trip_ms(g, client, leader) + quorum_ms(g, leader, len(g.replicas) // 2 + 1)


def epaxos_ms(g: Geography, client: int) -> float:
    f = len(g.replicas) // 2
    return quorum_ms(g, client, f + (f + 1) // 2)


def check(g: Geography) -> None:
    """Compare every protocol and leader placement with the closed forms."""
    for protocol in ("multi-paxos", "raft"):
        for leader in g.replicas:
            expected = [leader_ms(g, client, leader) for client in g.clients]
            got = medians_ms(protocol, g, leader)
            assert got == pytest.approx(expected, abs=TOLERANCE_MS), f"{protocol} led from {g.places[leader]}"
    expected = [epaxos_ms(g, client) for client in g.clients]
    assert medians_ms("epaxos", g, None) == pytest.approx(expected, abs=TOLERANCE_MS)


def test_five_sites_of_the_epaxos_paper() -> None:
    """The expected values are derived in the module docstring."""
    g = geography_of(load_topology("epaxos-sosp13"), ["VA", "CA", "OR", "JP", "EU"])
    led_from_ca = [170.0, 85.0, 106.0, 203.0, 241.0]
    assert medians_ms("multi-paxos", g, 1) == pytest.approx(led_from_ca, abs=TOLERANCE_MS)
    assert medians_ms("raft", g, 1) == pytest.approx(led_from_ca, abs=TOLERANCE_MS)
    assert medians_ms("epaxos", g, None) == pytest.approx([85.0, 85.0, 80.0, 127.0, 156.0], abs=TOLERANCE_MS)


def subsets(topology: Topology) -> list[list[str]]:
    """Draw random sets of 3, 5 or 7 sites and drop duplicates, which are common in small topologies."""
    rng = random.Random(topology.name)
    chosen: dict[frozenset[str], list[str]] = {}
    for number in range(SUBSETS):
        sites = rng.sample(topology.sites, min((3, 5, 7)[number % 3], len(topology.sites)))
        chosen.setdefault(frozenset(sites), sites)
    return list(chosen.values())


@pytest.mark.parametrize("part", range(5))
@pytest.mark.parametrize("name", topology_names())
@pytest.mark.slow
def test_random_sites_and_every_leader(name: str, part: int) -> None:
    topology = load_topology(name)
    for sites in subsets(topology)[part::5]:
        check(geography_of(topology, sites))


@pytest.mark.parametrize(
    ("replicas", "clients"),
    [
        ("us-east-1:2,eu-west-1:2,ap-south-1", "Mumbai,Virginia,Tokyo"),
        ("us-east-1:3,us-west-2:2,eu-west-1:2", "us-west-2:2,Dublin,Frankfurt"),
        ("us-east-2:3", "sa-east-1,us-east-2"),
    ],
)
@pytest.mark.slow
def test_several_replicas_in_a_region(replicas: str, clients: str) -> None:
    """Simulated latencies match the output of ``topology`` for every client and leader placement."""
    whole = load_topology("aws-2025", zone_rtt_ms=0.7)
    sites, client_sites = resolve_sites(whole, replicas.split(","), clients.split(","))
    topology = whole.select(sites, client_sites)
    places = {site: number for number, site in enumerate(topology.sites)}
    geography = Geography(
        topology.sites, topology.delays_ns(), tuple(range(len(sites))), tuple(places[site] for site in client_sites)
    )
    for entry in summarise(topology, sites, client_sites, "direct").latencies:
        if entry.leader is not None:
            for protocol in ("multi-paxos", "raft"):
                leader = places[entry.leader]
                got = medians_ms(protocol, replace(geography, tie_order=geography.sites().tie_order(leader)), leader)
                assert got == pytest.approx(list(entry.per_site_ms.values()), abs=TOLERANCE_MS), entry.leader
        elif entry.protocol == "epaxos, fast path":
            got = medians_ms("epaxos", geography, None)
            assert got == pytest.approx(list(entry.per_site_ms.values()), abs=TOLERANCE_MS)
