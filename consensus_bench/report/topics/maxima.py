"""Reads each protocol's maximum throughput, its range and its bottleneck from the rows of its searches."""

import math
from collections.abc import Iterable, Mapping, Sequence
from statistics import fmean, mode
from typing import Any, Final

from msgspec import Struct
from msgspec.structs import replace

from consensus_bench.folder.throughput import BURSTS, CPU, LATENCY_TARGET, NOT_SATURATED, ONE_KEY, SITE_SEPARATOR, Cost
from consensus_bench.measure.metrics.intervals import Interval
from consensus_bench.report.frames import Frame, records
from consensus_bench.report.model import Estimate
from consensus_bench.report.noisy_tails import is_wide

type _Search = Mapping[str, Any]
"""One protocol's search with one seed and one variant of its options, without its empty cells."""

NEVER_SATURATED: Final = "no load led to saturation"
CPU_MISMATCH: Final = 0.08
"""An estimate and the load that fills the CPU usually differ by half of this, or less."""
_OPS: Final = "max_throughput_ops"
_LIGHT_SHARE: Final = 0.1
_SEEDS_AGREE: Final = 0.1
_SUCCESSOR_FACTOR: Final = 2
"""How far another site of the leader may move a maximum. Round trips to a quorum often differ by nearly as much."""
_SEEDS_FOR_SUCCESSOR: Final = 3
"""If so many seeds elect the same leader, its site is taken to be the usual one."""


class Maximum(Struct, frozen=True, kw_only=True):
    """One protocol's highest variant, over the seeds. ``resource`` is its most frequent bottleneck, at ``site``.

    Whatever the searches did not record is empty.
    """

    estimate: Estimate
    variant: str
    resource: str
    site: str
    cost: Cost
    by_cpu_ops: float
    """The highest load that the CPU costs allow. Only an estimate of ``compare`` may differ from it."""
    has_assumed_cost: bool
    """Whether a fitted CPU cost widens the range. A latency target widens it in the same way."""
    saturation_ops: float
    """The maximum without a latency target."""
    paced_ops: float
    """If bursts limit it, the maximum with evenly spaced requests."""
    cpu_us: float
    busiest_cpu_us: float
    batch_size: int | None
    keep_up_ops: float
    """If replicas fall behind at the maximum, the highest load at which all keep up."""
    successors: tuple[str, ...]
    """The sites of the new leader, if a fault replaced the first one."""
    unserved_sites: tuple[str, ...]
    unserved_cause: str

    @property
    def batches(self) -> bool:
        """Whether it is known to be with batching."""
        return (self.batch_size or 1) > 1

    @property
    def is_light_load(self) -> bool:
        """Whether a latency target allows so little load that the machines are nearly idle."""
        return self.estimate.value < _LIGHT_SHARE * self.saturation_ops


def maxima(searches: Frame, protocols: Sequence[str]) -> dict[str, Maximum]:
    """Return the maximum of each protocol that has a finished search.

    ``searches`` are rows of ``capacity.csv`` or ``throughput.csv``, or those of one combination of a study.
    """
    variants: dict[str, dict[str, list[_Search]]] = {}
    for row in records(searches):  # on so few rows, pandas' groupby is far slower
        search = {column: cell for column, cell in row.items() if isinstance(cell, str) or _is_number(cell)}
        if _OPS in search:
            variants.setdefault(search["protocol"], {}).setdefault(search.get("variant", ""), []).append(search)
    return {name: _highest([*variants[name].values()]) for name in protocols if name in variants}


def configured(searches: Frame) -> Frame:
    """Select the rows of ``capacity.csv`` with the scenario's own options."""
    return searches[searches["as_configured"] == 1] if len(searches) else searches


def _is_number(cell: object) -> bool:
    return isinstance(cell, int | float) and not math.isnan(cell)


