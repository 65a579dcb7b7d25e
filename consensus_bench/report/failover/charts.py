"""The figures of a failover report."""

from __future__ import annotations

from typing import TYPE_CHECKING

from consensus_bench.experiments.runs.tables import ALL
from consensus_bench.report.common.faults import FAULT, lanes
from consensus_bench.report.common.formatting import display_name
from consensus_bench.report.common.style import legend_above, line
from consensus_bench.report.failover.results import FailoverResults
from consensus_bench.report.load import Frame

if TYPE_CHECKING:
    from matplotlib.figure import Figure


def _downtimes(run: FailoverResults, fault: str) -> tuple[Frame, Frame]:
    """Return the all-sites rows and each trial's downtime at its worst-hit site, both indexed by protocol."""
    trials = run.failover[run.failover["fault"] == fault]
    sites = trials[trials["site"].isin(run.surviving_sites(fault))]
    worst = sites.groupby(["protocol", "seed"])["unavailable_ms"].max().droplevel(1)
    return trials[trials["site"] == ALL].set_index("protocol"), worst


def draw_outage(run: FailoverResults, fault: str) -> Figure:
    """Draw the distribution of downtime over the trials."""
    all_sites, worst = _downtimes(run, fault)
    return _cdfs(run, {"longest gap, all sites at once": all_sites["unavailable_ms"], "at the worst-hit site": worst})


def draw_phases(run: FailoverResults, fault: str) -> Figure:
    """Draw the distributions of detection and election time."""
    all_sites, _ = _downtimes(run, fault)
    return _cdfs(run, {"time to detect": all_sites["detect_ms"], "time to elect": all_sites["elect_ms"]})


def _cdfs(run: FailoverResults, shown: dict[str, Frame]) -> Figure:
    """Draw a CDF per entry of ``shown``. A curve stays below 1 if the event did not occur in every trial."""
    import matplotlib.pyplot as plt

    figure, panels = plt.subplots(len(shown), layout="constrained")
    for axes, (title, times) in zip(panels, shown.items(), strict=True):
        for position, protocol in enumerate(run.protocols):
            rows = times[times.index == protocol]
            if rows.notna().any():
                values = [0.0, *sorted(rows.dropna() / 1000)]
                shares = [i / len(rows) for i in range(len(values))]
                axes.step(values, shares, where="post", label=display_name(protocol), **line(position))
        if not axes.lines:
            axes.text(0.5, 0.5, "never occurred", ha="center", transform=axes.transAxes)
        axes.set_xlim(left=0)
        axes.set(xlabel=f"{title}, s", ylabel="share of trials", ylim=(0, 1.02))
    legend_above(figure)
    return figure


def draw_timeline(run: FailoverResults, fault: str) -> Figure:
    """Draw the median and range of total throughput over time, with the injected faults below it."""
    import matplotlib.pyplot as plt

    faults = typical(run.injected[run.injected["fault"] == fault])
    frame = run.timeline[run.timeline["fault"] == fault]
    heights = [2.7, 0.15 + 0.25 * faults["kind"].nunique()]
    figure, (axes, below) = plt.subplots(2, sharex=True, layout="constrained", height_ratios=heights)
    for position, protocol in enumerate(run.protocols):
        rows = frame[frame["protocol"] == protocol].groupby(["seed", "second"])["completed_ops"].sum().unstack("second")
        if len(rows):
            edges, style = range(len(rows.columns) + 1), line(position)
            # Draw steps, because an interpolated line would start to fall before the fault.
            axes.stairs(rows.max(), edges, baseline=rows.min(), fill=True, color=style["color"], alpha=0.15, lw=0)
            axes.stairs(rows.median(), edges, baseline=None, label=display_name(protocol), **style)
    for at_ms in (*faults["start_ms"], *faults["end_ms"]):
        axes.axvline(at_ms / 1000, color=FAULT, lw=1)
    axes.set_ylim(bottom=0)
    axes.set_ylabel("throughput, ops/s")
    legend_above(figure)
    below.set_xlim(0, run.manifest["scenario"]["duration"])
    lanes(below, faults)
    below.set_xlabel("time, s")
    return figure


def typical(injected: Frame) -> Frame:
    """Return a representative fault schedule: the n-th fault of each kind, at its median time over all trials."""
    if not len(injected):
        return injected
    occurrence = injected.groupby(["protocol", "seed", "kind"]).cumcount()
    groups = injected.assign(occurrence=occurrence).groupby(["kind", "occurrence"], sort=False)
    rows = groups.agg(start_ms=("start_ms", "median"), end_ms=("end_ms", "median"), target=("target", _common_target))
    return rows.reset_index().assign(protocol="", seed=0)


def _common_target(targets: Frame) -> str:
    return str(targets.iloc[0]) if targets.nunique() == 1 else "varies"
