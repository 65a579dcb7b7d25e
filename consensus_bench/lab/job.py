"""Planned experiments, and the folder of one that has a scenario."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple, TypeAlias

from consensus_bench.folder.etcd_database import warn_of_database
from consensus_bench.folder.manifest_file import SCENARIO_FILE
from consensus_bench.folder.tables import Results, Tables
from consensus_bench.folder.used_inputs import UsedInputs
from consensus_bench.lab.conduct import conduct
from consensus_bench.lab.lab import Lab, Notify, Progress, silent
from consensus_bench.lab.manifest import RunOutcome, result_in
from consensus_bench.lab.output_folder import OutputFolder
from consensus_bench.lab.provenance import code_state
from consensus_bench.lab.workers import Processes
from consensus_bench.measure.limits import Limit, LimitCaveats
from consensus_bench.scenario.ignored import ignored_settings, warn_of
from consensus_bench.scenario.resolve import Setup
from consensus_bench.scenario.scenario_file import saved_text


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


Experiment: TypeAlias = Callable[[Setup, Lab], Results | None]
"""Asks the lab for runs and returns their tables, or None if a closed lab has too few."""


def run_scenario(
    experiment: Experiment, setup: Setup, files: Sequence[str], progress: Progress = silent, notify: Notify = None
) -> RunOutcome:
    """Run or resume ``experiment`` in the scenario's folder, which may get the ``files``."""
    scenario = setup.scenario
    warn_of(ignored_settings(setup).values())
    warn_of_database(setup)

    saved: Tables = {SCENARIO_FILE: saved_text(scenario)}
    inputs = UsedInputs.of(setup)
    folder = OutputFolder(
        scenario.name, scenario.identity(), code_state(setup), scenario.out, files, saved=saved, inputs=inputs
    )
    workers = Processes(scenario.jobs)
    return result_in(conduct(partial(experiment, setup), folder, workers, progress, notify, folder.draft))
