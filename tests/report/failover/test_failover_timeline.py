"""The timeline of a failover report shows outages and latency as the stored operations have them."""

import re
import shutil
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from matplotlib.figure import Figure

from consensus_bench.experiments.failover.run import run_failover
from consensus_bench.report.common.drawing.chart_data import chart_data, stated
from consensus_bench.report.failover import timeline
from consensus_bench.report.failover.charts import draw_timeline, throughput, throughput_lanes, timeline_table
from consensus_bench.report.failover.sections import FailoverReport, write_failover_report
from consensus_bench.report.failover.timeline import timeline_of
from consensus_bench.scenario.failover import prepare_failover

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
    *charts, _, _ = draw_timeline(paused, "pause:all").axes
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


def drawn_line(axes, name="Raft"):
    """Return the middle of each bin, and the line's height there."""
    [line] = [patch for patch in axes.patches if patch.get_label() == name]
    values, edges, _ = line.get_data()
    return (edges[:-1] + edges[1:]) / 2, values


def binned(responses_s, width_s=0.05, **ends_s):
    """Return a timeline from -2 to 8 s with these responses in each trial, and an end for each protocol."""
    edges = np.arange(round(-2 / width_s), round(8 / width_s) + 1) * width_s
    rows = [
        {"protocol": protocol, "seed": seed, "bin": number, "ops": count / width_s, "max_ms": 200}
        for protocol, end_s in ends_s.items()
        for seed, times_s in enumerate(responses_s)
        for number, count in enumerate(np.histogram(times_s, edges)[0])
        if edges[number] < end_s
    ]
    return timeline.Timeline(edges, pd.DataFrame(rows), pd.DataFrame({"fault": []}))


def mean_ops(found, was_down=True, is_closed_loop=False):
    steps = found.steps("raft", was_down=was_down, is_closed_loop=is_closed_loop)
    return found.ops_by_step("raft", steps).mean().to_numpy()


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize(("rate", "trials"), [(10, 20), (200, 1), (60, 10)])
def test_random_arrivals_give_a_level_line_and_a_plain_outage(rate, trials, seed):
    arrivals_s = np.random.default_rng(seed).uniform(-2, 8, (trials, 10 * rate))
    found = binned([times[(times < 0) | (times > 1.5)] for times in arrivals_s], raft=8)
    ops = mean_ops(found)
    middles_s = found.edges[:-1] + 0.025
    is_down = (middles_s > 0) & (middles_s < 1.5)
    assert not ops[is_down].any()
    assert ops[~is_down] == pytest.approx(rate, rel=0.2)
    assert ops.sum() * 0.05 * trials == pytest.approx(((arrivals_s < 0) | (arrivals_s > 1.5)).sum())


def test_clients_that_respond_in_lockstep_show_no_outage():
    found = binned([np.repeat(np.arange(-1.99, 8, 0.2), 4000)], raft=8)
    assert mean_ops(found, was_down=False, is_closed_loop=True).min() > 10_000


def test_an_outage_stands_out_from_a_much_lower_throughput_afterwards():
    found = binned([[*np.arange(-1.9995, 0, 0.001), *np.arange(0.51, 8, 0.025)]], raft=8)
    assert mean_ops(found) == pytest.approx([1000] * 40 + [0] * 10 + [40] * 150)


def test_one_early_trial_does_not_show_the_recovery_of_all():
    times_s = np.arange(-1.995, 8, 0.01)
    trials = [times_s[(times_s < 0) | (times_s > end_s)] for end_s in (1.4, 2, 2, 2, 2)]
    assert mean_ops(binned(trials, width_s=0.2, raft=8)) == pytest.approx([100] * 10 + [0] * 7 + [20] * 3 + [100] * 30)


def test_a_tooltip_names_the_period_of_its_mean(paused):
    arrivals_s = np.random.default_rng(1).uniform(-2, 8, (2, 1000))
    axes = Figure().subplots()
    throughput(axes, paused, binned(arrivals_s, raft=8))
    [series] = stated(axes)
    means = {mark.heading: mark.y for mark in series.marks}
    assert 1 < len(means) < len(series.marks) / 10
    for heading, ops in means.items():
        start_s, end_s = map(float, heading.split(" to "))
        assert ops == pytest.approx(((start_s < arrivals_s) & (arrivals_s < end_s)).sum() / 2 / (end_s - start_s))


@pytest.mark.slow
def test_the_offered_load_looks_like_no_protocols_throughput(paused) -> None:
    goodput, offered = stated(draw_timeline(paused, "pause:all").axes[0])
    assert offered.artists[-1].get_linewidth() > 2 * goodput.artists[-1].get_linewidth()
    assert [mark.heading for mark in offered.marks] == [mark.heading for mark in goodput.marks]


@pytest.mark.slow
@pytest.mark.xslow
def test_a_page_has_the_whole_timeline_at_a_phones_width(paused, tmp_path) -> None:
    page = write_failover_report(paused.folder, tmp_path).read_text(encoding="utf-8")
    [figure] = re.findall(r'<figure class="twice">.*?</figure>', page, re.DOTALL)
    assert re.findall(r'viewBox="0 0 (\d+)', figure) == ["720", "288"]
    assert [path.name for path in tmp_path.glob("figures/timeline*.svg")] == ["timeline-1.svg"]


def test_a_line_ends_with_its_trials_and_no_burst_sets_the_axis(paused):
    backlog_s = [1.01] * 5000
    found = binned([[*np.arange(-1.9995, 0, 0.001), *backlog_s, *np.arange(1.0005, 8, 0.001)]], raft=6.49)
    axes = Figure().subplots()
    throughput(axes, paused, found)
    middles_s, ops = drawn_line(axes)
    assert middles_s[~np.isnan(ops)].max() == pytest.approx(6.475)
    assert [text.xy for text in axes.texts] == [pytest.approx((6.5, 1000))]
    assert 1000 < axes.get_ylim()[1] < 4000 < np.nanmax(ops)


@pytest.mark.slow
def test_the_chart_has_the_throughput_of_the_stored_operations(paused) -> None:
    top, latency, _, _ = draw_timeline(paused, "pause:all").axes
    middles_s, ops = drawn_line(top)
    rows = pd.read_parquet(paused.folder / "operations.parquet")
    starts_s = rows["seed"].astype(str).map(paused.fault_starts_ms("pause:all")["raft"]) / 1000
    since_s = rows["answered_ns"] / 1e9 - starts_s
    for start_s, end_s in ((-1, 0), (0.5, 2.5)):
        expected = since_s.between(start_s, end_s).sum() / 3 / (end_s - start_s)
        assert ops[(middles_s > start_s) & (middles_s < end_s)] == pytest.approx(expected, rel=0.15)

    is_down = (middles_s > 0.1) & (middles_s < 0.3)
    assert not ops[is_down].any() and np.isnan(drawn_line(latency)[1][is_down]).all()


@pytest.mark.slow
def test_the_table_keeps_the_median_and_the_range_of_each_bin(paused) -> None:
    figure = Figure()
    throughput_lanes(figure, paused, "pause:all")
    table = timeline_table(paused, "pause:all", chart_data(figure))
    ops = timeline_of(paused, "pause:all", coarse=True).by_trial("raft", "ops").dropna(axis="columns", how="all")
    _, drawn = drawn_line(figure.axes[0])
    expected = {"throughput, ops/s": ops.median(), "low": ops.min(), "high": ops.max()}
    for column, values in (expected | {"mean throughput, ops/s": drawn[ops.columns]}).items():
        assert [*table[column].dropna()] == pytest.approx([*values])
    assert table["low"].isna().equals(table["lower_quartile"].isna())
