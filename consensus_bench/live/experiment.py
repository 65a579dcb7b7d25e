"""Runs a scenario both in simulation and live, and writes the results in the format of ``compare`` or ``failover``."""

from __future__ import annotations

import platform
import tomllib
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.contract.input_records import relative_name
from consensus_bench.contract.shell import quoted
from consensus_bench.experiments.comparison import run as comparison
from consensus_bench.experiments.comparison.scorecard import write_scorecard
from consensus_bench.experiments.config.command_line import command_line
from consensus_bench.experiments.config.failover import KIND, Failover
from consensus_bench.experiments.config.resolve import Setup
from consensus_bench.experiments.config.run_list import Run, plan
from consensus_bench.experiments.config.scenario import scenario_toml
from consensus_bench.experiments.config.toml import to_toml
from consensus_bench.experiments.failover.run import run_failover, run_trials
from consensus_bench.experiments.failover.trial import Trial, TrialResult, cost, trials
from consensus_bench.experiments.metrics.intervals import more_seeds
from consensus_bench.experiments.runs.checkpoints import Checkpoints, write_atomically
from consensus_bench.experiments.runs.hashed_code import LIVE, hash_running
from consensus_bench.experiments.runs.job import run_tasks
from consensus_bench.experiments.runs.manifest import SCENARIO_FILE, RunOutcome, manifest_of, result_in
from consensus_bench.experiments.runs.measure import Result
from consensus_bench.experiments.runs.provenance import code_hash, code_state_of
from consensus_bench.experiments.runs.run_folder import DEVIATION_FILE, FAILOVER_FILES, Done, Interrupted, run_in_folder
from consensus_bench.experiments.runs.runner import Progress, cores, load_results, silent
from consensus_bench.experiments.runs.tables import write_csv, write_tables
from consensus_bench.experiments.runs.used_inputs import UsedInputs
from consensus_bench.live.deviation import COLUMNS, deviations
from consensus_bench.live.etcd.binary import Binary
from consensus_bench.live.run import LiveRun
from consensus_bench.live.scenario import CLIENTS, LiveSetup
from consensus_bench.simulation.workload import Workload

SIMULATED: Final = "simulated"
SIMULATED_PER_LIVE_TRIAL: Final = 5
"""Simulated failover trials are cheap, so more of them are run to reduce the sampling error of the comparison."""
_LOAD_SUFFIX: Final = ".load.msgpack"


class _Work(msgspec.Struct):
    """The ``runner.Work`` callback that executes one main run or failover trial on a live cluster."""

    etcd: dict[str, Binary]

    def __call__(self, task: Run | Trial, parts: Checkpoints[Any], stop: Callable[[], bool]) -> None:
        run = LiveRun(task.settings, self.etcd.get(task.protocol))
        result, table = run.measure(task.key, stop)
        load = {**msgspec.structs.asdict(run.host), "busy": run.host.is_busy}
        load |= {"protocol": task.protocol, "errors": dict(run.cluster.errors)}
        write_atomically(parts.path / f"{task.key}{_LOAD_SUFFIX}", msgspec.msgpack.encode(load))
        if isinstance(task, Trial):
            parts.save(task.key, TrialResult(result, None if result.violated else cost(run, table, task.sites)), table)
        else:
            parts.save(task.key, result, table)


def run_live(live: LiveSetup, progress: Progress = silent) -> RunOutcome:
    """Run a live scenario and write its output folder. Finished runs survive an interruption, as in ``compare``."""
    scenario = live.simulated.scenario
    identity = {**scenario.identity(), "protocols": list(live.protocols), "live": True}
    programs = f"{code_hash(live.simulated)} {_etcd_version(live)} {live.etcd_path}"
    code = code_state_of(hash_running(LIVE, programs))
    kind, files = (TrialResult, FAILOVER_FILES) if isinstance(scenario, Failover) else (Result, comparison.FILES)
    outputs = [*files, DEVIATION_FILE, *(f"{SIMULATED}/{name}" for name in (*files, "manifest.json"))]
    run_all = partial(_run_all, live, progress)
    inputs = UsedInputs.of(live.simulated)
    return result_in(run_in_folder(scenario.name, identity, code, kind, run_all, scenario.out, outputs, inputs=inputs))


