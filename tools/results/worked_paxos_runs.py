"""The trials and the figure of docs/guide/raft-or-multi-paxos.md."""

from pathlib import Path
from typing import Final

import matplotlib.pyplot as plt
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from consensus_bench.report.common.drawing.style import MARKERS, PALETTE, PANEL, drawing, legend_above, save
from consensus_bench.report.common.outcomes.impact import median_trial
from consensus_bench.report.failover.results import FailoverResults
from tools.results.worked_commands import SITES, ZONES, run_and_store, run_changed
from tools.results.worked_figures import INCHES

CHANGES: Final = {
    "split-votes": {
        "zones": f"--sites {ZONES} --runs 60",
        "narrow": "--election-timeout 1000,1200 --runs 40",
    },
    "stale-replica": {
        "five": f"--sites {SITES} --runs 10",
        "snapshots": "--set snapshot_every=100 --set workload.private_keys=16 --runs 10",
        "no-window": "--set profile.tcp_window_kb=0 --runs 10",
        "no-resending": "--protocols textbook=multi-paxos --set textbook.retry_ms=30000",
        "caught-up": "--at 45 --runs 10",
    },
}
"""The further cases of each command. The command as shown is the case with its own name."""
_DRAWN: Final = {
    "zones": "One region",
    "split-votes": "Three regions",
    "narrow": "Three regions, timeout of 1 to 1.2 s",
    "stale-replica": "One of three replicas is stale",
    "snapshots": "The same, with snapshots of a small state",
    "five": "One of five replicas is stale",
}
_LABELS: Final = {
    "multi-paxos": "Multi-Paxos",
    "raft": "Raft",
    "tie-break-raft": "Raft with tie-break",
    "textbook": "textbook Multi-Paxos",
}
_TICKS_S: Final = (1, 2, 3, 5, 10, 20)
_STILL_DOWN_S: Final = 40
"""Where the figure draws a trial that ends before the outage does."""


def generate(folder: Path) -> None:
    runs = {}
    for name, cases in CHANGES.items():
        runs[name] = run_and_store(name, folder)
        runs |= {case: run_changed(name, case, changes) for case, changes in cases.items()}

    trials = pd.concat(trials_in(run).assign(case=case) for case, run in runs.items())
    trials.to_csv(folder / "raft_or_paxos.csv", index=False, float_format="%.0f")
    with drawing(PANEL):
        save(_downtimes(trials), folder / "figures", "raft_or_paxos")


def trials_in(run: Path) -> pd.DataFrame:
    """Return a row for each trial of a run of ``failover``."""
    whole = FailoverResults(run).trials.query("site == 'ALL'")
    return whole[["protocol", "before_ms", "other_sites_ms", "election_rounds"]]


def _downtimes(trials: pd.DataFrame) -> Figure:
    figure, panels = plt.subplots(len(_DRAWN), sharex=True, figsize=(INCHES, 5.4), layout="constrained")
    for axes, (case, title) in zip(panels, _DRAWN.items(), strict=True):
        _draw_case(axes, trials[trials["case"] == case])
        axes.set_title(title, loc="left", fontsize="medium", pad=2)

    lowest = panels[-1]
    lowest.set_xscale("log")
    lowest.set_xticks([*_TICKS_S, _STILL_DOWN_S], [*map(str, _TICKS_S), "still\ndown"])
    lowest.minorticks_off()
    lowest.set_xlabel("downtime, s: each trial and the median")
    legend_above(figure)
    return figure


def _draw_case(axes: Axes, trials: pd.DataFrame) -> None:
    drawn = [name for name in _LABELS if name in trials["protocol"].values]
    for row, name in enumerate(drawn):
        look = [*_LABELS].index(name)
        times_s = (trials.loc[trials["protocol"] == name, "other_sites_ms"] / 1000).clip(upper=_STILL_DOWN_S)
        style = {"color": PALETTE[look], "marker": MARKERS[look], "label": _LABELS[name]}
        axes.plot(times_s, [row] * len(times_s), ls="", ms=4.5, mew=0, alpha=0.7, **style)
        axes.vlines(median_trial(times_s), row - 0.45, row + 0.45, color="black", lw=1.2, zorder=3)

    axes.set_ylim(len(drawn) - 0.4, -0.6)
    axes.set_yticks([])
    axes.tick_params(length=0)
    axes.spines[:].set_visible(False)
