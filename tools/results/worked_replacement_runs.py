"""The trials and the figure of docs/guide/replacing-a-replica.md, apart from its retry storms."""

from pathlib import Path
from typing import Final

import matplotlib.pyplot as plt
import pandas as pd
from matplotlib.figure import Figure

from consensus_bench.report.common.drawing.colours import Looks
from consensus_bench.report.common.drawing.style import PANEL, drawing, save
from consensus_bench.report.failover.results import FailoverResults
from consensus_bench.report.formatting import display_name
from tools.results.worked_commands import REGIONS, ZONES, arguments, run_and_store, run_changed, run_without_report
from tools.results.worked_figures import INCHES

SIZES_GB: Final = (0.25, 1, 4)
RATES: Final = (10, 100, 200, 300)
_GB: Final = 1 << 30
_FIVE: Final = f"--sites {REGIONS},Ohio,Montreal"
_SECOND_FAULT: Final = "--rate 10 --background crash:{}@10"
CASES: Final = {
    "three-follower": _SECOND_FAULT.format("Oregon"),
    "three-leader": _SECOND_FAULT.format("Virginia"),
    "five-follower": f"{_FIVE} {_SECOND_FAULT.format('Oregon')}",
    "five-leader": f"{_FIVE} {_SECOND_FAULT.format('Virginia')}",
    "too-early": "--rate 10 --background crash:Oregon@2",
    "five-too-early": f"{_FIVE} --rate 10 --background crash:Oregon@2",
    "far-leader": "--rate 10 --leader Oregon",
    "zones": f"--sites {ZONES} --fault crash:follower,disk=lose",
    "kept-disk": "--fault crash:Dublin",
}
"""The changes to the page's command in its further cases."""
_TIMES: Final = ["catch_up_ms", "caught_up", "other_sites_ms"]


def generate(folder: Path) -> None:
    runs = {"shown": run_and_store("replacement", folder)}
    runs |= {case: run_changed("replacement", case, changes) for case, changes in CASES.items()}
    cases = pd.concat(trials_in(run).assign(case=case) for case, run in runs.items())
    cases.to_csv(folder / "replacement_cases.csv", index=False, float_format="%.0f")

    grid = _grid()
    grid.to_csv(folder / "replacement_times.csv", index=False, float_format="%g")
    with drawing(PANEL):
        save(_times_figure(grid), folder / "figures", "replacement")


def trials_in(run: Path) -> pd.DataFrame:
    """Return a row for each trial of a run of ``failover``."""
    return FailoverResults(run).failover.query("site == 'ALL'")[["protocol", "seed", *_TIMES]]


def _grid() -> pd.DataFrame:
    """Run the page's command as a study, with one seed."""
    _, *words = arguments("replacement", "--runs 1")
    for flag in ("--state-size", "--rate"):
        del words[words.index(flag) : words.index(flag) + 2]
    words += ["--vary", "state_size=" + ",".join(str(round(size * _GB)) for size in SIZES_GB)]
    words += ["--vary", "rate=" + ",".join(map(str, RATES))]
    rows = pd.read_parquet(run_without_report(["study", "--kind", "failover", *words], "replacement-grid") / "results")
    rows = rows[rows["site"] == "ALL"].assign(state_gb=lambda each: each["state_size"].astype(float) / _GB)
    return rows[["state_gb", "rate", "protocol", *_TIMES]]


def _times_figure(grid: pd.DataFrame) -> Figure:
    figure, axes = plt.subplots(figsize=(INCHES, 3.2), layout="constrained")
    looks = Looks([*grid["protocol"].unique()])
    for size_gb, of_size in grid.groupby("state_gb"):
        for protocol, rows in of_size.sort_values("rate").groupby("protocol"):
            label = display_name(str(protocol)) if size_gb == SIZES_GB[0] else None
            axes.plot(rows["rate"], rows["catch_up_ms"] / 1000, label=label, **looks.line(str(protocol)))
        lowest_s = of_size["catch_up_ms"].min() / 1000
        axes.annotate(f"{size_gb:g} GB", (RATES[0], lowest_s), (0, -12), textcoords="offset points")

    ticks = (5, 10, 20, 50, 100, 200)
    axes.set_yscale("log")
    axes.minorticks_off()
    axes.set_yticks(ticks, map(str, ticks))
    axes.set_ylim(bottom=3.5)
    axes.set_xlabel("writes of 100 KB per second")
    axes.set_ylabel("time to catch up, s")
    figure.legend(loc="outside upper center", ncols=3)
    return figure
