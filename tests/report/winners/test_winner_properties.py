"""Under every rule, each winner has a confirmed lead over each loser, whatever the protocols' names and order."""

from functools import partial
from itertools import combinations, product
from math import inf
from statistics import fmean

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus_bench.report.answers.downtime import downtime_verdict
from consensus_bench.report.answers.latency import latency_verdict
from consensus_bench.report.answers.throughput import maximum_verdict
from consensus_bench.report.winners.downtime import decide_downtime
from consensus_bench.report.winners.latency import Latencies, Standing, decide_latency
from consensus_bench.report.winners.other import decide_by, rank
from consensus_bench.report.winners.throughput import Capacity, decide_throughput


def by_seed(protocols, key="values", convert=float):
    return {name: dict(enumerate(map(convert, own[key]))) for name, own in protocols.items()}


def means(runs):
    return {name: fmean(own.values()) for name, own in runs.items()}


def marked(protocols, mark):
    return [name for name, own in protocols.items() if own["mark"] == mark]


def latency(protocols, **standing):
    mean, tail = by_seed(protocols), by_seed(protocols, "others")
    standing |= {"reelected": marked(protocols, "elects"), "growing": marked(protocols, "open")}
    return decide_latency(
        Latencies("mean", means(mean), mean), Latencies("p99", means(tail), tail), Standing(**standing)
    )


def availability(protocols):
    shares = by_seed(protocols, convert=lambda value: 500 / value)
    return latency(protocols, availability=means(shares), availability_by_seed=shares)


def throughput(protocols):
    def capacity(own, key):
        high = inf if own["mark"] == "open" else max(own[key])
        sites = frozenset([own["others"][0]] if own["mark"] == "elects" else [])
        return Capacity(fmean(own[key]), min(own[key]), high, successors=sites)

    best, other = ({name: capacity(own, key) for name, own in protocols.items()} for key in ("values", "others"))
    return decide_throughput(best, other_options=[other])


def downtime(protocols):
    trials = by_seed(protocols, convert=lambda ms: inf if ms > 9000 else max(ms - 1000, 0))
    return decide_downtime(trials, spread_ms=100)


def other(protocols, **rule):
    runs = by_seed(protocols)
    return decide_by("any", means(runs), rank(runs, lower_bounds=marked(protocols, "open"), **rule).tiers)


RULES = {
    "latency": latency,
    "latency by chance": partial(latency, by_chance=True),
    "availability": availability,
    "throughput": throughput,
    "downtime": downtime,
    "other means": partial(other, higher=True, medians=False),
    "other medians": partial(other, higher=False, medians=True),
}
WORDS = {
    latency: latency_verdict,
    availability: latency_verdict,
    throughput: maximum_verdict,
    downtime: downtime_verdict,
}


@st.composite
def experiments(draw):
    """Mix steady and noisy protocols, because a noisy one is neither beaten nor ahead."""
    random = draw(st.randoms(use_true_random=True))
    seeds = draw(st.sampled_from([2, 1, 3, 9]))

    def sample():
        level = random.choice([1000, 1040, 1090, 1200, 2500, 9000])
        noise = random.choice([0, 0, 0.02, 0.5])
        return [level * (1 + random.uniform(-noise, noise)) for _ in range(seeds)]

    marks = ["", "", "", "elects", "elects", "open"]
    names = draw(st.sampled_from(["abc", "abcd", "ab"]))
    return {name: {"values": sample(), "others": sample(), "mark": random.choice(marks)} for name in names}


def check_leads(rule, protocols):
    """A lead is confirmed if it also stands without the other protocols."""
    decision = rule(protocols)
    assert bool(decision.winners) == (decision.kind == "win")
    for winner, loser in product(decision.winners, decision.ranked[len(decision.winners) :]):
        assert (winner,) in rule({name: protocols[name] for name in (winner, loser)}).leaders.values()
    if decision.kind == "tie":
        for pair in combinations(decision.ranked, 2):
            assert rule({name: protocols[name] for name in pair}).kind != "uncertain"


def check_names(rule, protocols, order):
    names = {old: new for old, new in zip(order, "wxyz", strict=True) if old in protocols}
    first = rule(protocols)
    second = rule({new: protocols[old] for old, new in names.items()})

    assert (first.kind, first.margins) == (second.kind, second.margins)
    groups = zip([*first.tiers, *first.leaders.values()], [*second.tiers, *second.leaders.values()], strict=True)
    assert all({names[name] for name in old} == {*new} for old, new in groups)
    if rule in WORDS:
        assert {*second.winners} <= {*WORDS[rule](second).replace(",", "").replace("'s", "").split()}


@pytest.mark.xslow
@pytest.mark.parametrize("examples", [10, pytest.param(300, marks=pytest.mark.slow)])
@pytest.mark.parametrize("rule", RULES)
def test_each_winner_leads_each_loser_in_any_order(rule, examples):
    @settings(max_examples=examples, derandomize=True, deadline=None)
    @given(experiments(), st.permutations("abcd"))
    def check(protocols, order):
        check_leads(RULES[rule], protocols)
        check_names(RULES[rule], protocols, order)

    check()


def experiment(mark="", **values):
    return {name: {"values": own, "others": own, "mark": mark} for name, own in values.items()}


@pytest.mark.parametrize("rule", RULES)
def test_a_noisy_protocol_does_not_share_a_win(rule):
    steady = experiment(a=[1500] * 2, b=[3000] * 2)
    assert RULES[rule](steady).kind == "win"
    assert RULES[rule](steady | experiment(c=[1100, 8000])).kind == "uncertain"


@pytest.mark.parametrize("name", RULES)
def test_protocols_share_a_win_only_if_their_values_are_close(name):
    rule = RULES[name]
    loser = [100] * 3 if name in ("throughput", "other means") else [8900] * 3
    assert rule(experiment(a=[1500] * 3, b=[1490, 1500, 1520], c=loser)).winners == ("a", "b")

    apart = rule(experiment(a=[1500] * 3, b=[1450, 2000, 2100], c=loser))
    assert (apart.kind, apart.winners, apart.contenders) == ("uncertain", (), ("a", "b"))
    assert not any(apart.leaders.values())


def test_a_tail_far_behind_does_not_share_the_lead_in_it():
    protocols = experiment(a=[120] * 3, b=[180] * 3, c=[200] * 3)
    for name, tails in {"a": [170, 180, 300], "b": [316] * 3, "c": [500] * 3}.items():
        protocols[name]["others"] = tails
    decision = latency(protocols)
    assert (decision.winners, decision.leaders) == (("a",), {"mean": ("a",), "p99": ()})


@pytest.mark.parametrize("rule", [latency, availability])
def test_one_seed_does_not_rank_two_new_leaders(rule):
    assert rule(experiment("elects", a=[1000], b=[2000])).kind == "uncertain"
    assert rule(experiment("elects", a=[1000], b=[1001])).kind == "uncertain"
    assert rule(experiment(a=[1000], b=[1001])).kind == "tie"
    assert rule(experiment("elects", a=[1000] * 2, b=[1001] * 2)).kind == "tie"
    assert rule(experiment("elects", a=[1000] * 2, b=[2000] * 2)).winners == ("a",)
    assert rule(experiment(a=[1000]) | experiment("elects", b=[2000], c=[4000])).tiers == (("a",), ("b", "c"))
