"""``plan --sites`` plans exactly the placement that it is told. The round trips are those of four_sites.py."""

import math
import random
import re
from itertools import combinations
from statistics import fmean

import pytest
from blank_figures import skip_rendering
from checking_helpers import slow_except
from click.testing import CliRunner
from four_sites import TABLE, ranked_plan

import consensus_bench
from consensus_bench.api.keywords import configured
from consensus_bench.cli.plan import command
from consensus_bench.contract import ConfigError
from consensus_bench.planner.ranking import rank
from consensus_bench.planner.report.answer import ranked_rows
from consensus_bench.planner.report.notes import plan_notes
from consensus_bench.planner.report.text import plan_as_data
from consensus_bench.planner.request import plan_request
from consensus_bench.planner.search import Demand
from consensus_bench.planner.settings import Planning
from consensus_bench.planner.simulations.steady_state import saved_scenario
from consensus_bench.scenario.resolve import prepare
from consensus_bench.scenario.scenario import make_scenario
from consensus_bench.scenario.scenario_file import load_scenario


def given(sites, **settings):
    return ranked_plan(sites=sites, **{"replicas": None, **settings})


@pytest.mark.parametrize(
    ("sites", "settings", "replicas", "leader", "mean_ms"),
    [
        ("A,B,C", {}, "A B C", "A", 40),
        ("A,B,C", {"leader": "C"}, "A B C", "C", 70 + 70),
        ("B:2,C,A,D", {"leader": "B"}, "B-a B-b C A D", "B-a", 40 + 40),
        ("B,B,B", {}, "B-a B-b B-c", "B-a", 40 + 1),
        ("A,B,C,D", {}, "A B C D", "A", 40),
        ("A,B,C", {"outage": 0.3, "limits": ["mean_ms=1"]}, "A B C", "A", 40),
        ("A,B,C", {"today": "A,B,D"}, "A B C", "A", 40),
        ("A,B,C", {"protocols": ["epaxos"], "conflict": 0}, "A B C", None, 40),
    ],
)
def test_the_plan_has_the_stated_replicas(sites, settings, replicas, leader, mean_ms):
    advised = given(sites, **settings).advised
    assert (advised.replicas, advised.leader, advised.mean_ms) == (tuple(replicas.split()), leader, mean_ms)


@pytest.mark.parametrize(
    ("sites", "roles", "witnesses", "learners"),
    [
        ("A,B,D", {"witnesses": "D"}, "D", ""),
        ("A,B", {"witnesses": "D"}, "D", ""),
        ("A:3,D:2", {"witnesses": "D"}, "D-a D-b", ""),
        ("A:3,D:2", {"witnesses": "D,D"}, "D-a D-b", ""),
        ("A:3,D:2", {"witnesses": "D:2"}, "D-a D-b", ""),
        ("A:3", {"learners": "D:2"}, "", "D-a D-b"),
        ("C,A:2,D", {"witnesses": "D", "learners": "C"}, "D", "C"),
    ],
)
def test_a_role_applies_to_the_listed_replicas_of_a_site_or_adds_one(sites, roles, witnesses, learners):
    advised = given(sites, **roles).advised
    assert (advised.witnesses, advised.learners) == (tuple(witnesses.split()), tuple(learners.split()))
    assert len(advised.replicas) - len(advised.witnesses) - len(advised.learners) == (3 if "A:3" in sites else 2)


@pytest.mark.parametrize("settings", [{}, {"system": "etcd"}, {"survive": "region", "objective": "worst"}])
def test_the_advised_placement_gets_the_advice_again(settings):
    users = {"users": {"A": 1, "B": 2, "C": 3}}
    searched = ranked_plan(**users, **settings)
    told = given(searched.advised.replicas, **users, **settings)
    assert (told.advised, told.settings) == (searched.advised, searched.settings)
    assert ranked_rows(told) == [told.advised, searched.advised]


def test_the_given_leader_is_simulated_and_the_best_one_is_preferred():
    plan = given("A,B,C", leader="C", system="etcd", route="nearest")
    assert [(each.leader, each.mean_ms) for each in ranked_rows(plan)] == [("C", 140), ("A", 40), ("A", 20)]
    assert plan.advised.preferred_leaders == ("A", "B")
    [moving] = [each.text for each in plan.own_settings.features if each.topic == "preferred leaders"]
    assert "to A, or else B" in moving

    own = given("A,B,C", leader="C")
    scenario = saved_scenario(own, Demand(users={"A": 1}), own.advised, [])
    assert (scenario["leader"], scenario.get("preferred_leaders")) == ("C", None)


