"""Repeats a membership change at the next leader, as the operator who has requested it would.

Until its new members have caught up, a change exists only in the leader's memory, and a copy of the state can make that
phase last for minutes. Only the latest change is repeated. A refusal without a change of leader is final.
"""

from collections.abc import Callable
from typing import Final

from consensus_bench import contract
from consensus_bench.contract import ns
from consensus_bench.contract.control import LEADERSHIP_CHANGED
from consensus_bench.contract.replica import checked_view
from consensus_bench.simulation.events import NORMAL, Alarm
from consensus_bench.simulation.fault_free_world import FaultFreeWorld
from consensus_bench.simulation.faults.effects import TOOK_EFFECT
from consensus_bench.simulation.faults.log import LogEntry
from consensus_bench.simulation.faults.machine import FaultyMachine

_PATIENCE_TIMEOUTS: Final = 2
"""For how many election timeouts a new leader may refuse, because it has yet to commit or to hear from all members."""


class Operator:
    """Follows the latest membership change. ``complete`` ends its entry in the fault log with an outcome."""

    def __init__(self, world: FaultFreeWorld, complete: Callable[[LogEntry, str], None]) -> None:
        self._world = world
        self._complete = complete
        self._entry: LogEntry | None = None
        self._command = contract.ChangeMembers(())
        self._patient_until_ns = -1

    def requested(self, entry: LogEntry, command: contract.ChangeMembers) -> None:
        """Follow the change of ``entry``, whose ``command`` has just been sent."""
        self._entry = entry
        self._command = command
        self._patient_until_ns = -1

    def elected(self, leader: FaultyMachine) -> None:
        """Repeat an unfinished change at ``leader``."""
        if self._entry is not None and self._entry.end_ns < 0:
            self._entry.affected = [leader]
            timeout_ns = ns(self._world.options.longest_timeout_ms())
            self._patient_until_ns = self._world.env.now + _PATIENCE_TIMEOUTS * timeout_ns
            self._world.send_admin_command(leader.me, self._command)

    def refused(self, entry: LogEntry, machine: FaultyMachine, refusal: str) -> None:
        """End the admin command of ``entry``, unless it is worth repeating."""
        is_followed = entry is self._entry
        if is_followed and refusal == f"refused: {LEADERSHIP_CHANGED}":
            return  # until the next election
        if not is_followed or self._world.env.now > self._patient_until_ns:
            self._complete(entry, refusal)
        elif checked_view(machine.replica).members == (sum(1 << member for member in self._command.members),):
            self._complete(entry, TOOK_EFFECT)  # the former leader had got that far
        else:
            self._world.schedule(Alarm(self._try_again, machine), NORMAL, ns(self._world.options.heartbeat_ms))

    def _try_again(self, alarm: Alarm) -> None:
        """Send the command again, unless it has ended or its receiver no longer leads."""
        entry = self._entry
        machine: FaultyMachine = alarm.what
        if entry is None or entry.end_ns >= 0 or entry.affected != [machine] or self._patient_until_ns < 0:
            return
        if machine.alive and checked_view(machine.replica).leader == machine.me:
            self._world.send_admin_command(machine.me, self._command)
