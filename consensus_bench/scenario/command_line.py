"""Builds the command line that reproduces a scenario."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec.structs import asdict

from consensus_bench.inputs.workloads.sources import parse_workload, source_table, with_default_clients
from consensus_bench.scenario.fields import as_text, table_at
from consensus_bench.scenario.profile_tables import profile_flags
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.faults import Nemesis
from consensus_bench.simulation.faults.nemesis import SAFE
from consensus_bench.simulation.faults.parsing import parse_faults

if TYPE_CHECKING:
    from consensus_bench.measure.run import Run

_DEFAULT: Final = Scenario()
_LENGTHS: Final = frozenset(("duration", "warmup", "seeds"))
"""Once these are stated, a command chooses no other time or number of runs."""
_DERIVED_IN_WORKLOAD: Final = ("clients", "think_ms", "private_keys")


def command_line(scenario: Scenario, command: str = "compare", default: Scenario = _DEFAULT) -> str:
    """Return ``command`` with the flags for what was given. The scenario follows from these, so the rest needs none.

    A setting that no command derives needs no flag if it has its value in ``default``.
    """
    given = _stated(scenario, default) if scenario.given is None or scenario.given.resolved else scenario.given.values
    declared = scenario.declared()
    return scenario.command_line(
        command,
        default,
        {key: key in given for key in _derived_keys(scenario)},
        profile=profile_flags(scenario.profile),
        table=scenario.table.flags(),
        workload=_workload(scenario, default.workload.clients, table_at(given, "workload")),
        seeds=_seed_flags(scenario.seeds) if given.keys() & {"seeds", "seed"} else [],
        options=_option_flags(scenario),
        faults=declared["faults"].flags(parse_faults(given.get("faults", ()))),
        nemesis=[] if scenario.nemesis is None else _nemesis(scenario.nemesis),
        limits=declared["limits"].flags(scenario.limits) if "limits" in given else [],
    )


def _derived_keys(scenario: Scenario) -> list[str]:
    """The settings whose values, unless given, follow from others. The topology gives the sites."""
    return ["sites", *(each.key for each in scenario.offered() if each.is_derived)]


def _stated(scenario: Scenario, default: Scenario) -> dict[str, Any]:
    """Return the settings that leave a command no length to choose, for a scenario that it did not choose."""
    needless: dict[str, Any] = {"client_timeout_ms": scenario.default_client_timeout_ms()}
    if scenario.client_sites and not any(table.get("witnesses") for table in scenario.options.values()):
        needless["client_sites"] = tuple(site for site in scenario.sites if site not in scenario.witnesses)

    stated: dict[str, Any] = {"workload": asdict(scenario.workload), "faults": scenario.faults}
    for key in _derived_keys(scenario):
        value = getattr(scenario, key)
        if key in _LENGTHS or value != needless.get(key, getattr(default, key)):
            stated[key] = value
    return stated


def _seed_flags(seeds: tuple[int, ...]) -> list[str]:
    if len(seeds) == 1 and seeds != (1,):
        return ["--seed", str(seeds[0])]
    return Scenario.declared()["seeds"].flags(seeds)


def _option_flags(scenario: Scenario) -> list[str]:
    args = []
    for label, options in scenario.options.items():
        for name, value in options.items():
            text = as_text(value)
            is_set_by_flag = as_text(getattr(scenario, name, None)) == text  # --heartbeat or --election-timeout
            if not is_set_by_flag:
                args += ["--set", f"{label}.{name}={text}"]
    return args


def _workload(scenario: Scenario, default_clients: int, stated: Mapping[str, Any]) -> list[str]:
    """Return the flags that select the workload and override its values."""
    workload = scenario.workload
    args = [] if workload.name == "conflict" else ["--workload", workload.name]
    table = _workload_table(scenario, default_clients, stated)
    _name_or_path, *overrides = table.items()
    for field, value in overrides:
        args += _workload_flag(field, value)
    return args


def _workload_table(scenario: Scenario, default_clients: int, stated: Mapping[str, Any]) -> dict[str, Any]:
    """Return the workload's source, followed by the values that do not follow from it."""
    workload = scenario.workload
    given = source_table(workload)
    preset = parse_workload(given)
    implied = parse_workload(with_default_clients(given, default_clients))
    implied = msgspec.structs.replace(implied, think_ms=scenario.default_think_ms())

    for field in workload.__struct_fields__:
        if field in ("name", "swaps", "checker_swaps", "layout"):
            continue
        value = getattr(workload, field)
        if value != getattr(preset, field) or value != getattr(implied, field):
            given[field] = workload.skew if field == "zipf_constant" else value

    if parse_workload(given) != workload:
        given["swaps"] = workload.swaps  # needed only if it differs from the default for this share of reads
        if workload.has_free_swaps:
            given["checker_swaps"] = True

    given = {key: value for key, value in given.items() if key in stated or key not in _DERIVED_IN_WORKLOAD}
    if not scenario.states_load({"workload": stated}):
        given.pop("rate", None)
    elif workload.rate and workload.clients == implied.clients:
        given.pop("clients", None)
    elif not scenario.states_load({"workload": given}):
        given["clients"] = workload.clients  # even their default number asks for a closed loop
    return given


def _workload_flag(field: str, value: Any) -> list[str]:
    if field == "reads":
        percent = round(100 * value, 9)
        if percent / 100 == value:
            return ["--read-percent", as_text(percent)]
    if field in ("clients", "rate", "conflict", "size", "zipf_constant", "keys_per_command", "written_keys"):
        return [Scenario.flag_of(field), as_text(value)]
    return ["--set", f"workload.{field}={as_text(value)}"]


def _nemesis(nemesis: Nemesis) -> list[str]:
    args = ["--nemesis", "safe" if nemesis.kinds in ((), SAFE) else ",".join(nemesis.kinds)]
    for name, value in msgspec.to_builtins(nemesis).items():
        if name != "kinds":
            args += ["--set", f"nemesis.{name}={as_text(value)}"]
    return args


def replay_command(scenario: Scenario, entry: str, run: Run) -> str:
    """Return the command that repeats only ``run``. ``entry`` is the run's protocol, as written in
    ``scenario.protocols``."""
    options = {name: table for name, table in scenario.options.items() if name in (run.protocol, "*")}
    changes: dict[str, Any] = {"load_rates": (), "conflict_levels": (), "given": None}
    changes |= {"precision": 0.0, "most_seeds": 0}
    if run.purpose != "main":  # a sweep level is repeated as an ordinary run with that level's workload
        settings = run.settings
        changes |= {"workload": settings.workload, "duration": settings.duration_s, "warmup": settings.warmup_s}
        changes |= {"faults": (), "nemesis": None, "processes": ()}
        if scenario.preferred_leaders or any(table.get("preferred_leaders") for table in options.values()):
            changes["leader"] = "best"
    single_run = msgspec.structs.replace(scenario, protocols=(entry,), seeds=(run.seed,), options=options, **changes)
    return command_line(single_run)
