"""``consensus-bench elections``: measure leader election in isolation."""

from pathlib import Path
from typing import Any

import click

from consensus_bench.cli.options import Command, flags_of, no_report_option, terminal_options
from consensus_bench.cli.running import run_command
from consensus_bench.scenario.elections import Elections


@click.command("elections", cls=Command)
@click.argument("scenario", required=False, type=click.Path(path_type=Path))
@flags_of(Elections)
@terminal_options
@no_report_option
@click.pass_context
def command(ctx: click.Context, /, scenario: Path | None, as_json: bool, quiet: bool, **flags: Any) -> None:
    """Measure the time from the leader's failure until a candidate has a majority.

    In Raft this is a majority of votes, and in Multi-Paxos a majority of promises. docs/guide/failover.md has the
    details. SCENARIO is a TOML file of settings, such as the one that an earlier run wrote. Flags override it.

    \b
    consensus-bench elections --down 2 --runs 10000
    consensus-bench elections --protocol multi-paxos --one-way constant:35
    consensus-bench elections --sites us-east-1,eu-west-1,ap-northeast-1 --election-timeout 1000,2000
    """
    ctx.exit(run_command("elections", scenario, flags, as_json, quiet))
