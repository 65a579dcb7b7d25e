"""``consensus-bench plot``: draw a figure and its tables from a study."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from consensus_bench.cli.options import number
from consensus_bench.experiments.config.flag_values import pairs


@click.command("plot")
@click.argument("folder", metavar="DIR")
@click.option("--x", metavar="KEY", required=True, help="Put this varied setting or metric on the x axis.")
@click.option(
    "--y",
    metavar="MEASURE",
    default="",
    show_default=False,
    help="Plot this column, such as sites_p99_ms.  [default: mean_ms, max_throughput_ops or other_sites_ms]",
)
@click.option("--by", metavar="KEY", default="", show_default=False, help="Draw a line for each value of this setting.")
@click.option("--where", metavar="KEY=VALUE", multiple=True, help="Use only runs with this setting (repeatable).")
@click.option("--site", metavar="SITE", default="", show_default=False, help="Use only the clients at this site.")
@click.option(
    "--metric", type=click.Choice(["execute", "commit"]), default="execute", help="Plot execution or commit latency."
)
@click.option("--ratio-to", metavar="PROTOCOL", default="", show_default=False, help="Normalize to this protocol.")
@click.option(
    "--label", "labels", metavar="NAME=TEXT", multiple=True, help="Label a protocol, setting or metric (repeatable)."
)
@number("INCHES", "--width", default=3.3, help="Set the figure's width; the default fits one column of a paper.")
@number("POINTS", "--font-size", default=8.0, help="Set the font size.")
@click.option("--out", metavar="DIR", help="Write the files to DIR.  [default: figures/ in the study's folder]")
def command(folder: str, where: tuple[str, ...], labels: tuple[str, ...], out: str | None, **flags: Any) -> None:
    """Plot a metric from a study against a setting or another metric, as PDF, SVG, PNG, LaTeX and CSV.

    Error bars are 95% confidence intervals over the runs. If the lines of two protocols cross, the two measured values
    around the crossover are printed. Failover studies show medians, with confidence intervals if there are at least six
    runs. With --x throughput_ops, a line follows the varied load, and each point has error bars in both directions.

    The reports' percentiles are sites_p50_ms and sites_p99_ms, which weight each site by its share of the clients.
    p50_ms and p99_ms count each operation once, which favours the fast sites in a closed loop.

    \b
    consensus-bench study --vary conflict=0:50:10 --runs 10 --out results/runs/conflicts
    consensus-bench plot results/runs/conflicts --x conflict --label conflict="conflict rate, %"
    consensus-bench plot results/runs/conflicts --x conflict --y sites_p99_ms
    """
    from consensus_bench.api.studies import plot

    flags |= {"where": pairs("--where", where, "KEY=VALUE"), "labels": pairs("--label", labels, "NAME=TEXT")}
    result = plot(folder, out=out or Path(folder) / "figures", **flags)
    for line in (*result.findings(), *result.files, result.csv_file):
        click.echo(line)
