"""Converts a stored scenario.

It keeps what it states, and each former default that a setting can express. Only the former methods of measuring and
of reading files are dropped.
"""

import re
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from consensus_bench.migrations.defaults import (
    FIRST_RELEASE,
    SECOND_RELEASE,
    with_exact_times,
    with_former_defaults,
    with_former_responses,
)
from consensus_bench.migrations.fault_units import data_with_units
from consensus_bench.migrations.nested import Data, dotted, in_varied_tables, setting_tables, varied, workload_of
from consensus_bench.migrations.open_choices import changed_choices, with_recorded_durations
from consensus_bench.migrations.profiles import profile_format, with_former_profiles

SCENARIO_VERSION: Final = 17

_TODAYS_METHOD: Final = "is from an earlier release; its settings are kept, and it is measured by today's method"
_TODAYS_COSTS: Final = "varies profiles whose costs have changed since; they get today's costs"
_RECORDED_MATRIX: Final = "manifest.json"

_SWITCHES: Final = ("method", "former_lengths", "short_light_runs", "table_rules")
_SWITCHES_IN_TABLES: Final = {"table": ("rules",), "workload": ("ycsb_version", "response_version", "trace_version")}
_TODAYS_VALUES: Final = {"method": 3, "former_lengths": False, "short_light_runs": False}
_OTHER_METHODS: Final = (*_SWITCHES, "table.rules", "workload.ycsb_version")

_ALWAYS_SAVED: Final = {
    "client_sites", "client_timeout_ms", "local_rtt_ms", "load_duration", "sweep_warmup", "sweep_seeds",
}  # fmt: skip
"""The first two releases saved all these keys of a comparison, which nobody writes by hand."""
_SINCE_SECOND_RELEASE: Final = {"zone_rtt_ms", "precision", "vary", "points"}
_LOAD: Final = {"rate", "clients", "think_ms"}
"""A file with none of these gets today's default load, for which its chosen lengths would not hold."""
_FAULT_KEYS: Final = ("faults", "background", "nemesis")


class Migrated(NamedTuple):
    """A scenario in the current format, without the key ``version``. Each note continues a sentence after its name."""

    data: Data
    notes: list[str]


def migrate_scenario(stored: Mapping[str, Any], manifest: Mapping[str, Any] = {}) -> Migrated:
    """Convert a scenario. ``manifest`` is that of the run that saved it, if it is at hand."""
    version = _format_of(stored, is_in_run_folder=bool(manifest))
    data = {key: value for key, value in stored.items() if key != "version"}
    if version >= SCENARIO_VERSION:
        return Migrated(data, [])

    data = _with_workload_named(data_with_units(data))
    if version < 15:
        data, notes = _with_former_machines_and_defaults(data, version, manifest)
    else:
        data, notes = with_recorded_durations(with_former_defaults(data, version), manifest), []
    has_other_choices = version < 16 and _TODAYS_METHOD not in notes
    return Migrated(data, [*notes, *changed_choices(data)] if has_other_choices else notes)


def _with_workload_named(data: Data) -> Data:
    """Name the default workload of commands with several keys, which format 16 could leave open."""
    workload = workload_of(data)
    names = {key.removeprefix("workload.") for key in (*data, *varied(data), *(workload or ()))}
    if workload is None or "keys_per_command" not in names or names & {"preset", "keys", "conflict"}:
        return data
    return data if "workload" in varied(data) else {**data, "workload": {"preset": "conflict", **workload}}


def _with_former_machines_and_defaults(data: Data, version: int, manifest: Mapping[str, Any]) -> Migrated:
    """Convert a scenario of a format up to 14."""
    notes = [_TODAYS_METHOD] if version < 14 or _selects_other_method(data) else []
    if version == FIRST_RELEASE:
        data = with_dropping_links(data)
    if manifest:
        data = _with_recorded_choices(data, version, manifest)
    data = with_former_defaults(without_switches(data), version)

    if data.get("kind") != "elections":
        data, has_all_costs = with_former_profiles(data, profile_format(version))
        if not has_all_costs:
            notes.append(_TODAYS_COSTS)
    return Migrated(data, notes)


def split_saved(data: Data, stored: Mapping[str, Any]) -> tuple[Data, Data]:
    """Return the given and the resolved settings of ``data``, which is the file ``stored`` after its migration.

    Up to format 14, a saved file had all its settings in one place. Its table ``chosen`` repeated those that nobody had
    given, so a value that differs from it was edited. Any other file has only given settings.
    """
    chosen = data.get("chosen", {})
    if not isinstance(chosen, Mapping) or not (chosen or stored.keys() >= _ALWAYS_SAVED):
        return data, {}

    whole = {key: value for key, value in data.items() if key != "chosen"}
    if "at" in chosen and isinstance(faults := whole.get("faults"), list):
        whole["faults"] = [_without_start(fault, chosen["at"]) for fault in faults]
    if "client_sites" in chosen and whole.get("client_sites") == chosen["client_sites"]:  # they follow edited sites
        del whole["client_sites"]

    given = {key: value for key, value in whole.items() if key not in chosen or chosen[key] != value}
    if isinstance(workload := whole.get("workload"), Mapping):
        is_open_loop = "rate" in chosen  # otherwise even a chosen number of clients is the file's load
        again = [key for key in chosen if workload.get(key) == chosen[key] and (key != "clients" or is_open_loop)]
        given["workload"] = {key: value for key, value in workload.items() if key not in again}
    names = {key.removeprefix("workload.") for key in (*varied(whole), *(workload_of(whole) or ()))}
    return given, whole if names & _LOAD and not whole.get("limits") else {}


