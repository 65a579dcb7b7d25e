"""Compares two finished runs of the same kind, paired by seed, to detect regressions."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from statistics import fmean, stdev
from typing import Any, Final

import msgspec

from consensus_bench.compat.structs import RenamedFields
from consensus_bench.contract import ConfigError
from consensus_bench.experiments.comparison.limits import BY_PROTOCOL, DOWNTIMES, MAXIMA, OF_FAILOVER, OF_THROUGHPUT
from consensus_bench.experiments.metrics.by_kind import split_kind, variants
from consensus_bench.experiments.metrics.definition import RATE
from consensus_bench.experiments.metrics.intervals import CONFIDENCE, Interval, ratio
from consensus_bench.experiments.metrics.staleness import STALENESS_METRICS
from consensus_bench.experiments.runs.limits import metrics_of
from consensus_bench.experiments.runs.saved_settings import differences
from consensus_bench.experiments.study.store import MEASUREMENTS as STUDY_MEASUREMENTS
from consensus_bench.experiments.study.store import read_results
from consensus_bench.report.elections import ElectionTimes
from consensus_bench.report.failover.results import FailoverResults
from consensus_bench.report.load import Frame, load, read_table
from consensus_bench.report.readers import kind_of

_METRICS: Final = {"throughput_ops": RATE} | metrics_of((BY_PROTOCOL, STUDY_MEASUREMENTS))
LESS_IS_WORSE: Final = tuple(name for name, metric in _METRICS.items() if metric.better == "higher")
_LATENCIES: Final = ("mean_ms", "p50_ms", "p99_ms")
COMPARISON_METRICS: Final[tuple[str, ...]] = (
    *_LATENCIES,
    "throughput_ops",
    "in_time_share",
    *variants(_LATENCIES),
    *STALENESS_METRICS,
)
"""Columns of ``summary.csv``."""
FAILOVER_METRICS: Final[tuple[str, ...]] = OF_FAILOVER
"""Columns of ``failover.csv``. Each trial contributes its worst site."""
ELECTION_METRICS: Final[tuple[str, ...]] = ("elect_ms", "mean_ms", "p50_ms", "p99_ms")
"""``elect_ms`` is one trial's time in an ``elections`` folder. The others summarize a run in a study of elections."""
SEARCH_ERROR: Final = 0.05
"""The resolution of one search for the maximum throughput. With one seed, a smaller relative change is noise."""


class Change(msgspec.Struct, frozen=True, metaclass=RenamedFields):
    """The change in one metric.

    ``where`` identifies the protocol and, in a study (a parameter sweep), the values of the varied settings. ``before``
    and ``after`` are means over the seeds that both runs have. ``ratio`` is ``after / before``, with its
    confidence interval.
    """

    where: dict[str, Any]
    measure: str
    before: float
    after: float
    ratio: Interval
    significant: bool = False

    def is_worse(self, by: float) -> bool:
        """Whether this is a significant regression of more than the fraction ``by``."""
        factor = self.ratio.mean
        worse = factor if self.measure not in LESS_IS_WORSE else 1 / factor if factor else math.inf
        return self.significant and worse > 1 + by


def changes(before: str | Path, after: str | Path) -> tuple[list[Change], list[str]]:
    """Return the change in every metric between two run folders, and the names of the settings that differ."""
    tables = [_table(Path(folder)) for folder in (before, after)]
    names = [list(table.index.names) for table in tables]
    if names[0] != names[1] or not {*tables[0]} & {*tables[1]}:
        raise ConfigError(f"diff: {before} and {after} are of different kinds, or different settings vary in them")
    both = tables[0].join(tables[1].add_suffix(" after"), how="inner")
    if not len(both):
        raise ConfigError(f"diff: {before} and {after} have no protocol with the same seed in common")
    found: list[Change] = []
    p_values: list[float] = []
    for key, rows in both.groupby(names[0][:-1], sort=False, observed=True):
        where = dict(zip(names[0], key, strict=False))
        for column in tables[0].columns.intersection(tables[1].columns):  # an older release may lack some metrics
            if all(_repeats_all_operations(table, column) for table in tables):
                continue
            pairs = rows[[column, f"{column} after"]].dropna().astype(float)
            for measure, old, new in _finite(column, *(pairs[name].tolist() for name in pairs)):
                means = sum(old) / len(old), sum(new) / len(new)
                factor = ratio(new, old)
                # Failover times are too skewed for a confidence interval from Student's t-distribution.
                if "unavailable_ms" in tables[0] or column in DOWNTIMES:
                    factor = Interval(factor.mean, 0.0, math.inf)
                found.append(Change(where, measure, *means, factor))
                is_noise = column in (*MAXIMA, *OF_THROUGHPUT) and len(old) == 1 and abs(factor.mean - 1) < SEARCH_ERROR
                p_values.append(1.0 if is_noise else _p_value(old, new))
    return _mark_significant(found, p_values), sorted(
        {name.partition(".")[0] for name in differences(Path(before), Path(after))}
    )


def _repeats_all_operations(table: Frame, column: str) -> bool:
    """Whether ``column`` is the variant of a metric for the workload's only kind of operation."""
    kind, plain = split_kind(column)
    return bool(kind) and table[column].equals(table[plain])


def _elections(folder: Path) -> Frame:
    times = ElectionTimes(folder)
    frame = times.results.rename(columns={"trial": "seed"}).fillna(math.inf)
    frame.insert(0, "protocol", times.manifest["scenario"]["protocol"])
    return frame