@pytest.mark.slow
@pytest.mark.parametrize("system", [{}, {"system": "etcd"}])
def test_no_saved_scenario_prefers_a_leader_that_is_not_the_best(system, tmp_path, monkeypatch):
    skip_rendering(monkeypatch)
    sites = "Virginia,Frankfurt,Singapore"
    consensus_bench.plan(
        users="Virginia", sites=sites, leader="Singapore", candidates=sites, no_proof=True, out=tmp_path, **system
    )
    saved = [load_scenario(file) for file in tmp_path.glob("plan*.toml")]
    assert len(saved) == 2 + len(system)
    assert {(each.leader, each.preferred_leaders) for each in saved} == {("ap-southeast-1", ())}


def test_todays_leader_does_not_limit_the_search():
    plan = ranked_plan(today="A,B,C", leader="C")
    assert [(each.leader, each.mean_ms) for each in ranked_rows(plan)] == [("A", 20), ("C", 140), ("A", 40)]
    assert "--leader" not in plan.search_limits
    assert "--leader C" in ranked_plan(leader="C").search_limits


@pytest.mark.parametrize(
    ("settings", "mean_ms", "stated"),
    [
        ({"avoid": "D"}, 40, "--avoid D"),
        ({"candidates": "B,C,D"}, 20 + 50, "--candidates B,C,D"),
        ({"per_region": 3}, 1, "3 per region"),
        ({"replicas": 4}, 40, "4 voters"),
    ],
)
def test_the_limits_of_a_search_apply_only_to_the_best_placement(settings, mean_ms, stated):
    plan = given("A,B,C", leader="C", **settings)
    assert (plan.advised.mean_ms, plan.best_placement.mean_ms) == (140, mean_ms)
    assert any(stated in note for note in plan_notes(plan))


def test_a_table_that_is_too_large_to_search_leaves_the_other_rows(monkeypatch):
    monkeypatch.setattr("consensus_bench.planner.search.MAX_SETS", 3)
    data = plan_as_data(given("A,B,C", leader="C"))
    assert (data["advised"]["mean_ms"], data["with_best_leader"]["mean_ms"], data["best_placement"]) == (140, 40, None)
    assert "exceed the limit" in data["search"]["refusal"]


def test_the_users_cluster_is_shown_before_the_search():
    request = plan_request(
        configured(Planning, {"topology": TABLE, "users": ["A"], "sites": "A,B,C", "leader": "C"}), []
    )
    shown = []
    rank(request, 4, lambda plan: shown.append(len(ranked_rows(plan))))
    assert shown == [2, 3]


@pytest.mark.parametrize(
    ("sites", "leader", "replicas"),
    [("A-a,A-b,A-c", "A-b", "A-b A-a A-c"), ("A-d,A-f,B-c", "A-f", "A-f A-d B-c"), ("A-c,B,C", "A", "A-c B C")],
)
def test_the_users_zones_are_kept(sites, leader, replicas):
    plan = given(sites, leader=leader, system="etcd")
    assert (plan.advised.replicas, plan.advised.leader) == (tuple(replicas.split()), replicas.split()[0])
    assert not any("may not exist" in note for note in plan_notes(plan))
    setup = prepare(make_scenario(saved_scenario(plan, Demand(users={"A": 1}), plan.advised, [])))
    assert setup.client_sites == (setup.leader_site,) == (plan.advised.leader,)  # as the closed form assumes


