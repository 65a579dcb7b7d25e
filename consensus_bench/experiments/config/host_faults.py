"""Refuses the faults that the host protocol cannot express (docs/hosts.md)."""

from __future__ import annotations

from consensus_bench.contract import ConfigError, Replica
from consensus_bench.experiments.config.scenario import Scenario
from consensus_bench.simulation.faults.kinds import KINDS, Crash, DiskFault
from consensus_bench.simulation.faults.parsing import fault_line


def check_host_faults(scenario: Scenario, label: str, protocol: type[Replica]) -> None:
    """Raise ``ConfigError`` if ``protocol`` runs in a host and ``scenario`` damages a disk."""
    if not protocol.host_spec:
        return
    damage = [
        fault_line(fault)
        for fault in (*scenario.faults, *getattr(scenario, "background", ()))
        if isinstance(fault, DiskFault) or (isinstance(fault, Crash) and fault.disk == "lose")
    ]
    drawn = scenario.nemesis.kinds if scenario.nemesis else ()
    damage += [kind for kind in drawn if kind in KINDS and issubclass(KINDS[kind], DiskFault)]
    if damage:
        raise ConfigError(f"fault '{damage[0]}': {label} runs in a host, which cannot restart from a damaged disk")
