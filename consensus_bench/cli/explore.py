"""``consensus-bench explore``: model-check a bounded configuration of a protocol."""

from pathlib import Path
from typing import Any

import click
import msgspec

from consensus_bench.checking.explorer.bounds import Exploration
from consensus_bench.cli.options import Command, flags_of, given
from consensus_bench.contract.errors import ConfigError, PropertyViolated


@click.command("explore", cls=Command)
@click.argument("protocol", required=False)
@flags_of(Exploration)
@click.option("--replay", type=click.Path(path_type=Path), metavar="FILE", help="Replay a trace instead of searching.")
@click.option(
    "--world",
    type=click.Choice(["explorer", "simulator"]),
    default="explorer",
    help="Replay in the model checker only, or also in the simulator, which must reach the same state.",
)
@click.option(
    "--strict", is_flag=True, help="Exit with status 3 if a replay departs from its trace and finds no violation."
)
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
@click.pass_context
def command(ctx: click.Context, /, replay: Path | None, world: str, strict: bool, draw: bool, **flags: Any) -> None:
    """Model-check PROTOCOL (a name or FILE.py:CLASS) by visiting every reachable state of a bounded configuration.

    Messages can be lost, duplicated and reordered, timers can fire at any moment, and replicas can crash and restart
    from their disks. A violation is reported with a counterexample.

    \b
    consensus-bench explore basic-paxos --crashes 1
    consensus-bench explore my/protocol.py:MyProtocol --draw

    The exit status is 1 if an invariant is violated or a reachability property is never satisfied. It is 3 if the
    search reaches --states or is interrupted.
    """
    if replay is not None:
        if flag := given(ctx, flags):
            raise ConfigError(f"{flag} and --replay cannot be combined: a replay does not search")
        replay_trace(replay, world == "simulator", draw, strict=strict)
    elif strict or world == "simulator":
        raise ConfigError(f"{'--strict' if strict else '--world simulator'}: requires --replay FILE")
    elif flags["protocol"] is None:
        raise ConfigError("explore: specify a PROTOCOL (see `consensus-bench list`) or --replay FILE")
    else:
        _search(ctx, draw=draw, **flags)


def _search(ctx: click.Context, as_json: bool, **flags: Any) -> None:
    from consensus_bench.api.model_checking import SET_BY_TRACE, explore
    from consensus_bench.checking.explorer.properties import property_label

    if flags["after"] is not None and (flag := given(ctx, SET_BY_TRACE)):
        raise ConfigError(f"{flag} and --after cannot be combined: the trace determines this setting")
    result = explore(**flags)
    click.echo(msgspec.json.encode(result.report) if as_json else str(result))
    if result.trace is not None:
        path = Path(flags["trace"] or result.save())
        if not as_json:
            shows = "" if result.violation else f" (shortest in which {property_label(result.report.reached[-1])})"
            click.echo(f"trace: {path}{shows}")
    elif flags["draw"]:
        reason = "the search for a shortest execution is too large" if result.report.reached else "nothing is reachable"
        click.echo(f"note: nothing is drawn: there is no violation, and {reason}", err=True)
    elif flags["trace"]:
        click.echo("note: no trace is written, because there is no violation; --draw writes a correct one", err=True)
    if result.violation is not None:
        raise PropertyViolated(result.violation.property, result.violation.detail)
    if result.inconclusive:
        ctx.exit(3)
    if missing := result.report.missing:
        raise PropertyViolated(
            "reachable", f"{', '.join(map(property_label, missing))}: never satisfied within the bounds"
        )


def replay_trace(
    path: Path, simulator: bool = False, draw: bool = False, quiet: bool = False, strict: bool = False
) -> None:
    """Replay a trace and print its steps. Raises ``PropertyViolated`` if it ends in a violation.

    A replay that diverges from the recorded steps without a violation is inconclusive. With ``strict``, it exits with
    status 3.
    """
    from consensus_bench.api.traces import replay
    from consensus_bench.checking.report.model_check import step_lines
    from consensus_bench.report.formatting import display_name

    result = replay(path, world="simulator" if simulator else "explorer", draw=draw)
    if not quiet:
        trace = result.trace
        match = f"not as recorded: {result.divergence}" if result.divergence else "all as recorded"
        heading = f"{path}: {len(trace.steps)} steps of {display_name(trace.protocol)}, {match}"
        click.echo("\n".join([heading, *step_lines(trace)]))
    if result.differences:
        raise PropertyViolated("simulator equivalence", f"{path}: {'; '.join(result.differences)}")
    if simulator:
        click.echo("the simulator took the same steps and ended with the same replica states, disks and timers")
    if result.violation is not None:
        raise PropertyViolated(result.violation.property, result.violation.detail)
    if result.divergence or not quiet:
        click.echo(result.verdict)
    if result.divergence and strict:
        raise click.exceptions.Exit(3)
