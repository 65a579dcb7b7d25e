"""The vectorized placement search against the scalar closed forms."""

from itertools import combinations
from math import inf

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus_bench.contract import ConfigError
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.planner.search import Demand, LatencyLimit, Placement
from consensus_bench.topology import summarise
from consensus_bench.topology.closed_forms import (
    ROUTES,
    Route,
    epaxos_fast_ms,
    epaxos_slow_ms,
    leader_based_ms,
    majority,
)

AWS = load_topology("aws-2025")
DELAYS = AWS.delays_ns()
SITES = AWS.sites
USERS = {"eu-central-1": 5.0, "us-east-1": 3.0, "sa-east-1": 1.0, "ap-northeast-1": 1.0, "ap-south-1": 1.0}


def _mean(per_site: dict[str, float]) -> float:
    return sum(USERS[site] * ms for site, ms in per_site.items()) / sum(USERS.values())


@st.composite
def _deployments(draw: st.DrawFn) -> tuple[list[str], str]:
    replicas = draw(st.lists(st.sampled_from(SITES), min_size=3, max_size=7, unique=True))
    return replicas, draw(st.sampled_from(replicas))


@settings(max_examples=60, deadline=None)
@given(_deployments(), st.sampled_from(ROUTES))
def test_leader_based_latency_matches_the_closed_form(case: tuple[list[str], str], route: Route) -> None:
    replicas, leader = case
    found = Placement(AWS, Demand(users=USERS, route=route)).evaluate(("raft",), replicas, replicas.index(leader))
    places = [AWS.index(site) for site in replicas]
    expected = {
        site: leader_based_ms(DELAYS, places, AWS.index(site), AWS.index(leader), route=route) for site in USERS
    }
    assert found.per_site_ms == pytest.approx(expected)
    assert found.mean_ms == pytest.approx(_mean(expected))
    assert (found.worst_ms, found.worst_site) == pytest.approx(max((ms, site) for site, ms in expected.items()))


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(_deployments(), st.sampled_from([0.0, 0.25, 1.0]))
def test_epaxos_conflicts_take_the_slow_path(case: tuple[list[str], str], conflict: float) -> None:
    replicas, _ = case
    found = Placement(AWS, Demand(users=USERS, conflict=conflict)).evaluate(("epaxos",), replicas, None)
    places = [AWS.index(site) for site in replicas]
    for site, ms in found.per_site_ms.items():
        fast, slow = (form(DELAYS, places, AWS.index(site)) for form in (epaxos_fast_ms, epaxos_slow_ms))
        assert ms == pytest.approx((1 - conflict) * fast + conflict * slow)


def _after_loss(replicas: list[str], leader: str, dead: str, route: Route) -> float:
    """Return the mean latency with ``dead`` down. A failed leader is replaced by the best survivor."""
    quorum = majority(len(replicas))
    alive = [AWS.index(site) for site in replicas if site != dead]

    def mean(leader_index: int) -> float:
        return _mean(
            {site: leader_based_ms(DELAYS, alive, AWS.index(site), leader_index, quorum, route) for site in USERS}
        )

    return min(map(mean, alive)) if dead == leader else mean(AWS.index(leader))


@pytest.mark.slow
@settings(max_examples=40, deadline=None)
@given(_deployments(), st.sampled_from(ROUTES))
def test_quorums_after_a_failure_use_the_surviving_replicas(case: tuple[list[str], str], route: Route) -> None:
    replicas, leader = case
    demand = Demand(users=USERS, route=route)
    region_loss = Placement(AWS, demand, survive="region").evaluate(("raft",), replicas, replicas.index(leader))
    each = {dead: _after_loss(replicas, leader, dead, route) for dead in replicas}
    assert region_loss.after_ms == pytest.approx(max(each.values()))
    assert each[region_loss.lost] == pytest.approx(region_loss.after_ms)
    leader_loss = Placement(AWS, demand, survive="leader").evaluate(("raft",), replicas, replicas.index(leader))
    assert (leader_loss.after_ms, leader_loss.lost) == (pytest.approx(each[leader]), leader)


def test_two_replicas_do_not_survive_a_loss() -> None:
    found = Placement(AWS, Demand(users=USERS)).evaluate(("raft",), ["us-east-1", "us-east-2"], 0)
    assert found.after_ms == inf


