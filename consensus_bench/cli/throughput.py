"""``consensus-bench throughput``: find the maximum sustainable throughput."""

from pathlib import Path
from typing import Any

import click

from consensus_bench.cli.options import Command, details_option, flags_of, given, no_report_option, terminal_options
from consensus_bench.cli.running import print_error, run_command
from consensus_bench.scenario.throughput import Throughput

_HELP = {
    "faults": "Inject a fault into each run of the search, but not into the latency sweep (repeatable; see "
    "docs/reference/faults.md). Use a fault that lasts for the whole run.",
    "limits": "Exit with status 1 if this limit is violated (repeatable). For example, max_throughput_ops=10000 is a "
    "minimum throughput, and cpu_us_per_op=100 is a maximum CPU time.",
    "no_sweeps": "Find only the maximum throughput; do not measure latency at lower loads.",
    "load_rates": "Measure latency at these offered loads; 'auto' uses fractions of the maximum throughput.",
}


@click.command("throughput", cls=Command, helps=_HELP)
@click.argument("scenario", required=False, type=click.Path(path_type=Path))
@flags_of(Throughput)
@terminal_options
@details_option
@no_report_option
@click.pass_context
def command(ctx: click.Context, /, scenario: Path | None, as_json: bool, quiet: bool, **flags: Any) -> None:
    """Find each protocol's maximum sustainable throughput and its bottleneck.

    The command searches for the highest open-loop load at which no backlog grows, then measures latency at fractions
    of that load. --duration and --warmup apply to each load that the search tries.

    \b
    consensus-bench throughput --set batch_size=100
    consensus-bench throughput --size 4096 --slo p99_ms=300
    consensus-bench throughput --protocols raft --limit max_throughput_ops=10000

    The exit status is 1 if a property is violated or a limit is exceeded. After an interruption, repeat the command to
    resume.
    """
    status = run_command("throughput", scenario, flags, as_json, quiet)
    for flag in filter(None, (given(ctx, [name]) for name in Throughput.unused)):
        print_error(f"note: {flag} has no effect on an open-loop search")
    ctx.exit(status)
