"""Confidence intervals, significance and warm-up detection."""

from __future__ import annotations

import math
import random
from pathlib import Path

import numpy as np
import pytest
import run_folder
from hypothesis import assume, given, settings
from hypothesis import strategies as st
from scipy.stats import ttest_1samp, ttest_rel
from text_checks import mentions

from consensus_bench.measure.metrics.intervals import (
    MIN_BOOTSTRAP_RUNS,
    Interval,
    difference,
    interval,
    ratio,
    runs_for,
)
from consensus_bench.report import load
from consensus_bench.report.common.estimates import NOT_SIGNIFICANT, plus_minus
from consensus_bench.report.compare.page.significance import differences, speedup_summary
from consensus_bench.report.compare.samples.warmup import transient_length, warm_up
from consensus_bench.report.document.blocks import tables_in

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


@pytest.mark.slow
def test_speedup_is_reported_only_if_significant(tmp_path: Path) -> None:
    shown = speedup_summary(load(run_folder.write(tmp_path / "five", ("paxos", "raft"), seeds=5)))
    assert shown.startswith("The mean of Raft is 1.2")
    assert "paxos" in shown and "5 seeds" in shown
    folder = run_folder.write(tmp_path / "alike", ("paxos", "raft"), seeds=5)
    text = (folder / "summary.csv").read_text().splitlines()
    paxos = [line for line in text if line.startswith("paxos")]
    (folder / "summary.csv").write_text("\n".join([text[0], *paxos, *(f"raft{line[5:]}" for line in paxos)]))
    assert mentions(speedup_summary(load(folder)), "paxos", "Raft", NOT_SIGNIFICANT)
    pairs, percentiles = tables_in(differences(load(folder)))
    assert pairs.rows[0][-1] == NOT_SIGNIFICANT
    assert pairs.rows[0][1] == "0.0"
    assert all("±" in cell for cell in percentiles.rows[0][1:])
    assert percentiles.columns[-1] == "p99"  # too few operations per run for p99.9
    assert speedup_summary(load(run_folder.write(tmp_path / "one", seeds=1))) == ""


@pytest.mark.parametrize(("factor", "size"), [(1.03, "under"), (1.08, "at least")])
def test_a_significant_difference_is_sized_but_not_ranked(tmp_path: Path, factor: float, size: str) -> None:
    run = load(run_folder.write(tmp_path))
    is_raft = run.summary["protocol"] == "raft"
    run.summary.loc[~is_raft, "mean_ms"] = factor * run.summary.loc[is_raft, "mean_ms"].to_numpy()
    cell = tables_in(differences(run))[0].rows[0][-1]
    assert cell.startswith("significant") and cell.endswith(f"{size} 5 %")


def test_steady_state_detection() -> None:
    noise = np.random.default_rng(1).normal(0, 0.01, 32)
    assert transient_length(1 + noise + np.where(np.arange(32) < 5, 1.0, 0.0)) == 5
    assert transient_length(1 + noise + np.arange(32) / 10) == 16  # half the series: no steady state


def test_a_short_warm_up_is_reported(tmp_path: Path) -> None:
    scenario = {**run_folder.manifest(("raft",), 1)["scenario"], "duration": 10.0}
    run = load(run_folder.write(tmp_path, ("raft",), scenario=scenario))
    assert "steady state" in warm_up(run)
    slow = run.operations["due_ns"] < 3_000_000_000
    run.operations.loc[slow, "answered_ns"] += 200_000_000
    assert "Raft settles after 3" in warm_up(run)


@pytest.mark.slow
@pytest.mark.parametrize(("seeds", "is_tested"), [(3, False), (6, True)])
def test_medians_without_an_interval_are_not_called_alike(seeds, is_tested, tmp_path, monkeypatch):
    monkeypatch.setattr("consensus_bench.report.compare.page.significance._uses_medians", lambda _: True)
    [row] = tables_in(differences(load(run_folder.write(tmp_path, ("paxos", "raft"), seeds=seeds))))[0].rows
    assert (row[-1].startswith("significant"), row[-1] == "not tested") == (is_tested, not is_tested)
