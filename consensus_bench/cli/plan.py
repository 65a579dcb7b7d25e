"""``consensus-bench plan``: choose the regions for the replicas and the leader."""

from __future__ import annotations

import json
import shlex
from typing import TYPE_CHECKING, Any

import click

from consensus_bench.cli.options import Command, details_option, flags_of
from consensus_bench.cli.running import _without_bar, closing_lines, plain_console, print_error, show_progress
from consensus_bench.contract.errors import PropertyViolated
from consensus_bench.experiments.placement.settings import Planning

if TYPE_CHECKING:
    from consensus_bench.api.planning import PlanResult
    from consensus_bench.experiments.placement.results import Plan

MAX_LISTED_SITES = 10


@click.command("plan", cls=Command)
@flags_of(Planning)
@click.option(
    "--system",
    type=click.Choice(("etcd", "consul", "cockroachdb"), case_sensitive=False),
    help="Print the settings and the downtime of this system. plan.html and --json have all three.  "
    "[default: etcd; consul if the only protocol is raft-hashicorp]",
)
@details_option
@click.option("--json", "as_json", is_flag=True, help="Print the deployments as one JSON object.")
def command(as_json: bool, system: str | None = None, details: bool = False, **flags: Any) -> None:
    """Find the replica and leader placement with the lowest latency for your users.

    Deployments are ranked by their latency, calculated in closed form from measured round-trip times. Without load,
    jitter and hardware overhead, the simulator matches these values to 0.01 ms. The recommended timeouts, preferred
    leaders, roles and read mode are translated into settings for etcd, Consul and CockroachDB.

    The command writes plan.toml (the best deployment, as a scenario for `compare` and `failover`), plan-raft.toml (the
    best Raft deployment, with its timeouts), plan.html (an interactive map) and map.png.

    \b
    consensus-bench plan --users Virginia=5,Frankfurt=3,Tokyo
    consensus-bench plan --users Virginia,Ohio --system consul
    consensus-bench plan --users Frankfurt,Tokyo --replicas 3 --survive region --today eu-central-1,us-east-1,sa-east-1
    consensus-bench plan --users Virginia,Ohio --candidates Virginia,Ohio --witnesses best
    consensus-bench plan --users Virginia,Sydney --learners Sydney --read-percent 95 --read-by local
    """
    from consensus_bench.api.planning import _plan

    if flags["users"] is None:
        raise click.UsageError("Missing option '--users'", click.get_current_context())
    with show_progress(as_json) as progress:
        result = _plan(flags, progress, (lambda _ranked: None) if as_json else _print_early)
    if as_json:
        click.echo(json.dumps(result.to_dict(), indent=1))
    else:
        _print(result, system, details)
    for each in result.limits:
        if each.verdict in ("exceeded", "inconclusive"):
            print_error(f"limit {each.verdict}: {each}")
    if not result.ok:
        raise PropertyViolated(", ".join(result.violations), f"see `consensus-bench failover {result.scenario}`")
    click.get_current_context().exit(result.exit_status)


def _warnings(skipped: list[str]) -> list[str]:
    more = f" and {len(skipped) - MAX_LISTED_SITES:,} more" if len(skipped) > MAX_LISTED_SITES else ""
    listed = ", ".join(skipped[:MAX_LISTED_SITES])
    return [f"Not considered for replicas because RTTs are missing: {listed}{more}."] if skipped else []


def _print_early(ranked: Plan) -> None:
    from consensus_bench.report.placement.answer import _print_ranking

    with _without_bar():
        _print_ranking(ranked, plain_console())


def _print(result: PlanResult, system: str | None, details: bool) -> None:
    from consensus_bench.api.planning import RAFT_PLAN
    from consensus_bench.report.placement.answer import _print_advice, print_settings
    from consensus_bench.report.placement.text import print_tables

    plan, console = result.plan, plain_console()
    warnings = _warnings(result.unmeasured)
    if system is not None and plan.led is None:
        warnings.append("--system has no effect: these systems run Raft. Add raft to --protocols.")
    if system is None:
        system = "consul" if plan.led is not None and plan.led.protocols == ("raft-hashicorp",) else "etcd"
    _print_advice(plan, warnings, console)
    if details:
        print_tables(plan, console)
    for each in plan.settings:
        if each.system.lower() == system:
            print_settings(each, console, details)
    is_raft = plan.led is not None and plan.led != result.best and plan.led.protocols != ("multi-paxos",)
    scenario = result.folder / RAFT_PLAN if is_raft else result.scenario
    click.echo(closing_lines(result.folder / "plan.html", f"compare {shlex.quote(str(scenario))}"))