@pytest.mark.parametrize(
    ("objective", "read_by"),
    [
        ("mean", "lease"),
        pytest.param("worst", "quorum", marks=pytest.mark.slow),
        pytest.param("p99", "quorum", marks=pytest.mark.slow),
    ],
)
def test_search_matches_brute_force(objective: str, read_by: str) -> None:
    candidates = SITES[::4]
    placement = Placement(AWS, Demand(users=USERS, reads=0.3, read_by=read_by, conflict=0.1), objective)  # type: ignore[arg-type]
    found = placement.search(candidates, (3,))
    all_sets = [list(chosen) for chosen in combinations(candidates, 3)]
    leader_based = [
        placement.evaluate(("multi-paxos", "raft"), chosen, leader) for chosen in all_sets for leader in range(3)
    ]
    deployments = [*leader_based, *(placement.evaluate(("epaxos",), chosen, None) for chosen in all_sets)]
    assert found.considered == len(deployments)
    value = f"{objective}_ms"
    for group in (leader_based, deployments[len(leader_based) :]):
        best = [getattr(each, value) for each in found.best if each.protocols == group[0].protocols]
        assert_advice_and_ranking(best, [getattr(each, value) for each in group])
    for each in found.front:  # not dominated within its protocol family
        assert not any(
            other.mean_ms < each.mean_ms - 1e-6
            and other.worst_ms < each.worst_ms - 1e-6
            and other.after_ms < each.after_ms - 1e-6
            for other in deployments
            if other.protocols == each.protocols
        )


def test_each_choice_is_best_on_a_different_metric() -> None:
    found = Placement(AWS, Demand(users=USERS)).search(SITES, (3,), protocols=("raft",))
    choices = found.choices(5)
    assert choices[0] == found.best[0]
    assert [each.leader for each in choices] == ["eu-central-2", "us-east-1"]
    for number, each in enumerate(choices):
        for earlier in choices[:number]:
            latencies = [(getattr(each, name), getattr(earlier, name)) for name in ("worst_ms", "p99_ms", "after_ms")]
            assert any(1.1 * own_ms < earlier_ms for own_ms, earlier_ms in latencies)


def test_search_limits_the_rtt_between_replicas() -> None:
    placement = Placement(AWS, Demand(users=USERS))
    found = placement.search(SITES, (3,), protocols=("raft",), farthest_ms=20)
    assert all(AWS.rtt(a, b) <= 21 for each in found.front for a in each.replicas for b in each.replicas if a != b)
    with pytest.raises(ConfigError, match="within 3 ms"):
        placement.search(SITES[:10], (5,), farthest_ms=3)


def test_search_matches_the_topology_summary() -> None:
    """Compare all 56 placements of three replicas in eight regions."""
    candidates, users = SITES[9:25:2], ["eu-central-1", "us-east-1", "ap-south-1"]
    expected = {}
    for replicas in combinations(candidates, 3):
        summary = summarise(AWS.select(replicas, users), replicas, users, "nearest")
        expected |= {(replicas, each.leader): each.mean_ms for each in summary.latencies if each.leader is not None}
    found = Placement(AWS, Demand(users=dict.fromkeys(users, 1.0))).search(candidates, (3,), protocols=("raft",))
    assert found.considered == len(expected) == 3 * 56
    means_ms = [expected[each.replicas, each.leader] for each in found.best]
    assert [each.mean_ms for each in found.best] == pytest.approx(means_ms)
    assert_advice_and_ranking(means_ms, [*expected.values()])


def assert_advice_and_ranking(listed_ms: list[float], all_ms: list[float]) -> None:
    """The advice is within 5 % of the best, and the nine best of the others follow it."""
    advised_ms, *others_ms = listed_ms
    assert advised_ms <= 1.05 * min(all_ms)
    all_ms.remove(advised_ms)
    assert others_ms == pytest.approx(sorted(all_ms)[:9])


def test_search_respects_a_fixed_leader() -> None:
    found = Placement(AWS, Demand(users=USERS)).search(SITES[12:22], (3,), leader="eu-central-1")
    assert {each.leader for each in found.best + found.front} == {"eu-central-1"}


def test_p99_is_weighted_by_operations() -> None:
    # Only 0.5 % of the operations are remote, so they do not affect p99.
    demand = Demand(users={"us-east-1": 199.0, "ap-south-1": 1.0})
    found = Placement(AWS, demand).evaluate(("raft",), ["us-east-1", "us-east-2", "ca-central-1"], 0)
    assert found.p99_ms == found.per_site_ms["us-east-1"] < found.worst_ms


def test_too_many_choices_are_rejected_before_any_work() -> None:
    with pytest.raises(ConfigError, match="name fewer candidates"):
        Placement(AWS, Demand(users=USERS)).search(SITES, (9,))


