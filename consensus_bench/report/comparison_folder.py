"""Loads a comparison's folder as data frames, for reports and notebooks."""

import json
import math
from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import product
from os import PathLike
from pathlib import Path
from typing import Any, Final

from consensus_bench.contract import ConfigError
from consensus_bench.contract.options import option_value
from consensus_bench.folder import latency_tables as tables
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.inputs.tabular.writing import open_csv
from consensus_bench.measure.metrics.breakdown import Breakdown, breakdown
from consensus_bench.measure.metrics.by_kind import OPERATION_KINDS, prefixed
from consensus_bench.measure.metrics.latency import NS_PER_MS, NS_PER_S
from consensus_bench.measure.metrics.latency_outages import first_fault_ns, outages_ms
from consensus_bench.measure.metrics.weighted import weighted_survival
from consensus_bench.measure.operations import Operations, Window
from consensus_bench.migrations.manifests import MANIFEST_FORMAT, migrate_manifest
from consensus_bench.migrations.tables import (
    migrate_capacity,
    migrate_faults,
    migrate_latencies,
    migrate_summary,
)
from consensus_bench.report.frames import Frame, Row, Series, indexed_rows, records, split_by
from consensus_bench.report.memo import shared
from consensus_bench.report.observation import recorded_observation
from consensus_bench.simulation.faults.effects import NO_EFFECT
from consensus_bench.simulation.faults.parsing import parse_faults
from consensus_bench.simulation.operations import COLUMNS, KIND_CODES, NEVER

NEEDED: Final = ("name", "command", "protocols", "sites", "client_sites", "topology", "leaders", "scenario")
"""The manifest keys that a report requires."""
TEXTS: Final = (
    "seed", "protocol", "site", "busiest_site", "new_leader", "target", "bottleneck_site", "worst_site", "keys",
    "leader", "successor", "unserved_sites",
)  # fmt: skip
"""Columns that stay text even if a site is called "NA" or "01"."""


def read_table(path: Path, columns: Sequence[str]) -> Frame:
    """Read a result CSV file. ``columns`` come first, and any that the file lacks are filled with NaN."""
    import pandas as pd

    with tables.reading_table(path):
        names = [str(name) for name in pd.read_csv(open_csv(path), nrows=0)]
        texts = [name for name in names if name in TEXTS or name.removeprefix("site_").isdigit()]
        missing = {name: [""] if name in texts else ["", "nan"] for name in names}
        frame = pd.read_csv(open_csv(path), dtype=dict.fromkeys(texts, str), keep_default_na=False, na_values=missing)
    return frame.reindex(columns=[*columns, *(name for name in frame if name not in columns)])


def csv_table(name: str, columns: Sequence[str]) -> cached_property[Frame]:
    """Return a cached property that reads the CSV file ``name`` from the run's folder."""
    return cached_property(lambda run: run._csv(name, columns))


def _sweep_table(name: str, columns: Sequence[str]) -> cached_property[Frame]:
    return cached_property(lambda run: migrate_latencies(run._csv(name, columns)))


