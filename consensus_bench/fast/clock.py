"""The clock of the compiled engine: SimPy's event order on a calendar queue written in C (queue.h).

This module can be imported only when the compiled engine is active.
"""

from typing import Any, Final

import simpy

from consensus_bench.fast.queue import Queue, first_ns, pop, push
from consensus_bench.simulation.clock import Clock
from consensus_bench.simulation.events import NORMAL, Alarm

RANK_BITS: Final = 60
"""Simultaneous events are ordered by an integer rank: a sequence number in the low 60 bits, the priority above."""


class _Timeout:
    """A lightweight event with the attributes that a waiting ``simpy.Process`` reads."""

    def __init__(self, callback: Any) -> None:
        self.callback = callback
        self.callbacks: list[Any] = []
        self._ok = True
        self._value: Any = None


def _expire(timeout: _Timeout) -> None:
    for resume in timeout.callbacks:
        resume(timeout)


class CompiledClock(Clock):
    """Dispatches lightweight events itself, and passes SimPy's events to ``Environment.step`` one at a time."""

    def __init__(self) -> None:
        super().__init__()
        self._now_ns = 0
        self._sequence = 0
        self._events = Queue()
        self._running = False
        self._simpy_callback = self._step_simpy

    @property
    def now(self) -> int:
        return self._now_ns

    def push(self, at_ns: int, event: Any) -> None:
        self._sequence += 1
        push(self._events, (at_ns, self._sequence, event))

    def at(self, at_ns: int) -> Any:
        timeout = _Timeout(_expire)
        self.push(at_ns, timeout)
        return timeout

    def _insert(self, event: Any, priority: int, delay_ns: int) -> None:
        if isinstance(event, simpy.Event):
            event = Alarm(self._simpy_callback, event)
        self._sequence += 1
        push(self._events, (self._now_ns + delay_ns, self._sequence + (priority - NORMAL << RANK_BITS), event))

    def _step_simpy(self, alarm: Alarm) -> None:
        self._queue.append((self._now_ns, simpy.events.NORMAL, 0, alarm.what))
        simpy.Environment.step(self)

    def peek(self) -> Any:
        if not len(self._events):
            return simpy.core.Infinity
        return first_ns(self._events)

    def run(self, until: Any = None) -> Any:
        self._running = True
        try:
            return simpy.Environment.run(self, until)
        finally:
            self._running = False

    def step(self) -> None:
        """Process the next event.

        When called by ``run``, keep processing events here, because the loop in SimPy's ``run`` is not compiled.
        """
        events = self._events
        repeat = self._running
        self._running = False
        while len(events):
            self._now_ns, _, event = pop(events)
            callback = event.callback
            callback(event)
            if not repeat:
                return
        raise simpy.core.EmptySchedule

    def clear(self) -> None:
        super().clear()
        self._events.clear()