def test_several_replicas_in_a_region_are_lost_together() -> None:
    # Two of three replicas are in Virginia, so its loss leaves no majority.
    placement = Placement(load_topology("aws-2025", zone_rtt_ms=1.5), Demand(users={"us-east-1": 1.0}))
    found = placement.evaluate(("raft",), ["us-east-1", "us-east-1", "eu-west-1"], 0)
    assert found.replicas == ("us-east-1a", "us-east-1b", "eu-west-1")
    assert (found.mean_ms, found.after_ms, found.lost) == (1.5, inf, "us-east-1")
    spread = placement.search(["us-east-1", "eu-west-1", "us-west-2"], (5,), protocols=("raft",), per_region=2)
    assert all(each.after_ms < inf for each in spread.best)
    assert spread.considered == 3 * 5  # three ways to place 2 + 2 + 1 replicas, times five leaders


def test_a_replica_outside_every_quorum_is_placed_nearby() -> None:
    placement = Placement(AWS, Demand(users={"us-east-1": 1.0}))
    found = placement.search(["af-south-1", "us-east-1", "us-east-2"], (3,), ("raft",), per_region=2)
    assert found.best[0].replicas == found.front[0].replicas == ("us-east-1a", "us-east-1b", "us-east-2")


def test_a_leader_that_is_too_far_from_the_other_candidates_is_named():
    placement = Placement(AWS, Demand(users=USERS))
    candidates = ["eu-west-1", "eu-west-2", "eu-central-1", "ap-southeast-2"]
    assert placement.search(candidates, (3,), ("raft",), "eu-west-1", farthest_ms=50).considered == 1
    with pytest.raises(ConfigError, match="leader ap-southeast-2"):
        placement.search(candidates, (3,), ("raft",), "ap-southeast-2", farthest_ms=50)


@pytest.mark.parametrize("conflict", [0.0, 0.2])
def test_epaxos_takes_the_slow_path_if_a_majority_but_no_fast_quorum_survives(conflict):
    """Four of seven replicas survive the loss of Virginia. The fast quorum is five."""
    replicas = ["us-east-1"] * 3 + ["us-east-2"] * 2 + ["us-west-2"] * 2
    demand = Demand(users={"us-east-2": 1.0}, conflict=conflict)
    found = Placement(AWS, demand, survive="region").evaluate(("epaxos",), replicas, None)
    rtt_ms = (AWS.rtt("us-east-2", "us-west-2") + AWS.rtt("us-west-2", "us-east-2")) / 2
    assert (found.lost, found.after_ms) == ("us-east-1", pytest.approx(2 * rtt_ms, abs=1))


def test_a_near_tie_is_broken_by_the_latency_after_a_failure():
    placement = Placement(AWS, Demand(users={"us-east-1": 5.0, "eu-central-1": 3.0, "ap-northeast-1": 1.0}))
    found = placement.search(SITES, (3,), ("raft",))
    first, fastest = found.best[:2]
    assert first == found.choices(4)[0] and first.replicas == ("ca-central-1", "us-east-1", "us-east-2")
    assert fastest.mean_ms < first.mean_ms < 1.01 * fastest.mean_ms and 2 * first.after_ms < fastest.after_ms


@pytest.mark.slow
@settings(max_examples=15, deadline=None, derandomize=True)
@given(st.lists(st.sampled_from(SITES), min_size=8, max_size=8, unique=True), st.sampled_from(["mean", "p99", "worst"]))
def test_no_nearly_tied_deployment_is_better_after_a_failure(sites, objective):
    placement = Placement(AWS, Demand(users=dict.fromkeys(sites[:3], 1.0)), objective)
    every = [placement.evaluate(("raft",), chosen, n) for chosen in combinations(sites[2:], 3) for n in range(3)]
    best_ms = min(getattr(each, f"{objective}_ms") for each in every)
    tied = [each for each in every if getattr(each, f"{objective}_ms") <= 1.01 * best_ms]
    near = [each for each in every if getattr(each, f"{objective}_ms") <= 1.05 * best_ms]
    first = placement.search(sites[2:], (3,), ("raft",), most=1).best[0]
    assert first in near and min(each.after_ms for each in near) >= 0.9 * first.after_ms
    assert first.after_ms <= (1 if first in tied else 0.9) * min(each.after_ms for each in tied) + 1e-6


def two_clusters(folder, mean_ms, after_ms, limits=()):
    """Site u leads its own users. With a and b they wait 100 ms, and 200 ms without a; with c and d, as given."""
    rtts = dict.fromkeys(combinations("uabcd", 2), 900) | {("a", "b"): 1, ("c", "d"): 1}
    rtts |= {("u", "a"): 100, ("u", "b"): 200, ("u", "c"): mean_ms, ("u", "d"): after_ms}
    lines = [f"{one},{other},{ms}\n" for (one, other), ms in rtts.items()]
    (folder / "rtt.csv").write_text("source,destination,rtt_ms\n" + "".join(lines))
    return Placement(load_topology(str(folder / "rtt.csv")), Demand(users={"u": 1.0}), limits=limits)


