"""The rules rarely mistake noise for a lead."""

import math
from random import Random
from statistics import fmean

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from consensus_bench.experiments.metrics.treatment import missed
from consensus_bench.report.winners.downtime import decide_downtime
from consensus_bench.report.winners.latency import Latencies, Standing, decide_latency
from consensus_bench.report.winners.throughput import Capacity, decide_throughput


def by_latency(samples, **standing):
    """A protocol has a pair of mean and p99 for each seed."""

    def statistic(name, index):
        by_seed = {protocol: dict(enumerate(pair[index] for pair in own)) for protocol, own in samples.items()}
        return Latencies(name, {protocol: fmean(own.values()) for protocol, own in by_seed.items()}, by_seed)

    return decide_latency(statistic("mean", 0), statistic("p99", 1), Standing(**standing))


def by_throughput(samples):
    return decide_throughput({name: Capacity(fmean(ops), min(ops), max(ops)) for name, ops in samples.items()})


def by_downtime(samples):
    return decide_downtime(samples, spread_ms=1000)


VALUES = st.sampled_from([1000.0, 1040.0, 1090.0, 1200.0, 2500.0, 9000.0])
SAMPLES = {
    by_latency: st.lists(st.tuples(VALUES, VALUES), min_size=2, max_size=2),
    by_throughput: st.lists(VALUES, min_size=1, max_size=2),
    by_downtime: st.lists(VALUES | st.just(0.0), min_size=1, max_size=7),
}


@pytest.mark.parametrize("rule", SAMPLES)
@settings(max_examples=10, derandomize=True, deadline=None)
@given(data=st.data())
def test_equal_samples_tie(rule, data) -> None:
    decision = rule(dict.fromkeys("abc", data.draw(SAMPLES[rule])))
    assert (decision.kind, decision.tiers) == ("tie", (("a", "b", "c"),))


def by_noisy_latency(samples):
    """As near saturation, the mean varies widely, and the tail with it."""
    return by_latency({name: [(ms, 3 * ms) for ms in own] for name, own in samples.items()})


def by_availability(samples):
    shares = {name: fmean(own) for name, own in samples.items()}
    by_seed = {name: dict(enumerate(own)) for name, own in samples.items()}
    return by_latency({name: [(100, 200)] for name in samples}, availability=shares, availability_by_seed=by_seed)


NOISE = {
    by_noisy_latency: lambda random: random.lognormvariate(5, 0.3),
    by_availability: lambda random: random.uniform(0.7, 0.9),
    by_latency: lambda random: (random.gauss(115, 2), random.uniform(169, 281)),
    by_throughput: lambda random: random.gauss(14_000, 400),
    by_downtime: lambda random: random.uniform(1300, 2300) + (1500 if random.random() < 0.1 else 0),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "seeds"), [*((rule, 2) for rule in NOISE), *((by_downtime, count) for count in (3, 5, 10))]
)
def test_a_protocol_rarely_beats_itself(rule, seeds: int) -> None:
    random = Random(1)
    draws = ({name: [NOISE[rule](random) for _ in range(seeds)] for name in "ab"} for _ in range(2000))
    assert fmean(bool(rule(samples).winners) for samples in draws) <= 0.07


@pytest.mark.parametrize(
    ("ours", "theirs", "kind"),
    [
        ([0] * 2, [1500] * 2, "uncertain"),
        ([0] * 3, [1500] * 3, "win"),
        ([0], [math.inf], "win"),
        ([1500], [math.inf], "win"),
        ([500], [9000], "uncertain"),
        ([0, 1500], [1400, 1600], "uncertain"),
        ([0] * 8 + [2000] * 2, [1900] * 10, "win"),
        ([1200, 1400], [2300, 2500], "uncertain"),
        ([1200, 1400], [2450, 2500], "win"),
        ([1400] * 4, [1800] * 4, "uncertain"),
        ([1400] * 5, [1800] * 5, "win"),
        ([math.inf], [math.inf], "not ranked"),
    ],
)
def test_few_trials_need_a_wide_gap(ours, theirs, kind: str) -> None:
    assert by_downtime({"a": ours, "b": theirs}).kind == kind


def test_two_protocols_share_a_lead_in_throughput() -> None:
    assert by_throughput({"a": [725], "b": [709], "c": [447]}).tiers == (("a", "b"), ("c",))


@pytest.mark.parametrize(("reason", "winners"), [("responds early", ("b",)), ("stale reads", ())])
def test_a_protocol_that_is_left_out_does_not_win(reason: str, winners) -> None:
    samples = {"a": [(100, 200)], "b": [(100, 200)], "c": [(150, 300)]}
    assert by_latency(samples, left_out={"a": reason}).winners == winners


def test_a_process_need_not_transfer_the_leadership_of_a_leaderless_protocol() -> None:
    assert missed({"raft": ["crash", "hand-over"], "epaxos": ["crash"], "other": ["hand-over"]}, are_listed=False) == {
        "other"
    }


@pytest.mark.parametrize(
    ("shares", "kind"), [((0.922, 0.928), "win"), ((0.9, 0.95), "uncertain"), ((0.85, 1.0), "uncertain")]
)
def test_one_bad_seed_is_no_lead_in_availability(shares, kind: str) -> None:
    by_seed = {"a": {0: 1.0, 1: 1.0}, "b": dict(enumerate(shares))}
    samples = {name: [(100, 200)] * 2 for name in by_seed}
    assert by_latency(samples, availability={"a": 1.0, "b": 0.925}, availability_by_seed=by_seed).kind == kind


def test_a_protocol_without_a_mean_does_not_lead_in_the_tail() -> None:
    def steady(name, **ms):
        return Latencies(name, ms, {protocol: {1: value, 2: value} for protocol, value in ms.items()})

    decision = decide_latency(steady("mean", b=100, c=150), steady("p99", a=50, b=200, c=300), Standing())
    assert (decision.winners, decision.leaders) == (("b",), {"mean": ("b",)})
