"""The parts into which a study divides each kind of experiment, and the rows of the results table that each gives.

A part has one protocol and seed. It is stored as its rows, because the operations of a large study would fill a disk.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final, TypeAlias

import msgspec

from consensus_bench.contract.options import option_value
from consensus_bench.contract.registry import find_protocol, make_options, user_digest
from consensus_bench.experiments.comparison.scorecard import has_unanswered, leader_changes
from consensus_bench.experiments.elections.resolve import Prepared
from consensus_bench.experiments.elections.run import elect_ns
from consensus_bench.experiments.failover.run import reported_checks, trial_command
from consensus_bench.experiments.failover.tables import rows_of_trial
from consensus_bench.experiments.failover.trial import timed_trials
from consensus_bench.experiments.study.fault_latencies import latencies_by_site
from consensus_bench.experiments.study.lower_bound import below_bound_cell
from consensus_bench.experiments.study.run_columns import RUN_COLUMNS, cells_by_site, outage_ms
from consensus_bench.experiments.table_kinds import TABLE_KINDS, TableKind
from consensus_bench.experiments.throughput.estimate import PILOT_RATE
from consensus_bench.experiments.throughput.findings import Findings
from consensus_bench.experiments.throughput.plan import Search
from consensus_bench.experiments.throughput.run import searches
from consensus_bench.experiments.throughput.tables import Maximum, all_up_to_date, capacity_range, cause, maximum
from consensus_bench.folder import elections as election_tables
from consensus_bench.folder.contention import hot_write_share, quorum_round_ms
from consensus_bench.folder.failover import FAILOVER
from consensus_bench.folder.latency_tables import ALL, PER_COMMIT, SUMMARY, costs_per_commit, rows_of_run
from consensus_bench.folder.study import FAULT_LATENCIES, TOLERATED_COLUMN, Values
from consensus_bench.folder.throughput import CAUSE
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.inputs.notices import warn_once
from consensus_bench.lab.lab import Lab
from consensus_bench.lab.manifest import manifest_settings, single_run_scenario
from consensus_bench.lab.pool import cancelled
from consensus_bench.lab.provenance import package_hash, process_source_digest
from consensus_bench.lab.store import Store
from consensus_bench.lab.user_protocols import values_digest
from consensus_bench.measure.execution import NO_ERROR
from consensus_bench.measure.metrics.election_spread import SPREAD_COLUMN, election_spread_ms
from consensus_bench.measure.metrics.plausibility import BELOW_BOUND_COLUMN
from consensus_bench.measure.metrics.treatment import injected_faults
from consensus_bench.measure.run import Run, digest
from consensus_bench.scenario import elections, failover, throughput
from consensus_bench.scenario.bounds import WriteQuorum, write_quorum
from consensus_bench.scenario.command_line import replay_command
from consensus_bench.scenario.ignored import warn_of_tiny_timeouts
from consensus_bench.scenario.input_names import Input
from consensus_bench.scenario.resolve import Setup
from consensus_bench.scenario.run_list import plan, plan_run
from consensus_bench.scenario.scenario import Scenario
from consensus_bench.simulation.world_state import Settings
from consensus_bench.verification import Check

Rows: TypeAlias = list[tuple[Any, ...]]
ELECTIONS: Final = "elections"
ELECTION_COLUMNS: Final = ("protocol", "seed", "elections", "without_leader", *election_tables.TIMES)
SEARCH_COLUMNS: Final = ("protocol", "seed", *Maximum._fields)
_EVIDENCE_COLUMNS: Final = (
    "low_ops", "high_ops", "all_up_to_date", "local_reads", "hot_write_share", "quorum_round_ms",
)  # fmt: skip
SAMPLE_OPERATIONS: Final = 1000
"""The approximate number of operations simulated to estimate a run's speed."""
ELECTION: Final = 12
"""The cost of one election, in simulated operations."""