class ComparisonFolder:
    """A finished comparison. Each table is a pandas data frame that is read on first use.

    ``manifest`` holds the settings. Latencies are in ms in the CSV tables; times in ``operations`` are in ns.
    """

    operation_kind = ""
    """Is "read" or "write" in a run of ``by_kind``."""
    latency_words = "response time"
    """What the latencies are."""

    def __init__(self, folder: Path, manifest: dict[str, Any]) -> None:
        self.folder = folder
        self.manifest = manifest

    @cached_property
    def recorded(self) -> Manifest:
        """The manifest as typed values."""
        return Manifest.of(self.manifest)

    def _csv(self, name: str, columns: Sequence[str]) -> Frame:
        """Read a table, or return an empty frame if the file does not exist."""
        import pandas as pd

        path = self.folder / name
        return self._own_rows(read_table(path, columns)) if path.is_file() else pd.DataFrame()

    def _parquet(self, name: str) -> Frame:
        import pandas as pd

        path = self.folder / name
        with tables.reading_table(path):
            return self._own_rows(pd.read_parquet(path)) if path.is_file() else pd.DataFrame()

    def _own_rows(self, table: Frame) -> Frame:
        """Drop the rows of the protocols that ``with_protocols`` left out."""
        left_out = {*self.manifest.get("protocols", ())} - {*self.protocols}
        return table[~table["protocol"].isin(left_out)] if left_out and "protocol" in table else table

    @property
    def name(self) -> str:
        """The comparison's name."""
        return self.recorded.name

    @property
    def protocols(self) -> list[str]:
        """The protocols' labels in command-line order."""
        return list(self.recorded.protocols)

    @property
    def client_sites(self) -> list[str]:
        """The names of the sites that have clients."""
        return list(self.recorded.client_sites)

    @property
    def shares(self) -> dict[str, float]:
        """The weight of each client site in means over sites."""
        shares = self.recorded.shares or {}
        return {site: shares.get(site, 1.0) for site in self.client_sites}

    @cached_property
    def summary(self) -> Frame:
        """The file ``summary.csv``. Use ``scores`` for the printed values and ``intervals()`` for their uncertainty.

        It has a row per protocol, seed (as text), site and metric. "ALL" marks pooled rows.
        """
        stored = self._csv("summary.csv", ())
        return migrate_summary(stored, tables.SUMMARY, self.shares, self._summary_of_operations)

    @cached_property
    def outages(self) -> Frame:
        """The longest gap in responses, ``silence_ms``, and the downtime, ``outage_ms``, by the rows of ``summary``.

        Only the operations show a downtime. If a disturbed run has none stored, it is NaN.
        """
        keys = ["protocol", "seed", "site"]
        if not len(self.summary):
            return self.summary.reindex(columns=[*keys, "silence_ms", "outage_ms"])

        summary = self.summary[self.summary["metric"] == "execute"]
        disturbed = {*summary.loc[summary["in_time_share"] < 1, "protocol"], *self.faults.get("protocol", ())}
        rows = summary[[*keys, "silence_ms"]].assign(outage_ms=0.0)
        rows.loc[rows["protocol"].isin(disturbed), "outage_ms"] = math.nan
        if not (disturbed and len(self.operations)):
            return rows

        of_disturbed = self.operations[self.operations["protocol"].isin(disturbed)]
        for (protocol, seed), operations in split_by(of_disturbed, ["protocol", "seed"]).items():
            own = rows[rows["protocol"].eq(protocol) & rows["seed"].isin([str(seed), "ALL"])]
            own = own.assign(of_seed=own["site"].map(self._outages_ms(protocol, str(seed), operations)))
            rows.loc[own.index, "outage_ms"] = own[["outage_ms", "of_seed"]].max(axis=1)
        return rows

    def _outages_ms(self, protocol: str, seed: str, rows: Frame) -> dict[str, float]:
        injected = (row for row in records(self.faults) if (row["protocol"], str(row["seed"])) == (protocol, seed))
        starts_ns = [round(row["start_ms"] * NS_PER_MS) for row in injected if row["outcome"] != NO_EFFECT]
        faults = parse_faults(self.recorded.scenario.faults)
        seen = recorded_observation(self.recorded, faults, self._window(), first_fault_ns(starts_ns, self._window()))

        operations = self._as_numbers(rows)
        if self.recorded.options_of(protocol).get("reads") == "local" and self.recorded.workload.reads < 1:
            operations = operations.of_kind("write")
        return outages_ms(operations, self.client_sites, seen, has_faults=bool(starts_ns))

    def _summary_of_operations(self) -> Frame:
        """Compute ``summary``. It has no rows if the operations are not stored."""
        import pandas as pd

        rate = self.recorded.workload.rate
        window = self._window()
        shares = [*self.shares.values()]
        rows: list[tables.Row] = []
        for protocol in self.protocols if len(self.operations) else ():
            operations = self.operations[self.operations["protocol"] == protocol]
            by_seed = split_by(operations, "seed")
            runs = [(seed, window, self._as_numbers(by_seed[seed])) for seed in sorted(by_seed)]
            if runs:
                rows += tables.summary_rows(protocol, runs, self.client_sites, open_loop=rate > 0, shares=shares)
        frame = pd.DataFrame(rows, columns=list(tables.SUMMARY))
        empty_columns = frame.columns[frame.isna().all()]
        return frame.astype({"seed": str} | dict.fromkeys(empty_columns, float))

    def _as_numbers(self, operations: Frame) -> Operations:
        """Convert the columns that summaries need back to integers."""
        site_numbers = {site: number for number, site in enumerate(self.client_sites)}
        names = [name for name in COLUMNS if name.endswith("_ns") or name in ("client", "attempts")]
        return Operations.from_columns(
            len(operations),
            site=[site_numbers[site] for site in operations["site"].tolist()],
            kind=[KIND_CODES[kind] for kind in operations["kind"].tolist()],
            **{name: operations[name].to_numpy("int64", na_value=NEVER) for name in names if name in operations},
        )

    load = _sweep_table("load.csv", tables.LOAD)
    """Latency and throughput by offered load."""

    conflict = _sweep_table("conflict.csv", tables.CONFLICT)
    """Latency and fast-path share by conflict rate."""

    conflict_published = _sweep_table("conflict_published.csv", tables.CONFLICT)
    """The same with EPaxos' published execution order."""

    costs = csv_table("costs.csv", tables.COSTS)
    """Messages, bytes and fsyncs per committed command."""

    resources = csv_table("resources.csv", tables.RESOURCES)
    """Utilisation of each replica's CPU, NIC and disk."""

    bounds = csv_table("bounds.csv", tables.BOUNDS)
    """Latency computed from network delays alone, by protocol and site: for this protocol (``bound_ms``), and the lower
    bound for any protocol that must reach a majority (``floor_ms``, or ``counting_floor_ms`` if clients count
    replies)."""

    @cached_property
    def faults(self) -> Frame:
        """The kind, target, start and end of each injected fault, by protocol and seed."""
        return migrate_faults(self._csv("faults.csv", tables.FAULTS), self.manifest)

    @cached_property
    def metrics(self) -> Frame:
        """The samples that user processes recorded: protocol, seed, time_s, metric, site ("" if none) and value."""
        import pandas as pd

        path = self.folder / "metrics.csv"
        if not (self.recorded.scenario.processes and path.is_file()):
            return pd.DataFrame(columns=list(tables.RECORDED))
        types = dict.fromkeys(tables.RECORDED, "str") | {"time_s": "float64", "value": "float64"}
        return pd.read_csv(open_csv(path), dtype=types, keep_default_na=False)

    scorecard = csv_table("scorecard.csv", ())
    """A row per protocol: latency, maximum throughput and downtime."""

    scorecard_samples = csv_table("scorecard_samples.csv", ())
    """The scorecard's latencies and recovery times by protocol and seed."""

    workloads = csv_table("workloads.csv", ())
    """The mean latency under the scorecard's other workloads, by protocol and seed."""

    causes = csv_table("causes.csv", ())
    """The mean and the tails by protocol and workload, split into distance, conflicts and other waits."""

    leader_changes = csv_table("leaders.csv", ())
    """The elections during the measurement: protocol, seed, time_s and the winner's site."""

    throughput = csv_table("throughput.csv", ())
    """Maximum throughput by protocol, measured rather than estimated. Only ``consensus-bench throughput`` writes it."""

    @cached_property
    def capacity(self) -> Frame:
        """A row per search for the maximum throughput."""
        return migrate_capacity(self._csv("capacity.csv", ()))

    lag = csv_table("lag.csv", ())
    """Whether each replica falls behind at the maximum throughput."""

    probes = csv_table("probes.csv", ())
    """A row per simulation that the searches for the maximum throughput ran."""

    crash = csv_table("crash.csv", ())
    """Downtime and latency around a leader crash, by protocol, seed and site."""

    crash_trials = csv_table("crash_trials.csv", ())
    """The downtime and its phases in each crash trial."""

    crash_timeline = csv_table("crash_timeline.csv", ())
    """Throughput over time around the leader crash."""

    @cached_property
    def by_kind(self) -> dict[str, ComparisonFolder]:
        """The run restricted to its "read" and to its "write" operations. Empty unless the workload has both.

        ``by_kind["write"].summary["p99_ms"]`` is ``summary["write_p99_ms"]``, and likewise for the other latencies.
        """
        if self.operation_kind or not 0 < self.recorded.workload.reads < 1:
            return {}
        return {kind: _OneKind(self, kind) for kind in OPERATION_KINDS}

    def by_protocol(self, table: Frame) -> Frame:
        """Index a table that has one row per protocol by that protocol, in command-line order."""
        return table.set_index("protocol").reindex(self.protocols)

    def in_order(self, table: Frame) -> Frame:
        """Sort a table's rows in the order of ``protocols``."""
        order = {protocol: i for i, protocol in enumerate(self.protocols)}
        return table.sort_values("protocol", key=lambda column: column.map(order), kind="stable")

    @cached_property
    def operations(self) -> Frame:
        """A row per client operation, with times in ns. Fast sites have more rows, unlike in ``latencies()``."""
        return self._parquet("operations.parquet")

    def measured_operations(self) -> tuple[Frame, bool]:
        """Return the measured operations, and whether others are stuck or unanswered."""
        if not len(self.operations):
            return self.operations, False
        lacking = self.summary.query("seed == 'ALL'")[["mean_ms", "stuck_share", "unanswered", "given_up"]]
        is_incomplete = lacking.pop("mean_ms").eq(math.inf).any() or lacking.any(axis=None)
        return self.operations.query("measured"), bool(is_incomplete) or self._has_unmeasured_wait()

    def _has_unmeasured_wait(self) -> bool:
        """Whether an operation of the warm-up was still in flight when the load ended."""
        scenario = self.recorded.scenario
        is_early = self.operations["due_ns"] < scenario.warmup * NS_PER_S
        outlasts_load = self.operations["answered_ns"] >= scenario.duration * NS_PER_S
        return bool((is_early & outlasts_load).any())

    @cached_property
    def timeline(self) -> Frame:
        """Completed operations by protocol, seed, site and simulated second."""
        return self._parquet("timeline.parquet")

    @cached_property
    def checks(self) -> Frame:
        """Verdicts by protocol, seed, purpose of the run and property."""
        import pandas as pd

        path = self.folder / "checks.json"
        return pd.DataFrame(json.loads(path.read_text(encoding="utf-8")) if path.is_file() else [])

    @cached_property
    def breakdown(self) -> Frame:
        """The p50 and p99 of response time by site and protocol, split into network, queueing, slow path and
        dependency wait. ``slow_share`` is the site's share of operations on the slow path."""
        import pandas as pd

        columns = ["site", "protocol", "percentile", "count", "slow_share", "total_ms", *Breakdown._fields]
        if not len(self.operations) or not len(self.bounds):
            return pd.DataFrame([], columns=columns)

        keys = ["site", "protocol"]
        pooled = self.summary.query("seed == 'ALL' and metric == 'execute'")
        totals = indexed_rows(pooled.set_index(keys))
        bounds = bounds_of_each_operation(self).query("metric == 'execute'").set_index(keys)
        minimum_ms = bounds["bound_ms"].fillna(own_floors(bounds)).to_dict()
        measured = split_by(self.operations.query("measured"), keys)

        rows = []
        for key in product(self.client_sites, self.protocols):
            if key not in measured or key not in totals:
                continue
            network_ms = minimum_ms[key]
            has_only_reads = measured[key]["kind"].eq("get").all()
            if has_only_reads:  # a local or lease read needs no quorum, so it can beat the bound
                network_ms = min(network_ms, self._read_path_ms(*key))
            rows += [(*key, *cells) for cells in _causes(measured[key], totals[key], network_ms)]
        return pd.DataFrame(rows, columns=columns)

    def _read_path_ms(self, site: str, protocol: str) -> float:
        """Return the RTT to the nearest replica that can answer a read alone, or infinity if reads need a quorum."""
        manifest = self.recorded
        topology = self.recorded.topology
        mode = option_value(manifest.options_of(protocol), "reads", "")
        leader = manifest.leaders.get(protocol)
        if mode == "local":
            servers = manifest.serving_sites
        elif mode == "lease" and leader:
            servers = [leader]
        else:
            return math.inf
        if site in servers:
            return 0.0
        known = [server for server in servers if {site, server} <= set(topology.rtt_ms.sites)]
        return min(((topology.rtt(site, to) + topology.rtt(to, site)) / 2 for to in known), default=math.inf)

    def survival(self, operations: Frame) -> tuple[Any, Any]:
        """Return the sorted latencies in ms of one protocol's ``operations``, and the weighted share above each.

        The shares do not reach 0 if the run was too short to measure the latency of some operations.
        """
        if not len(operations):
            return [], []
        latency_ns, share = weighted_survival(self._runs(operations), [*self.shares.values()])
        return latency_ns / 1e6, share

    def _runs(self, operations: Frame) -> list[tuple[Operations, Window]]:
        return [(self._as_numbers(rows), self._window()) for _, rows in operations.groupby("seed")]

    def _window(self) -> Window:
        scenario = self.recorded.scenario
        return Window(round(scenario.warmup * NS_PER_S), round(scenario.duration * NS_PER_S), self.replayed)

    @property
    def replayed(self) -> bool:
        """Whether latency was measured by replaying a workload trace with arrival times taken from its timestamps."""
        return self.recorded.workload.keys == "trace"


