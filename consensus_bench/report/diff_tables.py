"""Reads every declared metric of a finished run, seed by seed, for ``diff``."""

import math
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from consensus_bench.contract import ConfigError
from consensus_bench.contract.replica import NS_PER_MS
from consensus_bench.folder import elections, failover, throughput
from consensus_bench.folder.comparison import (
    BY_PROTOCOL,
    DOWNTIMES,
    MAXIMA,
    RECOVERIES,
    SCORECARD_LATENCIES,
    UNDER_WORKLOAD,
    WAITS,
)
from consensus_bench.folder.latency_tables import SUMMARY_COLUMNS
from consensus_bench.folder.manifest_file import read_manifest
from consensus_bench.folder.saved_settings import setups_in
from consensus_bench.folder.study import read_pooled, read_results
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.measure.metrics.by_kind import OPERATION_KINDS, prefixed, split_kind, variants
from consensus_bench.measure.metrics.definition import RATE, TIME_UNTIL, Metric, metrics_in, samples_needed
from consensus_bench.measure.metrics.weighted import WEIGHTED_COLUMNS, mean_by_share
from consensus_bench.report.common.outcomes.weighted_availability import availability_by_share
from consensus_bench.report.comparison_folder import ComparisonFolder, load, read_table
from consensus_bench.report.elections import ElectionTimes
from consensus_bench.report.failover.results import FailoverResults
from consensus_bench.report.frames import Frame, Series, split_by
from consensus_bench.report.readers import kind_of
from consensus_bench.simulation.clients import START_WITHIN_NS

OF_KIND: Final[dict[str, dict[str, Metric]]] = {
    "compare": metrics_in(SUMMARY_COLUMNS),
    "throughput": {**throughput.MEASUREMENTS.metrics},
    "failover": metrics_in(failover.TRIAL_COLUMNS) | {**failover.OF_WRITES.metrics},
    "elections": {"elect_ms": TIME_UNTIL, **elections.MEASUREMENTS.metrics},
}
"""The metrics in the table of each kind of run, or of a study of that kind."""
METRICS: Final = {name: each for table in (*OF_KIND.values(), BY_PROTOCOL.metrics) for name, each in table.items()}

_WEIGHTED: Final = (*SCORECARD_LATENCIES, *variants(SCORECARD_LATENCIES))
_POOLED: Final = -1
"""Stands for the seed of a row that pools all seeds."""
_BY_SHARE: Final = "sites weighted by share"
_BY_OPERATION: Final = "over all operations"
_DOWNTIMES_BY_KIND: Final = {
    "failover": ("downtime_ms", "other_sites_ms", "key_stall_ms", "elect_ms"),
    "compare": tuple(name for name in DOWNTIMES if name not in (*WAITS, *UNDER_WORKLOAD)),
}
_OF_MAIN_RUNS: Final = {*OF_KIND["compare"], *_WEIGHTED, "execute_mean_ms", *variants(["execute_mean_ms"])}
_OF_REQUESTS: Final = OF_KIND["failover"].keys() - {"leader_changes", "last_leader_ms"}
"""The columns of a failover trial that depend on when its requests come."""


class Compared(NamedTuple):
    """The values of one folder. ``kind`` is a key of ``OF_KIND``."""

    kind: str
    table: Frame
    """A row per run, indexed by the varied settings, protocol and seed, with a column per metric."""
    by_site: Frame | None
    """In a comparison, the same for each client site, which is the last level of the index."""
    definitions: dict[str, str]
    """How each latency weights the sites."""
    pooled: Frame
    """Like ``table`` without the seed: the latencies, availability and counts that a report gives for all seeds."""


