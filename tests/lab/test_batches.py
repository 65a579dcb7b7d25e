"""How a lab hands its batches to workers. The pool is a stand-in that starts no process."""

from concurrent.futures import Future
from contextlib import contextmanager
from types import SimpleNamespace

import pytest
from four_sites import setup_with
from msgspec.structs import replace
from squares import Square, square

from consensus_bench.lab.lab import Lab
from consensus_bench.lab.store import Store
from consensus_bench.lab.workers import Processes
from consensus_bench.measure.run import Stopped
from consensus_bench.scenario.run_list import plan


@pytest.fixture
def pools(monkeypatch):
    """Lists the pools that were opened. They execute a task at once, in this process."""
    opened = []

    @contextmanager
    def open_pool(function, tasks, jobs):
        pool = SimpleNamespace(jobs=jobs, first=len(tasks), numbers=[], is_open=True, error=None)
        opened.append(pool)

        def execute(work, store, task):
            pool.numbers.append(task.number)
            future = Future()
            try:
                future.set_result(function(work, store, task))
            except ValueError as error:
                future.set_exception(error)
            return future

        try:
            yield (lambda batch: [execute(*each) for each in batch]), None
        except ValueError as error:
            pool.error = error
            raise
        finally:
            pool.is_open = False

    monkeypatch.setattr("consensus_bench.lab.workers.open_pool", open_pool)
    return opened


def tasks(*numbers):
    return [*map(Square, numbers)]


@pytest.mark.parametrize(
    ("jobs", "in_order", "started"), [(2, False, [3, 2, 1]), (2, True, [2, 3, 1]), (1, False, [2, 3, 1])]
)
def test_several_workers_start_with_the_longest_task_but_results_keep_their_order(pools, jobs, in_order, started):
    lab = Lab(workers=Processes(jobs))
    batch = lab.plan(square, tasks(2, 3, 1), in_order=in_order)
    assert (lab.unfinished, batch.results_so_far()) == (tasks(*started), [None] * 3)
    assert [*batch.as_finished()] == [(Square(number), number**2) for number in started]
    assert (batch.results(), lab.unfinished, lab.finished, lab.planned) == ([4, 9, 1], [], 3, 3)


@pytest.mark.parametrize(
    ("jobs", "apart", "count", "sizes"),
    [(1, False, 3, []), (4, False, 1, []), (4, False, 2, [4]), (1, True, 1, [1]), (4, True, 0, [])],
)
def test_workers_start_only_if_tasks_can_overlap_or_must_run_apart(pools, jobs, apart, count, sizes):
    found = Lab(workers=Processes(jobs, apart=apart)).map(square, tasks(*range(1, count + 1)))
    assert found == [1, 4, 9][:count]
    assert [(pool.jobs, pool.first, pool.is_open) for pool in pools] == [(size, count, False) for size in sizes]
    assert all(pool.numbers[0] == count for pool in pools)


@pytest.mark.parametrize(("order", "seeds"), [({}, [2, 1]), ({"in_order": True}, [1, 2])])
def test_runs_start_like_other_tasks(order, seeds):
    lab = Lab(workers=Processes(2))
    lab.plan_runs([replace(run, weight=run.seed) for run in plan(setup_with(runs=2))], **order)
    assert [run.seed for run in lab.unfinished] == seeds


def test_a_later_batch_joins_the_busy_workers_and_yields_only_its_own_results(pools, tmp_path):
    lab = Lab(Store(tmp_path), Processes(2))
    first = lab.plan(square, tasks(1, 2))
    lab.start()
    assert [pool.numbers for pool in pools] == [[2, 1]]
    assert [*lab.plan(square, tasks(5)).as_finished()] == [(Square(5), 25)]
    assert first.results() == [1, 4]
    assert [pool.numbers for pool in pools] == [[2, 1, 5]]


def test_a_batch_waits_for_no_other_and_yields_its_stored_results_first(tmp_path):
    Lab(Store(tmp_path)).map(square, tasks(3))
    lab = Lab(Store(tmp_path))
    lab.plan(square, tasks(7))
    assert [result for _, result in lab.plan(square, tasks(2, 3)).as_finished()] == [9, 4]
    assert (lab.unfinished, lab.has_gaps) == (tasks(7), False)


def test_leaving_a_lab_stops_its_workers(pools):
    with Lab(workers=Processes(2)) as lab:
        lab.plan(square, tasks(1, 2))
        lab.start()
        assert pools[0].is_open
    assert not pools[0].is_open


def test_closing_a_lab_stops_its_workers_and_starts_no_more(pools, tmp_path):
    lab = Lab(Store(tmp_path), Processes(2))
    lab.plan(square, tasks(1, 2))
    lab.start()
    lab.close()
    later = lab.plan(square, tasks(2, 3, 4))
    lab.start()
    assert [*later.as_finished()] == [(Square(2), 4), (Square(4), None), (Square(3), None)]
    assert (lab.is_closed, lab.has_gaps, [pool.is_open for pool in pools]) == (True, True, [False])


def failing(error):
    """Return work that stores the square of 5, and raises ``error`` in place of any other."""

    def work(store, task):
        if task.number != 5 and not store.is_closed:
            raise error
        return square(store, task)

    return work


def test_the_pool_learns_of_an_error_and_a_cancelled_task_is_none(pools):
    error = ValueError()
    with pytest.raises(ValueError):
        Lab(workers=Processes(2)).map(failing(error), tasks(1, 2))
    assert (pools[0].error, pools[0].is_open) == (error, False)
    assert Lab(workers=Processes(2)).map(failing(Stopped()), tasks(1, 5)) == [None, 25]


def test_after_a_crash_the_first_unstored_tasks_are_dropped_and_the_others_go_on(pools, tmp_path):
    work = failing(ValueError())
    lab = Lab(Store(tmp_path), Processes(2))
    batch = lab.plan(lambda store, task: work(store, task), tasks(5, 4, 3, 2, 1))
    lab.start()
    assert (lab.drop_running(), lab.unfinished) == (tasks(4, 3), tasks(2, 1))
    work = square
    assert batch.results() == [25, None, None, 4, 1]


def test_progress_is_reported_once_for_each_count_and_needs_no_weights():
    steps = []
    lab = Lab(progress=lambda *step: steps.append(step))
    lab.map(square, [])
    batch = lab.plan(square, tasks(0, 0))
    assert batch.results() == batch.results() == [0, 0]
    assert steps == [(0, 2, 0), (1, 2, 0), (2, 2, 1)]
