"""``consensus-bench break``: run broken variants of the protocols."""

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

import click

from consensus_bench.contract.errors import ConfigError, PropertyViolated

if TYPE_CHECKING:
    from consensus_bench.checking.attacks.attack import AttackResult


@click.command("break")
@click.argument("name", required=False)
@click.option("--list", "as_list", is_flag=True, help="List the broken variants.")
@click.option("--all", "run_all", is_flag=True, help="Run every variant.")
@click.option(
    "--out",
    metavar="DIR",
    type=click.Path(file_okay=False, path_type=Path),
    help="Write a report with diagrams and traces to DIR.  [default: for NAME, a page in results/runs/views]",
)
@click.option(
    "--moves",
    metavar="FILE",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Play the moves in FILE, and exit with 0 if they reach the goal. NAME replaces the file's level or protocol.",
)
@click.option("--play", is_flag=True, help="Serve the game. NAME is a level, a protocol or FILE.py:CLASS.")
def command(name: str | None, as_list: bool, run_all: bool, out: Path | None, moves: Path | None, play: bool) -> int:
    """Run a broken variant of a protocol that lacks one rule or assumption, and show which property it violates.

    As a control, the same check then runs on the intact protocol. The exit status is 1 if a variant does not give its
    expected verdict or a control fails.

    \b
    consensus-bench break --list
    consensus-bench break promise-not-on-disk
    consensus-bench break --all --out results/break
    consensus-bench break --play
    consensus-bench break --moves my-attack.txt
    """  # fmt: skip
    from consensus_bench.api.broken_variants import break_
    from consensus_bench.checking.attacks.registry import ATTACKS
    from consensus_bench.report.formatting import display_name

    if play:
        if as_list or run_all or out is not None or moves is not None:
            raise ConfigError("--play cannot be combined with --list, --all, --out or --moves")
        return _serve(name)
    if moves is not None:
        if as_list or run_all or out is not None:
            raise ConfigError("--moves cannot be combined with --list, --all or --out")
        return _play_moves(moves, name)
    if sum((as_list, run_all, name is not None)) != 1:
        raise ConfigError("break: specify exactly one of NAME, --all and --list")
    if as_list:
        if out is not None:
            raise ConfigError("--out and --list cannot be combined")
        width = max(map(len, ATTACKS))
        for attack in ATTACKS.values():
            protocol = display_name(attack.protocol)
            click.echo(f"{attack.name:<{width}}  {protocol:<11}  {attack.expected:<15}  {attack.assumption}")
        return 0
    result = break_(name, out=out, done=_print_verdict if run_all else _print_details)
    if run_all:
        click.echo(f"\n{result}")
    if not run_all:
        _print_ending(result.outcomes[0], result.report)
    elif result.report:
        click.echo(result.report)
    unexpected = [outcome.attack.name for outcome in result.outcomes if not outcome.as_expected]
    if unexpected:
        raise PropertyViolated("attack", f"unexpected verdict or failed control: {', '.join(unexpected)}")
    return 0


def _serve(name: str | None) -> int:
    from consensus_bench.checking.game.server import PORT, GameServer
    from consensus_bench.checking.game.stages import FIRST_STAGE, stage_of

    stage = stage_of(name or FIRST_STAGE)
    with GameServer(stage, PORT, name=name) as server, suppress(KeyboardInterrupt):
        click.echo(f"Open http://127.0.0.1:{server.server_port}/#{stage.name} to play. Ctrl-C stops the server.")
        if server.server_port != PORT:
            click.echo(f"Port {PORT} is taken, so bookmarks and won levels from there do not carry over.")
        server.serve_forever()
    return 0


def _play_moves(file: Path, name: str | None) -> int:
    from consensus_bench.api.moves import play_moves

    result = play_moves(file, name)
    click.echo(result)
    return 0 if result.is_won else 1


def _print_ending(outcome: AttackResult, report: Path | None) -> None:
    """Print the page to open and how to play. The path of a ``report`` is the last line, which scripts read."""
    attack = outcome.attack
    invitation = f"try it:     consensus-bench break --play {attack.name if attack.level else ''}".rstrip()
    if report:
        click.echo(f"{invitation}\n{report}")
        return
    try:
        click.echo(f"open:       {_write_page(outcome)}")
    except ConfigError as error:
        click.echo(f"note: no page was written: {error}", err=True)
    click.echo(invitation)


def _write_page(outcome: AttackResult) -> Path | None:
    """Write the player, or a report if the result is not a single execution."""
    from consensus_bench.api.viewing import view
    from consensus_bench.checking.report.attacks import write_attack_report
    from consensus_bench.cli.view import VIEWS

    if outcome.found.trace is None:
        return write_attack_report([outcome], VIEWS / outcome.attack.name)
    return view(outcome, out=VIEWS / f"{outcome.attack.name}.html").file


def _print_verdict(outcome: AttackResult) -> None:
    from consensus_bench.checking.report.attacks import verdict_text

    mark = "as expected" if outcome.as_expected else "NOT AS EXPECTED"
    click.echo(f"{outcome.attack.name:<42} {verdict_text(outcome.found.verdict):<16} {mark}, {outcome.seconds:.1f} s")


def _print_details(outcome: AttackResult) -> None:
    from consensus_bench.checking.harness.formatting import show_detail
    from consensus_bench.checking.report.attacks import step_descriptions, verdict_text, what_is_violated
    from consensus_bench.report.formatting import display_name

    attack = outcome.attack
    found = outcome.found
    control = outcome.control
    click.echo(f"{attack.name} ({display_name(attack.protocol)})")
    click.echo(f"assumption: {attack.assumption}\nguarantee:  {attack.guarantee}\nchange:     {attack.change}")
    if found.trace is not None:
        for number, line in enumerate(step_descriptions(found.trace), 1):
            click.echo(f"{number:>4}. {line}")
    click.echo(
        f"verdict:    {what_is_violated(found)}" + (f" (counterexample of {found.steps} steps)" if found.steps else "")
    )
    click.echo(f"            {show_detail(found.explanation)}")
    click.echo(f"control:    {verdict_text(control.verdict)}: {control.detail}")
    if not outcome.as_expected:
        click.echo(f"expected:   {attack.expected}, and a control without a violation")
