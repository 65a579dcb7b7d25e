"""The placement search with witnesses, learners, read modes and limits."""

from itertools import combinations
from math import inf

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.planner.role_sites import RoleSites
from consensus_bench.planner.search import Demand, LatencyLimit, Placement
from consensus_bench.topology.closed_forms import ROUTES, Roles, leader_based_ms, read_ms

AWS = load_topology("aws-2025")
DELAYS = AWS.delays_ns()
VIRGINIA, OHIO, OREGON, SYDNEY, FRANKFURT = "us-east-1", "us-east-2", "us-west-2", "ap-southeast-2", "eu-central-1"
USERS = {VIRGINIA: 5.0, FRANKFURT: 2.0, SYDNEY: 1.0}
FEW = [VIRGINIA, OHIO, OREGON, SYDNEY, FRANKFURT, "eu-west-1"]
RAFT = ("raft",)
MODES = ("log", "index", "lease", "quorum", "local")


@pytest.mark.slow
@settings(max_examples=60, deadline=None, derandomize=True)
@given(
    st.permutations(FEW),
    st.integers(0, 1),
    st.integers(0, 2),
    st.sampled_from(ROUTES),
    st.sampled_from(MODES),
    st.booleans(),
)
def test_latency_with_roles_matches_the_scalar_closed_forms(replicas, witnesses, learners, route, mode, at_follower):
    demand = Demand(users=USERS, reads=0.9, read_by=mode, route=route, follower_reads=at_follower)
    placement = Placement(AWS, demand)
    found = placement.evaluate(RAFT, replicas, 1, witnesses, learners)
    places, voters = [AWS.index(site) for site in replicas], len(replicas) - learners
    roles = Roles(tuple(places[voters - witnesses : voters]), tuple(places[voters:]))
    for site in USERS:
        case = DELAYS, places, AWS.index(site), places[1]
        write, read = leader_based_ms(*case, route=route, roles=roles), read_ms(*case, mode, at_follower, route, roles)
        assert placement.by_site_ms(found, "write")[site] == pytest.approx(write)
        assert placement.by_site_ms(found, "read")[site] == pytest.approx(read)
        assert found.per_site_ms[site] == pytest.approx(0.9 * read + 0.1 * write)
    assert found.mean_ms == pytest.approx(0.9 * found.read_ms + 0.1 * found.write_ms)


def test_chosen_roles_match_brute_force():
    placement = Placement(AWS, Demand(users=USERS, reads=0.95, read_by="local"))
    found = placement.search(FEW[:4], (3,), roles=RoleSites((None,), (None,), tuple(FEW)))
    every = [
        placement.evaluate(RAFT, [*full, witness, learner], leader, 1, 1)
        for full in combinations(FEW[:4], 2)
        for witness in FEW
        for learner in FEW
        for leader in (0, 1)
        if len({*full, witness, learner}) == 4
    ]
    assert found.considered == len(every)
    assert sorted(each.mean_ms for each in found.best) == pytest.approx(sorted(each.mean_ms for each in every)[:10])
    assert {each.protocols for each in found.best} == {("multi-paxos", "raft")}


def test_a_large_search_tries_learners_only_at_the_client_sites():
    (_, learners), _ = RoleSites((), (None,), AWS.sites).tried(AWS, list(USERS), 237_336)
    assert learners == list(USERS)


def test_a_witness_is_a_tie_breaker_between_regions():
    """Two of three voters in Virginia would be faster, but would not survive its loss."""
    placement = Placement(AWS, Demand(users={VIRGINIA: 1.0}))
    found = placement.search([VIRGINIA, OHIO], (3, 5), per_region=3, roles=RoleSites((OREGON,)))
    assert {len(each.replicas) for each in found.best} == {3, 5}
    assert all(each.after_ms < inf and each.witnesses == (OREGON,) for each in found.best)
    assert all(OREGON not in each.preferred_leaders for each in found.best)


def test_a_distant_learner_does_not_count_for_the_outage_target():
    placement = Placement(AWS, Demand(users=USERS))
    best = placement.search(AWS.sites[:-1], (3,), farthest_ms=30, roles=RoleSites((), (SYDNEY,))).best[0]
    assert best.learners == (SYDNEY,) and len(best.voters) == 3


def test_local_reads_do_not_hide_the_loss_of_the_majority():
    placement = Placement(AWS, Demand(users=USERS, reads=1.0, read_by="local"))
    for leader in (0, None):
        assert placement.evaluate(RAFT, [VIRGINIA, VIRGINIA, OHIO], leader).after_ms == inf


@settings(max_examples=20, deadline=None, derandomize=True)
@given(st.lists(st.sampled_from(AWS.sites), min_size=5, max_size=5, unique=True))
def test_each_preferred_leader_is_the_best_after_the_earlier_ones_fail(replicas):
    found = Placement(AWS, Demand(users=USERS)).evaluate(RAFT, replicas, 2)
    assert len(found.preferred_leaders) == 3 and found.preferred_leaders[0] == replicas[2]
    for failed in (1, 2):
        alive = [AWS.index(site) for site in replicas if site not in found.preferred_leaders[:failed]]
        means = {
            AWS.sites[leader]: sum(
                share * leader_based_ms(DELAYS, alive, AWS.index(site), leader, 3, "nearest")
                for site, share in USERS.items()
            )
            for leader in alive
        }
        assert means[found.preferred_leaders[failed]] == pytest.approx(min(means.values()))


@pytest.mark.slow
@pytest.mark.parametrize("limit_ms", [260, 100])
def test_limits_select_the_best_that_meets_them_or_else_the_closest(limit_ms, monkeypatch):
    monkeypatch.setattr("consensus_bench.planner.search.CHUNK", 3)
    demand = Demand(users=USERS, reads=0.5, read_by="lease")
    free, limited = Placement(AWS, demand), Placement(AWS, demand, limits=[LatencyLimit("", "read", 0.99, limit_ms)])
    every = [free.evaluate(RAFT, chosen, leader) for chosen in combinations(FEW, 3) for leader in range(3)]
    expected = min((max(max(free.by_site_ms(each, "read").values()) - limit_ms, 0), each.mean_ms) for each in every)
    found = limited.search(FEW, (3,), RAFT).best
    assert (found[0].over_limit_ms, min(each.mean_ms for each in found)) == pytest.approx(expected)
    assert (found[0].over_limit_ms > 0) == (limit_ms == 100)


def test_a_family_that_misses_a_limit_ranks_last():
    """EPaxos has the lower mean, but its slow path sets the 99th percentile."""
    demand, sites = (
        Demand(users=dict.fromkeys([VIRGINIA, OHIO, "ca-central-1"], 1.0), conflict=0.02),
        [VIRGINIA, OHIO, "ca-central-1"],
    )

    def first(*limits):
        return Placement(AWS, demand, limits=limits).search(sites, (3,)).best[0].protocols

    assert first() == first(LatencyLimit("epaxos", "write", 0.95, 25)) == ("epaxos",)
    assert first(LatencyLimit("epaxos", "write", 0.99, 25)) == ("multi-paxos", "raft")
