"""``consensus-bench study``: run a benchmark over a grid of parameter values."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from consensus_bench.cli.options import (
    SWEEPS,
    Command,
    given,
    limit_option,
    number,
    process_option,
    scenario_options,
)
from consensus_bench.cli.running import run_command
from consensus_bench.contract.errors import ConfigError


@click.command("study", cls=Command, scenario="config.scenario:Scenario", hidden=SWEEPS)
@click.argument("scenario", metavar="[STUDY.toml]", required=False, type=click.Path(path_type=Path))
@click.option(
    "--vary",
    metavar="KEY=VALUES",
    multiple=True,
    help="Vary a setting over a list or START:STOP:STEP, such as clients=1,10,100 or conflict=0:50:10 (repeatable).",
)
@number("COUNT", "--sample", help="Run a random sample of COUNT combinations.  [default: all]")
@click.option(
    "--kind",
    type=click.Choice(["compare", "throughput", "failover", "elections"]),
    help="Run this experiment for each combination of values.  [default: compare]",
)
@click.option("--shard", metavar="I/N", help="Split the study into N shards and run only shard I. This requires --out.")
@click.option("--dask", metavar="ADDRESS", help="Run on a Dask cluster with this scheduler, such as tcp://HOST:8786.")
@limit_option
@process_option
@scenario_options
@click.pass_context
def command(ctx: click.Context, /, scenario: Path | None, as_json: bool, quiet: bool, **flags: Any) -> None:
    """Run a benchmark over a grid of parameter values, and write a report and one table of all results.

    In --vary, KEY is a flag name with underscores, or PROTOCOL.OPTION. If the values contain commas, as lists of sites
    do, separate them with semicolons. STUDY.toml is a scenario file with a [vary] table; every study saves one in its
    folder.

    \b
    consensus-bench study --vary clients=1,10,100 --vary conflict=0:50:10 --runs 10
    consensus-bench study --vary "sites=Virginia,Dublin,Tokyo;Virginia,Oregon,Dublin" --vary leader=best,Virginia
    consensus-bench study --vary clients=1,10 --out results/runs/part-2 --shard 2/3

    In Python, pandas.read_parquet("DIR/results") returns a row per run, protocol, site and metric.

    The exit status is 1 if a property is violated or a limit is exceeded. Repeating the command reuses finished runs.
    """
    if sweep := given(ctx, {*SWEEPS} - {"no_sweeps"}):
        raise ConfigError(f"{sweep}: a study has no sweeps; use --vary")
    ctx.exit(run_command("study", scenario, flags, as_json, quiet))
