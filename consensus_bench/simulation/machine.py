"""The life cycle of a simulated server: start, crash and restart. Message handling is in hot_path.py."""

from collections.abc import Callable, Mapping
from random import Random
from typing import Any

from consensus_bench.contract import Replica
from consensus_bench.simulation.disk import Disk
from consensus_bench.simulation.events import Incarnation
from consensus_bench.simulation.hardware import Hardware
from consensus_bench.simulation.hot_path import ADMIT, Counters, SimulatorContext
from consensus_bench.simulation.world_state import WorldState


class Machine(Hardware):
    """A server that runs successive incarnations of one replica."""

    __slots__ = ("context",)

    def __init__(self, world: WorldState, me: int, replica: Replica, disk: Disk, timer_stream: Random) -> None:
        super().__init__(world, me, disk, timer_stream)
        self.context = self.new_context()
        world.transfers.machines[me] = self
        self._boot(replica, 0, replica.direct_handlers if replica.dispatcher else replica.handlers)

    def _boot(self, replica: Replica, now_ns: int, handlers: Mapping[Any, str]) -> None:
        self.replica = replica
        self.alive = True
        self.handlers.update({kind: getattr(replica, name) for kind, name in handlers.items()})
        self.timers.clear()
        self.results.clear()
        self.context.boot(now_ns)

    @property
    def deliver_callback(self) -> Callable[[Any], None]:
        """The callback that delivers a peer's message to this machine."""
        return self.context.deliver_if_left if self.disk.keep else self.context.deliver

    @property
    def admin_callback(self) -> Callable[[Any], None]:
        """The callback that delivers an admin command to this machine."""
        return self.deliver_callback

    @property
    def own_callback(self) -> Callable[[Any], None]:
        """The callback that delivers a message from this machine to itself."""
        return self.context.deliver_if_left if self.disk.keep else self.context.deliver_own

    @property
    def request_callback(self) -> Callable[[Any], None]:
        """The callback that delivers a client's request to this machine."""
        return self.context.request

    def is_paused(self) -> bool:
        """Return whether the process is suspended."""
        return False

    def counters(self) -> Counters:
        """Return the machine's cumulative counters."""
        return self.context.counters()

    def cpu_ns(self) -> int:
        """Return the total CPU time used so far."""
        return self.context.message_ns + self.context.execution_ns

    def new_context(self) -> SimulatorContext:
        """Create the context that is passed to the replica's handlers."""
        return SimulatorContext(self)

    # Life cycle.

    def start(self) -> None:
        """Start the replica on an empty disk."""
        self.context.enter(self.world.env.now)
        self.replica.on_start(self.context)

    def crash(self) -> None:
        """Discard the replica's volatile state, its writes that are not durable and its messages not yet sent."""
        now = self.world.env.now
        self.world.verifier.crashed(self.me)
        self.alive = False
        self.handlers.clear()
        self.incarnation.died_ns = now
        self.disk.crash(now)

    def restart(self, replica: Replica) -> None:
        """Start a new incarnation that recovers from the disk."""
        now = self.world.env.now
        self.incarnation = Incarnation(self.me)
        self._boot(replica, now, replica.handlers)
        self.world.verifier.restarted(self.me)
        self.context.enter(now)
        self.context.incarnation += 1
        replica.recover(self.context, self.disk.contents())
        self.context.relay()

    def close(self) -> None:
        """Discard the events that wait at this machine, at the end of a run."""
        self.context.drop_queued_requests()

    def fire(self, name: Any) -> None:
        now = self.world.env.now
        self.context.enter(now)
        if name is ADMIT:
            self.context.admit()
        elif self.context.blocked_ns > now and now != self.context.resumed_ns:
            self.context.postpone(name)
        else:
            self.replica.on_timer(self.context, name)
            self.context.relay()
