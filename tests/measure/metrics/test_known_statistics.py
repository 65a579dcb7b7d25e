"""Confidence intervals and tests against textbook values, and the rules that keep a protocol from being ranked."""

from math import exp, inf, sqrt

import pytest
from fault_worlds import loaded_settings

from consensus_bench.measure.metrics import intervals
from consensus_bench.measure.metrics.by_kind import latency_metrics, operations_needed
from consensus_bench.measure.metrics.election_spread import election_spread_ms
from consensus_bench.measure.metrics.plausibility import beats_bound
from consensus_bench.measure.metrics.tails import is_more_frequent, unequal_tails
from consensus_bench.measure.metrics.treatment import faults_before_load, injected_faults
from consensus_bench.simulation.faults.effects import NO_EFFECT, TOOK_EFFECT, Injected
from consensus_bench.simulation.workload import Workload

HALF = 4.3027 / sqrt(3)
"""Student's margin of error for three values with a standard deviation of 1."""
STEPS = [[-1.0, -0.8, 1.2], [-1.2, -1.0, 1.0], [-1.4, -1.2, 0.8]]


@pytest.mark.parametrize(
    ("function", "arguments", "expected"),
    [
        (intervals.interval, [[9, 10, 11]], (10, 10 - HALF, 10 + HALF)),
        (intervals.median_interval, [range(1, 6)], (3, -inf, inf)),
        (intervals.median_interval, [range(1, 9)], (4.5, 1, 8)),  # P(X <= 1) is 9 / 256
        (intervals.median_interval, [range(1, 10)], (5, 2, 8)),  # and here 10 / 512
        (intervals.median_ratio, [[0, 6, 6, 6, 6, 6], [0, 3, 3, 3, 3, 0]], (2, 1, inf)),
        (intervals.ratio, [[9, 10, 11], [5, 5, 5]], (2, 2 - HALF / 5, 2 + HALF / 5)),
        (intervals.ratio, [[5, 5, 5], [9, 10, 11]], (0.5, 5 / (10 + HALF), 5 / (10 - HALF))),
        (intervals.ratio, [[5, 5, 5], [1, 2, 3]], (2.5, 0, inf)),
        (intervals.ratio, [[6], [3]], (2, 0, inf)),
        (intervals.crossing, [[0, 10, 20], STEPS], (15, 15 - HALF, 15 + HALF)),
        (intervals.crossing, [[10, 20], [[-3, 1]]], (17.5, -inf, inf)),
        (intervals.crossing, [[10, 20], [[-3, -1], [1, 3]]], (15, -inf, inf)),
        (intervals.more_seeds, [[7, 3], 4], (7, 3, 8, 9)),
    ],
)
def test_an_interval_has_its_textbook_ends(function, arguments, expected):
    assert function(*arguments) == pytest.approx(expected, rel=1e-3)


@pytest.mark.parametrize(("precision", "runs"), [(6, 12), (5.3, 13), (5, 14), (1, 24)])
def test_runs_are_added_until_the_margin_of_error_fits_but_at_most_doubled(precision, runs):
    """The standard deviation is 8.53, so the margin is 5.42 with 12 runs, 5.15 with 13 and 4.92 with 14."""
    assert intervals.runs_for(precision, [[90, 100, 110] * 4, [50, 50]]) == runs


@pytest.mark.parametrize(
    ("ours", "theirs", "of", "expected"), [(3, 0, 3, 0), (4, 0, 4, 1), (6, 1, 10, 0), (7, 1, 10, 1)]
)
def test_fishers_test_is_one_sided_at_2_5_percent(ours, theirs, of, expected):
    """The p-values are 0.05, 0.014, 0.029 and 0.010."""
    assert is_more_frequent([n < ours for n in range(of)], [n < theirs for n in range(of)]) == expected


@pytest.mark.parametrize(
    ("long", "quick_long", "expected"),
    [([1100] * 5, [], []), ([1101], [], []), ([1101] * 2, [], [False]), ([1101] * 4, [], [False]),
     ([1101] * 5, [], [True]), ([1101] * 11, [], []), ([1101] * 2, [1101], []), ([1101] * 3, [1101], [False])],
)  # fmt: skip
def test_a_tail_is_longer_with_two_more_outages_10_percent_above_the_others_p95(long, quick_long, expected):
    trials = {"slow": (long + [1000] * 20)[:20], "quick": (quick_long + [1000] * 20)[:20], "unhurt": [0] * 19 + [5000]}
    assert [tail.is_significant for tail in unequal_tails(trials)] == expected


def test_the_election_spread_is_the_widest_range():
    by_replica = {"election_timeout_ms": (10, 9000), "replica_timeouts_ms": (100, 150, 200, 900)}
    assert election_spread_ms([{"election_timeout_ms": (300, 600)}, by_replica]) == 700
    assert election_spread_ms([{}]) == 1000


def test_a_rare_kind_needs_five_standard_deviations_more_operations():
    assert operations_needed(["p999_ms", "write_p99_ms"], Workload(reads=0.75)) == (100 + 50 + 10) * 4
    assert operations_needed(["p999_ms"], Workload()) == 0
    assert [each.samples for each in latency_metrics(["p99_ms"]).values()] == ["count", "read_count", "write_count"]


@pytest.mark.parametrize(
    ("cv", "needs_majority", "share"),
    [(0, True, 0.75), (0.2 * sqrt(2), True, exp(-0.2 * 1.55 - 0.06)), (0.2 * sqrt(2), False, exp(-0.2 * 3.2 - 0.06))],
)
def test_writes_beat_the_lower_bound_only_beyond_the_luck_of_16_samples(cv, needs_majority, share):
    verdicts = [beats_bound(100 * share + ms, 16, 100, cv, needs_majority=needs_majority) for ms in (-0.01, 0.01)]
    assert verdicts == [True, False]
    assert [beats_bound(1, 16, 100, each, needs_majority=needs_majority) for each in (0.3, 0.31)] == [True, False]


@pytest.mark.parametrize(
    ("outcome", "end_ms", "counts"),
    [(TOOK_EFFECT, 0, True), (NO_EFFECT, 1999, False), (NO_EFFECT, 2000, True), ("refused: busy", 3000, False)],
)
def test_a_fault_without_effect_counts_once_the_load_has_begun(outcome, end_ms, counts):
    settings = loaded_settings("raft", [], warmup_s=4.0, workload=Workload(rate=20.0))
    log = [Injected(0, end_ms * 1_000_000, "crash", "p0", outcome, "crash:p0@0")]
    assert injected_faults(log, settings) == ["crash"] * counts


@pytest.mark.parametrize(
    ("faults", "rate", "subject"),
    [(["crash:p0@1.9"], 20, "the fault crash"), (["crash:p0@2"], 20, ""), (["crash:p0@1.9"], 0, ""),
     (["slow-cpu:p0@0"], 20, ""), (["slow-cpu:p0@0+1", "crash:p1@1"], 20, "2 faults begin")],
)  # fmt: skip
def test_a_fault_before_the_load_is_pointed_out(faults, rate, subject):
    warnings = faults_before_load(loaded_settings("raft", faults, warmup_s=4.0, workload=Workload(rate=rate)))
    assert [line.startswith(subject) and "at 2 s" in line for line in warnings] == [True] * bool(subject)
