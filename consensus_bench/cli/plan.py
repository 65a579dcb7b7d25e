"""``consensus-bench plan``: choose the regions for the replicas and the leader."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import click

from consensus_bench.cli.options import Command, flags_of
from consensus_bench.cli.running import plain_console, print_error, show_progress
from consensus_bench.contract.errors import PropertyViolated
from consensus_bench.experiments.placement.settings import Planning

if TYPE_CHECKING:
    from consensus_bench.api.planning import PlanResult

MAX_LISTED_SITES = 10


@click.command("plan", cls=Command)
@flags_of(Planning)
@click.option("--json", "as_json", is_flag=True, help="Print the deployments as one JSON object.")
def command(as_json: bool, **flags: Any) -> None:
    """Find the replica and leader placement with the lowest latency for your users.

    Deployments are ranked by their latency, calculated in closed form from measured round-trip times. Without load,
    jitter and hardware overhead, the simulator matches these values to 0.01 ms. The recommended timeouts, preferred
    leaders, roles and read mode are printed as settings for etcd, Consul and CockroachDB.

    The command writes plan.toml (the best deployment, as a scenario for `compare` and `failover`), plan-raft.toml (the
    best Raft deployment, with its timeouts), plan.html (an interactive map) and map.png.

    \b
    consensus-bench plan --users Virginia=5,Frankfurt=3,Tokyo
    consensus-bench plan --users Frankfurt,Tokyo --replicas 3 --survive region --today eu-central-1,us-east-1,sa-east-1
    consensus-bench plan --users Virginia,Ohio --candidates Virginia,Ohio --witnesses best
    consensus-bench plan --users Virginia,Sydney --learners Sydney --read-percent 95 --read-by local
    """
    from consensus_bench.api.planning import plan

    if flags["users"] is None:
        raise click.UsageError("Missing option '--users'", click.get_current_context())
    with show_progress(as_json) as progress:
        result = plan(progress=progress, **flags)
    if as_json:
        click.echo(json.dumps(result.to_dict(), indent=1))
    else:
        _print(result)
    for each in result.limits:
        if each.verdict in ("exceeded", "inconclusive"):
            print_error(f"limit {each.verdict}: {each}")
    if not result.ok:
        raise PropertyViolated(", ".join(result.violations), f"see `consensus-bench failover {result.scenario}`")
    click.get_current_context().exit(result.exit_status)


def _print(result: PlanResult) -> None:
    from consensus_bench.api.planning import RAFT_PLAN
    from consensus_bench.report.placement.text import print_plan

    plan, skipped = result.plan, result.unmeasured
    print_plan(plan, plain_console())
    click.echo(f"\nCompared {plan.found.considered:,} deployments by closed-form latency on {plan.topology.name}.")
    if skipped:
        more = f" and {len(skipped) - MAX_LISTED_SITES:,} more" if len(skipped) > MAX_LISTED_SITES else ""
        click.echo(
            f"Not considered for replicas because RTTs are missing: {', '.join(skipped[:MAX_LISTED_SITES])}{more}."
        )
    click.echo(f"{result.folder / 'plan.html'}: an interactive map for trying other deployments")
    click.echo(f"{result.scenario}: the best deployment, for `consensus-bench compare` and `failover`")
    click.echo(f"{result.folder / RAFT_PLAN}: the best Raft deployment with its timeouts, for `consensus-bench live`")
