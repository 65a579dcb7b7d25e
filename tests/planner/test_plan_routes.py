"""The advice under each route, against a search by brute force and against the simulator."""

from itertools import combinations, pairwise
from random import Random
from statistics import fmean

import pytest
from checking_helpers import slow_except
from four_sites import load_once, ranked_plan
from pytest import approx

from consensus_bench.lab.lab import Lab
from consensus_bench.planner.report.answer import ranking_notes
from consensus_bench.planner.report.notes import plan_notes
from consensus_bench.planner.search import Demand, LatencyLimit, Placement
from consensus_bench.planner.simulations.failures import simulated_failures
from consensus_bench.planner.simulations.steady_state import steady_state
from consensus_bench.topology.closed_forms import ROUTES

MATRIX = "aws-2025-net"
AWS = load_once(MATRIX)
ONE_WAY_MS = {(a, b): 0 if a == b else AWS.rtt(a, b) / 2 for a in AWS.sites for b in AWS.sites}


def case(seed):
    """Draw one to five client sites, and nine candidates that include some of them."""
    random = Random(seed)
    sites = random.sample(AWS.sites, 11)
    users = {site: random.randint(1, 5) for site in sites[: 1 + seed % 5]}
    return users, sites[seed % 3 :][:9]


def along(*sites):
    return sum(ONE_WAY_MS[hop] for hop in pairwise(sites))


