"""Confidence intervals, significance and warm-up detection."""

import math
import random
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import run_folder
from hypothesis import assume, given, settings
from hypothesis import strategies as st
from scipy.stats import ttest_1samp, ttest_rel

from consensus_bench.measure.metrics.intervals import (
    MIN_BOOTSTRAP_RUNS,
    Interval,
    difference,
    interval,
    ratio,
    runs_for,
)
from consensus_bench.report.common.estimates import plus_minus
from consensus_bench.report.compare.confidence import confidence_blocks
from consensus_bench.report.compare.samples.warmup import transient_length, warm_up_warning
from consensus_bench.report.comparison_folder import load
from consensus_bench.report.document.blocks import tables_in
from consensus_bench.report.memo import remembering

PAIRS = st.lists(st.tuples(*[st.floats(1, 1000)] * 2), min_size=2, max_size=8)


@pytest.mark.slow
@settings(deadline=None)  # the first call loads SciPy
@given(PAIRS)
def test_swapping_a_ratio_inverts_its_interval(pairs: list[tuple[float, float]]) -> None:
    one, other = zip(*pairs, strict=True)
    forward, inverse = ratio(one, other), ratio(other, one)
    assert forward.mean == pytest.approx(1 / inverse.mean)
    assert forward.low <= forward.mean <= forward.high
    if inverse.low > 0 and forward.high < math.inf:
        assert forward.high * inverse.low == pytest.approx(1, rel=1e-6)


@pytest.mark.slow
@settings(deadline=None)
@given(PAIRS)
def test_scipy_agrees(pairs: list[tuple[float, float]]) -> None:
    """A difference has the paired t-test's interval, and that test gives p = 0.05 at the ends of a ratio's interval."""
    one, other = (np.array(values) for values in zip(*pairs, strict=True))
    assume(np.ptp(one - other) > 1e-3)
    found = difference(one.tolist(), other.tolist())
    assert found[1:] == pytest.approx(tuple(ttest_rel(one, other).confidence_interval()), abs=1e-6)
    for end in ratio(one.tolist(), other.tolist())[1:]:
        rest = one - end * other
        if 0 < end < math.inf and np.ptp(rest) > 1e-3:
            assert ttest_1samp(rest, 0).pvalue == pytest.approx(0.05, rel=1e-3)


def test_ratios_of_quantities_near_zero() -> None:
    assert ratio([0.0, 0.0], [0.0, 0.0]) == (1, 1, 1)
    assert ratio([2.0, 2.0], [0.0, 0.0]) == (math.inf, 0, math.inf)
    assert ratio([5.0, 6.0, 5.0], [0.0, 1.0, 0.0])[1:] == (0, math.inf)  # the divisor may be 0
    found = ratio([0.0, 1.0, 0.0], [5.0, 6.0, 5.0])
    assert found.low == 0
    assert found.holds(0.1)
    assert not found.holds(1)


@pytest.mark.parametrize("runs", [2, 3, 10])
def test_ratio_intervals_have_95_percent_coverage(runs: int) -> None:
    rng = np.random.default_rng(runs)
    common, own, others = rng.normal(0, 0.02, (3, 4000, runs))
    pairs = zip(150 * np.exp(common + own), 100 * np.exp(common + others), strict=True)
    covered = sum(ratio(one.tolist(), other.tolist()).holds(1.5) for one, other in pairs)
    assert 0.94 < covered / 4000 < 0.96


def test_sequential_stopping_preserves_coverage() -> None:
    """Stopping as soon as a few runs happen to agree would make the interval too narrow."""
    rng = np.random.default_rng(1)
    covered = 0
    for _ in range(1000):
        values = rng.normal(100, 2, 100).tolist()
        count = 3
        while (wanted := runs_for(1, [values[:count]])) > count:
            count = wanted
        covered += interval(values[:count]).holds(100)
    assert covered / 1000 > 0.93


def test_the_bootstrap_agrees_with_student_for_many_runs() -> None:
    rng = random.Random(1)
    values = [rng.gauss(100, 10) for _ in range(MIN_BOOTSTRAP_RUNS)]
    found, fewer = interval(values), interval(values[:-1])
    assert found.half == pytest.approx(fewer.half, rel=0.2)
    assert found.half == pytest.approx(1.96 * 10 / MIN_BOOTSTRAP_RUNS**0.5, rel=0.3)


def test_one_run_has_no_confidence_interval() -> None:
    assert interval([3.0]).holds(1e9)
    assert plus_minus(interval([3.0])) == "3.0"
    assert plus_minus(Interval(1.4849, 1.4789, 1.4909), 2) == "1.48 ± 0.01"


@remembering()
def test_differences_are_paired_by_seed(tmp_path: Path) -> None:
    """The seeds differ by 100 ms, but the protocols by 1, 2 and 3 ms. Student's t for three seeds is 4.30."""
    run = load(run_folder.write(tmp_path, seeds=3))
    seeds = pd.to_numeric(run.summary["seed"], "coerce").rank(method="dense")
    run.summary["mean_ms"] = seeds * (100 + run.summary["protocol"].eq("epaxos"))
    estimates, differences = tables_in(confidence_blocks(run))
    assert estimates.rows[0] == ["mean", "200.0 ± 248.5", "202.0 ± 250.9"]
    assert differences.rows[0][:2] == ["EPaxos − Raft", "2.0 ± 2.5"]


def test_steady_state_detection() -> None:
    noise = np.random.default_rng(1).normal(0, 0.01, 32)
    assert transient_length(1 + noise + np.where(np.arange(32) < 5, 1.0, 0.0)) == 5
    assert transient_length(1 + noise + np.arange(32) / 10) == 16  # half the series: no steady state


def test_a_short_warm_up_is_reported(tmp_path: Path) -> None:
    scenario = {**run_folder.manifest(("raft",), 1)["scenario"], "duration": 10.0}
    run = load(run_folder.write(tmp_path, ("raft",), scenario=scenario))
    assert not warm_up_warning(run)
    slow = run.operations["due_ns"] < 3_000_000_000
    run.operations.loc[slow, "answered_ns"] += 200_000_000
    assert "Raft settles after 3" in warm_up_warning(run)[0]
