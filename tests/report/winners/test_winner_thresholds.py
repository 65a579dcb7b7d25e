"""Both sides of each threshold that names a winner, and the whole decision of each rule."""

from math import inf
from operator import attrgetter
from statistics import fmean

import pandas as pd
import pytest

from consensus_bench.report.winners.downtime import decide_downtime
from consensus_bench.report.winners.latency import (
    Latencies,
    Standing,
    availability_tiers,
    decide_latency,
    deciding_statistic,
    latency_tiers,
    outcome,
    tail_for,
    tail_name,
)
from consensus_bench.report.winners.other import decide_by, rank
from consensus_bench.report.winners.throughput import Capacity, decide_throughput

A_WINS = (("a",), ("b",))
B_WINS = (("b",), ("a",))
TIED = (("a", "b"),)
LEFT_OUT = {"x": "saturated"}


def by_seed(**values):
    return {name: dict(enumerate(own)) for name, own in values.items()}


def fields(decision):
    return attrgetter("kind", "tiers", "values", "leaders", "margins", "left_out", "samples")(decision)


def statistic(name, **ms):
    return Latencies(name, {protocol: fmean(own) for protocol, own in ms.items()}, by_seed(**ms))


@pytest.mark.parametrize(
    ("name", "a", "b", "tiers"),
    [
        ("mean", [95, 95], [100, 100], TIED), ("mean", [94.9, 94.9], [100, 100], A_WINS),  # 5 %
        ("mean", [100], [110], TIED), ("mean", [100], [110.1], A_WINS),  # one seed needs 10 %
        ("p50", [100], [200], A_WINS), ("p90", [100], [200], ()), ("p99", [100, 100], [200, 200], A_WINS),
        ("mean", [100, 101], [130, 200], TIED), ("mean", [100, 101], [131, 200], A_WINS),  # 30 ranges
        ("p50", [100, 101], [131, 200], A_WINS), ("p99", [100, 101], [131, 200], TIED),
        ("p99", [100] * 3, [114, 124, 134], TIED), ("p99", [100] * 3, [115, 125, 135], A_WINS),  # t: 24.8
        ("mean", [100], [inf], A_WINS), ("mean", [inf], [inf], ()),
    ],
)  # fmt: skip
def test_a_lead_in_latency(name, a, b, tiers):
    assert latency_tiers(statistic(name, a=a, b=b), Standing()) == tiers


@pytest.mark.parametrize(
    ("mean", "p99", "kind", "winners"),
    [
        (104, 200, "tie", ()), (120, 191, "win", ("a",)), (120, 190.4, "trade-off", ()),  # 200 / 1.05 = 190.5
        (96, 300, "win", ("a",)), (95.2, 300, "trade-off", ()), (104, 100, "win", ("b",)),
    ],
)  # fmt: skip
def test_a_winner_is_less_than_5_percent_behind_in_the_other_statistic(mean, p99, kind, winners):
    means = statistic("mean", a=[100] * 2, b=[mean] * 2)
    decision = decide_latency(means, statistic("p99", a=[200] * 2, b=[p99] * 2), Standing())
    assert (decision.kind, decision.winners) == (kind, winners)


@pytest.mark.parametrize(
    ("b", "kind"),
    [
        ([100, 110], "tie"), ([100, 111], "uncertain"),
        ([90, 101], "tie"), ([89.9, 101], "uncertain"),  # each seed within 10 %
        ([89, 100, 100, 100, 100], "tie"), ([86, 100, 100, 100, 100], "uncertain"),  # or the confidence interval
        ([112, 100, 100, 100, 100], "tie"), ([114, 100, 100, 100, 100], "uncertain"),
    ],
)  # fmt: skip
def test_unconfirmed_means_tie_within_5_percent(b, kind):
    means = statistic("mean", a=[100] * len(b), b=b, x=[900, 900])
    assert decide_latency(means, None, Standing(left_out=LEFT_OUT)).kind == kind


def test_the_whole_decision_on_latency():
    means = statistic("mean", c=[200] * 3, b=[100] * 2, a=[100] * 2, x=[101])
    tails = statistic("p99", c=[800] * 3, b=[400] * 2, a=[300] * 2, x=[301])
    decision = decide_latency(means, tails, Standing(left_out=LEFT_OUT))
    assert fields(decision) == (
        "win", (("a",), ("b",), ("c",)), {"mean": means.ms, "p99": tails.ms}, {"mean": ("b", "a"), "p99": ("a",)},
        {"mean": 0.5, "p99": 0.25}, LEFT_OUT, 2,
    )  # fmt: skip
    assert deciding_statistic(decision) == tail_name(decision) == "p99"


