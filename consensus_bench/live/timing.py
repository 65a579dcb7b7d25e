"""An event loop with precise timers, and a queue that adds a link's delay."""

import asyncio
import select
import selectors
from collections import deque
from collections.abc import Callable, Coroutine
from time import monotonic_ns
from typing import Any, Final, NamedTuple

MAX_QUEUE_BYTES: Final = 64 << 20
POLL_S: Final = 0.01
_ENTRY_BYTES: Final = 256
"""Approximate memory overhead of a queued item."""
_FD_SETSIZE: Final = 1024


class _PreciseSelector(selectors.DefaultSelector):
    """A selector with microsecond timeouts.

    epoll rounds timeouts up to a millisecond, which would add latency at every hop, so this blocks in select() instead.
    """

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout and self.fileno() < _FD_SETSIZE:
            return super().select(0) if select.select([self.fileno()], [], [], timeout)[0] else []
        return super().select(timeout)


class Tasks:
    """Runs an event loop in which an exception in any background task or callback ends the main task."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[None]] = set()

    def run(self, main: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Run ``main`` to its end or to the first exception, then cancel all other tasks."""
        with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(_PreciseSelector())) as runner:
            runner.run(self._supervise(main))

    async def _supervise(self, main: Callable[[], Coroutine[Any, Any, None]]) -> None:
        loop = asyncio.get_running_loop()
        self._outcome: asyncio.Future[None] = loop.create_future()
        loop.set_exception_handler(lambda _, context: self._fail(context.get("exception")))
        self.spawn(main()).add_done_callback(self._finish)
        await self._outcome

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start a background task."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._reap)
        if self._outcome.done():
            task.cancel()
        return task

    def _reap(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            self._fail(task.exception())

    def _fail(self, error: BaseException | None) -> None:
        if error is not None and not self._outcome.done():
            self._outcome.set_exception(error)

    def _finish(self, _main: asyncio.Task[None]) -> None:
        if not self._outcome.done():
            self._outcome.set_result(None)


async def until(condition: Callable[[], object]) -> None:
    """Poll until ``condition()`` is true."""
    while not condition():
        await asyncio.sleep(POLL_S)


class Clock:
    """Nanoseconds since the start of the run. All processes of a host share the monotonic clock."""

    def __init__(self) -> None:
        self.epoch_ns = monotonic_ns()

    def now(self) -> int:
        return monotonic_ns() - self.epoch_ns

    async def sleep_until(self, time_ns: int) -> None:
        await asyncio.sleep((time_ns - self.now()) / 1e9)


class Delays(NamedTuple):
    """A link's one-way delay over time: each value holds for ``period_ns``, and the sequence repeats."""

    values_ns: tuple[int, ...]
    period_ns: int


class DelayLine:
    """Passes items to ``deliver`` in FIFO order, each after the link's delay."""

    def __init__(self, clock: Clock, delays: Delays, deliver: Callable[[Any], None]) -> None:
        self._clock = clock
        self._delays = delays
        self._deliver = deliver
        self._loop = asyncio.get_running_loop()
        self._queue: deque[tuple[int, Any, int]] = deque()
        self._bytes = 0
        self.is_blocked: Callable[[], bool] = lambda: False
        """While this returns true, items stay queued."""

    def is_empty(self) -> bool:
        return not self._queue

    def has_room(self) -> bool:
        """Return whether the queue is below its size limit. While it is full, producers stop reading their socket."""
        return self._bytes + len(self._queue) * _ENTRY_BYTES < MAX_QUEUE_BYTES

    def put(self, item: Any, sent_ns: int, size: int = 0) -> None:
        """Queue ``item``. The delay counts from ``sent_ns``, so it includes the time already spent on loopback."""
        values, period = self._delays
        due_ns = self._clock.epoch_ns + sent_ns + values[sent_ns // period % len(values)]
        self._queue.append((due_ns, item, size))
        self._bytes += size
        if len(self._queue) == 1:
            self._drain()

    def _drain(self) -> None:
        while self._queue:
            due_ns, item, size = self._queue[0]
            if due_ns > monotonic_ns():
                self._loop.call_at(due_ns / 1e9, self._drain)
                return
            if self.is_blocked():
                self._loop.call_later(POLL_S, self._drain)
                return
            self._deliver(item)
            self._queue.popleft()
            self._bytes -= size
