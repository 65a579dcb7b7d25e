"""The SimPy environment of a run. Time is an integer number of nanoseconds.

The event queue, ``step`` and ``run`` are SimPy's own. The compiled engine replaces them in a subclass (fast/clock.py).
"""

from collections import Counter
from collections.abc import Callable, Generator
from heapq import heappush
from importlib import import_module
from typing import Any, Final, TypeAlias

import simpy

from consensus_bench.fast.loader import engine_name
from consensus_bench.simulation.events import NORMAL, URGENT, Alarm

FOREVER_NS: Final = 1 << 60
"""Stands for an infinite delay (37 years)."""
MAX_EVENTS_PER_MS: Final = 100_000
"""User processes that schedule more events than this in one simulated millisecond are taken to be in a busy loop."""
_TINY_NS: Final = 1000
_TINY_SHARE: Final = 0.1
"""Timeouts that are drawn at random may be tiny by chance, but not this often."""
_UNITS_HINT: Final = "time is in nanoseconds, so use sim.seconds() or sim.milliseconds()"

ProcessGenerator: TypeAlias = Generator[simpy.Event, Any, Any]

_enqueue: Final[Callable[..., None]] = simpy.Environment.schedule


def whole_ns(delay: Any) -> int:
    """Round a delay to nanoseconds. Raises ``ValueError`` if it is negative, or positive but rounds to zero."""
    if not delay >= 0:
        raise ValueError(f"a delay must be zero or positive, not {delay} ns")
    rounded = int(round(min(delay, FOREVER_NS), 0))
    if delay and not rounded:
        raise ValueError(f"a delay of {delay} ns rounds to zero; {_UNITS_HINT}")
    return rounded


class Clock(simpy.Environment):
    """An environment with integer time that also accepts the lightweight events of events.py."""

    def __init__(self) -> None:
        super().__init__()
        self._spawned: set[Any] = set()
        self._counted_ms = 0
        self._user_events = 0
        self._user_timeouts: Counter[str] = Counter()
        self._tiny_timeouts: Counter[str] = Counter()

    @property
    def now(self) -> int:
        """The simulated time in nanoseconds."""
        return self._now  # type: ignore[return-value]

    def push(self, at_ns: int, event: Any) -> None:
        """Schedule a lightweight event at an absolute time. Every message takes this path."""
        event.callbacks = (event.callback,)
        heappush(self._queue, (at_ns, NORMAL, next(self._eid), event))  # type: ignore[misc]

    def schedule(self, event: Any, priority: int = NORMAL, delay: Any = 0) -> None:
        """Schedule a SimPy event or a lightweight event after ``delay``, rounded to nanoseconds."""
        delay_ns: int = delay if type(delay) is int and delay <= FOREVER_NS else whole_ns(delay)
        if not isinstance(event, simpy.Event):
            event.callbacks = (event.callback,)
        elif event in self._spawned:  # SimPy schedules a process when it terminates
            self._spawned.remove(event)
            priority = URGENT
            if not event.ok:
                self.abort(event.value)
                return
        elif self._active_proc not in (None, event) and self._active_proc not in self._spawned:
            self._count_user_event(delay_ns)
        self._insert(event, priority, delay_ns)

    def _insert(self, event: Any, priority: int, delay_ns: int) -> None:
        _enqueue(self, event, priority, delay_ns)

    def with_tiny_timeouts(self) -> tuple[str, ...]:
        """Name the user processes that wait for under 1 µs, which suggests that they count in another unit."""
        counts = self._tiny_timeouts.items()
        return tuple(name for name, count in counts if count > _TINY_SHARE * self._user_timeouts[name])

    def _count_user_event(self, delay_ns: int) -> None:
        if delay_ns and self._active_proc is not None:
            self._user_timeouts[self._active_proc.name] += 1
            self._tiny_timeouts[self._active_proc.name] += int(delay_ns < _TINY_NS)

        now_ms = self.now // 1_000_000
        self._user_events = self._user_events + 1 if now_ms == self._counted_ms else 1
        self._counted_ms = now_ms
        if self._user_events > MAX_EVENTS_PER_MS:
            raise ValueError(f"busy loop: over {MAX_EVENTS_PER_MS} events in one millisecond; {_UNITS_HINT}")

    def spawn(self, generator: ProcessGenerator) -> simpy.Process:
        """Start one of the simulator's own processes.

        Unlike with ``process``, its termination is handled before other events of the same instant, and ``run`` raises
        its original exception. SimPy would rebuild the exception from ``args``, which fails for ``PropertyViolated``.
        """
        process = self.process(generator)
        self._spawned.add(process)
        return process

    def abort(self, error: Any) -> None:
        """Make ``run`` raise ``error`` once the current event has been processed."""
        self.schedule(Alarm(_raise, error), URGENT - 1)

    def at(self, at_ns: int) -> Any:
        """Return a timeout that fires at the absolute time ``at_ns``.

        Yield it directly. The compiled engine returns a minimal object that does not support ``|`` or ``&``.
        """
        return self.timeout(at_ns - self.now)

    def before(self, at_ns: int) -> simpy.Event:
        """Return an event that fires at ``at_ns``, before all normal-priority events of that instant."""
        event = self.event()
        event._ok = True
        event._value = None
        self.schedule(event, URGENT, at_ns - self.now)
        return event

    def clear(self) -> None:
        """Discard all scheduled events."""
        self._spawned.clear()
        self._queue.clear()


def new_clock() -> Clock:
    """Create the clock of the engine in use."""
    if engine_name() == "simpy":
        return Clock()
    compiled: Clock = import_module("consensus_bench.fast.clock").CompiledClock()
    return compiled


def _raise(alarm: Alarm) -> None:
    raise alarm.what