def read_compared(folder: Path) -> Compared:
    """Read the run in ``folder``. Raises ``ConfigError`` if its kind cannot be compared."""
    import pandas as pd

    if (command := kind_of(folder)) not in _READERS:
        raise ConfigError(f"diff: {folder}: give folders of compare, throughput, failover, elections or study")
    frame = _READERS[command](folder)
    columns = list(map(str, frame))
    if "protocol" not in columns:
        raise ConfigError(f"diff: {folder}: its table of results is missing; restore it or repeat the run")
    kind = "elections"
    keys = columns[: columns.index("protocol") + 1]
    definitions: dict[str, str] = {}
    if "metric" in frame:
        kind = "compare"
        pooled = read_pooled(folder) if command == "study" else None
        frame = frame if pooled is None else pd.concat([frame, pooled.assign(seed=_POOLED)], ignore_index=True)
        frame = _with_numbered_seeds(frame[frame["metric"] == "execute"])
    elif "max_throughput_ops" in frame:
        kind = "throughput"
    elif "fault" in frame:
        kind = "failover"
        keys = list(dict.fromkeys([*keys, "fault"]))
        averages = [name for name in failover.AVERAGES if name in frame]
        frame = frame.assign(**{name: frame[name].where(frame["site"].eq("ALL")) for name in averages})
    metrics = {name: metric for name, metric in OF_KIND[kind].items() if name in frame}
    frame = frame.fillna({name: math.inf for name, metric in metrics.items() if metric.empty_is_unbounded})
    worst = {name: "max" if metric.better == "lower" else "min" for name, metric in metrics.items()}
    frame = frame.astype({"seed": int})
    by_site = None
    reported = list[Series]()
    if kind == "compare":
        is_single = frame["site"].ne("ALL") & frame["seed"].ne(_POOLED)
        by_site = frame[is_single].set_index([*keys, "seed", "site"])[list(metrics)]
        definitions |= _percentile_definitions(frame)
        shares = _recorded(folder).shares
        reported += _weighted(frame, [*keys, "seed"], shares or {}, has_percentiles=command == "study")
        if "in_time_share" in frame:
            frame = frame.assign(in_time_share=availability_by_share(frame, _recorded(folder), keys))
        frame = frame[frame["site"] == "ALL"]
    table = frame.groupby([*keys, "seed"], sort=False, observed=True).agg(worst)
    if (folder / "scorecard.csv").exists():
        run = load(folder)
        reported += _scorecard(run)
        definitions |= _scorecard_definitions(run)
    table = pd.concat([*reported, table], axis=1)
    table = table.loc[:, ~table.columns.duplicated()]
    is_pooled = table.index.get_level_values("seed") == _POOLED
    return Compared(kind, table[~is_pooled], by_site, definitions, table[is_pooled].droplevel("seed"))


def _with_numbered_seeds(rows: Frame) -> Frame:
    return rows.assign(seed=rows["seed"].astype(str).replace("ALL", str(_POOLED)).astype(int))


def release_of(folder: Path) -> str:
    """Return the version that wrote ``folder``."""
    return _recorded(folder).code.version


def _recorded(folder: Path) -> Manifest:
    return Manifest.of(read_manifest(folder) or {})


def defined_differently(before: Path, after: Path, kind: str) -> set[str]:
    """Return the columns that depend on a subject whose definition has another tag in each folder."""
    old = _recorded(before).definitions
    new = _recorded(after).definitions
    columns: set[str] = set()
    for subject in old | new:
        if old.get(subject) != new.get(subject):
            columns |= _affected_columns(subject, after if subject in old else before, kind)
    return columns


def _affected_columns(subject: str, folder: Path, kind: str) -> set[str]:
    """Return the columns that the definition of ``subject`` affects in ``folder``, which has today's if either does."""
    match subject:
        case "downtime":
            return {*_DOWNTIMES_BY_KIND.get(kind, ())}
        case "recovery":
            return {"recovered_ms"}
        case "batching":
            return {MAXIMA[1]}
        case "latency_target" if _has_target(folder):
            return {*OF_KIND["throughput"]}
        case "client_start" if _longest_think_ms(folder) > START_WITHIN_NS / NS_PER_MS:
            return {*_OF_MAIN_RUNS, *_OF_REQUESTS}
        case "probe_requests" if _READERS[kind_of(folder)](folder).filter(["probe_ops"]).any(axis=None):
            return _OF_REQUESTS
        case "leader_changes" if kind == "failover":
            return {"leader_changes"}
        case "short_outages" if kind == "failover":
            table = read_compared(folder).table.filter(["downtime_ms", "other_sites_ms"])
            return {name for name in table.columns if table[name].between(0, 1000, "neither").any()}
        case "crash_trials":
            return _affected_downtimes(_recorded(folder))
        case "crashed_site":
            return {RECOVERIES[1]}
        case "rates":
            return _affected_by_shares(folder)
    return set()


def _affected_by_shares(folder: Path) -> set[str]:
    """Return the columns of ``folder`` whose load follows the shares, instead of being divided equally."""
    uneven = [setup for setup in setups_in(folder) if "loads" in setup]
    if any(setup["divides_rate"] for setup in uneven):
        return {*read_compared(folder).table.columns}

    estimates = {name for name, metric in BY_PROTOCOL.metrics.items() if metric == RATE}
    return {*OF_KIND["throughput"], *estimates} if uneven else set()


def _affected_downtimes(manifest: Manifest) -> set[str]:
    """Return the downtimes that crash trials with a light load measure otherwise."""
    if manifest.crash and manifest.crash.keeps_workload and not manifest.crash.probe_trials:  # no site survives
        return {*DOWNTIMES}
    if manifest.crash and manifest.leaderless:  # a crash can miss the write that it is to interrupt
        return {RECOVERIES[2], WAITS[1]}
    return set()


def _longest_think_ms(folder: Path) -> float:
    workload = _recorded(folder).settings.get("workload")
    think_ms = [workload.get("think_ms", 0)] if isinstance(workload, Mapping) else []
    think_ms += [*_READERS[kind_of(folder)](folder).filter(regex="think_ms$").max()]
    return float(max(think_ms, default=0))


