"""Up to release 0.5.0, the default duration did not depend on the timeouts. A study saves it only if it was given."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from consensus_bench.experiments.upgrades.scenarios import _names_file

_FAILOVER_KEYS: Final = {"background", "at", "settle", "restart_after", "reroute"}


def with_former_duration(study: Mapping[str, Any]) -> dict[str, Any]:
    """Add the duration that the runs of ``study`` had, if they have faults. A trace sets its own."""
    kind, tables = study.get("kind", "study"), [study, study.get("vary", {}), *study.get("points", ())]
    if _names_file([table.get("workload") for table in tables]):
        return dict(study)
    if kind == "failover" or (kind == "study" and not _FAILOVER_KEYS.isdisjoint(study)):
        return {"duration": 20.0, **study}
    if kind == "study" and any("faults" in table for table in tables):
        return {"duration": 16.0, **study}
    return dict(study)