@pytest.mark.parametrize(("by_tail", "winners"), [(["a", "c"], ["a"]), ([], [])])
def test_an_unconfirmed_tail_does_not_put_a_protocol_ahead_of_a_peer(by_tail, winners):
    means, tails = pd.Series({"a": 100, "b": 101, "c": 200}), pd.Series({"a": 300, "b": 400, "c": 300})
    assert outcome(means, ["a", "b"], tails, by_tail).winners == winners


def test_a_percentile_needs_ten_operations_above_it():
    assert [tail_for(count) for count in (99, 100, 999, 1000)] == ["", "p90", "p90", "p99"]


@pytest.mark.parametrize(
    ("a", "b", "tiers"),
    [
        ([1], [0.99], TIED), ([1], [0.989], A_WINS),  # 1 %
        ([0.9], [0.851], TIED), ([0.9], [0.849], A_WINS),  # one seed needs 1.5 times the outage
        ([0.5], [0.401], TIED), ([0.5], [0.399], A_WINS),  # or 10 %
        ([0.9, 0.91], [0.851, 0.845], TIED), ([0.9, 0.91], [0.849, 0.843], A_WINS),  # 5 ranges
        ([1] * 3, [0.966, 0.976, 0.986], TIED), ([1] * 3, [0.965, 0.975, 0.985], A_WINS),  # t: 0.0248
    ],
)  # fmt: skip
def test_a_lead_in_availability(a, b, tiers):
    standing = Standing(availability={"a": fmean(a), "b": fmean(b)}, availability_by_seed=by_seed(a=a, b=b))
    assert availability_tiers(standing) == tiers
    assert standing.less_available() == ([] if b == [0.99] else ["b"])


@pytest.mark.parametrize(
    ("a", "b", "kind"),
    [
        ([500] * 5, [599] * 5, "tie"), ([500] * 5, [600] * 5, "win"),  # 100 ms
        ([9501] * 5, [10_000] * 5, "tie"), ([9499] * 5, [10_000] * 5, "win"),  # 5 %
        ([500] * 2, [600] * 2, "tie"), ([500] * 2, [601] * 2, "uncertain"),
        ([100] * 2, [200] * 2, "tie"), ([100] * 2, [200, 201], "uncertain"),  # a tie needs narrow intervals
        ([1500, 1600], [1500, 2000], "tie"), ([1500, 1600], [1500, 2001], "uncertain"),
        ([3800], [3900], "tie"), ([3800], [3901], "uncertain"),  # one trial stands for the spread
        ([9001], [10_000], "tie"), ([8999], [10_000], "uncertain"),
        # A tail is no lead.
        ([1400] * 10, [1400] * 5 + [9000] * 5, "uncertain"), ([1400] * 10, [1400] * 9 + [9000], "tie"),
        ([400, 500], [1500, 1600], "uncertain"), ([400, 500], [1501, 1600], "win"),  # few trials need the spread
        ([100, 200, 300, 400, 500], [500, 600, 700, 800, 900], "uncertain"),  # five need separate ranges
        ([100, 200, 300, 400, 500], [501, 600, 700, 800, 900], "win"),
        ([1400] * 9 + [1500], [1400] * 4 + [2500] * 6, "uncertain"),  # most are longer by over the spread
        ([1400] * 9 + [1500], [1400] * 4 + [2501] * 6, "win"),
        ([1400] * 9 + [1500], [399] + [1400] * 3 + [2501] * 6, "uncertain"),  # and none is shorter by as much
        ([1400] * 9 + [1500], [400] + [1400] * 3 + [2501] * 6, "win"),
        ([1400] * 8 + [inf] * 2, [1400] * 2 + [inf] * 8, "win"), ([1400, inf], [1400, inf, inf], "uncertain"),
    ],
)  # fmt: skip
def test_a_lead_in_downtime(a, b, kind):
    decision = decide_downtime({"a": a, "b": b}, spread_ms=1000)
    assert (decision.kind, decision.tiers) == (kind, A_WINS if kind == "win" else TIED)


