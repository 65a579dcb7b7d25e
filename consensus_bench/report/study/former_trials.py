"""Derives the downtime at the surviving sites for a failover study of a release up to 0.7.0.

Such a study did not store which site lost its replica. That site's clients must retry in every trial, though, which
identifies it if no other site's do.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from consensus_bench.experiments.runs.checkpoints import read_manifest
from consensus_bench.experiments.runs.tables import ALL
from consensus_bench.experiments.study.grid import has_local_reads
from consensus_bench.experiments.study.store import read_results
from consensus_bench.migrations.scenarios import setting_tables
from consensus_bench.report.frames import Frame, Series
from consensus_bench.simulation.faults.kinds import KINDS, LinkFault

_DERIVED: Final = {"downtime_ms": "other_sites_ms", "longest_wait_ms": "other_sites_wait_ms"}


def study_results(folder: Path) -> Frame:
    """Like ``read_results``, with the derived columns if they are known for every trial."""
    rows = read_results(folder)
    if "other_sites_ms" in rows or not {"fault", *_DERIVED} <= {*rows}:
        return rows
    return _with_other_sites(rows, (read_manifest(folder) or {}).get("scenario", {}))


def _with_other_sites(rows: Frame, settings: Mapping[str, Any]) -> Frame:
    if has_local_reads(settings) or rows["downtime_ms"].isna().any():  # these need the writes' or the groups' times
        return rows

    columns = list(rows.columns)
    case = [*dict.fromkeys([*columns[: columns.index("protocol")], "fault"])]
    is_site = rows["site"] != ALL
    always_retries = rows.groupby([*case, "site"])["retried"].transform("min") > 0
    is_lost = is_site & always_retries & rows["fault"].eq("crash-leader") & _has_fixed_leader_with_clients(settings)

    trial = [rows[key] for key in (*case, "protocol", "seed")]
    is_known = is_lost.groupby(trial).transform("sum").eq(1) | _is_link_fault(rows["fault"])
    if not is_known.all():
        return rows

    derived = {"lost_replica": is_lost.astype(float)}
    for column, name in _DERIVED.items():
        kept = rows[column].where(is_site & ~is_lost & rows["given_up"].eq(0))
        derived[name] = kept.where(is_site, kept.groupby(trial).transform("max"))
    return rows.assign(**derived)


def _has_fixed_leader_with_clients(settings: Mapping[str, Any]) -> bool:
    return not any(
        table.get("client_sites") or table.get("background") or "none" in str(table.get("leader", ""))
        for table in setting_tables(settings)
    )


def _is_link_fault(faults: Series) -> Series:
    """No site loses its replica in these."""
    kinds = [name for name, kind in KINDS.items() if issubclass(kind, LinkFault)]
    return faults.map(lambda fault: fault.partition(":")[0]).isin(kinds)
