"""Flags that several commands share, and their grouping in the help."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from functools import reduce
from pkgutil import resolve_name
from typing import Any, Final, TypeVar

import click
from click.core import ParameterSource

from consensus_bench.cli import completers
from consensus_bench.cli.notices import table_notices
from consensus_bench.contract.errors import ConfigError
from consensus_bench.experiments.config.flag_values import listed as listed
from consensus_bench.experiments.config.flag_values import make_folder as make_folder
from consensus_bench.experiments.config.flag_values import percent as percent
from consensus_bench.experiments.config.flag_values import settings_of as settings_of

F = TypeVar("F", bound=Callable[..., Any])

_LEVELS = ("load_rates", "conflict_levels")
SWEEPS: Final = (*_LEVELS, "load_duration", "conflict_duration", "sweep_warmup", "sweep_seeds", "no_sweeps")
"""The parameters that configure the sweeps of ``compare``."""

_GROUPS = {
    "Cluster": "topology sites client-sites leader local-rtt zone-rtt jitter one-way users today candidates avoid "
    "per-region replicas outage proposers down",
    "Latency table (overrides what is inferred from the file)": "table-unit table-latency table-column table-source "
    "table-destination table-zero table-decimal table-delimiter table-sheet",
    "Protocols": "protocols protocol set profile election-timeout heartbeat logs vote-write candidate-write",
    "Load": "workload clients rate conflict read-percent read-by size client-timeout commands reads requests slo",
    "Runs": "runs seed precision shard dask steps duration warmup since",
    "Faults": "fault at restart-after background reroute nemesis process crashes damages lost order",
    "Sweeps": "load-rates load-duration conflict-levels conflict-duration sweep-warmup sweep-runs no-sweeps",
    "Output": "name out limit trace draw jobs json quiet help",
}
"""The help section of each flag. Other flags are listed first, under "Options"."""
_ALIASES = {
    **dict.fromkeys(("seeds", "trials", "walks"), "runs"),
    **{f"{name}-ms": name for name in ("local-rtt", "zone-rtt", "client-timeout", "election-timeout", "heartbeat")},
    "sweep-seeds": "sweep-runs",
    "servers": "replicas",
    "faults": "fault",
    "limits": "limit",
    "options": "set",
    "orders": "order",
    "processes": "process",
    "properties": "property",
    "timers": "timer",
}
"""Maps flag aliases to current names. The aliases come from earlier releases, the Python API and scenario files."""
_INSTEAD = {
    "replicas": (
        "--vary replicas=COUNT,... or --sites",
        "--sites to place the replicas",
    ),
    "sites": ("--candidates for the replicas, or --users for the clients",),
    "users": ("--client-sites",),
    "client-sites": ("--users",),
    "election-timeout": ("--set election_timeout_ms=LOW,HIGH",),
    "heartbeat": ("--set heartbeat_ms=MS",),
    "read-by": ("--set reads=MODE",),
    "reads": ("--read-percent",),
    "slo": ("--limit",),
}
"""What to use for a flag that only other commands have. A hint applies if the command has the flag that starts it."""


class Command(click.Command):
    """A command that groups the flags in its help and accepts their aliases.

    ``old`` maps this command's former flag names to current ones. ``scenario`` names a class in ``experiments`` as
    MODULE:CLASS, whose defaults the help shows. ``hidden`` lists shared parameters that do not apply to this command.
    ``helps`` maps parameter names to help texts that replace the shared ones.
    """

    def __init__(
        self,
        *args: Any,
        old: Mapping[str, str] | None = None,
        scenario: str = "",
        hidden: Collection[str] = (),
        helps: Mapping[str, str] | None = None,
        **kwargs: Any,
    ) -> None:
        super().__init__(*args, **kwargs)
        own = {name[2:] for flag in self.params for name in flag.opts}
        names = {alias: name for alias, name in {**_ALIASES, **(old or {})}.items() if name in own and alias not in own}
        self.context_settings["token_normalize_func"] = lambda name: names.get(name, name)
        self.scenario = scenario
        for flag in self.params:
            if isinstance(flag, click.Option):
                flag.hidden |= flag.name in hidden
                flag.help = (helps or {}).get(str(flag.name), flag.help)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            shown = {name for flag in self.params if not getattr(flag, "hidden", False) for name in flag.opts}
            name = error.option_name.removeprefix("--")
            for hint in _INSTEAD.get(_ALIASES.get(name, name), ()):
                if hint.split()[0] in shown:
                    message = f"{self.name} has no {error.option_name}; use {hint}"
                    raise click.NoSuchOption(error.option_name, message, ctx=ctx) from None
            similar = [name for name in error.possibilities or () if name in shown]
            raise click.NoSuchOption(error.option_name, error.message, similar, ctx) from None

    def invoke(self, ctx: click.Context) -> Any:
        with table_notices(bool(ctx.params.get("as_json")), bool(ctx.params.get("quiet"))):
            return super().invoke(ctx)

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        for title, rows in help_sections(ctx).items():
            with formatter.section(title):
                formatter.write_dl(rows)


def help_sections(ctx: click.Context) -> dict[str, list[tuple[str, str]]]:
    """Return the visible flags of a command and their help texts, by section."""
    if isinstance(ctx.command, Command) and ctx.command.scenario:
        from consensus_bench.experiments.config.command_line import defaults

        ctx.default_map = defaults(resolve_name(f"consensus_bench.experiments.{ctx.command.scenario}")())
    flags = [flag for flag in ctx.command.get_params(ctx) if isinstance(flag, click.Option)]
    records = {max(flag.opts, key=len)[2:]: flag.get_help_record(ctx) for flag in flags}
    grouped = {title: [records.pop(name, None) for name in names.split()] for title, names in _GROUPS.items()}
    sections = {"Options": list(records.values()), **grouped}
    return {title: [row for row in rows if row] for title, rows in sections.items() if any(rows)}


def given(ctx: click.Context, names: Collection[str]) -> str | None:
    """Return the flag of the first parameter in ``names`` that the user passed on the command line, or None."""
    for parameter in ctx.command.params:
        if parameter.name in names and ctx.get_parameter_source(parameter.name) is ParameterSource.COMMANDLINE:
            return parameter.opts[0] if isinstance(parameter, click.Option) else parameter.name.upper()
    return None


def number(unit: str, *names: str, **settings: Any) -> Callable[[F], F]:
    """Return a numeric option that shows ``unit`` as its placeholder."""
    settings.setdefault("type", int if unit in ("COUNT", "BYTES", "SEED", "REPLICA") else float)
    return click.option(*names, metavar=unit, **settings)


complete_topology = completers.topologies
process_option = click.option(
    "--process", "processes", metavar="FILE.py:FUNCTION", multiple=True,
    help="Add your own SimPy process (repeatable; see docs/processes.md). Sweeps run without it.",
)  # fmt: skip
set_option = click.option(
    "--set", "settings", metavar="[PROTOCOL.]OPTION=VALUE", multiple=True,
    help="Set an option of one protocol, or of every protocol that has the option (repeatable; see "
    "`consensus-bench list protocols`).",
)  # fmt: skip
json_option = click.option("--json", "as_json", is_flag=True, help="Print a summary as JSON.")
limit_option = click.option(
    "--limit", "limits", metavar="[PROTOCOL.]MEASURE=VALUE", multiple=True,
    help="Exit with status 1 if any site violates this limit (repeatable). For example, p99_ms=300 is a maximum "
    "latency, and in_time_share=0.999 is a minimum availability.",
)  # fmt: skip
zone_rtt_option = number(
    "MS", "--zone-rtt", "zone_rtt_ms", help="Set the round-trip time between two zones of a region.  [default: 1]"
)
jobs_option = number(
    "COUNT", "--jobs", type=click.IntRange(0), help="Use this many worker processes.  [default: one per CPU]"
)


_TABLE: Final = {
    "unit": ("s|ms|us|ns", "Assume this unit for numbers written without one."),
    "latency": ("rtt|one-way", "Read the numbers as round-trip times, or as one-way latencies to be doubled."),
    "column": ("COLUMN", "Select the latency column by name or number."),
    "source": ("COLUMN", "Select the source column by name or number; for a matrix, use 'rows' or 'columns'."),
    "destination": ("COLUMN", "Select the destination column by name or number."),
    "zero": ("keep|missing", "Treat a latency of 0 between two sites as measured or as missing."),
    "decimal": ("point|comma", "Use this decimal mark; the other one separates thousands."),
    "delimiter": ("comma|semicolon|tab|bar|space", "Split cells at this delimiter."),
    "sheet": ("NAME", "Select one of several tables by worksheet name, JSON key or position in the document."),
}


def table_options(command: F) -> F:
    """Add the ``--table-*`` flags. ``command`` receives their values in one dictionary, ``table``."""

    def collect(ctx: click.Context, flag: click.Parameter, value: str | None) -> None:
        table = ctx.params.setdefault("table", {})
        if value:
            table[str(flag.name).removeprefix("table_")] = value

    for name, (values, help_text) in reversed(_TABLE.items()):
        kind = click.Choice(values.split("|")) if "|" in values else str
        option = click.option(
            f"--table-{name}", metavar=values, type=kind, help=help_text, expose_value=False, callback=collect
        )
        command = option(command)
    return command


def output_options(name: str) -> Callable[[F], F]:
    """Add the flags of a command that writes a folder ``results/runs/<time>-NAME``."""
    options = (
        jobs_option,
        click.option(
            "--out", metavar="DIR", type=click.Path(file_okay=False),
            help=f"Write the results to DIR.  [default: results/runs/<time>-{name}]",
        ),
        json_option,
        click.option("--quiet", is_flag=True, help="Print only the output path."),
    )  # fmt: skip
    return lambda command: reduce(lambda decorated, option: option(decorated), reversed(options), command)


_OPTIONS = (
    click.option("--name", metavar="NAME", help="Name the run and its default output folder."),
    click.option(
        "--topology", metavar="NAME|FILE", shell_complete=completers.topologies,
        help="Use a built-in latency matrix, a file of round-trip times, or a folder of ping output.",
    ),
    click.option(
        "--sites", metavar="SITE[:COUNT],...", shell_complete=completers.sites,
        help="Place the replicas in these regions or cities; us-east-1:2 means us-east-1a and us-east-1b.",
    ),
    click.option(
        "--client-sites", metavar="SITE[:COUNT][=SHARE],...", shell_complete=completers.sites,
        help="Place the clients at these sites; Frankfurt=5 gives that site a weight of 5 in averages.  "
        "[default: the replica sites]",
    ),
    click.option(
        "--leader", metavar="SITE|best|none", shell_complete=completers.leaders,
        help="Choose the initial leader. 'best' minimizes the mean latency, and 'none' starts with an election.",
    ),
    click.option(
        "--protocols", metavar="NAME,...", shell_complete=completers.protocols,
        help="Run these protocols. Each is a name or FILE.py:CLASS, optionally preceded by LABEL=.",
    ),
    click.option(
        "--workload", "preset", metavar="NAME|FILE", shell_complete=completers.workloads,
        help="Use a built-in workload, a trace (CSV or Parquet) or a YCSB properties file (docs/workloads.md). "
        "Adjust it with --set workload.KEY=VALUE.",
    ),
    number("COUNT", "--clients", help="Run this many clients per site, each with one operation in flight."),
    number(
        "OPS", "--rate",
        help="Offer this many operations per second in total (open loop). With 0, the load is closed-loop.",
    ),
    number("PERCENT", "--conflict", help="Set the percentage of operations that access a single shared key."),
    number("PERCENT", "--read-percent", help="Set the percentage of operations that are reads."),
    click.option("--reads", type=float, hidden=True),  # --read-percent as a fraction, for older scripts
    click.option("--size", metavar="BYTES", help="Set the value size, in bytes (16) or with a unit (64KB)."),
    click.option(
        "--runs", "seeds", metavar="COUNT|SEED,...",
        help="Run each protocol COUNT times with different seeds, or once per listed seed.",
    ),
    number("SEED", "--seed", help="Set the seed of the first run. With --seed but no --runs, only that seed is run."),
    click.option(
        "--precision", metavar="PERCENT",
        help="Add runs until the confidence interval of each mean latency is within PERCENT of the mean. "
        "With 0, no runs are added.",
    ),
    number("SECONDS", "--duration", help="Set the simulated time of each run, including the warm-up."),
    number("SECONDS", "--warmup", help="Exclude this much simulated time at the start from the measurements."),
    click.option(
        "--jitter", metavar="none|lognormal:CV|empirical",
        help="Choose the distribution of message delays; CV is the coefficient of variation.",
    ),
    click.option(
        "--profile", metavar="NAME|FILE", shell_complete=completers.profiles,
        help="Use this hardware profile of CPU, NIC and disk overhead (docs/profiles.md). "
        "Adjust it with --set profile.KEY=VALUE.",
    ),
    number("MS", "--local-rtt", "local_rtt_ms", help="Set the round-trip time between a client and its local replica."),
    zone_rtt_option,
    number("MS", "--client-timeout", "client_timeout_ms", help="Retry a request at another replica after this time."),
    click.option(
        "--load-rates", metavar="auto|off|OPS,...",
        help="Sweep over these offered loads. Maximum throughput and downtime are measured only with 'auto'.",
    ),
    number(
        "SECONDS", "--load-duration",
        help="Set the simulated time per offered load. With --load-rates auto, runs may be shorter.",
    ),
    click.option("--conflict-levels", metavar="auto|off|PERCENT,...", help="Sweep over these conflict percentages."),
    number(
        "SECONDS", "--conflict-duration",
        help="Set the simulated time per conflict level. With --conflict-levels auto, runs may be shorter.",
    ),
    number("SECONDS", "--sweep-warmup", help="Set the warm-up time of each sweep run."),
    number("COUNT", "--sweep-runs", "sweep_seeds", help="Set the number of runs per sweep level, up to --runs."),
    click.option(
        "--no-sweeps", is_flag=True, help="Measure only latency; skip the throughput search, leader crash and sweeps."
    ),
    set_option,
    click.option(
        "--fault", "faults", metavar="KIND:TARGET@AT+DURATION", multiple=True, shell_complete=completers.faults,
        help="Inject a fault (repeatable; see docs/faults.md). Sweeps run without it. For example, "
        "crash:leader@10+5 crashes the leader at 10 s and restarts it 5 s later.",
    ),
    click.option(
        "--nemesis", metavar="safe|KIND,...",
        help="Inject random faults of these kinds; 'safe' selects kinds that a crash-tolerant protocol must survive. "
        "Adjust them with --set nemesis.KEY=VALUE.",
    ),
)  # fmt: skip


def scenario_options(command: F) -> F:
    """Add the flags that all scenarios share to ``command``."""
    command = output_options("<name>")(table_options(command))
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def changes_from_flags(flags: dict[str, Any]) -> dict[str, Any]:
    """Convert the flags that the user passed to a dictionary of scenario overrides."""
    from consensus_bench.experiments.config.profile_tables import inlined
    from consensus_bench.experiments.config.setting_names import flag_of, stored_form

    if flags.get("out") == "":
        raise ConfigError("--out '': the folder name is empty; omit it to use the default")
    if (reads := flags.get("reads")) is not None and reads > 1:
        raise ConfigError(f"--reads {reads:g}: expected a fraction; for a percentage, use --read-percent {reads:g}")
    settings = {"set" if name == "settings" else name: value for name, value in flags.items() if value not in ((), {})}
    changes = stored_form(settings, flag_of)
    for name in _LEVELS:
        if flags.get("no_sweeps") and changes[name]:
            raise ConfigError(f"--no-sweeps and {flag_of(name)} {flags[name]} cannot be combined")
    if "profile" in changes:
        changes["profile"] = inlined(changes["profile"])
    return changes
