"""``consensus-bench live``: run protocols and etcd as real processes, and compare them with the simulation."""

import json
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from consensus_bench.cli.options import (
    SWEEPS,
    Command,
    changes_from_flags,
    flags_of,
    given,
    given_flags,
    no_report_option,
    scenario_options,
)
from consensus_bench.cli.running import report_result, resumable
from consensus_bench.contract.errors import ConfigError
from consensus_bench.scenario.failover import Failover

if TYPE_CHECKING:
    from consensus_bench.api.scenarios import Source
    from consensus_bench.live.scenario import LiveSetup

_SIMULATION_ONLY: Final = (*SWEEPS, "nemesis", "precision", "most_seeds")
_HELP: Final = {
    "protocols": "Run these protocols. Each is etcd, a protocol name or FILE.py:CLASS, optionally preceded by "
    "LABEL=.  [default: multi-paxos,raft,epaxos]",
    "duration": "Set the wall-clock time of each run, including the warm-up.  [default: 16; 20 with --fault]",
    "warmup": "Exclude this much time at the start from the measurements.  [default: 1]",
    "seeds": "Set the number of runs per protocol and fault, or list their seeds.  [default: 1]",
    "clients": "Run this many closed-loop clients per site.  [default: 1; with --fault, an open loop]",
    "jobs": "Run this many clusters at the same time.  [default: 1]",
    "profile": "Use this hardware profile in the simulation, such as the file that --calibrate writes.",
    "faults": "Inject this crash, pause or partition (repeatable). Each fault is measured in separate trials.",
    "at": "Start the fault at this time, unless it has its own start time.  [default: 5; earlier in a short run]",
    "limits": "Exit with status 1 if any site violates this limit (repeatable). For example, p99_ms=300 is a maximum "
    "latency. With --fault, use the metrics of the failover command.",
}
"""Help for the shared flags whose meaning or default differs here."""


@click.command("live", cls=Command, hidden=_SIMULATION_ONLY, helps=_HELP)
@click.argument("scenario", required=False, type=click.Path(path_type=Path))
@click.option("--etcd", metavar="PATH", help="Use this etcd binary.  [default: etcd on PATH]")
@click.option(
    "--calibrate", metavar="[FILE]", is_flag=False, flag_value="",
    help="Measure this host's fsync time and CPU time per message, and save them as a hardware profile.  "
    "[default: profile.toml, in --out if given]",
)  # fmt: skip
@flags_of(Failover, without=Failover.declared().keys() - {"at", "restart_after", "limits"})
@scenario_options
@no_report_option
@click.pass_context
def command(
    ctx: click.Context, /, scenario: Path | None, etcd: str | None, calibrate: str | None, **flags: Any
) -> None:
    """Run protocols and etcd as real processes, and compare them with the simulation.

    Each replica is a process on this host, with TCP on loopback, the topology's delays and a write-ahead log. Every
    history is checked for linearizability. SCENARIO is a file from plan, compare or failover; flags override it.

    \b
    consensus-bench live --protocols raft,epaxos,etcd --sites Virginia,Oregon,Dublin
    consensus-bench live --protocols etcd --fault crash-leader --fault deaf-leader --runs 5
    consensus-bench live plan.toml --protocols etcd
    consensus-bench live --calibrate host.toml

    The exit status is 1 if a property is violated or a limit is exceeded.
    """
    if flag := given(ctx, set(_SIMULATION_ONLY) - {"no_sweeps"}):
        raise ConfigError(f"{flag}: is available only in simulation")
    from consensus_bench.api.scenarios import read_scenario
    from consensus_bench.live.calibration import DEFAULTS
    from consensus_bench.live.scenario import prepare_live

    as_json = flags.pop("as_json")
    quiet = flags.pop("quiet")
    no_report = flags.pop("no_report")
    source = read_scenario(scenario)
    of_trials = {name: flags.pop(name) for name in ("at", "restart_after")}
    changes = changes_from_flags(flags) | Failover.stored(given_flags(of_trials), Failover.flag_of)
    if calibrate is None:
        ctx.exit(_run(source, changes, etcd, as_json, quiet, no_report))
    inputs = [Path(each) for each in (scenario, flags.get("profile")) if each]
    _calibrate(prepare_live(DEFAULTS | source.data, changes, source.where, etcd), calibrate, as_json, quiet, inputs)


def _run(source: Source, changes: dict[str, Any], etcd: str | None, as_json: bool, quiet: bool, no_report: bool) -> int:
    from consensus_bench.api.kinds import kind_at
    from consensus_bench.api.live_runs import run_changed
    from consensus_bench.lab.output_folder import resuming_reports
    from consensus_bench.report.common.pages.live_notes import busy_warning

    with resuming_reports():
        with resumable(quiet or as_json, has_report=True) as progress:
            result = run_changed(source, changes, etcd, progress)
        if (as_json or quiet) and (warning := busy_warning(result.run.recorded)):
            click.echo(f"warning: {warning}", err=True)  # normally the printed summary includes this warning
        return report_result(result, kind_at(result.folder).print_summary, as_json, quiet, no_report)


def _calibrate(live: LiveSetup, file: str, as_json: bool, quiet: bool, inputs: list[Path]) -> None:
    from consensus_bench.files.output import check_not_input
    from consensus_bench.live.calibration import calibrate

    out = Path(live.simulated.scenario.out)
    path = Path(file) if file else out if out.suffix == ".toml" else out / "profile.toml"
    for source in inputs:
        check_not_input(path, source)
    costs = calibrate(live, path)
    if as_json:
        click.echo(json.dumps({"profile": str(path), **costs}))
        return
    if not quiet:
        click.echo("\n".join(f"{name} = {cost}" for name, cost in costs.items()))
    click.echo(str(path))
