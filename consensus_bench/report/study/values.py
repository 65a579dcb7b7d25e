"""The main metrics of a study at each combination of settings, and the protocols' rankings by them."""

from __future__ import annotations

import math
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from consensus_bench.experiments.metrics.by_kind import OPERATION_KINDS
from consensus_bench.experiments.runs.checkpoints import read_manifest
from consensus_bench.experiments.study.store import read_results
from consensus_bench.report.common.caveats import (
    FULL_AVAILABILITY,
    NOT_SATURATED,
    has_outage,
)
from consensus_bench.report.common.estimates import mean_by_share
from consensus_bench.report.common.folder import Folder
from consensus_bench.report.load import Frame
from consensus_bench.report.study.curves import Curves, PlotSpec
from consensus_bench.report.study.query import short_runs
from consensus_bench.report.study.ranking import (
    Combination,
    Ranking,
    Rankings,
    rank,
    telling_axis,
)

if TYPE_CHECKING:
    pass


class Measure(NamedTuple):
    """A reported metric. ``sites`` is "ALL" for the pooled row, or "mean" or "max" to aggregate the client sites.

    ``best`` names the best value, for the metrics by which protocols are ranked.
    """

    section: str
    title: str
    column: str
    digits: int = 1
    sites: str = "ALL"
    metric: str = "execute"
    best: str = ""


AVAILABILITY: Final = Measure(
    "Failover", "Availability (responses within 1 s)", "in_time_share", best="highest availability"
)
MEASURES: Final = {
    "study": (
        Measure("Latency", "Mean latency over sites (ms)", "mean_ms", sites="mean", best="lowest mean latency"),
        Measure("Latency", "Execution latency, p99 (ms)", "p99_ms", best="lowest p99 latency"),
        Measure("Latency", "Execution latency, p50 (ms)", "p50_ms"),
        Measure("Latency", "Commit latency, p50 (ms)", "p50_ms", metric="commit"),
        Measure("Latency", "Commit latency, p99 (ms)", "p99_ms", metric="commit"),
        Measure("Throughput", "Achieved throughput, not the maximum (ops/s)", "throughput_ops", 0),
    ),
    "throughput": (
        Measure("Throughput", "Max throughput (ops/s)", "max_throughput_ops", 0, best="highest max throughput"),
        Measure(
            "Resource use", "CPU per operation, all replicas (µs)", "cpu_us_per_op", best="least CPU per operation"
        ),
        Measure("Throughput", "Bottleneck", "bottleneck"),
    ),
    "failover": (
        Measure(
            "Failover",
            "Downtime at the worst-hit site (ms)",
            "unavailable_ms",
            0,
            "max",
            best="shortest downtime at the worst-hit site",
        ),
        Measure(
            "Failover",
            "Downtime of all sites at once (ms)",
            "unavailable_ms",
            0,
            best="shortest downtime of all sites at once",
        ),
        Measure("Failover", "Time to detect the fault (ms)", "detect_ms", 0),
        Measure("Failover", "Operations without a response", "failed"),
    ),
    "elections": (
        Measure("Failover", "Election time, p50 (ms)", "p50_ms", best="shortest median election"),
        Measure("Failover", "Election time, p99 (ms)", "p99_ms", best="shortest p99 election"),
        Measure("Failover", "Trials without a leader", "without_leader"),
    ),
}
"""The metrics for each kind of study. The first is the headline, and the first two are ranked and plotted.
``AVAILABILITY`` is inserted before them if any result is below ``FULL_AVAILABILITY``."""
_BY_KIND: Final = tuple(
    Measure("Latency", f"{kind.capitalize()} latency, {name} (ms)", f"{kind}_{name}_ms")
    for kind in OPERATION_KINDS
    for name in ("p50", "p99")
)
_STALENESS: Final = Measure("Latency", "Staleness of reads, p99 (ms)", "staleness_p99_ms")