@pytest.mark.parametrize(
    ("mean_ms", "after_ms", "today", "advised"),
    [
        (104.9, 179, "", "ucd"),
        (105.1, 110, "", "uab"),
        (102, 181, "", "uab"),
        (104.9, 179, "uab", "ucd"),
        (104.9, 222, "dcu", "ucd"),
        (104.9, 223, "dcu", "uab"),
        (105.1, 200, "dcu", "uab"),
    ],
)
def test_five_percent_buy_a_tenth_after_a_failure_or_keep_todays_sites(mean_ms, after_ms, today, advised, tmp_path):
    found = two_clusters(tmp_path, mean_ms, after_ms).search("uabcd", (3,), ("raft",), "u", today=[*today])
    assert "".join(found.best[0].replicas) == advised


@pytest.mark.parametrize(
    ("candidates", "limit_ms", "farthest_ms"), [("uabc", 999, 999), ("uabcd", 101, 999), ("uabcd", 999, 205)]
)
def test_todays_sites_are_not_kept_against_a_constraint(candidates, limit_ms, farthest_ms, tmp_path):
    placement = two_clusters(tmp_path, 102, 210, [LatencyLimit("", "", None, limit_ms)])
    found = placement.search(candidates, (3,), ("raft",), "u", farthest_ms=farthest_ms, today=[*"ucd"])
    assert "".join(found.best[0].replicas) == "uab"


@pytest.mark.parametrize("limits", [[], [LatencyLimit("", "", None, 1)]])
def test_threads_and_batches_do_not_change_a_search(limits, monkeypatch):
    topology, shares = load_topology("aws-2025"), []
    placement = Placement(topology, Demand(users={"eu-central-1": 2, "us-east-1": 1}), limits=limits)
    whole = placement.search(topology.sites[:7], [3])
    monkeypatch.setattr("consensus_bench.planner.search.CHUNK", 7)
    assert placement.search(topology.sites[:7], [3], threads=3, advance=shares.append) == whole
    assert shares == pytest.approx([step / 10 for step in range(1, 11)])


def test_a_distant_leader_does_not_win_because_its_crash_is_a_gain():
    """A leader in Dublin with followers in Virginia and Ohio takes 142 ms until it crashes, and then only 64 ms."""
    demand = Demand(users={"us-east-1": 5.0, "eu-central-1": 3.0, "ap-northeast-1": 1.0})
    placement = Placement(AWS, demand, survive="leader")
    candidates = ["us-east-1", "us-east-2", "eu-west-1", "eu-west-2", "eu-central-1"]
    best = placement.search(candidates, (3,), ("raft",)).best[0]
    assert (best.mean_ms, best.after_ms) == pytest.approx((84, 91), abs=1)
    assert placement.search([], protocols=["raft"], only=candidates[:3]).best[0].leader != "eu-west-1"


def test_a_narrowed_search_ranks_only_the_deployments_of_its_protocols() -> None:
    """Four regions have four sets of three, each with three possible leaders."""
    found = Placement(AWS, Demand(users=USERS)).search(SITES[:4], (3,))
    narrowed = [found.for_protocols(names) for names in (["raft"], ["epaxos"], ["multi-paxos", "raft", "epaxos"])]
    assert [each.ranked for each in narrowed] == [12, 4, 16]
    assert {each.considered for each in narrowed} == {16}
    assert msgspec.json.decode(msgspec.json.encode(found))["considered"] == 16


@pytest.mark.parametrize(
    ("route", "objective", "survive", "limits"),
    [
        ("nearest", "mean", None, []),
        ("any", "p99", None, []),
        ("any", "mean", "region", []),
        ("nearest", "worst", "leader", []),
        ("nearest", "mean", None, [LatencyLimit("", "", None, 100)]),
    ],
)
def test_a_search_for_the_first_deployment_alone_finds_the_same(route, objective, survive, limits, monkeypatch):
    monkeypatch.setattr("consensus_bench.planner.search.CHUNK", 20)
    placement = Placement(AWS, Demand(users=USERS, route=route), objective, survive, limits)
    whole, quick = (
        placement.search(SITES[::4], (3, 5), ["raft", "epaxos"], first_only=names) for names in ([], ["raft", "epaxos"])
    )
    assert (quick.best[0], quick.choices(1), quick.considered) == (whole.best[0], whole.choices(1), whole.considered)