@pytest.mark.parametrize(
    ("later", "equal", "sooner", "winners"),
    [(7, 0, 0, ()), (8, 0, 0, ("a",)), (7, 1, 0, ()), (8, 1, 0, ("a",)), (10, 0, 1, ()), (11, 0, 1, ("a",))],
)
def test_downtimes_are_paired_by_seed(later, equal, sooner, winners):
    """The sign test's p-values are 1/128, 1/256, 12/2048 and 13/4096."""
    delays = [200] * later + [0] * equal + [-10] * sooner
    a = {seed: 1000 + 100 * seed for seed in range(len(delays))}
    b = {seed: a[seed] + delays[seed] for seed in reversed(a)}
    assert decide_downtime({"a": a | {99: 1000}, "b": b}, spread_ms=1000).winners == winners
    assert decide_downtime({"a": a, "b": [*b.values()]}, spread_ms=1000).winners == ()


def test_the_whole_decision_on_downtime():
    trials = {"a": [1000] * 20, "b": [1000] * 15 + [3000] * 5, "c": [4000] * 10, "x": [1000]}
    values = {"median": {"a": 1000, "b": 1000, "c": 4000, "x": 1000}, "long outages": {"b": 0.25}}
    assert fields(decide_downtime(trials, spread_ms=1000, left_out=LEFT_OUT)) == (
        "win", (("a", "b"), ("c",)), values, {"median": ("a", "b")}, {"median": 0.75}, LEFT_OUT, 10,
    )  # fmt: skip
    alone = decide_downtime({"a": [900], "x": [0]}, spread_ms=1000, left_out=LEFT_OUT)
    assert fields(alone) == ("not ranked", (), {"median": {"a": 900, "x": 0}}, {}, {}, LEFT_OUT, 0)


def exactly(**ops):
    return {name: Capacity(value, value, value) for name, value in ops.items()}


@pytest.mark.parametrize(
    ("maxima", "other_options", "kind", "at_any_options"),
    [
        (exactly(a=1050, b=1000), [], "tie", None), (exactly(a=1051, b=1000), [], "win", None),
        (exactly(a=1260) | {"b": Capacity(1000, 800, 1200)}, [], "uncertain", None),  # the loser's highest counts
        (exactly(a=1261) | {"b": Capacity(1000, 800, 1200)}, [], "win", None),
        (exactly(b=1000) | {"a": Capacity(2000, 1050, 3000)}, [], "uncertain", None),  # and the winner's lowest
        (exactly(b=1000) | {"a": Capacity(2000, 2000, 2000, is_rough=True)}, [], "uncertain", None),
        (exactly(a=1000) | {"b": Capacity(990, 990, 990, is_rough=True)}, [], "uncertain", None),
        (exactly(a=2000, b=1000), [exactly(a=200, b=100), exactly(b=5)], "win", ("a",)),
        (exactly(a=2000, b=1000), [exactly(a=100, b=200)], "win", ()),
        (exactly(a=1000, b=1000), [exactly(a=100, b=200)], "depends on options", ()),
        # Options that move no maximum by over 5 % cannot change the verdict.
        (exactly(a=1040, b=1000), [exactly(a=1040, b=980)], "tie", ()),
        (exactly(a=1060, b=1000), [exactly(a=1040, b=1000)], "win", ("a",)),
        (exactly(a=1040, b=1000), [exactly(a=1040, b=940)], "depends on options", ()),
        (exactly(a=0, b=0), [], "not ranked", None), (dict.fromkeys("ab", Capacity(9, 9, inf)), [], "not ranked", None),
    ],
)  # fmt: skip
def test_a_lead_in_throughput(maxima, other_options, kind, at_any_options):
    decision = decide_throughput(maxima, other_options=other_options)
    assert (decision.kind, decision.leaders.get("any options")) == (kind, at_any_options)


@pytest.mark.parametrize("b", [1000, 4000], ids=["tie", "win"])
def test_the_rest_are_not_ranked_beside_a_better_protocol_that_is_left_out(b):
    ms = {"a": [1000] * 9, "b": [b] * 9, "x": [999] * 9}
    slower = statistic("mean", **ms | {"x": [5000] * 9})
    maxima = {name: Capacity(*[1e6 / times[0]] * 3) for name, times in ms.items()}
    decisions = [
        decide_downtime(ms, spread_ms=1000, left_out=LEFT_OUT),
        decide_throughput(maxima, left_out=LEFT_OUT),
        decide_latency(statistic("mean", **ms), None, Standing(left_out=LEFT_OUT)),
        decide_latency(slower, statistic("p99", **ms), Standing(left_out=LEFT_OUT)),
        decide_latency(slower, None, Standing(left_out=LEFT_OUT, availability={"a": 0.9, "b": 0.5, "x": 1})),
    ]
    assert [(each.kind, each.tiers, each.undecided) for each in decisions] == [("not ranked", (), "")] * 5


