"""What the user stated: the scenario file and the flags or keywords, in one form and merged."""

from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import GROUPED
from consensus_bench.inputs.workloads.sources import WORKLOAD_KEYS, is_workload_file, without_preset_values
from consensus_bench.migrations.scenarios import SCENARIO_VERSION, migrate_scenario, split_saved
from consensus_bench.scenario.fields import Given, set_entry, table_at
from consensus_bench.scenario.flag_values import option_tables
from consensus_bench.scenario.profile_tables import inlined, overridden
from consensus_bench.scenario.shared_settings import DEFAULT_PROTOCOLS
from consensus_bench.scenario.table_units import options_in_units, workload_in_units

_NESTED: Final = ("workload", "options", "nemesis", "table", "vary")


# The stored form.


def expand_shorthands(data: dict[str, Any], format_key: Callable[[str], str]) -> dict[str, Any]:
    """Replace ``no_sweeps``, ``set``, a list of nemesis kinds and top-level workload keys with what they stand for."""
    if isinstance(data.get("nemesis"), list | tuple):
        data["nemesis"] = {"kinds": list(data["nemesis"])}
    if (no_sweeps := data.pop("no_sweeps", False)) not in (True, False):
        raise ConfigError(f"{format_key('no_sweeps')} = {no_sweeps!r}: expected true or false")
    if no_sweeps:
        for key in ("load_rates", "conflict_levels"):
            data.setdefault(key, [])
    _nest_workload(data, format_key)
    for name, values in option_tables(data.pop("set", ())).items():
        is_table = name in ("workload", "nemesis", "profile")
        for key, value in values.items():
            if is_table and key in table_at(data, name):
                raise ConfigError(f"--set {name}.{key}={value}: {name}.{key} is given twice")
            set_entry(data, (name, key) if is_table else ("options", name, key), value)
    for name, in_units in (("workload", workload_in_units), ("options", options_in_units)):
        if isinstance(data.get(name), Mapping):
            data[name] = in_units(data[name])
    return data


def _nest_workload(data: dict[str, Any], format_key: Callable[[str], str]) -> None:
    """Move top-level workload keys into the workload table, overriding its entries."""

    def with_reads(table: Mapping[str, Any]) -> dict[str, Any]:
        found = workload_in_units(table)
        if (percent := found.pop("read_percent", None)) is not None:
            if type(percent) not in (int, float) or not 0 <= percent <= 100:
                raise ConfigError(f"{format_key('read_percent')} {percent!r}: must be a number between 0 and 100")
            found["reads"] = percent / 100
        return found

    if isinstance(data.get("workload"), Mapping):
        data["workload"] = with_reads(data["workload"])
    keys = [key for key in data if key in WORKLOAD_KEYS or key == "read_percent"]
    for key, value in with_reads({key: data.pop(key) for key in keys}).items():
        set_entry(data, ("workload", key), value)


def check_version(version: Any) -> None:
    """Reject a format version that this release cannot read. None stands for a file without a version."""
    if isinstance(version, str) and version.strip().isdecimal():
        raise ConfigError(f"version = {version!r}: is a number; remove the quotes")
    if version is not None and (type(version) is not int or not 1 <= version <= SCENARIO_VERSION):
        raise ConfigError(f"version = {version!r}: this release reads the scenario formats 1 to {SCENARIO_VERSION}")


def in_current_format(data: Mapping[str, Any]) -> dict[str, Any]:
    """Convert settings that a program passes. They are current unless they state a ``version``."""
    check_version(data.get("version"))
    if "version" not in data:
        return dict(data)
    return Given(*split_saved(migrate_scenario(data).data, data)).settings


def require_tables(options: Any, key: str = "options") -> None:
    """Raise ``ConfigError`` unless ``options`` has a table for each protocol."""
    for name, table in options.items() if isinstance(options, Mapping) else [("", options)]:
        if not isinstance(table, Mapping):
            full_key = f"{key}.{name}" if name else key
            raise ConfigError(f"{full_key} = {table!r}: expected a table of options, [{key}.{name or 'PROTOCOL'}]")


# Merging.


def with_grouped_default(data: dict[str, Any]) -> dict[str, Any]:
    """Add Raft with groups to the default protocols, if the unvalidated scenario ``data`` sets or varies ``groups``."""
    options = data.get("options")
    tables = (options.get("*") if isinstance(options, Mapping) else None, data.get("vary"))
    has_count = any(isinstance(table, Mapping) and "groups" in table for table in tables)
    if has_count and "protocols" not in data and data.get("kind") != "elections":
        return {**data, "protocols": [*DEFAULT_PROTOCOLS, f"raft{GROUPED}"]}
    return data


