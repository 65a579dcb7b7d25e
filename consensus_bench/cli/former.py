"""Definitions that the command modules of an earlier release had."""

from functools import partial

import click

from consensus_bench.cli.running import run_command

run_file = partial(run_command, None)
compare = partial(run_command, "compare")
failover = partial(run_command, "failover")
study = partial(run_command, "study")
throughput = partial(run_command, "throughput")
process_option = click.option("--process", "processes", metavar="FILE.py:FUNCTION", multiple=True)