def _run_all(live: LiveSetup, progress: Progress, parts: Checkpoints[Any]) -> Done:
    setup = live.simulated
    scenario = live.simulated.scenario
    _simulate(setup, parts.folder / SIMULATED)  # first, so that it does not compete with live runs for the CPU
    if isinstance(scenario, Failover):
        done = run_trials(setup, scenario, progress, parts, _Work(live.etcd))
        kind = {"kind": KIND}
    else:
        done = _run_comparison(setup, progress, parts, _Work(live.etcd))
        kind = {}
    saved = tomllib.loads(scenario_toml(kind | scenario.identity())) | {"protocols": list(live.protocols)}
    (parts.folder / SCENARIO_FILE).write_text(to_toml(saved), encoding="utf-8")
    if done.manifest is None:
        return done
    write_csv(parts.folder / DEVIATION_FILE, COLUMNS, deviations(parts.folder / SIMULATED, parts.folder))
    load = {
        path.name.removesuffix(_LOAD_SUFFIX): msgspec.msgpack.decode(path.read_bytes())
        for path in sorted(parts.path.glob(f"*{_LOAD_SUFFIX}"))
    }
    command = _command(live) + (f" --etcd {quoted(relative_name(live.etcd_path))}" if live.etcd_path else "")
    done.manifest.update(
        command=command,
        violations=[msgspec.structs.replace(violation, replay=command) for violation in done.manifest["violations"]],
        live={"host": describe_host(), "etcd": _etcd_version(live), "load": load},
    )
    return done


def _simulate(setup: Setup, folder: Path) -> None:
    without_probes = partial(run_failover, plan=trials)  # as in the live trials
    run = without_probes if isinstance(setup.scenario, Failover) else comparison.run_prepared
    scenario = msgspec.structs.replace(setup.scenario, out=str(folder), jobs=min(setup.scenario.jobs, cores()))
    if isinstance(scenario, Failover):
        seeds = more_seeds(scenario.seeds, SIMULATED_PER_LIVE_TRIAL * len(scenario.seeds))
        scenario = msgspec.structs.replace(scenario, seeds=seeds)
    try:
        run(msgspec.structs.replace(setup, scenario=scenario))
    except Interrupted:  # the exception counts simulated runs, which the user would mistake for live ones
        raise KeyboardInterrupt from None


def _run_comparison(setup: Setup, progress: Progress, parts: Checkpoints[Result], work: _Work) -> Done:
    runs = plan(setup)

    def write(parts: Checkpoints[Result]) -> Done:
        results = load_results(runs, parts)
        if not results:
            return Done(0, len(runs), None)
        write_tables(setup, runs, results, parts)
        write_scorecard(parts.folder, setup, runs, results, ())
        return Done(len(results), len(runs), manifest_of(setup, runs, results, command_line))

    return run_tasks([runs], work, setup.scenario.jobs, progress, write, parts)


def _command(live: LiveSetup) -> str:
    """Return the command line that repeats this live run."""
    scenario = msgspec.structs.replace(live.simulated.scenario, protocols=live.protocols)
    # Flags cannot express a comparison with faults, because --fault selects failover trials.
    if scenario.faults and not isinstance(scenario, Failover):
        return f"consensus-bench live {SCENARIO_FILE}"
    default = type(scenario)(name="live", seeds=(1,), load_rates=(), conflict_levels=(), route=scenario.route)
    if not isinstance(default, Failover) and not scenario.workload.rate:
        default = msgspec.structs.replace(default, workload=Workload(clients=CLIENTS))
    return command_line(scenario, "live", default)


def _etcd_version(live: LiveSetup) -> str | None:
    return next((binary.version for binary in live.etcd.values()), None)


def describe_host() -> str:
    """Return the operating system, architecture and core count."""
    return f"{platform.system()} {platform.machine()}, {cores()} cores"
