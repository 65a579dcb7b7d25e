"""Runs a comparison and writes its run folder."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.contract.errors import ConfigError
from consensus_bench.experiments.comparison.leader_crash import (
    CRASH_FILES,
    crash_runs,
    crash_settings,
    largest_rtt_ms,
    write_crashes,
)
from consensus_bench.experiments.comparison.limits import check_measured
from consensus_bench.experiments.comparison.published_order import PUBLISHED_FILE, published_runs, with_published_order
from consensus_bench.experiments.comparison.scorecard import (
    SAMPLES_FILE,
    SCORECARD_FILE,
    write_samples,
    write_scorecard,
)
from consensus_bench.experiments.config.command_line import command_line
from consensus_bench.experiments.config.fields import Config
from consensus_bench.experiments.config.resolve import Setup, prepare
from consensus_bench.experiments.config.run_list import Run, plan, size_note
from consensus_bench.experiments.config.scenario import Scenario, merged, read_toml
from consensus_bench.experiments.metrics.intervals import more_seeds, runs_for
from consensus_bench.experiments.runs.checkpoints import Checkpoints
from consensus_bench.experiments.runs.job import Job, Notify, run_scenario, run_tasks
from consensus_bench.experiments.runs.manifest import ComparisonResult, manifest_of
from consensus_bench.experiments.runs.measure import Result
from consensus_bench.experiments.runs.run_folder import COMPARE_FILES, Done
from consensus_bench.experiments.runs.runner import Progress, load_results, silent
from consensus_bench.experiments.runs.tables import (
    mean_over_sites_ms,
    rows_of_run,
    write_checks,
    write_conflict,
    write_tables,
)
from consensus_bench.experiments.runs.user_processes import process_spec
from consensus_bench.experiments.runs.user_protocols import spec_of
from consensus_bench.experiments.throughput.tables import CAPACITY_FILES, write_capacity
from consensus_bench.experiments.throughput.tasks import Search, do_task, scorecard_searches, stored_findings, tasks

FILES: Final = (*COMPARE_FILES, *CAPACITY_FILES, *CRASH_FILES, SCORECARD_FILE, SAMPLES_FILE, PUBLISHED_FILE)
_SPEC_CONVERTERS: Final[dict[str, Callable[[Any], str]]] = {
    "protocols": spec_of,
    "protocol": spec_of,
    "processes": process_spec,
    "process": process_spec,
}


def compare(
    scenario: Scenario | Path | str | None = None, *, progress: Progress = silent, **changes: Any
) -> ComparisonResult:
    """Run a comparison and write its tables. The public ``consensus_bench.compare`` also checks metrics against the
    caller's limits, and provides data frames and figures."""
    where = "" if scenario is None or isinstance(scenario, Scenario) else f"scenario {scenario}"
    return run_prepared(prepare(_scenario(scenario, changes, where), where), progress)


def _scenario(scenario: Scenario | Path | str | None, changes: dict[str, Any], where: str) -> Scenario:
    base: dict[str, Any] = {}
    if isinstance(scenario, Scenario):
        base = scenario.as_data()
    elif scenario is not None:
        base = read_toml(Path(scenario))
    return Scenario.of(merged(base, as_data(changes)), where)


def as_data(changes: dict[str, Any], kind: type[Config] = Scenario) -> dict[str, Any]:
    """Convert keyword arguments to scenario data. Protocol classes and process functions become ``FILE.py:NAME``."""
    data = {}
    for key, value in changes.items():
        if key in _SPEC_CONVERTERS and value is not None and not isinstance(value, str):
            value = [_SPEC_CONVERTERS[key](each) for each in (value if isinstance(value, list | tuple) else [value])]
        try:
            data[key] = str(value) if isinstance(value, Path) else msgspec.to_builtins(value)
        except TypeError:
            raise ConfigError(f"{key} = {value!r}: a setting cannot have this type") from None
    return kind.stored(data)


def plan_comparison(scenario: Scenario, where: str, notify: Notify) -> Job:
    """Resolve the scenario. ``notify`` is told if the comparison is unusually large."""
    setup = prepare(scenario, where)

    def run(progress: Progress) -> ComparisonResult:
        if notify and (note := size_note(setup)):
            notify(f"note: {note}")
        return run_prepared(setup, progress)

    return Job([entry.label for entry in setup.entries], run, partial(check_measured, setup=setup))


def run_prepared(setup: Setup, progress: Progress = silent) -> ComparisonResult:
    """Run a scenario and write its folder; finished runs are reused. On Ctrl-C, write the tables of the finished runs
    and raise ``Interrupted``."""
    return run_scenario(setup, Result, partial(_run_and_write, setup, plan(setup), progress), FILES)


def _run_and_write(setup: Setup, runs: list[Run], progress: Progress, parts: Checkpoints[Result]) -> Done:
    scenario, searches, crashes = setup.scenario, scorecard_searches(setup), crash_runs(setup)
    published = published_runs(setup)

    def batches() -> Iterator[list[Run | Search]]:
        """Yield all tasks, and again with more seeds until the results are precise enough."""
        nonlocal runs
        seeds = scenario.seeds
        yield tasks(runs + published + crashes, searches)
        while scenario.precision and (count := _seeds_needed(scenario, runs, parts)) > len(seeds):
            seeds = more_seeds(seeds, count)
            runs = plan(setup, seeds)
            yield tasks(runs + published + crashes, searches)

    return run_tasks(
        batches(), do_task, scenario.jobs, progress, lambda _: _write(setup, runs, crashes, searches, parts), parts
    )


def _write(
    setup: Setup, runs: list[Run], crashes: list[Run], searches: list[Search], parts: Checkpoints[Result]
) -> Done:
    findings = stored_findings(searches, parts)
    runs = [*runs, *crashes, *(run for each in findings for run in each.runs)]
    published = published_runs(setup)
    everything = runs + published
    results = load_results(everything, parts)
    if not any(run.key in results for run in runs if run.purpose == "main"):
        return Done(len(results), len(everything), None)
    write_tables(setup, runs, results, parts)
    if published:
        write_conflict(parts.folder / PUBLISHED_FILE, published, results)
        write_checks(parts.folder, everything, results)
    if findings:
        write_capacity(parts.folder, findings)
    if crashes:
        write_crashes(setup, crashes, results, parts)
    if setup.scenario.method > 1:
        write_samples(setup, runs, results, parts)
    write_scorecard(parts.folder, setup, everything, results, findings)
    manifest = {
        **manifest_of(setup, runs, results, command_line),
        "crash": crash_settings(setup.scenario, largest_rtt_ms(setup)),
        "seeds": list(dict.fromkeys(run.seed for run in runs if run.purpose == "main")),
    }
    if published:  # their replay commands need the option
        more = manifest_of(with_published_order(setup), published, results, command_line)
        manifest |= {name: manifest[name] + more[name] for name in ("violations", "undecided")}
    return Done(len(results), len(everything), manifest)


def _seeds_needed(scenario: Scenario, runs: list[Run], parts: Checkpoints[Result]) -> int:
    """Estimate from the finished latency runs how many seeds are needed to reach ``scenario.precision``."""
    samples: dict[str, list[float]] = {}
    shares = scenario.shares
    for run in runs:
        result = parts.result(run.key) if run.purpose == "main" else None
        if result is not None and result.numbers is not None:
            mean_ms = mean_over_sites_ms(rows_of_run(run, parts.table(run.key)), shares)
            samples.setdefault(run.protocol, []).append(mean_ms)
    return runs_for(scenario.precision, samples.values())
