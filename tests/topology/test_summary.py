"""The summary of a matrix: links, asymmetries, and latencies per leader."""

import json
from pathlib import Path

import pytest
from released import invoke

from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.topology import summarise
from consensus_bench.topology.deployment import resolve_sites


def test_aws_2025_has_sixteen_asymmetric_pairs() -> None:
    aws = load_topology("aws-2025")
    summary = summarise(aws, aws.sites, aws.sites, "direct")
    assert (len(summary.links), len(summary.asymmetric)) == (528, 16)
    worst = summary.asymmetric[0]
    assert (worst.a, worst.b) == ("me-south-1", "us-west-2")
    assert worst.asymmetry == pytest.approx(262.9 / 214.9 - 1, abs=0.001)
    assert summary.latencies == []  # not computed for more than nine replicas
    assert summary.best_leader is None


def test_a_link_is_compared_with_light_in_fibre() -> None:
    paper = load_topology("epaxos-sosp13")
    link = summarise(paper, paper.sites, paper.sites).links[0]
    assert (link.a, link.b, link.from_a_ms, link.from_b_ms) == ("VA", "CA", 85, 85)
    assert link.distance_km == pytest.approx(3846, abs=1)  # Ashburn to San Jose
    assert link.floor_ms == pytest.approx(38.46, abs=0.01)
    assert link.ratio == pytest.approx(85 / 38.46, abs=0.01)


def test_latencies_of_remote_clients() -> None:
    # The only clients are in JP. Their RTTs to the replicas are CA 118, VA 188 and EU 278, so they contact CA.
    # Leader in CA: 118 plus a quorum RTT of 85. Leader in VA: JP->CA 59, CA->VA 42.5, quorum RTT 85, VA->JP 94.
    # EPaxos: 118 plus CA's quorum RTT of 85. Lower bound, with VA responding: 59 + 42.5 + 94 = 195.5.
    paper = load_topology("epaxos-sosp13")
    summary = summarise(paper.select(["CA", "VA", "EU", "JP"]), ["CA", "VA", "EU"], ["JP"], "direct")
    mean = {(entry.protocol, entry.leader): entry.mean_ms for entry in summary.latencies}
    assert mean["multi-paxos, raft", "CA"] == 203
    assert mean["multi-paxos, raft", "VA"] == 280.5
    assert mean["epaxos, fast path", None] == 203
    assert mean["epaxos, slow path", None] == 288
    assert mean["floor of any protocol", None] == 195.5
    assert summary.best_leader == "CA"


@pytest.mark.parametrize(("route", "expected"), [("nearest", 118 + 85 + 85), ("leader", 188 + 85), ("direct", 280.5)])
def test_a_remote_leader_follows_the_route(route, expected, tmp_path) -> None:
    sites = ["--sites", "CA,VA,EU", "--client-sites", "JP", "--route", route, "--no-figures", "--json"]
    printed = json.loads(invoke("topology", "epaxos-sosp13", *sites).stdout)
    assert [row["mean_ms"] for row in printed["latencies"] if row["leader"] == "VA"] == [expected]


def test_fibre_bound_requires_locations(tmp_path: Path) -> None:
    (tmp_path / "mine.csv").write_text("source,destination,rtt_ms\nattic,basement,5\n")
    mine = load_topology(str(tmp_path / "mine.csv"))
    (link,) = summarise(mine, mine.sites, mine.sites).links
    assert (link.distance_km, link.floor_ms, link.ratio) == (None, None, None)


def test_a_large_cluster_keeps_a_client_site_in_any_zone():
    aws = load_topology("aws-2020")
    replicas, _ = resolve_sites(aws, ["us-east-1:5", "us-west-2:5"])
    first, second = (summarise(aws.select(replicas), replicas, [site]).latencies for site in replicas[:2])
    assert {tuple(entry.per_site_ms) for entry in second} == {(replicas[1],)}
    assert [entry.mean_ms for entry in second] == pytest.approx([entry.mean_ms for entry in first], abs=2)