def _has_target(folder: Path) -> bool:
    """A study may vary its latency target."""
    settings = _recorded(folder).settings
    tables = [settings, settings.get("vary", {}), *settings.get("points", ())]
    return any(value for table in tables for key, value in table.items() if key.partition(".")[0] == "slo")


def _weighted(rows: Frame, by: list[str], shares: dict[str, float], *, has_percentiles: bool) -> Iterator[Series]:
    """Yield each run's latencies with the sites weighted as in the report."""
    share = rows["site"].map(shares).fillna(1.0)
    pooled = rows[rows["site"] == "ALL"].set_index(by)
    for kind in ("", *OPERATION_KINDS):
        if prefixed(kind, "mean_ms") in rows and len(pooled) < len(rows):
            yield mean_by_share(rows, prefixed(kind, "mean_ms"), share, by).rename(prefixed(kind, "execute_mean_ms"))
        if not has_percentiles:
            continue
        for name in ("p50_ms", "p99_ms"):
            if prefixed(kind, f"sites_{name}") in rows:
                yield pooled[prefixed(kind, f"sites_{name}")].rename(prefixed(kind, f"execute_{name}"))


def _elections(folder: Path) -> Frame:
    frame = ElectionTimes(folder).results.rename(columns={"trial": "seed"})
    frame.insert(0, "protocol", _recorded(folder).scenario.protocol)
    return frame


def _failover(folder: Path) -> Frame:
    results = FailoverResults(folder)
    keys = ["protocol", "seed", "fault", "site"]
    if not (folder / "outages.csv").exists():
        return results.failover
    return results.failover.merge(results.outages[[*keys, *failover.OF_WRITES.metrics]], "left", keys)


_READERS: Final[dict[str, Callable[[Path], Frame]]] = {
    "compare": lambda folder: load(folder).summary,
    "throughput": lambda folder: read_table(folder / "capacity.csv", ()),
    "failover": _failover,
    "elections": _elections,
    "study": read_results,
}
"""Reads the table with a row per seed, for each command whose runs can be compared."""


def _samples(run: ComparisonFolder) -> dict[str, Frame]:
    """Return the rows of ``scorecard_samples.csv`` by metric, for those metrics that single seeds have."""
    if not len(run.scorecard_samples):
        return {}
    by_metric = split_by(_with_numbered_seeds(run.scorecard_samples), "metric")
    return {name: rows for name, rows in sorted(by_metric.items()) if rows["seed"].ne(_POOLED).any()}


def _scorecard(run: ComparisonFolder) -> Iterator[Series]:
    """Yield each metric of the scorecard (the summary table of ``compare``), indexed by protocol and seed."""

    def by_seed(rows: Frame, column: str, name: str) -> Series:
        return rows[column].groupby([rows["protocol"], rows["seed"].astype(int)], sort=False).max().rename(name)

    samples = _samples(run)
    pooled = _with_numbered_seeds(run.summary.query("site == 'ALL'"))
    yield from (by_seed(rows, "value", name) for name, rows in samples.items())
    for name in (name for name in _WEIGHTED if name not in samples):
        kind, plain = split_kind(name)
        metric, _, percentile = plain.partition("_")
        yield by_seed(pooled[pooled["metric"] == metric], prefixed(kind, percentile), name)
    searches = run.capacity.reindex(columns=["protocol", "seed", "variant", "as_configured", "max_throughput_ops"])
    selected = {name: searches["variant"] == each for name, each in zip(MAXIMA, ("unbatched", "batched"), strict=True)}
    if "max_throughput_best_ops" in run.scorecard and run.scorecard["max_throughput_best_ops"].notna().any():
        selected["max_throughput_configured_ops"] = searches["as_configured"] == 1
        selected["max_throughput_best_ops"] = searches["variant"].notna()
    yield from (by_seed(searches[rows], "max_throughput_ops", name) for name, rows in selected.items() if rows.any())


def _percentile_definitions(rows: Frame) -> dict[str, str]:
    """A table without ``sites_`` percentiles has them over all operations. A mean is converted on loading."""
    percentiles = {name: plain for name, plain in WEIGHTED_COLUMNS.items() if samples_needed(plain)}
    is_weighted = rows.filter([*percentiles]).notna().any(axis=None)
    return dict.fromkeys(percentiles.values(), _BY_SHARE if is_weighted else _BY_OPERATION)


def _scorecard_definitions(run: ComparisonFolder) -> dict[str, str]:
    is_weighted = SCORECARD_LATENCIES[0] in _samples(run)  # those of a replayed trace are not
    return dict.fromkeys(_WEIGHTED, _BY_SHARE if is_weighted else _BY_OPERATION)