def own_floors(bounds: Frame) -> Series:
    """Return the lower bound that holds for the protocol of each row of ``bounds``."""
    return bounds.get(tables.COUNTING_FLOOR, bounds["floor_ms"]).fillna(bounds["floor_ms"])


def bounds_of_each_operation(run: ComparisonFolder) -> Frame:
    """Return ``run.bounds`` without the closed forms that are means over groups, and so fit no single operation."""
    grouped = [label for label in run.protocols if option_value(run.recorded.options_of(label), "groups", 1) != 1]
    return run.bounds.assign(bound_ms=run.bounds["bound_ms"].mask(run.bounds["protocol"].isin(grouped)))


def _causes(operations: Frame, total: Row, network_ms: float) -> Iterator[tuple[Any, ...]]:
    """Yield the cells of ``breakdown`` for each finite percentile in ``total``, the summary of ``operations``."""
    execute = (operations["answered_ns"] - operations["due_ns"]).to_numpy("float64") / 1e6
    commit = execute - (operations["executed_ns"] - operations["committed_ns"]).to_numpy("float64") / 1e6
    slow = operations["path"].eq("slow").to_numpy()
    for name in ("p50", "p99"):
        ms = total[f"sites_{name}_ms"]
        if math.isnan(ms):  # a replayed trace has no weights
            ms = total[f"{name}_ms"]
        if math.isfinite(ms):
            yield (name, len(operations), slow.mean(), ms, *breakdown(ms, network_ms, commit, execute, slow))


