"""The timeline of a failover report shows outages and latency as the stored operations have them."""

import shutil
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from consensus_bench.experiments.failover.run import run_failover
from consensus_bench.experiments.failover.scenario import prepare_failover
from consensus_bench.report.failover import timeline
from consensus_bench.report.failover.charts import draw_timeline
from consensus_bench.report.failover.sections import FailoverReport
from consensus_bench.report.failover.timeline import timeline_of

OLDER = Path(__file__).parents[1] / "older" / "failover"


def failover(folder: Path, fault: str, **more: object) -> FailoverReport:
    data = {"protocols": ["raft"], "faults": [fault], "seeds": 3, "at": 1.5, "duration": 5.0, "warmup": 0.5, "jobs": 1}
    sites = ["us-east-1", "us-east-2", "us-west-2"]
    run_failover(prepare_failover(data | {"sites": sites, "workload": {"clients": 1}, "out": str(folder)} | more))
    return FailoverReport(folder)


@pytest.fixture(scope="module")
def paused(tmp_path_factory) -> FailoverReport:
    """Every replica stops for 0.3 s, at another time in each trial, and one of them also before that."""
    return failover(tmp_path_factory.mktemp("run"), "pause:all@1.5+0.3", background=["pause:us-west-2@1+0.1"])


def silent_s(found: timeline.Timeline) -> tuple[float, float]:
    [silent] = np.nonzero(found.by_trial("raft", "ops").median().to_numpy() == 0)
    assert np.all(np.diff(silent) == 1), "ordinary gaps do not look like outages"
    return found.edges[silent[0]], found.edges[silent[-1] + 1]


def test_a_short_outage_reaches_zero_although_the_trials_have_it_at_different_times(paused) -> None:
    starts_ms = paused.fault_starts_ms("pause:all")
    assert starts_ms.min() >= 1500 and np.ptp(starts_ms) > 300
    assert silent_s(timeline_of(paused, "pause:all")) == pytest.approx((0, 0.3), abs=0.101)


@pytest.mark.slow
def test_merged_bins_keep_the_outage(paused, monkeypatch) -> None:
    fine = timeline_of(paused, "pause:all")
    monkeypatch.setattr(timeline, "_MAX_BINS", 5)
    merged = timeline_of(paused, "pause:all")
    assert len(merged.edges) <= 8 and merged.edges[[0, -1]].tolist() == fine.edges[[0, -1]].tolist()
    assert silent_s(merged) == silent_s(fine)


def test_the_bins_hold_the_stored_operations(paused) -> None:
    found, start_s = timeline_of(paused, "pause:all"), paused.fault_starts_ms("pause:all")["raft", "2"] / 1000
    rows = pd.read_parquet(paused.folder / "operations.parquet").query("seed == 2")
    chosen = np.flatnonzero((found.edges > -0.501) & (found.edges < 0.999))
    rows = rows[(rows["answered_ns"] / 1e9 - start_s).between(-0.5, 1)]
    ops, slowest = (found.by_trial("raft", name).loc["2", chosen] for name in ("ops", "max_ms"))
    assert ops @ np.diff(found.edges)[chosen] == pytest.approx(len(rows))
    assert slowest.max() == (rows["answered_ns"] - rows["due_ns"]).max() / 1e6 > 300


@pytest.mark.slow
def test_both_charts_mark_the_start_and_end_of_a_fault(paused) -> None:
    *charts, _ = draw_timeline(paused, "pause:all").axes
    assert len(charts) == 2
    for axes in charts:
        marks = {round(line.get_xdata()[0], 6) for line in axes.lines if len(line.get_xdata()) == 2}
        assert {0, 0.3} <= marks


@pytest.mark.slow
@pytest.mark.parametrize("content", [None, b"", b"PAR1 cut off"])
def test_a_folder_without_operations_has_the_throughput_of_each_second(tmp_path, content) -> None:
    folder = shutil.copytree(OLDER, tmp_path / "run", ignore=shutil.ignore_patterns("*.parquet"))
    if content is not None:
        (folder / "operations.parquet").write_bytes(content)
    run = FailoverReport(folder)
    assert timeline_of(run, "crash-leader").bins["ops"].sum() == run.timeline["completed_ops"].sum()
    assert len(draw_timeline(run, "crash-leader").axes) == 2


@pytest.mark.slow
def test_trials_that_end_at_different_times_show_no_dip_and_no_end_of_a_lasting_fault(tmp_path) -> None:
    run = failover(tmp_path, "crash-leader", duration=20.0, settle=1.0, client_timeout_ms=500)
    found, durations_s = timeline_of(run, "crash-leader"), run.durations_s("crash-leader")
    assert durations_s.nunique() > 1 and found.edges[-1] < durations_s.max() < 10
    assert found.by_trial("raft", "ops").median().iloc[-3:].min() > 0
    assert found.faults["end_ms"].min() > 1000 * found.edges[-1]
