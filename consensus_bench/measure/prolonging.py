"""Prolongs the load of a trial while a replica catches up. The trial then equals one with that ``duration_s``."""

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from consensus_bench.measure.catch_up import POLL_NS, CatchUpWatcher, has_return
from consensus_bench.measure.giving_up import patience_ns
from consensus_bench.measure.metrics.latency import NS_PER_S
from consensus_bench.measure.run import Run, Stopped
from consensus_bench.simulation.clock import ProcessGenerator
from consensus_bench.simulation.early_end import has_delayed_client
from consensus_bench.simulation.world import World

_MOST_MESSAGES: Final = 10_000_000
"""No run is prolonged beyond this work, which bounds its time and memory."""


class Prolonger:
    """Adds seconds to the fresh ``world`` of ``trial`` while a replica is behind, and until its clients have settled.

    Unless the trial ``waits_for_copy``, a replica that copies the state counts only while clients are delayed.
    """

    def __init__(self, world: World, trial: Run, watcher: CatchUpWatcher, stop: Callable[[], bool]) -> None:
        self._world = world
        self._watcher = watcher
        self._stop = stop
        self._waits_for_copy = trial.waits_for_copy
        self._settle_ns = round((trial.settle_s or 0) * NS_PER_S)
        self.leaves_copy = False
        """Whether the trial ends during a copy, because it does not wait for one."""

        fault = world.settings.faults[0]
        if self._settle_ns and has_return(fault) and not fault.is_endless and world.workload.keys != "trace":
            world.env.spawn(self._prolong())

    def _prolong(self) -> ProcessGenerator:
        world = self._world
        env = world.env
        yield env.at(max(0, world.stop_ns - self._settle_ns))
        behind_ns = None  # when a replica was last seen to catch up
        needed_ns = 0  # the earliest end
        while env.now < world.stop_ns:
            if self._stop():
                raise Stopped
            hopeful = [each for each in self._watcher.prospects if not each.is_hopeless()]
            self.leaves_copy = bool(hopeful) and not self._waits_for_copy and all(each.is_copying() for each in hopeful)
            if hopeful:
                behind_ns = env.now

            if (hopeful and not self.leaves_copy) or self._has_waiting_clients(behind_ns):
                needed_ns = env.now + max(self._settle_ns, 2 * POLL_NS)
            elif self._watcher.prospects and not hopeful:
                needed_ns = 0
            if world.stop_ns <= env.now + POLL_NS and world.stop_ns < needed_ns:
                self._add_second()
            yield env.at(env.now + POLL_NS)

    def _has_waiting_clients(self, behind_ns: int | None) -> bool:
        """If clients needed the replica for a quorum, their backlog only begins to drain once it has caught up."""
        if behind_ns is None or self._world.env.now >= behind_ns + patience_ns(self._world):
            return False
        is_given_up = any(each.is_hopeless() for each in self._watcher.prospects)
        return not is_given_up and has_delayed_client(self._world)

    def _add_second(self) -> None:
        world = self._world
        assert world.injector is not None
        if sum(machine.counters().received for machine in world.machines) < _MOST_MESSAGES:
            world.stop_ns = world.injector.stop_ns = world.stop_ns + NS_PER_S
            world.settings = replace(world.settings, duration_s=world.stop_ns / NS_PER_S)