class Part(msgspec.Struct, frozen=True, kw_only=True):
    """A part of one combination of settings, which any process can execute. Users know it as a run.

    Combinations share a part if they differ only in settings that do not apply to its protocol.
    """

    key: str
    """A hash of the code and of everything else that affects the rows, but ``values``."""
    protocol: str
    seed: int
    weight: float
    """The estimated cost in simulated operations or, after ``estimate_costs``, in seconds."""
    subject: Run | Search | Prepared | Setup
    scenario: Scenario | elections.Elections
    rows: Callable[[Store], tuple[Rows, Sequence[Check]]]
    """Simulates the subject, and returns its rows and checks."""
    command: Callable[[], str]
    """Returns the command that reproduces it."""
    specs: tuple[str, ...]
    """Its protocol and processes."""
    where: str = ""
    """Names the first combination that needs it, such as "clients=10"."""
    values: Values = ()
    """Those of the user's code. They are not in the key, because they may include a shard's number."""

    @property
    def latency_run(self) -> Run | None:
        """The subject, in a study of ``compare``."""
        return self.subject if isinstance(self.subject, Run) and self.subject.purpose == "main" else None


def values_of(specs: Iterable[str]) -> Values:
    """Return the values that the user's code among ``specs`` has in this process."""
    return tuple((spec.rpartition(":")[2], found) for spec in specs if (found := values_digest(spec)))


def _key(spec: str, *settings: object) -> str:
    """Identify a protocol by its name and code, independently of its file's path, and hash it with ``settings``."""
    return digest(spec.rpartition(":")[2], package_hash(), user_digest(spec), *settings)


def portable(settings: Settings, label: str) -> Settings:
    """Prepare ``settings`` for hashing, by replacing user processes and workload trace rows with their digests."""
    trace = settings.trace and msgspec.structs.replace(settings.trace, sites=())
    processes = tuple(map(process_source_digest, settings.processes))
    name = Input("workload", settings.workload.name, "workload").given  # a folder's record has the same runs
    workload = msgspec.structs.replace(settings.workload, name=name, layout=msgspec.UNSET)
    return msgspec.structs.replace(
        settings, protocol=label, workload=workload, trace=trace, processes=processes, topology=None
    )


def _tolerated(settings: Settings) -> int:
    protocol = find_protocol(settings.protocol)
    size = len(settings.geography.replicas)
    return protocol.tolerates(size, make_options(protocol, settings.options, size))


def _spread_ms(settings: Settings) -> float:
    options = make_options(find_protocol(settings.protocol), settings.options, len(settings.geography.replicas))
    return election_spread_ms([msgspec.structs.asdict(options)])


# compare


def latency_parts(setup: Setup, seeds: Sequence[int] = ()) -> list[Part]:
    """Plan a part for each run. ``seeds`` overrides the scenario's."""
    scenario = setup.scenario
    entries = dict(zip((entry.label for entry in setup.entries), scenario.protocols, strict=True))
    quorums = {entry.label: write_quorum(setup, entry) for entry in setup.entries}
    return [_latency_part(run, scenario, entries[run.protocol], quorums[run.protocol]) for run in plan(setup, seeds)]


def _latency_part(run: Run, scenario: Scenario, entry: str, quorum: WriteQuorum | None = None) -> Part:
    rows = partial(_latency_rows, run, quorum)
    return _part_of_run(run, scenario, run.shares, rows, partial(replay_command, scenario, entry, run))


def _part_of_run(
    run: Run,
    scenario: Scenario,
    shares: Sequence[float],
    rows: Callable[[Store], tuple[Rows, Sequence[Check]]],
    command: Callable[[], str],
) -> Part:
    settings = run.settings
    covered = msgspec.structs.replace(run, settings=portable(settings, run.protocol), weight=0, shares=())
    is_weighted = len(set(shares)) > 1  # the rows of all sites then depend on the shares
    return Part(
        key=_key(settings.protocol, covered, shares if is_weighted else ()),
        protocol=run.protocol,
        seed=run.seed,
        weight=run.weight,
        subject=run,
        scenario=scenario,
        rows=rows,
        command=command,
        specs=(settings.protocol, *settings.processes),
    )


