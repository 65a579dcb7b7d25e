"""``consensus-bench liveness``: search for livelocks under each fairness assumption."""

from typing import Any

import click
import msgspec

from consensus_bench.checking.explorer.liveness_settings import Liveness
from consensus_bench.cli.options import Command, flags_of, given
from consensus_bench.contract.errors import ConfigError


@click.command("liveness", cls=Command)
@click.argument("protocol", default="basic-paxos")
@flags_of(Liveness)
@click.option("--json", "as_json", is_flag=True, help="Print the verdicts and cycles as JSON.")
@click.pass_context
def command(ctx: click.Context, /, protocol: str, as_json: bool, **flags: Any) -> None:
    """Search for a livelock of PROTOCOL under each fairness assumption.

    A livelock is an infinite fair execution that never chooses a value (basic-paxos) or never elects a leader (raft,
    multi-paxos). For epaxos, a fixed schedule shows that the original execution order (execution_order=published, not
    the default) can leave committed commands unexecuted forever.

    Each reported cycle is confirmed by replaying two iterations of it. If the search is exhaustive and finds
    no cycle, none exists within --window. The exit status is 3 if the search reaches --states and leaves an
    assumption without a verdict.
    """
    from consensus_bench.api.livelocks import liveness
    from consensus_bench.checking.explorer.chain import SCHEDULES
    from consensus_bench.contract.registry import find_protocol, refuse_hosted

    refuse_hosted(protocol, "liveness")
    name = find_protocol(protocol).name
    if name in SCHEDULES and (flag := given(ctx, ctx.params.keys() - {"protocol", "out", "as_json"})):
        raise ConfigError(f"{flag}: liveness {name} runs a fixed schedule, not a search; only --out and --json apply")
    result = liveness(protocol, **flags)
    click.echo(msgspec.json.encode(result.summary) if as_json else result)
    if result.inconclusive:
        ctx.exit(3)
