"""The process pool. Workers use the parent's snapshot of user code, leave Ctrl-C to the parent, and exit with it."""

from __future__ import annotations

import multiprocessing
import os
import pickle
import signal
import sys
import threading
from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent.futures import Future, ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from contextlib import contextmanager, nullcontext
from types import ModuleType
from typing import Any, TypeVar

from consensus_bench.contract import ConfigError
from consensus_bench.contract.user_code import Snapshot, pinned, pinned_snapshots

T = TypeVar("T")


class WorkerDied(ConfigError):
    """A worker process exited or was killed during a run."""


@contextmanager
def submitted(
    function: Callable[..., T], work: Iterable[tuple[Any, ...]], jobs: int
) -> Iterator[tuple[list[Future[T]], Callable[[], None]]]:
    """Start ``function(*task)`` for each task. Yield the futures, and a function that makes ``cancelled`` true.

    ``function`` is sent to each worker once. Leaving the block cancels the remaining tasks and waits for the workers.
    """
    # Spawn instead of fork: a forked child would inherit held locks and the random state.
    context = multiprocessing.get_context("spawn")
    stop, tasks = context.Event(), list(work)
    pool = ProcessPoolExecutor(jobs, context, initializer=_init_worker, initargs=(stop, function, pinned_snapshots()))
    needs_script = any(b"__main__" in pickle.dumps(each) for each in (function, *tasks))
    try:
        with _sigint_deferred(), nullcontext() if needs_script else _main_module_hidden():
            futures = [pool.submit(_call, *task) for task in tasks]
        yield futures, stop.set
    except BrokenProcessPool as error:
        raise WorkerDied(
            "a worker process ended abruptly, perhaps for lack of memory: use fewer jobs (jobs=1 starts no worker)"
        ) from error
    finally:
        stop.set()
        pool.shutdown(wait=True, cancel_futures=True)


def in_order(function: Callable[..., T], work: Iterable[tuple[Any, ...]], jobs: int) -> Generator[T, None, None]:
    """Yield the results of ``function(*task)`` in task order."""
    with submitted(function, work, jobs) as (futures, _):
        yield from (future.result() for future in futures)


def in_processes(function: Callable[..., T], work: Iterable[tuple[Any, ...]], jobs: int) -> Generator[T, None, None]:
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


def _init_worker(stop: Any, function: Callable[..., Any], code: dict[str, Snapshot]) -> None:
    threading.Thread(target=_exit_with_parent, daemon=True).start()
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    _worker.update(stop=stop, function=function, code=code)


def _call(*task: Any) -> Any:
    with pinned(_worker["code"]):
        return _worker["function"](*task)


def cancelled() -> bool:
    """Whether this is a worker that the parent process has asked to stop."""
    return bool(_worker) and _worker["stop"].is_set()