def without_replaced_rate(data: Mapping[str, Any], changes: Mapping[str, Any]) -> Mapping[str, Any]:
    """Remove the rate of a saved scenario if ``changes`` set or vary the clients, and thus ask for a closed loop."""
    tables = [table for table in (changes.get("workload"), changes.get("vary")) if isinstance(table, Mapping)]
    has_clients = any("clients" in table or "workload.clients" in table for table in tables)
    has_rate = isinstance(data.get("workload"), Mapping) and data["workload"].get("rate")
    return merged(data, {"workload": {"rate": 0}}) if has_clients and has_rate else data


def merged(base: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Apply ``changes`` (flags) to ``base`` (a file). Tables are merged key by key.

    If ``changes`` sets an option for all protocols, it overrides the values that ``base`` sets for single protocols.
    A value of the wrong type in place of a table is kept, so that ``make_scenario`` rejects it.
    """
    if isinstance(changes.get("workload"), str):
        changes = {**changes, "workload": {"preset": changes["workload"]}}
    base = _without_overridden_options(base, changes)
    base = _without_old_table(base, changes)
    base = _without_old_workload(base, changes)
    base = _without_replaced_responses(base, changes)

    out = {**base, **_without(changes, _NESTED)}
    if "seeds" in changes and "seed" not in changes:
        out.pop("seed", None)
    elif "seed" in changes and "seeds" not in changes:
        out.pop("seeds", None)

    for key in _NESTED:
        if changes.get(key) is not None:
            out[key] = _merged_table(key, base.get(key) or {}, changes[key])
    if "profile" in changes:
        out["profile"] = inlined(overridden(base.get("profile"), changes["profile"]))
    if out.get("table") == {}:
        del out["table"]
    return out


def _without_overridden_options(base: Mapping[str, Any], changes: Mapping[str, Any]) -> Mapping[str, Any]:
    """Remove from ``base`` the options that ``changes`` sets for all protocols."""
    changed_options = changes.get("options") or {}
    require_tables(changed_options)
    set_for_all = changes.keys() | changed_options.get("*", {}).keys()
    if not isinstance(base.get("options"), Mapping):
        return base

    options = {name: _without(table, set_for_all) for name, table in base["options"].items()}
    return {**base, "options": options}


def _without_old_table(base: Mapping[str, Any], changes: Mapping[str, Any]) -> Mapping[str, Any]:
    """Remove ``table`` from ``base`` if the topology changes, because it was meant for the old topology file."""
    if "topology" not in changes or changes["topology"] == base.get("topology"):
        return base
    return {key: value for key, value in base.items() if key != "table"}


def _without_old_workload(base: Mapping[str, Any], changes: Mapping[str, Any]) -> Mapping[str, Any]:
    """Remove from ``base`` the workload's values that do not apply to the file or preset that ``changes`` selects."""
    old = base.get("workload")
    new = changes.get("workload")
    if _replaces_workload_file(old, new):
        kept: dict[str, Any] = _without(base, ["workload"])
        if isinstance(old, Mapping) and "equal_loads" in old:  # it applies to every file
            kept["workload"] = {"equal_loads": old["equal_loads"]}
        return kept

    if isinstance(new, Mapping) and "preset" in new and "workload" in base:
        return {**base, "workload": without_preset_values(base["workload"], new["preset"])}
    return base


def _without_replaced_responses(base: Mapping[str, Any], changes: Mapping[str, Any]) -> Mapping[str, Any]:
    """Remove from ``base`` the checker's swaps, if ``changes`` set the swaps."""
    old = base.get("workload")
    new = changes.get("workload")
    if not isinstance(old, Mapping) or not isinstance(new, Mapping):
        return base

    return {**base, "workload": _without(old, ["checker_swaps"])} if "swaps" in new else base


def _merged_table(key: str, old: Any, new: Any) -> Any:
    """Merge two values of the nested setting ``key``. If either is not a table, return that one."""
    if isinstance(old, str) and key != "table":
        old = {"preset": old}

    if not isinstance(new, Mapping):
        return new
    if not isinstance(old, Mapping):
        return old
    if key == "options":
        return _merge_option_tables(old, new)
    return {**old, **new}


def _replaces_workload_file(old: Any, new: Any) -> bool:
    """Whether the workload changes to or from a file, in which case the old overrides do not apply."""
    before, after = (table.get("preset") if isinstance(table, Mapping) else None for table in (old, new))
    return after not in (None, before) and (is_workload_file(before) or is_workload_file(after))


def _without(table: Any, names: Collection[str]) -> Any:
    return {key: value for key, value in table.items() if key not in names} if isinstance(table, Mapping) else table


def _merge_option_tables(base_table: Mapping[str, Any], overrides: Mapping[str, Any]) -> dict[str, Any]:
    tables: dict[str, Any] = dict(base_table)
    for name, table in overrides.items():
        existing = base_table.get(name, {})
        tables[name] = {**existing, **table} if isinstance(existing, Mapping) else existing
    return tables