def _latency_rows(run: Run, quorum: WriteQuorum | None, store: Store) -> tuple[Rows, Sequence[Check]]:
    outcome = store.simulator(run, cancelled)
    numbers = outcome.numbers
    if numbers is None:
        return [], outcome.checks
    if numbers.metrics:
        warn_once("a study does not store the metrics that processes record; use compare for those")
    warn_of_tiny_timeouts([numbers.diagnosis])

    table = outcome.operations
    cause = numbers.diagnosis.cause if has_unanswered(outcome) else None
    faults = "; ".join(injected_faults(numbers.faults, run.settings)) or None
    changes = len(leader_changes(run, outcome)) if find_protocol(run.settings.protocol).has_leader else None
    rows = rows_of_run(run, table)
    below_bound = quorum and below_bound_cell(run.settings, quorum, numbers.faults, rows)
    costs = costs_per_commit(numbers)
    of_run = (_tolerated(run.settings), changes, below_bound, *costs, run.settings.workload.rate or None)

    further = cells_by_site(run, numbers, table)
    outages = {ALL: outage_ms(run, numbers, table)}
    site = SUMMARY.index("site")
    return [(*row, *of_run, *further[row[site]], cause, faults, outages.get(row[site])) for row in rows], outcome.checks


# failover


def trial_parts(setup: Setup) -> list[Part]:
    """Plan a part for each trial."""
    scenario = setup.scenario
    shares = scenario.shares
    return [
        _part_of_run(
            trial,
            scenario,
            [*shares.values()],
            partial(_trial_rows, trial, shares),
            partial(trial_command, scenario, trial),
        )
        for trial in timed_trials(setup)
    ]


def _trial_rows(trial: Run, shares: Mapping[str, float], store: Store) -> tuple[Rows, Sequence[Check]]:
    outcome = store.simulator(trial, cancelled)
    if outcome.impact is None:
        return [], reported_checks(outcome)

    of_trial = (_tolerated(trial.settings), _spread_ms(trial.settings))
    latencies = latencies_by_site(trial, outcome.impact, shares)
    site = FAILOVER.index("site")
    rows = [(*row, *of_trial, *latencies[row[site]]) for row in rows_of_trial(trial, outcome.impact)]
    return rows, reported_checks(outcome)


# throughput


def search_parts(setup: Setup) -> list[Part]:
    """Plan a part for each search."""
    scenario = setup.scenario
    return [
        Part(
            key=_key(search.entry.spec, search_inputs(search)),
            protocol=search.entry.label,
            seed=search.seed,
            weight=search.weight,
            subject=search,
            scenario=scenario,
            rows=partial(_search_rows, search),
            command=partial(_search_command, search),
            specs=(search.entry.spec, *scenario.processes),
        )
        for search in searches(setup)
    ]


def search_inputs(search: Search) -> tuple[Any, ...]:
    """Return all that determines the runs of ``search``, besides the code."""
    scenario = search.setup.scenario
    return portable(search.settings(PILOT_RATE), search.entry.label), scenario.duration, scenario.warmup, search.slo


def _search_command(search: Search) -> str:
    return throughput.throughput_command(single_run_scenario(search.setup, search.entry.label, search.seed))


def _search_rows(search: Search, store: Store) -> tuple[Rows, Sequence[Check]]:
    findings = Findings(search, store.outcome)
    found = maximum([findings])
    checks = [check for _, outcome in findings.finished for check in outcome.checks]
    if not found:
        return [], checks

    size = len(search.setup.sites)
    read_mode = option_value(search.entry.all_options(size), "reads", "") or None
    local_reads = search.setup.workload.reads > 0 and read_mode == "local"
    up_to_date = None if findings.only_stopped_replicas_lag else all_up_to_date([findings])
    manifest = Manifest.of(msgspec.to_builtins(manifest_settings(search.setup)))
    contention = (hot_write_share(manifest), quorum_round_ms(manifest))
    evidence = (*capacity_range(findings), up_to_date, int(local_reads), *contention)
    return [
        (search.entry.label, search.seed, *found, search.entry.tolerates(size), *evidence, *cause(findings))
    ], checks


# elections


def election_part(label: str, settings: elections.Elections, prepared: Prepared) -> Part:
    """Plan all elections of one protocol and seed."""
    return Part(
        key=_key(settings.protocol, election_inputs(label, prepared)),
        protocol=label,
        seed=prepared.seed,
        weight=float(ELECTION * prepared.trials),
        subject=prepared,
        scenario=settings,
        rows=partial(_election_rows, label, prepared),
        command=partial(elections.command_line, settings),
        specs=(settings.protocol,),
    )


def election_inputs(label: str, prepared: Prepared) -> tuple[Any, ...]:
    """Return all that determines the election times, besides the code."""
    return label, prepared.trial, prepared.since_crash_ns, prepared.trials, prepared.seed


