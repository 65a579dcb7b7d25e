"""Makes the tables of runs that measure latency.

A run that violated a safety property is left out of the tables and reported in ``checks.json``.
"""

import csv
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from decimal import Decimal
from itertools import takewhile
from pathlib import Path
from typing import Any, Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.contract.registry import user_digest
from consensus_bench.folder.parquet import OperationsFile, TimelineFile
from consensus_bench.folder.tables import Csv, Tables, json_text
from consensus_bench.inputs.tabular.writing import open_csv
from consensus_bench.measure.metrics.availability import SITE_METRICS, Values, over_runs, site_metrics
from consensus_bench.measure.metrics.by_kind import (
    OPERATION_KINDS,
    for_each_kind,
    kinds_in,
    prefixed,
    samples_by_kind,
    summarise_by_kind,
    variants,
)
from consensus_bench.measure.metrics.by_site import METRICS_BY_SITE
from consensus_bench.measure.metrics.definition import RATE, Column, columns_of
from consensus_bench.measure.metrics.latency import (
    METRICS,
    NS_PER_MS,
    NS_PER_S,
    Latencies,
    LatencySamples,
    Metric,
    latency_samples,
    summarise,
    with_stalls,
)
from consensus_bench.measure.metrics.staleness import (
    STALENESS_COLUMNS,
    LocalReads,
    StalenessSummary,
    staleness_cells,
    staleness_samples,
)
from consensus_bench.measure.metrics.weighted import (
    WEIGHTED_COLUMNS,
    as_reported,
    mean_of_sites,
    uncensored_if_few,
    weighted_statistics,
)
from consensus_bench.measure.operations import Operations, Window, window_of
from consensus_bench.measure.outcome import Finished, Numbers, passed
from consensus_bench.measure.probes import RESOURCES_THAT_LIMIT, Probe
from consensus_bench.measure.run import Purpose, Run
from consensus_bench.scenario.bounds import bounds
from consensus_bench.scenario.resolve import Setup
from consensus_bench.simulation.fault_free_world import Usage

ALL: Final = "ALL"
FAILURES: Final = "failures"
_LATEST_RUN: Final = slice(-1, None)
_ALL_RUNS: Final = slice(None)
_LATENCIES: Final = Latencies.__struct_fields__
_OF_SWEEPS: Final = ("count", "mean_ms", "p50_ms", "p99_ms")
_BY_SHARE: Final = ("sites_mean_ms", "sites_p50_ms", "sites_p99_ms")
_WEIGHTED_OF_SWEEPS: Final = (*_BY_SHARE, *variants(_BY_SHARE))
_WEIGHTED: Final = sorted(WEIGHTED_COLUMNS, key=lambda name: "p95" in name)
FASTEST: Final = "fastest_ms"
_OF_LATENCIES: Final = columns_of(Latencies)
_SUMMARY_CELLS: Final = {
    "protocol": Column(cell=str),
    "seed": Column(cell=int),
    "site": Column(cell=str),
    "metric": Column(cell=str),
    "count": _OF_LATENCIES["count"],
    "throughput_ops": Column(RATE, "Achieved throughput, not the maximum", section="Throughput", digits=0),
    **_OF_LATENCIES,
    **{name: Column(cell=each.cell) for name, each in SITE_METRICS.items()},
    **{prefixed(kind, name): each for kind in OPERATION_KINDS for name, each in _OF_LATENCIES.items()},
    **dict(zip(STALENESS_COLUMNS, columns_of(StalenessSummary).values(), strict=True)),
    **dict.fromkeys((*_WEIGHTED, FASTEST, *variants([FASTEST])), Column()),
}
SUMMARY_COLUMNS: Final = {
    name: each._replace(metric=METRICS_BY_SITE.get(name, each.metric)) for name, each in _SUMMARY_CELLS.items()
}
"""Most are declared where they are computed."""
SUMMARY: Final = tuple(SUMMARY_COLUMNS)
BUSIEST: Final = ("busiest_site", "busiest_resource", "utilisation")
LOAD: Final = (
    "protocol", "seed", "offered_ops", "count", "throughput_ops", "mean_ms", "p50_ms", "p99_ms", *BUSIEST,
    "stuck_share", "saturated", "duration_s", *variants(_OF_SWEEPS),
    *_WEIGHTED_OF_SWEEPS,
)  # fmt: skip
CONFLICT: Final = (
    "protocol", "seed", "conflict_percent", "metric", "count", "fast_share", "mean_ms", "p50_ms", "p99_ms",
    *variants(_OF_SWEEPS), *_WEIGHTED_OF_SWEEPS,
)  # fmt: skip
PER_COMMIT: Final = ("messages_per_commit", "bytes_per_commit", "fsyncs_per_commit", "leader_messages_per_commit")
COSTS: Final = ("protocol", "seed", "commits", *PER_COMMIT)
OF_REPLICA: Final = (
    "cpu", "network_card", "disk", "lag_commands", "falls_behind", "groups_led", "groups_hosted",
    "catch_up_ms", "caught_up", "copies", "complete_copies",
)  # fmt: skip
RESOURCES: Final = ("protocol", "seed", "replica", "site", *OF_REPLICA, *BUSIEST[1:])
BOUNDS: Final = ("protocol", "site", "metric", "bound_ms", "floor_ms")
COUNTING_FLOOR: Final = "counting_floor_ms"
"""Follows ``BOUNDS`` if the clients of some protocol count replies."""
FAULTS: Final = ("protocol", "seed", "kind", "target", "start_ms", "end_ms", "outcome", "fault", "keys")
RECORDED: Final = ("protocol", "seed", "time_s", "metric", "site", "value")

