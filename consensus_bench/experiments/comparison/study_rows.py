"""A main run in a study: its rows of ``summary.csv``, with what a comparison keeps in its other tables."""

from collections.abc import Iterable
from typing import Any, Final

from consensus_bench.experiments.comparison.scorecard import has_unanswered, leader_changes
from consensus_bench.folder.latency_tables import (
    ALL,
    BUSIEST,
    OF_REPLICA,
    PER_COMMIT,
    SUMMARY,
    Row,
    busiest_resource,
    costs_per_commit,
    replica_cells,
    rows_of_run,
    sites_of,
)
from consensus_bench.folder.study import TOLERATED_COLUMN
from consensus_bench.inputs.notices import warn_once
from consensus_bench.lab.lab import Lab
from consensus_bench.measure.impact import is_timed_by_writes
from consensus_bench.measure.metrics.deadline import observation_of
from consensus_bench.measure.metrics.latency_outages import first_fault_ns, longest_wait_ms, outages_ms
from consensus_bench.measure.metrics.plausibility import BELOW_BOUND_COLUMN, beats_bound, independent_samples, jitter_cv
from consensus_bench.measure.metrics.populations import POPULATION_COLUMNS, has_populations, populations
from consensus_bench.measure.metrics.treatment import FAULT_COLUMNS, injected_faults
from consensus_bench.measure.operations import Operations, window_of
from consensus_bench.measure.outcome import Finished, Numbers, Outcome
from consensus_bench.measure.run import Run
from consensus_bench.scenario.bounds import WriteQuorum, write_quorum
from consensus_bench.scenario.ignored import warn_of_tiny_timeouts
from consensus_bench.scenario.resolve import Setup
from consensus_bench.simulation.faults.effects import NO_EFFECT, TOOK_EFFECT, Injected, is_blocked_repair
from consensus_bench.simulation.faults.kinds import ChangeMembers
from consensus_bench.simulation.world_state import Settings

RUN_COLUMNS: Final = ("fast_share", "commits", *OF_REPLICA, *BUSIEST, *POPULATION_COLUMNS)
COLUMNS: Final = (
    *SUMMARY, TOLERATED_COLUMN, "leader_changes", BELOW_BOUND_COLUMN, *PER_COMMIT, "offered_ops", *RUN_COLUMNS,
    "longest_wait_ms", "outage_ms",
)  # fmt: skip
WITH_FAULTS: Final = (*COLUMNS, *FAULT_COLUMNS)
"""Every row has these cells, but the table of a study without faults omits the last ones."""


def latency_rows(setup: Setup, run: Run, lab: Lab) -> tuple[list[Row], Finished]:
    """Simulate ``run``. It has no rows after a violation."""
    finished = lab.outcomes([run])
    [(_, outcome)] = finished
    numbers = outcome.numbers
    if numbers is None:
        return [], finished
    if numbers.metrics:
        warn_once("a study does not store the metrics that processes record; use compare for those")
    warn_of_tiny_timeouts([numbers.diagnosis])

    [entry] = (each for each in setup.entries if each.label == run.protocol)
    table = outcome.operations
    rows = rows_of_run(run, table)
    changes = len(leader_changes(run, outcome))
    below_bound = below_bound_cell(run.settings, write_quorum(setup, entry), numbers.faults, rows)
    rate = run.settings.workload.rate or None
    of_run = (entry.tolerates(len(setup.sites)), changes, below_bound, *costs_per_commit(numbers), rate)

    by_site = _cells_by_site(run, numbers, table)
    cause = numbers.diagnosis.cause if has_unanswered(outcome) or is_blocked_repair(numbers.diagnosis.cause) else None
    faults = "; ".join(injected_faults(numbers.faults, run.settings)) or None
    outages = _outages_ms(run, outcome, numbers)
    wait_ms = longest_wait_ms(table, window_of(run.settings))
    site = SUMMARY.index("site")
    return [(*row, *of_run, *by_site[row[site]], wait_ms, outages[row[site]], cause, faults) for row in rows], finished


def _outages_ms(run: Run, outcome: Outcome, numbers: Numbers) -> dict[str, float]:
    window = window_of(run.settings)
    starts_ns = [each.start_ns for each in numbers.faults if each.outcome != NO_EFFECT]
    seen = observation_of(run.settings, window, first_fault_ns(starts_ns, window))
    operations = outcome.operations.of_kind("write") if is_timed_by_writes(run.settings) else outcome.operations
    return outages_ms(operations, sites_of(run), seen, has_faults=bool(starts_ns))


def _cells_by_site(run: Run, numbers: Numbers, operations: Operations) -> dict[str, tuple[Any, ...]]:
    """Return the cells of ``RUN_COLUMNS`` for ``ALL``, and for each client site with the replica that is there."""
    geography = run.settings.geography
    measured = operations.measured(window_of(run.settings))
    replicas = {
        geography.places[place]: dict(zip(OF_REPLICA, replica_cells(numbers, replica), strict=True))
        for replica, place in enumerate(geography.replicas)
    }

    found = {ALL: _of_all_sites(run, numbers, operations, replicas)}
    for number, place in enumerate(geography.clients):
        site = geography.places[place]
        found[site] = {"fast_share": measured.at_site(number).fast_share, **replicas.get(site, {})}
    return {site: tuple(map(cells.get, RUN_COLUMNS)) for site, cells in found.items()}


def _of_all_sites(
    run: Run, numbers: Numbers, operations: Operations, replicas: dict[str, dict[str, Any]]
) -> dict[str, Any]:
    cells: dict[str, Any] = {"fast_share": numbers.fast_share, "commits": numbers.commits}
    cells.update(zip(BUSIEST, busiest_resource([*replicas], numbers.usage), strict=True))
    for name in OF_REPLICA:
        worst = min if name == "caught_up" else max
        cells[name] = worst((own[name] for own in replicas.values() if own[name] is not None), default=None)

    if has_populations(run):
        cells.update(populations([(operations, window_of(run.settings))], run.shares))
    return cells


def below_bound_cell(settings: Settings, quorum: WriteQuorum, faults: Iterable[Injected], rows: Iterable[Row]) -> int:
    """Return 1 if some site's writes beat their lower bound, and otherwise 0. ``rows`` are those of ``summary.csv``.

    The bounds assume the first members and the matrix's delays, which a user process can shorten.
    """
    changed_members = any(
        fault.kind == ChangeMembers.__struct_config__.tag and fault.outcome == TOOK_EFFECT for fault in faults
    )
    if changed_members or settings.processes:
        return 0

    geography = settings.geography
    clients = {geography.places[client]: client for client in geography.clients}
    cv = jitter_cv(settings.jitter, geography)
    for cells in rows:
        row = dict(zip(SUMMARY, cells, strict=True))
        if row["metric"] != "execute" or row["site"] not in clients or row["write_p50_ms"] is None:
            continue
        floor_ms = quorum.floor_ms(geography, clients[row["site"]])
        samples = independent_samples(row["write_count"], settings.duration_s - settings.warmup_s)
        if beats_bound(row["write_p50_ms"], samples, floor_ms, cv, needs_majority=quorum.is_majority):
            return 1
    return 0
