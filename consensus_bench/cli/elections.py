"""``consensus-bench elections``: measure leader election in isolation."""

from __future__ import annotations

from typing import Any

import click

from consensus_bench.cli.options import (
    Command,
    limit_option,
    number,
    output_options,
    set_option,
    table_options,
    zone_rtt_option,
)
from consensus_bench.cli.running import run_command

_HELP = {"limits": "Exit with status 1 if this limit is exceeded, such as p99_ms=1000 (repeatable)."}


@click.command("elections", cls=Command, helps=_HELP)
@click.option("--protocol", metavar="NAME", default="raft", help="Run raft, multi-paxos or FILE.py:CLASS.")
@number("COUNT", "--replicas", help="Set the cluster size, including failed replicas.  [default: 5]")
@number("COUNT", "--down", default=1, help="Set the number of failed replicas, including the old leader.")
@click.option(
    "--one-way",
    metavar="constant:MS|uniform:LOW,HIGH",
    help="Set the one-way message delay in ms.  [default: uniform:30,40]",
)
@click.option("--topology", metavar="NAME|FILE", help="Use this latency matrix for --sites.  [default: aws-2025]")
@click.option(
    "--sites",
    metavar="SITE[:COUNT],...",
    help="Place the replicas at these sites. The failed replicas (--down) are the last in the list.",
)
@table_options
@zone_rtt_option
@click.option("--election-timeout", metavar="LOW,HIGH", default="300,600", help="Set the election timeout range in ms.")
@click.option(
    "--logs",
    type=click.Choice(["equal", "staggered"]),
    default="equal",
    help="Start the surviving replicas with equal logs, or with logs of different lengths.",
)
@click.option("--vote-write", metavar="LOW,HIGH", default="0,0", help="Set a voter's disk write time in ms.")
@click.option("--candidate-write", metavar="LOW,HIGH", default="0,0", help="Set a candidate's disk write time in ms.")
@click.option(
    "--since",
    type=click.Choice(["last-heartbeat", "crash"]),
    help="Measure from the last heartbeat, or from a crash at a random time in the following heartbeat interval.  "
    "[default: last-heartbeat with equal logs, crash with staggered logs]",
)
@number("COUNT", "--runs", default=1000, help="Set the number of elections.")
@number("SEED", "--seed", default=1, help="Set the random seed.")
@limit_option
@set_option
@output_options("elections")
@click.pass_context
def command(ctx: click.Context, /, as_json: bool, quiet: bool, **flags: Any) -> None:
    """Measure the time from the leader's failure until a candidate has a majority.

    In Raft this is a majority of votes, and in Multi-Paxos a majority of promises. docs/elections.md has the details.

    \b
    consensus-bench elections --down 2 --runs 10000
    consensus-bench elections --protocol multi-paxos --one-way constant:35
    consensus-bench elections --sites us-east-1,eu-west-1,ap-northeast-1 --election-timeout 1000,2000
    """
    ctx.exit(run_command("elections", None, flags, as_json, quiet))