Row = Sequence[Any]


def main_tables(setup: Setup, main: Finished) -> Tables:
    """Return the tables of the runs that measure latency, except for ``summary_table``."""
    scenario = setup.scenario
    done = passed(main)
    own = {entry.label for entry in setup.entries if user_digest(entry.spec)}
    facts = sorted({fact for run, numbers in done if run.protocol in own for fact in numbers.facts})
    labels = [entry.label for entry in setup.entries]

    tables: Tables = {
        "costs.csv": Csv((*COSTS, *(f"noted_{fact}" for fact in facts)), _costs(done, facts)),
        "resources.csv": Csv(RESOURCES, _resources(setup, done)),
        "bounds.csv": _bounds(setup),
        "operations.parquet": OperationsFile(main, labels, setup.client_sites),
        "timeline.parquet": TimelineFile(main, labels, setup.client_sites),
    }
    if scenario.faults or scenario.nemesis or scenario.processes:
        tables["faults.csv"] = Csv(FAULTS, _faults(done))
    if scenario.processes:
        tables["metrics.csv"] = Csv(RECORDED, _recorded(done))
    return tables


def load_table(setup: Setup, finished: Finished) -> Csv:
    """Return ``load.csv`` for those of the runs that are levels of the load sweep."""
    return Csv(LOAD, _reported(LOAD, _load(setup, _passed("load", finished))))


def conflict_table(finished: Finished) -> Csv:
    """Return the table of those of the runs that are levels of a conflict sweep."""
    return Csv(CONFLICT, _reported(CONFLICT, _conflict(_passed("conflict", finished))))


def _reported(header: Sequence[str], rows: Iterable[Row]) -> Iterator[Row]:
    for row in rows:
        cells = dict(zip(header, row, strict=True))
        yield [*map(as_reported(cells, cells).get, header)]


def _passed(purpose: Purpose, finished: Finished) -> list[tuple[Run, Numbers]]:
    return [(run, numbers) for run, numbers in passed(finished) if run.purpose == purpose]


def read_csv(path: Path) -> list[dict[str, str]]:
    """Read a file written by ``write_csv``. A missing file has no rows."""
    if not path.exists():
        return []
    return list(csv.DictReader(open_csv(path)))


@contextmanager
def reading_table(path: Path) -> Iterator[None]:
    """Raise ``ConfigError`` if pandas cannot parse the table at ``path``, for example after an incomplete copy."""
    try:
        yield
    except (ValueError, OSError) as error:
        cause = str(error).strip().partition("\n")[0].rpartition(": ")[2]
        raise ConfigError(f"{path}: cannot be read ({cause}); restore it or repeat the run") from error


# summary.csv


def summary_table(setup: Setup, main: Finished) -> Csv:
    """Return ``summary.csv``."""
    rows: list[Row] = []
    open_loop = setup.workload.rate > 0
    for entry in setup.entries:
        own = [(run, outcome) for run, outcome in main if run.protocol == entry.label and outcome.numbers]
        runs = ((run.seed, window_of(run.settings), outcome.operations) for run, outcome in own)
        rows += summary_rows(entry.label, runs, setup.client_sites, open_loop=open_loop, shares=setup.shares)
    return Csv(SUMMARY, rows)


