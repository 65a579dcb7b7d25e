"""``consensus-bench failover``: measure downtime after a replica, site or link fails."""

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
    scenario_options,
)
from consensus_bench.cli.running import run_command
from consensus_bench.contract.errors import ConfigError

_HIDDEN = (*SWEEPS, "nemesis", "precision")
_HELP = {
    "faults": "Inject this fault (repeatable). Each fault is measured in separate trials.",
    "limits": "Exit with status 1 if any site exceeds this limit in any trial (repeatable). For example, "
    "unavailable_ms=5000 is a maximum downtime.",
}


@click.command("failover", cls=Command, scenario="failover.scenario:Failover", hidden=_HIDDEN, helps=_HELP)
@click.argument("scenario", required=False, type=click.Path(path_type=Path))
@number("SECONDS", "--at", help="Start the fault at this simulated time, unless it has its own start time.")
@number(
    "SECONDS",
    "--restart-after",
    help="End the fault this long after it starts, unless it has its own duration.  [default: never]",
)
@click.option(
    "--election-timeout", metavar="LOW,HIGH", help="Set every protocol's election timeout in ms.  [default: 1000,2000]"
)
@number("MS", "--heartbeat", help="Set every protocol's heartbeat interval.  [default: 100]")
@click.option(
    "--background",
    metavar="KIND:TARGET",
    multiple=True,
    help="Add a fault that lasts for the whole run, such as lossy-link:all,rate=0.01 (repeatable).",
)
@click.option(
    "--reroute",
    metavar="SITE=SITE",
    multiple=True,
    help="Make clients at the first site retry at the second site (repeatable).  [default: the nearest other replica]",
)
@limit_option
@scenario_options
@click.pass_context
def command(ctx: click.Context, /, scenario: Path | None, as_json: bool, quiet: bool, **flags: Any) -> None:
    """Inject a fault repeatedly under load, and measure each protocol's downtime.

    Common faults are crash-leader, pause-leader, disk-stall-leader (fsync never completes), deaf-leader (it can send
    but not receive), mute-leader (the reverse), crash-site:SITE and partition:leader|* (isolates the leader's site).
    docs/faults.md lists them all. In a leaderless protocol, "leader" means the replica at the site where the other
    protocols have their leader.

    SCENARIO is a TOML file of settings (docs/scenarios.md). Flags override the file.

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
