"""The statistics of the election time, as rows."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import Final

from consensus_bench.experiments.metrics.definition import samples_needed
from consensus_bench.folder.elections import QUANTILES, TIMES, summary
from consensus_bench.report.estimates import exact, of_seeds, of_trials
from consensus_bench.report.model import Estimate, Measure, Row, Topic

_LABELS: Final = {"p50": "median", "min": "shortest", "max": "longest"}
_SHARES: Final = {f"p{100 * share:g}": share for share in QUANTILES}


def election_topic(protocol: str, elect_ms: Sequence[float | None]) -> Topic:
    """A trial that timed out, whose time is None, counts as infinite."""
    rows = {row.measures[0].key: row for row in _times(protocol, elect_ms)}
    timed_out = elect_ms.count(None)
    counts = (
        _count(protocol, "trials", "trials", len(elect_ms)),
        _count(protocol, "without_leader", "trials without a leader", timed_out),
    )
    ordered = (rows.pop("p50_ms"), *rows.values(), *counts)
    deciding = (0, len(ordered) - 1) if timed_out else (0,)
    return Topic(metric="elections", rows=ordered, deciding=deciding)


def _times(protocol: str, elect_ms: Sequence[float | None]) -> Iterator[Row]:
    """Leave out the percentiles that are just the maximum, for lack of trials."""
    by_trial = {trial: math.inf if ms is None else ms for trial, ms in enumerate(elect_ms)}
    statistics = [*summary(elect_ms).items()][-len(TIMES) :]
    for key, (name, ms) in zip(TIMES, statistics, strict=True):
        if key != "p50_ms" and samples_needed(key) > len(elect_ms):
            continue
        if name in _SHARES:
            estimate = of_trials(by_trial, _SHARES[name])
        elif name == "mean":
            estimate = of_seeds(by_trial, is_steady=False)
        else:
            estimate = exact(math.inf if ms is None else ms)

        label = _LABELS.get(name, name)
        measure = Measure(
            key=key,
            name="time",
            noun=f"{label} time to elect a leader",
            number="{:,.1f}".format,
            unit="ms",
            words={math.inf: "timed out"},
        )
        yield _row(protocol, label, measure, estimate)


def _count(protocol: str, key: str, label: str, count: int) -> Row:
    measure = Measure(key=key, name="count", noun=f"number of {label}", number="{:,.0f}".format)
    return _row(protocol, label, measure, exact(count))


def _row(protocol: str, label: str, measure: Measure, estimate: Estimate) -> Row:
    return Row(condition="election", label=label, measures=(measure,), cells={protocol: (estimate,)})