def summary_rows(
    protocol: str,
    runs: Iterable[tuple[int, Window, Operations]],
    sites: Sequence[str],
    *,
    open_loop: bool,
    shares: Sequence[float] = (),
) -> Iterator[Row]:
    """Yield one protocol's rows of ``summary.csv``. ``runs`` holds each run's seed, window and operations.

    Rows for single seeds precede the pooled rows, and rows for single sites precede those for all sites. A row
    that combines seeds or sites also has the weighted latencies, except for a replayed trace, which has its own mix.
    """
    summary = _ProtocolSummary(protocol, sites, shares, open_loop=open_loop)
    for seed, window, table in runs:
        yield from summary.add_run(seed, with_stalls(window, table), table)
    yield from summary.pooled_rows()


class _ProtocolSummary:
    """Collects the samples of one protocol's runs by site, and makes its rows of ``summary.csv``."""

    def __init__(self, protocol: str, sites: Sequence[str], shares: Sequence[float], *, open_loop: bool) -> None:
        self._protocol = protocol
        self._sites = sites
        self._shares = shares
        self._open_loop = open_loop
        self._is_replayed = False
        self._samples: dict[tuple[str, Metric], list[dict[str, LatencySamples]]] = {}
        self._rates: dict[str, list[float]] = {}
        self._availability: dict[str, list[Values]] = {}
        self._staleness: dict[str, list[LocalReads]] = {}

    def add_run(self, seed: int, window: Window, operations: Operations) -> Iterator[Row]:
        """Keep the samples of a run, and yield its own rows."""
        self._is_replayed = window.replayed
        has_local_reads = operations.is_local_read.any()
        by_site = operations.by_site(self._sites) | {ALL: operations}
        samples = samples_by_site(by_site, window, open_loop=self._open_loop)

        for site, rows in by_site.items():
            rate = rows.throughput(window)
            availability = site_metrics(rows, window, open_loop=self._open_loop)
            staleness = [staleness_samples(rows.measured(window))] if has_local_reads else []
            self._rates.setdefault(site, []).append(rate)
            self._availability.setdefault(site, []).append(availability)
            self._staleness.setdefault(site, []).extend(staleness)

            for metric in METRICS:
                self._samples.setdefault((site, metric), []).append(samples[site, metric])
                site_cells = availability | staleness_cells(staleness)
                yield self._row((self._protocol, seed, site, metric), rate, _LATEST_RUN, site_cells)

    def pooled_rows(self) -> Iterator[Row]:
        for site, metric in self._samples:
            mean_rate = sum(self._rates[site]) / len(self._rates[site])
            site_cells = over_runs(self._availability[site]) | staleness_cells(self._staleness[site])
            yield self._row((self._protocol, ALL, site, metric), mean_rate, _ALL_RUNS, site_cells)

    def _row(self, key: Row, rate: float, runs: slice, site_cells: Values) -> Row:
        """Pool the samples of the selected ``runs``. The columns of a kind of operation that none has stay empty."""
        _, seed, site, metric = key
        samples = {name: own[runs] for (name, each), own in self._samples.items() if each == metric}
        is_weighted = ALL in (seed, site) and not self._is_replayed
        cells = latency_cells(samples, site, self._shares if is_weighted else ()) | site_cells
        cells["throughput_ops"] = rate

        value_columns = SUMMARY[len(key) :]
        return (*key, *map(cells.get, value_columns))


def samples_by_site(
    by_site: Mapping[str, Operations], window: Window, *, open_loop: bool
) -> dict[tuple[str, Metric], dict[str, LatencySamples]]:
    """Return a run's samples by site and metric, and then by kind of operation. ``by_site`` includes ``ALL``."""
    kinds = kinds_in(by_site[ALL])
    is_keeping_up = open_loop and summarise(latency_samples(by_site[ALL], window, "execute")).stuck_share == 0

    found = {}
    for site, operations in by_site.items():
        for metric in METRICS:
            samples = samples_by_kind(operations, window, metric, kinds)
            if is_keeping_up and site != ALL:
                samples = {kind: uncensored_if_few(own) for kind, own in samples.items()}
            found[site, metric] = samples
    return found


