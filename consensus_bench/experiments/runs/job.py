"""Planned experiments, and the steps of running one that all kinds share."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple, TypeAlias

from consensus_bench.contract.phases import phase
from consensus_bench.experiments.config.chosen import with_chosen
from consensus_bench.experiments.config.ignored import ignored_settings, warn_of
from consensus_bench.experiments.config.resolve import Setup
from consensus_bench.experiments.config.scenario import scenario_toml
from consensus_bench.experiments.runs.checkpoints import Checkpoints, R
from consensus_bench.experiments.runs.etcd_database import warn_of_database
from consensus_bench.experiments.runs.limits import Limit, LimitCaveats
from consensus_bench.experiments.runs.manifest import SCENARIO_FILE, RunOutcome, result_in
from consensus_bench.experiments.runs.provenance import code_state
from consensus_bench.experiments.runs.run_folder import Done, run_in_folder
from consensus_bench.experiments.runs.runner import Progress, T, Work, execute
from consensus_bench.experiments.runs.used_inputs import UsedInputs

Notify: TypeAlias = Callable[[str], None] | None
"""Receives messages about the size of an experiment."""


class Job(NamedTuple):
    """An experiment whose settings are valid and whose tasks are planned. Nothing has been written yet."""

    protocols: list[str]
    """The labels to which a limit may refer."""
    run: Callable[[Progress], RunOutcome]
    """Executes the unfinished tasks and writes the tables. Raises ``Interrupted`` after Ctrl-C."""
    check_limits: Callable[[list[Limit]], LimitCaveats | None] = lambda _limits: None
    """Raises ``ConfigError`` if these settings do not measure a limited metric."""
    is_shard: bool = False
    """Whether other processes may contribute runs to the folder."""


def run_tasks(
    batches: Iterable[list[T]],
    work: Work[T, Checkpoints[R]],
    jobs: int,
    progress: Progress,
    write: Callable[[Checkpoints[R]], Done],
    parts: Checkpoints[R],
    all_tasks: Callable[[], list[T]] | None = None,
) -> Done:
    """Execute the unfinished tasks of each batch, then ``write`` the tables of the finished ones, also after Ctrl-C.

    A generator of ``batches`` can plan each batch from the results of the previous ones. An interrupted experiment
    counts tasks, like its progress bar: those of ``all_tasks``, or else of the last batch.
    """
    tasks: list[T] = []
    try:
        for tasks in batches:
            execute(tasks, parts, work, jobs, progress)
    except KeyboardInterrupt:
        if all_tasks:
            tasks = all_tasks()
        return as_interrupted(write(parts), tasks, parts)

    with phase("writing the tables"):
        return write(parts)


def as_interrupted(done: Done, tasks: list[T], parts: Checkpoints[R]) -> Done:
    """Mark ``done`` as interrupted, and count how many of the ``tasks`` are finished."""
    finished = sum(parts.holds(task) for task in tasks)
    return done._replace(runs=finished, planned=len(tasks), interrupted=True)


def run_scenario(
    setup: Setup,
    result_type: type[R],
    do: Callable[[Checkpoints[R]], Done],
    files: Sequence[str],
    extra_keys: Mapping[str, Any] | None = None,
) -> RunOutcome:
    """Call ``run_in_folder`` for a scenario, and save the scenario with any ``extra_keys`` in the folder."""
    scenario = setup.scenario
    identity = scenario.identity()
    warn_of(ignored_settings(setup).values())
    warn_of_database(setup)

    def save_and_do(parts: Checkpoints[R]) -> Done:
        saved = {**(extra_keys or {}), **with_chosen(scenario)}
        (parts.folder / SCENARIO_FILE).write_text(scenario_toml(saved), encoding="utf-8")
        return do(parts)

    code = code_state(setup)
    found = run_in_folder(
        scenario.name, identity, code, result_type, save_and_do, scenario.out, files, UsedInputs.of(setup)
    )
    return result_in(found)
