"""``consensus-bench run``: run a scenario file or replay a trace."""

from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from consensus_bench.cli.options import Command, details_option, flags_of, given, no_report_option, terminal_options
from consensus_bench.cli.running import run_command
from consensus_bench.contract.errors import ConfigError
from consensus_bench.scenario.flag_values import split_assignment
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.scenario.study import StudyOptions

if TYPE_CHECKING:
    from consensus_bench.api.scenarios import ScenarioLike


@click.command("run", cls=Command)
@click.argument("scenario", metavar="FILE", type=click.Path(path_type=Path))
@click.option(
    "--strict", is_flag=True, help="Exit with status 3 if a replay departs from its trace and finds no violation."
)
@click.option(
    "--where",
    multiple=True,
    metavar="KEY=VALUE",
    help="Run one row of a study (repeatable).",
)
@flags_of(Scenario)
@flags_of(StudyOptions)
@terminal_options
@details_option
@no_report_option
@click.pass_context
def command(
    ctx: click.Context,
    /,
    scenario: Path,
    as_json: bool,
    quiet: bool,
    strict: bool,
    where: tuple[str, ...],
    **flags: Any,
) -> None:
    """Run a scenario file (TOML), or replay a trace (JSON) written by `explore`, `soak` or `break`.

    A scenario's keys are the flag names with underscores (docs/reference/scenarios.md), and flags override the file.
    Every benchmark saves its settings as scenario.toml. A file runs as a comparison unless its kind is "throughput",
    "failover" or "elections". With a [vary] table, it runs as a study.
    """
    if scenario.suffix != ".json":
        if strict:
            raise ConfigError("--strict: applies only to a trace (JSON), not to a scenario")
        ctx.exit(run_command(None, _row(scenario, where) if where else scenario, flags, as_json, quiet))
    from consensus_bench.cli.explore import replay_trace

    if flag := given(ctx, ctx.params.keys() - {"scenario", "quiet", "strict"}):
        raise ConfigError(f"{flag}: does not apply when replaying a trace")
    replay_trace(scenario, quiet=quiet, strict=strict)


def _row(study: Path, where: tuple[str, ...]) -> ScenarioLike:
    from consensus_bench.api.study_rows import row_sources

    wanted = {}
    for line in where:
        key, equals, value = (part.strip() for part in split_assignment(line))
        if not (key and equals and value) or key in wanted:
            raise ConfigError(f"--where {line}: write KEY=VALUE, once for each varied setting, as in conflict=25")
        wanted[key] = value
    return row_sources(study, wanted)[0]