def latency_cells(
    samples: Mapping[str, Sequence[Mapping[str, LatencySamples]]], site: str, shares: Sequence[float]
) -> dict[str, Any]:
    """Return the latency columns of ``site``, given the ``samples`` by site, run and kind of operation.

    Without ``shares``, each operation counts once.
    """
    together = summarise_by_kind(samples[site])
    cells = {prefixed(kind, name): getattr(own, name) for kind, own in together.items() for name in _LATENCIES}
    cells |= {prefixed(kind, FASTEST): _fastest_ms(samples[site], kind) for kind in together}
    if not shares:
        return cells

    sites = [name for name in samples if name != ALL] if site == ALL else [site]

    def of_kind(kind: str) -> dict[str, float]:
        by_site = [[run[kind] for run in samples[name] if kind in run] for name in sites]
        return weighted_statistics([*zip(*by_site, strict=True)], shares if site == ALL else [1.0], together[kind])

    found = for_each_kind([kind for kind in together if kind], of_kind)
    weighted = {prefixed(kind, name): ms for kind, values in found.items() for name, ms in values.items()}
    return as_reported(cells, weighted, over_sites=site == ALL) | weighted


def _fastest_ms(runs: Sequence[Mapping[str, LatencySamples]], kind: str) -> float | None:
    latencies_ns = (run[kind].latency_ns for run in runs if kind in run)
    return min((int(each.min()) / NS_PER_MS for each in latencies_ns if len(each)), default=None)


def sites_of(run: Run) -> list[str]:
    """Return the names of the client sites."""
    geography = run.settings.geography
    return [geography.places[number] for number in geography.clients]


def rows_of_run(run: Run, operations: Operations) -> list[tuple[Any, ...]]:
    """The rows of ``summary.csv`` for a single run."""
    settings = run.settings
    one = [(run.seed, window_of(settings), operations)]
    rows = summary_rows(run.protocol, one, sites_of(run), open_loop=settings.workload.rate > 0, shares=run.shares)
    return [tuple(row) for row in takewhile(lambda row: row[1] != ALL, rows)]  # skip the pooled rows


def mean_over_sites_ms(rows: Iterable[Row], shares: Mapping[str, float]) -> float:
    """The weighted mean of one run's response time over the client sites. NaN if a busy site was not served."""
    site, metric, mean, weighted = (SUMMARY.index(name) for name in ("site", "metric", "mean_ms", "sites_mean_ms"))
    by_site = {row[site]: row for row in rows if row[metric] == "execute"}
    together = by_site.pop(ALL, None)
    if together is not None and together[weighted] is not None:  # a replayed trace has none
        return float(together[weighted])
    weights = [shares.get(name, 1.0) for name in by_site]
    return mean_of_sites([row[mean] for row in by_site.values()], weights, if_missing="omit if minor")


# The other tables.


def _load(setup: Setup, done: list[tuple[Run, Numbers]]) -> Iterator[Row]:
    for run, numbers in done:
        latency = numbers.execute
        busiest = busiest_resource(setup.sites, numbers.usage)
        yield (
            run.protocol, run.seed, run.level, latency.count, numbers.throughput_ops, latency.mean_ms, latency.p50_ms,
            latency.p99_ms, *busiest, latency.stuck_share, int(Probe(1, numbers).saturated), run.settings.duration_s,
            *_by_kind(numbers, "execute"),
        )  # fmt: skip


def _by_kind(numbers: Numbers, metric: Metric) -> Iterator[float | None]:
    for kind in OPERATION_KINDS:
        latency = numbers.by_kind.get(prefixed(kind, metric))
        yield from (getattr(latency, name, None) for name in _OF_SWEEPS)
    yield from map(numbers.by_share.get(metric, {}).get, _WEIGHTED_OF_SWEEPS)


def busiest_resource(sites: Sequence[str], usage: list[Usage]) -> tuple[str, str, float]:
    """The site, name and utilization of the bottleneck resource.

    The disk's bandwidth is compared with the other resources. Its busy time (``disk``) is reported only if all of those
    are idle, because with group commit a disk is always busy long before it limits throughput. Utilization is compared
    before it is capped at 1, so the most overloaded of several saturated resources is reported.
    """
    for resources in (RESOURCES_THAT_LIMIT, ("disk",)):
        used, replica, name = max((u.limiting(name), -r, name) for r, u in enumerate(usage) for name in resources)
        if used > 0:
            return sites[-replica], name, _capped(used)
    return "", "", 0.0


def _capped(used: float) -> float:
    """Cap utilization at 1. The raw value exceeds 1 if work arrives faster than it is served."""
    return min(1.0, used)


