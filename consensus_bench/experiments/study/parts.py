"""Divides an experiment of any kind into the parts that a study executes and stores.

A part is a task of the kind's own command, with one protocol and seed: a run, a trial or a search. The kind's function
turns it into rows. Only these are stored, because the operations of a large study would fill a disk.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec
from msgspec.structs import replace

from consensus_bench.contract.registry import user_digest
from consensus_bench.experiments.comparison import study_rows as comparison
from consensus_bench.experiments.elections import run as elections
from consensus_bench.experiments.failover import study_rows as failover
from consensus_bench.experiments.failover.run import trial_command
from consensus_bench.experiments.failover.trial import timed_trials
from consensus_bench.experiments.table_kinds import TABLE_KINDS, TableKind
from consensus_bench.experiments.throughput import run as throughput
from consensus_bench.experiments.throughput.estimate import PILOT_RATE
from consensus_bench.experiments.throughput.plan import Search
from consensus_bench.folder.latency_tables import Row
from consensus_bench.folder.study import Values
from consensus_bench.lab.lab import Lab
from consensus_bench.lab.manifest import replay
from consensus_bench.lab.provenance import package_hash, process_source_digest
from consensus_bench.lab.user_protocols import values_digest
from consensus_bench.measure.outcome import Outcome
from consensus_bench.measure.run import Run, digest
from consensus_bench.scenario.election_setup import Prepared
from consensus_bench.scenario.elections import Elections, command_line
from consensus_bench.scenario.input_names import Input
from consensus_bench.scenario.resolve import Setup
from consensus_bench.scenario.run_list import plan
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.world_state import Settings

ELECTIONS: Final = "elections"
SAMPLE_OPERATIONS: Final = 1000
"""The approximate number of operations simulated to estimate a run's speed."""
ELECTION: Final = 12
"""The cost of one election, in simulated operations."""

_Task: TypeAlias = Run | Search | Setup | Prepared
_Rows: TypeAlias = tuple[Iterable[Row], Iterable[tuple[object, Outcome]]]
"""The rows, and the simulations whose checks count."""


class _Kind(NamedTuple):
    """What a study needs of a kind of experiment. Each function gets a combination's ``Setup`` first."""

    columns: tuple[str, ...]
    tasks: Callable[[Setup], Sequence[_Task]]
    rows: Callable[[Any, Any, Lab], _Rows]
    command: Callable[[Any, Any], str]
    """Returns the command that repeats a task."""


_KINDS: Final = {
    "compare": _Kind(comparison.COLUMNS, plan, comparison.latency_rows, replay),
    "failover": _Kind(failover.COLUMNS, timed_trials, failover.trial_rows, trial_command),
    "throughput": _Kind(
        throughput.STUDY_COLUMNS, throughput.searches, throughput.search_rows, throughput.search_command
    ),
}


def _kind(name: str) -> _Kind:
    if table := TABLE_KINDS.get(name):
        return _Kind(table.columns, table.singles, partial(_table_rows, table), partial(_table_command, table))
    return _KINDS[name or "compare"]


def _table_rows(kind: TableKind, _setup: Setup, single: Setup, lab: Lab) -> _Rows:
    return kind.experiment(single, lab)


def _table_command(kind: TableKind, _setup: Setup, single: Setup) -> str:
    return kind.command(single.scenario)


def columns(kind: str) -> tuple[str, ...]:
    """Return the result columns for a kind of study."""
    return elections.STUDY_COLUMNS if kind == ELECTIONS else _kind(kind).columns


class Part(msgspec.Struct, frozen=True, kw_only=True):
    """A task of one combination of settings, which any process can execute. Users know it as a run.

    Combinations share a part if they differ only in settings that do not apply to its protocol.
    """

    key: str
    """A hash of the code and of everything else that affects the rows, but ``values``."""
    protocol: str
    seed: int
    weight: float
    """The estimated cost in simulated operations or, after ``estimate_costs``, in seconds."""
    subject: _Task
    setup: Setup | Elections
    rows: Callable[[Lab], _Rows]
    command: Callable[[], str]
    specs: tuple[str, ...]
    """Its protocol and processes."""
    where: str = ""
    """Names the first combination that needs it, such as "clients=10"."""
    values: Values = ()
    """Those of the user's code. They are not in the key, because they may include a shard's number."""
    stand_ins: tuple[Part, ...] = ()
    """For a trial that does not wait for a copy of the state, those that do. It is repeated if they cannot stand in."""

    @property
    def scenario(self) -> Scenario | Elections:
        """The settings of the first combination that needs it."""
        return self.setup.scenario if isinstance(self.setup, Setup) else self.setup

    @property
    def latency_run(self) -> Run | None:
        """The subject, in a study of ``compare``."""
        return self.subject if isinstance(self.subject, Run) and self.subject.purpose == "main" else None


