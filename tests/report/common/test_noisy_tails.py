"""The confidence interval of a percentile, and the mark that it earns."""

import math

import numpy as np
import pytest
from scipy.stats import quantile_test

from consensus_bench.report.noisy_tails import percentile_interval, seeds_disagree, tail_mark


@pytest.mark.parametrize(("count", "share"), [(75, 0.95), (200, 0.9), (1000, 0.99), (5001, 0.99)])
def test_independent_samples_have_the_exact_interval(count, share):
    values = np.random.default_rng(1).permutation(count) + 1
    exact = quantile_test(values, p=share).confidence_interval(0.95)
    assert percentile_interval(values, share) == (math.ceil(share * count), *exact)


def test_weights_move_the_percentile():
    assert percentile_interval(range(1, 101), 0.9, weights=[4] * 50 + [1] * 50).mean == 75


def test_copies_within_a_batch_add_no_evidence():
    values = np.arange(200)
    copies = values.repeat(50)
    assert percentile_interval(copies, 0.9, batches=copies) == pytest.approx(percentile_interval(values, 0.9), abs=1)
    assert percentile_interval(copies, 0.9) == (179, 178, 181)


@pytest.mark.parametrize(
    ("usual", "worst", "share", "mark"),
    [
        (100, 125, 0.95, ""),
        (100, 126, 0.95, "~"),
        (100, math.inf, 0.95, "~"),
        (100, 900, 0.9, ""),
        (0, 900, 0.95, ""),
        (math.inf, math.inf, 0.95, ""),
    ],
)
def test_a_tail_is_marked_if_its_ends_differ_by_over_a_quarter(usual, worst, share, mark):
    assert tail_mark([usual] * 59 + [worst], share) == mark


def test_only_a_maximum_has_no_mark():
    assert [tail_mark([1, 10, 100, 1000], share) for share in (0.5, 0.9, 1)] == ["~", "~", ""]


def test_without_samples_the_seeds_decide():
    by_seed = [[math.nan, 100, 126], [100, 125], [100, math.inf], [100], []]
    assert [*map(seeds_disagree, by_seed)] == [True, False, False, False, False]
