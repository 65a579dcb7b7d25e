"""``consensus-bench diff BEFORE AFTER``: find regressions between two finished runs."""

from __future__ import annotations

import json
import math
from textwrap import shorten
from typing import TYPE_CHECKING

import click

from consensus_bench.cli.options import json_option

if TYPE_CHECKING:
    from consensus_bench.experiments.metrics.intervals import Interval


@click.command("diff")
@click.argument("before", metavar="BEFORE")
@click.argument("after", metavar="AFTER")
@click.option("--threshold", metavar="PERCENT", default="1%", help="Tolerate regressions up to this size.")
@json_option
def command(before: str, after: str, threshold: str, as_json: bool) -> None:
    """Compare two finished runs seed by seed, and report regressions.

    BEFORE and AFTER are output folders of `compare`, `throughput`, `failover`, `elections` or `study`. A regression
    is a statistically significant change for the worse that exceeds the threshold, in any metric that --limit accepts.

    \b
    consensus-bench diff results/runs/main results/runs/branch --threshold 2%

    The exit status is 1 if there is a regression.
    """
    from rich.table import Table

    from consensus_bench.api.regressions import diff
    from consensus_bench.cli.running import plain_console
    from consensus_bench.report.common.page import number

    result = diff(before, after, threshold=threshold)
    compared, values, regressions = result.changes, result.settings, result.regressions
    settings = sorted({name.partition(".")[0] for name in values})
    if as_json:
        rows = [
            {**each.where, "measure": each.measure, "before": _json(each.before), "after": _json(each.after)}
            | {
                "ratio": [_json(value) for value in each.ratio],
                "changed": each.significant,
                "worse": each in regressions,
            }
            for each in compared
        ]
        outcome = {"ok": not regressions, "settings_that_differ": settings, "settings": values, "changes": rows}
        click.echo(json.dumps(outcome | {"redefined": result.redefined, "warnings": result.warnings}, indent=1))
    else:
        if settings:
            click.echo(f"the settings differ in {', '.join(settings)}")
        for name, pair in values.items():
            click.echo(
                f"  {name}: {' -> '.join(shorten(json.dumps(value, ensure_ascii=False), 100) for value in pair)}"
            )
        if result.redefined:
            click.echo(f"not compared, because the runs define them differently: {', '.join(result.redefined)}")
        for warning in result.warnings:
            click.echo(warning)
        significant = [change for change in compared if change.significant]
        table = Table(box=None, pad_edge=False)
        for name in (*compared[0].where, "measure", "before", "after", "change", ""):
            table.add_column(name, justify="right" if name in ("before", "after", "change") else "left")
        for each in significant:
            digits = 3 if max(each.before, each.after) <= 1 else 1
            numbers = [number(value, 3 if 0 < value < 0.05 else digits) for value in (each.before, each.after)]
            table.add_row(
                *map(str, each.where.values()),
                each.measure,
                *numbers,
                _change(each.ratio),
                "worse" if each in regressions else "",
            )
        if significant:
            plain_console().print(table)
        click.echo(result)
    raise click.exceptions.Exit(int(bool(regressions)))


def _change(ratio: Interval) -> str:
    """Format a ratio as a relative change, such as "+4.8 ± 0.3 %"."""
    from consensus_bench.report.common.estimates import plus_minus

    change = type(ratio)(*(100 * (value - 1) for value in ratio))
    sign = "+" if change.mean > 0 else ""
    return f"{sign}{plus_minus(change)} %" if math.isfinite(change.mean) else ""


def _json(value: float) -> float | str:
    return value if math.isfinite(value) else "unbounded"
