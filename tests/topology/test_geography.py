"""Distances, speed-of-light bounds and triangle inequality violations."""

import pytest

from consensus_bench.inputs.latency.loading import load_topology, topology_names
from consensus_bench.topology import Location, distance_km, fibre_floor_ms, triangle_violations


def test_distances_on_the_globe() -> None:
    # A quarter of the equator, and pole to pole, on a sphere of radius 6371 km.
    assert distance_km(Location("a", 0, 0), Location("b", 0, 90)) == pytest.approx(10007.54, abs=0.01)
    assert distance_km(Location("n", 90, 0), Location("s", -90, 0)) == pytest.approx(20015.09, abs=0.01)
    # Across the date line it is two degrees, not 358.
    assert distance_km(Location("w", 0, 179), Location("e", 0, -179)) == pytest.approx(222.39, abs=0.01)


def test_fibre_bound_uses_200_km_per_ms() -> None:
    # 10007.5 km at 200 km/ms: 50.04 ms one way, 100.08 ms there and back.
    assert fibre_floor_ms(Location("a", 0, 0), Location("b", 0, 90)) == pytest.approx(100.075, abs=0.001)


@pytest.mark.parametrize("name", topology_names())
def test_no_shipped_link_is_faster_than_light(name: str) -> None:
    topology = load_topology(name)
    pairs = [(a, b) for a in topology.sites for b in topology.sites if a != b and topology.is_measured(a, b)]
    places = [(a, b, topology.place(a), topology.place(b)) for a, b in pairs]
    assert all(topology.rtt(a, b) > fibre_floor_ms(here, there) for a, b, here, there in places if here and there)


def test_triangle_violations_in_the_built_in_matrices() -> None:
    assert len(triangle_violations(load_topology("gcp-2019"))) == 28
    assert len(triangle_violations(load_topology("aws-2020"))) == 110
    # OR-EU takes 174 ms directly but 80 + 90 via VA. JP-EU takes 278 ms directly but 118 + 156 via CA.
    found = triangle_violations(load_topology("epaxos-sosp13"))
    assert [(d.source, d.via, d.destination, d.direct_ms, d.indirect_ms) for d in found] == [
        ("EU", "VA", "OR", 174, 170), ("OR", "VA", "EU", 174, 170),
        ("EU", "CA", "JP", 278, 274), ("JP", "CA", "EU", 278, 274),
    ]  # fmt: skip
    assert found[0].excess == pytest.approx(4 / 170)


def test_tolerance_decides_what_counts_as_a_detour() -> None:
    assert len(triangle_violations(load_topology("epaxos-sosp13"), tolerance=0.02)) == 2
    assert triangle_violations(load_topology("epaxos-sosp13"), tolerance=0.03) == []
