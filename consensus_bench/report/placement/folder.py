"""Reads the folder that ``plan`` wrote."""

from __future__ import annotations

import json
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from consensus_bench.contract import ConfigError
from consensus_bench.experiments.runs.typed_manifest import Manifest
from consensus_bench.report.common.folder import Folder
from consensus_bench.report.common.page import MISSING, Section, Table, number

if TYPE_CHECKING:
    from pandas import DataFrame


class _Row(msgspec.Struct):
    protocol: str
    replicas: list[str]
    leader: str | None
    mean_ms: float
    worst_ms: float


class PlanFolder(Folder):
    """A finished plan. ``manifest`` holds the data that ``plan --json`` prints."""

    def __init__(self, folder: Path) -> None:
        try:
            super().__init__(folder, json.loads((folder / "plan.json").read_bytes()))
            self._rows = msgspec.convert(self.manifest["plans"], list[_Row])
        except (OSError, LookupError, TypeError, ValueError, RecursionError, msgspec.MsgspecError) as error:
            raise ConfigError(f"{folder}: plan.json is missing or damaged; open plan.html, or repeat `plan`") from error
        # Only this key of plan.json means what it does in a manifest.
        self.recorded = Manifest.of({"kind": "plan", "limits": self.manifest.get("limits", [])})

    @property
    def deployments(self) -> DataFrame:
        """A row per protocol and deployment, best first."""
        import pandas as pd

        return pd.json_normalize(self.manifest["plans"])

    def summary_section(self) -> Section:
        rows = [
            [
                each.protocol,
                ", ".join(each.replicas),
                each.leader or MISSING,
                number(each.mean_ms),
                number(each.worst_ms),
            ]
            for each in self._rows
        ]
        table = Table(
            "Latency from network delays.", ["protocol", "replicas", "leader", "mean ms", "worst ms"], rows, 3
        )
        return Section("plan", "Deployments", ["plan.html has the map and the simulated results."], headline=[table])
