"""Resolving a scenario's sites, protocols, options and initial leader."""

from itertools import permutations
from typing import Any

import pytest
from small import BROKEN, PRIMARY, SITES, small

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.measure.metrics.latency import rounded
from consensus_bench.scenario.bounds import bounds
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import DEFAULT_SITES, make_scenario
from consensus_bench.simulation.faults.parsing import fault_line


def test_the_default_is_five_regions_and_the_three_protocols() -> None:
    setup = prepare(make_scenario({}))
    assert setup.sites == setup.client_sites == DEFAULT_SITES
    assert [entry.label for entry in setup.entries] == ["multi-paxos", "raft", "epaxos"]


def test_all_sites_of_a_small_topology_are_used() -> None:
    assert len(prepare(make_scenario({"topology": "epaxos-sosp13"})).sites) == 5


def test_a_client_site_needs_no_replica() -> None:
    setup = prepare(small(client_sites=["sa-east-1", "eu-west-1"]))
    geography = setup.geography
    assert [geography.places[r] for r in geography.replicas] == SITES
    assert [geography.places[c] for c in geography.clients] == ["sa-east-1", "eu-west-1"]
    assert setup.topology.sites == (*SITES, "sa-east-1")


def test_regions_and_cities_are_understood_wherever_a_site_is_named() -> None:
    faults = ["crash-site:Virginia@2", "partition:Dublin|ap-south-1@3+1", "hand-over:leader@4,to=Ashburn"]
    members = "change-members:leader@5,members=us-east-1+Mumbai"
    setup = prepare(
        small(
            sites=["Virginia:2", "eu-west-1:2", "ap-south-1"],
            client_sites=["us-east-1", "Mumbai", "Tokyo"],
            leader="Dublin",
            protocols=["raft"],
            zone_rtt_ms=0.6,
            faults=[*faults, members],
            duration=6.0,
        )
    )
    assert setup.sites == ("us-east-1a", "us-east-1b", "eu-west-1a", "eu-west-1b", "ap-south-1")
    assert setup.client_sites == ("us-east-1a", "ap-south-1", "ap-northeast-1")
    assert setup.leader_site == "eu-west-1a"
    assert setup.geography.one_way_ns[0][1] == 300_000
    assert [fault.target for fault in setup.scenario.faults] == [
        "us-east-1",
        "eu-west-1|ap-south-1",
        "leader",
        "leader",
    ]
    assert [fault_line(fault) for fault in setup.scenario.faults[2:]] == [
        "hand-over:leader@4,to=us-east-1a",
        "change-members:leader@5,members=us-east-1a+us-east-1b+ap-south-1",
    ]
    assert prepare(setup.scenario) == setup


def test_the_best_leader_minimizes_mean_latency() -> None:
    """With three replicas, latency is the round trip to the leader plus the leader's round trip to its nearest peer."""
    topology = load_topology("aws-2025-net")
    for sites in permutations(SITES):
        setup = prepare(small(sites=list(sites)))

        def mean(leader: str) -> float:
            nearest = min(
                (topology.rtt(leader, other) + topology.rtt(other, leader)) / 2 for other in SITES if other != leader
            )
            client_rtts = [
                (topology.rtt(client, leader) + topology.rtt(leader, client)) / 2
                for client in SITES
                if client != leader
            ]
            return nearest + sum(client_rtts) / len(SITES)

        assert setup.leader_site == min(SITES, key=mean)
        assert setup.leader_site in setup.leader_choice
        assert f"{rounded(mean(setup.leader_site))} ms" in setup.leader_choice


def test_the_leader_can_be_pinned_or_elected() -> None:
    assert prepare(small(leader="us-west-2")).first_leader == 1
    assert prepare(small(leader="none")).first_leader is None


def test_labels_compare_one_protocol_with_different_options() -> None:
    options = {"old": {"rules": "sosp13"}, "epaxos": {"thrifty": "true"}}
    setup = prepare(small(protocols=["epaxos", "old=epaxos"], options=options))
    assert [(c.label, c.spec, c.options) for c in setup.entries] == [
        ("epaxos", "epaxos", {"thrifty": True}),
        ("old", "epaxos", {"rules": "sosp13"}),
    ]


