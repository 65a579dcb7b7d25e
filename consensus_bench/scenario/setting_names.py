"""Expands the shorthands of a scenario that do more than set one entry of a table."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from consensus_bench.contract.errors import ConfigError
from consensus_bench.inputs.workloads.sources import WORKLOAD_KEYS
from consensus_bench.scenario.fields import set_entry, table_at
from consensus_bench.scenario.flag_values import option_tables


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
    return data


def _nest_workload(data: dict[str, Any], format_key: Callable[[str], str]) -> None:
    """Move top-level workload keys into the workload table, overriding its entries."""

    def with_reads(table: Mapping[str, Any]) -> dict[str, Any]:
        found = dict(table)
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
