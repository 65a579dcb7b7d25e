"""``consensus-bench soak``: test a protocol with randomized fault injection."""

import json
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
import msgspec

from consensus_bench.cli.options import Command, given, number, output_options, set_option
from consensus_bench.cli.running import print_error, resumable, without_bar
from consensus_bench.contract.errors import ConfigError
from consensus_bench.files.output import CACHED
from consensus_bench.report.frames import json_rows

if TYPE_CHECKING:
    from consensus_bench.api.fault_injection import SoakResult
    from consensus_bench.checking.soak.failures import Failure

SHOWN = [
    "runs", "violations", "not_decided", "operations", "faults", "elections", "schedules", "unanswered", "pairs",
    "pairs_reached",
]  # fmt: skip
"""The counters of the summary that are printed."""


@click.command("soak", cls=Command)
@click.argument("protocol", metavar="PROTOCOL|FILE")
@number("COUNT", "--runs", default=200, help="Run this many random scenarios, with consecutive seeds.")
@number("SEED", "--seed", default=1, help="Set the seed of the first run.")
@number("COUNT", "--replicas", help="Use this cluster size in every run.  [default: random]")
@number("COUNT", "--keys-per-command", help="Give each command up to this many keys.  [default: random]")
@set_option
@number("COUNT", "--shrink", help="Minimize up to this many failures.  [default: the shortest of each property]")
@click.option("--fail-fast", is_flag=True, help="Stop at the first violation. Without the flag, the command resumes.")
@click.option(
    "--strict", is_flag=True, help="Exit with status 3 if a replay departs from its trace and finds no violation."
)
@output_options("soak-PROTOCOL")
@click.pass_context
def command(ctx: click.Context, /, protocol: str, strict: bool, as_json: bool, quiet: bool, **flags: Any) -> int:
    """Test PROTOCOL (a name, FILE.py:CLASS or exec:PATH) for safety and liveness under random faults.

    Each seed determines the sites, cluster size, load, protocol options and faults; --replicas and --set override
    them. After the temporary faults end, a majority is up and connected, and it must converge and serve requests. For
    each seed, the command also tests random interleavings of messages and timers. docs/guide/soak.md has the details.

    Each violation is printed on standard error when its seed finishes, even with --quiet or --json. A failure is
    minimized to a scenario (FILE.toml) or a trace (FILE.json). Pass that file to replay the failure.

    \b
    consensus-bench soak raft --runs 2000
    consensus-bench soak epaxos --seed 17 --runs 1
    consensus-bench soak mine.py:MyProtocol --replicas 3 --set window=1 --fail-fast

    The exit status is 1 if safety or liveness is violated, and 3 if a check is inconclusive.
    """
    from consensus_bench.cli.explore import replay_trace

    if strict and not protocol.endswith(".json"):
        raise ConfigError("--strict: applies only to a trace (FILE.json)")
    if protocol.endswith((".toml", ".json")):
        if flag := given(ctx, {*flags, "as_json"}):
            raise ConfigError(f"{flag}: applies only to a PROTOCOL, not to a FILE")
        if protocol.endswith(".toml"):
            return _replay(Path(protocol), quiet)
        replay_trace(Path(protocol), quiet=quiet, strict=strict)
        return 0
    if protocol.endswith(".txt"):
        raise ConfigError(f"{protocol}: a transcript cannot be replayed; its third line shows how to repeat the run")
    result = _run(protocol, flags, hides_progress=quiet or as_json)
    _print_summary(result, as_json, quiet)
    _print_ending(result)
    return 1 if result.failures else 3 if result.undecided else 0


class _Violations:
    """Prints and counts the violations of a running soak."""

    def __init__(self) -> None:
        self.count = 0

    def print(self, failure: Failure) -> None:
        from consensus_bench.checking.soak.failures import how_to_repeat

        self.count += 1
        repeat = how_to_repeat(failure.replay, failure.reproducible)
        with without_bar():  # the bar would break the command into lines
            print_error(f"violated: {failure.property}: seed {failure.seed}: {failure.detail}; {repeat}")

    def remark(self) -> str:
        return f", {self.count:,} with a violation" if self.count else ""


def _run(protocol: str, flags: dict[str, Any], hides_progress: bool) -> SoakResult:
    from consensus_bench.api.fault_injection import soak
    from consensus_bench.lab.output_folder import Interrupted

    violations = _Violations()
    options = flags.pop("settings")
    with resumable(hides_progress, remark=violations.remark) as progress:
        try:
            return soak(protocol, options=options, progress=progress, on_violation=violations.print, **flags)
        except Interrupted as stop:
            if violations.count:
                with without_bar():
                    print_error(f"violations so far: {violations.count:,}; see {stop.folder / 'summary.md'}")
            raise


def _print_summary(result: SoakResult, as_json: bool, quiet: bool) -> None:
    from consensus_bench.checking.soak.campaign import summary_sentence
    from consensus_bench.checking.soak.tables import statistic_label, untested_in_brief

    if as_json:
        data = {
            "folder": str(result.folder), "ok": result.ok, "command": result.command, "runs": result.runs,
            "planned_runs": result.planned_runs, "summary": result.summary,
            "violations": msgspec.to_builtins(result.failures), "not_decided": result.undecided,
            "scores": json_rows(result.scores),
        }  # fmt: skip
        click.echo(json.dumps(data, indent=1))
    elif quiet:
        click.echo(str(result.folder))
    else:
        click.echo(summary_sentence(result.summary))
        width = max(len(statistic_label(name)) for name in SHOWN)
        for name in SHOWN:
            click.echo(f"{statistic_label(name):<{width}}{result.summary.get(name, 0):>14,}")
        for line in untested_in_brief(result.summary):
            click.echo(line)
        click.echo(f"{result.folder / 'summary.md'}{CACHED if result.reused else ''}")


def _print_ending(result: SoakResult) -> None:
    """Print where the minimized failures are, the inconclusive checks, and how to resume."""
    from consensus_bench.checking.soak.failures import view_command

    for failure in (failure for failure in result.failures if failure.file):
        file = result.folder / failure.file
        print_error(f"{failure.property}, seed {failure.seed}: {failure.describe_file()}: {file}")
        if failure.diagram:
            print_error(f"  diagram: {result.folder / failure.diagram}")
        if view := view_command(file):
            print_error(f"  to step through it: {view}")
    for line in result.undecided:
        print_error(f"inconclusive: {line}")
    if result.runs < result.planned_runs:
        print_error("stopped at the first violation; repeat the command without --fail-fast to resume")


def _replay(path: Path, quiet: bool) -> int:
    from consensus_bench.checking.soak.campaign import replay, schedule

    scenario, verdicts = replay(path)
    if not quiet:
        for line in schedule(scenario):
            click.echo(line)
    for verdict in verdicts:
        if verdict.property:
            click.echo(f"violated: {verdict.property}: seed {verdict.seed}: {verdict.detail}", err=True)
        elif verdict.undecided:
            click.echo(f"inconclusive: seed {verdict.seed}: {verdict.undecided}", err=True)
        elif not quiet:
            click.echo(f"seed {verdict.seed}: no violation among {verdict.operations} operations")
    if any(verdict.property for verdict in verdicts):
        return 1
    return 3 if any(verdict.undecided for verdict in verdicts) else 0