def brute_force(rtt, users, replicas, leader):
    """The mean of a rotating client, and that after the worst loss, from the round trips alone."""

    def mean_ms(alive, head):
        commit_ms = sorted(rtt[head][each] for each in alive)[len(replicas) // 2]
        by_site = [fmean(rtt[site][each] + rtt[each][head] for each in alive) + commit_ms for site in users]
        return fmean(by_site, [*users.values()])

    survivors = ([each for each in replicas if each != lost] for lost in replicas)
    after_ms = max(
        min(mean_ms(alive, head) for head in ([leader] if leader in alive else alive)) for alive in survivors
    )
    return mean_ms(replicas, leader), after_ms


def assert_is_best(row, scores):
    """It has the lowest mean, or else gives up as much as planning.md allows for being better after a failure."""
    assert any((row["mean_ms"], row["after_ms"]) == pytest.approx(each) for each in scores)
    mean_ms, after_ms = min(scores)
    if row["mean_ms"] != pytest.approx(mean_ms):
        assert row["after_ms"] < after_ms
        assert row["mean_ms"] <= (1.05 if row["after_ms"] < 0.9 * after_ms else 1.01) * mean_ms


@pytest.mark.parametrize("seed", slow_except(range(20), 0))
def test_the_three_rows_equal_a_search_by_brute_force(seed, tmp_path):
    draw = random.Random(seed)
    points = {site: (draw.uniform(0, 200), draw.uniform(0, 200)) for site in "ABCDEFGH"}
    rtt = {a: {b: round(math.dist(points[a], points[b]), 1) for b in points} for a in points}
    rows = [f"{a},{b},{rtt[a][b]}" for a, b in combinations(points, 2)]
    (table := tmp_path / "rtt.csv").write_text("\n".join(["source,destination,rtt_ms", *rows]))
    users = {site: draw.randint(1, 5) for site in draw.sample([*points], 3)}
    size = draw.choice([3, 5])
    sites = draw.sample([*points], size)

    data = plan_as_data(given(sites, leader=sites[0], topology=table, users=users, system="etcd", replicas=size))
    assert_is_best(data["advised"], [brute_force(rtt, users, sites, sites[0])])
    assert_is_best(data["with_best_leader"], [brute_force(rtt, users, sites, each) for each in sites])
    everywhere = [brute_force(rtt, users, each, head) for each in combinations(points, size) for head in each]
    assert_is_best(data["best_placement"], everywhere)


def test_the_former_flag_for_reads_is_refused():
    result = CliRunner().invoke(command, ["--users", "Frankfurt", "--reads", "0.9"])
    assert result.exit_code == 2
    assert "--read-percent" in result.output


def test_the_timeouts_suit_the_stated_sites_and_a_missed_outage_is_named():
    plan = given("A,B,C", system="etcd", outage=0.5)
    assert plan.own_settings.election_timeout_ms == 10 * 100
    assert [note.kind for note in plan_notes(plan) if "is missed" in note] == ["warning"]


@pytest.mark.parametrize(
    ("sites", "settings", "message"),
    [
        ("A,B", {}, r"too few voters \(2\)"),
        ("A,B,C", {"learners": "C"}, r"too few voters \(2\)"),
        ("A,B,Q", {}, "--sites: .*'Q'"),
        ("A:27", {}, "1 to 26"),
        ("A,B,C", {"leader": "D"}, "choose from A, B, C"),
        ("A,B,C", {"leader": "C", "witnesses": "C"}, "choose from A, B$"),
        ("A,B,C,D", {"witnesses": "C,D"}, "2 of 4 voters"),
        ("A,B,C,D", {"witnesses": "D", "learners": "D"}, "both a witness and a learner"),
        ("A:3,B", {"learners": "A-c"}, "the same role"),
        ("A,B", {"witnesses": "best"}, "name a site"),
        ("A,B,C", {"witnesses": "C", "protocols": ["epaxos"]}, "no witnesses"),
        ("A,B,C", {"outage": 0.1}, "even within a region"),
        ("A,B,C", {"replicas": 5}, "--replicas 5: .*at most 4"),
        ("A,B,C", {"candidates": "A,B,Q"}, "--candidates: .*'Q'"),
        ("A-a,A-b,A-c", {"leader": "A-d"}, "choose from A-a, A-b, A-c"),
        (None, {"today": "A,B,C", "leader": "D"}, "--today has no full voter there"),
    ],
)
def test_what_is_no_cluster_is_refused(sites, settings, message):
    with pytest.raises(ConfigError, match=message):
        given(sites, **settings)


def test_a_missing_round_trip_is_named(tmp_path):
    (table := tmp_path / "rtt.csv").write_text(",A,B,C,D\nA,,8,7,9\nB,,,10,6\n")
    with pytest.raises(ConfigError, match="between C and D"):
        given("A,C,D", topology=table)


def test_a_region_stands_for_its_measured_zones(tmp_path):
    zones = [f"us-{region}-1{letter}" for region in ("east", "west") for letter in "abc"]
    rows = [f"{a},{b},{1 if a[:-1] == b[:-1] else 60}" for a, b in combinations(zones, 2)]
    (table := tmp_path / "rtt.csv").write_text("\n".join(["source,destination,rtt_ms", *rows]))
    settings = {"topology": table, "users": ["us-east-1b"], "leader": "us-east-1", "learners": "us-west-1"}
    advised = given("us-east-1:3,us-west-1b,us-west-1c", **settings).advised
    assert (advised.voters, advised.leader, advised.learners) == (tuple(zones[:3]), "us-east-1b", tuple(zones[4:]))


@pytest.mark.slow
@pytest.mark.xslow
@pytest.mark.parametrize("flags", ["--system etcd --route nearest", "--protocols raft", "--protocols epaxos"])
def test_a_stated_placement_gets_its_downtimes_and_traffic(flags, tmp_path, monkeypatch):
    skip_rendering(monkeypatch)
    monkeypatch.setattr("consensus_bench.planner.simulations.trials.TRIALS", 1)
    arguments = f"--users B,C --sites B:2,C --rate 20 --jobs 1 {flags}".split()
    result = CliRunner().invoke(command, [*arguments, "--topology", TABLE, "--out", tmp_path], catch_exceptions=False)
    data = consensus_bench.load(tmp_path).manifest
    assert data["advised"]["simulated"]["downtime_ms"] == {"B": None, "C": pytest.approx(3100, abs=200)}
    assert re.search(r"\nB .*fails +all sites +no majority", result.stdout)
    assert data["monthly_traffic"]["gb"] > 0
    assert load_scenario(tmp_path / "plan.toml").sites == ("B-a", "B-b", "C")
