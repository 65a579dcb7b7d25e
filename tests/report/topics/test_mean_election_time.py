"""The range of the mean election time."""

import math

import pytest

from consensus_bench.report.topics.elections import election_topic


def mean_of(times_ms):
    [row] = (row for row in election_topic("raft", times_ms).rows if row.measures[0].key == "mean_ms")
    return row.cells["raft"][0]


def test_the_mean_of_many_trials_has_students_interval():
    mean = mean_of([100.0, 300.0] * 2000)
    half = 1.96 * 100 / math.sqrt(4000)
    assert (mean.value, mean.value - mean.low, mean.high - mean.value) == pytest.approx((200, half, half), rel=1e-3)


def test_a_trial_without_a_leader_leaves_the_mean_unbounded():
    mean = mean_of([100.0, 300.0, None])
    assert (mean.value, mean.low, mean.high) == (math.inf, 100, math.inf)
