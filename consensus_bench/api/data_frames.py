"""Converts the tables and shares that a notebook holds to the values that a scenario file can state."""

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from consensus_bench.contract.errors import ConfigError
from consensus_bench.files.reading import hold
from consensus_bench.inputs.file_names import file_name
from consensus_bench.inputs.latency.frames import csv_bytes, is_table
from consensus_bench.inputs.latency.loading import load_topology
from consensus_bench.scenario.fields import Flags
from consensus_bench.scenario.flag_values import listed
from consensus_bench.scenario.input_names import frame_file
from consensus_bench.topology import Topology
from consensus_bench.topology.matrix import ZONE_RTT_MS

_TABLES: Final = ("topology", "workload", "preset", "prices")
_SHARES: Final = ("client_sites", "users")
_COUNT: Final = re.compile(r"\s*[:*]\s*\d\d?$")  # as in "elm:3"; a port has more digits, and stays in the name


def with_held_inputs(keywords: Mapping[str, Any], *, shares: bool = True) -> Mapping[str, Any]:
    """Replace each table by the name of a copy in memory and, with ``shares``, each dict of shares by its list."""
    if isinstance(keywords, Flags):
        return keywords
    inputs = _Inputs(keywords.get("sites"), shares)
    found = {key: inputs.value(key, value, key) for key, value in keywords.items()}
    if isinstance(found.get("vary"), Mapping):
        found["vary"] = {key: inputs.varied(key, values) for key, values in found["vary"].items()}
    if isinstance(found.get("points"), list | tuple) and all(isinstance(each, Mapping) for each in found["points"]):
        found["points"] = [{key: inputs.value(key, value) for key, value in each.items()} for each in found["points"]]
    return found


class _Inputs:
    """Converts the values of one call. It numbers each setting's tables that have no label."""

    def __init__(self, sites: Any, shares: bool) -> None:
        self._sites = () if sites is None else sites
        self._share_keys = _SHARES if shares else ()
        self._numbers: dict[str, dict[bytes, int]] = {}

    def varied(self, key: str, values: Any) -> Any:
        """Convert a study's values. A dict gives its tables their labels."""
        if key in _TABLES and isinstance(values, Mapping) and any(map(is_table, values.values())):
            return [self.value(key, value, str(label)) for label, value in values.items()]
        if isinstance(values, list | tuple):
            return [self.value(key, value) for value in values]
        return [self.value(key, values)] if key in _TABLES and is_table(values) else values

    def value(self, key: str, value: Any, label: str = "") -> Any:
        if key in self._share_keys and hasattr(value, "items") and not is_table(value):  # a mapping or a pandas Series
            return [f"{site}={share}" for site, share in value.items()]
        if key == "workload" and isinstance(value, Mapping) and "preset" in value:
            return {**value, "preset": self.value(key, value["preset"], label)}
        if key not in _TABLES or not is_table(value):
            return value

        if isinstance(value, Topology):
            if value.zone_rtt_ms != ZONE_RTT_MS:
                raise ConfigError(f"{key}: load it without zone_rtt_ms, and give zone_rtt to this call")
            if label in ("", key) and _is_as_in_its_file(value):
                return value.path
        content = csv_bytes(value, self._site_names(value) if key == "topology" else (), key)
        if label:
            return _held(label, content)
        numbers = self._numbers.setdefault(key, {})
        return _held(f"table {numbers.setdefault(content, len(numbers) + 1)}", content)

    def _site_names(self, table: Any) -> list[str]:
        """The sites without their counts, unless only the full names fit ``table``, as "rack:1" and "rack:2" may."""
        entries = listed(self._sites) if isinstance(self._sites, str) else self._sites
        names = [*dict.fromkeys(map(str, entries))]
        regions = [*dict.fromkeys(_COUNT.sub("", name) for name in names)]
        fits_only_names = len(regions) < len(names) and getattr(table, "shape", ()) == (len(names), len(names))
        return names if fits_only_names else regions


def _is_as_in_its_file(topology: Topology) -> bool:
    with suppress(ConfigError):  # it has no file, or one that needs other overrides
        return csv_bytes(load_topology(topology.path)) == csv_bytes(topology)
    return False


def _held(label: str, content: bytes) -> str:
    if file_name(label, keep=" .()+%") != label:
        raise ConfigError(f"table label '{label}': use letters, digits, spaces and . _ - + ( ) %")
    file = frame_file(label, content)
    hold(file, content)
    return file.as_posix()
