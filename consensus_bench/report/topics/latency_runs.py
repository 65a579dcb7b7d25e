"""The runs of one scenario that measured latency, and the estimates that their seeds give."""

import math
from collections.abc import Callable, Iterable, Mapping
from functools import cached_property
from statistics import fmean
from typing import Any, Final

from msgspec.structs import replace

from consensus_bench.folder.latency_tables import FASTEST
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.measure.metrics.by_kind import prefixed, split_kind
from consensus_bench.measure.metrics.plausibility import BELOW_BOUND_COLUMN
from consensus_bench.measure.metrics.treatment import missed
from consensus_bench.measure.metrics.weighted import WEIGHTED_COLUMNS
from consensus_bench.report.common.outcomes.caveats import too_short, with_local_reads
from consensus_bench.report.common.outcomes.verdicts import is_left_to_chance
from consensus_bench.report.common.outcomes.weighted_availability import availability_by_share
from consensus_bench.report.estimates import NOT_MEASURED, of_seeds
from consensus_bench.report.frames import Frame, lazy_records
from consensus_bench.report.model import ALL_SITES, Estimate
from consensus_bench.report.topics.repairs import with_blocked_repair

type PooledCells = Mapping[tuple[str, str, str], Mapping[str, float]]
"""By protocol, site and metric, and then by column."""

_POOLED: Final = "ALL"
_PERCENTILES: Final = ("p50_ms", "p90_ms", "p95_ms", "p99_ms", "p999_ms")
_STEADY_FACTOR: Final = 1.05
_ELECTED_FACTOR: Final = 2.0
"""How far another seed can move a mean: without an election, and if chance picks a new leader's site."""
_BELOW_BEST_SEED: Final = 0.75
"""A mean is at least this share of its best seed. Student's interval misses that if one seed is far worse."""


