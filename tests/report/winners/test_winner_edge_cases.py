"""What the rules decide if samples are missing, zero, unbounded or without a seed in common."""

from math import inf
from statistics import fmean

import pandas as pd
import pytest

from consensus_bench.report.answers.downtime import downtime_verdict
from consensus_bench.report.winners.decision import gap
from consensus_bench.report.winners.downtime import decide_downtime, longer_tails
from consensus_bench.report.winners.latency import (
    Latencies,
    Standing,
    decide_latency,
    deciding_statistic,
    latency_tiers,
    outcome,
    tail_name,
)
from consensus_bench.report.winners.other import decide_by, rank
from consensus_bench.report.winners.throughput import Capacity, decide_throughput


def statistic(name, **ms):
    by_seed = {protocol: dict(enumerate(own)) for protocol, own in ms.items()}
    return Latencies(name, {protocol: fmean(own) for protocol, own in ms.items()}, by_seed)


def test_equal_values_have_no_gap():
    assert gap(0, 0) == gap(inf, inf) == 0


@pytest.mark.parametrize(
    ("a", "b", "kind"),
    [
        ([1000, 3000], [1000, 3000], "tie"),
        ([0, 0, 0], [0, 1500, 1500], "uncertain"), ([0, 0, 1500], [1500] * 3, "uncertain"),
        ([100, 100, 900], [1500] * 3, "uncertain"),
        ([1400] * 40, [1400] * 16 + [2400] * 8 + [2401] * 16, "uncertain"),
        ([1300] + [1400] * 9, [300] + [1400] * 3 + [2501] * 6, "win"),
    ],
)  # fmt: skip
def test_unusual_downtimes(a, b, kind):
    decision = decide_downtime({"a": a, "b": b}, spread_ms=1000)
    assert (decision.kind, bool(decision.margins)) == (kind, kind == "win")


@pytest.mark.parametrize(("worst_ms", "unclear"), [(1600, ()), (3000, (("b", "c"),))])
def test_losers_tie_only_if_they_are_known_to_be_close(worst_ms, unclear):
    decision = decide_downtime({"a": [10] * 3, "b": [1500] * 3, "c": [1500, 1500, worst_ms]}, spread_ms=1000)
    assert (decision.winners, decision.unclear) == (("a",), unclear)
    assert (" tie " in downtime_verdict(decision, is_wait=True)) == (not unclear)


def test_nobody_is_ranked_if_all_wait_for_the_client_timeout():
    left_out = dict.fromkeys("ab", "client timeout")
    decision = decide_downtime({"a": [0], "b": [3000]}, spread_ms=1000, left_out=left_out)
    assert (decision.kind, decision.left_out) == ("not ranked", left_out)


def test_a_long_tail_is_compared_with_the_shortest():
    trials = {"a": [1000] * 20, "b": [1050] * 20, "c": [1000] * 12 + [3000] * 8}
    assert longer_tails(trials)["c"].quick == "a"


def test_a_single_latency_is_not_ranked():
    decision = decide_latency(statistic("mean", a=[100]), None, Standing())
    assert (decision.kind, decision.tiers, decision.samples, tail_name(decision)) == ("not ranked", (), 0, "")


@pytest.mark.parametrize(("p99", "kind"), [(111, "tie"), (112, "uncertain")])
def test_unconfirmed_tails_tie_within_10_percent(p99, kind):
    tails = statistic("p99", a=[100], b=[p99])
    assert decide_latency(statistic("mean", a=[50], b=[50]), tails, Standing()).kind == kind


def test_a_trade_off_has_one_tier():
    means, tails = statistic("mean", a=[50], b=[80]), statistic("p99", a=[200], b=[100])
    assert decide_latency(means, tails, Standing()).tiers == (("a", "b"),)
    assert outcome(pd.Series(means.ms), ["a"], pd.Series(tails.ms), ["b"]) == ("trade-off", [], ["a"], ["b"])


def test_availability_without_seeds_decides_by_its_size():
    decision = decide_latency(statistic("mean", a=[50], b=[50]), None, Standing(availability={"a": 1, "b": 0.9}))
    assert (decision.leaders["availability"], deciding_statistic(decision)) == (("a",), "availability")


def test_a_lead_needs_a_common_seed():
    runs = {"a": {1: 100}, "b": {2: 200}}
    assert decide_latency(Latencies("mean", {"a": 100, "b": 200}, runs), None, Standing()).kind == "uncertain"
    assert rank(runs, higher=False, medians=False).tiers == (("a", "b"),)


def test_one_seed_ranks_a_mean_but_no_tail():
    ms = pd.Series({"a": 100, "b": 200})
    tiers = [latency_tiers(Latencies.of(name, ms, ms.to_frame().T), Standing()) for name in ("mean", "p99")]
    assert tiers == [(("a",), ("b",)), ()]
    assert latency_tiers(Latencies.of("mean", ms, pd.DataFrame({"a": [100]})), Standing()) == (("a", "b"),)


def test_a_seed_in_which_both_are_unbounded_confirms_nothing():
    runs = {"a": {0: 1, 1: 1, 2: inf}, "b": {0: 2, 1: 2, 2: inf}}
    assert rank(runs, higher=False, medians=True).tiers == (("a", "b"),)


def test_another_metric_has_leaders():
    assert decide_by("cpu", {"a": 1, "b": 2}, (("a",), ("b",))).leaders == {"cpu": ("a",)}


@pytest.mark.parametrize(
    ("b", "kind"),
    [((1000, 750, 1000), "tie"), ((1000, 749, 1000), "uncertain"), ((1000, 1000, inf), "uncertain"),
     ((950, 900, 1000), "uncertain")],
)  # fmt: skip
def test_throughputs_tie_only_with_similar_ranges(b, kind):
    decision = decide_throughput({"a": Capacity(1000, 1000, 1000), "b": Capacity(*b)})
    assert (decision.kind, decision.margins) == (kind, {})
