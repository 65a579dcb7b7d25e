"""The functions with which the command modules of an earlier release ran their experiments."""

from functools import partial

from consensus_bench.cli.running import run_command

run_file = partial(run_command, None)
compare = partial(run_command, "compare")
failover = partial(run_command, "failover")
study = partial(run_command, "study")
throughput = partial(run_command, "throughput")