def _election_rows(label: str, prepared: Prepared, _store: Store) -> tuple[Rows, Sequence[Check]]:
    try:
        times_ns = [elect_ns(prepared, number) for number in range(prepared.trials)]
    except Exception as error:  # report any protocol error without stopping the other runs
        return [], [Check(NO_ERROR, "violated", 0, f"{type(error).__name__}: {error}")]
    found = election_tables.summary([None if t is None else t / 1e6 for t in times_ns])
    return [(label, prepared.seed, *found.values())], []


# A ``TableKind``.


def table_parts(setup: Setup) -> list[Part]:
    """Plan a call of the kind's function for each protocol and seed."""
    kind = TABLE_KINDS[setup.scenario.command]
    parts = []
    for seed in setup.scenario.seeds:
        for entry in setup.entries:
            scenario = single_run_scenario(setup, entry.label, seed)
            single = msgspec.structs.replace(setup, scenario=scenario, entries=(entry,))
            sample = plan_run(single, "main", entry, seed, None)
            part = Part(
                key=_key(entry.spec, scenario.identity(), portable(sample.settings, entry.label)),
                protocol=entry.label,
                seed=seed,
                weight=sample.weight,
                subject=single,
                scenario=scenario,
                rows=partial(_table_rows, kind, single),
                command=partial(kind.command, scenario),
                specs=(entry.spec, *scenario.processes),
            )
            parts.append(part)
    return parts


def _table_rows(kind: TableKind, setup: Setup, store: Store) -> tuple[Rows, Sequence[Check]]:
    rows, finished = kind.experiment(setup, Lab(store))
    return [tuple(row) for row in rows], [check for _, outcome in finished for check in outcome.checks]


# All kinds.


def parts_of(setup: Setup) -> list[Part]:
    """Divide the experiment of one combination."""
    dividers: dict[str, Callable[[Setup], list[Part]]] = {
        Scenario.command: latency_parts,
        failover.KIND: trial_parts,
        throughput.KIND: search_parts,
    }
    return dividers.get(setup.scenario.command, table_parts)(setup)


def shortened(part: Part) -> Part:
    """Return a short, fault-free sample of ``part``, for estimating its running time."""
    subject = part.subject
    if isinstance(part.scenario, elections.Elections):
        assert isinstance(subject, Prepared)
        count = min(subject.trials, SAMPLE_OPERATIONS // ELECTION)
        return election_part(part.protocol, part.scenario, msgspec.structs.replace(subject, trials=count))

    if isinstance(subject, Search):
        settings = subject.settings(min(PILOT_RATE, subject.unbatched_leader_ops))
        subject = Run("main", part.protocol, part.seed, None, settings, settings.workload.rate * settings.duration_s)
    if isinstance(subject, Setup):
        subject = plan(subject)[0]
    assert isinstance(subject, Run)
    settings = subject.settings
    share = min(1.0, max(SAMPLE_OPERATIONS / subject.weight, 0.5 / settings.duration_s))
    fault_free = msgspec.structs.replace(settings, faults=(), nemesis=None, processes=())
    short = msgspec.structs.replace(fault_free, duration_s=share * settings.duration_s, warmup_s=0.0)
    run = Run("main", part.protocol, part.seed, None, short, share * subject.weight, shares=subject.shares)
    return _latency_part(run, part.scenario, part.protocol)


def columns(kind: str) -> tuple[str, ...]:
    """Return the result columns for a kind of study."""
    of_other_kinds = {
        **{name: each.columns for name, each in TABLE_KINDS.items()},
        ELECTIONS: ELECTION_COLUMNS,
        failover.KIND: (*FAILOVER, TOLERATED_COLUMN, SPREAD_COLUMN, *FAULT_LATENCIES),
        throughput.KIND: (*SEARCH_COLUMNS, TOLERATED_COLUMN, *_EVIDENCE_COLUMNS, *CAUSE),
    }
    of_comparison = (*SUMMARY, TOLERATED_COLUMN, "leader_changes", BELOW_BOUND_COLUMN, *PER_COMMIT, "offered_ops")
    return of_other_kinds.get(kind, (*of_comparison, *RUN_COLUMNS))
