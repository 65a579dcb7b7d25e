"""Records which lengths a command chose itself, so that it can choose again if a saved scenario gets other settings.

The table ``chosen`` repeats their values. A value that differs from it was edited, and counts as given. Client sites
that merely follow the replicas are treated in the same way.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from msgspec import to_builtins
from msgspec.structs import replace

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.config.scenario import Scenario
from consensus_bench.experiments.metrics.latency import NS_PER_S
from consensus_bench.simulation.faults import Fault
from consensus_bench.simulation.faults.parsing import parse_faults

CHOSEN: Final = "chosen"
_KEYS: Final = {
    "compare": ("duration", "warmup", "conflict_duration", "client_sites"),
    "failover": ("duration", "warmup", "at", "settle", "client_sites"),
    "throughput": ("client_sites",),
}


def chosen_values(scenario: Scenario, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the lengths and client sites of ``scenario`` that are not among the ``given`` settings."""
    chosen = {key: getattr(scenario, key) for key in _KEYS.get(scenario.command, ()) if key not in given}
    if "at" in chosen and any(_starts_at(fault, chosen["at"]) for fault in parse_faults(given.get("faults", ()))):
        del chosen["at"]  # that fault's own start would later pass for a chosen one
    return scenario.chosen | chosen


def with_chosen(scenario: Scenario) -> dict[str, Any]:
    """Return the data to save for a resolved ``scenario``."""
    data = scenario.identity()
    chosen = dict(scenario.chosen)
    if chosen.get("client_sites") == ():  # they were recorded before they were resolved
        chosen["client_sites"] = data["client_sites"]
    return {**data, CHOSEN: chosen}


def without_chosen(data: Mapping[str, Any]) -> dict[str, Any]:
    """Remove the chosen values from a scenario's ``data``, and the chosen start from its faults."""
    kept = dict(data)
    chosen = kept.pop(CHOSEN, {})
    if not isinstance(chosen, Mapping):
        raise ConfigError(f"{CHOSEN} = {chosen!r}: expected a table")

    if "at" in chosen and "faults" in kept:
        faults = parse_faults(kept["faults"])
        untimed = [replace(fault, at="") if _starts_at(fault, chosen["at"]) else fault for fault in faults]
        kept["faults"] = to_builtins(untimed)
    return {key: value for key, value in kept.items() if (key, value) not in chosen.items()}


def _starts_at(fault: Fault, seconds: object) -> bool:
    return fault.time_ns("at") / NS_PER_S == seconds
