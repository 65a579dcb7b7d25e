"""Stores the runs of a study (a parameter sweep) and writes its results table.

``DIR/runs`` has one file per finished run, named by a hash of everything that affects the run, including the code.
Folders from several machines can therefore be merged by copying. ``DIR/results`` is built from these files, with one
Parquet file per shard.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from itertools import compress, islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.contract.output import atomic
from consensus_bench.experiments.comparison.limits import BY_SITE
from consensus_bench.experiments.elections.tables import MEASUREMENTS as ELECTIONS
from consensus_bench.experiments.elections.tables import TIMES
from consensus_bench.experiments.failover.tables import MEASUREMENTS as FAILOVER
from consensus_bench.experiments.metrics.by_kind import variants
from consensus_bench.experiments.runs.checkpoints import read_manifest, write_atomically
from consensus_bench.experiments.runs.limits import Measurements, metrics_of
from consensus_bench.experiments.runs.tables import reading_table
from consensus_bench.experiments.study.grid import format_point
from consensus_bench.experiments.study.spec import RunResult, Study, StudyRun
from consensus_bench.experiments.throughput.tables import MEASUREMENTS as THROUGHPUT

if TYPE_CHECKING:
    from pandas import DataFrame

RESULTS: Final = "results"
SHARD_TABLE: Final = re.compile(r"\d+-of-\d+\.parquet")
_TEXT_COLUMNS: Final = ("protocol", "site", "metric", "fault", "bottleneck", "bottleneck_resource", "bottleneck_site")
_INTEGER_COLUMNS: Final = (
    "seed",
    "count",
    *variants(["count"]),
    "staleness_count",
    "unanswered",
    "given_up",
    "failed",
    "retried",
    "duplicates",
    "elections",
    "without_leader",
)


class StudyFolder:
    """Stores a study's finished runs. Implements ``runner.Store``."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.runs = folder / "runs"

    def holds(self, run: StudyRun) -> bool:
        """Whether ``run`` is finished."""
        return self._path(run.key).exists()

    def save(self, run: StudyRun, result: RunResult) -> None:
        """Store the result of ``run`` atomically."""
        write_atomically(self._path(run.key), msgspec.msgpack.encode(result))
        self.mark(run).unlink(missing_ok=True)

    def result(self, run: StudyRun) -> RunResult:
        """Load the result of a finished run."""
        return msgspec.msgpack.decode(self._path(run.key).read_bytes(), type=RunResult)

    def mark(self, run: StudyRun) -> Path:
        """Return the marker file that exists while ``run`` executes, and remains if its process dies."""
        return self.runs / f".{run.key}.begun"

    def _path(self, key: str) -> Path:
        return self.runs / f"{key}.msgpack"


def write_results(study: Study, store: StudyFolder, shard: tuple[int, int] = (1, 1)) -> None:
    """Write the table of a shard's finished runs in plan order. Tables for a different shard count are removed."""
    import pyarrow as pa
    import pyarrow.parquet as pq

    types = {int: pa.int64(), float: pa.float64(), str: pa.string(), bool: pa.bool_()}
    kinds = {key: type(value) for key, value in study.points[0][0].items()}
    kinds |= {
        name: str if name in _TEXT_COLUMNS else int if name in _INTEGER_COLUMNS else float
        for name in study.columns
        if name not in kinds
    }
    schema = pa.schema([(name, types[kind]) for name, kind in kinds.items()])
    shard_keys = {run.key for run in study.shard(*shard)}
    path = store.folder / RESULTS / f"{shard[0]}-of-{shard[1]}.parquet"
    with atomic(path) as new, pq.ParquetWriter(new, schema, compression="zstd") as file:
        for batch in _batches(_rows(study, store, shard_keys)):
            columns = [pa.array(c, field.type) for c, field in zip(zip(*batch, strict=True), schema, strict=True)]
            file.write_table(pa.table(columns, schema=schema))
    for other in path.parent.iterdir():
        if SHARD_TABLE.fullmatch(other.name) and not other.stem.endswith(f"-of-{shard[1]}"):
            other.unlink(missing_ok=True)  # another shard may have removed it already


def _rows(study: Study, store: StudyFolder, shard_keys: set[str]) -> Iterator[tuple[Any, ...]]:
    """Yield the result rows, each starting with the values of the swept parameters.

    A result column with the same name as a swept parameter, such as ``fault``, is omitted.
    """
    kept = [name not in study.points[0][0] for name in study.columns]
    for point, keys in study.points:
        for run in (study.runs[key] for key in keys if key in shard_keys):
            if store.holds(run):
                yield from ((*point.values(), *compress(row, kept)) for row in store.result(run).rows)


def _batches(rows: Iterator[tuple[Any, ...]]) -> Iterator[list[tuple[Any, ...]]]:
    """Split ``rows`` into batches to bound memory use."""
    while batch := list(islice(rows, 1 << 14)):
        yield batch


def unfinished_runs(folder: Path) -> int:
    """Count the missing runs of the study in ``folder``, taking merged shards into account."""
    manifest = read_manifest(folder) or {}
    if manifest.get("complete", True):
        return 0
    return max(0, int(manifest["planned_runs"]) - sum(1 for _ in (folder / "runs").glob("*.msgpack")))


def read_results(folder: Path) -> DataFrame:
    """Read the results of all shards in ``folder``."""
    import pandas as pd

    if not any((folder / RESULTS).glob("*.parquet")):
        raise ConfigError(f"{folder}: the study has no results yet; run its command again")
    with reading_table(folder / RESULTS):
        return pd.read_parquet(folder / RESULTS)


def _limited_rows(folder: Path) -> Iterator[dict[str, Any]]:
    """Yield a row per run, or per run and client site."""
    results = read_results(folder)
    columns = list(results.columns)
    keys = [key for key in dict.fromkeys((*columns[: columns.index("protocol")], "site", "fault")) if key in columns]
    for cells in results.itertuples(index=False, name=None):
        row = dict(zip(columns, cells, strict=True))
        if row.get("site") != "ALL" and row.get("metric", "execute") == "execute":
            row["where"] = f"{format_point({key: row[key] for key in keys})}, seed {row['seed']}"
            if "elections" in row:  # an empty time means that no leader was elected
                row |= {"count": row["elections"]} | {name: math.inf for name in TIMES if math.isnan(row[name])}
            yield row


MEASUREMENTS: Final = Measurements(metrics_of((ELECTIONS, BY_SITE, FAILOVER, THROUGHPUT)), _limited_rows)