def _latencies_of_kind(table: str) -> cached_property[Frame]:
    """Return a cached property in which the columns of one kind replace those of all operations in ``table``.

    The table is empty if it lacks them.
    """

    def narrowed(run: _OneKind) -> Frame:
        frame: Frame = getattr(run.whole, table)
        prefix = prefixed(run.operation_kind, "")
        own = {name.removeprefix(prefix): frame[name] for name in frame.columns if name.startswith(prefix)}
        return frame.assign(**own) if any(values.count() for values in own.values()) else frame.iloc[:0]

    return cached_property(narrowed)


class _OneKind(ComparisonFolder):
    """A run whose latencies are those of its reads or its writes. Throughput and availability remain those of all."""

    def __init__(self, whole: ComparisonFolder, kind: str) -> None:
        super().__init__(whole.folder, whole.manifest)
        self.whole = whole
        self.operation_kind = kind
        self.recorded = whole.recorded

    summary = _latencies_of_kind("summary")
    load = _latencies_of_kind("load")
    conflict = _latencies_of_kind("conflict")
    conflict_published = _latencies_of_kind("conflict_published")
    scorecard = _latencies_of_kind("scorecard")

    def _samples(self) -> Frame:
        rows = self.whole.scorecard_samples
        prefix = prefixed(self.operation_kind, "")
        if not len(rows):
            return rows

        is_kept = rows["metric"].str.startswith((prefix, "failover_"))  # as in the scorecard, downtimes are of all
        return rows.assign(metric=rows["metric"].str.removeprefix(prefix))[is_kept]

    scorecard_samples = cached_property(_samples)

    @cached_property
    def operations(self) -> Frame:
        rows = self.whole.operations
        return rows[rows["kind"].eq("get") == (self.operation_kind == "read")] if len(rows) else rows


