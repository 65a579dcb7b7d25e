"""The open-loop arrival process of one client site."""

from collections.abc import Callable, Iterator

import simpy

from consensus_bench.simulation.clock import FOREVER_NS, ProcessGenerator
from consensus_bench.simulation.world_state import WorldState


class Arrivals:
    """Calls ``issue`` at each of ``times_ns`` until the load ends. ``begin_ns`` is when the load begins.

    ``set_speed`` changes the load by playing the same sequence of times faster or slower. Poisson arrivals therefore
    remain Poisson, and all protocols still get identical arrivals.
    """

    def __init__(self, world: WorldState, times_ns: Iterator[int], begin_ns: int, issue: Callable[[], None]) -> None:
        self._world = world
        self._issue = issue
        self._speed = 1.0
        self._changed_ns = begin_ns  # when the speed last changed
        self._played_ns = begin_ns  # the position in times_ns at that moment
        self._process = world.env.spawn(self._arrive(times_ns))

    def _arrive(self, times_ns: Iterator[int]) -> ProcessGenerator:
        env = self._world.env
        for time_ns in times_ns:
            while True:
                try:
                    yield env.at(max(env.now, self._due_ns(time_ns)))
                    break
                except simpy.Interrupt:  # the speed has changed
                    continue
            if env.now >= self._world.stop_ns:
                return
            self._issue()

    def _due_ns(self, time_ns: int) -> int:
        if not self._speed:
            return FOREVER_NS
        gap_ns = time_ns - self._played_ns
        return self._changed_ns + (gap_ns if self._speed == 1 else round(min(gap_ns / self._speed, FOREVER_NS)))

    def set_speed(self, speed: float) -> None:
        """Set the arrival rate to ``speed`` times the configured rate."""
        elapsed_ns = max(0, self._world.env.now - self._changed_ns)
        self._changed_ns += elapsed_ns
        self._played_ns += round(elapsed_ns * self._speed)
        self._speed = speed
        if self._process.is_alive:
            self._process.interrupt()
