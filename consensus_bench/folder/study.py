"""The results of a study: its table, and the files of its finished runs."""

import math
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import compress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeAlias

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.files.shell import quoted
from consensus_bench.folder.comparison import BY_SITE
from consensus_bench.folder.elections import MEASUREMENTS as ELECTIONS
from consensus_bench.folder.elections import TIMES
from consensus_bench.folder.failover import MEASUREMENTS as FAILOVER
from consensus_bench.folder.latency_tables import SUMMARY, reading_table
from consensus_bench.folder.manifest_file import Violation, read_manifest
from consensus_bench.folder.other_releases import how_to_continue, other_release
from consensus_bench.folder.pooled_runs import POOLED_COLUMNS, StoredRun, pooled_rows
from consensus_bench.folder.stored_runs import read_run
from consensus_bench.folder.study_columns import cell_types
from consensus_bench.folder.throughput import MEASUREMENTS as THROUGHPUT
from consensus_bench.folder.typed_manifest import Manifest
from consensus_bench.folder.unplanned_study import former_points
from consensus_bench.inputs.notices import warn_once
from consensus_bench.measure.limits import Measurements, metrics_of
from consensus_bench.measure.metrics.by_kind import OPERATION_KINDS, prefixed
from consensus_bench.measure.outcome import TimedCopy
from consensus_bench.migrations.fault_units import table_with_units
from consensus_bench.migrations.studies import former_columns
from consensus_bench.migrations.tables import migrate_latencies, migrate_study_results
from consensus_bench.scenario.study_grid import format_point

if TYPE_CHECKING:
    from pandas import DataFrame

Values: TypeAlias = tuple[tuple[str, str], ...]
"""The name of each of the user's classes and processes in a run, with the digest of the values that it uses."""


class RunResult(msgspec.Struct, frozen=True, omit_defaults=True):
    """A run's result rows (none after a violation), and its failed and inconclusive checks."""

    rows: list[tuple[Any, ...]]
    violations: list[Violation]
    undecided: list[Violation]
    values: Values = ()
    histograms: bytes = b""
    """In a study of latency, they stand for the run's operations."""
    timed_copy: TimedCopy | None = None


TOLERATED_COLUMN: Final = "tolerated_failures"
FAULT_LATENCIES: Final = {
    prefixed(kind, f"mean_{when}"): prefixed(kind, when)
    for kind in ("", *OPERATION_KINDS)
    for when in ("before_ms", "after_ms")
}
"""Each column, named as in the ``scores`` of ``failover``, with its field of ``Outage``."""


def own_manifests(stored: Mapping[str, Any], command: str) -> Iterator[tuple[dict[str, Any], Manifest]]:
    """Read ``as_data``: yield each combination with the manifest of its ``command``."""
    for each in stored.get("combinations", ()):
        yield each["where"], Manifest.of(with_part(stored, each["setup"]) | {"kind": command})


def with_part(part: Mapping[str, Any], rest: Mapping[str, Any]) -> dict[str, Any]:
    """Add the ``part`` of a manifest that all combinations share to the ``rest`` of one."""
    return {**part, **{key: with_part(part[key], value) if key in part else value for key, value in rest.items()}}


RUN_FILES: Final = "runs"
RESULTS: Final = "results"
PLAN_FILE: Final = f"{RESULTS}/.plan.msgpack"
POOLED_FILE: Final = "pooled.parquet"
SHARD_TABLE: Final = re.compile(r"\d+-of-\d+\.parquet")


class RunPlan(msgspec.Struct, frozen=True):
    """The metadata needed to read the runs' files: their columns, and the keys of each combination's runs."""

    columns: tuple[str, ...]
    points: list[tuple[dict[str, Any], list[str]]]


def stored_result(folder: Path, key: str) -> RunResult | None:
    """Return the result of the run ``key``, or None if it is unfinished."""
    return read_run(folder / RUN_FILES / f"{key}.msgpack", RunResult)


def stored_keys(folder: Path) -> set[str]:
    """Return the keys of all runs that have a file in ``folder``."""
    return {path.stem for path in (folder / RUN_FILES).glob("*.msgpack")}


def _rows_of(folder: Path, key: str) -> list[tuple[Any, ...]]:
    result = stored_result(folder, key)
    return result.rows if result else []


def schema_of(plan: RunPlan) -> Any:
    import pyarrow as pa

    types = {int: pa.int64(), float: pa.float64(), str: pa.string(), bool: pa.bool_()}
    kinds = {key: type(value) for key, value in plan.points[0][0].items()}
    kinds |= {name: cell for name, cell in cell_types(plan.columns).items() if name not in kinds}
    return pa.schema([(name, types[kind]) for name, kind in kinds.items()])


def arrow_table(rows: Sequence[tuple[Any, ...]], schema: Any) -> Any:
    import pyarrow as pa

    columns = [pa.array(cells, field.type) for cells, field in zip(zip(*rows, strict=True), schema, strict=True)]
    return pa.table(columns, schema=schema)


def result_rows(plan: RunPlan, folder: Path, wanted: set[str]) -> Iterator[tuple[Any, ...]]:
    """Yield the result rows of the finished runs among ``wanted``, each after the values of the swept parameters.

    A result column with the same name as a swept parameter, such as ``fault``, is omitted.
    """
    kept = [name not in plan.points[0][0] for name in plan.columns]
    for point, keys in plan.points:
        for key in (key for key in keys if key in wanted):
            yield from ((*point.values(), *compress(row, kept)) for row in _rows_of(folder, key))


