"""A command starts its workers once, unless one of them may be in a bad state."""

import multiprocessing
import os
import signal
from collections.abc import Iterator

import pytest

from consensus_bench.lab import pool
from consensus_bench.lab.pool import WorkerDied, _sigint_deferred, cancelled, in_order, reusing_workers, submitted


def call(function, *arguments):
    (result,) = in_order(function, [arguments], 1)
    return result


def test_batches_of_different_functions_share_a_worker_that_ends_with_the_block():
    with reusing_workers():
        worker = call(os.getpid)
        assert (call(abs, -3), call(os.getpid), call(cancelled)) == (3, worker, False)
    assert worker not in {os.getpid(), *(child.pid for child in multiprocessing.active_children())}


@pytest.mark.parametrize(
    ("size", "jobs", "tasks", "suits"),
    [(2, 2, 9, True), (4, 1, 1, True), (4, 3, 3, True), (4, 1, 2, False), (1, 2, 2, False)],
)
def test_a_pool_is_reused_only_if_it_runs_as_many_tasks_at_once(size, jobs, tasks, suits):
    unused = pool._Pool(size, b"")
    unused.close()
    assert unused.suits(jobs, tasks) is suits


@pytest.mark.slow
def test_a_worker_is_replaced_after_a_stop_an_error_or_its_death():
    with reusing_workers():
        workers = [call(os.getpid)]
        with submitted(os.getpid, [()], 1) as ((future,), stop):
            future.result()
            stop()
        assert call(cancelled) is False
        workers.append(call(os.getpid))
        with pytest.raises(ValueError):
            call(int, "no number")
        workers.append(call(os.getpid))
        with pytest.raises(WorkerDied):
            call(os._exit, 1)
        workers.append(call(os.getpid))
    assert len(set(workers)) == 4


@pytest.mark.slow
def test_a_worker_that_dies_while_idle_fails_no_task():
    with reusing_workers():
        worker = call(os.getpid)
        os.kill(worker, signal.SIGKILL)
        assert call(os.getpid) != worker


@pytest.fixture
def _ctrl_c() -> Iterator[None]:
    """Install the default SIGINT handler, because background jobs ignore the signal."""
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, before)


@pytest.mark.usefixtures("_ctrl_c")
def test_sigint_is_deferred_while_workers_start() -> None:
    reached = []
    with pytest.raises(KeyboardInterrupt), _sigint_deferred():
        signal.raise_signal(signal.SIGINT)
        reached.append(True)
    assert reached
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
