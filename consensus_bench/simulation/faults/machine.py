"""A machine that supports pauses, CPU slowdowns and clock faults."""

from collections.abc import Callable
from random import Random
from typing import Any

from consensus_bench.contract import Command, Replica
from consensus_bench.simulation.events import Alarm, Delivery, Incarnation, Response
from consensus_bench.simulation.faults.disk import NEVER_NS, FaultyDisk
from consensus_bench.simulation.hardware import LocalClock
from consensus_bench.simulation.hot_path import SimulatorContext
from consensus_bench.simulation.machine import Machine
from consensus_bench.simulation.world_state import WorldState


class FaultyMachine(Machine):
    """A ``Machine`` for runs with faults. Its disk stores the written data, so that the replica can restart."""

    __slots__ = (
        "_at_last_change",
        "_extra_ns",
        "_factor",
        "_lost_ns",
        "booted_ns",
        "clock",
        "inbox",
        "outbox",
        "paused",
        "pauses",
        "refuses",
        "slowdowns",
        "undelivered_admin_ns",
    )  # fmt: skip
    disk: FaultyDisk

    def __init__(self, world: WorldState, me: int, replica: Replica, disk: FaultyDisk, timer_stream: Random) -> None:
        self.clock = LocalClock()
        self.booted_ns = 0
        self.refuses = False
        """Whether the process is down while its host refuses connections."""

        self.paused = False
        self.pauses: list[tuple[int, int]] = []
        """(start, end) of each pause in ns. An ongoing pause ends at ``NEVER_NS``."""
        self.inbox: list[tuple[Callable[[Any], None], Any]] = []
        """(callback, event) for the messages, timers and admin commands that arrived during the pause, in order."""
        self.undelivered_admin_ns: set[int] = set()
        """The send times of admin commands that wait for a pause to end, or were lost in a crash during it."""
        self.outbox: list[tuple[Callable[[Any, int], None], Any]] = []
        """(callback, event) for the outgoing messages that would have arrived by now if the process were not paused."""

        self.slowdowns: list[tuple[float, int]] = []
        """(factor, additional ns per received message) of each active slow-cpu fault."""
        self._factor = 1.0  # with _extra_ns, the combined effect of all slowdowns
        self._extra_ns = 0
        self._at_last_change = (0, 0)  # CPU time and messages received when the slowdowns last changed
        self._lost_ns = 0  # extra CPU time that slowdowns had caused by then

        super().__init__(world, me, replica, disk, timer_stream)

    def new_context(self) -> SimulatorContext:
        return SimulatorContext(self, self.clock)

    # The process.

    def crash(self) -> None:
        was_paused = self.paused
        self._end_pause(self.world.env.now)
        self.inbox.clear()
        self.outbox.clear()
        super().crash()
        if was_paused:  # no message has left since the pause began
            self.incarnation.died_ns = self.pauses[-1][0]
        for link in (*self.links, *self.response_links):
            link.reconnect()

    def restart(self, replica: Replica) -> None:
        self.booted_ns = self.world.env.now
        self.refuses = False
        super().restart(replica)

    def close(self) -> None:
        super().close()
        self.inbox.clear()
        self.outbox.clear()

    @property
    def request_callback(self) -> Callable[[Any], None]:
        return self._on_request

    def _on_request(self, event: Delivery) -> None:
        if self.refuses:
            self.refuse(event.message)
        else:
            self.context.request(event)

    def refuse(self, command: Command) -> None:
        """Tell the client of ``command`` that its connection is closed. The host does so, not the crashed process."""
        link = self.response_links[command.client // self.world.sessions_per_client]
        now = self.world.env.now
        arrive = link.unsynced.arrival_ns(now)
        event = Response(link.callback, Incarnation(self.me), now, arrive, command, None, now, now, refused=True)
        self.world.env.push(arrive, event)

    def pause(self) -> None:
        """Suspend the process."""
        self.paused = True
        self.pauses.append((self.world.env.now, NEVER_NS))

    def is_paused(self) -> bool:
        return self.paused

    def resume(self) -> None:
        """Resume the process: release its outgoing messages, then handle its inbox in order."""
        now = self.world.env.now
        began = self.pauses[-1][0]
        self._end_pause(now)
        outbox = self.outbox
        self.outbox = []
        for leave_late, event in outbox:
            leave_late(event, now - began)
        inbox = self.inbox
        self.inbox = []
        for callback, event in inbox:
            if not isinstance(event, Alarm):
                event.arrive_ns = now
            callback(event)

    def _end_pause(self, now: int) -> None:
        if self.paused:
            self.paused = False
            self.pauses[-1] = (self.pauses[-1][0], now)

    def pause_delay_ns(self, leave_ns: int) -> int | None:
        """Return how long a pause delays a message due to leave at ``leave_ns``, or None if it is still held."""
        for began, ended in reversed(self.pauses):
            if leave_ns >= ended:
                break
            if leave_ns > began:
                return None if ended == NEVER_NS else ended - began
        return 0

    @property
    def admin_callback(self) -> Callable[[Any], None]:
        return self._on_admin_command

    def _on_admin_command(self, event: Any) -> None:
        if self.paused:
            self.undelivered_admin_ns.add(event.leave_ns)
            self.inbox.append((self._on_admin_command, event))
        else:
            self.undelivered_admin_ns.discard(event.leave_ns)
            deliver = self.deliver_callback  # mypyc would compile a direct call as a call of the property's getter
            deliver(event)

    def _on_alarm(self, event: Alarm) -> None:
        if self.paused:
            self.inbox.append((super()._on_alarm, event))
        else:
            super()._on_alarm(event)

    # The CPU.

    def set_costs(self) -> None:
        """Recompute the CPU costs from the active slowdowns, and have the context reload all costs and limits."""
        self._lost_ns = self.lost_ns()
        self._at_last_change = (self.cpu_ns(), self.counters().received)

        self._factor = 1.0
        self._extra_ns = 0
        for factor, extra_ns in self.slowdowns:
            self._factor *= factor
            self._extra_ns = round(self._extra_ns * factor) + extra_ns

        self.set_cpu_costs(self.world.profile_of(self.me).scaled(self._factor))
        self.receive_ns += self._extra_ns
        self.context.take_costs()

    def work(self) -> tuple[int, int, int]:
        """Return the numbers of messages received, messages sent and commands executed."""
        counters = self.counters()
        return counters.received, counters.sent, counters.executed

    def lost_ns(self) -> int:
        """Return the extra CPU time caused by slowdowns so far."""
        cpu_ns = self.cpu_ns() - self._at_last_change[0]
        received = self.counters().received - self._at_last_change[1]
        return self._lost_ns + cpu_ns - round((cpu_ns - received * self._extra_ns) / self._factor)
