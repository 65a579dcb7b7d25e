"""The latency at each level of a comparison's conflict sweep or load sweep."""

import math
from collections.abc import Sequence
from statistics import fmean
from typing import Any

from consensus_bench.report.estimates import NOT_MEASURED
from consensus_bench.report.frames import Frame, records
from consensus_bench.report.model import Estimate, Measure, Row, Topic
from consensus_bench.report.topics.latency import MEAN, P99, PRAISE, marked_tail
from consensus_bench.report.topics.latency_doubts import (
    LEAST_OPERATIONS,
    OWN_OVERLOAD,
    TOO_FEW,
    fairness_doubts,
    widened,
)
from consensus_bench.report.topics.latency_runs import LatencyRuns, latency_estimate


def conflict_topic(levels: Frame, runs: LatencyRuns) -> Topic:
    """Return a row for each level of ``conflict.csv``. The scenario's own ``runs`` give the doubts."""
    responses = levels[levels["metric"] == "execute"]
    return _topic("conflict_sweep", responses, "conflict_percent", ("{:g} % on the hot key", "at {:g} %"), runs)


def load_topic(levels: Frame, runs: LatencyRuns) -> Topic:
    """Return a row for each load of ``load.csv`` at which every protocol ran."""
    return _topic("load_sweep", levels, "offered_ops", ("at {:,.9g} ops/s",) * 2, runs)


def _topic(condition: str, levels: Frame, setting: str, words: tuple[str, str], runs: LatencyRuns) -> Topic:
    """``words`` are the formats of a level's label and phrase."""
    label, phrase = words
    by_level: dict[float, dict[str, list[dict[str, Any]]]] = {}
    for each in records(levels):
        by_level.setdefault(each[setting], {}).setdefault(each["protocol"], []).append(each)

    rows = [
        Row(
            condition=condition,
            label=label.format(level),
            phrase=phrase.format(level),
            measures=(MEAN, P99),
            cells={
                name: tuple(_estimate(condition, measure, own[name], runs) for measure in (MEAN, P99))
                for name in runs.protocols
            },
            where={setting: level},
        )
        for level, own in sorted(by_level.items())
        if own.keys() >= {*runs.protocols}
    ]
    return Topic(metric=condition.replace("_", " "), praise=PRAISE, rows=tuple(rows), deciding=())


def _estimate(condition: str, measure: Measure, seeds: Sequence[dict[str, Any]], runs: LatencyRuns) -> Estimate:
    """The load sweep is an open loop, so an overload of the scenario's closed loop does not concern it."""
    protocol = seeds[0]["protocol"]
    by_seed = {int(each["seed"]): float(each[measure.key]) for each in seeds if not math.isnan(each[measure.key])}
    if not by_seed:
        return NOT_MEASURED

    count = sum(each["count"] for each in seeds)
    is_tail = measure is P99
    floor_ms = min(each.get("p50_ms", 0) for each in seeds) if is_tail else runs.floor(protocol, MEAN.key)
    found = latency_estimate(fmean(by_seed.values()), by_seed, runs.luck(protocol), is_tail=is_tail, floor=floor_ms)
    doubts = [each for each in fairness_doubts(runs, protocol) if each is not OWN_OVERLOAD or condition != "load_sweep"]
    if count < LEAST_OPERATIONS and math.isfinite(found.value):
        doubts.append(TOO_FEW)
    return widened(marked_tail(found, count) if is_tail else found, doubts)