def pooled_table(plan: RunPlan, folder: Path) -> Any:
    """Pool the runs of each combination and protocol. Returns None unless they have histograms."""
    columns = tuple(name for name in POOLED_COLUMNS if name not in plan.points[0][0])
    rows: list[tuple[Any, ...]] = []
    for point, keys in plan.points:
        by_protocol: dict[str, list[StoredRun]] = {}
        for result in (stored_result(folder, key) for key in keys):
            if result and result.histograms:
                own = [dict(zip(plan.columns, row, strict=False)) for row in result.rows]
                by_protocol.setdefault(own[0]["protocol"], []).append(StoredRun(own, result.histograms))
        for runs in by_protocol.values():
            rows += ((*point.values(), *map(row.get, columns)) for row in pooled_rows(runs))
    return arrow_table(rows, schema_of(RunPlan(columns, plan.points))) if rows else None


def read_pooled(folder: Path) -> DataFrame | None:
    """Read the rows that pool the seeds, if the study has any. Shards that were merged by copying lack the file."""
    import pandas as pd

    if (folder / POOLED_FILE).exists():
        with reading_table(folder / POOLED_FILE):
            return table_with_units(pd.read_parquet(folder / POOLED_FILE))
    plan = _stored_plan(folder)
    table = pooled_table(plan, folder) if plan and not unfinished_runs(folder) else None
    return None if table is None else table_with_units(table.to_pandas())


def _stored_plan(folder: Path) -> RunPlan | None:
    file = folder / PLAN_FILE
    plan = read_run(file, RunPlan)
    if plan is None and file.exists():
        raise ConfigError(f"{file}: is damaged; {how_to_finish(folder)}")
    return plan


def unfinished_runs(folder: Path) -> int:
    """Count the missing runs of the study in ``folder``, taking merged shards into account."""
    manifest = read_manifest(folder) or {}
    if manifest.get("complete", True):
        return 0
    return max(0, int(manifest["planned_runs"]) - len(stored_keys(folder)))


def missing_shard(folder: Path) -> str:
    """The first shard without a table in ``folder``, such as "2/3", or "" if there is none."""
    tables = [path for path in (folder / RESULTS).glob("*") if SHARD_TABLE.fullmatch(path.name)]
    count = max((int(path.stem.rpartition("-")[2]) for path in tables), default=0)
    done = {int(path.stem.partition("-")[0]) for path in tables}
    return next((f"{number}/{count}" for number in range(1, count + 1) if number not in done), "")


def read_results(folder: Path) -> DataFrame:
    """Read the results of all shards in ``folder``."""
    import pandas as pd

    with reading_table(folder / RESULTS):
        has_table = any((folder / RESULTS).glob("*.parquet"))
        results = pd.read_parquet(folder / RESULTS) if has_table else _untabulated(folder)
    if results is None:
        raise ConfigError(f"{folder}: the study has no results that can be read yet; {how_to_finish(folder)}")
    manifest = read_manifest(folder) or {}
    if unfinished_runs(folder) and other_release(manifest):
        warn_once(f"{folder}: the study is unfinished; {how_to_finish(folder)}")
    results = migrate_latencies(table_with_units(results), Manifest.of(manifest).shares)
    return migrate_study_results(results, manifest.get("scenario", {}))


def how_to_finish(folder: Path) -> str:
    """Advise how to get the missing runs of the study in ``folder``."""
    manifest = read_manifest(folder) or {}
    if release := other_release(manifest):
        return f"{release} began it, so {how_to_continue(folder, manifest)}"
    return f"repeat `study` with --out {quoted(folder)} to resume"


def _untabulated(folder: Path) -> DataFrame | None:
    """Read the finished runs of a study that is in progress or was killed. Returns None if there are none."""
    manifest = read_manifest(folder) or {}
    finished = stored_keys(folder)
    if not finished:
        return None
    plan = _stored_plan(folder)
    if not plan and (points := former_points(manifest)):
        width = next((len(row) for key in finished for row in _rows_of(folder, key)), 0)
        plan = RunPlan(former_columns(manifest["scenario"].get("kind", ""), SUMMARY, width), points)
    if not plan:
        return None
    rows = list(result_rows(plan, folder, finished))
    return arrow_table(rows, schema_of(plan)).to_pandas() if rows else None


def _limited_rows(folder: Path) -> Iterator[dict[str, Any]]:
    """Yield the pooled row of each client site, as a comparison does, or else a row per run and site."""
    pooled = read_pooled(folder)
    results = read_results(folder) if pooled is None else pooled
    columns = list(results.columns)
    keys = [key for key in dict.fromkeys((*columns[: columns.index("protocol")], "site", "fault")) if key in columns]
    for cells in results.itertuples(index=False, name=None):
        row = dict(zip(columns, cells, strict=True))
        if row.get("site") != "ALL" and row.get("metric", "execute") == "execute":
            seed = f", seed {row['seed']}" if pooled is None else ""
            row["where"] = format_point({key: row[key] for key in keys}) + seed
            if "elections" in row:  # an empty time means that no leader was elected
                row |= {"count": row["elections"]} | {name: math.inf for name in TIMES if math.isnan(row[name])}
            yield row


MEASUREMENTS: Final = Measurements(metrics_of((ELECTIONS, BY_SITE, FAILOVER, THROUGHPUT)), _limited_rows)
