"""Tracks each injected fault until its outcome is known."""

from collections.abc import Callable, Hashable

import msgspec

from consensus_bench.simulation.faults.effects import NO_EFFECT, TOOK_EFFECT, Injected
from consensus_bench.simulation.faults.impairments import Impairment
from consensus_bench.simulation.faults.kinds import AdminCommand, Fault
from consensus_bench.simulation.faults.machine import FaultyMachine
from consensus_bench.simulation.faults.parsing import fault_line
from consensus_bench.simulation.faults.replicas import REPLICA_FAULTS


class LogEntry(msgspec.Struct):
    """One occurrence of a fault.

    ``text`` names its target, and the functions in ``undo`` end it. ``hits_at_start`` is the sum of
    ``ReplicaFault.hits`` over the ``affected`` machines when the fault began. A replica fault has had an effect if that
    sum has grown, and a link fault if its ``impairment`` has affected a message.
    """

    start_ns: int
    fault: Fault
    text: str
    undo: list[Callable[[], None]]
    affected: list[FaultyMachine] = []
    impairment: Impairment | None = None
    hits_at_start: int = 0
    end_ns: int = -1
    outcome: str = ""
    keys: list[Hashable] = []
    """The storage keys that the fault corrupted."""
    sites: frozenset[str] = frozenset()
    """The sites that ``text`` names."""

    def current_outcome(self) -> str:
        """Return the outcome so far: ``TOOK_EFFECT``, ``NO_EFFECT`` or the refusal of an admin command."""
        if self.outcome or isinstance(self.fault, AdminCommand):
            return self.outcome or NO_EFFECT  # an admin command has no effect until a replica reports one
        if self.impairment is not None:
            return TOOK_EFFECT if self.impairment.hits else NO_EFFECT
        hits = REPLICA_FAULTS[type(self.fault)].hits
        return TOOK_EFFECT if hits is None or sum(map(hits, self.affected)) > self.hits_at_start else NO_EFFECT

    def report(self, now: int) -> Injected:
        """Return the row for the fault log.

        A fault that is still active is reported as ending ``now``, and a pending admin command as ending at its start.
        """
        fault = self.fault
        last = self.start_ns if isinstance(fault, AdminCommand) else now
        end_ns = self.end_ns if self.end_ns >= 0 else last
        return Injected(self.start_ns, end_ns, fault.kind, self.text, self.current_outcome(), fault_line(fault))