class UntilCommit(ComparisonFolder):
    """A run whose ``summary`` and ``operations`` have commit latencies in place of the response times."""

    latency_words = "commit latency"

    def __init__(self, whole: ComparisonFolder) -> None:
        super().__init__(whole.folder, whole.manifest)
        self.whole = whole
        self.operation_kind = whole.operation_kind
        self.recorded = whole.recorded

    @cached_property
    def summary(self) -> Frame:
        rows = self.whole.summary
        return rows[rows["metric"] == "commit"].assign(metric="execute") if len(rows) else rows

    @cached_property
    def operations(self) -> Frame:
        rows = self.whole.operations
        if not len(rows):
            return rows
        return rows.assign(answered_ns=rows["answered_ns"] - (rows["executed_ns"] - rows["committed_ns"]).fillna(0))


def load(folder: str | PathLike[str]) -> ComparisonFolder:
    """Load the comparison in ``folder``. Raises ``ConfigError`` if there is none.

    >>> run = consensus_bench.load("results/reference")  # doctest: +SKIP
    >>> run.scores  # doctest: +SKIP
    """
    return _opened(Path(folder))


@shared
def _opened(path: Path) -> ComparisonFolder:
    manifest = path / "manifest.json"
    if not manifest.is_file():
        raise ConfigError(f"{path}: not a run folder (no manifest.json); give the output folder of a command")
    try:
        data = json.loads(manifest.read_text(encoding="utf-8"))
    except ValueError as error:
        raise ConfigError(f"{manifest}: invalid JSON ({error}); repeat the run") from error

    data = migrate_manifest(data) if isinstance(data, dict) else {}
    if "kind" in data:
        raise ConfigError(f"{path}: expected a comparison, found a run of `consensus-bench {data['kind']}`")
    if data.get("format") != MANIFEST_FORMAT:
        known = f"it reads the formats 1 to {MANIFEST_FORMAT}"
        raise ConfigError(
            f"{manifest}: format {data.get('format')} is unknown to this version ({known}); repeat the run"
        )
    missing = [key for key in NEEDED if key not in data]
    if missing:
        raise ConfigError(f"{manifest}: not a comparison's manifest (missing {', '.join(missing)}); repeat the run")
    return ComparisonFolder(path, data)
