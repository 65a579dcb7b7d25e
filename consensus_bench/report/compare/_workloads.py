"""The mean latency of a comparison under its own workload, and under those that differ from it in one way."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from consensus_bench.report._memo import remembered
from consensus_bench.report.common.page import Table
from consensus_bench.report.compare.best import leading, leading_in_latency
from consensus_bench.report.compare.stale_reads import is_comparable
from consensus_bench.report.compare.summary import kinds_of, overall
from consensus_bench.report.frames import Frame, Row, Series, records, split_by
from consensus_bench.report.load import ComparisonFolder


class Means(NamedTuple):
    """The mean latencies under one workload. ``label`` names it in a table, and ``phrase`` in a sentence.

    ``leaders`` is empty in a tie, and None if the protocols cannot be ranked.
    """

    key: str
    label: str
    phrase: str
    ms: Series
    leaders: list[str] | None


@remembered
def means_by_workload(run: ComparisonFolder) -> list[Means]:
    """Return the scenario's workload, its reads and its writes if it has both, and then the other workloads."""
    workload = run.recorded.workload
    label, phrase = _mix(run), "overall" if 0 < workload.reads < 1 else f"for {_mix(run)}"
    if workload.keys == "conflict":
        label = _with_hot_key(run, workload.conflict)
        phrase += "" if workload.reads else f" with {workload.conflict:g} % on the hot key"
    found = [_own(run, label, phrase)]
    found += [_own(part, f"  its {part.operation_kind}s", f"for {part.operation_kind}s") for part in kinds_of(run)]
    return [*found, *_others(run)] if len(run.workloads) else found


def _mix(run: ComparisonFolder) -> str:
    reads = run.recorded.workload.reads
    return {0.0: "writes", 1.0: "reads"}.get(reads) or f"{100 * reads:.3g} % reads"


def _with_hot_key(run: ComparisonFolder, percent: float) -> str:
    return f"{_mix(run)}, {percent:g} % on the hot key"


def _own(run: ComparisonFolder, label: str, phrase: str) -> Means:
    ms = overall(run)["mean_ms"]
    leaders = leading_in_latency(run, ms, "execute", "mean_ms") if is_comparable(run) else None
    return Means(f"{run.operation_kind or 'execute'}_mean_ms", label, phrase, ms, leaders)


def _others(run: ComparisonFolder) -> Iterator[Means]:
    for name, rows in split_by(run.workloads, "workload").items():
        by_seed: Frame = rows.pivot(index="seed", columns="protocol", values="sites_mean_ms")
        ms = by_seed.T["ALL"].reindex(run.protocols)
        leaders = leading(ms, by_seed.drop("ALL")) if is_comparable(run) and ms.notna().all() else None
        yield Means(f"{name}_mean_ms", *_wording(run, rows.iloc[0]), ms, leaders)


def _wording(run: ComparisonFolder, row: Row) -> tuple[str, str]:
    """Return the label and the phrase for a row of ``workloads.csv``."""
    if row["workload"] == "hot_key":
        return _with_hot_key(run, row["conflict_percent"]), f"with {row['conflict_percent']:g} % on the hot key"
    if row["workload"] == "best_sites":
        return f"{_mix(run)}, replicas at best sites", "at the best sites"
    if run.recorded.workload.reads:
        return f"{_mix(run)}, fastest read mode", "with the fastest read mode"
    return f"{row['read_percent']:g} % linearizable reads, best mode", f"with {row['read_percent']:g} % reads"


def choices_tables(run: ComparisonFolder) -> list[Table]:
    """Tabulate the read mode and the sites that each protocol got, if there are such workloads."""
    if not len(run.workloads):
        return []
    rows = []
    for row in records(run.workloads.query("seed == 'ALL' and workload != 'hot_key'").fillna("")):
        sites = ", ".join(row[name] for name in row if name.startswith("site_"))
        choice = sites if row["workload"] == "best_sites" else f"{row['reads'] or 'log'} reads"
        leader = f"; leader in {row['leader']}" if row["leader"] else ""
        rows.append([_wording(run, row)[0], row["protocol"], choice + leader])
    columns = ["workload", "protocol", "read mode or sites"]
    return [Table("", columns, rows, texts=3, grouped=True, collapsed="Read modes and best sites")] if rows else []