def _without_start(fault: Any, seconds: Any) -> Any:
    """Let a fault that starts at the chosen time follow the setting ``at``."""
    if not isinstance(fault, Mapping) or not isinstance(seconds, int | float):
        return fault
    is_chosen = fault.get("at") in (f"{seconds:g} s", f"{1000 * seconds:g} ms")
    return {key: value for key, value in fault.items() if key != "at" or not is_chosen}


def _format_of(stored: Mapping[str, Any], is_in_run_folder: bool) -> int:
    """A file without a version was either saved by one of the first two releases, or written by hand."""
    if stored.get("version", 1) != 1:
        return int(stored["version"])

    is_second = (
        not _SINCE_SECOND_RELEASE.isdisjoint(stored)
        or "*" in stored.get("options", ())
        or any("dropping-link" in str(stored.get(key)) for key in _FAULT_KEYS)
    )
    is_plan = stored.get("name") == "plan" and "client_sites" in stored
    is_saved = stored.keys() >= _ALWAYS_SAVED or (is_second and (is_in_run_folder or is_plan))
    if is_saved and "defaults" not in stored:
        return SECOND_RELEASE if is_second else FIRST_RELEASE
    return 2 if "version" in stored else SCENARIO_VERSION


def _selects_other_method(data: Mapping[str, Any]) -> bool:
    settings = (each for table in setting_tables(data) for each in dotted(table))
    return any(key in _OTHER_METHODS and value != _TODAYS_VALUES.get(key) for key, value in settings)


def without_switches(data: Mapping[str, Any]) -> Data:
    """Replace the keys that selected an earlier release's behaviour with ordinary settings, or drop them."""
    workload = workload_of(data) or {}
    if "trace_version" in workload:
        data = with_exact_times(data)
    if "response_version" in workload:
        data = with_former_responses(data)
    return in_varied_tables(_without_keys(data), _without_keys)


def _without_keys(table: Mapping[str, Any]) -> Data:
    found = {key: value for key, value in table.items() if key not in _SWITCHES}
    for name, switches in _SWITCHES_IN_TABLES.items():
        if isinstance(found.get(name), Mapping):
            found[name] = {key: value for key, value in found[name].items() if key not in switches}
    return found


def with_dropping_links(data: Mapping[str, Any]) -> Data:
    """The first release called the fault ``dropping-link`` ``lossy-link``."""

    def renamed(value: Any) -> Any:
        if isinstance(value, list):
            return [*map(renamed, value)]
        if isinstance(value, dict):
            return {key: renamed(inner) if key in ("kind", "kinds") else inner for key, inner in value.items()}
        return value.replace("lossy-link", "dropping-link") if isinstance(value, str) else value

    return {key: renamed(value) if key in _FAULT_KEYS else value for key, value in data.items()}


# What only the manifest of the scenario's run reveals.


def _with_recorded_choices(data: Data, version: int, manifest: Mapping[str, Any]) -> Data:
    recorded = dict(dotted(manifest))
    if version <= 2 and had_default_nemesis(manifest):
        data = {"nemesis": {"kinds": []}, **data}
    if _release(recorded.get("code.version")) < (0, 16):
        data = _with_hashicorp_leases(data)
    has_former_reader = version <= 7 or "table_rules" in data or "table.rules" in dict(dotted(data))
    return _with_recorded_matrix(data, recorded) if has_former_reader else data


def _release(text: object) -> tuple[int, ...]:
    return tuple(map(int, re.findall(r"\d{1,9}", str(text))))


def had_default_nemesis(manifest: Mapping[str, Any]) -> bool:
    """A study recorded it as an empty table, and other runs only in their command."""
    scenario = manifest.get("scenario")
    if isinstance(scenario, Mapping) and "nemesis" in scenario:
        return bool(scenario["nemesis"] == {})
    return "--nemesis" in str(manifest.get("command")).split()


def _with_hashicorp_leases(data: Data) -> Data:
    """The "best" reads of ``raft-hashicorp`` were leases. Only a study saves that word instead of the mode."""
    protocols = data.get("protocols")
    options = dict(data.get("options", {}))
    for entry in map(str, protocols) if isinstance(protocols, list) else ():
        label, _, spec = entry.rpartition("=")
        own = options.get(label or spec, {})
        if spec.removesuffix("+groups") == "raft-hashicorp" and (options.get("*", {}) | own).get("reads") == "best":
            options[label or spec] = own | {"reads": "lease"}
    return {**data, "options": options} if options else data


def _with_recorded_matrix(data: Data, recorded: Mapping[str, Any]) -> Data:
    """Take the round trips from the manifest, because today's reader may find others in the user's table."""
    table = data.get("topology")
    is_file = isinstance(table, str) and ("." in table or "/" in table)
    has_matrix = not recorded.keys().isdisjoint(("topology.rtt_ms.matrix", "setup.matrix.rtt_ms.matrix"))
    if not (is_file and has_matrix and recorded.get("scenario.topology") == table):
        return data
    sites = {"sites": recorded["setup.sites"]} if recorded.get("setup.sites") else {}  # a study may have none
    return {**sites, **{key: value for key, value in data.items() if key != "table"}, "topology": _RECORDED_MATRIX}
