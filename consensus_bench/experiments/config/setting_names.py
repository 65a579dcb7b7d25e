"""Converts user-facing setting names and values to the form in saved scenarios: ``runs`` becomes ``seeds``, for
example.

Flags, Python keywords and scenario keys have the same names, and all pass through ``stored_form``. The stored names are
valid input too.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final

from consensus_bench.contract.errors import ConfigError
from consensus_bench.experiments.config import flag_values
from consensus_bench.experiments.workloads.sources import WORKLOAD_KEYS, parse_size

STORED_NAMES: Final = {
    "runs": "seeds",
    "sweep_runs": "sweep_seeds",
    "local_rtt": "local_rtt_ms",
    "zone_rtt": "zone_rtt_ms",
    "client_timeout": "client_timeout_ms",
    "election_timeout": "election_timeout_ms",
    "heartbeat": "heartbeat_ms",
    "fault": "faults",
    "process": "processes",
    "limit": "limits",
}
SHORTHANDS: Final = ("read_percent", "no_sweeps", "set", *WORKLOAD_KEYS)
"""Top-level settings that expand to other keys. For example, ``read_percent`` sets ``workload.reads``."""

_SETTING_NAMES: Final = {stored: name for name, stored in STORED_NAMES.items()}
_SWEEPS: Final = ("load_rates", "conflict_levels")
_TEXT_PARSERS: Final[dict[str, Callable[[str, str], Any]]] = {
    **dict.fromkeys(("sites", "client_sites", "protocols"), flag_values.names),
    **dict.fromkeys(_SWEEPS, flag_values.levels),
    **dict.fromkeys(("faults", "background", "processes", "limits", "reroute", "slo", "set"), lambda _, text: [text]),
    "seeds": flag_values.runs,
    "precision": flag_values.percent,
    "election_timeout_ms": flag_values.range_ms,
    "size": lambda _, text: parse_size(text),
    "nemesis": lambda _, text: [] if text == "safe" else flag_values.listed(text),
}
_SHORT_FORMS: Final = {"workload": "preset", "profile": "base"}
"""TOML tables that may be given as a string: ``workload = "zipf"`` means ``workload = {preset = "zipf"}``."""


def flag_of(key: str) -> str:
    """Return the flag for a setting or its stored name."""
    return "--" + _SETTING_NAMES.get(key, key).replace("_", "-")


def stored_form(settings: Mapping[str, Any], format_key: Callable[[str], str] = str) -> dict[str, Any]:
    """Return ``settings`` with stored names and parsed values. Data that is already in this form is unchanged.

    None means that a setting is not given. Unknown keys are kept for the caller to reject. ``format_key`` formats a key
    for error messages.
    """
    data: dict[str, Any] = {}
    for name, value in settings.items():
        is_stored = name == "election_timeout" and settings.get("kind") == "elections"
        key = name if is_stored else STORED_NAMES.get(name, name)
        if value is None:
            continue
        if key in data:
            raise ConfigError(f"{_SETTING_NAMES[key]} and {key} are the same setting; use only one")
        data[key] = (
            _TEXT_PARSERS[key](format_key(name), value) if key in _TEXT_PARSERS and isinstance(value, str) else value
        )
    _parse_lists(data, format_key)
    _expand_no_sweeps(data, format_key)
    _nest_workload(data, format_key)
    table = {key.removeprefix("table_"): data.pop(key) for key in list(data) if key.startswith("table_")}
    _update_table(data, "table", table)
    _apply_set(data)
    return data


def _parse_lists(data: dict[str, Any], format_key: Callable[[str], str]) -> None:
    """Convert the values of repeatable flags."""
    if isinstance(data.get("nemesis"), list | tuple):
        data["nemesis"] = {"kinds": list(data["nemesis"])}
    if isinstance(data.get("reroute"), list | tuple):
        data["reroute"] = flag_values.pairs(
            format_key("reroute"), data["reroute"], "SITE=SITE, such as Virginia=Dublin"
        )
    if isinstance(lines := data.get("slo"), list | tuple):
        form = "MEASURE=MS, such as p99_ms=300"
        try:
            data["slo"] = {name: float(ms) for name, ms in flag_values.pairs(format_key("slo"), lines, form).items()}
        except ValueError:
            raise ConfigError(f"{format_key('slo')} {' '.join(map(str, lines))}: expected {form}") from None
    for key in ("limits", "set"):
        if isinstance(data.get(key), Mapping):
            data[key] = _assignments(data[key])
        lines = data.get(key, ())
        if not isinstance(lines, list | tuple) or not all(isinstance(line, str) for line in lines):
            raise ConfigError(f'{key} = {lines!r}: expected a list of "NAME=VALUE" strings')


def _assignments(table: Mapping[str, Any]) -> list[str]:
    """Flatten a table into ``NAME=VALUE`` lines. TOML reads ``raft.p99_ms = 300`` as a nested table."""
    lines = []
    for name, value in table.items():
        if isinstance(value, Mapping):
            lines += [f"{name}.{line}" for line in _assignments(value)]
        else:
            lines.append(f"{name}={','.join(map(str, value)) if isinstance(value, list | tuple) else value}")
    return lines


def _expand_no_sweeps(data: dict[str, Any], format_key: Callable[[str], str]) -> None:
    """If ``no_sweeps`` is set, turn off each sweep whose levels the user did not list."""
    no_sweeps = data.pop("no_sweeps", False)
    if no_sweeps not in (True, False):
        raise ConfigError(f"{format_key('no_sweeps')} = {no_sweeps!r}: expected true or false")
    for key in _SWEEPS if no_sweeps else ():
        data.setdefault(key, [])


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
    _update_table(data, "workload", with_reads({key: data.pop(key) for key in keys}))


def _apply_set(data: dict[str, Any]) -> None:
    """Apply each ``--set`` assignment to the table that it names: workload, nemesis, profile or a protocol's
    options."""
    for name, values in flag_values.option_tables(data.pop("set", ())).items():
        if name in ("workload", "nemesis", "profile"):
            for key in sorted(values.keys() & _table(data, name).keys()):
                raise ConfigError(f"--set {name}.{key}={values[key]}: {name}.{key} is given twice")
            _update_table(data, name, values)
        else:
            data["options"] = _table(data, "options")
            _update_table(data["options"], name, values)


def _table(data: Mapping[str, Any], key: str) -> dict[str, Any]:
    value = data.get(key, {})
    if isinstance(value, str) and key in _SHORT_FORMS:
        return {_SHORT_FORMS[key]: value}
    if not isinstance(value, Mapping):
        raise ConfigError(f"{key} = {value!r}: expected a table")
    return dict(value)


def _update_table(data: dict[str, Any], key: str, values: Mapping[str, Any]) -> None:
    if values:
        data[key] = {**_table(data, key), **values}