class StudyValues(Folder):
    """A study's folder. ``results`` is its table, and ``keys`` lists the varied settings."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, read_manifest(folder) or {})
        self.results: Frame = read_results(folder)
        rows, self.kind = self.results, self.manifest["scenario"].get("kind") or "study"
        self.keys: list[str] = list(rows.columns[: rows.columns.get_loc("protocol")])
        if "fault" in rows and "fault" not in self.keys and rows["fault"].nunique() > 1:
            self.keys.append("fault")
        self.protocols: list[str] = list(rows["protocol"].unique())
        self.outages = has_outage(rows)
        self.measures = list(MEASURES[self.kind]) if len(rows) else []
        self.measures[2:2] = [
            *(_BY_KIND if all(_any_positive(rows, f"{kind}_count") for kind in OPERATION_KINDS) else ()),
            *([_STALENESS] if _any_positive(rows, "staleness_count") else ()),
        ]
        if "in_time_share" in rows and (rows["in_time_share"] < FULL_AVAILABILITY).any():
            self.measures.insert(0, AVAILABILITY)

    def _rows(self, measure: Measure) -> Frame:
        rows = self.results
        rows = rows[rows["metric"] == measure.metric] if "metric" in rows else rows
        return rows[rows["site"].eq("ALL") == (measure.sites == "ALL")] if "site" in rows else rows

    def by_run(self, measure: Measure) -> Frame:
        """Return one value per combination, protocol and seed."""
        rows, by = self._rows(measure), [*self.keys, "protocol", "seed"]
        if measure.sites == "mean":
            return mean_by_share(
                rows, measure.column, rows["site"].map(self.manifest.get("shares") or {}).fillna(1), by
            )
        if measure.sites == "max":
            rows = rows[rows["given_up"] == 0]  # clients that crashed with their site have no downtime
        groups = rows.groupby(by, sort=False)[measure.column]
        return groups.max() if measure.sites == "max" else groups.first()

    def centre(self, measure: Measure) -> str:
        """Return how the seeds are combined."""
        return "median" if Curves(PlotSpec("", measure.column), {}, {}, self.outages).medians else "mean"

    def too_short(self, measure: Measure) -> set[Any]:
        """Return each combination and protocol whose value is infinite only because its runs were too short."""
        rows = self._rows(measure)
        unbounded = rows.assign(short=short_runs(rows, self.manifest))[rows[measure.column].eq(math.inf)]
        short = unbounded.groupby([*self.keys, "protocol"])["short"].all()
        return {*short.index[short]}

    def lower_bounds(self, measure: Measure) -> set[Any]:
        """Return each combination and protocol whose true value may be larger."""
        rows = self._rows(measure)
        return {*rows.loc[_censored(rows, measure), [*self.keys, "protocol"]].itertuples(index=False, name=None)}

    def by_combination(self, measure: Measure) -> Frame:
        """Return one value per combination and protocol."""
        return self.by_run(measure).groupby([*self.keys, "protocol"], sort=False).agg(self.centre(measure))

    def all_values(self) -> Frame:
        """Return the numbers of the report's tables, with a row per combination and protocol."""
        import pandas as pd

        columns = {each.title: self.by_combination(each) for each in self.measures if each.column != "bottleneck"}
        return pd.concat(columns, axis=1).reset_index()

    @cached_property
    def runs(self) -> dict[Measure, dict[Combination, dict[str, dict[int, float]]]]:
        """The values of the first two metrics, by combination, protocol and seed."""
        found: dict[Measure, dict[Combination, dict[str, dict[int, float]]]] = {}
        for measure in (each for each in self.measures[:2] if each.column in self.results):
            for (*point, protocol, seed), value in self.by_run(measure).dropna().items():
                found.setdefault(measure, {}).setdefault((*point,), {}).setdefault(protocol, {})[seed] = value
        return found

    def _ranked(self, measure: Measure) -> dict[Combination, Ranking]:
        """Rank the protocols wherever at least two have a value, and no run was too short."""
        bounds, short = self.lower_bounds(measure), {key[:-1] for key in self.too_short(measure)}
        higher, medians = measure.best.startswith("highest"), self.centre(measure) == "median"
        return {
            point: rank(runs, higher=higher, medians=medians, lower_bounds=[p for p in runs if (*point, p) in bounds])
            for point, runs in self.runs[measure].items()
            if len(runs) > 1 and point not in short
        }

    @cached_property
    def rankings(self) -> dict[Measure, Rankings]:
        """The rankings by the first two metrics, along the setting that changes them most often."""
        ranked = {measure: self._ranked(measure) for measure in self.runs}
        points = dict.fromkeys(point for each in self.runs.values() for point in each)
        axis = telling_axis(points, [*ranked.values()]) if points else 0
        return {m: Rankings(self.keys, axis, m.best, m.best.startswith("highest"), at) for m, at in ranked.items()}


def _any_positive(rows: Frame, column: str) -> bool:
    return column in rows and bool((rows[column] > 0).any())


def _censored(rows: Frame, measure: Measure) -> Frame:
    """Select rows that are only lower bounds, because the protocol never saturated or an outage outlasted the run."""
    if measure.column == "max_throughput_ops":
        return rows["bottleneck"].eq(NOT_SATURATED)
    return rows["failed"] > 0 if measure.column == "unavailable_ms" else []
