"""Simulates published experiments and stores the results in one folder. An interrupted run can resume.

Stored results are reused as long as the code and the simulation settings are unchanged. Editing a published value, a
tolerance or the explanation of an out-of-tolerance result therefore updates the comparison without another simulation.
"""

from collections.abc import Sequence
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.files.input_records import relative_name
from consensus_bench.files.known_files import result_files
from consensus_bench.files.output import REPORT, images, remove
from consensus_bench.files.shell import quoted
from consensus_bench.folder.files import report_files
from consensus_bench.folder.integrity import listing
from consensus_bench.folder.manifest_file import write_manifest
from consensus_bench.folder.tables import Results
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.lab.hashed_code import REPRODUCE, hash_running
from consensus_bench.lab.lab import Lab, Progress, silent
from consensus_bench.lab.output_folder import OutputFolder, RunFolder, conduct
from consensus_bench.lab.pool import cancelled
from consensus_bench.lab.provenance import code_hash, code_state_of, sources_hash
from consensus_bench.lab.store import Store
from consensus_bench.lab.workers import Processes
from consensus_bench.reproduce.cases import Task, prepare_case, write_scenarios
from consensus_bench.reproduce.experiment import Experiment, find_experiment, read_experiment, shipped
from consensus_bench.reproduce.measures import Simulated, simulate
from consensus_bench.reproduce.values import DEFINITIONS, TABLE, write_values
from consensus_bench.scenario.resolve import Setup

KIND: Final = "reproduce"
FILES: Final = (*REPORT, TABLE, DEFINITIONS, *images("figures/deviation", "figures/experiment-*[0-9]"))


def reproduce(
    names: Sequence[str], out: Path | str | None = None, jobs: int = 0, progress: Progress = silent
) -> RunFolder:
    """Run or resume experiments, given by name or path, and write reproduce.csv and each case's scenario.

    Raises ``ConfigError`` before the first run if any of them is invalid.
    """
    experiments, groups = _prepare(names)
    tasks = [task for group in groups.values() for task in group]
    arguments = ["--all"] if list(names) == list(shipped()) else [relative_name(str(name)) for name in names]
    command = quoted("consensus-bench", KIND, *arguments)

    def experiment(lab: Lab) -> Results | None:
        found = iter(lab.map(_simulated, tasks))
        simulated = {name: [next(found) for _ in group] for name, group in groups.items()}
        manifest = {"kind": KIND, "command": command, "simulated": msgspec.to_builtins(simulated)}
        return None if lab.has_gaps else Results({}, manifest, len(tasks))

    identity = {"kind": KIND, "experiments": {name: _digest(group) for name, group in groups.items()}}
    output = OutputFolder(KIND, identity, code_state_of(_code_hash(tasks)), out, FILES, specs=_specs(tasks))
    folder = conduct(experiment, output, Processes(jobs), progress)
    write_values(folder.path, experiments, Manifest.of(folder.manifest))
    _add_to_result(folder, [TABLE, DEFINITIONS])
    for name, each in experiments.items():
        write_scenarios(folder.path, name, each.cases, groups[name])
    return folder


def _add_to_result(folder: RunFolder, names: Sequence[str]) -> None:
    """List files that each call writes anew, because a published value may change without any run."""
    listed = listing(folder.path, {*result_files(folder.manifest), *names})
    if folder.manifest | listed != folder.manifest:
        remove(folder.path, report_files(folder.path))
        write_manifest(folder.path, folder.manifest | listed)


def _prepare(names: Sequence[str]) -> tuple[dict[str, Experiment], dict[str, list[Task]]]:
    if not names:
        raise ConfigError("name at least one experiment")
    experiments = {}
    groups = {}
    for path in dict.fromkeys(map(find_experiment, names)):
        name = path.stem
        experiment = read_experiment(path)
        if name in experiments:
            raise ConfigError(f"{path}: another experiment is also named '{name}'; rename the file")
        experiments[name] = experiment
        groups[name] = [prepare_case(case, experiment, path) for case in experiment.cases]
    return experiments, groups


def _digest(tasks: Sequence[Task]) -> str:
    return sha256(msgspec.json.encode([task.identity() for task in tasks], order="sorted")).hexdigest()[:16]


def _specs(tasks: Sequence[Task]) -> list[str]:
    setups = (task.settings for task in tasks if isinstance(task.settings, Setup))
    processes = [process for setup in setups for process in setup.scenario.processes]
    return [*(task.protocol for task in tasks), *processes]


def _code_hash(tasks: Sequence[Task]) -> str:
    """Hash the package and the user's protocols, processes and workload traces."""
    setups = [task.settings for task in tasks if isinstance(task.settings, Setup)]
    inputs = [code_hash(setup) for setup in setups if setup.replay or setup.scenario.processes]
    return hash_running(REPRODUCE, " ".join([sources_hash({task.protocol for task in tasks}), *inputs]))


def _simulated(store: Store, task: Task) -> Simulated | None:
    """A case is stored as a whole, so that its operations need not be."""
    return store.result(_digest([task]), Simulated, partial(simulate, task, cancelled))
