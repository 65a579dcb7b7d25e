"""The process pool. Workers use the parent's snapshot of user code, leave Ctrl-C to the parent, and exit with it."""

import multiprocessing
import os
import pickle
import signal
import sys
import threading
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from concurrent.futures import Future, ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from contextlib import contextmanager, nullcontext, suppress
from contextvars import ContextVar
from functools import lru_cache
from types import ModuleType
from typing import Any, Final

from consensus_bench.contract import ConfigError
from consensus_bench.contract.user_code import Snapshot, pinned, pinned_snapshots
from consensus_bench.lab.collector import collect_rarely


class WorkerDied(ConfigError):
    """A worker process exited or was killed during a run."""


class _Pool:
    """Up to ``size`` workers, which start on demand. Each gets ``program``, a pickled function and user code, once."""

    def __init__(self, size: int, program: bytes) -> None:
        # Spawn instead of fork: a forked child would inherit held locks and the random state.
        context = multiprocessing.get_context("spawn")
        self.size = size
        self.program = program
        self.stop = context.Event()
        self.executor = ProcessPoolExecutor(size, context, initializer=_init_worker, initargs=(self.stop, program))

    def suits(self, jobs: int, tasks: int) -> bool:
        """Whether it runs as many of ``tasks`` at once as a pool of size ``jobs`` would."""
        return min(self.size, tasks) == min(jobs, tasks)

    def is_intact(self) -> bool:
        """Whether no worker has died, for example for lack of memory while it waited."""
        with suppress(BrokenProcessPool), _sigint_deferred(), _main_module_hidden():
            self.executor.submit(int).result()
            return True
        return False

    def close(self) -> None:
        self.stop.set()
        self.executor.shutdown(wait=True, cancel_futures=True)


_idle_pools: Final[ContextVar[list[_Pool] | None]] = ContextVar("idle_pools", default=None)
"""Inside ``reusing_workers``, a list of at most one pool."""


@contextmanager
def reusing_workers() -> Iterator[None]:
    """Within the block, workers that have finished their tasks wait for the next call of ``submitted``."""
    if _idle_pools.get() is not None:
        yield
        return
    idle: list[_Pool] = []
    token = _idle_pools.set(idle)
    try:
        yield
    finally:
        _idle_pools.reset(token)
        for pool in idle:
            pool.close()


def _take_idle_pool(jobs: int, tasks: int) -> _Pool | None:
    if not (idle := _idle_pools.get()):
        return None
    if idle[0].suits(jobs, tasks) and idle[0].is_intact():
        return idle.pop()
    idle.pop().close()
    return None


@contextmanager
def submitted[T](
    function: Callable[..., T], work: Iterable[tuple[Any, ...]], jobs: int
) -> Iterator[tuple[list[Future[T]], Callable[[], None]]]:
    """Start ``function(*task)`` for each task. Yield the futures, and a function that makes ``cancelled`` true."""
    tasks = list(work)
    with open_pool(function, tasks, jobs) as (submit, stop):
        yield submit(tasks), stop


@contextmanager
def open_pool[T](
    function: Callable[..., T], tasks: Sequence[tuple[Any, ...]], jobs: int
) -> Iterator[tuple[Callable[[Iterable[tuple[Any, ...]]], list[Future[T]]], Callable[[], None]]]:
    """Like ``submitted``, but yield a function that submits ``tasks``, and later more of their like.

    Leaving the block cancels the remaining tasks and waits for those that have started.
    """
    program = pickle.dumps((function, pinned_snapshots()))
    # A pickle names the module of each class and function, so this finds those of the user's script.
    needs_script = any(b"__main__" in pickle.dumps(each) for each in (function, *tasks))

    pool = None if needs_script else _take_idle_pool(jobs, len(tasks))
    if pool is None:
        pool = _Pool(jobs, program)
    other_program = None if program == pool.program else program

    futures: list[Future[T]] = []

    def submit(work: Iterable[tuple[Any, ...]]) -> list[Future[T]]:
        with _sigint_deferred(), nullcontext() if needs_script else _main_module_hidden():
            added = [pool.executor.submit(_call, other_program, *task) for task in work]
        futures.extend(added)
        return added

    is_reusable = False
    try:
        yield submit, pool.stop.set
        is_reusable = not pool.stop.is_set() and all(map(_has_succeeded, futures))
    except BrokenProcessPool as error:
        raise WorkerDied(
            "a worker process ended abruptly, perhaps for lack of memory: use fewer jobs (jobs=1 starts no worker)"
        ) from error
    finally:
        idle = _idle_pools.get()
        if is_reusable and idle is not None and not idle:
            idle.append(pool)
        else:
            pool.close()


