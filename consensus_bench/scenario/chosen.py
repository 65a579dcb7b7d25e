"""Records which values a command chose itself, so that it can choose again if a saved scenario gets other settings.

The table ``chosen`` repeats these values: those of the settings that are declared as derived, and some of the workload.
A value that differs from it was edited, and counts as given.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final, TypeVar

from msgspec import to_builtins
from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import has_groups, split_entry
from consensus_bench.inputs.workloads.sources import file_states_load, is_complete
from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.scenario.fields import Config, table_at
from consensus_bench.scenario.scenario import Scenario, merged
from consensus_bench.simulation.faults import Fault
from consensus_bench.simulation.faults.parsing import parse_faults

_S = TypeVar("_S", bound=Scenario)
CHOSEN: Final = "chosen"
_IN_WORKLOAD: Final = ("think_ms", "private_keys")
_OPEN_LOOP: Final = ("rate", "clients")
"""A chosen open loop also records the clients that it does not use, so that editing them asks for a closed loop."""
_LOAD: Final = frozenset((*_OPEN_LOOP, "think_ms"))
_UNRESOLVED: Final = ()
"""Stands for a value that is known only once the sites and protocols are resolved."""
_RESIZING_A_PLAN: Final = frozenset(
    ("kind", "duration", "warmup", "rate", "clients", "preset", "fault", "faults", "nemesis", "processes")
)
"""A plan's lengths give its load enough samples. They hold under all other settings."""


def chosen_values(scenario: Scenario, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the derived values of ``scenario`` that are not among the ``given`` settings."""
    values = {key: getattr(scenario, key) for key in _derived_keys(type(scenario))}
    if "seeds" in values:
        values["seeds"] = [*scenario.seeds]  # as it is read from a file
    if scenario.workload.keys != "trace":
        values["think_ms"] = scenario.workload.think_ms
    if not states_load(scenario, given):
        values |= {key: getattr(scenario.workload, key) for key in _OPEN_LOOP}
    if any(has_groups(split_entry(entry)[1]) for entry in scenario.protocols):
        values["private_keys"] = _UNRESOLVED
    chosen = {key: value for key, value in values.items() if key not in _names_in(given) and value is not None}

    if "at" in chosen and any(_starts_at(fault, chosen["at"]) for fault in parse_faults(given.get("faults", ()))):
        del chosen["at"]  # that fault's own start would later pass for a chosen one
    if "seed" in given or given.get("limits"):  # neither is saved, so the seeds must stand for them
        chosen.pop("seeds", None)
    return scenario.chosen | chosen


def added_values(data: Mapping[str, Any], given: Mapping[str, Any], kind: type[Config]) -> dict[str, Any]:
    """Like ``chosen_values``, for the base scenario ``data`` of a study, which has only what was given or added."""
    before = _flat(given)
    earlier = given.get(CHOSEN, {})
    values = {key: value for key, value in _flat(data).items() if key in (*_derived_keys(kind), *_IN_WORKLOAD, "rate")}
    return {key: value for key, value in values.items() if key not in before or earlier.get(key) == value}


def _derived_keys(kind: type[Config]) -> list[str]:
    return [each.key for each in kind.offered() if each.is_derived]


def _flat(data: Mapping[str, Any]) -> dict[str, Any]:
    return {**table_at(data, "workload"), **data}


def states_load(scenario: Scenario, given: Mapping[str, Any]) -> bool:
    """Whether the ``given`` settings of ``scenario``, or their workload file, leave no rate to the command."""
    workload = scenario.workload
    if not scenario.highest_default_rate or workload.keys == "trace" or _LOAD & table_at(given, "workload").keys():
        return True
    return not is_complete(given.get("workload")) and file_states_load(workload.name)


def leaves_load_open(data: Mapping[str, Any]) -> bool:
    """Whether a scenario file has no load, or only one that its command chose."""
    tables = (data, *(each for each in data.get("points", ()) if isinstance(each, Mapping)))
    return "rate" in table_at(data, CHOSEN) or not any(_LOAD & _names_in(table) for table in tables)


def with_chosen(scenario: Scenario) -> dict[str, Any]:
    """Return the data to save for a resolved ``scenario``. It states a derived value even if that is the default."""
    data = scenario.identity()
    derived = {key: getattr(scenario, key) for key in _derived_keys(type(scenario)) if key not in data}
    data |= {key: value for key, value in derived.items() if value is not None}

    saved = _flat(data)
    chosen = {key: value for key, value in scenario.chosen.items() if key in saved}
    chosen |= {key: saved[key] for key, value in chosen.items() if value == _UNRESOLVED}
    return {**data, CHOSEN: chosen}


def stated_values(data: Mapping[str, Any], changes: Mapping[str, Any], *, keeps_lengths: bool) -> dict[str, Any]:
    """Return a scenario's ``data`` without the values to choose again. ``changes`` are flags in their stored form."""
    kept = {key: value for key, value in data.items() if key != CHOSEN}
    chosen = table_at(data, CHOSEN)
    if "at" in chosen and "faults" in kept:
        faults = parse_faults(kept["faults"])
        untimed = [replace(fault, at="") if _starts_at(fault, chosen["at"]) else fault for fault in faults]
        if untimed != [*faults]:
            kept["faults"] = to_builtins(untimed)

    for key, value in chosen.items():
        if kept.get(key) == value and (key == "client_sites" or not keeps_lengths):
            del kept[key]
    if not keeps_lengths and isinstance(workload := kept.get("workload"), Mapping):
        derived = (*_IN_WORKLOAD, *_OPEN_LOOP) if "rate" in chosen else _IN_WORKLOAD
        again = [key for key in derived if key in chosen and workload.get(key) == chosen[key]]
        kept["workload"] = {key: value for key, value in workload.items() if key not in again}
        if not kept["workload"]:
            del kept["workload"]

    if is_plan(data):
        replaces_rate = "clients" in _names_in(changes) or changes.get("kind") == "throughput"
        return merged(kept, {"workload": {"rate": 0}}) if replaces_rate else kept
    return {**kept, CHOSEN: chosen} if keeps_lengths and chosen else kept


def is_plan(data: Mapping[str, Any]) -> bool:
    """Of the files that have chosen lengths, only those of ``plan`` and ``study`` name no sweeps."""
    is_saved_study = "kind" in data and ("vary" in data or "points" in data)
    return CHOSEN in data and "load_rates" not in data and not is_saved_study


def resizes_plan(changes: Mapping[str, Any]) -> bool:
    """Whether ``changes`` set or vary the load, the faults or the lengths."""
    return not _RESIZING_A_PLAN.isdisjoint(_names_in(changes))


def _names_in(changes: Mapping[str, Any]) -> set[str]:
    tables = (changes, changes.get("workload"), changes.get("vary"))
    return {str(key).removeprefix("workload.") for table in tables if isinstance(table, Mapping) for key in table}


def check_chosen(data: Mapping[str, Any], kinds: Iterable[type[Config]]) -> None:
    """Raise ``ConfigError`` if the table ``chosen`` has a value that none of these ``kinds`` of settings derives."""
    known = {key for kind in kinds for key in _derived_keys(kind)} | {*_OPEN_LOOP, *_IN_WORKLOAD}
    if unknown := sorted(table_at(data, CHOSEN).keys() - known):
        raise ConfigError(f"{CHOSEN}.{unknown[0]}: this table takes only {', '.join(sorted(known))}")


def _starts_at(fault: Fault, seconds: object) -> bool:
    return fault.time_ns("at") / NS_PER_S == seconds
