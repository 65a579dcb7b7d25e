"""Finds out whether two runs had different loads that the user did not ask for. Their latencies say nothing then."""

from pathlib import Path
from typing import Any

from consensus_bench.folder.manifest_file import DEFAULT_LOAD, read_manifest
from consensus_bench.folder.study import own_manifests
from consensus_bench.folder.typed_manifest import Manifest, RecordedWorkload


def other_chosen_load(before: Path, after: Path) -> str:
    """If ``after`` chose a rate that is not the load of ``before``, say so, and name the flag to repeat it with."""
    if not (read_manifest(after) or {}).get(DEFAULT_LOAD):
        return ""

    old = _workloads(before)
    for where, new in _workloads(after).items():
        if where in old and old[where].rate != new.rate:
            load = old[where]
            had = f"{load.rate:g} ops/s" if load.rate else f"{load.clients} clients per site"
            flag = f"--rate {load.rate:g}" if load.rate else f"--clients {load.clients}"
            both = " both" if len({each.rate for each in old.values()}) > 1 else ""
            return f"{before} had {had}, but {after} chose {new.rate:g} ops/s; repeat{both or ' it'} with {flag}"
    return ""


def _workloads(folder: Path) -> dict[frozenset[tuple[str, Any]], RecordedWorkload]:
    """Return the workload of a run, or that of each combination of a study."""
    manifest = read_manifest(folder) or {}
    combinations = own_manifests(manifest.get("setup", {}), "compare")
    by_point = {frozenset(where.items()): own.workload for where, own in combinations}
    return by_point or {frozenset(): Manifest.of(manifest).workload}
