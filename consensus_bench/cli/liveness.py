"""``consensus-bench liveness``: search for livelocks under each fairness assumption."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click
import msgspec

from consensus_bench.cli.options import Command, given, number, set_option
from consensus_bench.contract.errors import ConfigError


@click.command("liveness", cls=Command, old={"ballots": "rounds"})
@click.argument("protocol", default="basic-paxos")
@number("COUNT", "--replicas", default=3, help="Set the number of replicas.")
@number("COUNT", "--proposers", default=2, help="Let this many replicas receive client requests and fire timers.")
@click.option(
    "--timers",
    type=click.Choice(["patient", "any"]),
    default="patient",
    help="Let a timer fire only after a full round trip (patient), or at any moment.",
)
@click.option(
    "--network",
    type=click.Choice(["any", "fifo"]),
    default="any",
    help="Deliver the messages of a link in any order, or in FIFO order.",
)
@number(
    "COUNT",
    "--window",
    default=2,
    help="Prune states in which the highest and lowest term (or ballot round) differ by COUNT or more.",
)
@number("COUNT", "--rounds", help="Limit the round number.  [default: unlimited]")
@click.option(
    "--fairness",
    multiple=True,
    metavar="NAME",
    help="Check only this fairness assumption (repeatable): none, weak-delivery, weak, strong-delivery, strong or "
    "every-choice. weak and strong cover deliveries and timeouts, and the -delivery forms only deliveries. "
    "every-choice models a random scheduler.",
)
@number("COUNT", "--states", default=200_000, help="Stop after this many distinct states.")
@set_option
@click.option(
    "--out",
    type=click.Path(file_okay=False, path_type=Path),
    metavar="DIR",
    help="Write the verdicts, and a trace and diagram of any livelock, to DIR.",
)
@click.option("--json", "as_json", is_flag=True, help="Print the verdicts and cycles as JSON.")
@click.pass_context
def command(
    ctx: click.Context,
    /,
    protocol: str,
    settings: tuple[str, ...],
    as_json: bool,
    **flags: Any,
) -> None:
    """Search for a livelock of PROTOCOL under each fairness assumption.

    A livelock is an infinite fair execution that never chooses a value (basic-paxos) or never elects a leader (raft,
    multi-paxos). For epaxos, a fixed schedule shows that the original execution order (execution_order=published, not
    the default) can leave committed commands unexecuted forever.

    Each reported cycle is confirmed by replaying two iterations of it. If the search is exhaustive and finds
    no cycle, none exists within --window.
    """
    from consensus_bench.api.livelocks import liveness
    from consensus_bench.checking.explorer.chain import SCHEDULES
    from consensus_bench.contract.registry import find_protocol, refuse_hosted

    refuse_hosted(protocol, "liveness")
    name = find_protocol(protocol).name
    if name in SCHEDULES and (flag := given(ctx, ctx.params.keys() - {"protocol", "out", "as_json"})):
        raise ConfigError(f"{flag}: liveness {name} runs a fixed schedule, not a search; only --out and --json apply")
    result = liveness(protocol, options=settings, **flags)
    click.echo(msgspec.json.encode(result.summary) if as_json else result)