def write_ms(site, replicas, leader, route):
    commit_ms = sorted(along(leader, other, leader) for other in replicas)[len(replicas) // 2]
    nearest = min(replicas, key=lambda replica: along(site, replica, site))
    return commit_ms + {
        "nearest": along(site, nearest, leader, nearest, site),
        "leader": along(site, leader, site),
        "direct": along(site, nearest, leader, site),
        "any": fmean(along(site, entry, leader, entry, site) for entry in replicas),
    }[route]  # fmt: skip


def mean_ms(users, replicas, leader, route):
    return fmean([write_ms(site, replicas, leader, route) for site in users], [*users.values()])


def advice(seed, route):
    users, candidates = case(seed)
    return ranked_plan(topology=MATRIX, users=users, candidates=candidates, replicas="3,5", route=route)


@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("seed", slow_except(range(10), 1))
def test_the_advice_is_that_of_a_search_by_brute_force(seed, route):
    users, candidates = case(seed)
    sets = [*combinations(candidates, 3), *combinations(candidates, 5)]
    lowest_ms = min(mean_ms(users, replicas, leader, route) for replicas in sets for leader in replicas)
    plan = advice(seed, route)
    advised = plan.advised
    assert advised.mean_ms == approx(mean_ms(users, advised.replicas, advised.leader, route))
    fastest = min(plan.found.best, key=lambda each: each.mean_ms)
    assert fastest.mean_ms == approx(lowest_ms)
    # The advice may give up 1 % for fewer replicas or any gain after a failure, and 5 % for a clear one.
    is_clear_gain = advised.after_ms < 0.9 * fastest.after_ms
    assert advised.mean_ms <= (1.05 if is_clear_gain else 1.01) * lowest_ms


@pytest.mark.slow
@pytest.mark.parametrize("route", ROUTES)
@pytest.mark.parametrize("seed", range(10))
def test_the_simulator_agrees_with_the_closed_form_without_queues(seed, route):
    users, _ = case(seed)
    advised = advice(seed, route).advised
    keys = {"profile": "zero", "jitter": "none", "duration": 6, "workload": {"rate": 25 * len(users)}}
    placement = Placement(AWS, Demand(users=dict.fromkeys(users, 1), route=route))
    assert steady_state(Lab(), placement, advised, **keys).mean_ms("", users) == approx(advised.mean_ms, rel=0.02)


@pytest.mark.parametrize(
    ("settings", "route"),
    [
        ({"system": "etcd"}, "any"),
        ({"system": "consul"}, "any"),
        ({"system": "vault"}, "nearest"),
        ({"system": "etcd", "route": "nearest"}, "nearest"),
        ({}, "nearest"),
    ],
)
def test_a_system_is_planned_for_its_own_client(settings, route):
    assert ranked_plan(**settings).route == route


@pytest.mark.slow
def test_the_best_placement_for_etcds_client_is_not_that_for_the_nearest_member():
    settings = {"topology": MATRIX, "users": "Virginia=5,Oregon=3,Dublin=2", "system": "etcd", "read_percent": 80}
    rotating, nearest = ranked_plan(**settings), ranked_plan(**settings, route="nearest")
    assert {*rotating.advised.replicas} == {"us-east-1", "us-east-2", "ca-central-1"}
    assert (round(rotating.advised.mean_ms), round(nearest.advised.mean_ms)) == (56, 44)
    assert rotating.via_nearest == nearest.advised
    assert round(rotating.via_nearest_ms) == 46
    assert sum("46 ms, or 44 ms with another placement" in note for note in ranking_notes(rotating)) == 1


# In four_sites.csv, the round trips from A to B, C and D take 40, 70 and 20 ms.


@pytest.mark.slow
@pytest.mark.parametrize(("system", "through_ms"), [("etcd", [0, 2 * 40]), ("consul", [0, 2 * 40, 2 * 70])])
def test_only_etcds_clients_can_leave_out_a_tie_breaker(system, through_ms):
    plan = ranked_plan(system=system, candidates="A,B", witnesses="C", leader="A")
    advised = plan.advised
    assert advised.mean_ms == approx(40 + fmean(through_ms))
    [endpoints] = [each for each in plan.own_settings.features if each.topic == "endpoints"]
    assert endpoints.supported == (system == "etcd")

    keys = plan.scenario_keys(advised) | {"profile": "zero", "jitter": "none", "duration": 62}
    keys["workload"]["rate"] = 2  # Consul queues a write behind those in flight
    state = steady_state(Lab(), Placement(plan.topology, Demand(users={"A": 1}, route="any")), advised, **keys)
    assert state.mean_ms("", {"A": 1}) == approx(advised.mean_ms, rel=0.02)


@pytest.mark.parametrize("system", ["etcd", "consul"])
def test_local_reads_are_told_to_leave_the_rotation_that_would_slow_them(system):
    def endpoint_notes(**settings):
        plan = ranked_plan(system=system, candidates="B,C,D", learners="A", read_percent=50, **settings)
        features = [each.text for each in plan.own_settings.features if each.topic == "endpoints"]
        assert {*features} <= {*plan_notes(plan)}
        return plan.advised.read_ms, " ".join(features)

    read_ms, advice = endpoint_notes(read_by="local")
    assert (read_ms, "nearest" in advice, "your clients' endpoints" in advice) == (0, True, False)
    assert "nearest" not in endpoint_notes(read_by="index")[1]
    assert endpoint_notes(read_by="local", route="nearest") == (0, "")


def test_a_percentile_counts_each_entry_replica_and_not_their_mean():
    topology = ranked_plan().topology
    placement = Placement(topology, Demand(users={"A": 1}, route="any"), limits=[LatencyLimit("", "", 0.99, 100)])
    found = placement.evaluate(("raft",), ["A", "B", "C"], 0)
    assert (found.mean_ms, found.p99_ms, found.over_limit_ms) == approx((40 + (0 + 80 + 140) / 3, 180, 80))
    assert [placement.by_site_ms(found, "", share)["A"] for share in (0.3, 0.5, 0.7)] == [40, 120, 180]


def test_a_failed_replica_leaves_the_rotation():
    topology = ranked_plan().topology
    by_mean = Placement(topology, Demand(users={"A": 1}, route="any"), survive="leader")
    b_to_d_ms = topology.rtt("B", "D")
    under_d_ms = b_to_d_ms + (20 + 40 + b_to_d_ms) / 2
    assert by_mean.evaluate(("raft",), ["A", "B", "D"], 0).after_ms == approx(under_d_ms)
    by_p99 = Placement(topology, by_mean.demand, "p99", "leader")
    under_b_ms = b_to_d_ms + max(40, 20 + b_to_d_ms)
    assert by_p99.evaluate(("raft",), ["A", "B", "D"], 0).after_ms == approx(under_b_ms)


@pytest.mark.slow
@pytest.mark.xslow
def test_a_lost_follower_costs_the_average_user_its_share_of_the_keepalive():
    users = {"A": 3, "B": 1}
    plan = ranked_plan(system="etcd", users=users, candidates="A,B", witnesses="C", leader="A", client_timeout=4000)
    demand = Demand(users=users, route="any", learners_forward=False)
    leader, follower, tie_breaker = simulated_failures(Lab(), plan, demand, plan.own_settings)
    assert (follower.lost_users.share, follower.other_users) == (1, None)
    assert follower.lost_users.median_ms == approx(13_000 / 2, rel=0.1)
    assert (
        13_000 / 2 < leader.lost_users.median_ms < 13_000 / 2 + 2000
    )  # and the election costs the other half of the requests
    assert (tie_breaker.lost_users, tie_breaker.other_users.median_ms) == (None, 0)
