"""Fault definitions and fault injection (docs/reference/faults.md)."""

from consensus_bench.simulation.faults.kinds import AnyFault as AnyFault
from consensus_bench.simulation.faults.kinds import Fault as Fault
from consensus_bench.simulation.faults.nemesis import Nemesis as Nemesis
