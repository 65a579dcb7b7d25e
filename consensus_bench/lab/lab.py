"""What an experiment sees: it asks the lab for runs, and gets their outcomes.

The lab simulates only what its store lacks. An experiment therefore resumes by being called again.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Protocol, Self, TypeAlias

from consensus_bench.folder.tables import Tables
from consensus_bench.lab.pool import reusing_workers
from consensus_bench.lab.store import Store
from consensus_bench.lab.workers import Call, Processes, Workers
from consensus_bench.measure.outcome import Finished
from consensus_bench.measure.run import Run

Progress: TypeAlias = Callable[[int, int, float], None]
"""Called at the start and after each run with (finished runs, planned runs, fraction of work done)."""
Notify: TypeAlias = Callable[[str], None] | None
"""Receives messages about the size of an experiment."""


def silent(_finished: int, _planned: int, _share: float) -> None:
    """A ``Progress`` callback that displays nothing."""


class Task(Protocol):
    """A run, or anything that needs several in turn, such as a search."""

    @property
    def weight(self) -> float:
        """The estimated running time, for scheduling and the progress bar."""
        ...


class Lab:
    """Spreads an experiment's work over ``workers``. Leaving its ``with`` block cancels what is unfinished.

    ``draft`` writes tables to a temporary folder and returns it, for a look at them before the experiment ends.
    """

    def __init__(
        self,
        store: Store | None = None,
        workers: Workers | None = None,
        progress: Progress = silent,
        notify: Notify = None,
        draft: Callable[[Tables], Path] | None = None,
    ) -> None:
        self.store = store or Store()
        self.workers = workers or Processes(1)
        self.notify = notify
        self.draft = draft
        self.planned = 0
        self.finished = 0
        self._progress = progress
        self._reported: tuple[int, int] | None = None
        self._unfinished: dict[Call, None] = {}
        """In the order in which they start."""
        self._weight = 0.0
        self._finished_weight = 0.0
        self._exits = ExitStack()

    def __enter__(self) -> Self:
        self._exits.enter_context(reusing_workers())
        self._exits.callback(self.workers.stop)
        return self

    def __exit__(self, *_error: object) -> None:
        self._exits.close()

    def outcomes(self, runs: Sequence[Run], *, in_order: bool = False) -> Finished:
        """Return ``runs`` with their outcomes. A closed lab omits the unfinished ones."""
        return self.plan_runs(runs, in_order=in_order)()

    def map[T: Task, R](self, work: Callable[[Store, T], R], tasks: Sequence[T]) -> list[R]:
        """Return ``work(store, task)`` for each task. ``work`` is pickled, and simulates only through the store."""
        return self.plan(work, tasks).results()

    def plan_runs(self, runs: Sequence[Run], *, in_order: bool = False) -> Callable[[], Finished]:
        """Like ``outcomes``, but return at once a function that waits for them. Equal runs are simulated once."""
        distinct = {run.key: run for run in runs}
        batch = self.plan(Store.outcome, list(distinct.values()), in_order=in_order)

        def wait() -> Finished:
            by_key = dict(zip(distinct, batch.results(), strict=True))
            return [(run, outcome) for run in runs if (outcome := by_key[run.key])]

        return wait

    def plan[T: Task, R](
        self, work: Callable[[Store, T], R], tasks: Sequence[T], *, in_order: bool = False
    ) -> Batch[T, R]:
        """Like ``map``, but return at once. The tasks count as planned, and the stored ones as finished.

        Several workers start with the longest, which avoids a straggler at the end, unless they must go ``in_order``.
        """
        calls = [Call(work, task) for task in tasks]
        is_sorted = not in_order and self.workers.processes(len(calls)) > 1
        for call in sorted(calls, key=lambda call: -call.task.weight) if is_sorted else calls:
            self.planned += 1
            self._weight += call.task.weight
            self._unfinished[call] = None
            self._recall(call)
        return Batch(self, calls)

    def start(self) -> None:
        """Let the workers begin with all that is planned, batch by batch, while the experiment does something else."""
        self._start(self._unfinished)

    @property
    def unfinished(self) -> list[Task]:
        """The planned tasks that have no result yet, in the order in which workers take them."""
        return [call.task for call in self._unfinished]

    @property
    def is_closed(self) -> bool:
        """Whether the lab only recalls finished runs, as it does after Ctrl-C."""
        return self.store.is_closed

    @property
    def has_gaps(self) -> bool:
        """Whether a closed lab lacks something that was planned. A loop that adds runs must then end."""
        return self.is_closed and bool(self._unfinished)

    def close(self) -> None:
        """Cancel the unfinished tasks, and simulate nothing more. The experiment's folder stays incomplete."""
        self.workers.stop()
        self.store = self.store.closed()

    def drop_running(self) -> list[Task]:
        """After a task has killed its process, give up and return those that were running. The others can go on."""
        self.workers.stop()
        for call in list(self._unfinished):
            call.is_started = False
            self._recall(call)
        running = list(self._unfinished)[: self.workers.processes(len(self._unfinished))]
        for call in running:
            self._count(call)
        return [call.task for call in running]

    def _recall(self, call: Call) -> None:
        stored = self.store.closed()
        call.result = call.work(stored, call.task)
        if not stored.has_missed:
            self._count(call)

    def _start(self, calls: Iterable[Call]) -> None:
        if not self.is_closed:
            self.workers.start(self.store, [call for call in calls if not call.is_started])

    def _as_finished(self, calls: Sequence[Call]) -> Iterator[Call]:
        """Yield each of ``calls`` once it has its result. A closed lab's result may be partial."""
        self._report()
        own = set(calls)
        awaited = [call for call in self._unfinished if call in own]
        yield from [call for call in calls if call.is_finished]
        if self.is_closed:
            yield from awaited
            return

        self._start(awaited)
        for first in awaited:
            while not first.is_finished:
                call = self._finish_one(first)
                self._count(call)
                if call in own:
                    yield call
                self._report()

    def _finish_one(self, awaited: Call) -> Call:
        if awaited.is_started:
            return self.workers.finish_one(self.store)
        awaited.result = awaited.work(self.store, awaited.task)
        return awaited

    def _count(self, call: Call) -> None:
        call.is_finished = True
        del self._unfinished[call]
        self.finished += 1
        self._finished_weight += call.task.weight

    def _report(self) -> None:
        counts = (self.finished, self.planned)
        if self.planned and counts != self._reported:
            self._reported = counts
            self._progress(*counts, self._finished_weight / (self._weight or 1) if self._unfinished else 1.0)


class Batch[T: Task, R]:
    """Tasks that a lab has planned."""

    def __init__(self, lab: Lab, calls: list[Call]) -> None:
        self._lab = lab
        self._calls = calls

    def as_finished(self) -> Iterator[tuple[T, R]]:
        """Yield each task with its result, as soon as it has one."""
        return ((call.task, call.result) for call in self._lab._as_finished(self._calls))

    def results(self) -> list[R]:
        """Wait for all results, and return them in the order of the tasks."""
        for _ in self.as_finished():
            pass
        return self.results_so_far()

    def results_so_far(self) -> list[R]:
        """Like ``results``, without waiting. An unfinished task has what its work made of the stored runs."""
        return [call.result for call in self._calls]
