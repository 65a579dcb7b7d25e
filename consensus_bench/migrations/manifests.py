"""Converts a stored manifest."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from consensus_bench.migrations.scenarios import Data, in_every_table, with_dropping_links, without_switches


def migrate_manifest(stored: Mapping[str, Any]) -> Data:
    """Write out what a manifest implied about its run."""
    scenario = stored.get("scenario")
    kind = stored.get("kind", "compare")
    if not isinstance(scenario, Mapping) or kind in ("soak", "reproduce"):
        return dict(stored)

    varied = {key for table in (scenario.get("vary", {}), *scenario.get("points", ())) for key in table}
    has_clients = "elections" not in (kind, scenario.get("kind"))
    implied = {"route": "direct"} if has_clients else {}
    if (has_clients or scenario.get("sites") or "sites" in varied) and "topology" not in varied:
        implied["topology"] = "aws-2025"
    if "format" in stored and (not isinstance(stored.get("code"), Mapping) or _is_first_release(stored)):
        scenario = with_dropping_links(scenario)
    return {**stored, "scenario": implied | in_every_table(scenario, without_switches)}


def _is_first_release(manifest: Mapping[str, Any]) -> bool:
    is_early = manifest["code"].get("version", "0.1.0") == "0.1.0"
    return is_early and manifest.get("kind") != "study" and "zone_rtt_ms" not in manifest["scenario"]
