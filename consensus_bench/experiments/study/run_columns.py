"""What ``compare`` stores of a run in its other tables, as further columns of a study's rows."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from consensus_bench.experiments.comparison.scorecard import POPULATION_COLUMNS, populations
from consensus_bench.folder.latency_tables import ALL, BUSIEST, OF_REPLICA, busiest_resource, replica_cells
from consensus_bench.measure.impact import trial_events
from consensus_bench.measure.metrics.downtime import longest_outage_ms
from consensus_bench.measure.operations import Operations, window_of
from consensus_bench.measure.outcome import Numbers
from consensus_bench.measure.run import Run
from consensus_bench.simulation.faults.effects import Injected
from consensus_bench.simulation.world_state import Settings

RUN_COLUMNS: Final = ("fast_share", "commits", *OF_REPLICA, *BUSIEST, *POPULATION_COLUMNS)


class _Observed(NamedTuple):
    """Implements ``ObservedRun`` for a stored result."""

    settings: Settings
    fault_log: list[Injected]
    suspicions: list[tuple[int, int]]
    elections: list[tuple[int, int]]
    group_elections: list[tuple[int, int, int]]

    @classmethod
    def of(cls, run: Run, numbers: Numbers) -> _Observed:
        settings = replace(run.settings, duration_s=numbers.duration_s or run.settings.duration_s)
        return cls(settings, numbers.faults, numbers.suspicions, numbers.elections, numbers.group_elections)


def cells_by_site(run: Run, numbers: Numbers, operations: Operations) -> dict[str, tuple[Any, ...]]:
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


def outage_ms(run: Run, numbers: Numbers, operations: Operations) -> float:
    """Return the longest gap in the responses to all sites, as a scorecard shows it."""
    return longest_outage_ms(operations, trial_events(_Observed.of(run, numbers), operations, 0))


def _of_all_sites(
    run: Run, numbers: Numbers, operations: Operations, replicas: dict[str, dict[str, Any]]
) -> dict[str, Any]:
    cells: dict[str, Any] = {"fast_share": numbers.fast_share, "commits": numbers.commits}
    cells.update(zip(BUSIEST, busiest_resource([*replicas], numbers.usage), strict=True))
    for name in OF_REPLICA:
        cells[name] = max((own[name] for own in replicas.values() if own[name] is not None), default=None)

    workload = run.settings.workload
    if run.shares and workload.keys == "conflict" and 0 < workload.conflict < 100:
        cells.update(populations([(operations, window_of(run.settings))], run.shares))
    return cells
