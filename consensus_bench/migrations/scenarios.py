"""Converts a stored scenario."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, TypeAlias

from consensus_bench.migrations.profiles import migrate_profile

Data: TypeAlias = dict[str, Any]

SCENARIO_VERSION: Final = 15
OF_CLASS: Final = "preset:"
"""In ``defaults``, this prefix marks the table of a shipped protocol and its subclasses. No label has a colon."""
TODAYS_METHOD: Final = "is from an earlier release; its settings are kept, and it is measured by today's method"

_EXACT_TIMES: Final = {"time_resolution": "0", "count_column": "none", "max_gap": "10000days"}
_SWITCHES: Final = ("method", "former_lengths", "short_light_runs")
_FIRST_RELEASE_SAVED: Final = {"client_timeout_ms", "local_rtt_ms", "load_duration", "sweep_warmup", "sweep_seeds"}
_SINCE_SECOND_RELEASE: Final = {"version", "zone_rtt_ms", "precision", "vary", "points"}


def migrate_scenario(stored: Mapping[str, Any], manifest: Mapping[str, Any] = {}) -> tuple[Data, bool]:
    """Return the current form of a scenario, and whether it was measured in another way. ``manifest`` is its run's."""
    data = {key: value for key, value in stored.items() if key != "version"}
    is_saved = bool(manifest) or data.keys() >= _FIRST_RELEASE_SAVED
    version = stored.get("version", 1 if is_saved else SCENARIO_VERSION)
    if version >= SCENARIO_VERSION:
        return data, False

    if data.keys() >= _FIRST_RELEASE_SAVED and stored.keys().isdisjoint(_SINCE_SECOND_RELEASE):
        data = with_dropping_links(data)
    if version <= 2 and "--nemesis" in str(manifest.get("command", "")).split():
        data.setdefault("nemesis", "safe")  # these versions omitted it
    current = in_every_table(data, without_switches)
    is_remeasured = version < 14 or data.get("method", 3) != 3 or any(key in data for key in _SWITCHES[1:])
    return current, is_remeasured


def setting_tables(data: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return ``data`` and, in a study, the tables of its varied settings."""
    tables = [data, data.get("vary"), *(points if isinstance(points := data.get("points"), list) else ())]
    return [table for table in tables if isinstance(table, Mapping)]


def with_topology(data: Mapping[str, Any], default: str, kind: Any = None) -> dict[str, Any]:
    """Name the ``default`` matrix, unless ``data`` names or varies one. Elections without sites need none."""
    given = {key for table in setting_tables(data) for key, value in table.items() if value not in (None, [], ())}
    needs_none = data.get("kind", kind) == "elections" and "sites" not in given
    return dict(data) if needs_none or "topology" in given else {**data, "topology": default}


def in_every_table(data: Mapping[str, Any], step: Callable[[Mapping[str, Any]], Data]) -> Data:
    found = step(data)
    if isinstance(vary := found.get("vary"), Mapping) and isinstance(vary.get("profile"), list):
        found["vary"] = {**vary, "profile": [*map(migrate_profile, vary["profile"])]}
    if isinstance(found.get("points"), list):
        found["points"] = [step(point) if isinstance(point, Mapping) else point for point in found["points"]]
    return found


def without_switches(table: Mapping[str, Any]) -> Data:
    found = {key: value for key, value in table.items() if key not in _SWITCHES}
    if "profile" in found:
        found["profile"] = migrate_profile(found["profile"])
    if isinstance(found.get("table"), Mapping):
        found["table"] = {key: value for key, value in found["table"].items() if key != "rules"}
    if isinstance(found.get("workload"), Mapping):
        workload = dict(found["workload"])
        workload.pop("ycsb_version", None)
        implied: Data = {"preloaded": False} if workload.pop("response_version", None) else {}
        if workload.pop("trace_version", None) and workload.get("keys") in ("trace", "trace-mix"):
            implied |= _EXACT_TIMES
        found["workload"] = implied | workload
    return found


def with_dropping_links(data: Mapping[str, Any]) -> Data:
    """The first release called the fault ``dropping-link`` ``lossy-link``."""

    def renamed(value: Any) -> Any:
        if isinstance(value, list):
            return [*map(renamed, value)]
        if isinstance(value, dict):
            return {key: renamed(inner) for key, inner in value.items()}
        return value.replace("lossy-link", "dropping-link") if isinstance(value, str) else value

    return {key: renamed(value) if key in ("faults", "background", "nemesis") else value for key, value in data.items()}