def test_the_whole_decision_on_throughput():
    maxima = {"b": Capacity(300, 290, 310, seeds=2), "a": Capacity(400, 390, 410, seeds=3), "x": Capacity(399, 8, 999)}
    values = {"maximum": {"b": 300, "a": 400, "x": 399}, "low": {"b": 290, "a": 390, "x": 8}}
    values["high"] = {"b": 310, "a": 410, "x": 999}
    decision = decide_throughput(maxima, left_out=LEFT_OUT)
    assert fields(decision) == ("win", A_WINS, values, {"maximum": ("a",)}, {"maximum": 0.25}, LEFT_OUT, 2)
    unlike = {"x": "library"}
    assert fields(decide_throughput(maxima, left_out=unlike)) == ("not ranked", (), values, {}, {}, unlike, 0)


@pytest.mark.parametrize(
    ("a", "b", "rule", "tiers", "lead"),
    [
        ([95.1], [100], {}, TIED, 0), ([94.9], [100], {}, A_WINS, 0.051), ([1], [2], {"higher": True}, B_WINS, 0.5),
        ([1], [2], {"lower_bounds": "a"}, TIED, 0), ([1], [2], {"lower_bounds": "b"}, A_WINS, 0.5),
        ([100] * 3, [114, 124, 134], {}, TIED, 0), ([100] * 3, [115, 125, 135], {}, A_WINS, 0.2),
        ([1, 1, 1], [1, 2, 9], {"medians": True}, TIED, 0), ([1, 1, 1], [1.5, 2, 9], {"medians": True}, A_WINS, 0.5),
        ([1, 1], [1, inf], {}, A_WINS, 1), ([1, 2, 6], [7, 8, 12], {}, A_WINS, 2 / 3),
    ],
)  # fmt: skip
def test_a_lead_in_another_metric(a, b, rule, tiers, lead):
    assert rank(by_seed(a=a, b=b), **{"higher": False, "medians": False} | rule) == (tiers, pytest.approx(lead))


@pytest.mark.parametrize(
    ("b", "tiers", "kind"), [(111, TIED, "tie"), (112, TIED, "uncertain"), (200, A_WINS, "win"), (9, (), "not ranked")]
)
def test_values_of_one_tier_tie_within_10_percent(b, tiers, kind):
    decision = decide_by("cpu", {"a": 100, "b": b}, tiers)
    assert (decision.kind, decision.tiers, decision.values) == (kind, tiers, {"cpu": {"a": 100, "b": b}})
    assert decision.margins == ({"cpu": 0.5} if kind == "win" else {})


@pytest.mark.parametrize(("sites", "winners"), [("", ("a",)), ("XY", ("a",)), ("Y", ())])
def test_a_lead_in_throughput_needs_a_common_successor(sites, winners):
    a, b = Capacity(9, 9, 9, successors=frozenset("X")), Capacity(1, 1, 1, successors=frozenset(sites))
    decision = decide_throughput({"a": a, "b": b})
    assert (decision.winners, decision.follows_successor) == (winners, not winners)


@pytest.mark.parametrize(("x_ms", "ranked"), [(999, ["a", "b", "x"]), (1000, ["a", "b"])])
def test_a_protocol_that_is_ahead_in_spite_of_its_client_timeout_is_ranked(x_ms, ranked):
    trials = {"a": [1000], "b": [1000], "x": [x_ms]}
    assert decide_downtime(trials, spread_ms=1000, left_out={"x": "client timeout"}).ranked == ranked


@pytest.mark.parametrize(("mean", "kind"), [(69, "uncertain"), (73, "trade-off")])
def test_there_is_no_trade_off_if_one_protocol_is_best_in_both(mean, kind):
    means = statistic("mean", a=[mean] * 2, b=[71] * 2, c=[105] * 2)
    tails = statistic("p99", a=[124] * 2, b=[170, 200], c=[128] * 2)
    decision = decide_latency(means, tails, Standing())
    assert (decision.kind, decision.contenders) == (kind, ("a", "b") if kind == "uncertain" else ())