def _highest(variants: Sequence[Sequence[_Search]]) -> Maximum:
    seeds = max(variants, key=lambda seeds: _mean(seeds, _OPS))
    bottleneck = mode(each.get("bottleneck", "") for each in seeds)
    usual = [each for each in seeds if each.get("bottleneck", "") == bottleneck]
    unserved = (site for sites in _distinct(seeds, "unserved_sites") for site in sites.split(SITE_SEPARATOR))
    return Maximum(
        estimate=_with_own_doubts(_estimate(seeds, variants), seeds),
        variant=seeds[0].get("variant", ""),
        resource=usual[0].get("bottleneck_resource", bottleneck),
        site=usual[0].get("bottleneck_site", ""),
        cost=_cost(usual),
        by_cpu_ops=max(fmean(each[_OPS] * _cpu_factor(each) for each in own) for own in variants),
        has_assumed_cost=any(each.get("low_ops", math.inf) < each[_OPS] for each in seeds),
        saturation_ops=_mean(seeds, "saturation_ops"),
        paced_ops=_mean([each for each in usual if bottleneck == BURSTS], "high_ops"),
        cpu_us=_mean(seeds, "cpu_us_per_op"),
        busiest_cpu_us=_mean(seeds, "busiest_cpu_us_per_op"),
        batch_size=max(map(int, _distinct(seeds, "batch_size")), default=None),
        keep_up_ops=min(_distinct(seeds, "keep_up_ops"), default=math.nan),
        successors=_distinct(seeds, "successor"),
        unserved_sites=tuple(dict.fromkeys(unserved)),
        unserved_cause=next(iter(_distinct(seeds, "unserved_cause")), ""),
    )


def _cost(seeds: Sequence[_Search]) -> Cost:
    """Average the costs, unless they are those of a link. Seeds can fill different ones, and no link has their mean."""
    if of_links := sorted((each for each in seeds if "link_rtt_ms" in each), key=lambda each: each[_OPS]):
        seeds = [of_links[len(of_links) // 2]]
    costs: dict[str, Any] = {name: _mean(seeds, name) for name in Cost.__struct_fields__ if _distinct(seeds, name)}
    return Cost(**costs)


def _estimate(seeds: Sequence[_Search], variants: Sequence[Sequence[_Search]]) -> Estimate:
    """The range covers the seeds and the plausible costs. With those, any of the ``variants`` may be the highest."""
    ops = _mean(seeds, _OPS)
    low = max(min(_range(each)[0] for each in own) for own in variants)
    high = max(_range(each)[1] for own in variants for each in own)
    by_seed = {int(each["seed"]): each[_OPS] for each in seeds if "seed" in each}
    return Estimate(ops, low, high, by_seed, is_rough=is_wide(Interval(ops, low, high)) or _disagree(seeds))


def _disagree(seeds: Sequence[_Search]) -> bool:
    """Whether searches differ by more than their resolution explains. Estimates are coarser, and say so."""
    found = [each[_OPS] for each in seeds if not _is_estimate(each)]
    return bool(found) and bool(max(found) > (1 + _SEEDS_AGREE) * min(found))


def _range(search: _Search) -> tuple[float, float]:
    factor = _cpu_factor(search)
    low = search.get("low_ops", search[_OPS]) * min(factor, 1)
    high = search.get("high_ops", search[_OPS]) * max(factor, 1)
    return low, math.inf if search.get("bottleneck") == NOT_SATURATED else high


def _cpu_factor(search: _Search) -> float:
    """Return the load that fills the limiting CPU as a multiple of an estimate, or 1 if the two agree.

    They disagree if a batch takes so long that a short run mistakes it for a backlog, or misses one.
    """
    busy: float = search[_OPS] * search.get("bottleneck_us_per_op", 0) / 1e6
    disagrees = search.get("bottleneck_resource") == CPU and busy > 0 and abs(busy - 1) > CPU_MISMATCH
    return 1 / busy if disagrees and _is_estimate(search) else 1


def _is_estimate(search: _Search) -> bool:
    return str(search.get("variant", "configured")) != "configured"


def _with_own_doubts(found: Estimate, seeds: Sequence[_Search]) -> Estimate:
    if math.isinf(found.high):
        found = replace(found, is_least=True).doubted(NEVER_SATURATED)
    if not found.value:
        misses_target = LATENCY_TARGET in _distinct(seeds, "bottleneck_resource")
        found = found.doubted("no load meets the target" if misses_target else "no load is sustained")
    if any(each.get("bottleneck") == ONE_KEY and _is_estimate(each) for each in seeds):
        found = found.doubted("the limit of the hot key is only approximate", low=0)
    if len(_distinct(seeds, "successor")) == 1 and len(seeds) < _SEEDS_FOR_SUCCESSOR:
        low, high = found.low / _SUCCESSOR_FACTOR, found.high * _SUCCESSOR_FACTOR
        found = found.doubted("chance picked the site of the new leader", low=low, high=high)
    return found


def _mean(searches: Iterable[_Search], column: str) -> float:
    return fmean([each[column] for each in searches if column in each] or [math.nan])


def _distinct(searches: Iterable[_Search], column: str) -> tuple[Any, ...]:
    return tuple(dict.fromkeys(each[column] for each in searches if each.get(column, "") != ""))