def parts_of(setup: Setup) -> list[Part]:
    """Divide the experiment of one combination."""
    kind = _kind(setup.scenario.command)
    parts = [_part(kind, setup, task) for task in kind.tasks(setup)]
    waiting = [(part, part.subject) for part in parts if isinstance(part.subject, Run) and part.subject.waits_for_copy]
    return [_with_stand_ins(part, waiting) for part in parts]


def _with_stand_ins(part: Part, waiting: Sequence[tuple[Part, Run]]) -> Part:
    trial = part.subject
    if not isinstance(trial, Run) or trial.waits_for_copy:
        return part
    own = tuple(each for each, run in waiting if (run.protocol, run.fault) == (trial.protocol, trial.fault))
    return replace(part, key=digest(part.key, [each.key for each in own]), stand_ins=own)


def waiting_for_copy(part: Part) -> Part:
    """Return the trial ``part``, prolonged for a copy of the state."""
    assert isinstance(part.setup, Setup) and isinstance(part.subject, Run)
    trial = replace(part.subject, waits_for_copy=True)
    return replace(part, subject=trial, rows=partial(failover.trial_rows, part.setup, trial), stand_ins=())


def _part(kind: _Kind, setup: Setup, task: _Task) -> Part:
    scenario = setup.scenario
    first = _first_run(task)
    settings = first.settings
    inputs: list[object] = [replace(first, settings=_portable(settings, first.protocol), weight=0, shares=())]
    if len(set(setup.shares)) > 1:  # the rows of all sites then depend on the shares
        inputs.append(setup.shares)
    if isinstance(task, Search):
        inputs += (scenario.duration, scenario.warmup, task.slo)
    if isinstance(task, Setup):
        inputs.append(task.scenario.identity())

    return Part(
        key=_key(settings.protocol, inputs),
        protocol=first.protocol,
        seed=first.seed,
        weight=task.weight if isinstance(task, Search) else first.weight,
        subject=task,
        setup=setup,
        rows=partial(kind.rows, setup, task),
        command=partial(kind.command, setup, task),
        specs=(settings.protocol, *scenario.processes),
    )


def election_part(label: str, settings: Elections, prepared: Prepared) -> Part:
    """Plan all elections of one protocol and seed. They have no ``Setup``."""
    return Part(
        key=_key(settings.protocol, (label, prepared.trial, prepared.since_crash_ns, prepared.trials, prepared.seed)),
        protocol=label,
        seed=prepared.seed,
        weight=float(ELECTION * prepared.trials),
        subject=prepared,
        setup=settings,
        rows=partial(elections.election_rows, label, prepared),
        command=partial(command_line, settings),
        specs=(settings.protocol,),
    )


def _first_run(task: _Task) -> Run:
    if isinstance(task, Search):
        settings = task.settings(min(PILOT_RATE, task.unbatched_leader_ops))
        return Run(
            "capacity", task.entry.label, task.seed, None, settings, settings.workload.rate * settings.duration_s
        )
    if isinstance(task, Setup):
        return plan(task)[0]
    assert isinstance(task, Run)
    return task


def _key(spec: str, inputs: object) -> str:
    """Identify a protocol by its name and code, independently of its file's path, and hash it with ``inputs``."""
    return digest(spec.rpartition(":")[2], package_hash(), user_digest(spec), inputs)


def _portable(settings: Settings, label: str) -> Settings:
    """Prepare ``settings`` for hashing, by replacing user processes and workload trace rows with their digests."""
    trace = settings.trace and replace(settings.trace, sites=())
    processes = tuple(map(process_source_digest, settings.processes))
    name = Input("workload", settings.workload.name, "workload").given  # a folder's record has the same runs
    workload = replace(settings.workload, name=name, layout=msgspec.UNSET)
    return replace(settings, protocol=label, workload=workload, trace=trace, processes=processes, topology=None)


def values_of(specs: Iterable[str]) -> Values:
    """Return the values that the user's code among ``specs`` has in this process."""
    return tuple((spec.rpartition(":")[2], found) for spec in specs if (found := values_digest(spec)))


def shortened(part: Part) -> Part:
    """Return a short, fault-free sample of ``part``, for estimating its running time."""
    if isinstance(part.setup, Elections):
        assert isinstance(part.subject, Prepared)
        count = min(part.subject.trials, SAMPLE_OPERATIONS // ELECTION)
        return election_part(part.protocol, part.setup, replace(part.subject, trials=count))

    first = _first_run(part.subject)
    share = min(1.0, max(SAMPLE_OPERATIONS / first.weight, 0.5 / first.settings.duration_s))
    fault_free = replace(first.settings, faults=(), nemesis=None, processes=())
    short = replace(fault_free, duration_s=share * fault_free.duration_s, warmup_s=0.0)
    run = Run("main", part.protocol, part.seed, None, short, share * first.weight, shares=first.shares)
    return _part(_KINDS["compare"], part.setup, run)
