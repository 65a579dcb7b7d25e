"""Executes a lab's tasks on this machine. Results depend neither on the number of workers nor on their order."""

import sys
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from queue import SimpleQueue
from typing import Any, Protocol

from consensus_bench.lab.cpu_limit import pool_size
from consensus_bench.lab.pool import open_pool
from consensus_bench.lab.store import Store
from consensus_bench.measure.run import Stopped


@dataclass(eq=False, slots=True)
class Call:
    """The call ``work(store, task)``."""

    work: Callable[[Store, Any], Any]
    task: Any
    result: Any = None
    is_started: bool = False
    is_finished: bool = False


class Workers(Protocol):
    """Where a lab's calls execute. Whatever they simulate ends up in the store."""

    def processes(self, tasks: int) -> int:
        """Return how many of that many ``tasks`` would execute at once."""
        ...

    def start(self, store: Store, calls: Sequence[Call]) -> None:
        """Queue ``calls`` in their order, and mark them as started. The lab executes those that stay unmarked."""
        ...

    def finish_one(self, store: Store) -> Call:
        """Return the next call to finish, with its result."""
        ...

    def stop(self) -> None:
        """Cancel the unfinished calls."""
        ...


class Processes:
    """Up to ``jobs`` worker processes, or one per core. A single job needs none, unless calls must run ``apart``."""

    def __init__(self, jobs: int = 0, *, apart: bool = False) -> None:
        self._jobs = jobs
        self._apart = apart
        self._pool = ExitStack()
        self._submit: Callable[[list[tuple[Any, ...]]], list[Future[Any]]]
        self._pending: dict[Future[Any], Call] = {}
        self._done: SimpleQueue[Future[Any]] = SimpleQueue()

    def processes(self, tasks: int) -> int:
        return pool_size(self._jobs, tasks)

    def start(self, store: Store, calls: Sequence[Call]) -> None:
        tasks = [(call.work, store, call.task) for call in calls]
        if not (tasks and (self._pending or self._apart or self.processes(len(tasks)) > 1)):
            return

        with self._stopping_on_error():
            if not self._pending:
                self._submit, _ = self._pool.enter_context(open_pool(_work, tasks, self.processes(sys.maxsize)))
            for future, call in zip(self._submit(tasks), calls, strict=True):
                call.is_started = True
                self._pending[future] = call
                future.add_done_callback(self._done.put)

    def finish_one(self, store: Store) -> Call:
        with self._stopping_on_error():
            future = self._done.get()
            call = self._pending.pop(future)
            call.result = future.result()
        if not self._pending:
            self.stop()
        return call

    def stop(self) -> None:
        self._pending.clear()
        self._done = SimpleQueue()
        self._pool.close()

    @contextmanager
    def _stopping_on_error(self) -> Iterator[None]:
        """Leave the pool with the error, which it explains if a worker has died."""
        try:
            yield
        except BaseException:
            with self._pool.pop_all():
                self.stop()
                raise


def _work(work: Callable[[Store, Any], Any], store: Store, task: Any) -> Any:
    with suppress(Stopped):
        return work(store, task)
