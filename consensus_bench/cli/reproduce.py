"""``consensus-bench reproduce``: compare simulated results with published ones."""

import json

import click

from consensus_bench.cli.options import no_report_option, output_options
from consensus_bench.cli.running import closing_lines, plain_console, print_report_command, resumable, without_bar
from consensus_bench.contract.errors import ConfigError
from consensus_bench.report.frames import json_rows


@click.command("reproduce")
@click.argument("names", nargs=-1, metavar="[NAME | FILE]...")
@click.option("--all", "run_all", is_flag=True, help="Run every built-in experiment.")
@output_options("reproduce")
@no_report_option
@click.pass_context
def command(
    ctx: click.Context, /, names: tuple[str, ...], run_all: bool, jobs: int | None, out: str | None, as_json: bool,
    quiet: bool, no_report: bool = False,
) -> None:  # fmt: skip
    """Simulate published experiments and compare the results with the published values.

    NAME selects a built-in experiment, and FILE defines your own (see docs/guide/reproduce.md). Without arguments, the
    command lists the built-in experiments. A run writes reproduce.csv, a report with plots, and each case as a scenario
    whose settings you can change.

    \b
    consensus-bench reproduce epaxos-latency
    consensus-bench reproduce --all
    consensus-bench reproduce my-cluster.toml

    The exit status is 1 if a safety check fails. A result outside its tolerance does not affect the exit status. After
    an interruption, repeat the command to resume.
    """
    if out == "":
        raise ConfigError("--out must not be empty; omit it to use the default folder")
    if not names and not run_all:
        if out:
            raise ConfigError("there is nothing to write to --out; name an experiment or a file, or give --all")
        _list_experiments(as_json)
        return

    from consensus_bench.api.deferred_reports import defer_report
    from consensus_bench.lab.output_folder import resuming_reports
    from consensus_bench.reproduce.experiment import shipped
    from consensus_bench.reproduce.report import Reproduction, next_command, print_report, write_report
    from consensus_bench.reproduce.run import reproduce
    from consensus_bench.reproduce.values import COLUMNS

    with resuming_reports(), resumable(quiet or as_json) as progress:
        folder = reproduce([*(shipped() if run_all else ()), *names], out, jobs or 0, progress).path
        if not (as_json or quiet):
            with without_bar():
                print_report(folder, plain_console())
        report = None if no_report else str(write_report(folder))
        run = Reproduction(folder)
    if no_report:
        defer_report(folder)
    if as_json:
        rows = [{name: getattr(value, name) for name in COLUMNS} for value in run.compared]
        summary = {"folder": str(folder), "report": report, "ok": not run.violations, "scores": json_rows(run.scores)}
        click.echo(json.dumps({**summary, "violations": run.violations, "values": rows}, indent=1))
    elif report:
        click.echo(report)
        if not quiet:  # scripts read the report's path from the last line of the standard output
            click.echo(closing_lines(None, next_command(run)), err=True)
    for violation in run.violations:
        click.echo(f"violated: {violation}", err=True)
    if no_report:
        print_report_command(folder, as_json, quiet)
    ctx.exit(1 if run.violations else 0)


def _list_experiments(as_json: bool) -> None:
    from consensus_bench.reproduce.experiment import read_experiment, shipped

    titles = {name: read_experiment(path).title for name, path in shipped().items()}
    lines = [f"{name:24}{title}" for name, title in titles.items()]
    click.echo(
        json.dumps(titles, indent=1) if as_json else "\n".join([*lines, "", "Name one to run it, or give --all."])
    )