def _conflict(done: list[tuple[Run, Numbers]]) -> Iterator[Row]:
    for run, numbers in done:
        for metric in METRICS:
            latency: Latencies = getattr(numbers, metric)
            yield (
                run.protocol, run.seed, run.level, metric, latency.count, numbers.fast_share, latency.mean_ms,
                latency.p50_ms, latency.p99_ms, *_by_kind(numbers, metric),
            )  # fmt: skip


def _costs(done: list[tuple[Run, Numbers]], facts: Sequence[str]) -> Iterator[Row]:
    for run, numbers in done:
        if numbers.usage:  # a live etcd cluster has no such counters
            counts = (numbers.facts.get(fact, 0) for fact in facts)
            yield (run.protocol, run.seed, numbers.commits, *costs_per_commit(numbers), *counts)


def costs_per_commit(numbers: Numbers) -> Row:
    """Return the cells of ``PER_COMMIT``. Responses to clients count as messages.

    ``leader_messages_per_commit`` counts what the busiest replica sent and received, so it also applies to EPaxos.
    """
    usage = numbers.usage
    totals = (
        sum(u.messages_sent for u in usage),
        sum(u.bytes_sent for u in usage),
        sum(u.fsyncs for u in usage),
        max(u.messages_sent + u.messages_received for u in usage),
    )
    return tuple(total / numbers.commits if numbers.commits else None for total in totals)


def _resources(setup: Setup, done: list[tuple[Run, Numbers]]) -> Iterator[Row]:
    for run, numbers in done:
        for replica, usage in enumerate(numbers.usage):
            with_cpu = msgspec.structs.replace(usage, for_quorum=usage.for_quorum | {"cpu": usage.cpu})  # even if spare
            _, *busiest = busiest_resource([setup.sites[replica]], [with_cpu])
            yield (run.protocol, run.seed, replica, setup.sites[replica], *replica_cells(numbers, replica), *busiest)


def replica_cells(numbers: Numbers, replica: int) -> Row:
    """Return the cells of ``OF_REPLICA``."""
    usage = numbers.usage[replica]
    lag = numbers.lags[replica] if numbers.lags else None
    lag_cells = (lag.commands, int(lag.grows)) if lag else (None, None)
    utilizations = (_capped(usage.cpu), _capped(usage.network_card), _capped(usage.disk))
    own = numbers.catch_ups.get(replica)
    catch_up_cells = (own.ms, int(own.is_complete), own.copies, own.complete_copies) if own else (None,) * 4
    return (*utilizations, *lag_cells, usage.groups_led, usage.groups_hosted, *catch_up_cells)


def _bounds(setup: Setup) -> Csv:
    columns = (*BOUNDS, COUNTING_FLOOR) if any(entry.protocol.counts_replies for entry in setup.entries) else BOUNDS
    rows = (
        (bound.protocol, bound.site, metric, bound.bound_ms, bound.floor_ms, bound.counting_floor_ms)[: len(columns)]
        for bound in bounds(setup)
        for metric in METRICS
    )
    return Csv(columns, rows)


def _faults(done: list[tuple[Run, Numbers]]) -> Iterator[Row]:
    """The injected faults, in simulated time."""
    for run, numbers in done:
        for number, (start_ns, end_ns, kind, target, outcome, line) in enumerate(numbers.faults):
            times = (start_ns / NS_PER_MS, end_ns / NS_PER_MS)
            yield (run.protocol, run.seed, kind, target, *times, outcome, line, numbers.diagnosis.keys.get(number))


def _recorded(done: list[tuple[Run, Numbers]]) -> Iterator[Row]:
    """Yield the samples that user processes recorded. ``Decimal`` keeps tiny values from being rounded to 0."""
    for run, numbers in done:
        for time_ns, name, site, value in numbers.metrics:
            yield (run.protocol, run.seed, time_ns / NS_PER_S, name, site, Decimal(repr(value)))


def check_tables(finished: Finished) -> Tables:
    """Return ``checks.json`` and the traceback of each run that raised an exception."""
    rows = [
        {"protocol": run.protocol, "seed": run.seed, "purpose": run.purpose, "level": run.level, **check.as_row()}
        for run, outcome in finished
        for check in outcome.checks
    ]
    tracebacks = {f"{FAILURES}/{run.name}.txt": outcome.error for run, outcome in finished if outcome.error}
    return {"checks.json": json_text(rows), **tracebacks}
