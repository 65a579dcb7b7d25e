"""Verifies each group on its own, with its full log order."""

from collections.abc import Callable, Iterable
from itertools import chain

import msgspec

from consensus_bench.contract import Command, PropertyViolated
from consensus_bench.simulation.clock import Clock
from consensus_bench.simulation.durable_verifier import DurableVerifier
from consensus_bench.simulation.groups.layout import Layout
from consensus_bench.verification import Check
from consensus_bench.verification.online import CONVERGENCE


def in_group(group: int, violation: PropertyViolated) -> PropertyViolated:
    """Return ``violation`` with the group in its text."""
    return PropertyViolated(violation.name, f"group {group}: " + violation.explanation, violation.position)


class GroupVerifier(DurableVerifier):
    """One verifier per group in ``parts``, behind the interface that a run uses for a whole cluster.

    Their replica numbers are those of the machines. ``as_issued`` converts a chosen command to its client's numbering.
    """

    __slots__ = ("_as_issued", "_members", "parts")

    def __init__(self, layout: Layout, clock: Clock, crashes: bool, as_issued: Callable[[Command], Command]) -> None:
        super().__init__(layout.machines, "log", clock, crashes)
        self._as_issued = as_issued
        self._members = layout.members
        self.parts = [DurableVerifier(layout.machines, "log", clock, crashes) for _ in range(layout.count)]
        for part in self.parts:
            part.disks = self.disks

    def _in_each(self, step: Callable[[DurableVerifier], None]) -> None:
        for group, part in enumerate(self.parts):
            try:
                step(part)
            except PropertyViolated as violation:
                raise in_group(group, violation) from None

    def crashed(self, replica: int) -> None:
        self._in_each(lambda part: part.crashed(replica))

    def restarted(self, replica: int) -> None:
        self._in_each(lambda part: part.restarted(replica))

    def check_durable(self) -> None:
        self._in_each(DurableVerifier.check_durable)

    def check_remaining(self) -> None:
        self._in_each(DurableVerifier.check_remaining)

    def commits(self, replica: int) -> int:
        return sum(part.commits(replica) for part in self.parts)

    def executions(self, replica: int) -> int:
        return sum(part.executions(replica) for part in self.parts)

    def progress(self) -> list[int]:
        """Return each machine's executions, counting it as up to date in the groups to which it does not belong."""
        totals = [0] * len(self.disks)
        for part, members in zip(self.parts, self._members, strict=True):
            counts = {machine: part.executions(machine) for machine in members}
            most = max(counts.values())
            totals = [total + counts.get(machine, most) for machine, total in enumerate(totals)]
        return totals

    def chosen(self) -> Iterable[Command]:
        return map(self._as_issued, chain.from_iterable(part.chosen() for part in self.parts))

    def finish(self, settled: bool = False) -> list[Check]:
        by_property = zip(*(part.finish() for part in self.parts), strict=True)
        checks = [msgspec.structs.replace(each[0], checked=sum(c.checked for c in each)) for each in by_property]
        return [*checks, self._check_convergence()] if settled else checks

    def _check_convergence(self) -> Check:
        executed = sum(map(self.executions, self.disks))
        for group, (part, members) in enumerate(zip(self.parts, self._members, strict=True)):
            counts = {machine: part.executions(machine) for machine in members}
            if len(set(counts.values())) > 1:
                return Check(CONVERGENCE, "violated", executed, f"group {group}: executed by replica: {counts}")
        return Check(CONVERGENCE, "holds", executed, "the members of each group executed the same number of commands")
