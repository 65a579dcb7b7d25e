"""The searches, the trials and the figure of docs/guide/etcd-capacity.md."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import matplotlib.pyplot as plt
import pandas as pd
from matplotlib.figure import Figure

from consensus_bench.report.common.drawing.style import BOUND, PANEL, drawing, line, save
from consensus_bench.report.failover.results import FailoverResults
from tools.results.worked_commands import REGIONS, ZONES, run_and_store, run_changed, store
from tools.results.worked_figures import INCHES

_SEARCHES: Final = {"large": "--size 16KB"}
_CRASHES: Final = {
    "zones": f"--sites {ZONES} --client-sites {REGIONS} --runs 3",
    "impatient": "--client-timeout 500 --runs 2",
    "large": "--size 16KB --runs 1",
}
"""The further cases of the two commands."""


def generate(folder: Path) -> None:
    searches = {"shown": run_and_store("etcd-maximum", folder)}
    searches |= {case: run_changed("etcd-maximum", case, changes) for case, changes in _SEARCHES.items()}
    maxima = pd.concat(maxima_in(run).assign(case=case) for case, run in searches.items())
    maxima.to_csv(folder / "etcd_maxima.csv", index=False, float_format="%.0f")

    runs = {"shown": run_and_store("etcd-crash", folder)}
    runs |= {case: run_changed("etcd-crash", case, changes) for case, changes in _CRASHES.items()}
    crashes = {case: crash_in(run) for case, run in runs.items()}
    store(crashes, folder / "etcd-crash.json")
    with drawing(PANEL):
        save(_served(crashes), folder / "figures", "etcd_crash")


def maxima_in(run: Path) -> pd.DataFrame:
    """Return a row for each search of a study."""
    return pd.read_parquet(run / "results")[["sites", "fault", "max_throughput_ops", "bottleneck_resource"]]


def crash_in(run: Path) -> dict[str, Any]:
    """Return the load of a run of ``failover``, how each trial ended, and the first trial's writes in each second."""
    results = FailoverResults(run)
    scenario = results.recorded.scenario
    whole = results.trials.query("site == 'ALL'")
    first = results.timeline.query("seed == '1'")
    served = first.groupby("second")["completed_ops"].sum()
    return {
        "rate": results.recorded.workload.rate,
        "client_timeout_ms": scenario.client_timeout_ms,
        "end_states": whole["end_state"].tolist(),
        "served": served[served.index < scenario.duration].tolist(),
    }


def _served(crashes: Mapping[str, Mapping[str, Any]]) -> Figure:
    labels = {
        "shown": f"client timeout {crashes['shown']['client_timeout_ms'] / 1000:g} s",
        "impatient": f"client timeout {crashes['impatient']['client_timeout_ms'] / 1000:g} s",
    }
    figure, axes = plt.subplots(figsize=(INCHES, 2.8), layout="constrained")
    for number, (case, label) in enumerate(labels.items()):
        served = pd.Series(crashes[case]["served"]).iloc[1:]  # the load starts during the first second
        axes.plot(served.index + 0.5, served, label=label, **line(number))
    axes.axhline(crashes["shown"]["rate"], color=BOUND, lw=1, ls=":", label="offered load")

    axes.set_ylim(bottom=0)
    axes.set_xlabel("time in the first trial, s")
    axes.set_ylabel("writes served per second")
    figure.legend(loc="outside upper center", ncols=2)
    return figure
