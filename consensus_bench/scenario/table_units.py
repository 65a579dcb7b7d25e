"""Converts the entries of a scenario's tables to their own units, so that what is saved has plain numbers."""

from collections.abc import Mapping
from typing import Any, Final

from consensus_bench.contract.quantities import FRACTION, OPS, PERCENT, Unit, option_in_its_unit, unit_in_name

_WORKLOAD_UNITS: Final = {"rate": OPS, "conflict": PERCENT, "locality": PERCENT, "reads": FRACTION, "swaps": FRACTION}
"""Those that a key's name does not state."""


def workload_unit(key: str) -> Unit | None:
    """Return the unit of a workload's ``key``."""
    return _WORKLOAD_UNITS.get(key) or unit_in_name(key)


def workload_in_units(table: Mapping[str, Any]) -> dict[str, Any]:
    """Convert the table ``workload``."""
    found = dict(table)
    for key, value in table.items():
        if unit := workload_unit(key):
            found[key] = unit.converted(f"workload.{key}", value)
    return found


def options_in_units(table: Mapping[str, Any]) -> dict[str, Any]:
    """Convert options, which may be grouped by protocol and by site."""
    return {
        key: options_in_units(value) if isinstance(value, Mapping) else option_in_its_unit(key, value)
        for key, value in table.items()
    }