_RUNS: Final[dict[str, Callable[[Path], Frame]]] = {
    "compare": lambda folder: load(folder).summary,
    "throughput": lambda folder: read_table(folder / "capacity.csv", ()),
    "failover": lambda folder: FailoverResults(folder).failover,
    "elections": _elections,
    "study": read_results,
}
"""Reads the table with a row per seed, for each kind that can be compared."""


def _table(folder: Path) -> Frame:
    """Return a row per run, indexed by the varied settings, protocol and seed, with a column per metric."""
    import pandas as pd

    if (kind := kind_of(folder)) not in _RUNS:
        raise ConfigError(f"diff: {folder}: give folders of compare, throughput, failover, elections or study")
    frame = _RUNS[kind](folder)
    columns = list(frame)
    keys, measures = columns[: columns.index("protocol") + 1], ELECTION_METRICS
    if "metric" in frame:
        frame = frame[(frame["metric"] == "execute") & (frame["site"] == "ALL") & (frame["seed"].astype(str) != "ALL")]
        measures = COMPARISON_METRICS
    elif "max_throughput_ops" in frame:
        measures = OF_THROUGHPUT
    elif "fault" in frame:
        keys, measures = [*keys, "fault"], FAILOVER_METRICS
        if "recovered90_ms" in frame and not frame["recovered90_ms"].equals(frame["recovered_ms"]):
            frame = frame.drop(columns="recovered_ms")  # the first release defined it differently: not comparable
        frame = frame.fillna({"recovered_ms": math.inf})  # never recovered
    if "profile" in keys:
        frame = frame.assign(profile=_without_versions(frame["profile"].tolist()))
    names = [name for name in measures if name in frame]
    table = frame.astype({"seed": int}).groupby([*keys, "seed"], sort=False, observed=True)[names].max()
    return pd.concat([table, *_scorecard(folder)], axis=1)


def _without_versions(profiles: list[str]) -> list[str]:
    """Rename ``NAME@1`` to ``NAME``, as an earlier release's study calls it, unless both are among ``profiles``."""
    present = set(profiles)
    return [name if (plain := name.removesuffix("@1")) in present else plain for name in profiles]


def _scorecard(folder: Path) -> Iterator[Frame]:
    """Yield each metric of the scorecard (the summary table of ``compare``), indexed by protocol and seed."""

    def by_seed(rows: Frame, column: str, name: str) -> Frame:
        return rows.astype({"seed": int}).groupby(["protocol", "seed"], sort=False)[column].max().rename(name)

    if not (folder / "scorecard.csv").exists():
        return
    run = load(folder)
    samples = (
        dict(list(run.scorecard_samples.query("seed != 'ALL'").groupby("metric"))) if len(run.scorecard_samples) else {}
    )
    yield from (by_seed(rows, "value", name) for name, rows in samples.items())
    for metric, rows in run.summary.query("site == 'ALL' and seed != 'ALL'").groupby("metric"):
        unweighted = [column for column in ("p50_ms", "p99_ms") if f"{metric}_{column}" not in samples]
        yield from (by_seed(rows, column, f"{metric}_{column}") for column in unweighted)
    if len(run.capacity):
        for variant, rows in run.capacity.query("variant != 'forwarded'").groupby("variant", sort=False):
            yield by_seed(rows, "max_throughput_ops", MAXIMA[variant == "batched"])
    if len(run.crash):
        yield by_seed(run.crash.query("site == 'ALL'"), "downtime_ms", "failover_ms")
        yield by_seed(run.crash.query("site != 'ALL'"), "downtime_ms", "failover_worst_site_ms")


def _finite(measure: str, old: list[float], new: list[float]) -> Iterator[tuple[str, list[float], list[float]]]:
    """Yield (metric, old values, new values) for the seeds whose values are both finite. If any value is infinite, also
    yield a second metric that is 1 for such runs and 0 for the others."""
    pairs = [pair for pair in zip(old, new, strict=True) if math.isfinite(sum(pair))]
    if pairs:
        yield measure, [one for one, _ in pairs], [other for _, other in pairs]
    if len(pairs) < len(old):
        yield f"{measure} unbounded", [*map(_is_unbounded, old)], [*map(_is_unbounded, new)]


def _is_unbounded(value: float) -> float:
    return float(math.isinf(value))


def _p_value(old: Sequence[float], new: Sequence[float]) -> float:
    """Return the p-value of a paired t-test. Without variance, as with one seed, any difference is significant."""
    from scipy.special import stdtr

    deltas = [one - other for one, other in zip(new, old, strict=True)]
    if min(deltas) == max(deltas):
        return float(deltas[0] == 0)
    error = stdev(deltas) / math.sqrt(len(deltas))
    return 2 * float(stdtr(len(deltas) - 1, -abs(fmean(deltas)) / error))


def _mark_significant(found: list[Change], p_values: list[float]) -> list[Change]:
    """Mark the significant changes, controlling the false discovery rate (Benjamini and Hochberg 1995).

    Among hundreds of metrics, some would otherwise appear to change by chance. Metrics with a p-value of 1, such as
    unchanged ones, do not count as tests.
    """
    from scipy.stats import false_discovery_control

    differ = [index for index, p_value in enumerate(p_values) if p_value < 1]
    adjusted = false_discovery_control([p_values[index] for index in differ]) if differ else ()
    discoveries = {index for index, p_value in zip(differ, adjusted, strict=True) if p_value <= 1 - CONFIDENCE}
    return [msgspec.structs.replace(change, significant=index in discoveries) for index, change in enumerate(found)]
