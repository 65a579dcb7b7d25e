"""Varies a parameter of a study's faults, as in ``--fault slow-link:leader@0 --vary fault.delay_ms=0:40:10``."""

from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError, did_you_mean
from consensus_bench.scenario.failover import Failover
from consensus_bench.simulation.faults.kinds import TIMES, Fault
from consensus_bench.simulation.faults.parsing import fault_line, parse_fault, parse_faults

_PREFIX: Final = "fault."


def fault_keys(varied: Iterable[str]) -> list[str]:
    """Select the ``varied`` settings that are parameters of a fault."""
    return [key for key in varied if key.startswith(_PREFIX)]


def fields_by_key(fault: Fault) -> dict[str, str]:
    """Return the fields of ``fault`` by their keys in ``--vary``. That of a time ends in its unit."""
    return {f"{_PREFIX}{name}{'_ms' if name in TIMES else ''}": name for name in fault.__struct_fields__}


def given_faults(data: Mapping[str, Any], *, is_trial: bool) -> tuple[Fault, ...]:
    """Return the faults of the scenario ``data``, before any parameter is varied."""
    return parse_faults(data.get("faults", Failover().faults if is_trial else ()))


def varied_faults(data: Mapping[str, Any], point: Mapping[str, Any], *, is_trial: bool) -> list[str]:
    """Set the parameters of ``point`` in each fault that has them.

    A fault that then does nothing is left out, which gives a curve its baseline. A failover trial needs its fault.
    """
    faults = given_faults(data, is_trial=is_trial)
    known = dict.fromkeys(key for fault in faults for key in fields_by_key(fault))
    for key in fault_keys(point):
        if not faults and point.keys().isdisjoint(("fault", "faults")):
            raise ConfigError(f"vary {key}: needs a fault, as in --fault slow-link:leader@0")
        if faults and key not in known:
            hint = did_you_mean(key, [f"{key}_ms"]) if f"{key}_ms" in known else f": choose from {', '.join(known)}"
            raise ConfigError(f"vary {key}: the fault has no such parameter{hint}")

    changed = [_with_parameters(fault, point) for fault in faults]
    return [fault_line(fault) for fault in changed if is_trial or not _is_switched_off(fault, point)]


def _with_parameters(fault: Fault, point: Mapping[str, Any]) -> Fault:
    table = msgspec.to_builtins(fault)
    for key, name in fields_by_key(fault).items():
        if key in point:
            table[name] = f"{point[key]} ms" if name in TIMES else point[key]
    return parse_fault(table)


def _is_switched_off(fault: Fault, point: Mapping[str, Any]) -> bool:
    """Whether a varied value leaves ``fault`` without an effect. A fixed value that does so is an error."""
    varied = {name for key, name in fields_by_key(fault).items() if key in point}
    values = msgspec.structs.asdict(fault)
    values |= {name: fault.time_ns(name) for name in TIMES if values.get(name)}
    if varied & {"factor", "delay"} and values.get("factor") == 1 and not values.get("delay"):
        return True
    return any(values[name] == 0 for name in varied & {"rate", "ppm", "offset", "duration"})
