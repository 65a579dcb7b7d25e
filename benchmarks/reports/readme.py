"""Update the figures in README.md from results/reference, results/live and results/reproduce."""

from __future__ import annotations

from io import StringIO
from math import ceil
from pathlib import Path

import pandas as pd
from rich.console import Console

from benchmarks.reports.pages import RESULTS, ROOT, replace_block, table
from consensus_bench.report import print_summary
from consensus_bench.reproduce.report import Reproduction


def _scorecard() -> str:
    text = StringIO()
    print_summary(RESULTS / "reference", Console(file=text, soft_wrap=True, width=80))
    return "\n".join(["```", *map(str.rstrip, text.getvalue().rstrip().splitlines()), "```"])


def _live(kind: str) -> pd.DataFrame:
    return pd.concat(pd.read_csv(RESULTS / f"live/{kind}-{cloud}.csv") for cloud in ("aws", "gcp"))


def _accuracy() -> str:
    latency = 100 * _live("latency")["deviation"].abs().max()
    downtime = 100 * _live("downtime").query("site == 'ALL' and metric == 'unavailable'")["deviation"]
    real, others = Reproduction(RESULTS / "reproduce").category_tables()
    rows = [
        ("Live clusters on an emulated WAN: median latency, one client per site", f"within {ceil(latency)} %"),
        ("Live etcd: median downtime under four leader faults", f"{downtime.min():+.0f} to {downtime.max():+.0f} %"),
    ]
    published = [(f"Published for real systems: {row[0]}", *row[1:3]) for row in real.rows if row[0] != "Total"]
    published += [row[:3] for row in others.rows if row[0] == "Other simulators"]
    rows += [(name, f"{within} within tolerance; median error {error}") for name, within, error in published]
    return table(["Reference", "Deviation of the simulation"], rows, 2)


def render(page: Path) -> None:
    """Replace the scorecard and the accuracy table in ``page``."""
    replace_block(page, "scorecard", _scorecard())
    replace_block(page, "accuracy", _accuracy())


if __name__ == "__main__":
    render(ROOT / "README.md")
