"""``consensus-bench failover``: measure downtime after a replica, site or link fails."""

from pathlib import Path
from typing import Any

import click

from consensus_bench.cli.options import (
    SWEEPS,
    Command,
    details_option,
    flags_of,
    given,
    no_report_option,
    terminal_options,
)
from consensus_bench.cli.running import run_command
from consensus_bench.contract.errors import ConfigError
from consensus_bench.scenario.failover import Failover

_HELP = {
    "faults": "Inject this fault (repeatable). Each fault is measured in separate trials.",
    "limits": "Exit with status 1 if any site exceeds this limit in any trial (repeatable). For example, "
    "downtime_ms=5000 is a maximum downtime. A column of scores, such as average_downtime_p50_ms, is checked itself.",
}


@click.command("failover", cls=Command, helps=_HELP)
@click.argument("scenario", required=False, type=click.Path(path_type=Path))
@flags_of(Failover)
@terminal_options
@details_option
@no_report_option
@click.pass_context
def command(ctx: click.Context, /, scenario: Path | None, as_json: bool, quiet: bool, **flags: Any) -> None:
    """Inject a fault repeatedly under load, and measure each protocol's downtime.

    Common faults are crash-leader, pause-leader, disk-stall-leader (fsync never completes), deaf-leader (it can send
    but not receive), mute-leader (the reverse), crash-site:SITE and partition:leader|* (isolates the leader's site).
    docs/reference/faults.md lists them all. In a leaderless protocol, "leader" is the replica where the others have
    their leader.

    SCENARIO is a TOML file (docs/reference/scenarios.md). Flags override it.

    \b
    consensus-bench failover
    consensus-bench failover --fault crash-leader --fault disk-stall-leader --fault deaf-leader --runs 20
    consensus-bench failover --fault crash-site:eu-west-1 --election-timeout 500,1000 --heartbeat 50

    The exit status is 1 if a property is violated or a limit is exceeded. After an interruption, repeat the command to
    resume.
    """
    if sweep := given(ctx, SWEEPS):
        raise ConfigError(f"{sweep}: failover has no sweeps")
    ctx.exit(run_command("failover", scenario, flags, as_json, quiet))
