"""Builds the command line that reproduces a scenario."""

from __future__ import annotations

import shlex
from typing import Any

import msgspec

from consensus_bench.experiments.config.profile_tables import profile_flags
from consensus_bench.experiments.config.run_list import Run
from consensus_bench.experiments.config.scenario import Scenario
from consensus_bench.experiments.config.setting_names import flag_of
from consensus_bench.experiments.workloads.sources import layout_of, parse_workload, with_default_clients
from consensus_bench.simulation.faults import Nemesis
from consensus_bench.simulation.faults.nemesis import SAFE
from consensus_bench.simulation.faults.parsing import fault_line
from consensus_bench.topology.deployment import abbreviate_zones

_SPECIAL_FIELDS = (
    "table", "workload", "profile", "seeds", "options", "faults", "nemesis", "background", "reroute", "slo", "jobs",
    "out", "processes",
)  # fmt: skip
"""Fields that need their own formatting or do not affect the results."""
_DEFAULT = Scenario()
_DEFAULT_IN_HELP = ("name", "jobs", "zone_rtt_ms", "table")
"""Fields whose default is described by the flag's help text."""


def command_line(scenario: Scenario, command: str = "compare", default: Scenario = _DEFAULT) -> str:
    """Return ``command`` with a flag for each setting in which ``scenario`` differs from ``default``."""
    args = ["consensus-bench", command]
    for field in scenario.__struct_fields__:
        value = getattr(scenario, field)
        follows_trace = field == "duration" and scenario.workload.keys == "trace"
        if field in _SPECIAL_FIELDS or (value == getattr(default, field, None) and not follows_trace):
            continue
        if field == "client_sites" and value == scenario.sites:
            continue  # this is the default
        args += [flag_of(field), _text(abbreviate_zones(value) if field in ("sites", "client_sites") else value)]
    args += profile_flags(scenario.profile) + scenario.table.flags() + _workload(scenario, default.workload.clients)
    if scenario.seeds != default.seeds:
        consecutive = tuple(range(1, len(scenario.seeds) + 1))
        text = str(len(scenario.seeds)) if scenario.seeds == consecutive else _text(scenario.seeds)
        args += ["--seed", text] if len(scenario.seeds) == 1 and scenario.seeds != (1,) else ["--runs", text]
    for label, options in scenario.options.items():
        for name, value in options.items():
            if _text(getattr(scenario, name, None)) == _text(value):
                continue  # --heartbeat or --election-timeout already sets this for every protocol
            args += ["--set", f"{label}.{name}={_text(value)}"]
    for fault in scenario.faults:
        args += ["--fault", fault_line(fault)]
    for process in scenario.processes:
        args += ["--process", process]
    for fault in getattr(scenario, "background", ()):
        args += ["--background", fault_line(fault)]
    for site, other in getattr(scenario, "reroute", {}).items():
        args += ["--reroute", f"{site}={other}"]
    if scenario.nemesis is not None:
        args += _nemesis(scenario.nemesis)
    return shlex.join(args)


def defaults(scenario: Scenario) -> dict[str, str]:
    """Return the defaults to show in a command's help, by parameter name."""
    workload = scenario.workload
    values = msgspec.structs.asdict(workload) | msgspec.structs.asdict(scenario)
    values |= {"preset": workload.name, "read_percent": 100 * workload.reads, "seeds": len(scenario.seeds)}
    values["faults"] = " ".join(map(fault_line, scenario.faults))
    return {
        name: _text(value) for name, value in values.items() if (value or value == 0) and name not in _DEFAULT_IN_HELP
    }


def _workload(scenario: Scenario, default_clients: int) -> list[str]:
    """Return the flags that select the workload and override its values."""
    workload = scenario.workload
    args = [] if workload.name == "conflict" else ["--workload", workload.name]
    given: dict[str, Any] = {"preset": workload.name, **layout_of(workload)}
    preset, implied = parse_workload(given), parse_workload(with_default_clients(given, default_clients))
    for field in (f for f in workload.__struct_fields__ if f not in ("name", "swaps", "layout")):
        value = getattr(workload, field)
        if value != getattr(preset, field) or value != getattr(implied, field):
            given[field] = value
    if parse_workload(given) != workload:
        given["swaps"] = workload.swaps  # needed only if it differs from the default for this share of reads
    for field, value in list(given.items())[1:]:
        if field == "reads" and (percent := round(100 * value, 9)) / 100 == value:
            args += ["--read-percent", _text(percent)]
        elif field in ("clients", "rate", "conflict", "size"):
            args += [f"--{field}", _text(value)]
        else:
            args += ["--set", f"workload.{field}={_text(value)}"]
    return args


def _nemesis(nemesis: Nemesis) -> list[str]:
    args = ["--nemesis", "safe" if nemesis.kinds in ((), SAFE) else ",".join(nemesis.kinds)]
    for name, value in msgspec.to_builtins(nemesis).items():
        if name != "kinds":
            args += ["--set", f"nemesis.{name}={_text(value)}"]
    return args


def _text(value: Any) -> str:
    if isinstance(value, tuple | list):
        return ",".join(map(_text, value)) or "off"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, float):
        return repr(int(value)) if value.is_integer() else repr(value)
    return str(value)


def replay_command(scenario: Scenario, entry: str, run: Run) -> str:
    """Return the command that repeats only ``run``. ``entry`` is the run's protocol, as written in
    ``scenario.protocols``."""
    options = {name: table for name, table in scenario.options.items() if name == run.protocol}
    changes: dict[str, Any] = {"load_rates": (), "conflict_levels": (), "precision": 0.0}
    if run.purpose != "main":  # a sweep level is repeated as an ordinary run with that level's workload
        settings = run.settings
        changes |= {"workload": settings.workload, "duration": settings.duration_s, "warmup": settings.warmup_s}
        changes |= {"faults": (), "nemesis": None, "processes": ()}
    single_run = msgspec.structs.replace(scenario, protocols=(entry,), seeds=(run.seed,), options=options, **changes)
    return command_line(single_run)