class LatencyRuns:
    """The rows of ``summary.csv``, or those of one combination of a study, with the manifest of their runs.

    Rows that pool the seeds are used if there are any. A study has their latencies apart, in ``pooled``. Its further
    columns are optional: ``leader_changes``, ``injected_faults``, ``below_lower_bound``, ``falls_behind``,
    ``outage_ms`` and ``longest_wait_ms``.
    """

    def __init__(self, rows: Frame, manifest: Manifest, pooled: PooledCells | None = None) -> None:
        if "in_time_share" in rows and len({*(manifest.shares or {}).values()}) > 1:
            rows = rows.assign(in_time_share=availability_by_share(rows, manifest))
        self.rows = rows
        self.manifest = manifest
        self._pooled = pooled or {}
        self._records: dict[tuple[str, str, str], dict[str, Mapping[str, Any]]] = {}
        self._by_seed: dict[tuple[str, str, str, str], dict[int, float]] = {}
        self.records = lazy_records(rows)
        for row in self.records:
            by_seed = self._records.setdefault((row["protocol"], row["site"], row["metric"]), {})
            by_seed[str(row["seed"])] = row

        measured = dict.fromkeys(protocol for protocol, _, _ in self._records)
        self.protocols = [name for name in manifest.protocols or measured if name in measured]
        self.sites = [*dict.fromkeys(site for _, site, _ in self._records if site != ALL_SITES)]

    def by_seed(self, protocol: str, column: str, site: str = ALL_SITES, metric: str = "execute") -> dict[int, float]:
        """Return the values that the single runs have in ``column``."""
        if (key := (protocol, column, site, metric)) not in self._by_seed:
            rows = self._records.get((protocol, site, metric), {})
            values = {int(seed): _number(row.get(column)) for seed, row in rows.items() if seed != _POOLED}
            self._by_seed[key] = {seed: value for seed, value in values.items() if not math.isnan(value)}
        return self._by_seed[key]

    def value(
        self,
        protocol: str,
        column: str,
        site: str = ALL_SITES,
        metric: str = "execute",
        combine: Callable[[Iterable[float]], float] = fmean,
    ) -> float:
        """Return the value over all seeds, or NaN. Without a pooled row, ``combine`` gives it."""
        if _POOLED in self._records.get((protocol, site, metric), ()):
            return self._cell(protocol, column, site, metric, _POOLED)
        if (pooled := self.pooled(protocol, column, site, metric)) is not None:
            return pooled
        values = self.by_seed(protocol, column, site, metric).values()
        return combine(values) if values else math.nan

    def pooled(self, protocol: str, column: str, site: str = ALL_SITES, metric: str = "execute") -> float | None:
        """Return a study's statistic over the operations of all seeds, or None if it stores none."""
        return self._pooled.get((protocol, site, metric), {}).get(column)

    def total(self, protocol: str, column: str, site: str = ALL_SITES) -> float:
        """Return a count over all seeds, or NaN."""
        return self.value(protocol, column, site, combine=sum)

    def most(self, protocol: str, column: str, site: str = ALL_SITES) -> float:
        """Return the highest value of any seed, or NaN."""
        return self.value(protocol, column, site, combine=max)

    def _cell(self, protocol: str, column: str, site: str, metric: str, seed: str) -> float:
        row = self._records.get((protocol, site, metric), {}).get(seed, {})
        return _number(row.get(column))

    def estimate(
        self, protocol: str, statistic: str, *, kind: str = "", site: str = ALL_SITES, metric: str = "execute"
    ) -> Estimate:
        """Return a ``statistic``, such as "mean_ms", of all operations or of one ``kind``, without any doubts."""
        column = prefixed(kind, statistic)
        value = self.value(protocol, column, site, metric)
        by_seed = self.by_seed(protocol, column, site, metric)
        floor = self.floor(protocol, column, site, metric)
        is_tail = statistic not in ("mean_ms", "p50_ms")
        return latency_estimate(value, by_seed, self.luck(protocol), is_tail=is_tail, floor=floor)

    def floor(self, protocol: str, column: str, site: str = ALL_SITES, metric: str = "execute") -> float:
        """Return the lowest value that ``column`` can have: the fastest operation or, for a tail, the median."""
        kind, statistic = split_kind(WEIGHTED_COLUMNS.get(column, column))
        if statistic.startswith("staleness") or not statistic.endswith(("mean_ms", *_PERCENTILES)):
            return 0.0
        below = [FASTEST, "p50_ms"] if statistic in _PERCENTILES[1:] else [FASTEST]
        by_seed = (self.by_seed(protocol, prefixed(kind, name), site, metric) for name in below)
        return max(min(filter(math.isfinite, each.values()), default=0.0) for each in by_seed)

    def luck(self, protocol: str) -> float:
        """Return the factor by which another seed can move a mean. It is infinite if each draws its own faults."""
        if is_drawn(self.manifest, protocol):
            return math.inf
        return _ELECTED_FACTOR if self.most(protocol, "leader_changes") > 0 else _STEADY_FACTOR

    def seeds(self, protocol: str) -> int:
        """Count the runs of ``protocol``."""
        return len(self._records.get((protocol, ALL_SITES, "execute"), {}).keys() - {_POOLED})

    @cached_property
    def spared(self) -> dict[str, set[str]]:
        """The protocols that a fault missed, each with the rivals that it hit with the same seed."""
        by_seed: dict[str, dict[str, list[str]]] = {}
        for protocol in self.protocols:
            for seed, row in self._records.get((protocol, ALL_SITES, "execute"), {}).items():
                faults = row.get("injected_faults")
                by_seed.setdefault(seed, {})[protocol] = (
                    faults.split("; ") if faults and isinstance(faults, str) else []
                )
        return missed(*by_seed.values(), are_listed=False)

    @cached_property
    def blocked(self) -> set[str]:
        """The protocols whose repair of a disk waited for more than a quorum."""
        return with_blocked_repair(self.rows)

    @cached_property
    def too_fast(self) -> list[str]:
        """The protocols whose writes beat their lower bound in at least half of the runs."""
        return [name for name in self.protocols if self.value(name, BELOW_BOUND_COLUMN) >= 0.5]

    @cached_property
    def too_short(self) -> list[str]:
        """The protocols whose mean is infinite only because the runs ended too early."""
        rows = self.rows
        if "stuck_share" not in rows or all(_number(row.get("mean_ms")) != math.inf for row in self.records):
            return []
        is_single = rows["seed"].astype(str).ne(_POOLED) & rows["site"].ne(ALL_SITES)
        unbounded = rows[is_single & rows["mean_ms"].eq(math.inf)]
        if not len(unbounded):
            return []
        scenario = self.manifest.scenario
        measured_s = unbounded.get("duration", scenario.duration) - unbounded.get("warmup", scenario.warmup)
        is_short = too_short(unbounded, measured_s).groupby(unbounded["protocol"]).all()
        return [name for name in self.protocols if is_short.get(name, False)]

    @cached_property
    def stale(self) -> list[str]:
        """The protocols that served reads from local state."""
        by_option = with_local_reads(self.manifest, self.protocols)
        return [name for name in self.protocols if name in by_option or self.total(name, "staleness_count") > 0]

    @cached_property
    def lagging(self) -> list[str]:
        """The leaderless protocols under which the replica at a client site falls behind without a fault."""
        if "injected_faults" in self.rows:
            return []
        leaderless = [name for name in self.protocols if name in self.manifest.leaderless]
        return [name for name in leaderless if any(self.most(name, "falls_behind", site) > 0 for site in self.sites)]

    @cached_property
    def kinds(self) -> tuple[str, ...]:
        """Are "read" and "write" if the workload has both, and otherwise none."""
        kinds = ("read", "write")
        has_both = all(any(self.total(name, f"{kind}_count") > 0 for name in self.protocols) for kind in kinds)
        return kinds if has_both else ()


def is_drawn(manifest: Manifest, protocol: str) -> bool:
    """Whether each seed draws the faults or the leader of ``protocol``."""
    return is_left_to_chance(manifest, [protocol])


def latency_estimate(
    value: float, by_seed: Mapping[int, float], luck: float, *, is_tail: bool, floor: float = 0.0
) -> Estimate:
    """Give a latency the confidence interval of its seeds. A single seed bounds no tail, and a mean by ``luck``."""
    if math.isnan(value):
        return NOT_MEASURED
    if math.isinf(value):
        return Estimate(value, value, value, by_seed)

    found = of_seeds(by_seed, value, is_steady=False, is_tail=is_tail, floor=floor)
    if is_tail or not by_seed or (len(by_seed) == 1 and math.isinf(luck)):
        return replace(found, low=max(found.low, min(floor, value)))
    if len(by_seed) == 1:
        return replace(found, low=max(value / luck, min(floor, value)), high=value * luck)
    return replace(found, low=min(value, max(found.low, _BELOW_BEST_SEED * min(by_seed.values()))))


def _number(cell: Any) -> float:
    """Convert a cell of any numeric type. An empty one gives NaN."""
    try:
        return float(cell)
    except TypeError:
        return math.nan