def test_options_of_an_unused_protocol_are_validated() -> None:
    assert prepare(small(options={"epaxos": {"thrifty": True}})).scenario.options == {}
    with pytest.raises(ConfigError, match=r"thirfty'.*'thrifty'"):
        prepare(small(options={"epaxos": {"thirfty": True}}))


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"topology": "aws-2026"}, "topology 'aws-2026'.*did you mean 'aws-2025'"),
        (
            {"sites": ["us-east-1", "us-west-2", "eu-wst-1"]},
            "site 'eu-wst-1' is not in topology aws-2025-net; did you mean 'eu-west-1'",
        ),
        ({"sites": ["us-east-1a", "us-west-2", "us-east-1a"]}, "site 'us-east-1a' is named twice"),
        ({"sites": ["us-east-1:2"]}, "too few replicas"),
        ({"zone_rtt_ms": -1}, "zone_rtt_ms = -1"),
        ({"sites": ["us-east-1", "us-west-2"]}, "too few replicas"),
        ({"client_sites": ["mars"]}, "site 'mars' is not in topology aws-2025-net"),
        ({"topology": "gcp-2019", "sites": []}, "sites: choose from the 20 sites of gcp-2019"),
        ({"leader": "sa-east-1"}, "leader 'sa-east-1' is not a replica's site"),
        ({"leader": "Dubiln"}, "leader 'Dubiln' is not a replica's site; did you mean 'Dublin'"),
        ({"client_sites": ["Mumbai"], "leader": "Mumbai"}, "'Mumbai' is not a replica's site: choose from us-east-1"),
        ({"protocols": ["rafd"]}, "protocol 'rafd' is unknown; did you mean 'raft'"),
        ({"protocols": []}, "protocols: name at least one"),
        ({"protocols": ["epaxos", "epaxos"]}, "protocol 'epaxos' is named twice"),
        ({"protocols": ["a/b=epaxos"]}, "protocol label 'a/b': use letters"),
        ({"protocols": ["$a$=epaxos"]}, "protocol label '\\$a\\$'"),
        ({"protocols": ["none.py:X"]}, "there is no file none.py"),
        ({"protocols": [PRIMARY.replace("FixedPrimary", "Missing")]}, "no subclass of Replica named Missing"),
        ({"options": {"fixed-primary": {"x": 1}}}, "option 'fixed-primary.x' is unknown"),
        ({"options": {"rafd": {}}}, "options of 'rafd': there is no such protocol"),
        ({"options": {"epaxos": {"rules": "x"}}}, "option 'epaxos.rules' = x: choose from star, sosp13"),
        ({"options": {"epaxos": {"thrifty": "perhaps"}}}, "option 'epaxos.thrifty' = perhaps: expected true or false"),
        ({"options": {"epaxos": {"heartbeat_ms": "soon"}}}, "option 'epaxos.heartbeat_ms' = soon: expected a number"),
        ({"options": {"epaxos": {"heartbeat_ms": -1}}}, "heartbeat_ms = -1"),
        ({"options": {"multi-paxos": {"phase2_quorum": 1}}}, "need not intersect"),
        ({"profile": "m5-lage"}, "profile 'm5-lage' is unknown; did you mean 'm5-large'"),
        ({"jitter": "lots"}, "jitter 'lots' is unknown"),
        ({"topology": "epaxos-sosp13", "sites": [], "jitter": "empirical"}, "has no latency distribution"),
    ],
)
def test_invalid_settings_are_rejected_in_one_line(changes: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message) as caught:
        prepare(small(**changes))
    assert "\n" not in str(caught.value)


def test_epaxos_bound_and_floor() -> None:
    """With three replicas, EPaxos' latency and the lower bound for any protocol both equal the RTT to the nearest peer.

    From us-east-1, that is (64.419 + 64.031) / 2 - 3.3 ms to us-west-2.
    """
    found = {b.site: b for b in bounds(prepare(small(protocols=["epaxos"])))}
    assert found["us-east-1"].bound_ms == pytest.approx(60.925)
    assert found["us-east-1"].floor_ms == pytest.approx(60.925)


def test_there_is_no_closed_form_for_a_user_protocol_or_unknown_leader() -> None:
    assert {b.bound_ms for b in bounds(prepare(small()))} == {None}
    assert {b.bound_ms for b in bounds(prepare(small(protocols=["multi-paxos"], leader="none")))} == {None}


def test_a_smaller_phase_2_quorum_lowers_the_bound() -> None:
    sites = [*SITES, "ap-northeast-1", "ap-southeast-1"]

    def bound(**options: int) -> float:
        changed = {"protocols": ["multi-paxos"], "leader": "us-east-1", "sites": sites}
        found = bounds(prepare(small(**changed, options={"multi-paxos": options})))[0].bound_ms
        assert found is not None
        return found

    assert bound(phase1_quorum=4, phase2_quorum=2) < bound()


def test_flexible_quorums_lower_the_floor() -> None:
    """With a quorum of two, the leader waits only for us-west-2 (60.925 ms). A majority would take 66.4 ms."""
    found = bounds(
        prepare(
            small(
                protocols=["multi-paxos"],
                leader="us-east-1",
                sites=[*SITES, "ap-northeast-1", "ap-southeast-1"],
                options={"multi-paxos": {"phase1_quorum": 4, "phase2_quorum": 2}},
            )
        )
    )
    at_leader = next(b for b in found if b.site == "us-east-1")
    assert at_leader.bound_ms == at_leader.floor_ms == pytest.approx(60.925)
    assert all(b.bound_ms is not None and b.bound_ms >= b.floor_ms for b in found)


def test_timestamp_ordered_queueing_has_no_closed_form() -> None:
    changed = small(protocols=["epaxos"], options={"epaxos": {"rules": "sosp13", "toq": True}})
    assert {b.bound_ms for b in bounds(prepare(changed))} == {None}


def test_a_modified_protocol_has_no_closed_form() -> None:
    assert {b.bound_ms for b in bounds(prepare(small(protocols=[f"{BROKEN}:StaleReads"])))} == {None}
