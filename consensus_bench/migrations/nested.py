"""Reads the nested tables of a stored scenario. A malformed value is passed over, for its parser to report."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, TypeAlias

Data: TypeAlias = dict[str, Any]


def setting_tables(data: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return ``data`` and, in a study, the tables of its varied settings."""
    tables = [data, data.get("vary"), *(points if isinstance(points := data.get("points"), list) else ())]
    return [table for table in tables if isinstance(table, Mapping)]


def in_varied_tables(data: Mapping[str, Any], step: Callable[[Mapping[str, Any]], Data]) -> Data:
    """Apply ``step`` to a study's ``vary``, and to each of its ``points``."""
    found = dict(data)
    if isinstance(found.get("vary"), Mapping):
        found["vary"] = step(found["vary"])
    if isinstance(found.get("points"), list):
        found["points"] = [step(point) if isinstance(point, Mapping) else point for point in found["points"]]
    return found


def dotted(table: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the values of nested tables under keys such as ``profile.fsync_ms``."""
    for key, value in table.items():
        if isinstance(value, Mapping):
            yield from dotted(value, f"{prefix}{key}.")
        else:
            yield f"{prefix}{key}", value


def varied(data: Mapping[str, Any]) -> dict[str, list[Any]]:
    """Return the values of each key that a study varies."""
    found: dict[str, list[Any]] = {}
    for table in setting_tables(data)[1:]:
        for key, given in dotted(table):
            if isinstance(given, str):
                given = [word.strip() for word in given.split(";" if ";" in given else ",")]
            name = key if "." in key else key.replace("-", "_")
            found.setdefault(name, []).extend(given if isinstance(given, list) else [given])
    return found


def workload_of(data: Mapping[str, Any]) -> Data | None:
    """Return the table ``workload``, which may be absent or only a name."""
    given = data.get("workload", {})
    if isinstance(given, str):
        return {"preset": given}
    return dict(given) if isinstance(given, Mapping) else None


def needs_topology(data: Mapping[str, Any]) -> bool:
    """Whether a scenario neither names nor varies a matrix. Elections without sites need none."""
    given = {key for table in setting_tables(data) for key, value in table.items() if value not in (None, [], ())}
    return "topology" not in given and (data.get("kind") != "elections" or "sites" in given)