def _has_succeeded(future: Future[Any]) -> bool:
    return future.done() and not future.cancelled() and future.exception() is None


def in_order[T](function: Callable[..., T], work: Iterable[tuple[Any, ...]], jobs: int) -> Generator[T]:
    """Yield the results of ``function(*task)`` in task order."""
    with submitted(function, work, jobs) as (futures, _):
        yield from (future.result() for future in futures)


def in_processes[T](function: Callable[..., T], work: Iterable[tuple[Any, ...]], jobs: int) -> Generator[T]:
    """Like ``in_order``, but Ctrl-C only cancels the tasks that have not started. The others' results still follow."""
    with submitted(function, work, jobs) as (pending, stop):
        while pending:
            try:
                result = pending[0].result()
            except KeyboardInterrupt:
                stop()
                pending[:] = [future for future in pending if not future.cancel()]
            else:
                del pending[0]
                yield result


@contextmanager
def _sigint_deferred() -> Iterator[None]:
    """Defer Ctrl-C until the end of the block."""
    ignored = signal.getsignal(signal.SIGINT) is signal.SIG_IGN  # as in a background job
    if ignored or threading.current_thread() is not threading.main_thread():
        yield
        return
    received: list[int] = []
    before = signal.signal(signal.SIGINT, lambda number, _frame: received.append(number))
    try:
        with _sigint_blocked():
            yield
    finally:
        signal.signal(signal.SIGINT, before)
    if received:
        raise KeyboardInterrupt


@contextmanager
def _main_module_hidden() -> Iterator[None]:
    """Keep workers spawned in this block from importing the user's script.

    Scripts therefore do not need an ``if __name__ == "__main__"`` guard.
    """
    main = sys.modules["__main__"]
    sys.modules["__main__"] = ModuleType("__main__")
    try:
        yield
    finally:
        sys.modules["__main__"] = main


@contextmanager
def _sigint_blocked() -> Iterator[None]:
    """Block SIGINT. Workers spawned in this block inherit the mask, so Ctrl-C cannot kill them while they start."""
    if not hasattr(signal, "pthread_sigmask"):  # Windows
        yield
        return
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


# Worker processes.

_worker: dict[str, Any] = {}


def _exit_with_parent() -> None:
    """Exit when the parent dies. An orphaned worker would otherwise wait forever."""
    parent = multiprocessing.parent_process()
    assert parent is not None
    parent.join()
    os._exit(1)


def _init_worker(stop: Any, program: bytes) -> None:
    threading.Thread(target=_exit_with_parent, daemon=True).start()
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    collect_rarely()
    _worker.update(stop=stop, program=program)


@lru_cache(maxsize=1)
def _unpickled(program: bytes) -> tuple[Callable[..., Any], dict[str, Snapshot]]:
    function, code = pickle.loads(program)
    return function, code


def _call(other_program: bytes | None, *task: Any) -> Any:
    function, code = _unpickled(other_program or _worker["program"])
    with pinned(code):
        return function(*task)


def cancelled() -> bool:
    """Whether this is a worker that the parent process has asked to stop."""
    return bool(_worker) and _worker["stop"].is_set()
